//! The public name and data of every event. The matches are exhaustive, so a new event must be added here.

use orc_api;
use orc_domain::{
    ClusterConfig, CreateRun, EvalPoint, Event, Failure, Priority, Recorded, RegisterComponent, RunId,
    RunStatus, SessionEnd, Skip, StepIx, StepOutcome, Task, TaskId, Timestamp,
};

use crate::{
    events::{view_family as event_family, view_sent as event_sent, view_stored as event_kept},
    render::{data::Data, labels, time},
    settings::cluster_config_to_json,
};

/// Names of steps and workflows for events, which contain only ids.
pub trait Names {
    /// The id of a step in its definition, such as `train`.
    fn step(&self, run: RunId, step: StepIx) -> Option<String>;
    fn workflow(&self, run: RunId) -> Option<String>;
}

/// An event as the API shows it.
pub fn envelope(recorded: &Recorded, names: &dyn Names) -> orc_api::Event {
    let EventText(subject, data) = tell(&recorded.event, names);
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
        Event::ApprovalAwaited { .. } => "step.approvalAwaited",
        Event::MessageAwaited { .. } => "step.messageAwaited",
        Event::ApprovalDecided { .. } => "step.approvalDecided",
        Event::RunSignalled { .. } => "workflow.signalled",
        Event::SignalTaken { .. } => "workflow.signalTaken",
        Event::RunReturned { .. } => "workflow.returned",
        Event::RunConcluding { .. } => "workflow.concluding",
        Event::HandlerEnded { .. } => "workflow.handlerEnded",
        Event::HandlersDropped { .. } => "workflow.handlersDropped",
        Event::Emitted { kind, .. } | Event::Posted(kind, _) => kind,
        Event::DefinitionAdded(_) => "workflow.defined",
        Event::RunCreated(create) => {
            event_family::child_kind(create.parent.as_deref(), None).unwrap_or("workflow.created")
        }
        Event::RunStarted { .. } => "workflow.started",
        Event::RunPaused { .. } => "workflow.paused",
        Event::RunResumed { .. } => "workflow.resumed",
        Event::RunWaits { .. } => "workflow.waiting",
        Event::RunContinued { .. } => "workflow.continued",
        Event::RunCancelRequested { .. } => "workflow.cancelling",
        Event::RunTimedOut { .. } => "workflow.timingOut",
        Event::RunEnded { status, parent, .. } => {
            event_family::child_kind(parent.as_deref(), Some(*status)).unwrap_or(run_ended(*status))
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
        Event::TaskEnded { outcome, .. } => task_ended(outcome),
        Event::ComponentRegistered(_) => "component.registered",
        Event::ComponentConnected { .. } => "component.connected",
        Event::SessionEnded { end, .. } => session_ended(*end),
        Event::ComponentDisconnected { .. } => "component.disconnected",
        Event::ComponentDraining(..) => "component.draining",
        Event::DrainTimedOut(_) => "component.drainTimedOut",
        Event::ComponentDeregistered { .. } => "component.deregistered",
        Event::StateChanged(_) => "state.changed",
        Event::Snapshot(event) => event_sent::snapshot_kind(event),
        Event::Message(event) => event_sent::message_kind(event),
        Event::Trouble(event) => event_sent::trouble_kind(event),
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
        Event::Workflow(event) => event_kept::workflow_kind(event),
        Event::Schedule(event) => event_kept::schedule_kind(event),
        Event::Cache(event) => event_family::cache_kind(event),
    }
}

/// Subject and data of an event.
pub struct EventText(pub String, pub Data);

