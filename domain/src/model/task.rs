//! A task: a unit of work for a worker, with its attempts.

use alloc::{boxed::Box, collections::BTreeSet, sync::Arc, vec::Vec};
use core::time::Duration;
use serde::{Deserialize, Serialize};

use crate::model::{
    definition::{Retry, StepDef, StepKind},
    ids::{ActionName, ComponentId, Json, Labels, Priority, StepIx, TaskId, Text, Timestamp, Token},
    run::{Failure, Run, RunStatus},
    scheduling::Placement,
};
use crate::stored::layout;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Task {
    pub id: TaskId,
    /// Name as the user wrote it.
    pub name: Text,
    pub action: ActionName,
    /// The input for the worker.
    pub payload: Json,
    pub priority: Priority,
    /// Labels that a component must have.
    pub labels: Labels,
    pub dependencies: Vec<TaskId>,
    /// Dependencies that have not completed.
    pub waits_for: BTreeSet<TaskId>,
    /// Time limit of one attempt.
    pub timeout: Duration,
    /// How long the task may wait for a worker.
    pub queue_timeout: Option<Duration>,
    pub retry: Retry,
    pub status: TaskStatus,
    /// True while the task's run is paused. The task keeps its place in the queue but is not assigned.
    pub held: bool,
    /// The number of attempts that have started, including lost attempts.
    pub attempts: u32,
    /// The number of attempts that failed or timed out.
    pub failures: u32,
    /// The number of attempts that were lost because their worker went away.
    pub lost: u32,
    pub created_at: Timestamp,
    /// When the task became ready. This time determines its position in the queue.
    pub ready_at: Timestamp,
    /// When the task last entered its queue.
    pub queued_at: Timestamp,
    /// When the first attempt started.
    pub started_at: Option<Timestamp>,
    pub ended_at: Option<Timestamp>,
    /// The running attempt.
    pub assignment: Option<Assignment>,
    /// When the next attempt may start.
    pub retry_at: Option<Timestamp>,
    /// The pending request to stop the running attempt, if any.
    pub cancel: Option<CancelRequest>,
    pub output: Option<Json>,
    /// The last failure.
    pub error: Option<Failure>,
    /// The earliest time at which the task may start.
    pub run_at: Option<Timestamp>,
    /// The time limit for the whole task, measured from its creation and covering all attempts.
    pub total_timeout: Option<Duration>,
    /// Longest time between two heartbeats of an attempt.
    pub heartbeat_timeout: Option<Duration>,
    /// The dead-lettered task that this task replaced.
    pub requeued_from: Option<TaskId>,
    /// The most recent attempts that have ended, oldest first. Holds at most [`Task::HISTORY_MAX`] entries.
    pub history: Vec<Attempt>,
    pub placement: Option<Box<Placement>>,
    pub overdue: Option<Box<Overdue>>,
    /// The stored workflow of the step, but only if a worker is limited to it or the task has a share. Each value
    /// has its own queues, and an assignment looks at all queues.
    pub workflow: Option<crate::WorkflowName>,
    /// The rest of the attempt's timeout, from a question until the attempt continues.
    pub time_left: Option<Duration>,
    pub job: Option<Box<crate::TaskJob>>,
    /// The number of attempts that ended before the task's own work began, or to wait for a model or a merge.
    /// `attempts` excludes them.
    pub withdrawn_count: u32,
    pub share: Option<Arc<crate::Share>>,
    /// The step is in an environment that has its own workers. Unlike a label, no file can set this.
    pub is_reserved: bool,
    pub interruptions: Option<Box<crate::Interruptions>>,
    /// Only set together with `assignment`.
    pub absence: Option<Box<crate::Absence>>,
    /// No time limit of the task expires before this time, because a report may be on its way.
    pub due_min: Option<Timestamp>,
    /// Only a task without a run has its journal here. Read it through [`State::journal_of`](crate::State::journal_of).
    pub journal: Option<Box<crate::TaskJournal>>,
    /// The [claim](crate::Claim) for whose worker the queued task waits. Such a task is in no queue.
    pub claim: Option<ComponentId>,
}

layout! {
    Task;
    fixed: id name action payload priority labels dependencies waits_for timeout queue_timeout retry status
        held attempts failures lost created_at ready_at queued_at started_at ended_at assignment retry_at
        cancel output error run_at total_timeout heartbeat_timeout [requeued_from] history;
    v3: placement;
    4 since V5: overdue;
    5 since V5: workflow;
    6 since V5: time_left;
    7 since V6: job;
    8 since V6: withdrawn_count;
    9 since V6: share;
    10 since V6: is_reserved;
    11 since V7: interruptions;
    12 since V7: absence;
    13 since V7: due_min;
    14 since V7: journal;
    15 since V7: claim;
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attempt {
    pub component: ComponentId,
    pub token: Token,
    pub started_at: Timestamp,
    pub ended_at: Timestamp,
    /// `None` if the attempt completed.
    pub failure: Option<Failure>,
    /// The component disconnected, or was drained before the attempt ended.
    pub lost: bool,
}

/// An entry of the dead-letter list: a standalone task that failed permanently. The entry remains until a
/// user requeues or drops it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeadTask {
    /// The id of the failed task, which is stored in the archive.
    pub task: TaskId,
    pub action: ActionName,
    pub at: Timestamp,
}

