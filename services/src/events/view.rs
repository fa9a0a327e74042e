//! The public name and data of every event. The matches are exhaustive, so a new event must be added here.

use orc_domain::{
    CacheEvent, ChangeOrigin, ClusterConfig, CreateRun, DueReason, ErrorContext, EvalPoint, Event, Failure,
    HealthEvent, KeyChange, MessageEvent, MessageId, MessagePlace, Parent, Priority, Recorded,
    RegisterComponent, Role, RunId, RunStatus, ScheduleEvent, ScheduleId, SessionEnd, Skip, SnapshotEvent,
    SnapshotId, StepIx, StepOutcome, Task, TaskId, Timestamp, WorkflowEvent, WorkflowName,
};

use crate::{
    render::{data::Data, labels, time},
    settings::cluster_config_to_json,
};

/// Provides step and workflow names, because events contain only ids.
pub trait Names {
    /// The id of a step in its definition, such as `train`.
    fn step(&self, run: RunId, step: StepIx) -> Option<String>;
    fn workflow(&self, run: RunId) -> Option<String>;
}

/// An event as the API shows it.
pub fn envelope(recorded: &Recorded, names: &dyn Names) -> orc_api::Event {
    let EventContent(subject, data) = describe(&recorded.event, names);
    let (kind, data) = (kind(&recorded.event).to_owned(), data.finish());
    orc_api::Event { seq: recorded.seq, rev: recorded.rev, kind, at: time(recorded.at), subject, data }
}

/// The type of an event, such as `task.completed`.
#[expect(clippy::too_many_lines, reason = "a table: one entry for each event")]
pub fn kind(event: &Event) -> &str {
    match event {
        Event::ForEachStarted { .. } => "step.itemsStarted",
        Event::ItemEnded { .. } => "step.itemEnded",
        Event::ItemsCollected { .. } => "step.itemsCollected",
        Event::FailedAttemptOutput { .. } => "step.outputLeft",
        Event::StepStopping { .. } => "step.stopping",
        Event::StepReturned { .. } => "step.returned",
        Event::TimeAwaited { .. } => "step.timeAwaited",
        Event::SignalAwaited { .. } => "step.signalAwaited",
        Event::EventAwaited { .. } => "step.eventAwaited",
        Event::EventTaken { .. } => "step.eventTaken",
        Event::ApprovalAwaited { .. } => "step.approvalAwaited",
        Event::MessageAwaited { .. } => "step.messageAwaited",
        Event::Question(event) => super::question_view::kind(event),
        Event::Journal(event) => super::journal_view::kind(event),
        Event::ApprovalDecided { .. } => "step.approvalDecided",
        Event::RunSignalled { .. } => "workflow.signalled",
        Event::SignalTaken { .. } => "workflow.signalTaken",
        Event::RunReturned { .. } => "workflow.returned",
        Event::RunConcluding { .. } => "workflow.concluding",
        Event::HandlerEnded { .. } => "workflow.handlerEnded",
        Event::HandlersDropped { .. } => "workflow.handlersDropped",
        Event::Emitted { kind, .. } | Event::Posted(kind, _) => kind,
        Event::DefinitionAdded(_) => "workflow.defined",
        Event::RunCreated(create) => child_kind(create.parent.as_deref(), None).unwrap_or("workflow.created"),
        Event::RunStarted { .. } => "workflow.started",
        Event::RunPaused { .. } => "workflow.paused",
        Event::RunResumed { .. } => "workflow.resumed",
        Event::RunWaits { .. } => "workflow.waiting",
        Event::RunContinued { .. } => "workflow.continued",
        Event::RunCancelRequested { .. } => "workflow.cancelling",
        Event::RunTimedOut { .. } => "workflow.timingOut",
        Event::RunEnded { status, parent, .. } => {
            child_kind(parent.as_deref(), Some(*status)).unwrap_or(run_ended(*status))
        }
        Event::EvaluationAwaited { point: EvalPoint::Outputs, .. } => "workflow.finishing",
        Event::EvaluationAwaited { point: EvalPoint::Step(_) | EvalPoint::StepOutputs(_), .. } => {
            "step.evaluating"
        }
        Event::StepHeld { .. } => "step.held",
        Event::StepDecided { .. } => "step.decided",
        Event::StepStarted { .. } => "step.started",
        Event::StepEnded { outcome, .. } => step_ended(outcome),
        Event::TaskCreated(_) => "task.created",
        Event::DependencyCompleted { .. } => "task.dependencyCompleted",
        Event::TaskRequeued { .. } => "task.queued",
        Event::TaskAssigned { .. } => "task.assigned",
        Event::AttemptFailed { .. } => "task.attemptFailed",
        Event::TaskCancelRequested { .. } => "task.cancelling",
        Event::AttemptStopping { .. } => "task.timingOut",
        Event::TaskEnded { outcome, .. } => task_ended(outcome),
        Event::ComponentRegistered(_) => "component.registered",
        Event::ComponentConnected { .. } => "component.connected",
        Event::SessionEnded { end, .. } => session_ended(*end),
        Event::ComponentDisconnected { .. } => "component.disconnected",
        Event::ComponentDraining(..) => "component.draining",
        Event::DrainTimedOut(_) => "component.drainTimedOut",
        Event::ComponentDeregistered { .. } => "component.deregistered",
        Event::StateChanged(_) => "state.changed",
        Event::Snapshot(event) => snapshot_kind(event),
        Event::Message(event) => message_kind(event),
        Event::Health(event) => trouble_kind(event),
        Event::Configured(_) => "cluster.configured",
        Event::RulesRaised(_) => "cluster.rulesRaised",
        Event::RunsDeleted { .. } => "workflow.deleted",
        Event::TasksDeleted { .. } => "task.deleted",
        Event::TaskDeadLettered { .. } => "task.deadLettered",
        Event::DeadTaskRequeued { .. } => "task.requeued",
        Event::DeadTasksDropped { .. } => "task.deadDropped",
        Event::TaskPriorityChanged { .. } => "task.priorityChanged",
        Event::ActionPaused { .. } => "action.paused",
        Event::ActionResumed { .. } => "action.resumed",
        Event::DeadlockDetected { .. } => "deadlock.detected",
        Event::DeadlockResolved { .. } => "deadlock.resolved",
        Event::Workflow(event) => workflow_kind(event),
        Event::Schedule(event) => schedule_kind(event),
        Event::Artifact(event) => crate::artifacts::view::kind(event),
        Event::Repository(event) => super::repository_view::kind(event),
        Event::Budget(event) => super::budget_view::kind(event),
        Event::Attempt(event) => super::attempt_view::kind(event),
        Event::Signal(event) => super::signal_view::kind(event),
        Event::Access(event) => super::access_view::kind(event),
        Event::Delivery(event) => super::delivery_view::kind(event),
        Event::Cache(event) => cache_kind(event),
        Event::Flow { event, .. } => super::flow_view::kind(event),
        Event::Scheduling(event) => super::scheduling_view::kind(event),
    }
}

