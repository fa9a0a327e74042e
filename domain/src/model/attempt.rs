//! How an attempt ends, and what the cluster stores while it cannot tell whether an attempt has ended.

use alloc::{boxed::Box, vec::Vec};
use core::time::Duration;
use serde::{Deserialize, Serialize};

use crate::{
    ComponentId, Event, Failure, HeldAttempt, Json, NodeId, RunId, SessionId, StepIx, Task, TaskId, Text,
    Timestamp, Token, stored::layout,
};

/// A worker's report of the end of an attempt.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AttemptEnd {
    pub task: TaskId,
    pub token: Token,
    pub result: AttemptResult,
    /// Whether the result was ready before the deadline and before any request to stop, if the worker says so. This
    /// decides about a timeout, because the time of arrival includes any break of the connection.
    pub was_in_time: Option<bool>,
}

layout! {
    AttemptEnd;
    fixed: task token result [was_in_time];
}

/// It is stored, so add new variants only at the end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum AttemptResult {
    Completed {
        output: Json,
        vars: Vec<(Text, Json)>,
    },
    Failed(FailureReport),
    /// The task waits without a slot for an entry in its journal behind this number.
    Parked {
        seen: u32,
    },
    /// The worker's code does not fit the journal.
    Diverged(Failure),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FailureReport {
    pub failure: Failure,
    /// Whether the worker considers another attempt useful.
    pub is_retryable: bool,
    /// The delay that the worker requests before the next attempt.
    pub retry_after: Option<Duration>,
    /// Becomes the output of the step, unless a later attempt has one.
    pub output: Option<Json>,
    /// With a cause, `failure` counts only once the task has reached the limit of that cause.
    pub no_verdict: Option<NoVerdict>,
}

layout! {
    FailureReport;
    fixed: failure is_retryable retry_after output [no_verdict];
}

impl FailureReport {
    /// A failure that is not retried.
    pub fn permanent(failure: Failure) -> FailureReport {
        FailureReport { failure, is_retryable: false, retry_after: None, output: None, no_verdict: None }
    }
}

/// Why an attempt has ended without a verdict on its task. These enums are stored, so add new variants only at the end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum NoVerdict {
    /// The task gives up its slot, and continues later.
    Wait(Wait),
    /// The worker could not do the work.
    Unfit(Unfit),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Wait {
    /// Until the questions of the task are answered.
    Answer,
    /// For a pause that doubles each time.
    Time,
    /// Until the leader wakes the task, or a short pause has passed. The task's `timeout` limits the whole wait.
    Wake,
    /// Until the task's journal has a further entry. Workers report this as [`AttemptResult::Parked`].
    Journal,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Unfit {
    /// The work has not begun.
    BeforeStart,
    /// The work was broken off, and may have had effects.
    Halfway,
    /// The folder of the task's workspace is gone.
    FolderLost,
    /// The worker's code does not fit the task's payload or journal. Another worker may have other code.
    Code,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Interruption {
    Reported(NoVerdict),
    /// The worker closed its session, was drained or was removed.
    WorkerLeft,
    /// The worker crashed or was cut off.
    WorkerLost,
}

impl Interruption {
    /// The name that users see.
    pub fn name(self) -> &'static str {
        match self {
            Interruption::Reported(NoVerdict::Wait(Wait::Answer)) => "wait.answer",
            Interruption::Reported(NoVerdict::Wait(Wait::Time)) => "wait.time",
            Interruption::Reported(NoVerdict::Wait(Wait::Wake)) => "wait.wake",
            Interruption::Reported(NoVerdict::Wait(Wait::Journal)) => "wait.journal",
            Interruption::Reported(NoVerdict::Unfit(Unfit::BeforeStart)) => "unfit.beforeStart",
            Interruption::Reported(NoVerdict::Unfit(Unfit::Halfway)) => "unfit.halfway",
            Interruption::Reported(NoVerdict::Unfit(Unfit::FolderLost)) => "unfit.folderLost",
            Interruption::Reported(NoVerdict::Unfit(Unfit::Code)) => "unfit.code",
            Interruption::WorkerLeft => "workerLeft",
            Interruption::WorkerLost => "workerLost",
        }
    }
}

/// The attempts of a task that have ended without a verdict. Each cause has its own count and limit.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Interruptions {
    /// Sorted by cause. This is no map, because nodes pass tasks on as JSON, whose keys must be texts.
    pub counts: Vec<(Interruption, u32)>,
    /// Why the latest attempt has ended. The next assignment clears it.
    pub latest: Option<Interruption>,
    /// The sessions whose code does not fit the task. They get it again only if no other worker is left.
    pub refusers: Vec<SessionId>,
}

layout! {
    Interruptions;
    fixed: counts [latest];
    4 since V7: refusers;
}

/// The cluster does not know whether a running attempt has ended. `decide/absence.rs` has the protocol.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Absence {
    pub since: Timestamp,
    /// When the attempt counts as lost. `None` if it holds a group or an environment.
    pub until: Option<Timestamp>,
    pub reassign: Reassign,
    /// Whether other work must not overlap with the attempt, so that even a cancellation waits for its end.
    pub is_exclusive: bool,
    /// The process that has the attempt, if another one has taken its component's id.
    pub former: Option<FormerProcess>,
}