/// A running attempt.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Assignment {
    pub component: ComponentId,
    /// Fencing token that a result must carry.
    pub token: Token,
    pub assigned_at: Timestamp,
    /// When the attempt times out.
    pub deadline: Timestamp,
}

/// The running attempt of a step has exceeded a time limit. It stays assigned until it has stopped, so that
/// no retry, cleanup or other holder of its group overlaps with it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Overdue {
    /// Replaces the result that the worker reports.
    pub failure: Failure,
    /// End of the grace period.
    pub deadline: Timestamp,
}

/// A pending request to stop a running attempt.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CancelRequest {
    pub reason: Text,
    /// End of the grace period.
    pub deadline: Timestamp,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum TaskStatus {
    /// The task is waiting for its dependencies, its start time, or the answers to its questions.
    Blocked,
    /// The task is waiting for a free worker slot.
    Queued,
    Running,
    /// The task is waiting for its retry delay to expire.
    Retrying,
    Completed,
    Failed,
    Cancelled,
    TimedOut,
}

impl TaskStatus {
    pub fn is_terminal(self) -> bool {
        matches!(
            self,
            TaskStatus::Completed | TaskStatus::Failed | TaskStatus::Cancelled | TaskStatus::TimedOut
        )
    }

    /// The name that users see.
    pub fn name(self) -> &'static str {
        match self {
            TaskStatus::Blocked => "blocked",
            TaskStatus::Queued => "queued",
            TaskStatus::Running => "running",
            TaskStatus::Retrying => "retrying",
            TaskStatus::Completed => "completed",
            TaskStatus::Failed => "failed",
            TaskStatus::Cancelled => "cancelled",
            TaskStatus::TimedOut => "timed_out",
        }
    }
}

/// What a live task is waiting for. Every live task has exactly one wake-up condition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WakeUp {
    Dependencies,
    /// A free slot.
    Queue,
    /// The task's run must be resumed, or its job must be rebuilt.
    Resume,
    /// A result from the component, or the deadline of the attempt.
    Attempt,
    /// The end of a retry delay, or the start time.
    Timer(Timestamp),
    /// The answers to its questions or the end of a wait in its journal. The step has their deadlines.
    Answer,
}

impl Task {
    /// Creates a queued task. All other fields get their defaults.
    pub fn queued(id: TaskId, action: ActionName, retry: Retry, at: Timestamp) -> Task {
        Task {
            id,
            name: action.clone(),
            action,
            payload: Json::null(),
            priority: Priority::Normal,
            labels: Labels::new(),
            dependencies: Vec::new(),
            waits_for: BTreeSet::new(),
            timeout: Duration::ZERO,
            queue_timeout: None,
            retry,
            status: TaskStatus::Queued,
            held: false,
            attempts: 0,
            failures: 0,
            lost: 0,
            created_at: at,
            ready_at: at,
            queued_at: at,
            started_at: None,
            ended_at: None,
            assignment: None,
            retry_at: None,
            cancel: None,
            output: None,
            error: None,
            run_at: None,
            total_timeout: None,
            heartbeat_timeout: None,
            requeued_from: None,
            history: Vec::new(),
            placement: None,
            overdue: None,
            time_left: None,
            job: None,
            withdrawn_count: 0,
            share: None,
            is_reserved: false,
            workflow: None,
            interruptions: None,
            absence: None,
            due_min: None,
            journal: None,
            claim: None,
        }
    }

    /// Creates the task for a step that is starting, or returns `None` if this kind of step has no task.
    /// `config` is the step's evaluated config, if it contained expressions.
    pub(crate) fn of_step(
        run: &Run,
        place: StepIx,
        step: &StepDef,
        config: Option<&Json>,
        now: Timestamp,
    ) -> Option<Task> {
        let StepKind::Task { action, config: fixed, .. } = &step.kind else { return None };
        let mut task = Task {
            name: step.name.clone(),
            payload: config.unwrap_or(fixed).clone(),
            priority: step.priority.unwrap_or(run.priority),
            labels: step.labels.clone(),
            timeout: step.timeout,
            queue_timeout: step.queue_timeout,
            held: run.status == RunStatus::Paused,
            total_timeout: step.total_timeout,
            heartbeat_timeout: step.heartbeat_timeout,
            ..Task::queued(TaskId::Step(run.id, place), action.clone(), step.retry.clone(), now)
        };
        let options = &step.options;
        if options.has_setup || options.workspace.is_some() {
            task.placement_mut().has_setup = options.has_setup;
        }
        if let Some(scheduling) = options.scheduling.as_ref().filter(|scheduling| scheduling.is_fixed()) {
            task.schedule(scheduling);
        }
        Some(task)
    }

