//! Request and answer types for tasks and the results of their attempts.

use std::collections::BTreeMap;
use std::fmt;

use serde::de::value::{MapAccessDeserializer, SeqAccessDeserializer};
use serde::de::{MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{ErrorBody, Millis, Priority, Raw, Timestamp, WaitingFor, When};

open_enum! {
    /// The status of a task.
    TaskStatus {
        /// The task is waiting for another task to complete, or for its start time.
        Blocked => "blocked",
        /// The task is waiting for a worker.
        Queued => "queued",
        /// A worker is executing the task.
        Running => "running",
        /// The task is waiting to be retried after a failed attempt.
        Retrying => "retrying",
        /// Terminal: the task has completed.
        Completed => "completed",
        /// Terminal: the task failed.
        Failed => "failed",
        /// Terminal: the task was cancelled.
        Cancelled => "cancelled",
        /// Terminal: the task exceeded a time limit.
        TimedOut => "timed_out",
    }
}

impl TaskStatus {
    /// Whether the task has ended. A terminal status never changes.
    #[must_use]
    pub fn is_terminal(&self) -> bool {
        matches!(self, Self::Completed | Self::Failed | Self::Cancelled | Self::TimedOut)
    }
}

/// A task to schedule.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct ScheduleTask {
    /// A display name, 1 to 256 bytes.
    #[cfg_attr(test, schemars(length(min = 1, max = 256)))]
    pub name: String,
    /// The action that a worker must offer. Defaults to `echo`, which returns the payload. In JSON, `type` is
    /// an alias for this field.
    #[serde(default, alias = "type", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(length(min = 1, max = 256)))]
    pub action: Option<String>,
    /// The priority of the task. Defaults to `NORMAL`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub priority: Option<Priority>,
    /// The input of the handler, as any JSON value. Defaults to `null`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub payload: Option<Raw>,
    /// The ids of tasks that must complete first. When one request schedules several tasks, an entry can also
    /// be the `ref` of another task in that request.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dependencies: Vec<String>,
    /// The time limit of one attempt. Defaults to the cluster's `tasks.taskTimeout`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout: Option<Millis>,
    /// How long the task may wait for a worker. By default, there is no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub queue_timeout: Option<Millis>,
    /// The retry policy. Defaults to the cluster's policy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry: Option<Retry>,
    /// Labels that a worker must have to receive the task.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// A name that other tasks in the same request can use to depend on this task.
    #[serde(default, rename = "ref", skip_serializing_if = "Option::is_none")]
    pub reference: Option<String>,
    /// The earliest start time, given as a timestamp or as a delay from now. By default, the task starts as
    /// soon as possible.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run_at: Option<When>,
    /// The time limit for the whole task, measured from its creation and covering all attempts. By default,
    /// there is no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub total_timeout: Option<Millis>,
    /// The maximum interval between two heartbeats of an attempt. By default, no heartbeats are required.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub heartbeat_timeout: Option<Millis>,
}

/// The retry policy of a task. Absent fields default to the cluster's configuration.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct Retry {
    /// The maximum number of attempts including the first, from 1 to 1000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(range(min = 1, max = 1000)))]
    pub limit: Option<u32>,
    /// The delay before the second attempt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delay: Option<Millis>,
    /// The factor by which the delay grows after each attempt, from 1 to 100.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(range(min = 1, max = 100)))]
    pub backoff: Option<f64>,
    /// The maximum delay between two attempts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_delay: Option<Millis>,
    /// Whether the delays are randomized.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub jitter: Option<bool>,
    /// The error codes that prevent a retry.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub non_retryable: Vec<String>,
    /// How many attempts may be lost because their worker disappeared. Lost attempts do not count towards
    /// `limit`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_lost: Option<u32>,
    /// The error codes that allow a retry. An empty list allows all codes except those in `nonRetryable`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub on: Vec<String>,
}