/// Subject and data of an event.
pub(crate) struct EventContent(pub String, pub Data);

#[expect(clippy::too_many_lines, reason = "a table: one entry for each event")]
fn describe(event: &Event, names: &dyn Names) -> EventContent {
    match event {
        Event::DefinitionAdded(definition) => EventContent(hex::encode(definition.id.0), {
            let steps = definition.steps.iter().map(|step| step.id.to_string()).collect::<Vec<_>>();
            Data::default().text("workflow", &definition.name).with("steps", steps)
        }),
        Event::RunCreated(create) => created(create, names),
        Event::RunStarted { run }
        | Event::RunPaused { run }
        | Event::RunResumed { run }
        | Event::RunWaits { run }
        | Event::RunContinued { run }
        | Event::RunTimedOut { run }
        | Event::EvaluationAwaited { run, point: EvalPoint::Outputs } => of_run(*run, names),
        Event::RunCancelRequested { run, reason } => named(of_run(*run, names), "reason", reason),
        Event::RunEnded { run, status, conclusion, outputs, failure, parent } => {
            of_run(*run, names).and(|data| {
                let data = with_parent(data, parent.as_deref());
                let data = data.text("status", status.name()).text("conclusion", conclusion.name());
                data.carry("outputs", Some(outputs)).error(failure.as_ref())
            })
        }
        Event::RunReturned { run, outputs } => of_run(*run, names)
            .and(|data| data.carry("outputs", outputs.as_ref().ok()).error(outputs.as_ref().err())),
        Event::EvaluationAwaited { run, point: EvalPoint::Step(step) | EvalPoint::StepOutputs(step) } => {
            of_step(*run, *step, names)
        }
        Event::StepHeld { run, step } => of_step(*run, *step, names),
        Event::StepDecided { run, step, decision } => of_step(*run, *step, names)
            .and(|data| data.with("value", decision.value).carry("inputs", Some(&decision.inputs))),
        Event::StepStarted { run, step, config } => {
            of_step(*run, *step, names).and(|data| data.carry("config", config.as_ref()))
        }
        Event::StepEnded { run, step, outcome } => {
            of_step(*run, *step, names).and(|data| with_outcome(data, outcome))
        }
        Event::TaskCreated(task) => task_created(task),
        Event::DependencyCompleted { task, dependency } => {
            of_task(*task, names).and(|data| data.text("dependency", dependency))
        }
        Event::TaskRequeued { task } => of_task(*task, names),
        Event::TaskAssigned { task, component, token, deadline } => of_task(*task, names).and(|data| {
            data.text("componentId", component).with("token", token.0).text("deadline", time(*deadline))
        }),
        Event::AttemptFailed { task, token, failure, lost, retry_at } => {
            let description = of_task(*task, names);
            description.and(|data| attempt_failed(data, token.0, failure, *lost, *retry_at))
        }
        Event::AttemptStopping { task, overdue } => of_task(*task, names)
            .and(|data| data.error(Some(&overdue.failure)).text("deadline", time(overdue.deadline))),
        Event::TaskCancelRequested { task, reason, deadline } => {
            of_task(*task, names).and(|data| data.text("reason", reason).text("deadline", time(*deadline)))
        }
        Event::TaskEnded { task, outcome } => of_task(*task, names).and(|data| with_outcome(data, outcome)),
        Event::ComponentRegistered(info) => registered(info),
        Event::ComponentConnected { component, session, held } => of_component(component).and(|data| {
            data.text("node", session.node).text("session", session.id.0).with("held", held.len())
        }),
        Event::SessionEnded { component, session, until, .. } => {
            let description = of_component(component);
            description.and(|data| {
                data.text("session", session.0).maybe("until", until.map(|at| time(at).to_string()))
            })
        }
        Event::ComponentDisconnected(component)
        | Event::DrainTimedOut(component)
        | Event::ComponentDeregistered(component) => of_component(component),
        Event::ComponentDraining(component, until) => {
            of_component(component).and(|data| data.maybe("until", until.map(|at| time(at).to_string())))
        }
        Event::StateChanged(change) => describe_change(change),
        Event::Snapshot(event) => describe_snapshot(event),
        Event::Message(event) => describe_message(event),
        Event::Health(event) => describe_trouble(event, names),
        Event::ForEachStarted { run, step, items } => {
            of_step(*run, *step, names).and(|data| data.with("items", items.len()))
        }
        Event::ItemEnded { run, step, index, outcome } => {
            of_step(*run, *step, names).and(|data| with_outcome(data.with("index", *index), outcome))
        }
        Event::ItemsCollected { run, step, output }
        | Event::FailedAttemptOutput { run, step, output }
        | Event::StepReturned { run, step, output } => {
            of_step(*run, *step, names).and(|data| data.carry("output", Some(output)))
        }
        Event::StepStopping { run, step, outcome } => {
            of_step(*run, *step, names).and(|data| with_outcome(data, outcome))
        }
        Event::TimeAwaited { run, step, until } => {
            of_step(*run, *step, names).and(|data| data.text("until", time(*until)))
        }
        Event::SignalAwaited { run, step, name } => {
            of_step(*run, *step, names).and(|data| data.text("name", name))
        }
        Event::EventTaken { run, step, seq, .. } => {
            of_step(*run, *step, names).and(|data| data.with("seq", *seq))
        }
        Event::EventAwaited { run, step, kind } => {
            of_step(*run, *step, names).and(|data| data.text("event", kind))
        }
        Event::ApprovalAwaited { run, step, request } | Event::MessageAwaited { run, step, request } => {
            of_step(*run, *step, names).and(|data| data.carry("request", Some(request)))
        }
        Event::ApprovalDecided { run, step, approved, by, comment } => {
            of_step(*run, *step, names).and(|data| {
                let data = data.with("approved", *approved).text("by", by);
                data.maybe("comment", comment.as_deref())
            })
        }
        Event::Question(event) => super::question_view::describe(event, names),
        Event::Journal(event) => super::journal_view::describe(event, names),
        Event::Attempt(event) => super::attempt_view::describe(event, names),
        Event::Signal(event) => super::signal_view::describe(event, names),
        Event::RunSignalled { run, name, data: sent } => {
            of_run(*run, names).and(|data| data.text("name", name).carry("data", Some(sent)))
        }
        Event::SignalTaken { run, name } => of_run(*run, names).and(|data| data.text("name", name)),
        Event::RunConcluding { run, conclusion, jobs } => of_run(*run, names).and(|data| {
            let jobs: Vec<&str> = jobs.iter().map(|job| job.name()).collect();
            data.text("conclusion", conclusion.name()).with("handlers", jobs)
        }),
        Event::HandlerEnded { run, job, outcome } => of_run(*run, names).and(|data| {
            let data = data.text("handler", job.name()).text("status", outcome.status().name());
            match outcome {
                StepOutcome::Failed(failure) | StepOutcome::TimedOut(failure) => data.error(Some(failure)),
                StepOutcome::Completed(_) | StepOutcome::Skipped { .. } | StepOutcome::Cancelled(_) => data,
            }
        }),
        Event::HandlersDropped { run } => of_run(*run, names),
        Event::Emitted { run, step, data: sent, .. } => {
            of_step(*run, *step, names).and(|data| data.carry("data", Some(sent)))
        }
        Event::Artifact(event) => {
            let (subject, data) = crate::artifacts::view::describe(event);
            EventContent(subject, data)
        }
        Event::Cache(event) => {
            let (run, step) = event.step();
            of_step(run, step, names).and(|data| match event {
                CacheEvent::Hit { from, .. } => data.text("fromRunId", from),
                CacheEvent::Missed { key, .. } | CacheEvent::Kept { key, .. } => {
                    data.text("key", hex::encode(key.0))
                }
            })
        }
        Event::Posted(kind, data) => {
            EventContent(kind.to_string(), Data::default().carry("data", Some(data)))
        }
        Event::Repository(event) => super::repository_view::describe(event),
        Event::Budget(event) => super::budget_view::describe(event, names),
        Event::Access(event) => super::access_view::describe(event),
        Event::Delivery(event) => super::delivery_view::describe(event),
        Event::Configured(config) => configured(config),
        Event::RulesRaised(rules) => of_cluster().and(|data| data.with("rules", rules.number())),
        Event::TaskDeadLettered { task, action } => named(of_task(*task, names), "action", action),
        Event::DeadTaskRequeued { task, requeued_as } => {
            named(of_task(*task, names), "requeuedAs", requeued_as)
        }
        Event::DeadTasksDropped { tasks, overflow } => dead_dropped(tasks, *overflow),
        Event::TaskPriorityChanged { task, priority } => preferred(*task, *priority, names),
        Event::ActionPaused(action) | Event::ActionResumed(action) => of_action(action),
        Event::DeadlockDetected(work) | Event::DeadlockResolved(work) => named(of_cluster(), "work", work),
        Event::Workflow(event) => describe_workflow(event),
        Event::Schedule(event) => describe_schedule(event),
        Event::Flow { run, event } => super::flow_view::describe(*run, event, names),
        Event::Scheduling(event) => {
            let (subject, data) = super::scheduling_view::describe(event);
            EventContent(subject, data)
        }
        Event::RunsDeleted { runs, .. } => deleted("runIds", runs),
        Event::TasksDeleted(tasks) => deleted("taskIds", tasks),
    }
}

