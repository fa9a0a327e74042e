//! Runs, their statuses, and the legal transitions between the statuses.

use alloc::{boxed::Box, format, vec, vec::Vec};
use core::time::Duration;
use serde::{Deserialize, Serialize};

use crate::{
    command::request::CreateRun,
    model::{
        child::{Earlier, Handling, Job, Parent, ReusedItems, Role},
        control::RunFlow,
        definition::{Definition, OnConflict, OnFalse, StepKind},
        following::EventInbox,
        group::{Age, Membership},
        ids::{BlockIx, DefinitionId, Json, Labels, Priority, RunId, Text, Timestamp},
        step::{Step, StepStatus},
        workflow::Origin,
    },
    stored::layout,
};

/// An error as it is shown to users.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// A stable code, such as `TASK_TIMEOUT`.
    pub code: Text,
    pub message: Text,
}

impl Failure {
    pub fn new(code: &str, message: impl Into<Text>) -> Self {
        Failure { code: code.into(), message: message.into() }
    }

    /// The maximum length of an error message in the attempt history, in bytes.
    pub(crate) const HISTORY_BYTES_MAX: usize = 1_024;

    /// Appends a description of a later failure to this failure's message.
    pub(crate) fn then(self, what: &str, later: &Failure) -> Self {
        let message = format!("{}; {what} failed, too: {}", self.message, later.message);
        Failure { message: message.into(), ..self }.cut(Failure::BYTES_MAX)
    }

    /// The maximum length, in bytes, of a message that combines several failures.
    const BYTES_MAX: usize = 4 * 1_024;

    pub(crate) fn cut(self, bytes_max: usize) -> Self {
        if self.message.len() <= bytes_max {
            return self;
        }
        let end = self.message.floor_char_boundary(bytes_max);
        Failure { message: Text::from(&self.message[..end]), ..self }
    }
}

/// One execution of a definition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Run {
    /// The API also exposes this id as `workflowId`.
    pub id: RunId,
    pub definition: DefinitionId,
    /// Name of the workflow in the definition. For the file of a commit, the repository and the path.
    pub workflow: Text,
    pub status: RunStatus,
    pub conclusion: Option<Conclusion>,
    /// A JSON object.
    pub inputs: Json,
    pub labels: Labels,
    /// The default priority of the run's steps.
    pub priority: Priority,
    /// The log index at which the run was created.
    pub created_rev: u64,
    pub created_at: Timestamp,
    /// When the run left the queue.
    pub started_at: Option<Timestamp>,
    pub ended_at: Option<Timestamp>,
    /// When the run times out. The deadline is set when the run starts. Pausing or suspending the run can
    /// stop its timeout clock. While the clock is stopped, the field holds `CLOCK_STOPPED` plus the remaining
    /// time.
    pub deadline: Option<Timestamp>,
    /// The steps, in the same order as in the definition.
    pub steps: Vec<Step>,
    /// The number of steps that have not ended.
    pub open_steps: u32,
    /// The first error that caused the run to fail.
    pub error: Option<Failure>,
    /// The reason for the cancellation, if one was requested.
    pub cancelling: Option<Text>,
    /// The time limit has passed, and the steps are being cancelled.
    pub timing_out: bool,
    /// True if a condition in this run was false.
    pub gated: bool,
    /// True while the run's outputs are being evaluated.
    pub finishing: bool,
    /// Set once the outputs are known.
    pub outputs: Option<Json>,
    /// The index of the step list that the run executes, or 0 for the workflow's main list.
    pub block: BlockIx,
    pub parent: Option<Box<Parent>>,
    pub earlier: Option<Earlier>,
    /// The progress of the handlers, once all steps have ended.
    pub handling: Option<Box<Handling>>,
    /// The signals that arrived before version 7 of the rules. Read them through [`Run::waiting_signals`].
    pub signals: Vec<(Text, Json)>,
    pub group: Option<Group>,
    /// The deduplication key. A workflow can have only one live run with a given key.
    pub dedupe: Option<Text>,
    /// Results from an earlier run, to be reused by `foreach` steps that have not started yet.
    pub kept: Vec<ReusedItems>,
    pub origin: Origin,
    /// How long the run is retained after it ends. Defaults to the cluster's setting.
    pub retention: Option<Duration>,
    pub binding: Option<Box<crate::ApprovalBinding>>,
    pub flow: Option<Box<RunFlow>>,
    /// Only set for a workflow's run that has a wait with `since: run`.
    pub inbox: Option<Box<EventInbox>>,
    /// Only set for a top-level run. Read it through [`Run::age`].
    pub age: Option<Age>,
    /// Set together with `group`, from version 5 of the rules on.
    pub membership: Option<Box<Membership>>,
    /// Set on a top-level run once a step with `interruptible: false` has begun anywhere inside it.
    pub is_uninterruptible: bool,
    /// The run gave up its slot while its cleanup waited, and goes on without one.
    pub has_released_slot: bool,
    /// The queued run holds its environment, and starts when the leader has reported its [`Lineage`](crate::Lineage).
    pub awaits_lineage: bool,
    /// The values of `::add-mask::` that steps have passed on, as JSON strings. Only set for a top-level run.
    pub masks: Vec<Json>,
    /// The user who released this deployment. Only set for the child run that holds the environment.
    pub approved_by: Option<Text>,
    /// Set until a person resumes the run or approves its start.
    pub lost_work: Option<LostWork>,
    pub mailbox: Option<Box<crate::Mailbox>>,
}

