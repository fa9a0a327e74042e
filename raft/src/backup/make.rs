//! Makes a backup by reading an immutable copy of the state piece by piece. Only one piece is in memory at a
//! time. A damaged file ends the backup before its last piece, so a complete backup is a verified one.

use std::path::{Path, PathBuf};

use bytes::{Bytes, BytesMut};
use tokio::{
    fs::File,
    io::{AsyncReadExt, AsyncWriteExt},
};
use uuid::Uuid;

use super::{BackupEnd, BackupError, BackupManifest, BackupPart, MAGIC, end_length, error::file};
use crate::{
    codec,
    store::{
        StateCopy, StateReader,
        checksums::Checksums,
        files::{FILE_MODE, create_folder, file_names, sync_folder, trim_checkpoint},
        verify::{compare, expected_checksums},
    },
};

/// Approximate size of one piece.
const PIECE_BYTES: usize = 256 << 10;
/// The number of bytes to write between syncs of the backup. Without these syncs, a sync of another file
/// might have to wait until the whole backup is on disk.
const SYNC_BYTES: u64 = 8 << 20;

const UNFINISHED: &str = ".part";

/// The file name prefix that [`Backup::write_into`] uses for a cluster's backups.
pub fn name_prefix(cluster: Uuid) -> String {
    format!("orc-{:08x}-", cluster.as_fields().0)
}

/// Deletes the partial files left in a folder by interrupted backups of `node`.
pub async fn remove_unfinished(folder: &Path, node: u64) -> Result<(), BackupError> {
    let (prefix, path) = (unfinished_prefix(node), folder.to_owned());
    let remove = move || {
        // Restrict access to the folder, because older releases made backups readable by all users.
        orc_runtime::exclude_other_users(&path);
        let names = if path.exists() { file_names(&path)? } else { Vec::new() };
        let mut left = names.iter().filter(|name| name.starts_with(&prefix) && name.ends_with(UNFINISHED));
        left.try_for_each(|name| std::fs::remove_file(path.join(name)))
    };
    let removed = orc_runtime::blocking(remove).await.map_err(|_| BackupError::Stopped)?;
    removed.map_err(file(folder))
}

fn unfinished_prefix(node: u64) -> String {
    format!("orc-node-{node}-")
}

/// A backup in progress. Dropping it deletes the copy of the state.
pub struct Backup {
    manifest: BackupManifest,
    copy: StateCopy,
    size: u64,
    next: Next,
    expected: Checksums,
    /// Checksums of the files that were read completely.
    checksums: Vec<[u8; 4]>,
}

enum Next {
    Beginning,
    File(usize),
    Rest { number: usize, file: File, left: u64, checksum: u32 },
    Nothing,
}

impl Backup {
    /// Starts a backup of a node's state as it is now. `made_at` is in milliseconds since 1970.
    pub async fn make(
        reader: &StateReader,
        cluster_id: Uuid,
        node_id: u64,
        made_at: u64,
    ) -> Result<Backup, BackupError> {
        let copy = reader.copy().await?;
        let manifest = BackupManifest::new(cluster_id, node_id, made_at, &copy.position);
        let mut manifest = manifest.ok_or(BackupError::Nothing)?;
        let folder = copy.path.clone();
        let listed = orc_runtime::blocking(move || list(&folder)).await;
        manifest.files = listed.map_err(|_| BackupError::Stopped)??;
        let folder = copy.path.clone();
        let names: Vec<String> = manifest.files.iter().map(|part| part.name.clone()).collect();
        let expected = orc_runtime::blocking(move || expected_checksums(&folder, names.iter())).await;
        let expected = expected.map_err(|_| BackupError::Stopped)?.map_err(|error| copy.reject(error))?;
        let beginning = MAGIC.len() + codec::encode(&manifest).len();
        let files: u64 = manifest.files.iter().map(|part| part.size).sum();
        let size = beginning as u64 + files + end_length(manifest.files.len());
        Ok(Backup { manifest, copy, size, next: Next::Beginning, expected, checksums: Vec::new() })
    }

    pub fn manifest(&self) -> &BackupManifest {
        &self.manifest
    }

    /// The length of the whole file in bytes.
    pub fn size(&self) -> u64 {
        self.size
    }