impl EventContent {
    pub(crate) fn and(self, more: impl FnOnce(Data) -> Data) -> EventContent {
        EventContent(self.0, more(self.1))
    }
}

pub(crate) fn of_run(run: RunId, names: &dyn Names) -> EventContent {
    let data = Data::default().text("runId", run).maybe("workflow", names.workflow(run));
    EventContent(run.to_string(), data)
}

pub(crate) fn of_step(run: RunId, step: StepIx, names: &dyn Names) -> EventContent {
    let data = Data::default().text("runId", run).with("step", step).maybe("stepId", names.step(run, step));
    EventContent(run.to_string(), data)
}

pub(super) fn of_task(task: TaskId, names: &dyn Names) -> EventContent {
    let data = Data::default().text("taskId", task);
    let data = match task.step() {
        Some((run, step)) => data.text("runId", run).maybe("stepId", names.step(run, step)),
        None => data,
    };
    EventContent(task.to_string(), data)
}

pub(super) fn of_component(component: &orc_domain::ComponentId) -> EventContent {
    EventContent(component.to_string(), Data::default().text("componentId", component))
}

/// An event about one or more deleted rows. Its subject is the id of the first row.
pub(super) fn deleted<I: ToString>(name: &'static str, ids: &[I]) -> EventContent {
    let ids: Vec<String> = ids.iter().map(ToString::to_string).collect();
    EventContent(ids.first().cloned().unwrap_or_default(), Data::default().with(name, ids))
}

