//! A workspace: a folder on one worker's disk that several steps share.

use alloc::{boxed::Box, format, vec::Vec};
use core::time::Duration;
use serde::{Deserialize, Serialize};

use crate::model::{
    checkpoint::{CheckpointOwner, WorkspaceCheckpoint},
    ids::{BlockIx, ComponentId, RunId, StepIx, Text, Timestamp},
    job::JobRecord,
    run::Failure,
};
use crate::stored::layout;

/// The code of a step that cannot reach the files of its workspace.
pub const WORKSPACE_LOST: &str = "WORKSPACE_LOST";

impl Failure {
    pub(crate) fn of_lost_files(message: impl Into<Text>) -> Failure {
        Failure::new(WORKSPACE_LOST, message)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct WorkspaceKey {
    /// The run of the workflow or `foreach` item. It also holds the workspaces of its blocks and handlers,
    /// because later rounds and compensations need them.
    pub run: RunId,
    pub owner: BlockIx,
    pub name: Text,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Workspace {
    pub key: WorkspaceKey,
    /// The name of the folder. It is never reused, and a retry of the run keeps it.
    pub id: Text,
    /// Set by the first assignment.
    pub disk: Option<Text>,
    /// The worker that received the first assignment.
    pub worker: Option<ComponentId>,
    /// True once a step has completed here. From then on, a missing folder is a loss.
    pub has_files: bool,
    pub is_lost: bool,
    pub keep: Option<Duration>,
    /// Set when the run ends.
    pub expires_at: Option<Timestamp>,
    /// The block steps that enclose all uses so far. A retry of such a block can rebuild the files.
    pub used_within: Vec<(BlockIx, StepIx)>,
    pub checkpoint: Option<Box<WorkspaceCheckpoint>>,
    /// Set by the first assignment, if that worker knows jobs.
    pub job: Option<Box<JobRecord>>,
    /// The name in the definition, if this is the separate workspace of an environment with its own workers.
    pub declared_name: Option<Text>,
    /// Whether `worker` is that of a claim, whose disk ends with it.
    pub is_on_claim: bool,
    /// The last report about that claim, once it has ended. It explains the loss of the folder.
    pub last_report: Option<Text>,
}

layout! {
    Workspace;
    fixed: key id disk worker has_files is_lost keep [expires_at] used_within;
    4 since V5: checkpoint;
    5 since V6: job;
    6 since V6: declared_name;
    7 since V7: is_on_claim;
    8 since V7: last_report;
}

impl Workspace {
    /// At this number, a new workspace replaces the one that would expire next.
    pub(crate) const COUNT_MAX: usize = 100_000;
    pub(crate) const KEEP_AFTER_SUCCESS: Duration = Duration::from_hours(1);
    pub(crate) const KEEP_AFTER_FAILURE: Duration = Duration::from_hours(24);

    /// How long a step waits for the worker that has its folder. That covers a restart.
    pub(crate) fn absence_max(config: &crate::ClusterConfig) -> Duration {
        config.disconnect_grace.saturating_mul(12)
    }

    /// `seq` is the number of the last event.
    pub(crate) fn new(key: WorkspaceKey, seq: u64) -> Workspace {
        Workspace {
            id: format!("{}-{seq}", key.run).into(),
            key,
            disk: None,
            worker: None,
            has_files: false,
            is_lost: false,
            keep: None,
            expires_at: None,
            used_within: Vec::new(),
            checkpoint: None,
            job: None,
            declared_name: None,
            is_on_claim: false,
            last_report: None,
        }
    }

    /// The name by which steps refer to the workspace.
    pub fn name_in_definition(&self) -> &Text {
        self.declared_name.as_ref().unwrap_or(&self.key.name)
    }

    pub(crate) fn checkout_job(&self) -> Option<&JobRecord> {
        self.job.as_deref().filter(|job| job.has_checkout)
    }

    pub(crate) fn checkpoint_owner(&self) -> CheckpointOwner {
        CheckpointOwner::Workspace(self.checkpoint.as_ref().map_or(&self.id, |own| &own.name).clone())
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WorkspaceStatus {
    /// No step has been assigned yet, or none since the workspace left its disk.
    Unbound,
    Ready,
    /// The worker is not connected, but may return.
    Away,
    Lost,
}

impl WorkspaceStatus {
    /// The name that users see.
    pub fn name(self) -> &'static str {
        match self {
            WorkspaceStatus::Unbound => "unbound",
            WorkspaceStatus::Ready => "ready",
            WorkspaceStatus::Away => "away",
            WorkspaceStatus::Lost => "lost",
        }
    }
}

/// A task's copy of the facts about its workspace. Each assignment updates it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TaskWorkspace {
    pub key: WorkspaceKey,
    /// The name of the folder.
    pub id: Text,
    /// `None` while the workspace is unbound.
    pub worker: Option<ComponentId>,
    /// If true, the worker must fail with [`WORKSPACE_LOST`] instead of creating the folder.
    pub must_exist: bool,
    /// If true, the worker may instead rebuild a missing folder from its checkpoint.
    pub has_checkpoint: bool,
}

layout! {
    TaskWorkspace;
    fixed: key id [worker] must_exist;
    4 since V5: has_checkpoint;
}

impl WorkspaceKey {
    pub(crate) fn loss(&self, cause: &str) -> Failure {
        let advice = "`orc runs retry` begins again with the first step that used it";
        Failure::of_lost_files(format!("the workspace `{}` is lost: {cause}; {advice}", self.name))
    }
}
