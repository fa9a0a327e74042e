//! The steps of a run, with their statuses and results.

use alloc::{boxed::Box, vec::Vec};
use serde::{Deserialize, Serialize};

use crate::model::{
    cache::CacheKey,
    child::ForEachProgress,
    control::Manual,
    following::EventWait,
    group::HeldGroup,
    highlights::Highlights,
    ids::{Json, RunId, StepIx, Text, Timestamp},
    round::BlockProgress,
    run::Failure,
    task::Attempt,
};
use crate::stored::layout;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Step {
    pub status: StepStatus,
    /// Number of started attempts.
    pub attempts: u32,
    /// When the step left the status `pending`.
    pub started_at: Option<Timestamp>,
    pub ended_at: Option<Timestamp>,
    /// When the step's delay or time limit expires.
    pub wakes_at: Option<Timestamp>,
    /// The step's output. Even a failed step may have one.
    pub output: Option<Json>,
    /// Why the step failed or was skipped.
    pub error: Option<Failure>,
    /// The result of the step's condition or `if`.
    pub decision: Option<Decision>,
    /// Why the step was skipped.
    pub skip: Option<Skip>,
    /// What the step is doing or waiting for. Only used for steps without a task.
    pub work: Option<Box<Work>>,
    /// The outcome that the step will end with once its child runs have been cancelled.
    pub stopping: Option<Box<StepOutcome>>,
    /// The most recent attempts, oldest first. They are copied from the task when the task ends.
    pub history: Vec<Attempt>,
    /// Result of the cache lookup, if the step has a `cache`.
    pub cache: Option<Box<StepCache>>,
    pub manual: Option<Manual>,
    /// The outcome of an unsuccessful step while its `outputs` are being evaluated.
    pub ends_as: Option<Box<StepOutcome>>,
    pub held_group: Option<Box<HeldGroup>>,
    /// What the ended child runs of the step have reported.
    pub inner: Option<Box<Highlights>>,
    pub questions: Option<Box<crate::Questions>>,
    /// The child runs from before the restarts of its job.
    pub abandoned: Vec<RunId>,
    pub journal: Option<Box<crate::TaskJournal>>,
    /// In a retry, the earlier items whose functions continue, by index. They move to the rows of the new items. A
    /// block inside such an item has one entry, for its first child run.
    pub continued: Vec<(u32, crate::ForEachItem)>,
    /// Whether a function in the current round of this block has begun a step with effects.
    pub has_recorded_effects: bool,
}

layout! {
    Step;
    fixed: status attempts started_at ended_at wakes_at output error decision skip work stopping history
        [cache];
    v3: manual;
    4 since V5: ends_as;
    5 since V5: held_group;
    6 since V5: inner;
    7 since V5: questions;
    8 since V7: abandoned;
    9 since V7: journal;
    10 since V7: continued;
    11 since V7: has_recorded_effects;
}

impl Step {
    /// Whether the step's condition or `if` was false.
    pub fn is_false(&self) -> bool {
        self.decision.as_ref().is_some_and(|decision| !decision.value)
    }

    /// Whether the step has started and has not ended.
    pub fn is_executing(&self) -> bool {
        matches!(self.status, StepStatus::Evaluating | StepStatus::Running | StepStatus::Waiting)
    }

    /// Returns the progress of a `foreach` step, once its items are known.
    pub fn foreach_progress(&self) -> Option<&ForEachProgress> {
        match self.work.as_deref() {
            Some(Work::ForEach(progress)) => Some(progress),
            Some(
                Work::Signal(_)
                | Work::Approval(_)
                | Work::Message(_)
                | Work::Child(_)
                | Work::Event(_)
                | Work::Block(_),
            )
            | None => None,
        }
    }
}

/// The activity of a started step that has no task.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Work {
    /// Name of the signal.
    Signal(Text),
    /// The JSON that is shown to the approvers.
    Approval(Json),
    /// Recipient and content, as JSON.
    Message(Json),
    Child(RunId),
    ForEach(ForEachProgress),
    Event(EventWait),
    Block(Box<BlockProgress>),
}

impl Step {
    pub fn pending() -> Self {
        Step {
            status: StepStatus::Pending,
            attempts: 0,
            started_at: None,
            ended_at: None,
            wakes_at: None,
            output: None,
            error: None,
            decision: None,
            skip: None,
            work: None,
            stopping: None,
            history: Vec::new(),
            cache: None,
            manual: None,
            held_group: None,
            ends_as: None,
            inner: None,
            questions: None,
            abandoned: Vec::new(),
            journal: None,
            continued: Vec::new(),
            has_recorded_effects: false,
        }
    }
}