pub(super) fn of_cluster() -> EventContent {
    EventContent("cluster".to_owned(), Data::default())
}

fn of_action(action: &str) -> EventContent {
    named(EventContent(action.to_owned(), Data::default()), "action", action)
}

fn named(description: EventContent, name: &str, value: impl ToString) -> EventContent {
    description.and(|data| data.text(name, value))
}

fn configured(config: &ClusterConfig) -> EventContent {
    of_cluster().and(|data| data.with("config", cluster_config_to_json(config)))
}

fn dead_dropped(tasks: &[TaskId], overflow: bool) -> EventContent {
    let tasks: Vec<String> = tasks.iter().map(ToString::to_string).collect();
    of_cluster().and(|data| data.with("taskIds", tasks).with("overflow", overflow))
}

fn preferred(task: TaskId, priority: Priority, names: &dyn Names) -> EventContent {
    of_task(task, names).and(|data| data.with("priority", priority.level()))
}

fn created(create: &CreateRun, names: &dyn Names) -> EventContent {
    of_run(create.id, names).and(|data| {
        let data =
            data.text("definition", hex::encode(create.definition.0)).carry("inputs", Some(&create.inputs));
        let data = data
            .with("labels", serde_json::json!(labels(&create.labels)))
            .with("priority", create.priority.level())
            .text("startedBy", create.origin.by.name());
        with_parent(data, create.parent.as_deref())
    })
}

