//! Restores a backup into the data folder of a new single-node cluster. The node must not be running.
//!
//! The data is built and checked in a subfolder, and then moved into place. The identity file is moved last,
//! because a node cannot start without it. Nodes that join later get the state as a Raft snapshot.

use std::{
    fs::{self, File},
    io,
    path::Path,
    time::SystemTime,
};

use orc_domain::{AccessCommand, Artifact, Command, Note, Timestamp, Token};
use orc_runtime::tls::{ClusterKey, KEY_FILE};
use uuid::Uuid;

use super::{BackupError, BackupManifest, error::file, read::Source};
use crate::{
    codec::encode_proposal,
    identity::{FILE, Identity},
    log,
    store::{
        AdoptError, Folders, GROUP, adopt,
        files::{create_folder, remove_folder, replace, sync_folder},
    },
    types::{Batch, LeaderId, LogEntry, LogId, Member, Payload},
};

/// The subfolder that holds the new data until the restore is complete.
pub(crate) const UNFINISHED: &str = "restoring";
/// The folder of a node's copies of files.
const ARTIFACTS: &str = "artifacts";

#[derive(Debug)]
pub struct Restored {
    pub cluster_id: Uuid,
    pub node_id: u64,
    pub manifest: BackupManifest,
    /// The number of artifacts and caches that the backup lists without their content.
    pub artifact_count: u64,
    /// The rows of those files.
    pub files: Vec<Artifact>,
    /// The number of stored secrets. The credentials of a repository count as one.
    pub secret_count: usize,
    /// The number of those that the folder's key does not decrypt.
    pub unreadable_count: usize,
}

/// Creates the data folder of a new cluster from a backup, with this node as the only member. The folder must
/// be new or empty, and is unchanged after an error. This call blocks.
pub fn restore(path: &Path, data: &Path, node_id: u64) -> Result<Restored, BackupError> {
    restore_with_key(path, data, node_id, None)
}

/// Like [`restore`], and stores `key` in the folder. Fails if the backup has secrets and the key decrypts none.
pub fn restore_with_key(
    path: &Path,
    data: &Path,
    node_id: u64,
    key: Option<&ClusterKey>,
) -> Result<Restored, BackupError> {
    restore_with_files(path, data, node_id, key, &mut |_, _| Ok(()))
}

/// Writes the copies of the listed files into a folder that does not exist yet.
pub type CopyFiles<'a> = &'a mut dyn FnMut(&[Artifact], &Path) -> Result<(), BackupError>;

/// Like [`restore_with_key`]. The node can start only once `copy_files` has succeeded.
pub fn restore_with_files(
    path: &Path,
    data: &Path,
    node_id: u64,
    key: Option<&ClusterKey>,
    copy_files: CopyFiles<'_>,
) -> Result<Restored, BackupError> {
    let source = Source::open(path)?;
    must_be_empty(data)?;
    let is_new = !data.exists();
    create_folder(data).map_err(file(data))?;
    let unfinished = data.join(UNFINISHED);
    // Creating the subfolder fails if another restore is already using the data folder.
    fs::create_dir(&unfinished).map_err(file(&unfinished))?;
    let built = build(source, path, &unfinished, node_id, key).and_then(|restored| {
        copy_files(&restored.files, &unfinished.join(ARTIFACTS))?;
        put_in_place(&unfinished, data)?;
        Ok(restored)
    });
    if built.is_err() {
        // If the clean-up fails, the next restore reports the leftover folder.
        let _ = remove_folder(&unfinished);
        if is_new {
            let _ = fs::remove_dir(data);
        }
    }
    built
}

fn must_be_empty(data: &Path) -> Result<(), BackupError> {
    let mut entries = match fs::read_dir(data) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(file(data)(error)),
    };
    match entries.next() {
        None => Ok(()),
        Some(entry) => {
            let mut found = entry.map_err(file(data))?.file_name().to_string_lossy().into_owned();
            if found == UNFINISHED {
                found.push_str(", left by an interrupted restore");
            }
            Err(BackupError::NotEmpty { data: data.to_owned(), found })
        }
    }
}

