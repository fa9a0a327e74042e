//! Events are recorded facts. They are numbered without gaps and are identical on every node.

use alloc::{boxed::Box, sync::Arc, vec::Vec};
use serde::{Deserialize, Serialize};

use crate::{
    ActionName, CacheEvent, ClusterConfig, ComponentId, Conclusion, CreateRun, Decision, Definition,
    EvalPoint, Failure, FlowEvent, ForEachItemsKey, HealthEvent, HeldAttempt, Item, Job, Json, KeyChange,
    MessageEvent, Parent, Priority, RegisterComponent, Rules, RunId, RunStatus, ScheduleEvent, Session,
    SessionEnd, SessionId, SnapshotEvent, StepIx, StepOutcome, Task, TaskId, Text, Timestamp, Token,
    WorkflowEvent, model::scheduling::SchedulingEvent,
};

/// A recorded fact. Events are stored, so add new variants only at the end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Event {
    /// A definition was loaded into the state. It is either new or had been evicted from memory.
    DefinitionAdded(Arc<Definition>),
    RunCreated(Box<CreateRun>),
    /// The run left the queue.
    RunStarted {
        run: RunId,
    },
    /// The run was paused, so it starts no new attempts.
    RunPaused {
        run: RunId,
    },
    RunResumed {
        run: RunId,
    },
    /// The run's steps are being cancelled.
    RunCancelRequested {
        run: RunId,
        reason: Text,
    },
    /// The run reached its time limit. Its steps are being cancelled.
    RunTimedOut {
        run: RunId,
    },
    /// The leader must evaluate expressions.
    EvaluationAwaited {
        run: RunId,
        point: EvalPoint,
    },
    RunEnded {
        run: RunId,
        /// A terminal status.
        status: RunStatus,
        conclusion: Conclusion,
        outputs: Json,
        /// The failure that the run reports. This is normally the first failure that occurred.
        failure: Option<Failure>,
        parent: Option<Box<Parent>>,
    },
    StepDecided {
        run: RunId,
        step: StepIx,
        decision: Decision,
    },
    /// A step started. For a task step, this event also creates the task.
    StepStarted {
        run: RunId,
        step: StepIx,
        /// The evaluated config, if the step's config contains expressions.
        config: Option<Json>,
    },
    /// A step ended. If it had a task, the task was removed.
    StepEnded {
        run: RunId,
        step: StepIx,
        outcome: StepOutcome,
    },
    /// A standalone task was accepted.
    TaskCreated(Box<Task>),
    DependencyCompleted {
        task: TaskId,
        dependency: TaskId,
    },
    /// A task entered its queue, because its retry delay ended or its start time came.
    TaskRequeued {
        task: TaskId,
    },
    /// An attempt started.
    TaskAssigned {
        task: TaskId,
        component: ComponentId,
        /// Fencing token that a result must carry.
        token: Token,
        /// When the attempt times out.
        deadline: Timestamp,
    },
    /// An attempt failed, timed out or was lost.
    AttemptFailed {
        task: TaskId,
        token: Token,
        failure: Failure,
        /// True if the component disconnected, or if its drain deadline expired during the attempt.
        lost: bool,
        /// When the next attempt may start, or `None` if there is no retry.
        retry_at: Option<Timestamp>,
    },
    /// A running attempt was asked to stop.
    TaskCancelRequested {
        task: TaskId,
        reason: Text,
        /// End of the grace period.
        deadline: Timestamp,
    },
    /// A standalone task ended.
    TaskEnded {
        task: TaskId,
        /// The outcome of a task is never `Skipped`.
        outcome: StepOutcome,
    },
    /// A component was registered, or its registration changed.
    ComponentRegistered(Box<RegisterComponent>),
    ComponentConnected {
        component: ComponentId,
        session: Session,
        /// The attempts that the component is still executing.
        held: Vec<HeldAttempt>,
    },
    /// A connection was lost or closed.
    SessionEnded {
        component: ComponentId,
        session: SessionId,
        end: SessionEnd,
        /// The deadline for the component to reconnect, or `None` if the session was closed deliberately.
        until: Option<Timestamp>,
    },
    /// A component no longer has a session, and its attempts are lost.
    ComponentDisconnected(ComponentId),
    /// A component is draining and gets no new tasks. Attempts that are still running at the given time are
    /// marked as lost.
    ComponentDraining(ComponentId, Option<Timestamp>),
    /// The drain deadline of a component has expired.
    DrainTimedOut(ComponentId),
    ComponentDeregistered(ComponentId),
    /// A state key was written or deleted.
    StateChanged(KeyChange),
    /// The cluster's settings changed.
    Configured(Box<ClusterConfig>),
    /// The items of a `foreach` are known.
    ForEachStarted {
        run: RunId,
        step: StepIx,
        items: Arc<[Item]>,
    },
    /// An item of a `foreach` ended.
    ItemEnded {
        run: RunId,
        step: StepIx,
        /// Position of the item, from 0.
        index: u32,
        outcome: StepOutcome,
    },
    /// The outputs of a `foreach` in which some items failed.
    ItemsCollected {
        run: RunId,
        step: StepIx,
        /// A JSON list with `null` for each failed item.
        output: Json,
    },
    /// A step is cancelling its child runs. Afterwards, the step will end with this outcome.
    StepStopping {
        run: RunId,
        step: StepIx,
        outcome: StepOutcome,
    },
    /// A step's work is done. Its outputs are evaluated next.
    StepReturned {
        run: RunId,
        step: StepIx,
        /// Result of the work, as JSON.
        output: Json,
    },
    /// A step is waiting until a given time.
    TimeAwaited {
        run: RunId,
        step: StepIx,
        until: Timestamp,
    },
    /// A step is waiting for a signal.
    SignalAwaited {
        run: RunId,
        step: StepIx,
        name: Text,
    },
    /// A step is waiting for an approval.
    ApprovalAwaited {
        run: RunId,
        step: StepIx,
        /// The JSON that is shown to the approvers.
        request: Json,
    },
    /// A step is sending a message.
    MessageAwaited {
        run: RunId,
        step: StepIx,
        /// Recipient and content, as JSON.
        request: Json,
    },
    /// A person approved or rejected the request of an approval step.
    ApprovalDecided {
        run: RunId,
        step: StepIx,
        approved: bool,
        by: Text,
        comment: Option<Text>,
    },
    /// A run received a signal.
    RunSignalled {
        run: RunId,
        name: Text,
        data: Json,
    },
    /// A step consumed the oldest buffered signal with this name.
    SignalTaken {
        /// The run that buffered the signal. The step that consumed the signal may belong to a child of this
        /// run.
        run: RunId,
        name: Text,
    },
    /// All steps of a run have ended, and its handlers run next.
    RunConcluding {
        run: RunId,
        /// The conclusion that the run will have if no handler fails.
        conclusion: Conclusion,
        /// The handlers, in execution order.
        jobs: Vec<Job>,
    },
    HandlerEnded {
        run: RunId,
        job: Job,
        outcome: StepOutcome,
    },
    /// The run was cancelled. All pending handlers except `finally` are skipped.
    HandlersDropped {
        run: RunId,
    },
    /// A step recorded a custom event.
    Emitted {
        run: RunId,
        step: StepIx,
        kind: Text,
        data: Json,
    },
    /// A standalone task failed permanently and is on the dead-letter list.
    TaskDeadLettered {
        task: TaskId,
        action: ActionName,
    },
    /// A dead-lettered task was replaced by a new task.
    DeadTaskRequeued {
        task: TaskId,
        requeued_as: TaskId,
    },
    /// Tasks were removed from the dead-letter list permanently.
    DeadTasksDropped {
        tasks: Vec<TaskId>,
        /// True if the tasks were evicted from a full list, false if a user removed them.
        overflow: bool,
    },
    TaskPriorityChanged {
        task: TaskId,
        priority: Priority,
    },
    /// Tasks of the action are no longer assigned.
    ActionPaused(ActionName),
    ActionResumed(ActionName),
    /// A run or task was found to be stuck.
    DeadlockDetected(Text),
    /// A run or task that was reported as stuck has ended or is making progress again.
    DeadlockResolved(Text),
    /// Archived runs were deleted permanently.
    RunsDeleted {
        runs: Vec<RunId>,
        /// The keys of the rows that hold the `foreach` items of the deleted runs.
        foreach_items: Vec<ForEachItemsKey>,
    },
    /// Archived tasks were deleted permanently.
    TasksDeleted(Vec<TaskId>),
    Workflow(WorkflowEvent),
    Schedule(ScheduleEvent),
    Cache(CacheEvent),
    /// A step is waiting for an event.
    EventAwaited {
        run: RunId,
        step: StepIx,
        /// Type of the event, or a pattern.
        kind: Text,
    },
    /// A snapshot of the state keys was created, restored or deleted.
    Snapshot(SnapshotEvent),
    /// A client posted a custom event with this type and data.
    Posted(Text, Json),
    Message(MessageEvent),
    /// An error, a recovery from an error, or a health check.
    Health(HealthEvent),
    /// A newer version of the rules applies from here on.
    RulesRaised(Rules),
    /// An attempt of a step did not complete, but still produced an output.
    FailedAttemptOutput {
        run: RunId,
        step: StepIx,
        output: Json,
    },
    /// A run was suspended because all of its active steps are waiting. The run no longer counts towards
    /// `maxConcurrentWorkflows`.
    RunWaits {
        run: RunId,
    },
    /// A run that was suspended or paused has regained a run slot and continues.
    RunContinued {
        run: RunId,
    },
    /// A step was evaluated while its run was paused. The step is evaluated again when the run continues.
    StepHeld {
        run: RunId,
        step: StepIx,
    },
    /// All steps of a run have ended, and the run's outputs have been evaluated. The handlers are executed
    /// next.
    RunReturned {
        run: RunId,
        /// The outputs, or the error from evaluating them.
        outputs: Result<Json, Failure>,
    },
    Flow {
        run: RunId,
        event: Box<FlowEvent>,
    },
    /// A step received the event `seq`, which leaves the inbox of the run `owner`.
    EventTaken {
        run: RunId,
        step: StepIx,
        owner: RunId,
        seq: u64,
    },
    Scheduling(SchedulingEvent),
    Artifact(crate::model::artifact::ArtifactEvent),
    Access(Box<crate::AccessEvent>),
    /// The attempt of a step has exceeded a time limit, and its worker is asked to stop it.
    AttemptStopping {
        task: TaskId,
        overdue: Box<crate::Overdue>,
    },
    Repository(Box<crate::RepositoryEvent>),
    Delivery(Box<crate::DeliveryEvent>),
    Question(Box<crate::QuestionEvent>),
    Budget(Box<crate::BudgetEvent>),
    Attempt(Box<crate::AttemptEvent>),
    Signal(Box<crate::SignalEvent>),
    Journal(Box<crate::JournalEvent>),
}