fn task_created(task: &Task) -> EventContent {
    let data = Data::default().text("taskId", task.id).text("name", &task.name).text("action", &task.action);
    let dependencies: Vec<String> = task.dependencies.iter().map(ToString::to_string).collect();
    let data = data.with("priority", task.priority.level()).with("dependencies", dependencies);
    EventContent(task.id.to_string(), data.text("status", task.status.name()))
}

fn registered(info: &RegisterComponent) -> EventContent {
    of_component(&info.id).and(|data| {
        let capabilities: Vec<String> = info.capabilities.iter().map(ToString::to_string).collect();
        let data = data.text("name", &info.name).text("type", &info.kind).text("version", &info.version);
        data.with("capabilities", capabilities).with("slots", info.slots)
    })
}

fn attempt_failed(
    data: Data,
    token: u64,
    failure: &Failure,
    lost: bool,
    retry_at: Option<Timestamp>,
) -> Data {
    let retry_at = retry_at.map(|at| time(at).to_string());
    data.with("token", token).with("lost", lost).maybe("retryAt", retry_at).error(Some(failure))
}

fn with_outcome(data: Data, outcome: &StepOutcome) -> Data {
    match outcome {
        StepOutcome::Completed(output) => data.carry("output", Some(output)),
        StepOutcome::Failed(failure) | StepOutcome::TimedOut(failure) => data.error(Some(failure)),
        StepOutcome::Skipped { why, reason } => {
            let why = match why {
                Skip::Chosen => "chosen",
                Skip::Gated => "gated",
                Skip::Failure => "failure",
                Skip::Manual => "manual",
                Skip::Outdated => "outdated",
                Skip::Local => "local",
            };
            data.text("why", why).text("reason", reason)
        }
        StepOutcome::Cancelled(reason) => data.text("reason", reason),
    }
}

fn run_ended(status: RunStatus) -> &'static str {
    match status {
        RunStatus::Completed
        | RunStatus::Queued
        | RunStatus::Running
        | RunStatus::Paused
        | RunStatus::Waiting
        | RunStatus::Woken => "workflow.completed",
        RunStatus::Failed => "workflow.failed",
        RunStatus::Cancelled | RunStatus::Cancelling => "workflow.cancelled",
        RunStatus::TimedOut => "workflow.timedOut",
    }
}

fn step_ended(outcome: &StepOutcome) -> &'static str {
    match outcome {
        StepOutcome::Completed(_) => "step.completed",
        StepOutcome::Failed(_) => "step.failed",
        StepOutcome::Skipped { .. } => "step.skipped",
        StepOutcome::Cancelled(_) => "step.cancelled",
        StepOutcome::TimedOut(_) => "step.timedOut",
    }
}

fn task_ended(outcome: &StepOutcome) -> &'static str {
    match outcome {
        StepOutcome::Completed(_) => "task.completed",
        StepOutcome::Failed(_) | StepOutcome::Skipped { .. } => "task.failed",
        StepOutcome::Cancelled(_) => "task.cancelled",
        StepOutcome::TimedOut(_) => "task.timedOut",
    }
}

fn session_ended(end: SessionEnd) -> &'static str {
    match end {
        SessionEnd::Lost => "component.lost",
        SessionEnd::Closed => "component.closed",
    }
}

/// Returns the event type for the start or end of a child run that executes a `foreach` item or a handler.
/// `status` is `None` if the run is starting.
fn child_kind(parent: Option<&Parent>, status: Option<RunStatus>) -> Option<&'static str> {
    match parent?.role {
        Role::Step(_) => return None,
        Role::Item { .. } | Role::Round { .. } | Role::Call { .. } | Role::Handler(_) => {}
    }
    Some(match status {
        None => "workflow.childCreated",
        Some(RunStatus::Failed) => "workflow.childFailed",
        Some(RunStatus::Cancelled | RunStatus::Cancelling) => "workflow.childCancelled",
        Some(RunStatus::TimedOut) => "workflow.childTimedOut",
        Some(
            RunStatus::Completed
            | RunStatus::Queued
            | RunStatus::Running
            | RunStatus::Paused
            | RunStatus::Waiting
            | RunStatus::Woken,
        ) => "workflow.childCompleted",
    })
}