layout! {
    Run;
    fixed: id definition workflow status conclusion inputs labels priority created_rev created_at started_at
        ended_at deadline steps open_steps error cancelling timing_out gated finishing outputs block parent
        earlier handling signals group dedupe kept origin [retention];
    v3: flow inbox;
    4 since V5: age;
    5 since V5: membership;
    6 since V5: is_uninterruptible;
    7 since V5: has_released_slot;
    8 since V5: binding;
    9 since V6: awaits_lineage;
    10 since V6: masks;
    11 since V6: approved_by;
    12 since V6: lost_work;
    13 since V7: mailbox;
}

/// Why a run of a restored cluster may repeat work of the lost one. The runs that it starts or triggers inherit this.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum LostWork {
    /// The run was live in the backup. It pauses at `effects` and in deployments.
    Continued,
    /// The run's scheduled time, event or commit precedes the restore. It pauses at any costly step.
    CaughtUp,
}

/// A run's concurrency group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Group {
    /// Unique within the workflow.
    pub name: Text,
    /// How many runs of the group may be active concurrently.
    pub limit: u32,
    pub on_conflict: OnConflict,
}

impl Group {
    /// Whether an older run may not follow a newer one.
    pub(crate) fn keeps_newest(&self) -> bool {
        self.limit == 1 && matches!(self.on_conflict, OnConflict::CancelRunning | OnConflict::SkipOutdated)
    }
}

impl Run {
    pub fn created(create: &CreateRun, definition: &Definition, at: Timestamp, rev: u64) -> Run {
        let mut steps = vec![Step::pending(); definition.block(create.block).len()];
        for (place, step) in &create.carried {
            steps[usize::from(*place)] = step.clone();
        }
        let open = steps.iter().filter(|step| !step.status.is_terminal()).count();
        let gated = create.carried.iter().any(|(place, step)| {
            let kind = &definition.block(create.block)[usize::from(*place)].kind;
            step.is_false() && matches!(kind, StepKind::Condition { on_false: OnFalse::Skip, .. })
        });
        let file = create.origin.repository_file();
        Run {
            id: create.id,
            definition: create.definition,
            workflow: file.map_or_else(|| definition.name.clone(), crate::GitOrigin::workflow_name),
            status: RunStatus::Queued,
            conclusion: None,
            inputs: create.inputs.clone(),
            labels: create.labels.clone(),
            priority: create.priority,
            created_rev: rev,
            created_at: at,
            started_at: None,
            ended_at: None,
            deadline: None,
            open_steps: u32::try_from(open).expect("at most 1,000 steps"),
            steps,
            error: None,
            cancelling: None,
            timing_out: false,
            gated,
            finishing: false,
            outputs: None,
            block: create.block,
            parent: create.parent.clone(),
            origin: create.origin.clone(),
            earlier: create.earlier,
            handling: None,
            signals: Vec::new(),
            group: create.group.clone(),
            dedupe: create.dedupe.clone(),
            kept: create.kept.clone(),
            retention: definition.retention,
            binding: create.binding.clone(),
            flow: create.flow.clone(),
            inbox: create.inbox.clone(),
            age: create.age,
            membership: create.membership.clone(),
            is_uninterruptible: false,
            has_released_slot: false,
            awaits_lineage: false,
            approved_by: None,
            lost_work: create.lost_work,
            masks: create.masks.clone(),
            mailbox: create.mailbox.clone(),
        }
    }