/// The properties of an event that its readers need.
struct Description {
    run: Option<RunId>,
    /// The size of the user data.
    bytes: usize,
}

impl Event {
    #[expect(clippy::too_many_lines, reason = "a table: one entry for each event")]
    fn describe(&self) -> Description {
        let of_run = |run: &RunId, bytes| Description { run: Some(*run), bytes };
        let of_task = |task: &TaskId, bytes| Description { run: task.step().map(|(run, _)| run), bytes };
        let of_cluster = |bytes| Description { run: None, bytes };
        let size = |json: &Json| json.as_str().len();
        let optional = |json: &Option<Json>| json.as_ref().map_or(0, size);
        let output =
            |outcome: &StepOutcome| if let StepOutcome::Completed(json) = outcome { size(json) } else { 0 };
        match self {
            Event::RunCreated(create) => {
                let masks: usize = create.masks.iter().map(size).sum();
                let signals = create.mailbox.as_ref().map_or(0, |mailbox| mailbox.bytes());
                of_run(&create.id, size(&create.inputs) + optional(&create.origin.trigger) + masks + signals)
            }
            Event::RunStarted { run }
            | Event::RunPaused { run }
            | Event::RunResumed { run }
            | Event::RunTimedOut { run }
            | Event::RunWaits { run }
            | Event::RunContinued { run }
            | Event::HandlersDropped { run }
            | Event::RunCancelRequested { run, .. }
            | Event::RunConcluding { run, .. }
            | Event::StepHeld { run, .. }
            | Event::EvaluationAwaited { run, .. }
            | Event::StepDecided { run, .. }
            | Event::StepStopping { run, .. }
            | Event::TimeAwaited { run, .. }
            | Event::SignalAwaited { run, .. }
            | Event::SignalTaken { run, .. }
            | Event::EventAwaited { run, .. }
            | Event::EventTaken { run, .. }
            | Event::ApprovalDecided { run, .. }
            | Event::Schedule(ScheduleEvent::Fired { run, .. }) => of_run(run, 0),
            Event::RunEnded { run, outputs: data, .. }
            | Event::StepReturned { run, output: data, .. }
            | Event::ItemsCollected { run, output: data, .. }
            | Event::FailedAttemptOutput { run, output: data, .. }
            | Event::ApprovalAwaited { run, request: data, .. }
            | Event::MessageAwaited { run, request: data, .. }
            | Event::RunSignalled { run, data, .. }
            | Event::Emitted { run, data, .. } => of_run(run, size(data)),
            Event::StepEnded { run, outcome, .. }
            | Event::ItemEnded { run, outcome, .. }
            | Event::HandlerEnded { run, outcome, .. } => of_run(run, output(outcome)),
            Event::RunReturned { run, outputs } => of_run(run, outputs.as_ref().map_or(0, size)),
            Event::StepStarted { run, config, .. } => of_run(run, optional(config)),
            Event::ForEachStarted { run, items, .. } => {
                of_run(run, items.iter().map(|item| size(&item.value) + 16).sum())
            }
            Event::Flow { run, event } => of_run(run, event.weight()),
            Event::Question(event) => of_run(&event.run, event.change.bytes()),
            Event::Cache(event) => of_run(&event.step().0, 0),
            Event::Artifact(event) => Description { run: event.run(), bytes: event.bytes() },
            Event::Scheduling(event) => Description { run: event.run(), bytes: 256 },
            Event::Signal(event) => of_run(&event.run(), event.bytes()),
            Event::Attempt(event) => Description { run: event.run(), bytes: 0 },
            Event::Journal(event) => Description { run: event.run(), bytes: event.bytes() },
            Event::Budget(event) => Description { run: event.run(), bytes: 256 },
            Event::Health(HealthEvent::Raised { concerned, .. }) => {
                Description { run: concerned.run, bytes: 0 }
            }
            Event::TaskCreated(task) => of_task(&task.id, size(&task.payload)),
            Event::TaskEnded { task, outcome } => of_task(task, output(outcome)),
            Event::TaskRequeued { task }
            | Event::DependencyCompleted { task, .. }
            | Event::TaskAssigned { task, .. }
            | Event::AttemptFailed { task, .. }
            | Event::TaskCancelRequested { task, .. }
            | Event::AttemptStopping { task, .. }
            | Event::TaskDeadLettered { task, .. }
            | Event::DeadTaskRequeued { task, .. }
            | Event::TaskPriorityChanged { task, .. }
            | Event::Health(HealthEvent::Recovered { task, .. })
            | Event::Health(HealthEvent::RecoveryFailed { task, .. }) => of_task(task, 0),
            Event::DefinitionAdded(definition) => of_cluster(2 * size(&definition.source)),
            Event::Repository(_) => of_cluster(1024),
            Event::Access(_) => of_cluster(256),
            Event::StateChanged(change) => of_cluster(optional(&change.old) + optional(&change.value)),
            Event::Message(MessageEvent::Queued(message)) => of_cluster(size(&message.payload)),
            Event::Message(MessageEvent::Dropped { messages, .. }) => of_cluster(size_of_val(&**messages)),
            Event::Snapshot(SnapshotEvent::Created(snapshot)) => of_cluster(size(&snapshot.metadata)),
            Event::Health(HealthEvent::HealthChecked(report)) => of_cluster(size(&report.measured)),
            Event::Posted(_, data) => of_cluster(size(data)),
            Event::Delivery(event) => of_cluster(event.bytes()),
            Event::Workflow(WorkflowEvent::Debounced(held)) => {
                of_cluster(optional(&held.last.create.origin.trigger))
            }
            Event::Schedule(ScheduleEvent::Set(spec)) => of_cluster(size(&spec.given) + size(&spec.inputs)),
            Event::DeadTasksDropped { tasks, .. } | Event::TasksDeleted(tasks) => {
                of_cluster(size_of_val(&**tasks))
            }
            Event::RunsDeleted { runs, foreach_items } => {
                of_cluster(size_of_val(&**runs) + size_of_val(&**foreach_items))
            }
            Event::DeadlockDetected(work) | Event::DeadlockResolved(work) => of_cluster(work.len()),
            Event::ComponentConnected { .. }
            | Event::SessionEnded { .. }
            | Event::ComponentDraining(..)
            | Event::ComponentRegistered(_)
            | Event::ComponentDisconnected(_)
            | Event::DrainTimedOut(_)
            | Event::ComponentDeregistered(_)
            | Event::Snapshot(_)
            | Event::Message(_)
            | Event::Configured(_)
            | Event::RulesRaised(_)
            | Event::ActionPaused(_)
            | Event::ActionResumed(_)
            | Event::Workflow(_)
            | Event::Schedule(_) => of_cluster(0),
        }
    }

