//! A step of a run: its status, its result, and what is evaluated for it.

use alloc::{boxed::Box, vec::Vec};
use serde::{Deserialize, Serialize};

use crate::model::{
    cache::CacheKey,
    child::ForEachProgress,
    following::EventWait,
    ids::{Json, RunId, StepIx, Text, Timestamp},
    run::Failure,
    task::Attempt,
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    pub status: StepStatus,
    /// Number of started attempts.
    pub attempts: u32,
    /// When it left `pending`.
    pub started_at: Option<Timestamp>,
    pub ended_at: Option<Timestamp>,
    /// When its delay or its time limit ends.
    pub wakes_at: Option<Timestamp>,
    /// JSON. A failed step may have an output, too.
    pub output: Option<Json>,
    /// Why it failed or was skipped.
    pub error: Option<Failure>,
    /// Result of its condition or `if`.
    pub decision: Option<Decision>,
    /// Why it was skipped.
    pub skip: Option<Skip>,
    /// What the step works on or waits for, if it has no task.
    pub work: Option<Box<Work>>,
    /// Set while its children are being cancelled: the outcome with which the step ends afterwards.
    pub stopping: Option<Box<StepOutcome>>,
    /// The latest attempts, oldest first. Set at the end; until then, they are in the task.
    pub history: Vec<Attempt>,
    /// Result of the cache lookup, if the step has a `cache`.
    pub cache: Option<Box<StepCache>>,
}

impl Step {
    /// Whether its condition or its `if` was false.
    pub fn is_false(&self) -> bool {
        self.decision.as_ref().is_some_and(|decision| !decision.value)
    }

    /// Whether it has started and not ended.
    pub fn is_at_work(&self) -> bool {
        matches!(self.status, StepStatus::Evaluating | StepStatus::Running | StepStatus::Waiting)
    }

    /// Progress of its items, if it is a `foreach` whose items are known.
    pub fn fan(&self) -> Option<&ForEachProgress> {
        match self.work.as_deref() {
            Some(Work::ForEach(progress)) => Some(progress),
            Some(
                Work::Signal(_) | Work::Approval(_) | Work::Message(_) | Work::Child(_) | Work::Event(_),
            )
            | None => None,
        }
    }
}

/// What a started step without a task works on or waits for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Work {
    /// Name of the signal.
    Signal(Text),
    /// JSON that the approvers see.
    Approval(Json),
    /// Recipient and content, JSON.
    Message(Json),
    Child(RunId),
    ForEach(ForEachProgress),
    Event(EventWait),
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
        }
    }
}

/// Result of the cache lookup of a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum StepCache {
    /// Nothing was found; the step's output will be stored under this key.
    Missed(CacheKey),
    /// The step reused the output of this run.
    Hit(RunId),
    /// The step ignores cached outputs, because the work of earlier runs was undone or must be replaced. Its
    /// own output is stored under this key, once the key is known.
    Anew(Option<CacheKey>),
}

/// The result of a condition or an `if`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Decision {
    pub value: bool,
    /// Names in the expression with their values, a JSON object.
    pub inputs: Json,
}

/// While the status is `Running`, users see the status of the step's task instead: `ready`, `running` or
/// `retrying`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum StepStatus {
    /// The steps that it needs have not ended.
    Pending,
    /// The leader evaluates its expressions.
    Evaluating,
    /// Its task exists, its children run, or it waits for the reply to a message.
    Running,
    /// It waits for a time, a signal, an event or an approval.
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
        /// The reason, for users.
        reason: Text,
    },
    /// The reason of the cancellation.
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

    /// The failure of the attempt that was running at the end; none if it completed.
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
    /// Its own `if` was false; later steps can still run.
    Chosen,
    /// An earlier condition was false.
    Gated,
    /// An earlier step or the run failed.
    Failure,
}

/// Which expressions to evaluate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum EvalPoint {
    /// Before a step: its `if`, then its condition or the templates in its config.
    Step(StepIx),
    /// The `outputs` of the run, after all steps have ended.
    Outputs,
    /// The `outputs` of a step whose work is done.
    StepOutputs(StepIx),
}