#[expect(clippy::too_many_lines, reason = "a table: one entry for each event")]
fn tell(event: &Event, names: &dyn Names) -> EventText {
    match event {
        Event::DefinitionAdded(definition) => EventText(hex(&definition.id.0), {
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
                let data = event_family::with_parent(data, parent.as_deref());
                let data = data.text("status", status.name()).text("conclusion", conclusion.name());
                data.carry("outputs", Some(outputs)).error(failure.as_ref())
            })
        }
        Event::RunReturned { run, outputs } => of_run(*run, names)
            .and(|data| data.carry("outputs", outputs.as_ref().ok()).error(outputs.as_ref().err())),
        Event::EvaluationAwaited { run, point: EvalPoint::Step(step) | EvalPoint::StepOutputs(step) } => {
            of_step((*run, *step), names)
        }
        Event::StepHeld { run, step } => of_step((*run, *step), names),
        Event::StepDecided { run, step, decision } => of_step((*run, *step), names)
            .and(|data| data.with("value", decision.value).carry("inputs", Some(&decision.inputs))),
        Event::StepStarted { run, step, config } => {
            of_step((*run, *step), names).and(|data| data.carry("config", config.as_ref()))
        }
        Event::StepEnded { run, step, outcome } => {
            of_step((*run, *step), names).and(|data| with_outcome(data, outcome))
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
            let told = of_task(*task, names);
            told.and(|data| attempt_failed(data, token.0, failure, (*lost, *retry_at)))
        }
        Event::TaskCancelRequested { task, reason, deadline } => {
            of_task(*task, names).and(|data| data.text("reason", reason).text("deadline", time(*deadline)))
        }
        Event::TaskEnded { task, outcome } => of_task(*task, names).and(|data| with_outcome(data, outcome)),
        Event::ComponentRegistered(info) => registered(info),
        Event::ComponentConnected { component, session, held } => of_component(component).and(|data| {
            data.text("node", session.node).text("session", session.id.0).with("held", held.len())
        }),
        Event::SessionEnded { component, session, until, .. } => {
            let told = of_component(component);
            told.and(|data| {
                data.text("session", session.0).maybe("until", until.map(|at| time(at).to_string()))
            })
        }
        Event::ComponentDisconnected(component)
        | Event::DrainTimedOut(component)
        | Event::ComponentDeregistered(component) => of_component(component),
        Event::ComponentDraining(component, until) => {
            of_component(component).and(|data| data.maybe("until", until.map(|at| time(at).to_string())))
        }
        Event::StateChanged(change) => event_sent::tell_change(change),
        Event::Snapshot(event) => event_sent::tell_snapshot(event),
        Event::Message(event) => event_sent::tell_message(event),
        Event::Trouble(event) => event_sent::tell_trouble(event, names),
        Event::ForEachStarted { .. }
        | Event::ItemEnded { .. }
        | Event::ItemsCollected { .. }
        | Event::FailedAttemptOutput { .. }
        | Event::StepStopping { .. }
        | Event::StepReturned { .. }
        | Event::TimeAwaited { .. }
        | Event::SignalAwaited { .. }
        | Event::EventAwaited { .. }
        | Event::ApprovalAwaited { .. }
        | Event::MessageAwaited { .. }
        | Event::ApprovalDecided { .. }
        | Event::RunSignalled { .. }
        | Event::SignalTaken { .. }
        | Event::RunConcluding { .. }
        | Event::HandlerEnded { .. }
        | Event::HandlersDropped { .. }
        | Event::Cache(_)
        | Event::Emitted { .. } => {
            event_family::tell(event, names).expect("`event_family` describes these events")
        }
        Event::Posted(kind, data) => EventText(kind.to_string(), Data::default().carry("data", Some(data))),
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
        Event::Workflow(event) => event_kept::tell_workflow(event),
        Event::Schedule(event) => event_kept::tell_schedule(event),
        Event::RunsDeleted { runs, .. } => deleted("runIds", runs),
        Event::TasksDeleted(tasks) => deleted("taskIds", tasks),
    }
}

impl EventText {
    pub fn and(self, more: impl FnOnce(Data) -> Data) -> EventText {
        EventText(self.0, more(self.1))
    }
}

pub fn of_run(run: RunId, names: &dyn Names) -> EventText {
    let data = Data::default().text("runId", run).maybe("workflow", names.workflow(run));
    EventText(run.to_string(), data)
}

pub fn of_step((run, step): (RunId, StepIx), names: &dyn Names) -> EventText {
    let data = Data::default().text("runId", run).with("step", step).maybe("stepId", names.step(run, step));
    EventText(run.to_string(), data)
}

pub fn of_task(task: TaskId, names: &dyn Names) -> EventText {
    let data = Data::default().text("taskId", task);
    let data = match task.step() {
        Some((run, step)) => data.text("runId", run).maybe("stepId", names.step(run, step)),
        None => data,
    };
    EventText(task.to_string(), data)
}