/// Adds the parent of a run and the role that the run has in its parent.
fn with_parent(data: Data, parent: Option<&Parent>) -> Data {
    let Some(parent) = parent else { return data };
    let data = data.text("parentRunId", parent.run);
    match parent.role {
        Role::Item { step, index } | Role::Round { step, index } | Role::Call { step, index } => {
            data.with("parentStep", step).with("index", index)
        }
        Role::Step(step) => data.with("parentStep", step),
        Role::Handler(job) => data.text("handler", job.name()),
    }
}

fn cache_kind(event: &CacheEvent) -> &'static str {
    match event {
        CacheEvent::Missed { .. } => "step.cacheMissed",
        CacheEvent::Hit { .. } => "step.cacheHit",
        CacheEvent::Kept { .. } => "step.outputKept",
    }
}

fn snapshot_kind(event: &SnapshotEvent) -> &'static str {
    match event {
        SnapshotEvent::Created(_) => "snapshot.created",
        SnapshotEvent::Restored { .. } => "snapshot.restored",
        SnapshotEvent::Deleted { .. } => "snapshot.deleted",
    }
}

fn message_kind(event: &MessageEvent) -> &'static str {
    match event {
        MessageEvent::Queued(_) => "message.queued",
        MessageEvent::Delivered { .. } => "message.delivered",
        MessageEvent::Acknowledged { .. } => "message.acknowledged",
        MessageEvent::Returned { .. } => "message.returned",
        MessageEvent::Ready { .. } => "message.ready",
        MessageEvent::DeadLettered { .. } => "message.deadLettered",
        MessageEvent::Requeued(_) => "message.requeued",
        MessageEvent::Dropped { .. } => "message.dropped",
    }
}

/// Returns the type of an event about an error, a recovery or a health check. The JavaScript orchestrator API
/// uses the same event names, written in camel case.
fn trouble_kind(event: &HealthEvent) -> &'static str {
    match event {
        HealthEvent::Raised { .. } => "error",
        HealthEvent::Recovered { .. } => "error.recovered",
        HealthEvent::RecoveryFailed { .. } => "error.recoveryFailed",
        HealthEvent::HealthChecked(report) if report.unhealthy.is_empty() => "health.checkPassed",
        HealthEvent::HealthChecked(_) => "health.checkFailed",
    }
}

fn describe_change(change: &KeyChange) -> EventContent {
    let KeyChange { key, old, value, version, version_min: _, expires_at, origin } = change;
    let data = Data::default().text("key", key).with("version", *version);
    let data = data.maybe("expiresAt", expires_at.map(|at| time(at).to_string()));
    let data = match origin {
        ChangeOrigin::Write => data,
        ChangeOrigin::Version(version) => data.with("restoredFrom", *version),
        ChangeOrigin::Snapshot(snapshot) => data.text("restoredFrom", snapshot),
        ChangeOrigin::Expiry => data.with("expired", true),
    };
    EventContent(key.to_string(), data.carry("oldValue", old.as_ref()).carry("newValue", value.as_ref()))
}

fn of_snapshot(id: SnapshotId) -> EventContent {
    EventContent(id.to_string(), Data::default().text("snapshotId", id))
}

fn describe_snapshot(event: &SnapshotEvent) -> EventContent {
    match event {
        SnapshotEvent::Created(snapshot) => of_snapshot(snapshot.id).and(|data| {
            let data = data.maybe("name", snapshot.name.as_deref()).with("keys", snapshot.keys);
            data.with("automatic", snapshot.automatic).carry("metadata", Some(&snapshot.metadata))
        }),
        SnapshotEvent::Restored { restore, keys } => of_snapshot(restore.snapshot).and(|data| {
            data.maybe("prefix", restore.prefix.as_deref())
                .with("keepNew", restore.keep_new)
                .with("keys", *keys)
        }),
        SnapshotEvent::Deleted { snapshot, overflow, .. } => {
            of_snapshot(*snapshot).and(|data| data.with("overflow", *overflow))
        }
    }
}

fn of_message(id: MessageId, place: &MessagePlace) -> EventContent {
    let data = Data::default().text("messageId", id).text("componentId", &place.0);
    EventContent(id.to_string(), data.with("number", place.1))
}

fn describe_message(event: &MessageEvent) -> EventContent {
    match event {
        MessageEvent::Queued(message) => of_message(message.id, &message.place())
            .and(|data| data.text("messageType", &message.kind).carry("payload", Some(&message.payload))),
        MessageEvent::Delivered { place, message, delivery } => {
            of_message(*message, place).and(|data| data.with("token", delivery.token.0))
        }
        MessageEvent::Acknowledged { place, message } | MessageEvent::Ready { place, message } => {
            of_message(*message, place)
        }
        MessageEvent::Returned { place, message, failure, retry_at } => {
            of_message(*message, place).and(|data| {
                data.maybe("retryAt", retry_at.map(|at| time(at).to_string())).error(failure.as_ref())
            })
        }
        MessageEvent::DeadLettered { place, message, failure } => {
            of_message(*message, place).and(|data| data.error(Some(failure)))
        }
        MessageEvent::Requeued(id) => EventContent(id.to_string(), Data::default().text("messageId", id)),
        MessageEvent::Dropped { messages, overflow } => of_cluster().and(|data| {
            let ids: Vec<String> = messages.iter().map(ToString::to_string).collect();
            data.with("messageIds", ids).with("overflow", *overflow)
        }),
    }
}