    /// The next piece of the file; `None` after the last one.
    pub async fn next_piece(&mut self) -> Result<Option<Bytes>, BackupError> {
        loop {
            match std::mem::replace(&mut self.next, Next::Nothing) {
                Next::Beginning => {
                    self.next = Next::File(0);
                    let beginning = [&MAGIC[..], &codec::encode(&self.manifest)].concat();
                    return Ok(Some(beginning.into()));
                }
                Next::File(number) => {
                    let Some(part) = self.manifest.files.get(number) else {
                        let end = BackupEnd { checksums: std::mem::take(&mut self.checksums) };
                        return Ok(Some(codec::encode(&end).into()));
                    };
                    let path = self.copy.path.join(&part.name);
                    let file = File::open(&path).await.map_err(file(path))?;
                    self.next = Next::Rest { number, file, left: part.size, checksum: 0 };
                }
                Next::Rest { number, left: 0, checksum, .. } => {
                    compare(&self.expected, &self.copy.path, &self.manifest.files[number].name, checksum)
                        .map_err(|error| self.copy.reject(error))?;
                    self.checksums.push(checksum.to_be_bytes());
                    self.next = Next::File(number + 1);
                }
                Next::Rest { number, mut file, left, checksum } => {
                    let piece = self.read(number, &mut file, left).await?;
                    let checksum = crc32c::crc32c_append(checksum, &piece);
                    self.next = Next::Rest { number, file, left: left - piece.len() as u64, checksum };
                    return Ok(Some(piece));
                }
                Next::Nothing => return Ok(None),
            }
        }
    }

    async fn read(&self, number: usize, from: &mut File, left: u64) -> Result<Bytes, BackupError> {
        let wrap = || file(self.copy.path.join(&self.manifest.files[number].name));
        let wanted = usize::try_from(left).unwrap_or(PIECE_BYTES).min(PIECE_BYTES);
        let mut piece = BytesMut::with_capacity(wanted);
        let mut limited = from.take(wanted as u64);
        while piece.len() < wanted {
            if limited.read_buf(&mut piece).await.map_err(wrap())? == 0 {
                return Err(wrap()(std::io::ErrorKind::UnexpectedEof.into()));
            }
        }
        Ok(piece.freeze())
    }

    /// Writes the backup into a folder, creating the folder if needed, and returns the path of the file. The
    /// file name contains the cluster id and the log index, so backups sort by index. The file gets its final
    /// name only after it is completely on the disk.
    pub async fn write_into(mut self, folder: &Path) -> Result<PathBuf, BackupError> {
        let own = name_prefix(self.manifest.cluster_id);
        let path = folder.join(format!("{own}{:020}.backup", self.manifest.rev()));
        let unfinished = Unfinished::begin(folder, self.manifest.node_id).await?;
        let wrap = || file(&unfinished.path);
        let created =
            File::options().write(true).create_new(true).mode(FILE_MODE).open(&unfinished.path).await;
        let mut out = created.map_err(wrap())?;
        let mut unsynced = 0;
        while let Some(piece) = self.next_piece().await? {
            out.write_all(&piece).await.map_err(wrap())?;
            unsynced += piece.len() as u64;
            if unsynced >= SYNC_BYTES {
                out.sync_data().await.map_err(wrap())?;
                unsynced = 0;
            }
        }
        // `sync_all` does not report that the last write has failed.
        out.flush().await.map_err(wrap())?;
        out.sync_all().await.map_err(wrap())?;
        tokio::fs::rename(&unfinished.path, &path).await.map_err(file(&path))?;
        let folder = folder.to_owned();
        let synced = orc_runtime::blocking(move || sync_folder(&folder).map_err(file(folder))).await;
        synced.map_err(|_| BackupError::Stopped)??;
        Ok(path)
    }
}

/// A file that is deleted on drop, unless it was renamed.
struct Unfinished {
    path: PathBuf,
}

impl Unfinished {
    /// Creates the folder if needed, and chooses a temporary file name in it.
    async fn begin(folder: &Path, node: u64) -> Result<Unfinished, BackupError> {
        let prefix = unfinished_prefix(node);
        let path = folder.join(format!("{prefix}{}{UNFINISHED}", Uuid::new_v4().simple()));
        let parent = folder.to_owned();
        let made = orc_runtime::blocking(move || create_folder(&parent)).await;
        made.map_err(|_| BackupError::Stopped)?.map_err(file(folder))?;
        Ok(Unfinished { path })
    }
}

impl Drop for Unfinished {
    fn drop(&mut self) {
        // An error means that the file was renamed or never created.
        let _ = std::fs::remove_file(&self.path);
    }
}

fn list(folder: &Path) -> Result<Vec<BackupPart>, BackupError> {
    let names = trim_checkpoint(folder).map_err(file(folder))?;
    let part = |name: String| {
        let path = folder.join(&name);
        let size = path.metadata().map_err(file(path))?.len();
        Ok(BackupPart { name, size })
    };
    names.into_iter().map(part).collect()
}