/// The body of `POST /tasks`: one task or a list of tasks.
#[derive(Clone, Debug)]
pub enum ScheduleTasks {
    /// One task, sent as a JSON object.
    One(Box<ScheduleTask>),
    /// Several tasks, sent as a JSON array. Either all of them are created or none.
    Batch(Vec<ScheduleTask>),
}

impl Serialize for ScheduleTasks {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::One(task) => task.serialize(serializer),
            Self::Batch(tasks) => tasks.serialize(serializer),
        }
    }
}

impl<'de> Deserialize<'de> for ScheduleTasks {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(TaskOrBatchVisitor)
    }
}

/// Reads either an object or an array. An `untagged` serde enum would buffer the value, and buffering does
/// not work with raw JSON.
struct TaskOrBatchVisitor;

impl<'de> Visitor<'de> for TaskOrBatchVisitor {
    type Value = ScheduleTasks;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a task or a list of tasks")
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<ScheduleTasks, A::Error> {
        ScheduleTask::deserialize(MapAccessDeserializer::new(map))
            .map(|task| ScheduleTasks::One(Box::new(task)))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<ScheduleTasks, A::Error> {
        Vec::deserialize(SeqAccessDeserializer::new(list)).map(ScheduleTasks::Batch)
    }
}

/// The answer to `POST /tasks` with one task. The HTTP status is 201.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct TaskScheduled {
    /// The id of the task.
    pub task_id: String,
    /// The status of the new task.
    pub status: TaskStatus,
}

/// The answer to `POST /tasks` with a list. The HTTP status is 201.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct TasksScheduled {
    /// The new tasks, in the order of the request.
    pub tasks: Vec<TaskScheduled>,
}

/// The answer to `POST /tasks/{id}/cancel|complete|fail`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct TaskChanged {
    /// The id of the task.
    pub id: String,
    /// The status of the task after the request was applied.
    pub status: TaskStatus,
}

/// A task, as returned by `GET /tasks/{id}`. Lists of tasks omit `payload` and `output`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct TaskView {
    /// The id of the task.
    pub id: String,
    /// The display name of the task.
    pub name: String,
    /// The action that a worker must offer.
    pub action: String,
    /// The current status of the task.
    pub status: TaskStatus,
    /// The priority of the task.
    #[serde(default)]
    pub priority: Priority,
    /// The input of the handler. Absent in lists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub payload: Option<Raw>,
    /// The output of the handler, once the task has completed. Absent in lists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub output: Option<Raw>,
    /// The error of the task or of its last attempt.
    #[serde(default)]
    pub error: Option<ErrorBody>,
    /// The number of attempts that have started.
    #[serde(default)]
    pub attempts: u32,
    /// The number of attempts that were lost because their worker disconnected.
    #[serde(default)]
    pub lost: u32,
    /// The component that executes the task, if any.
    #[serde(default)]
    pub component: Option<String>,
    /// The fencing token of the active attempt, if any.
    #[serde(default)]
    pub token: Option<u64>,
    /// What the task is waiting for. Absent if it is not waiting.
    #[serde(default)]
    pub waiting_for: Option<WaitingFor>,
    /// The time at which the task was created.
    pub created_at: Timestamp,
    /// The time at which the first attempt started.
    #[serde(default)]
    pub started_at: Option<Timestamp>,
    /// The time at which the task ended.
    #[serde(default)]
    pub ended_at: Option<Timestamp>,
    /// The ids of the tasks that must complete first.
    #[serde(default)]
    pub dependencies: Vec<String>,
    /// The run that the task belongs to. Absent for a standalone task.
    #[serde(default)]
    pub run_id: Option<String>,
    /// The step that the task belongs to. Absent for a standalone task.
    #[serde(default)]
    pub step_id: Option<String>,
    /// Labels that a worker must have to receive the task.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    /// The earliest start time of the task. Absent if none was given.
    #[serde(default)]
    pub run_at: Option<Timestamp>,
    /// The latest attempts that have ended, oldest first. Empty in lists.
    #[serde(default)]
    pub history: Vec<AttemptView>,
    /// The dead-lettered task that this task replaces, if any.
    #[serde(default)]
    pub requeued_from: Option<String>,
    /// The time at which the task was dead-lettered. Present only when the task is returned as part of the
    /// dead-letter list.
    #[serde(default)]
    pub dead_at: Option<Timestamp>,
}