    /// The failure that a run reports if it ends with this conclusion.
    pub(crate) fn failure_as(&self, conclusion: Conclusion) -> Option<Failure> {
        match conclusion {
            Conclusion::TimedOut if self.round().is_some() => {
                Some(Failure::new("STEP_TIMEOUT", "the block took longer than its time limit"))
            }
            Conclusion::TimedOut => Some(Failure::new("WORKFLOW_TIMEOUT", "the run's time was up")),
            Conclusion::Cancelled => {
                let reason = self.cancelling.clone()?;
                let codes = [crate::OUTDATED, crate::decide::lineage::DEPLOYMENT_OUTDATED];
                let withdrawal = self
                    .error
                    .clone()
                    .filter(|error| codes.contains(&&*error.code) && error.message == reason);
                Some(withdrawal.unwrap_or_else(|| Failure::new("CANCELLED", reason)))
            }
            Conclusion::Success | Conclusion::Gated | Conclusion::Failure => {
                self.error.as_ref().or(self.inherited_failure()).cloned()
            }
        }
    }

    pub(crate) fn is_handler(&self) -> bool {
        self.parent.as_ref().is_some_and(|parent| matches!(parent.role, Role::Handler(_)))
    }

    pub(crate) fn is_compensation(&self) -> bool {
        let role = self.parent.as_ref().map(|parent| parent.role);
        self.undoes() || matches!(role, Some(Role::Handler(Job::Compensate(_))))
    }

    /// Whether the run is a handler, was stopped or has no steps left. Since [`Rules::V1`](crate::Rules::V1),
    /// such a run ignores cancellation. It stops early only if it times out or is terminated.
    pub(crate) fn is_cleaning_up(&self) -> bool {
        self.finishing
            || self.handling.is_some()
            || self.is_handler()
            || self.stopped().is_some()
            || self.undoes()
    }

    /// No new step may start, because the run is being cancelled, has timed out or was stopped.
    pub fn is_winding_down(&self) -> bool {
        self.cancelling.is_some() || self.timing_out || self.stopped().is_some()
    }

    /// Whether a newer run may cancel this run. A run that has started its handlers is allowed to finish
    /// them.
    pub fn is_replaceable(&self) -> bool {
        !self.is_winding_down() && self.handling.is_none()
    }

    /// Whether the run has started and is neither paused nor stopping.
    pub fn may_pause(&self) -> bool {
        self.status.is_under_way() && self.status != RunStatus::Paused && !self.is_winding_down()
    }

    /// Stops the timeout clock: the deadline becomes `CLOCK_STOPPED` plus the remaining time.
    pub(crate) fn stop_clock(&mut self, now: Timestamp) {
        if let Some(deadline) = self.running_deadline() {
            self.deadline = Some(CLOCK_STOPPED + deadline.since(now));
        }
    }

    /// Restarts the run's timeout clock if it was stopped.
    pub(crate) fn start_clock(&mut self, now: Timestamp) {
        if let Some(stopped) = self.deadline.filter(|deadline| *deadline >= CLOCK_STOPPED) {
            self.deadline = Some(now + stopped.since(CLOCK_STOPPED));
        }
    }

    /// Returns the run's deadline, unless its timeout clock is stopped.
    pub fn running_deadline(&self) -> Option<Timestamp> {
        self.deadline.filter(|deadline| *deadline < CLOCK_STOPPED)
    }
}