    /// Returns what the task is waiting for, or `None` if it has ended.
    pub fn wake_up(&self) -> Option<WakeUp> {
        match self.status {
            TaskStatus::Blocked if self.is_parked() => Some(WakeUp::Answer),
            TaskStatus::Blocked if self.waits_for.is_empty() => self.run_at.map(WakeUp::Timer),
            TaskStatus::Blocked => Some(WakeUp::Dependencies),
            TaskStatus::Queued if self.is_held() => Some(WakeUp::Resume),
            TaskStatus::Queued => Some(WakeUp::Queue),
            TaskStatus::Running => Some(WakeUp::Attempt),
            TaskStatus::Retrying => self.retry_at.map(WakeUp::Timer),
            TaskStatus::Completed | TaskStatus::Failed | TaskStatus::Cancelled | TaskStatus::TimedOut => None,
        }
    }

    /// Returns the time at which the task's next deadline or delay expires.
    pub fn due_at(&self) -> Option<Timestamp> {
        let limit = match (&self.absence, &self.overdue) {
            (Some(absence), _) => absence.due_at(),
            (None, Some(overdue)) => Some(overdue.deadline),
            (None, None) => self.limit_at().into_iter().chain(self.total_deadline()).min(),
        };
        let timer = if let Some(WakeUp::Timer(at)) = self.wake_up() { Some(at) } else { None };
        limit.map(|at| at.max(self.due_min.unwrap_or(at))).into_iter().chain(timer).min()
    }

    /// When the task's total timeout expires. This timeout spans all attempts and all time spent waiting.
    pub fn total_deadline(&self) -> Option<Timestamp> {
        let total = self.total_timeout.filter(|_| !self.status.is_terminal());
        total.map(|timeout| self.created_at + timeout)
    }

    fn limit_at(&self) -> Option<Timestamp> {
        match self.status {
            TaskStatus::Queued if self.is_held() => None,
            TaskStatus::Queued => self.queue_timeout.map(|timeout| self.queued_at + timeout),
            TaskStatus::Running => {
                let deadline = self.assignment.as_ref().map(|assignment| assignment.deadline);
                let cancel = self.cancel.as_ref().map(|cancel| cancel.deadline);
                deadline.into_iter().chain(cancel).min()
            }
            TaskStatus::Blocked
            | TaskStatus::Retrying
            | TaskStatus::Completed
            | TaskStatus::Failed
            | TaskStatus::Cancelled
            | TaskStatus::TimedOut => None,
        }
    }

    /// Removes the running attempt, with all that is stored about it.
    pub(crate) fn end_attempt(&mut self) -> Option<Assignment> {
        (self.overdue, self.absence) = (None, None);
        self.assignment.take()
    }

    /// The maximum number of attempts in a task's history.
    pub const HISTORY_MAX: usize = 10;

    /// Returns the attempt history. If an attempt is running, it is appended as if it had ended.
    pub(crate) fn history_at(&self, at: Timestamp, failure: Option<Failure>, lost: bool) -> Vec<Attempt> {
        let ended =
            self.assignment.as_ref().filter(|_| self.repeated_step().is_none()).map(|assignment| Attempt {
                component: assignment.component.clone(),
                token: assignment.token,
                started_at: assignment.assigned_at,
                ended_at: at,
                failure: failure.map(|failure| failure.cut(Failure::HISTORY_BYTES_MAX)),
                lost,
            });
        let first = (self.history.len() + usize::from(ended.is_some())).saturating_sub(Self::HISTORY_MAX);
        self.history.iter().skip(first).cloned().chain(ended).collect()
    }

    /// Whether the running attempt was asked to stop.
    pub fn is_stopping(&self) -> bool {
        self.stop_request().is_some()
    }

    /// Why the running attempt must stop, and when its grace period ends.
    pub(crate) fn stop_request(&self) -> Option<(&Text, Timestamp)> {
        let cancel = self.cancel.as_ref().map(|cancel| (&cancel.reason, cancel.deadline));
        cancel.or(self.overdue.as_ref().map(|overdue| (&overdue.failure.message, overdue.deadline)))
    }

    /// Whether the token belongs to the running attempt.
    pub fn is_current(&self, token: Token) -> bool {
        self.assignment.as_ref().is_some_and(|assignment| assignment.token == token)
    }
}
