//! Errors that cause a failed startup, a forced stop or a failed read.

use std::{path::PathBuf, sync::Arc};

use rocksdb::ErrorKind;
use uuid::Uuid;

use crate::codec::Corrupt;

/// Exit code of a node whose data cannot be trusted (`EX_IOERR`).
pub const EXIT_DATA: i32 = 74;
/// Exit code of a node whose data folder is in use by another process (`EX_TEMPFAIL`).
pub const EXIT_IN_USE: i32 = 75;
/// Exit code of a node that the cluster does not accept (`EX_NOPERM`).
pub const EXIT_REFUSED: i32 = 77;

/// An error after which this node must stop; the other nodes continue.
#[derive(Debug, thiserror::Error)]
pub enum Fatal {
    /// A write or sync of the log failed, so the content of the disk is unknown.
    #[error("the log cannot be written")]
    Log(#[source] rocksdb::Error),
    #[error("the state cannot be written")]
    State(#[source] rocksdb::Error),
    #[error("a snapshot cannot be handled")]
    Snapshot(#[source] SnapshotError),
    #[error("a stored file failed its verification")]
    Verification(#[source] SnapshotError),
    #[error("the disk cannot be read")]
    Read(#[source] rocksdb::Error),
    #[error("stored data cannot be understood")]
    Corrupt(#[source] Corrupt),
    #[error("log record {found} was appended after {last}")]
    Hole { last: u64, found: u64 },
    /// A thread panicked, which is always a bug.
    #[error("the {0} thread ended by a panic")]
    Panic(&'static str),
}

impl Fatal {
    /// Converts a read error into a fatal error. Returns `None` if the node is already stopping.
    pub fn of(error: ReadError) -> Option<Fatal> {
        match error {
            ReadError::Disk(source) => Some(Fatal::Read(source)),
            ReadError::Corrupt(source) => Some(Fatal::Corrupt(source)),
            ReadError::Stopped => None,
        }
    }

    /// Whether stored data is damaged, in which case a restart does not help.
    fn is_damage(&self) -> bool {
        match self {
            Fatal::Corrupt(_) => true,
            // A disk that fails to read or write may recover.
            Fatal::Snapshot(SnapshotError::File { .. }) => false,
            Fatal::Snapshot(error) | Fatal::Verification(error) => error.is_damage(),
            Fatal::Log(source) | Fatal::State(source) | Fatal::Read(source) => {
                source.kind() == ErrorKind::Corruption
            }
            Fatal::Hole { .. } | Fatal::Panic(_) => false,
        }
    }
}

/// Called with the [`Fatal`] that stops this node. The failed work is never acknowledged.
pub type FatalHandler = Arc<dyn Fn(&Fatal) + Send + Sync>;

/// Returns the production handler, which logs the error and exits with [`EXIT_DATA`].
pub fn exit_when_fatal() -> FatalHandler {
    Arc::new(|fatal| {
        let error = Chain(fatal);
        if fatal.is_damage() {
            tracing::error!(%error, "this node cannot go on, its data is damaged; {REJOIN}");
        } else {
            tracing::error!(%error, "this node cannot go on");
        }
        std::process::exit(EXIT_DATA);
    })
}

/// Displays an error and all its sources in one line.
pub struct Chain<'a>(pub &'a dyn std::error::Error);

impl std::fmt::Display for Chain<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}", self.0)?;
        let mut next = self.0.source();
        while let Some(error) = next {
            write!(f, ": {error}")?;
            next = error.source();
        }
        Ok(())
    }
}

#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    #[error("{path}")]
    File {
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
    #[error("the database")]
    Database(#[source] rocksdb::Error),
    #[error("its content")]
    Corrupt(#[source] Corrupt),
    #[error("file {name} is not as the manifest says")]
    Mismatch { name: String },
    #[error("{path} does not have the checksum that it was written with")]
    Damaged { path: PathBuf },
    /// The snapshot is not newer than the state that this node has applied (openraft #1892).
    #[error("it ends at {snapshot}, which does not follow the applied {applied}")]
    Stale { snapshot: String, applied: String },
    #[error("the node is stopping")]
    Stopped,
}

impl SnapshotError {
    /// Whether stored bytes are wrong or unreadable, as opposed to a lack of space or of open files.
    pub fn is_damage(&self) -> bool {
        const EIO: i32 = 5;
        match self {
            SnapshotError::Corrupt(_) | SnapshotError::Mismatch { .. } | SnapshotError::Damaged { .. } => {
                true
            }
            SnapshotError::Database(source) => source.kind() == ErrorKind::Corruption,
            SnapshotError::File { source, .. } => source.raw_os_error() == Some(EIO),
            SnapshotError::Stale { .. } | SnapshotError::Stopped => false,
        }
    }
}

impl From<ReadError> for SnapshotError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Disk(source) => SnapshotError::Database(source),
            ReadError::Corrupt(source) => SnapshotError::Corrupt(source),
            ReadError::Stopped => SnapshotError::Stopped,
        }
    }
}

#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    #[error("the disk cannot be read")]
    Disk(#[source] rocksdb::Error),
    #[error("a row cannot be understood")]
    Corrupt(#[source] Corrupt),
    #[error("the node is stopping")]
    Stopped,
}

impl From<ReadError> for orc_domain::Unreadable {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Stopped => Self::Stopped,
            ReadError::Disk(_) | ReadError::Corrupt(_) => Self::Failed(error.into()),
        }
    }
}

impl From<rocksdb::Error> for ReadError {
    fn from(error: rocksdb::Error) -> Self {
        ReadError::Disk(error)
    }
}

impl From<Corrupt> for ReadError {
    fn from(error: Corrupt) -> Self {
        ReadError::Corrupt(error)
    }
}

/// Advice for a node whose data cannot be trusted.
pub(crate) const REJOIN: &str = "to go on without this data, run `orc cluster remove node-N` on a healthy node, then start this one under \
                      an id never used before, with an empty data folder: `orc server --node-id NEW --join HOST:PORT`, its other settings as before";

/// Why a data folder cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("another process uses the data folder {path}: stop it first, or choose another --data-dir")]
    InUse { path: PathBuf },
    #[error("{path} cannot be read or written; check the disk and the permissions")]
    File {
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
    /// The database cannot be read or written, but there is no sign that its data is damaged.
    #[error(
        "the database in {path} cannot be read or written: free some space, check the disk and the permissions, and start again; \
         only if the disk has lost files: {REJOIN}"
    )]
    Database {
        path: PathBuf,
        #[source]
        source: rocksdb::Error,
    },
    #[error(
        "the data folder {path} belongs to node-{stored}, this is node-{given}: start with `--node-id {stored}`, or give node-{given} a folder of its own"
    )]
    OtherNode { path: PathBuf, stored: u64, given: u64 },
    #[error(
        "the data folder {path} belongs to cluster {stored}, not to {given}: choose another --data-dir, or join the right cluster"
    )]
    OtherCluster { path: PathBuf, stored: Uuid, given: Uuid },
    #[error("the data folder {path} has format {stored}, this program knows {known}: start a newer `orc`")]
    Format { path: PathBuf, stored: u32, known: u32 },
    #[error("{path} cannot be decoded, so the owner of this data is unknown; {REJOIN}")]
    Identity {
        path: PathBuf,
        #[source]
        source: Box<toml::de::Error>,
    },
    #[error("{path} is missing beside existing data, so the owner of this data is unknown; {REJOIN}")]
    IdentityMissing { path: PathBuf },
    #[error("a restore has not finished {path}: wait for it, or delete that folder and restore again")]
    Restoring { path: PathBuf },
    /// The header of a record is damaged, so all later entries would be lost too.
    #[error(
        "the log file {path} is damaged at byte {at}, so votes and acknowledged writes may be lost; {REJOIN}"
    )]
    LogLength { path: PathBuf, at: usize },
    #[error("the log in {path} is damaged, so votes and acknowledged writes may be lost; {REJOIN}")]
    Log {
        path: PathBuf,
        #[source]
        source: rocksdb::Error,
    },
    #[error("the log in {path} is gone, so votes and acknowledged writes are lost; {REJOIN}")]
    LogMissing { path: PathBuf },
    #[error("the log in {path} is damaged at {at}, so acknowledged writes may be lost; {REJOIN}")]
    LogRecord {
        path: PathBuf,
        at: String,
        #[source]
        source: Corrupt,
    },
    #[error(
        "the log has record {found} where {expected} should follow, so acknowledged writes are lost; {REJOIN}"
    )]
    LogGap { expected: u64, found: u64 },
    #[error(
        "the log ends at {last} but {reached} was {what} here before, so acknowledged writes are lost; {REJOIN}"
    )]
    LogShort {
        last: u64,
        reached: u64,
        /// Which log position the error refers to: `applied` or `committed`.
        what: &'static str,
    },
    #[error("the state in {path} is damaged; {REJOIN}")]
    State {
        path: PathBuf,
        #[source]
        source: rocksdb::Error,
    },
    #[error("a row of the state in {path} is damaged; {REJOIN}")]
    StateRow {
        path: PathBuf,
        #[source]
        source: Corrupt,
    },
    #[error(
        "{path} is missing or does not name a state folder: restore the file, or write the name of the `state-N` folder \
         beside it into the file; {REJOIN}"
    )]
    Pointer { path: PathBuf },
}

impl StartError {
    pub fn exit_code(&self) -> i32 {
        match self {
            StartError::InUse { .. } => EXIT_IN_USE,
            StartError::File { .. }
            | StartError::Database { .. }
            | StartError::OtherNode { .. }
            | StartError::OtherCluster { .. }
            | StartError::Format { .. }
            | StartError::Identity { .. }
            | StartError::IdentityMissing { .. }
            | StartError::Restoring { .. }
            | StartError::Log { .. }
            | StartError::LogLength { .. }
            | StartError::LogMissing { .. }
            | StartError::LogRecord { .. }
            | StartError::LogGap { .. }
            | StartError::LogShort { .. }
            | StartError::State { .. }
            | StartError::StateRow { .. }
            | StartError::Pointer { .. } => EXIT_DATA,
        }
    }
}