fn of_concerned(concerned: &ErrorContext, names: &dyn Names) -> EventContent {
    let description = match (concerned.run, concerned.task, &concerned.component) {
        (_, Some(task), _) => of_task(task, names),
        (Some(run), None, _) => of_run(run, names),
        (None, None, Some(component)) => return of_component(component),
        (None, None, None) => of_cluster(),
    };
    description.and(|data| data.maybe("componentId", concerned.component.as_ref().map(ToString::to_string)))
}

fn describe_trouble(event: &HealthEvent, names: &dyn Names) -> EventContent {
    match event {
        HealthEvent::Raised { code, message, concerned, count } => {
            of_concerned(concerned, names).and(|data| {
                // In the JavaScript orchestrator API, the run id is named `workflowId`.
                let data = data.maybe("workflowId", concerned.run.map(|run| run.to_string()));
                data.text("code", code).text("message", message).with("count", *count)
            })
        }
        HealthEvent::Recovered { task, failure, attempts } => of_task(*task, names).and(|data| {
            let data = data.text("code", &failure.code).text("message", &failure.message);
            data.with("attempts", *attempts)
        }),
        HealthEvent::RecoveryFailed { task, original, failure, attempts } => {
            of_task(*task, names).and(|data| {
                let error =
                    |failure| orc_internal::json_text::stored_to_value(&crate::render::error(failure)).ok();
                let data =
                    data.maybe("originalError", error(original)).maybe("recoveryError", error(failure));
                data.with("attempts", *attempts)
            })
        }
        HealthEvent::HealthChecked(report) => of_cluster().and(|data| {
            let unhealthy: Vec<String> = report.unhealthy.iter().map(ToString::to_string).collect();
            let data = data.text("node", report.node).with("unhealthyComponents", unhealthy);
            data.carry("measured", Some(&report.measured))
        }),
    }
}

/// The component that an event is about.
pub fn component_of(event: &Event) -> Option<&orc_domain::ComponentId> {
    match event {
        Event::ComponentRegistered(info) => Some(&info.id),
        Event::ComponentConnected { component, .. }
        | Event::SessionEnded { component, .. }
        | Event::ComponentDisconnected(component)
        | Event::ComponentDraining(component, _)
        | Event::DrainTimedOut(component)
        | Event::ComponentDeregistered(component)
        | Event::TaskAssigned { component, .. } => Some(component),
        Event::Message(
            MessageEvent::Delivered { place, .. }
            | MessageEvent::Acknowledged { place, .. }
            | MessageEvent::Ready { place, .. }
            | MessageEvent::Returned { place, .. }
            | MessageEvent::DeadLettered { place, .. },
        ) => Some(&place.0),
        Event::Message(MessageEvent::Queued(message)) => Some(&message.component),
        Event::Health(HealthEvent::Raised { concerned, .. }) => concerned.component.as_ref(),
        _ => None,
    }
}

fn workflow_kind(event: &WorkflowEvent) -> &'static str {
    match event {
        WorkflowEvent::Applied { .. } => "definition.applied",
        WorkflowEvent::Deleted { .. } => "definition.deleted",
        WorkflowEvent::Paused { .. } => "definition.paused",
        WorkflowEvent::Retired { .. } => "definition.retired",
        WorkflowEvent::Resumed { .. } => "definition.resumed",
        WorkflowEvent::StartsSkipped(_) => "trigger.skipped",
        WorkflowEvent::Debounced(_) => "trigger.debounced",
        WorkflowEvent::DebounceEnded { .. } => "trigger.debounceEnded",
        WorkflowEvent::Labelled { .. } => "definition.labelled",
    }
}

fn schedule_kind(event: &ScheduleEvent) -> &'static str {
    match event {
        ScheduleEvent::Set(_) => "schedule.set",
        ScheduleEvent::Deleted { .. } => "schedule.deleted",
        ScheduleEvent::Paused { .. } => "schedule.paused",
        ScheduleEvent::Resumed { .. } => "schedule.resumed",
        ScheduleEvent::Planned { .. } => "schedule.planned",
        ScheduleEvent::Fired { .. } => "schedule.fired",
        ScheduleEvent::Skipped { .. } => "schedule.skipped",
        ScheduleEvent::Queued { .. } => "schedule.queued",
        ScheduleEvent::Labelled { .. } => "schedule.labelled",
        ScheduleEvent::Titled { .. } => "schedule.titled",
        ScheduleEvent::TitleOutdated { .. } => "schedule.titleOutdated",
        ScheduleEvent::Restored { .. } => "schedule.restored",
    }
}

