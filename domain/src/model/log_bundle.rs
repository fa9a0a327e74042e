//! The files of the artifact store that hold task logs. They require [`Rules::V5`](crate::Rules::V5). See
//! decision 064.

use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::model::{
    artifact::{Artifact, ArtifactContent, ArtifactId},
    ids::{NodeId, Timestamp},
};

/// The lines that one node received between two times. While the file has no content, the bundle is open:
/// its lines are only on the disk of that node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogBundle {
    pub source: LogSource,
    pub since: Timestamp,
    pub until: Timestamp,
    /// Sorted by owner and offset.
    pub pieces: Vec<LogPiece>,
}

impl LogBundle {
    /// The row that stands for all bundles that were deleted for their age or size. It has no content.
    pub const EXPIRED: ArtifactId = ArtifactId(Uuid::nil());
    /// A node stores or reopens its open bundle within this time.
    pub const OPEN_FOR: Duration = Duration::from_secs(15);

    pub fn pieces_of(&self, owner: Uuid) -> impl Iterator<Item = &LogPiece> {
        let first = self.pieces.partition_point(|piece| piece.owner < owner);
        self.pieces[first..].iter().take_while(move |piece| piece.owner == owner)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogSource {
    pub node: NodeId,
    /// Changes whenever the node may have lost files: with a new folder, and when its machine restarts.
    pub disk: u32,
}

/// Consecutive lines of one log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LogPiece {
    /// The id of the run, or of a task without a run.
    pub owner: Uuid,
    /// The offsets of the lines within the node's log.
    pub start: u64,
    pub end: u64,
    /// The place of the lines within the file.
    pub position: u64,
    pub bytes: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum LogCommand {
    /// Opens a bundle, which takes over from an earlier open bundle of the source.
    Open {
        id: ArtifactId,
        source: LogSource,
        since: Timestamp,
    },
    Store(StoreLogs),
    /// Deletes an open bundle that has no lines.
    Close(ArtifactId),
    Expire(LogExpiry),
}

/// Records the content of an open bundle, and opens the next one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreLogs {
    pub id: ArtifactId,
    pub content: ArtifactContent,
    pub pieces: Vec<LogPiece>,
    /// The bundles that this one replaces. Without any, the pieces are new, and replace those that they cover.
    pub merged: Vec<ArtifactId>,
    pub next: ArtifactId,
    /// Set if all lines from before this time are stored now.
    pub complete_until: Option<Timestamp>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogExpiry {
    pub before: Timestamp,
    pub bytes_max: u64,
    /// The time of the last line that a node deleted before it could store it.
    pub unstored_until: Option<Timestamp>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogsChanged {
    pub put: Vec<Artifact>,
    pub deleted: Vec<ArtifactId>,
}

impl LogsChanged {
    pub(crate) fn bytes(&self) -> usize {
        let bundles = self.put.iter().filter_map(|file| file.logs.as_deref());
        let pieces: usize = bundles.map(|bundle| size_of_val(&*bundle.pieces)).sum();
        size_of_val(&*self.put) + size_of_val(&*self.deleted) + pieces
    }
}
