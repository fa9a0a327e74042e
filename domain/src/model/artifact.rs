//! The metadata of artifacts and caches. Their bytes never pass through the log. See decision 029.
//! All commands and events in this file require [`Rules::V3`](crate::Rules::V3).

use alloc::{boxed::Box, vec::Vec};
use core::{fmt, str::FromStr};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::model::blob::{Compressed, FinishCompressed};
use crate::model::checkpoint::{Checkpoint, CheckpointCommand, CheckpointOwner, CheckpointSlot};
use crate::model::ids::{BadId, NodeId, RunId, TaskId, Text, Timestamp, Token};
use crate::model::log_bundle::{LogBundle, LogCommand, LogsChanged};
use crate::{model::cache::CacheScope, stored::layout};

/// Written as `art_` and 32 hexadecimal digits. Each upload has its own id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ArtifactId(pub Uuid);

impl fmt::Display for ArtifactId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "art_{}", self.0.simple())
    }
}

impl ArtifactId {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let digits = text.strip_prefix("art_").filter(|digits| digits.len() == 32);
        digits.and_then(|digits| Uuid::try_parse(digits).ok()).map(ArtifactId)
    }
}

impl FromStr for ArtifactId {
    type Err = BadId;
    fn from_str(text: &str) -> Result<Self, BadId> {
        let expected = "an artifact id (art_ and 32 characters)";
        Self::parse(text).ok_or_else(|| BadId { text: text.chars().take(80).collect(), expected })
    }
}

/// A stored file. The row exists before the first byte is written, so a file without a row is garbage.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Artifact {
    pub upload: ArtifactUpload,
    /// The top-level run of the task.
    pub run: RunId,
    /// The workflow of the task. Each workflow has its own cache keys.
    pub workflow: Text,
    /// When the upload ended, or when it began if it is still in progress.
    pub at: Timestamp,
    /// The sequence number of the event at that time. It orders files by age.
    pub seq: u64,
    /// `None` while the upload is in progress.
    pub content: Option<ArtifactContent>,
    /// Set only for a cache.
    pub scope: CacheScope,
    pub logs: Option<Box<LogBundle>>,
    pub checkpoint: Option<Box<Checkpoint>>,
    pub compressed: Option<Box<Compressed>>,
    /// The last recorded hit of a cache.
    pub used: Option<CacheUse>,
    /// An expired artifact has no blob. Its row stays, so that a retry of the run repeats the step.
    pub is_expired: bool,
}

layout! {
    Artifact;
    fixed: upload run workflow at seq [content];
    4 since V5: scope;
    5 since V5: logs;
    6 since V5: checkpoint;
    7 since V6: compressed;
    8 since V6: used;
    9 since V6: is_expired;
}

impl Artifact {
    /// The maximum number of files in the cluster.
    pub const COUNT_MAX: usize = 200_000;
    /// The maximum number of artifacts of one top-level run.
    pub const PER_RUN_MAX: usize = 20_000;
    /// Beyond this number of caches, the least recently used one is evicted.
    pub const CACHES_MAX: usize = 5_000;

    pub fn id(&self) -> ArtifactId {
        self.upload.id
    }

    pub fn is_cache(&self) -> bool {
        self.upload.kind == ArtifactKind::Cache
    }

    /// The workflow and the scope within which the key of a cache is unique.
    pub(crate) fn owner(&self) -> (Text, CacheScope) {
        (self.workflow.clone(), self.scope.clone())
    }

    /// Whether later steps may depend on the file, unlike on a cache or on logs.
    pub fn is_of_run(&self) -> bool {
        self.upload.kind == ArtifactKind::Artifact || self.checkpoint_owner().is_some()
    }

    pub(crate) fn checkpoint_owner(&self) -> Option<&CheckpointOwner> {
        self.checkpoint.as_ref()?.owner.as_ref()
    }

    pub(crate) fn checkpoint_slot(&self) -> Option<(CheckpointOwner, CheckpointSlot)> {
        Some((self.checkpoint_owner()?.clone(), self.checkpoint.as_ref()?.part.slot()))
    }