    /// Returns the run that the event belongs to, or `None` if the event does not belong to exactly one run.
    pub fn run(&self) -> Option<RunId> {
        self.describe().run
    }

    /// Returns the run that ends with this event, if any.
    pub fn ended_run(&self) -> Option<RunId> {
        match self {
            Event::RunEnded { run, .. } => Some(*run),
            _ => None,
        }
    }

    /// Returns the task that ends with this event, if any. The end of a step counts as the end of its task.
    pub fn ended_task(&self) -> Option<TaskId> {
        match self {
            Event::TaskEnded { task, .. } => Some(*task),
            Event::StepEnded { run, step, .. } => Some(TaskId::Step(*run, *step)),
            _ => None,
        }
    }

    /// Returns the run that this event wakes from suspension, if any.
    pub(crate) fn wakes_run(&self) -> Option<RunId> {
        match self {
            Event::StepEnded { run, .. }
            | Event::ItemEnded { run, .. }
            | Event::HandlerEnded { run, .. }
            | Event::RunStarted { run }
            | Event::RunResumed { run }
            | Event::RunCancelRequested { run, .. }
            | Event::RunTimedOut { run } => Some(*run),
            Event::Flow { run, event } => event.wakes_run().then_some(*run),
            Event::Attempt(event) if matches!(**event, crate::AttemptEvent::Returned { .. }) => event.run(),
            Event::Question(event) => event.change.ends_wait().then_some(event.run),
            Event::Journal(event) => event.wakes_run(),
            _ => None,
        }
    }
}

/// An event with its sequence number, log index and time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recorded {
    /// The sequence number, which starts at 1 and has no gaps.
    pub seq: u64,
    /// Log index.
    pub rev: u64,
    pub at: Timestamp,
    pub event: Event,
}

impl Recorded {
    /// Estimates the memory that the event keeps in use. This includes the compiled steps of a definition.
    pub fn memory_bytes(&self) -> usize {
        if let Event::DefinitionAdded(definition) = &self.event {
            definition.memory_bytes()
        } else {
            self.weight()
        }
    }

    /// Estimates the event's size for a reader, as the size of its user data plus a fixed overhead.
    pub fn weight(&self) -> usize {
        self.event.describe().bytes + 256
    }
}
