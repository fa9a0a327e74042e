//! Request and answer types for runs and their steps.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{
    AttemptView, ErrorBody, HandlerView, ItemCounts, OriginView, ParentView, Priority, Raw, Timestamp,
    WaitingFor,
};

open_enum! {
    /// The status of a run.
    RunStatus {
        /// The run is waiting because a limit on active runs has been reached, such as the limit of its
        /// concurrency group.
        Queued => "queued",
        /// At least one step is active.
        Running => "running",
        /// The run was paused. No further steps start.
        Paused => "paused",
        /// No step is active: the run waits for a timer, an event, a signal or an approval.
        Waiting => "waiting",
        /// The run was cancelled, but its active attempts and its handlers (such as `onCancel`) have not
        /// ended yet.
        Cancelling => "cancelling",
        /// Terminal: the run has completed.
        Completed => "completed",
        /// Terminal: a step failed.
        Failed => "failed",
        /// Terminal: the run was cancelled.
        Cancelled => "cancelled",
        /// Terminal: the run exceeded its time limit.
        TimedOut => "timed_out",
    }
}

impl RunStatus {
    /// Whether the run has ended. A terminal status never changes.
    #[must_use]
    pub fn is_terminal(&self) -> bool {
        matches!(self, Self::Completed | Self::Failed | Self::Cancelled | Self::TimedOut)
    }
}

open_enum! {
    /// The status of a step.
    StepStatus {
        /// The step is waiting for its dependencies.
        Pending => "pending",
        /// The step can start, and its task is waiting for a worker.
        Ready => "ready",
        /// An expression of the step is being evaluated.
        Evaluating => "evaluating",
        /// The step is being executed.
        Running => "running",
        /// The step is waiting for a timer, an event, a signal or an approval.
        Waiting => "waiting",
        /// The step is waiting to be retried after a failed attempt.
        Retrying => "retrying",
        /// Terminal: the step has completed.
        Completed => "completed",
        /// Terminal: the step failed.
        Failed => "failed",
        /// Terminal: the step was not executed, for example because a condition was false.
        Skipped => "skipped",
        /// Terminal: the step was cancelled.
        Cancelled => "cancelled",
        /// Terminal: the step exceeded a time limit.
        TimedOut => "timed_out",
    }
}

impl StepStatus {
    /// Whether the step has ended. A terminal status never changes.
    #[must_use]
    pub fn is_terminal(&self) -> bool {
        matches!(self, Self::Completed | Self::Failed | Self::Skipped | Self::Cancelled | Self::TimedOut)
    }
}

/// The body of `POST /signals/{name}`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct SignalOrStart {
    /// The run that gets the signal. It must have a `dedupe` key, and starts only if no live run has that key.
    pub run: StartRun,
    /// The data of the signal, as any JSON value. Defaults to `null`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data: Option<Raw>,
}

impl SignalOrStart {
    /// Creates the body from its parts.
    #[must_use]
    pub fn new(run: StartRun, data: Raw) -> Self {
        Self { run, data: Some(data) }
    }
}

/// The body of `POST /runs`. Either `definition` or `workflow` specifies what to run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct StartRun {
    /// The definition of the workflow: an object with its name, steps and limits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Option<crate::openapi::WorkflowDefinition>"))]
    pub definition: Option<Raw>,
    /// The name of a stored workflow.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub workflow: Option<String>,
    /// The version of the stored workflow. Defaults to the latest version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<u64>,
    /// The inputs of the run, a JSON object.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Option<crate::openapi::Object>"))]
    pub inputs: Option<Raw>,
    /// The labels of the run. Lists of runs can be filtered by label.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// The priority of the run. Defaults to the priority of the workflow.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub priority: Option<Priority>,
    /// The kind of client that starts the run: `api` (the default) or `cli`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(extend("enum" = ["api", "cli"])))]
    pub started_by: Option<String>,
    /// A deduplication key chosen by the caller. If the workflow already has an active run with this key, the
    /// request returns that run and does not start another.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(length(min = 1, max = 256)))]
    pub dedupe: Option<String>,
    /// The name of the run's concurrency group. Overrides the workflow's `concurrency.group`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(length(min = 1, max = 256)))]
    pub concurrency_key: Option<String>,
    /// The value of the `trigger` variable in the run's expressions, such as `{"body": …}`. Use it to test a
    /// workflow that is normally started by a webhook or an event.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Option<crate::openapi::Object>"))]
    pub trigger: Option<Raw>,
}

impl StartRun {
    /// Creates a request to run the latest version of a stored workflow.
    #[must_use]
    pub fn named(workflow: impl Into<String>) -> Self {
        Self { workflow: Some(workflow.into()), ..Self::default() }
    }

    /// Creates a request that contains the definition of its workflow.
    #[must_use]
    pub fn definition(definition: Raw) -> Self {
        Self { definition: Some(definition), ..Self::default() }
    }
}