    pub fn bytes(&self) -> u64 {
        self.content.as_ref().map_or(0, |content| content.bytes)
    }

    /// The name of the copies or the object that hold the content.
    pub fn blob(&self) -> ArtifactId {
        self.compressed.as_ref().map_or(self.id(), |compressed| compressed.blob)
    }

    pub fn blob_bytes(&self) -> u64 {
        self.compressed.as_ref().map_or(self.bytes(), |compressed| compressed.stream.bytes)
    }

    pub(crate) fn last_use(&self) -> CacheUse {
        self.used.unwrap_or(CacheUse { seq: self.seq, at: self.at })
    }

    /// The nodes that have a copy. Returns `None` during the upload, and for a file in an object store.
    pub fn nodes(&self) -> Option<&[NodeId]> {
        match &self.content.as_ref()?.place {
            ArtifactPlace::Nodes(nodes) => Some(nodes),
            ArtifactPlace::Bucket { .. } => None,
        }
    }

    /// Whether all copies of the file are known to be gone.
    pub fn is_lost(&self) -> bool {
        self.content.as_ref().is_some_and(|content| match &content.place {
            ArtifactPlace::Nodes(nodes) => nodes.is_empty(),
            ArtifactPlace::Bucket { is_missing, .. } => *is_missing,
        })
    }
}

/// The event that stored a cache or recorded a hit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct CacheUse {
    pub seq: u64,
    pub at: Timestamp,
}

