//! The header and the trailer of a backup file. Changing their layout requires a new version.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{Place, Position};
use crate::types::LogId;

/// The header of a backup file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupManifest {
    /// The format version of the data folder that was backed up.
    pub format: u32,
    pub cluster_id: Uuid,
    /// The node that made the backup.
    pub node_id: u64,
    /// The cluster time of the backup, in milliseconds since 1970.
    pub made_at: u64,
    /// The version of the program that made the backup.
    pub version: String,
    applied: Place,
    /// The hash by which replicas are compared.
    pub state_hash: u64,
    /// The files of the state database, in the order in which the backup contains them.
    pub files: Vec<BackupPart>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupPart {
    /// The file name, without a path.
    pub name: String,
    /// The file size in bytes.
    pub size: u64,
}

/// The trailer of a backup file. Its length depends only on the number of files, so the size of a backup is
/// known in advance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupEnd {
    /// CRC32C of each file, big-endian.
    pub checksums: Vec<[u8; 4]>,
}

impl BackupManifest {
    /// Creates a manifest with an empty file list. Returns `None` if no log entry has been applied.
    pub fn new(cluster_id: Uuid, node_id: u64, made_at: u64, position: &Position) -> Option<Self> {
        Some(BackupManifest {
            format: crate::identity::FORMAT,
            cluster_id,
            node_id,
            made_at,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            applied: position.applied()?.into(),
            state_hash: position.hash,
            files: Vec::new(),
        })
    }

    /// The last log entry that the backup contains.
    pub fn applied(&self) -> LogId {
        self.applied.into()
    }

    /// The log index at which the backup was made.
    pub fn rev(&self) -> u64 {
        self.applied.index
    }

    pub fn maker(&self) -> String {
        format!("orc {}", self.version)
    }

    /// Whether a database has the log position and the hash of this backup.
    pub fn describes(&self, position: &Position) -> bool {
        position.applied() == Some(self.applied()) && position.hash == self.state_hash
    }
}
