//! The rows of the tables, made from the types of the API. Each field has the name of its column.
//!
//! Fields of the API that change without an event, such as `waitingFor`, have no column.

use std::{
    collections::BTreeMap,
    time::{Duration, SystemTime},
};

use orc_client::wire::{
    AttemptView, ErrorBody, ItemCounts, Priority, Raw, RunView, StateEntry, TaskView, Timestamp,
};
use serde::Serialize;

use crate::source::Run;

/// The end of the year 9999. Users can choose later times than PostgreSQL can store.
const TIME_MAX: Timestamp = Timestamp(253_402_300_799_999);

pub(super) trait Row {
    const TABLE: &str;
    const KEY: &str;
    /// The other columns, separated by a comma and a space.
    const COLUMNS: &str;
}

#[derive(Serialize)]
pub(super) struct RunRow<'a> {
    id: &'a str,
    workflow: &'a str,
    workflow_version: Option<u64>,
    title: Option<&'a str>,
    status: &'a str,
    conclusion: Option<&'a str>,
    priority: Priority,
    labels: &'a BTreeMap<String, String>,
    started_by: &'a str,
    trigger: Option<&'a Raw>,
    inputs: Option<&'a Raw>,
    outputs: Option<&'a Raw>,
    #[serde(flatten)]
    error: Option<ErrorColumns<'a>>,
    concurrency_group: Option<&'a str>,
    parent_run_id: Option<&'a str>,
    parent_step_id: Option<&'a str>,
    parent_index: Option<u32>,
    handler: Option<&'a str>,
    origin_run_id: Option<&'a str>,
    origin: Option<&'a str>,
    created_at: Timestamp,
    started_at: Option<Timestamp>,
    ended_at: Option<Timestamp>,
    seq: u64,
}

impl Row for RunRow<'_> {
    const TABLE: &'static str = "orc.runs";
    const KEY: &'static str = "id";
    const COLUMNS: &'static str = "workflow, workflow_version, title, status, conclusion, priority, labels, \
        started_by, trigger, inputs, outputs, error_code, error_message, concurrency_group, parent_run_id, \
        parent_step_id, parent_index, handler, origin_run_id, origin, created_at, started_at, ended_at, seq";
}

impl<'a> RunRow<'a> {
    pub fn new(run: &'a RunView, seq: u64) -> Self {
        let role = run.parent.as_ref().map(|parent| &parent.role);
        RunRow {
            id: &run.id,
            workflow: &run.workflow,
            workflow_version: run
                .workflow_version
                .as_ref()
                .and_then(|name| name.rsplit_once('@')?.1.parse().ok()),
            title: run.title.as_deref(),
            status: run.status.as_str(),
            conclusion: run.conclusion.as_deref(),
            priority: run.priority,
            labels: &run.labels,
            started_by: &run.started_by,
            trigger: run.trigger.as_ref(),
            inputs: run.inputs.as_ref(),
            outputs: run.outputs.as_ref(),
            error: run.error.as_ref().map(ErrorColumns::new),
            concurrency_group: run.group.as_deref(),
            parent_run_id: run.parent.as_ref().map(|parent| parent.run_id.as_str()),
            parent_step_id: role.and_then(|role| role.step.as_deref()),
            parent_index: role.and_then(|role| role.index),
            handler: role.and_then(|role| role.handler.as_deref()),
            origin_run_id: run.origin.as_ref().map(|origin| origin.run_id.as_str()),
            origin: run.origin.as_ref().map(|origin| origin.how.as_str()),
            created_at: run.created_at,
            started_at: run.started_at,
            ended_at: run.ended_at,
            seq,
        }
    }
}

#[derive(Serialize)]
pub(super) struct StepRow<'a> {
    run_id: &'a str,
    position: usize,
    workflow: &'a str,
    id: &'a str,
    name: &'a str,
    r#type: &'a str,
    action: Option<&'a str>,
    status: &'a str,
    output: Option<&'a Raw>,
    #[serde(flatten)]
    error: Option<ErrorColumns<'a>>,
    attempts: u32,
    history: &'a [AttemptView],
    component: Option<&'a str>,
    items: Option<&'a ItemCounts>,
    child_run_id: Option<&'a str>,
    cached_from: Option<&'a str>,
    started_at: Option<Timestamp>,
    assigned_at: Option<Timestamp>,
    ended_at: Option<Timestamp>,
}

impl Row for StepRow<'_> {
    const TABLE: &'static str = "orc.steps";
    const KEY: &'static str = "run_id, position";
    const COLUMNS: &'static str = "workflow, id, name, type, action, status, output, error_code, error_message, \
        attempts, history, component, items, child_run_id, cached_from, started_at, assigned_at, ended_at";
}