fn describe_workflow(event: &WorkflowEvent) -> EventContent {
    match event {
        WorkflowEvent::Applied { name, version, definition } => of_workflow(name)
            .and(|data| data.with("version", *version).text("digest", hex::encode(definition.0))),
        WorkflowEvent::Deleted { name }
        | WorkflowEvent::Paused { name }
        | WorkflowEvent::Resumed { name } => of_workflow(name),
        WorkflowEvent::Retired { name, version } => {
            of_workflow(name).and(|data| data.with("version", *version))
        }
        WorkflowEvent::Labelled { name, labels } => of_workflow(name)
            .and(|data| data.with("labels", serde_json::json!(crate::render::labels(labels)))),
        WorkflowEvent::Debounced(held) => of_workflow(&held.last.id.0).and(|data| {
            let data = data.text("trigger", &held.last.trigger).text("key", &held.last.key);
            data.with("count", held.count).text("startsAt", time(held.due_at))
        }),
        WorkflowEvent::DebounceEnded { id, trigger, key, run } => of_workflow(&id.0).and(|data| {
            data.text("trigger", trigger).text("key", key).maybe("runId", run.map(|run| run.to_string()))
        }),
        WorkflowEvent::StartsSkipped(skipped) => of_workflow(&skipped.workflow).and(|data| {
            let data = data.text("trigger", &skipped.trigger).with("seq", skipped.seq);
            data.with("count", skipped.count)
                .text("cause", skipped.cause.name())
                .text("detail", &skipped.detail)
        }),
    }
}

fn describe_schedule(event: &ScheduleEvent) -> EventContent {
    match event {
        ScheduleEvent::Set(spec) => of_schedule(&spec.id).and(|data| {
            let data = data.text("workflow", &spec.workflow).with("ofFile", spec.of_file);
            data.text("cron", &spec.cron)
                .text("timezone", &spec.timezone)
                .text("overlap", spec.overlap.name())
        }),
        ScheduleEvent::Deleted { schedule }
        | ScheduleEvent::Paused { schedule }
        | ScheduleEvent::Labelled { schedule, .. }
        | ScheduleEvent::TitleOutdated { schedule }
        | ScheduleEvent::Restored { schedule }
        | ScheduleEvent::Resumed { schedule } => of_schedule(schedule),
        ScheduleEvent::Planned { schedule, instant, missed } => of_schedule(schedule).and(|data| {
            data.text("instant", time(*instant)).maybe("missed", missed.as_ref().map(|missed| missed.count))
        }),
        ScheduleEvent::Fired { schedule, instant, turn, run } => of_schedule(schedule).and(|data| {
            let data = data.text("instant", time(*instant)).with("manual", *turn == DueReason::Manual);
            data.text("runId", run)
        }),
        ScheduleEvent::Skipped { schedule, instant, cause, .. } => {
            of_schedule(schedule).and(|data| data.text("instant", time(*instant)).text("cause", cause.name()))
        }
        ScheduleEvent::Titled { schedule, title, .. } => {
            of_schedule(schedule).and(|data| data.text("title", title))
        }
        ScheduleEvent::Queued { schedule, instant } => {
            of_schedule(schedule).and(|data| data.text("instant", time(*instant)))
        }
    }
}

fn of_workflow(name: &WorkflowName) -> EventContent {
    EventContent(name.to_string(), Data::default().text("workflow", name))
}

fn of_schedule(id: &ScheduleId) -> EventContent {
    EventContent(id.to_string(), Data::default().text("schedule", id))
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_event_type_has_a_row_in_the_reference() {
        let page = include_str!("../../../docs/reference/events.md");
        let source = concat!(include_str!("view.rs"), include_str!("journal_view.rs"));
        let is_kind = |word: &&str| {
            let parts = word.split_once('.');
            parts.is_some_and(|(family, rest)| {
                [family, rest].iter().all(|part| {
                    !part.is_empty()
                        && part.chars().all(|letter| letter.is_ascii_alphabetic() || letter == '.')
                })
            })
        };
        let arms = source.lines().filter(|line| line.contains(" => \""));
        let kinds: Vec<&str> = arms.filter_map(|line| line.split('"').nth(1)).filter(is_kind).collect();
        assert!(kinds.len() > 60, "only {} types were found", kinds.len());
        let missing: Vec<&&str> = kinds.iter().filter(|kind| !page.contains(&format!("`{kind}`"))).collect();
        assert!(missing.is_empty(), "docs/reference/events.md: {missing:?}");
    }
}