/// An attempt that has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct AttemptView {
    /// The component that worked on the attempt.
    pub component: String,
    /// The fencing token of the attempt.
    pub token: u64,
    /// The time at which the attempt started.
    pub started_at: Timestamp,
    /// The time at which the attempt ended.
    pub ended_at: Timestamp,
    /// The reason why the attempt failed. Absent if it completed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<ErrorBody>,
    /// Whether the attempt was lost because its component disconnected.
    #[serde(default)]
    pub lost: bool,
}

/// The body of `POST /tasks/{id}/complete`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct CompleteAttempt {
    /// The fencing token of the attempt.
    pub token: u64,
    /// The output of the attempt, as any JSON value. Defaults to `null`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub output: Option<Raw>,
}

/// The body of `POST /tasks/{id}/complete`, including the variables that the attempt sets.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
#[cfg_attr(test, schemars(rename = "CompleteAttempt"))]
pub struct CompleteAttemptWithVars {
    /// The fencing token of the attempt.
    pub token: u64,
    /// The output of the attempt, as any JSON value. Defaults to `null`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub output: Option<Raw>,
    /// An object with new values for variables of the run. Any other value makes the attempt fail.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub vars: Option<Raw>,
}

/// The body of `POST /tasks/{id}/fail`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct FailAttempt {
    /// The fencing token of the attempt.
    pub token: u64,
    /// The reason why the attempt failed.
    pub error: ErrorBody,
    /// The delay before the next attempt. Overrides the task's retry policy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry_after: Option<Millis>,
}

/// The body of `POST /tasks/{id}/fail`, including the output of the failed attempt.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
#[cfg_attr(test, schemars(rename = "FailAttempt"))]
pub struct FailAttemptLeaving {
    /// The fencing token of the attempt.
    pub token: u64,
    /// The reason why the attempt failed.
    pub error: ErrorBody,
    /// The delay before the next attempt. Overrides the task's retry policy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry_after: Option<Millis>,
    /// The output of the failed attempt. If the task is not retried, this value becomes the output of its
    /// step.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub output: Option<Raw>,
}

/// The body of `POST /tasks/{id}/heartbeat`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct AttemptHeartbeat {
    /// The fencing token of the attempt.
    pub token: u64,
    /// The progress of the attempt, as any JSON value. Nodes accept this field but do not store it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress: Option<Raw>,
}

/// The answer to `POST /tasks/{id}/heartbeat`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct AttemptPulse {
    /// Whether the attempt should stop.
    pub cancel_requested: bool,
    /// The time by which the attempt must end.
    #[serde(default)]
    pub deadline: Option<Timestamp>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_task_and_a_list_of_tasks_are_distinguished() {
        let one = r#"{"name":"a","type":"x","payload":{"n" : 1.50}}"#;
        let Ok(ScheduleTasks::One(task)) = serde_json::from_str(one) else { panic!("an object is one task") };
        assert_eq!(task.action.as_deref(), Some("x"));
        assert_eq!(task.payload.as_deref().map(serde_json::value::RawValue::get), Some(r#"{"n" : 1.50}"#));

        let batch = r#"[{"name":"a","ref":"first"},{"name":"b","payload":[ 1 ],"dependencies":["first"]}]"#;
        let Ok(ScheduleTasks::Batch(tasks)) = serde_json::from_str(batch) else {
            panic!("a list is a batch")
        };
        assert_eq!(serde_json::to_string(&ScheduleTasks::Batch(tasks)).expect("writes"), batch);

        let wrong =
            serde_json::from_str::<ScheduleTasks>(r#"{"name":"a","typ":"x"}"#).expect_err("unknown field");
        assert!(wrong.to_string().contains("unknown field `typ`"), "{wrong}");
    }
}