/// Result of the cache lookup of a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum StepCache {
    /// Nothing was found. The step's output will be stored under this key.
    Missed(CacheKey),
    /// The step reused the output of the given run.
    Hit(RunId),
    /// The step bypasses the cache, because its earlier work was undone or must be repeated. The value is the
    /// cache key for the new output, or `None` until that key is known.
    Anew(Option<CacheKey>),
}

/// The result of a condition or an `if`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Decision {
    pub value: bool,
    /// A JSON object with the values of the variables that the expression used.
    pub inputs: Json,
}

/// The status of a step. While a step has a task, the API shows the task's more detailed status: `ready`,
/// `running` or `retrying`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum StepStatus {
    /// The step is waiting for its dependencies.
    Pending,
    /// The leader is evaluating the step's expressions.
    Evaluating,
    /// The step is waiting for its task, its child runs, or the reply to a message.
    Running,
    /// The step is waiting for a timer, a signal, an event or an approval.
    Waiting,
    Completed,
    Failed,
    Skipped,
    Cancelled,
    TimedOut,
}

impl StepStatus {
    pub fn is_terminal(self) -> bool {
        matches!(
            self,
            StepStatus::Completed
                | StepStatus::Failed
                | StepStatus::Skipped
                | StepStatus::Cancelled
                | StepStatus::TimedOut
        )
    }

    /// The name that users see.
    pub fn name(self) -> &'static str {
        match self {
            StepStatus::Pending => "pending",
            StepStatus::Evaluating => "evaluating",
            StepStatus::Running => "running",
            StepStatus::Waiting => "waiting",
            StepStatus::Completed => "completed",
            StepStatus::Failed => "failed",
            StepStatus::Skipped => "skipped",
            StepStatus::Cancelled => "cancelled",
            StepStatus::TimedOut => "timed_out",
        }
    }

    /// The table of legal transitions.
    pub fn may_become(self, next: StepStatus) -> bool {
        use StepStatus::{Evaluating, Pending, Running, Waiting};
        match self {
            Pending => next != Pending,
            Evaluating => true,
            Running | Waiting => next == Evaluating || next.is_terminal(),
            StepStatus::Completed
            | StepStatus::Failed
            | StepStatus::Skipped
            | StepStatus::Cancelled
            | StepStatus::TimedOut => false,
        }
    }
}

/// How a step or task ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum StepOutcome {
    Completed(Json),
    Failed(Failure),
    Skipped {
        why: Skip,
        /// A human-readable reason.
        reason: Text,
    },
    /// The reason for the cancellation.
    Cancelled(Text),
    TimedOut(Failure),
}

impl StepOutcome {
    pub fn status(&self) -> StepStatus {
        match self {
            StepOutcome::Completed(_) => StepStatus::Completed,
            StepOutcome::Failed(_) => StepStatus::Failed,
            StepOutcome::Skipped { .. } => StepStatus::Skipped,
            StepOutcome::Cancelled(_) => StepStatus::Cancelled,
            StepOutcome::TimedOut(_) => StepStatus::TimedOut,
        }
    }

    pub fn failure(&self) -> Option<&Failure> {
        match self {
            StepOutcome::Failed(failure) | StepOutcome::TimedOut(failure) => Some(failure),
            StepOutcome::Completed(_) | StepOutcome::Skipped { .. } | StepOutcome::Cancelled(_) => None,
        }
    }

    /// Returns the failure to record for the last attempt, or `None` if the attempt completed.
    pub(crate) fn of_attempt(&self) -> Option<Failure> {
        match self {
            StepOutcome::Completed(_) => None,
            StepOutcome::Failed(failure) | StepOutcome::TimedOut(failure) => Some(failure.clone()),
            StepOutcome::Cancelled(reason) | StepOutcome::Skipped { reason, .. } => {
                Some(Failure::new("CANCELLED", reason.clone()))
            }
        }
    }
}

/// Why a step did not run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Skip {
    /// The step's own `if` was false. Later steps can still run.
    Chosen,
    /// An earlier condition was false.
    Gated,
    /// An earlier step failed, or the run itself failed.
    Failure,
    /// The step is a manual step that was not started, or depends on such a step.
    Manual,
    /// A newer run took the step's place in a group with `skipOutdated`. This blocks later steps.
    Outdated,
    /// The step has an `environment`, and a user runs its file by hand. This blocks later steps.
    Local,
}

/// Which expressions to evaluate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum EvalPoint {
    /// The expressions that are evaluated before a step starts: first its `if`, then its condition or config.
    Step(StepIx),
    /// The `outputs` of the run, after all steps have ended.
    Outputs,
    /// The `outputs` of a step whose work is done.
    StepOutputs(StepIx),
}