fn build(
    mut source: Source,
    path: &Path,
    data: &Path,
    node_id: u64,
    key: Option<&ClusterKey>,
) -> Result<Restored, BackupError> {
    let identity = Identity::open(data, node_id, None).map_err(BackupError::Folder)?;
    let folders = Folders::new(data.join(GROUP)).map_err(BackupError::Folder)?;
    let state = folders.next().map_err(file(data))?;
    for path in source.unpack(&state)? {
        File::open(&path).and_then(|file| file.sync_all()).map_err(file(path))?;
    }
    let manifest = source.manifest().clone();
    // The member's addresses are left empty, because the node announces them when it starts.
    let member = Member { incarnation: identity.incarnation, ..Member::default() };
    let adopted = adopt(&folders, &state, &manifest, node_id, member).map_err(|error| match error {
        AdoptError::Database(source) => BackupError::Database { path: path.to_owned(), source },
        AdoptError::Rows(error) => BackupError::rows(path, &manifest.maker(), error),
        AdoptError::Folder(error) => BackupError::Folder(error),
    })?;
    let unreadable_count = count_unreadable(&adopted.key_ids, key)?;
    // A backup holds no cluster key. The operator may replace a generated one before the first start.
    if let Some(key) = key.cloned().or_else(|| adopted.needs_key.then(ClusterKey::generate)) {
        let path = data.join(KEY_FILE);
        replace(&path, key.to_pem().as_bytes()).map_err(file(path))?;
    }
    let log_folder = folders.log();
    create_folder(&log_folder).map_err(file(&log_folder))?;
    let first = first_record(manifest.applied(), node_id, identity.cluster_id);
    log::create_after(&log_folder, identity.incarnation, manifest.applied(), &first)
        .map_err(BackupError::Folder)?;
    sync_folder(&log_folder).map_err(file(log_folder))?;
    Ok(Restored {
        cluster_id: identity.cluster_id,
        node_id,
        manifest,
        artifact_count: adopted.files.len() as u64,
        files: adopted.files,
        secret_count: adopted.key_ids.len(),
        unreadable_count,
    })
}

/// Some secrets may have been unreadable before the backup, so a key that decrypts any of them is accepted.
fn count_unreadable(needed: &[String], key: Option<&ClusterKey>) -> Result<usize, BackupError> {
    let Some(key) = key else { return Ok(needed.len()) };
    let held: Vec<String> = key.ids().map(|id| id.to_string()).collect();
    let count = needed.iter().filter(|id| !held.contains(id)).count();
    match needed.first() {
        Some(id) if count == needed.len() => {
            Err(BackupError::WrongKey { given: key.id().to_string(), needed: id.clone() })
        }
        Some(_) | None => Ok(count),
    }
}

/// Builds the first log entry of the new cluster, which invalidates the fencing tokens of the old cluster.
///
/// The first new token is the current time in milliseconds, multiplied by 1024. New tokens are therefore
/// higher than all earlier ones, and differ between clusters that were restored from the same backup.
fn first_record(after: LogId, node_id: u64, cluster: Uuid) -> LogEntry {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    let millis = u64::try_from(since.as_millis()).unwrap_or(0);
    let command = Command::StartFromBackup { token_min: Token(millis << 10) };
    // Rules without an audit reject the note.
    let note = AccessCommand::Note(Note { what: Note::RESTORE.into(), subject: cluster.to_string().into() });
    let proposals = [command, note.into()].map(|command| encode_proposal(&command.into()));
    // A timestamp of zero leaves the cluster time as it is in the backup. Only a leader advances the time.
    let batch = Batch::pack(Timestamp(0), &proposals).expect("two small proposals fit");
    let leader = LeaderId::new(after.leader_id.term + 1, node_id);
    LogEntry { log_id: LogId::new(leader, after.index + 1), payload: Payload::Normal(batch) }
}

fn put_in_place(unfinished: &Path, data: &Path) -> Result<(), BackupError> {
    let optional = [KEY_FILE, ARTIFACTS].into_iter().filter(|name| unfinished.join(name).exists());
    for name in optional.chain([GROUP, FILE]) {
        let place = data.join(name);
        fs::rename(unfinished.join(name), &place).and_then(|()| sync_folder(data)).map_err(file(place))?;
    }
    remove_folder(unfinished).and_then(|()| sync_folder(data)).map_err(file(unfinished))
}
