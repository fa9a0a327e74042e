//! Errors that occur while making, reading or restoring a backup. Each message says what to do.

use std::{
    io,
    path::{Path, PathBuf},
};

use crate::{
    codec::{Corrupt, Why},
    error::{EXIT_DATA, ReadError, SnapshotError, StartError},
};

const PROGRAM_VERSION: &str = env!("CARGO_PKG_VERSION");

#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BackupError {
    #[error("as many backups as a node makes at once are under way: try again when one has ended")]
    Busy,
    #[error("this node has no state yet: try again once it has joined a cluster")]
    Nothing,
    #[error("the node is stopping: ask another one")]
    Stopped,
    #[error("the state cannot be copied: check the space on the disk of this node, or ask another one")]
    Copy(#[source] rocksdb::Error),
    #[error("the copy of the state cannot be verified: check the disk of this node, or ask another one")]
    Unverified(#[source] SnapshotError),
    #[error("the state of this node is damaged: ask another node, and replace this one")]
    StateDamaged,
    #[error("{path} cannot be read or written: check the path, the disk and the permissions")]
    File {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error("{path} is not a backup made by `orc cluster backup`: it does not begin like one")]
    Foreign { path: PathBuf },
    #[error("{path} is cut off: it has {found} bytes of {expected}; copy it again, or take another backup")]
    Short { path: PathBuf, expected: u64, found: u64 },
    #[error("{path} is damaged at {at}: copy it again, or take another backup")]
    Damaged { path: PathBuf, at: String },
    #[error(
        "{path} was made by {maker}, and this is orc {PROGRAM_VERSION}, which cannot read it: restore it with that version or a newer one"
    )]
    TooNew {
        path: PathBuf,
        maker: String,
        #[source]
        source: Corrupt,
    },
    #[error(
        "the data folder {data} is not empty, it has {found} in it: a backup is restored into a new folder only; \
         choose another --data-dir, or delete its content if it is not needed"
    )]
    NotEmpty { data: PathBuf, found: String },
    #[error(
        "key {given} does not fit, because the backup's secrets need key {needed}: pass the cluster.pem of the \
         backup's time, or restore without --cluster-key and set the secrets again"
    )]
    WrongKey { given: String, needed: String },
    #[error(
        "{path} lacks {count} of its files, such as {example}: take another backup, or pass --allow-missing to \
         restore it without them"
    )]
    Incomplete { path: PathBuf, count: usize, example: String },
    #[error("the new data folder cannot be made")]
    Folder(#[source] StartError),
    #[error("the database that was in {path} does not open: take another backup")]
    Database {
        path: PathBuf,
        #[source]
        source: rocksdb::Error,
    },
}

impl BackupError {
    /// The exit code is 2 if the command line is wrong, and 74 if the data is at fault.
    pub fn exit_code(&self) -> i32 {
        match self {
            BackupError::NotEmpty { .. } | BackupError::WrongKey { .. } => 2,
            BackupError::File { source, .. } if source.kind() == io::ErrorKind::NotFound => 2,
            BackupError::Folder(error) => error.exit_code(),
            BackupError::Busy
            | BackupError::Nothing
            | BackupError::Stopped
            | BackupError::Copy(_)
            | BackupError::Unverified(_)
            | BackupError::StateDamaged
            | BackupError::File { .. }
            | BackupError::Foreign { .. }
            | BackupError::Short { .. }
            | BackupError::Damaged { .. }
            | BackupError::Incomplete { .. }
            | BackupError::TooNew { .. }
            | BackupError::Database { .. } => EXIT_DATA,
        }
    }

    pub(super) fn damaged(path: &Path, at: impl Into<String>) -> BackupError {
        BackupError::Damaged { path: path.to_owned(), at: at.into() }
    }

    /// Classifies a decoding error. Data that has a correct checksum but cannot be decoded must have been
    /// written by a newer version of the program.
    pub(super) fn corrupt(path: &Path, at: &str, maker: &str, source: Corrupt) -> BackupError {
        match source.why {
            Why::Version(_) | Why::Body(_) => {
                BackupError::TooNew { path: path.to_owned(), maker: maker.to_owned(), source }
            }
            _ => BackupError::damaged(path, at),
        }
    }

    pub(super) fn rows(path: &Path, maker: &str, error: ReadError) -> BackupError {
        match error {
            ReadError::Disk(source) => BackupError::Database { path: path.to_owned(), source },
            ReadError::Corrupt(source) => BackupError::corrupt(path, "the rows of its state", maker, source),
            ReadError::Stopped => BackupError::Stopped,
        }
    }
}

/// Adds the path to an IO error.
pub(super) fn file(path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> BackupError {
    let path = path.into();
    move |source| BackupError::File { path, source }
}
