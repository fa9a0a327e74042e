//! Checkpoints: stored files from which any worker can continue a conversation or rebuild a folder.
//! See decision 077. Everything in this file requires [`Rules::V5`](crate::Rules::V5).

use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

use crate::{ArtifactId, ArtifactUpload, RunId, Sealed, TaskId, Text, Token};

/// The label of a worker that can rebuild a workspace from its checkpoint.
pub(crate) const CHECKPOINT_LABEL: (&str, &str) = ("orc.checkpoint", "1");

/// With this many links after the first ones in the cluster, each checkpoint begins a new chain.
pub(crate) const LATER_LINKS_MAX: usize = 100_000;

/// The facts that an [`Artifact`](crate::Artifact) has if it is a part of a checkpoint.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checkpoint {
    /// `None` once no task can need the file.
    pub owner: Option<CheckpointOwner>,
    pub part: CheckpointPart,
    /// The key with which the node has encrypted the content.
    pub key: Sealed,
    /// The sequence number of the event that began the upload. A link begins when its worker reads the chain.
    pub begun_seq: u64,
    /// The path of the step that stored the file, until that step completes.
    pub open_step: Option<Text>,
}

/// Each owner has at most one file in each `CheckpointSlot`. The runs are top-level runs.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum CheckpointOwner {
    /// The [`WorkspaceCheckpoint::name`].
    Workspace(Text),
    /// The path of a workflow or `foreach` item, followed by the name of a session.
    Session(RunId, Text),
    /// The path of a step that has no session or no workspace.
    Step(RunId, Text),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum CheckpointPart {
    Conversation,
    /// A whole folder.
    Base,
    /// The differences between a folder and its base.
    Changes,
    /// The differences after the last write of the attempt.
    Final,
    /// Marks a folder that the worker could not pack, for example because it is too large.
    Unsaved,
    /// Requires [`Rules::V6`](crate::Rules::V6).
    Link(CheckpointLink),
    /// Like `Unsaved`, but the job's chain stays, because it has the work of the completed agents.
    Behind,
}

/// One file of a chain. It may refer to the content of all earlier links, and replaces all later ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckpointLink {
    pub subject: CheckpointSubject,
    /// The number of earlier links.
    pub position: u8,
    /// The sequence number of the state in which the worker has read the chain.
    pub read_seq: u64,
    /// See [`CheckpointPart::Final`].
    pub is_final: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum CheckpointSubject {
    Conversation,
    Folder,
}

/// A subject, and a position among its files.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct CheckpointSlot(pub(crate) CheckpointSubject, pub(crate) u8);

impl CheckpointPart {
    pub fn subject(self) -> CheckpointSubject {
        self.slot().0
    }

    pub(crate) fn slot(self) -> CheckpointSlot {
        match self {
            Self::Conversation => CheckpointSlot(CheckpointSubject::Conversation, 0),
            Self::Base => CheckpointSlot(CheckpointSubject::Folder, 0),
            Self::Changes | Self::Final | Self::Unsaved => CheckpointSlot(CheckpointSubject::Folder, 1),
            Self::Link(link) => CheckpointSlot(link.subject, link.position),
            Self::Behind => CheckpointSlot(CheckpointSubject::Folder, u8::MAX),
        }
    }

    pub(crate) fn is_link(self) -> bool {
        matches!(self, Self::Link(_))
    }

    /// Such links have their own limit, so that a chain counts as one file.
    pub(crate) fn is_later_link(self) -> bool {
        matches!(self, Self::Link(CheckpointLink { position: 1.., .. }))
    }

    pub(crate) fn is_final(self) -> bool {
        matches!(self, Self::Final | Self::Link(CheckpointLink { is_final: true, .. }))
    }
}

/// The state of a workspace in which a step has stored a checkpoint.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkspaceCheckpoint {
    /// The first id of the workspace. Each move gives it another id.
    pub name: Text,
    /// When a step last completed without a final checkpoint. Files begun before that lack its work.
    pub outdated_seq: u64,
    /// The running attempts that have stored their final checkpoint.
    pub finished: Vec<(TaskId, Token)>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum CheckpointCommand {
    /// Begins an upload, which ends like that of an artifact.
    Begin { upload: ArtifactUpload, part: CheckpointPart, session: Option<Text>, key: Sealed },
    /// Stores the same key, encrypted with another key of the cluster.
    Rewrap { id: ArtifactId, key: Sealed },
}

impl CheckpointCommand {
    pub(crate) fn begins_link(&self) -> bool {
        matches!(self, Self::Begin { part, .. } if part.is_link())
    }
}