impl<'a> StepRow<'a> {
    pub fn all(Run { report, actions }: &'a Run) -> impl Iterator<Item = Self> {
        report.run.steps.iter().enumerate().map(|(position, step)| {
            let running_since = report.running_since.get(&step.id).copied();
            // The history drops its oldest attempts.
            let has_first =
                step.history.len() + usize::from(running_since.is_some()) >= step.attempts as usize;
            let first = step.history.first().map(|attempt| attempt.started_at).or(running_since);
            StepRow {
                run_id: &report.run.id,
                position,
                workflow: &report.run.workflow,
                id: &step.id,
                name: &step.name,
                r#type: &step.kind,
                action: actions.get(position).and_then(Option::as_deref),
                status: step.status.as_str(),
                output: step.output.as_ref(),
                error: step.error.as_ref().map(ErrorColumns::new),
                attempts: step.attempts,
                history: &step.history,
                component: latest_component(step.component.as_deref(), &step.history),
                items: step.items.as_ref(),
                child_run_id: step.child_run_id.as_deref(),
                cached_from: step.cached_from.as_deref(),
                started_at: step.started_at,
                assigned_at: first.filter(|_| has_first),
                ended_at: step.ended_at,
            }
        })
    }
}

#[derive(Serialize)]
pub(super) struct TaskRow<'a> {
    id: &'a str,
    name: &'a str,
    action: &'a str,
    status: &'a str,
    priority: Priority,
    labels: &'a BTreeMap<String, String>,
    dependencies: &'a [String],
    payload: Option<&'a Raw>,
    output: Option<&'a Raw>,
    #[serde(flatten)]
    error: Option<ErrorColumns<'a>>,
    attempts: u32,
    history: &'a [AttemptView],
    component: Option<&'a str>,
    requeued_from: Option<&'a str>,
    created_at: Timestamp,
    run_at: Option<Timestamp>,
    started_at: Option<Timestamp>,
    ended_at: Option<Timestamp>,
    dead_at: Option<Timestamp>,
    seq: u64,
}

impl Row for TaskRow<'_> {
    const TABLE: &'static str = "orc.tasks";
    const KEY: &'static str = "id";
    const COLUMNS: &'static str = "name, action, status, priority, labels, dependencies, payload, output, \
        error_code, error_message, attempts, history, component, requeued_from, created_at, run_at, \
        started_at, ended_at, dead_at, seq";
}

impl<'a> TaskRow<'a> {
    pub fn new(task: &'a TaskView, seq: u64) -> Self {
        TaskRow {
            id: &task.id,
            name: &task.name,
            action: &task.action,
            status: task.status.as_str(),
            priority: task.priority,
            labels: &task.labels,
            dependencies: &task.dependencies,
            payload: task.payload.as_ref(),
            output: task.output.as_ref(),
            error: task.error.as_ref().map(ErrorColumns::new),
            attempts: task.attempts,
            history: &task.history,
            component: latest_component(task.component.as_deref(), &task.history),
            requeued_from: task.requeued_from.as_deref(),
            created_at: task.created_at,
            run_at: task.run_at.map(|at| at.min(TIME_MAX)),
            started_at: task.started_at,
            ended_at: task.ended_at,
            dead_at: task.dead_at,
            seq,
        }
    }
}

#[derive(Serialize)]
pub(super) struct KeyRow<'a> {
    key: &'a str,
    value: &'a Raw,
    version: u64,
    expires_at: Option<Timestamp>,
    seq: u64,
}

impl Row for KeyRow<'_> {
    const TABLE: &'static str = "orc.state_keys";
    const KEY: &'static str = "key";
    const COLUMNS: &'static str = "value, version, expires_at, seq";
}

impl<'a> KeyRow<'a> {
    pub fn new(entry: &'a StateEntry, seq: u64) -> Self {
        let expires_at = entry.expires_at.map(|at| at.min(TIME_MAX));
        KeyRow { key: &entry.key, value: &entry.value, version: entry.version, expires_at, seq }
    }
}

#[derive(Serialize)]
struct ErrorColumns<'a> {
    error_code: &'a str,
    error_message: &'a str,
}

impl<'a> ErrorColumns<'a> {
    fn new(error: &'a ErrorBody) -> Self {
        ErrorColumns { error_code: &error.code, error_message: &error.message }
    }
}

fn latest_component<'a>(current: Option<&'a str>, history: &'a [AttemptView]) -> Option<&'a str> {
    current.or(history.last().map(|attempt| attempt.component.as_str()))
}

pub(super) fn system_time(at: Timestamp) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_millis(at.0)
}
