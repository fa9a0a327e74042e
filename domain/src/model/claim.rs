//! Pools and their claims. See decision 124.
//!
//! A *pool* is a component that executes nothing. Where the scheduler would assign a task to it, it gets a *claim*: a
//! new component for which the pool has to start a worker. Each claim takes one of the pool's slots.
//!
//! | a claim is | while | its job |
//! |---|---|---|
//! | unused | no task has been assigned to its worker | has left the queues, and counts towards the limits of running tasks |
//! | used | its worker finishes the job, like any worker for one job | is bound to the claim's disk, if it has a workspace |
//!
//! A claim ends with its component: the pool reports that the worker has ended, its job no longer needs it, or it has had
//! neither a report nor a session for its `ttl`. Its waiting tasks then return to their queues, and its attempts are lost.
//!
//! Invariants:
//! - [`Task::claim`](crate::Task::claim) names an unused claim that lists the task, and a workspace has at most one.
//! - The worker of a claim has no free slots, so it gets only the claim's tasks and those on its own disk.
//! - A task takes its turn when it is claimed. No attempt begins before the worker connects, so no `timeout` runs.
//!
//! The rules assume that a pool reports a worker as ended only if it cannot act any more. A live session refutes that.
//! A worker that has only *vanished* keeps its claim while it has an exclusive attempt, like any silent worker.
//!
//! Example: `build` is queued, and a pool has a free slot, so `job-5f3` appears. The pool reports "no machine has room",
//! and later the worker connects as `job-5f3`. It gets `build` and `test`, and exits. The next report frees the slot.

use alloc::{collections::BTreeMap, format, sync::Arc, vec::Vec};
use serde::{Deserialize, Serialize};

use crate::{Component, ComponentId, Event, SchedulingEvent, Share, TaskId, Text, Timestamp, WorkspaceKey};

/// `true` on a pool.
pub(crate) const POOL_LABEL: &str = "orc.pool";
/// A worker names its claim, so that it cannot become an ordinary worker after that claim has ended.
pub(crate) const CLAIM_LABEL: &str = "orc.claim";

/// Begins with the time, so that a restored cluster repeats no id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClaimId(pub u64);

impl ClaimId {
    pub fn component(self) -> ComponentId {
        format!("job-{:x}", self.0).parse().expect("hexadecimal digits are allowed")
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    pub id: ClaimId,
    /// The name of the claim's credential.
    pub holder: Text,
    pub pool: ComponentId,
    pub share: Option<Arc<Share>>,
    pub workspace: Option<WorkspaceKey>,
    /// The tasks that have waited for the worker, the first one first. The list is empty once the claim is used.
    pub tasks: Vec<TaskId>,
    /// Whether a worker has ever connected.
    pub has_worker: bool,
    pub report: Option<ClaimReport>,
}

impl Claim {
    pub fn is_unused(&self) -> bool {
        !self.tasks.is_empty()
    }
}

/// What a pool knows of the worker of a claim.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClaimReport {
    pub state: ClaimState,
    pub message: Text,
    /// For the worker. The rules do not read them.
    pub faults: BTreeMap<Text, ContainerFault>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClaimState {
    Live,
    /// The worker has ended, or cannot start this time.
    Ended,
    /// No worker can ever start for this job.
    Refused,
    /// The pool no longer sees the worker, but it may still run.
    Vanished,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerFault {
    pub kind: Text,
    pub message: Text,
    pub exits: u32,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClaimEvent {
    /// The pool has to start a worker for the task.
    Created { id: ClaimId, pool: ComponentId, task: TaskId },
    /// A further task of the claim's workspace waits for the same worker.
    Joined { claim: ComponentId, task: TaskId },
    /// A report also renews the claim's `ttl`.
    Reported { claim: ComponentId, report: ClaimReport },
    /// The worker has ended before it began the task, which returns to its queue at `retry_at`.
    StartFailed { claim: ComponentId, task: TaskId, reason: Text, retry_at: Timestamp },
}

impl ClaimEvent {
    pub fn task(&self) -> Option<TaskId> {
        match self {
            ClaimEvent::Created { task, .. }
            | ClaimEvent::Joined { task, .. }
            | ClaimEvent::StartFailed { task, .. } => Some(*task),
            ClaimEvent::Reported { .. } => None,
        }
    }
}

impl From<ClaimEvent> for Event {
    fn from(event: ClaimEvent) -> Event {
        Event::Scheduling(SchedulingEvent::Claim(event.into()))
    }
}

impl Component {
    /// The name of the credential that may act for the component. The worker of a claim has the limits of its pool's
    /// [`owner`](Component::owner), but no right to that owner's other components.
    pub fn holder(&self) -> Option<&Text> {
        self.claim.as_ref().map(|claim| &claim.holder).or_else(|| self.owner())
    }

    /// What the pool has last said about this worker, for example that its pod is being evicted.
    pub(crate) fn last_report(&self) -> Option<&Text> {
        Some(&self.claim.as_ref()?.report.as_ref()?.message).filter(|message| !message.is_empty())
    }
}