/// Identifies a file and the attempt that uploads it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArtifactUpload {
    pub id: ArtifactId,
    pub kind: ArtifactKind,
    /// The name of the artifact, or the key of the cache.
    pub name: Text,
    pub task: TaskId,
    pub token: Token,
    /// The path of the step within the top-level run, for display.
    pub step: Text,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ArtifactKind {
    /// The file is kept as long as a run holds it.
    Artifact,
    /// The file is kept until other files need its space.
    Cache,
    /// The file is a [`LogBundle`], and is kept until it expires.
    Logs,
    /// The file is encrypted, and is kept while its [`Checkpoint`] has an owner.
    Checkpoint,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArtifactContent {
    pub sha256: [u8; 32],
    pub bytes: u64,
    pub place: ArtifactPlace,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ArtifactPlace {
    /// Each of these nodes has a copy on its disk.
    Nodes(Vec<NodeId>),
    /// The file is in the object store, in the folder of the cluster that wrote it.
    Bucket {
        cluster: Uuid,
        /// A download did not find the object. Later downloads still try, because a setting may be wrong.
        is_missing: bool,
    },
}

/// The top-level runs whose artifacts one run keeps alive, oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArtifactHold(pub Vec<RunId>);

impl ArtifactHold {
    /// A run holds the artifacts of at most this many earlier runs.
    pub(crate) const EARLIER_MAX: usize = 100;
}

/// Limits in bytes. They are settings of a node, so each command carries them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArtifactLimits {
    pub file: u64,
    pub run: u64,
    pub caches: u64,
}

impl ArtifactLimits {
    /// The limits for the plain content of a compressed file. The limit of all caches applies to its blob instead.
    pub fn before_compression(self) -> Self {
        ArtifactLimits { caches: u64::MAX, ..self }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ArtifactCommand {
    Begin(Box<ArtifactUpload>),
    /// Records that the bytes are durable.
    Finish {
        id: ArtifactId,
        content: Box<ArtifactContent>,
        limits: ArtifactLimits,
    },
    /// Ends a failed upload. It has no effect on a finished upload.
    Abort(ArtifactId),
    /// Changes the list of nodes that have a copy of a blob.
    Move {
        id: ArtifactId,
        add: Option<NodeId>,
        remove: Vec<NodeId>,
    },
    /// Deletes those of the files that are no longer wanted.
    Collect(Vec<ArtifactId>),
    DeleteCache(ArtifactId),
    /// Records that the object store does not have the blob.
    MarkMissing(ArtifactId),
    Logs(Box<LogCommand>),
    Checkpoint(Box<CheckpointCommand>),
    /// Records that a download has found a missing object after all.
    MarkFound(ArtifactId),
    FinishCompressed(Box<FinishCompressed>),
    /// Records a hit of a cache.
    UseCache(ArtifactId),
    /// Evicts caches for a copy of `blob`, until the evictable blobs on `node` have at most `bytes_left` bytes.
    /// Both holders of a cache may ask at once, so the command states a target and not an amount.
    MakeRoom {
        blob: ArtifactId,
        node: NodeId,
        bytes_left: u64,
    },
    /// Releases the blobs of those artifacts that were stored `before` and that no live run holds.
    Expire {
        ids: Vec<ArtifactId>,
        before: Timestamp,
    },
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ArtifactEvent {
    Begun(Box<Artifact>),
    Stored(Box<Artifact>),
    Moved { id: ArtifactId, nodes: Vec<NodeId> },
    Deleted { ids: Vec<ArtifactId>, cause: ArtifactDeletion },
    Logs(Box<LogsChanged>),
    Rewrapped { id: ArtifactId, key: Box<crate::Sealed> },
    Found(ArtifactId),
    Used { id: ArtifactId, used: CacheUse },
    Expired(Vec<ArtifactId>),
}

impl ArtifactEvent {
    pub(crate) fn run(&self) -> Option<RunId> {
        match self {
            ArtifactEvent::Begun(file) | ArtifactEvent::Stored(file) => Some(file.run),
            ArtifactEvent::Moved { .. }
            | ArtifactEvent::Deleted { .. }
            | ArtifactEvent::Rewrapped { .. }
            | ArtifactEvent::Found(_)
            | ArtifactEvent::Used { .. }
            | ArtifactEvent::Expired(_)
            | ArtifactEvent::Logs(_) => None,
        }
    }

    /// The approximate number of bytes that the event holds on the heap.
    pub(crate) fn bytes(&self) -> usize {
        match self {
            ArtifactEvent::Begun(file) | ArtifactEvent::Stored(file) => {
                let frames = file.compressed.as_ref().map_or(0, |blob| size_of_val(&*blob.stream.frames));
                size_of::<Artifact>() + frames + file.upload.name.len() + file.upload.step.len()
            }
            ArtifactEvent::Moved { nodes, .. } => size_of_val(&**nodes),
            ArtifactEvent::Deleted { ids, .. } | ArtifactEvent::Expired(ids) => size_of_val(&**ids),
            ArtifactEvent::Logs(changed) => changed.bytes(),
            ArtifactEvent::Rewrapped { key, .. } => key.bytes.len(),
            ArtifactEvent::Found(_) | ArtifactEvent::Used { .. } => 0,
        }
    }
}

/// Why files were deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ArtifactDeletion {
    Aborted,
    Replaced,
    Evicted,
    Unused,
    Requested,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum ArtifactRejection {
    #[error("the cluster's rules are too old for artifacts and caches")]
    OldRules,
    #[error("only the task of a step can store files")]
    NoStep,
    #[error("the upload {0} was ended or replaced by another upload")]
    Superseded(ArtifactId),
    #[error("there is no cache {0}")]
    CacheUnknown(ArtifactId),
    #[error("the file is larger than the limit of {0} bytes")]
    FileTooLarge(u64),
    #[error("the artifacts of the run would exceed the limit of {0} bytes")]
    RunTooLarge(u64),
    #[error("the cache is larger than the limit of {0} bytes for all caches")]
    CacheTooLarge(u64),
    #[error("the run has reached the limit of {} artifacts", Artifact::PER_RUN_MAX)]
    TooManyInRun,
    #[error("the cluster has reached the limit of {} artifacts and caches", Artifact::COUNT_MAX)]
    TooMany,
    #[error("shared caches fill the space, and a run with a scope or of a file may not evict them")]
    CachesProtected,
    #[error("the step {0} has not ended and uses the same session")]
    SessionInUse(Text),
    #[error("the checkpoint's chain has changed, or the cluster has too many links")]
    LinkRefused,
}