/// Marks a stopped timeout clock. This offset is larger than any real deadline, and is stored as part of a
/// run's `deadline`.
pub(crate) const CLOCK_STOPPED: Timestamp = Timestamp(1 << 62);

/// The status of a run. It is stored, so add new variants only at the end. Under [`Rules::V0`](crate::Rules),
/// `waiting` is never stored and is only computed for display. See [`Run::shown_status`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum RunStatus {
    /// The run cannot start yet because of `maxConcurrentWorkflows` or its concurrency group.
    Queued,
    Running,
    /// The run starts no new attempts.
    Paused,
    /// Running attempts are asked to stop.
    Cancelling,
    Completed,
    Failed,
    Cancelled,
    TimedOut,
    /// The run is suspended while it waits for approvals, events, signals or timers. It does not count
    /// towards `maxConcurrentWorkflows`.
    Waiting,
    /// The run was suspended or paused, and continues as soon as it gets a run slot.
    Woken,
}

impl RunStatus {
    pub fn is_terminal(self) -> bool {
        matches!(self, RunStatus::Completed | RunStatus::Failed | RunStatus::Cancelled | RunStatus::TimedOut)
    }

    /// The name that users see.
    pub fn name(self) -> &'static str {
        match self {
            RunStatus::Queued | RunStatus::Woken => "queued",
            RunStatus::Running => "running",
            RunStatus::Paused => "paused",
            RunStatus::Cancelling => "cancelling",
            RunStatus::Completed => "completed",
            RunStatus::Failed => "failed",
            RunStatus::Cancelled => "cancelled",
            RunStatus::TimedOut => "timed_out",
            RunStatus::Waiting => "waiting",
        }
    }

    /// Whether the run is in progress and is not being cancelled.
    pub fn is_under_way(self) -> bool {
        use RunStatus::{Paused, Running, Waiting, Woken};
        matches!(self, Running | Paused | Waiting | Woken)
    }

    /// Whether the run may execute steps and handlers. Such a run counts towards `maxConcurrentWorkflows`,
    /// unless it is a child run.
    pub fn is_executing(self) -> bool {
        matches!(self, RunStatus::Running | RunStatus::Cancelling)
    }

    /// The table of legal transitions.
    pub fn may_become(self, next: RunStatus) -> bool {
        use RunStatus::{
            Cancelled, Cancelling, Completed, Failed, Paused, Queued, Running, TimedOut, Waiting, Woken,
        };
        let ends = matches!(next, Cancelling | Completed | Failed | Cancelled | TimedOut);
        match self {
            Queued => matches!(next, Running | Cancelled | Failed),
            Running => ends || matches!(next, Paused | Waiting),
            Paused => ends || matches!(next, Running | Woken),
            Waiting => ends || matches!(next, Running | Paused | Woken),
            Woken => ends || matches!(next, Running | Paused),
            // A cancelled child run may still complete within the grace period, or fail while evaluating its
            // outputs.
            Cancelling => matches!(next, Cancelled | TimedOut | Completed | Failed),
            Completed | Failed | Cancelled | TimedOut => false,
        }
    }
}

impl Run {
    /// Returns the status that users see. A run is shown as `waiting` if all of its active steps are waiting,
    /// for example for timers or signals.
    pub fn shown_status(&self) -> &'static str {
        if self.held_step().is_some() {
            return "waiting";
        }
        let busy = |step: &Step| matches!(step.status, StepStatus::Evaluating | StepStatus::Running);
        let waits = |step: &Step| step.status == StepStatus::Waiting;
        if self.status == RunStatus::Running && !self.steps.iter().any(busy) && self.steps.iter().any(waits) {
            return "waiting";
        }
        self.status.name()
    }
}

/// How a run ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Conclusion {
    Success,
    /// A condition was false, and the steps after it were skipped.
    Gated,
    Failure,
    Cancelled,
    TimedOut,
}

impl Conclusion {
    /// The name that users see.
    pub fn name(self) -> &'static str {
        match self {
            Conclusion::Success => "success",
            Conclusion::Gated => "gated",
            Conclusion::Failure => "failure",
            Conclusion::Cancelled => "cancelled",
            Conclusion::TimedOut => "timed_out",
        }
    }
}