pub fn of_component(component: &orc_domain::ComponentId) -> EventText {
    EventText(component.to_string(), Data::default().text("componentId", component))
}

/// An event about one or more deleted rows. Its subject is the id of the first row.
fn deleted<I: ToString>(name: &'static str, ids: &[I]) -> EventText {
    let ids: Vec<String> = ids.iter().map(ToString::to_string).collect();
    EventText(ids.first().cloned().unwrap_or_default(), Data::default().with(name, ids))
}

pub fn of_cluster() -> EventText {
    EventText("cluster".to_owned(), Data::default())
}

fn of_action(action: &str) -> EventText {
    named(EventText(action.to_owned(), Data::default()), "action", action)
}

fn named(told: EventText, name: &str, value: impl ToString) -> EventText {
    told.and(|data| data.text(name, value))
}

fn configured(config: &ClusterConfig) -> EventText {
    of_cluster().and(|data| data.with("config", cluster_config_to_json(config)))
}

fn dead_dropped(tasks: &[TaskId], overflow: bool) -> EventText {
    let tasks: Vec<String> = tasks.iter().map(ToString::to_string).collect();
    of_cluster().and(|data| data.with("taskIds", tasks).with("overflow", overflow))
}

fn preferred(task: TaskId, priority: Priority, names: &dyn Names) -> EventText {
    of_task(task, names).and(|data| data.with("priority", priority.level()))
}

fn created(create: &CreateRun, names: &dyn Names) -> EventText {
    of_run(create.id, names).and(|data| {
        let data = data.text("definition", hex(&create.definition.0)).carry("inputs", Some(&create.inputs));
        let data = data
            .with("labels", serde_json::json!(labels(&create.labels)))
            .with("priority", create.priority.level())
            .text("startedBy", create.origin.by.name());
        event_family::with_parent(data, create.parent.as_deref())
    })
}

fn task_created(task: &Task) -> EventText {
    let data = Data::default().text("taskId", task.id).text("name", &task.name).text("action", &task.action);
    let dependencies: Vec<String> = task.dependencies.iter().map(ToString::to_string).collect();
    let data = data.with("priority", task.priority.level()).with("dependencies", dependencies);
    EventText(task.id.to_string(), data.text("status", task.status.name()))
}

fn registered(info: &RegisterComponent) -> EventText {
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
    (lost, retry_at): (bool, Option<Timestamp>),
) -> Data {
    let retry_at = retry_at.map(|at| time(at).to_string());
    data.with("token", token).with("lost", lost).maybe("retryAt", retry_at).error(Some(failure))
}

pub fn with_outcome(data: Data, outcome: &StepOutcome) -> Data {
    match outcome {
        StepOutcome::Completed(output) => data.carry("output", Some(output)),
        StepOutcome::Failed(failure) | StepOutcome::TimedOut(failure) => data.error(Some(failure)),
        StepOutcome::Skipped { why, reason } => {
            let why = match why {
                Skip::Chosen => "chosen",
                Skip::Gated => "gated",
                Skip::Failure => "failure",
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

pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_event_type_has_a_row_in_the_reference() {
        let page = include_str!("../../../docs/reference/events.md");
        let sources = [
            include_str!("view.rs"),
            include_str!("view_family.rs"),
            include_str!("view_stored.rs"),
            include_str!("view_sent.rs"),
        ];
        let is_kind = |word: &&str| {
            let parts = word.split_once('.');
            parts.is_some_and(|(family, rest)| {
                [family, rest].iter().all(|part| {
                    !part.is_empty()
                        && part.chars().all(|letter| letter.is_ascii_alphabetic() || letter == '.')
                })
            })
        };
        let arms = sources.iter().flat_map(|source| source.lines()).filter(|line| line.contains(" => \""));
        let kinds: Vec<&str> = arms.filter_map(|line| line.split('"').nth(1)).filter(is_kind).collect();
        assert!(kinds.len() > 60, "only {} types were found", kinds.len());
        let missing: Vec<&&str> = kinds.iter().filter(|kind| !page.contains(&format!("`{kind}`"))).collect();
        assert!(missing.is_empty(), "docs/reference/events.md: {missing:?}");
    }
}
