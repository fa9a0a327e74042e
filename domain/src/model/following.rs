//! Types for events that trigger a run or wake a waiting step. The leader's actors read the events in order
//! and report how far they have read.

use alloc::{sync::Arc, vec::Vec};
use serde::{Deserialize, Serialize};

use crate::command::rejection::Rejection;
use crate::model::{
    ids::{RunId, StepIx, Text},
    names::WorkflowName,
};

/// The leader's event cursor. Events up to this position have been matched against triggers and waiting
/// steps.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct EventCursor {
    /// The sequence number of the last processed event, which is always the last event of its log entry.
    pub seq: u64,
    /// The log index of the last processed event.
    pub rev: u64,
}

/// The event that a step waits for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventWait {
    /// Type of the event, or a pattern.
    pub kind: Text,
    /// The sequence number at which the step began to wait. Only later events can end the wait, unless the
    /// step has `since: run`.
    pub since: u64,
}

/// Tracks the events that steps with `since: run` can still take. The events themselves stay in the event
/// log. A workflow's run shares its inbox with its blocks, rounds, items and handlers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventInbox {
    /// The sequence number at which the run was created.
    pub since: u64,
    /// The sequence numbers of the events that steps have received, in ascending order, each with its step.
    pub taken: Vec<(u64, StepPath)>,
    /// How often a retry has made taken events available again.
    pub releases: u64,
}

/// Leads from a workflow's run to a step. Each part is a step with the index of its item or round. All
/// attempts and retries of a step have the same path.
pub type StepPath = Arc<[(StepIx, u32)]>;

impl EventInbox {
    /// The maximum number of events that one run takes.
    pub const TAKEN_MAX: usize = 10_000;

    /// Whether a step can still take the event.
    pub fn offers(&self, seq: u64) -> bool {
        self.since < seq && self.taken.binary_search_by_key(&seq, |(taken, _)| *taken).is_err()
    }
}

/// A step that waits for an event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AwaitedEvent {
    pub run: RunId,
    pub step: StepIx,
    pub wait: EventWait,
}

/// The leader's event cursor, and the steps that are waiting for an event.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Following {
    pub followed: EventCursor,
    /// The latest recorded event.
    pub last: EventCursor,
    pub awaited: Vec<AwaitedEvent>,
}

/// Events that matched a trigger but did not start a run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SkippedStarts {
    /// The workflow with the trigger.
    pub workflow: WorkflowName,
    pub trigger: Text,
    /// The sequence number of the last skipped event.
    pub seq: u64,
    pub count: u32,
    pub cause: SkippedStartCause,
    /// A human-readable description of the cause.
    pub detail: Text,
}

impl SkippedStarts {
    /// The maximum number of `SkippedStarts` entries in one command.
    pub const MAX: usize = 100;
}

/// Why an event did not start a run. The cause is stored, so add new variants only at the end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum SkippedStartCause {
    WorkflowPaused,
    /// The cluster has reached its limit of live runs.
    RunLimit,
    /// The concurrency group is full and rejects further runs.
    GroupBusy,
    /// The trigger's filter cannot be evaluated for this event.
    FilterFailed,
    /// Too many runs have triggered one another in a chain.
    ChainTooLong,
    /// The workflow would trigger itself: one of its own runs caused the event.
    Circle,
    /// The run would be invalid.
    Refused,
}

impl SkippedStartCause {
    /// The cause to report for a run that was rejected.
    pub fn of(rejection: &Rejection) -> SkippedStartCause {
        match rejection {
            Rejection::WorkflowPaused { .. } => SkippedStartCause::WorkflowPaused,
            Rejection::LimitExceeded { .. }
            | Rejection::Repository(crate::RepositoryRejection::AtLimit(_)) => SkippedStartCause::RunLimit,
            Rejection::GroupBusy { .. } => SkippedStartCause::GroupBusy,
            _ => SkippedStartCause::Refused,
        }
    }

    /// The name that users see.
    pub fn name(self) -> &'static str {
        match self {
            SkippedStartCause::WorkflowPaused => "workflowPaused",
            SkippedStartCause::RunLimit => "runLimit",
            SkippedStartCause::GroupBusy => "groupBusy",
            SkippedStartCause::FilterFailed => "filterFailed",
            SkippedStartCause::ChainTooLong => "chainTooLong",
            SkippedStartCause::Circle => "circle",
            SkippedStartCause::Refused => "refused",
        }
    }
}