layout! {
    Absence;
    fixed: since [until] reassign is_exclusive former;
}

/// A process that was replaced, and may still be running.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerProcess {
    pub name: Option<Text>,
    pub disk: Option<Text>,
}

/// When another worker may take the task of an absent attempt. Add new variants only at the end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reassign {
    Never,
    From(Timestamp),
    Now,
}

impl Absence {
    pub(crate) fn due_at(&self) -> Option<Timestamp> {
        let opens = if let Reassign::From(at) = self.reassign { Some(at) } else { None };
        opens.into_iter().chain(self.until).min()
    }
}

impl Task {
    /// A task that has lost this many workers may be their cause.
    const LOST_WORKERS_OF_SUSPECT: u32 = 2;

    pub fn interruption_count(&self, cause: Interruption) -> u32 {
        let mut counts = self.interruptions.iter().flat_map(|all| &all.counts);
        counts.find(|(own, _)| *own == cause).map_or(0, |(_, count)| *count)
    }

    /// Whether the task is parked as a function, and not for the answers to its questions alone.
    pub fn awaits_entry(&self) -> bool {
        let latest = self.interruptions.as_ref().and_then(|all| all.latest);
        self.is_parked() && latest == Some(Interruption::Reported(NoVerdict::Wait(Wait::Journal)))
    }

    /// Whether the task may end the workers that run it. A worker runs one such task at a time.
    pub fn is_suspect(&self) -> bool {
        self.interruption_count(Interruption::WorkerLost) >= Self::LOST_WORKERS_OF_SUSPECT
    }

    /// Set if the component's current process does not have the attempt, and must get no order about it.
    pub fn former_process(&self) -> Option<&FormerProcess> {
        self.absence.as_ref()?.former.as_ref()
    }

    /// Whether the next free worker takes the task from its absent worker.
    pub fn is_reassignable(&self) -> bool {
        !self.held && self.absence.as_ref().is_some_and(|absence| absence.reassign == Reassign::Now)
    }

    /// Whether the task has an attempt that counts towards the limits of running tasks.
    pub(crate) fn is_at_work(&self) -> bool {
        self.assignment.is_some() && self.absence.is_none()
    }
}

/// A request for a session. It names the process, so that the rules can tell a return from a restart.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OpenSession {
    pub component: ComponentId,
    pub session: SessionId,
    pub node: NodeId,
    /// The attempts that the process is executing, or whose results it has.
    pub held: Vec<HeldAttempt>,
    /// A random text that the process keeps for its life.
    pub process: Option<Text>,
    /// The previous session of the process. Libraries of release 0.3.0 send only this.
    pub resumes: Option<SessionId>,
}

layout! {
    OpenSession;
    fixed: component session node held [process] resumes;
}

/// Requires [`Rules::V7`](crate::Rules::V7). Add new variants only at the end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum AttemptEvent {
    /// Precedes the events that end an attempt without a verdict.
    Interrupted { task: TaskId, cause: Interruption },
    /// The cluster does not know whether the attempt has ended.
    Absent { task: TaskId, absence: Absence },
    /// The worker of an absent attempt is back, and has until then to report.
    Returned { task: TaskId, until: Timestamp },
    /// No time limit of the attempt expires before this time.
    Postponed { task: TaskId, until: Timestamp },
    /// The assignment never reached its worker, so the attempt's time begins again.
    Resent { task: TaskId, deadline: Timestamp },
    /// Another process has taken the component's place. That ends a drain.
    ProcessStarted { component: ComponentId, process: Option<Text> },
    /// The component's `ttl` counts from this time, because it has absent attempts.
    WorkerAwaited { component: ComponentId, until: Timestamp },
    /// The time limits that would expire earlier expire at this time, because the cluster had no leader.
    LimitsRenewed { until: Timestamp },
    /// Like `Postponed`, but the attempt is also no longer overdue. Its worker's clock decides.
    Extended { task: TaskId, until: Timestamp },
    /// The time limit of a run, or of one of its steps, waits for an attempt whose end is not known, or for a stored signal.
    RunPostponed { run: RunId, step: Option<StepIx>, until: Timestamp },
    /// The cluster had no leader for this long, which does not count toward the `timeout` of runs and blocks.
    OutageEnded { length: core::time::Duration },
}

impl AttemptEvent {
    pub fn task(&self) -> Option<TaskId> {
        match self {
            AttemptEvent::Interrupted { task, .. }
            | AttemptEvent::Absent { task, .. }
            | AttemptEvent::Returned { task, .. }
            | AttemptEvent::Postponed { task, .. }
            | AttemptEvent::Extended { task, .. }
            | AttemptEvent::Resent { task, .. } => Some(*task),
            AttemptEvent::ProcessStarted { .. }
            | AttemptEvent::WorkerAwaited { .. }
            | AttemptEvent::RunPostponed { .. }
            | AttemptEvent::OutageEnded { .. }
            | AttemptEvent::LimitsRenewed { .. } => None,
        }
    }

    pub(crate) fn run(&self) -> Option<RunId> {
        match self {
            AttemptEvent::RunPostponed { run, .. } => Some(*run),
            _ => Some(self.task()?.step()?.0),
        }
    }
}

impl From<AttemptEvent> for Event {
    fn from(event: AttemptEvent) -> Self {
        Event::Attempt(Box::new(event))
    }
}
