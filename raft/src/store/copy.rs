//! Copies the state database for a backup, and turns such a copy into the state of a new cluster. These
//! copies are not Raft snapshots.

use std::path::{Path, PathBuf};

use orc_domain::{AccessMode, Artifact};
use rocksdb::{WriteBatch, WriteOptions};
use tokio::sync::OwnedSemaphorePermit;

use super::{
    disk::StateDisk,
    files::{remove_folder, sync_folder},
    flusher::{FlusherHandle, Request},
    folders::Folders,
    keys,
    reader::StateReader,
};
use crate::{
    backup::BackupError,
    codec::{self, BackupManifest, Corrupt, Kind, Position, Why},
    error::{Fatal, FatalHandler, ReadError, SnapshotError, StartError},
    types::Member,
};

/// The maximum number of copies at a time. A copy uses disk space, because it keeps obsolete table files
/// alive.
pub const COPIES_MAX: usize = 2;

/// A copy of the state's database in its own folder, which is deleted on drop.
pub(crate) struct StateCopy {
    pub path: PathBuf,
    pub position: Position,
    fatal: FatalHandler,
    _permit: OwnedSemaphorePermit,
}

impl StateCopy {
    /// Handles a failed verification. Damage stops the node, because the copy shares its tables with the state.
    pub fn reject(&self, error: SnapshotError) -> BackupError {
        if !error.is_damage() {
            return BackupError::Unverified(error);
        }
        (self.fatal)(&Fatal::Verification(error));
        BackupError::StateDamaged
    }
}

impl Drop for StateCopy {
    fn drop(&mut self) {
        remove_later(std::mem::take(&mut self.path));
    }
}

/// If the folder cannot be deleted now, it is deleted at the next startup.
fn remove_later(path: PathBuf) {
    match tokio::runtime::Handle::try_current() {
        Ok(runtime) => {
            // Errors are ignored, because any leftovers are deleted at the next startup.
            drop(runtime.spawn_blocking(move || {
                let _ = remove_folder(&path);
            }));
        }
        Err(_) => {
            let _ = remove_folder(&path);
        }
    }
}

impl StateReader {
    /// Copies the database, including all changes applied so far. The copy is cheap, because it shares the
    /// table files with the original.
    pub(crate) async fn copy(&self) -> Result<StateCopy, BackupError> {
        let permit = self.core.copies.clone().try_acquire_owned().map_err(|_| BackupError::Busy)?;
        let path = self.snapshots.backup_folder();
        let mut copy = StateCopy {
            path: path.clone(),
            position: Position::default(),
            fatal: self.core.fatal.clone(),
            _permit: permit,
        };
        let flusher = FlusherHandle::new(self.core.clone());
        let made =
            flusher.request(|done| Request::Checkpoint(path, done)).await.ok_or(BackupError::Stopped)?;
        copy.position = made.map_err(BackupError::Copy)?;
        Ok(copy)
    }
}

/// Checks every row of a copied database, and makes it the state of a new single-node cluster. This call
/// blocks.
pub(crate) fn adopt(
    folders: &Folders,
    folder: &Path,
    manifest: &BackupManifest,
    node: u64,
    member: Member,
) -> Result<Adopted, AdoptError> {
    let disk = StateDisk::open(folder).map_err(AdoptError::Database)?;
    let loaded = disk.load().map_err(AdoptError::Rows)?;
    let mut position = loaded.encoder.position().clone();
    if !manifest.describes(&position) || disk.hash_rows().map_err(AdoptError::Rows)? != position.hash {
        return Err(AdoptError::Rows(Corrupt { what: Kind::Position, why: Why::Parts }.into()));
    }
    let files = disk.stored_files().map_err(AdoptError::Rows)?;
    position.reset_membership(node, member);
    let (mut writes, mut options) = (WriteBatch::default(), WriteOptions::default());
    writes.put(keys::POSITION, codec::encode(&position));
    writes.delete(keys::GONE);
    options.set_sync(true);
    disk.db.write_opt(writes, &options).map_err(AdoptError::Database)?;
    drop(disk);
    let file = |source| AdoptError::Folder(StartError::File { path: folder.to_owned(), source });
    sync_folder(folder).and_then(|()| folders.switch(folder)).map_err(file)?;
    let state = &loaded.state;
    let needs_key = state.access().mode != AccessMode::Open
        || !state.tokens.is_empty()
        || !state.secrets.is_empty()
        || !state.sealed_settings.is_empty()
        || !state.repositories.is_empty();
    let secrets = state.secrets.iter().map(|(_, row)| &row.sealed);
    let credentials = state.repositories.iter().map(|(_, row)| &row.credentials);
    let settings = state.sealed_settings.iter().map(|(_, row)| &row.sealed);
    Ok(Adopted {
        needs_key,
        key_ids: secrets.chain(credentials).chain(settings).map(|sealed| sealed.key_id.to_string()).collect(),
        files,
    })
}

/// The rows of a copied database that refer to content in the artifact store. This call blocks.
pub(crate) fn stored_files(folder: &Path) -> Result<Vec<Artifact>, ReadError> {
    let disk = StateDisk::open(folder)?;
    disk.head()?;
    disk.stored_files()
}

impl StateDisk {
    fn stored_files(&self) -> Result<Vec<Artifact>, ReadError> {
        let mut files = Vec::new();
        self.each(keys::ARTIFACTS.live, |_, value| {
            let file: Artifact = codec::decode(value)?;
            files.extend(Some(file).filter(|file| file.content.is_some() && !file.is_expired));
            Ok(())
        })?;
        Ok(files)
    }
}

pub(crate) struct Adopted {
    /// Whether the state uses access control, secrets or repositories.
    pub needs_key: bool,
    /// For each secret, repository and sealed setting, the key that has encrypted it.
    pub key_ids: Vec<String>,
    pub files: Vec<Artifact>,
}

#[derive(Debug)]
pub(crate) enum AdoptError {
    Database(rocksdb::Error),
    /// The rows cannot be read, or do not match the manifest of the backup.
    Rows(ReadError),
    Folder(StartError),
}