/// The answer to `POST /runs` and `POST /runs/{id}/retry|rerun`. The HTTP status is 201, or 200 if a run with
/// the same deduplication key was active already.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct RunStarted {
    /// The id of the run.
    pub run_id: String,
    /// The id of the run again, under the name that clients of the JavaScript orchestrator API expect.
    pub workflow_id: String,
    /// The current status of the run.
    pub status: RunStatus,
    /// `true` if a run with the same `dedupe` key was already active. In that case, no new run was started.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub deduplicated: bool,
    /// The origin of this run. Present only for a retry, a rerun or a detached run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<OriginView>,
}

impl RunStarted {
    /// Creates the answer for a new run that is not a retry or a rerun.
    pub fn of(id: String, status: RunStatus) -> RunStarted {
        RunStarted { run_id: id.clone(), workflow_id: id, status, deduplicated: false, origin: None }
    }
}

/// The body of calls such as `POST /runs/{id}/cancel`. It may be empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Reason {
    /// The human-readable reason for the request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// The answer to calls that change a run, such as `POST /runs/{id}/cancel`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RunChanged {
    /// The id of the run.
    pub id: String,
    /// The status of the run after the request was applied.
    pub status: RunStatus,
}

/// A run with its steps, as returned by `GET /runs/{id}`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct RunView {
    /// The id of the run.
    pub id: String,
    /// The name of the workflow.
    pub workflow: String,
    /// A title that distinguishes this run from other runs of the workflow. Absent if the workflow defines no
    /// `title`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub title: Option<String>,
    /// The current status of the run.
    pub status: RunStatus,
    /// The detailed outcome of the run: `success`, `gated` (a condition was false), `failure`, `cancelled` or
    /// `timed_out`. Absent until the run has ended.
    #[serde(default)]
    pub conclusion: Option<String>,
    /// The inputs of the run.
    #[serde(default)]
    pub inputs: Option<Raw>,
    /// The outputs of the run, once it has ended.
    #[serde(default)]
    pub outputs: Option<Raw>,
    /// The reason why the run failed.
    #[serde(default)]
    pub error: Option<ErrorBody>,
    /// The priority of the run.
    #[serde(default)]
    pub priority: Priority,
    /// The labels of the run.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    /// The time at which the run was created.
    pub created_at: Timestamp,
    /// The time at which the run left the queue. Absent if it is still queued.
    #[serde(default)]
    pub started_at: Option<Timestamp>,
    /// The time at which the run ended.
    #[serde(default)]
    pub ended_at: Option<Timestamp>,
    /// The duration of the run in milliseconds. For an active run, this is the time elapsed so far.
    #[serde(default)]
    pub duration_ms: Option<u64>,
    /// What the run is waiting for. Absent if it is not waiting.
    #[serde(default)]
    pub waiting_for: Option<WaitingFor>,
    /// The log index at which the run was created.
    #[serde(default)]
    pub rev: u64,
    /// The name and version of the stored workflow, such as `train@3`. Absent if the run was started from an
    /// inline definition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub workflow_version: Option<String>,
    /// What started the run: `api`, `cli`, `cron`, `webhook`, ...
    #[serde(default)]
    pub started_by: String,
    /// The value of the `trigger` variable in the run's expressions. Absent if the run was not started by a
    /// trigger.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trigger: Option<Raw>,
    /// The steps of the run, in the order of the definition.
    #[serde(default)]
    pub steps: Vec<StepView>,
    /// The parent of the run, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parent: Option<ParentView>,
    /// The origin of this run. Present only for a retry, a rerun or a detached run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<OriginView>,
    /// The handlers (such as `onFailure` or `finally`) that the run has started, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub handlers: Vec<HandlerView>,
    /// The number of received signals that no step has consumed yet.
    #[serde(default)]
    pub signals: usize,
    /// The name of the run's concurrency group, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// The deduplication key of the run. While the run is active, a start request with the same key returns
    /// this run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dedupe: Option<String>,
}

/// A step of a run.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct StepView {
    /// The id of the step within the run.
    pub id: String,
    /// The display name of the step.
    #[serde(default)]
    pub name: String,
    /// The type of the step: `task`, `condition`, `parallel`, `delay`, ...
    #[serde(rename = "type")]
    pub kind: String,
    /// The current status of the step.
    pub status: StepStatus,
    /// The output of the step, once it has completed.
    #[serde(default)]
    pub output: Option<Raw>,
    /// The error of the step or of its last attempt.
    #[serde(default)]
    pub error: Option<ErrorBody>,
    /// The number of attempts that have started.
    #[serde(default)]
    pub attempts: u32,
    /// The component that is executing the step, if any.
    #[serde(default)]
    pub component: Option<String>,
    /// The time at which the first attempt started.
    #[serde(default)]
    pub started_at: Option<Timestamp>,
    /// The time at which the step ended.
    #[serde(default)]
    pub ended_at: Option<Timestamp>,
    /// The duration of the step in milliseconds. For an active step, this is the time elapsed so far.
    #[serde(default)]
    pub duration_ms: Option<u64>,
    /// What the step is waiting for. Absent if it is not waiting.
    #[serde(default)]
    pub waiting_for: Option<WaitingFor>,
    /// The value of the step's condition, once it has been evaluated.
    #[serde(default)]
    pub decision: Option<bool>,
    /// The latest progress report of the attempt. Always absent: nodes do not store progress reports.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress: Option<Raw>,
    /// The progress of a `foreach` step. Absent for other steps.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub items: Option<ItemCounts>,
    /// The child run, if the step calls another workflow. For a block, this is its latest round.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub child_run_id: Option<String>,
    /// The earlier run whose output the step reused. The step's `cache` setting enables such reuse.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cached_from: Option<String>,
    /// The name of the signal that the step waits for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signal: Option<String>,
    /// The type of the event that the step waits for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub event: Option<String>,
    /// The id of the approval that the step waits for, as used in `POST /approvals/{id}/approve`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub approval_id: Option<String>,
    /// The question for the approvers, including the form to fill in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request: Option<Raw>,
    /// The latest attempts that have ended, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub history: Vec<AttemptView>,
}

/// A run as it appears in lists, without its steps.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct RunSummary {
    /// The id of the run.
    pub id: String,
    /// The name of the workflow.
    pub workflow: String,
    /// A title that distinguishes this run from other runs of the workflow. Absent if the workflow defines no
    /// `title`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub title: Option<String>,
    /// The current status of the run.
    pub status: RunStatus,
    /// The detailed outcome of the run, such as `success` or `gated` (a condition was false). Absent until
    /// the run has ended.
    #[serde(default)]
    pub conclusion: Option<String>,
    /// The priority of the run.
    #[serde(default)]
    pub priority: Priority,
    /// The labels of the run.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    /// The number of steps.
    #[serde(default)]
    pub steps_total: u32,
    /// The number of steps that have ended.
    #[serde(default)]
    pub steps_done: u32,
    /// The time at which the run was created.
    pub created_at: Timestamp,
    /// The time at which the run left the queue. Absent if it is still queued.
    #[serde(default)]
    pub started_at: Option<Timestamp>,
    /// The time at which the run ended.
    #[serde(default)]
    pub ended_at: Option<Timestamp>,
    /// The duration of the run in milliseconds. For an active run, this is the time elapsed so far.
    #[serde(default)]
    pub duration_ms: Option<u64>,
    /// The log index at which the run was created.
    #[serde(default)]
    pub rev: u64,
    /// The name and version of the stored workflow, such as `train@3`. Absent if the run was started from an
    /// inline definition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub workflow_version: Option<String>,
    /// What started the run: `api`, `cli`, `cron`, `webhook`, ...
    #[serde(default)]
    pub started_by: String,
    /// Whether the run is stuck because its tasks need actions that no connected worker offers.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub awaits_worker: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_definition_is_not_reformatted_and_unknown_fields_are_refused() {
        let body = r#"{"definition":{"name" : "a",  "n":1.0},"priority":"HIGH"}"#;
        let start: StartRun = serde_json::from_str(body).expect("reads");
        assert_eq!(
            start.definition.as_ref().expect("the request has a definition").get(),
            r#"{"name" : "a",  "n":1.0}"#
        );
        assert_eq!(start.priority, Some(Priority::High));
        let written = serde_json::to_string(&start).expect("writes");
        assert_eq!(written, r#"{"definition":{"name" : "a",  "n":1.0},"priority":3}"#);
        assert!(serde_json::from_str::<StartRun>(r#"{"definition":{},"input":{}}"#).is_err());
    }

    #[test]
    fn a_new_request_has_only_its_workflow() {
        let written = |start: StartRun| serde_json::to_string(&start).expect("writes");
        assert_eq!(written(StartRun::named("nightly")), r#"{"workflow":"nightly"}"#);
        let definition = serde_json::from_str(r#"{"name":"a"}"#).expect("reads");
        assert_eq!(written(StartRun::definition(definition)), r#"{"definition":{"name":"a"}}"#);
    }

    #[test]
    fn an_unknown_status_is_kept() {
        let status: RunStatus = serde_json::from_str("\"hibernating\"").expect("reads");
        assert_eq!(status, RunStatus::Unknown("hibernating".into()));
        assert!(!status.is_terminal());
        assert_eq!(serde_json::to_string(&RunStatus::TimedOut).ok().as_deref(), Some("\"timed_out\""));
    }
}
