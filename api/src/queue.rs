//! Backlogs, the dead-letter list, and explanations of why a task or a run is waiting.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{AttemptView, ErrorBody, Priority, TaskStatus, Timestamp, WaitingFor};

/// The body of `PATCH /tasks/{id}`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct ChangeTask {
    /// The new priority of the task.
    pub priority: Priority,
}

/// The queued work that a further worker with this action and these labels could take.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct LabelBacklog {
    /// The name of the action.
    pub action: String,
    /// The demanded labels, except those that every current `orc worker` has.
    pub labels: BTreeMap<String, String>,
    /// The number of jobs that have no worker. A task without a workspace counts as a job.
    pub queued: u32,
    /// How long the oldest of them has waited.
    pub oldest_age_ms: u64,
    /// The number of free slots on the workers that could take them.
    pub free_slots: u32,
}

impl LabelBacklog {
    /// The labels as one text, such as `gpu=true,os=linux`.
    #[must_use]
    pub fn selector(&self) -> String {
        Vec::from_iter(self.labels.iter().map(|(name, value)| format!("{name}={value}"))).join(",")
    }
}

/// The backlog of one action: how many of its tasks are waiting and how many are running.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct ActionBacklog {
    /// The name of the action.
    pub action: String,
    /// The number of tasks that are waiting for a worker.
    pub queued: u32,
    /// The number of queued tasks whose run is paused. These tasks are also counted in `queued`.
    pub held: u32,
    /// The number of attempts that are being executed.
    pub running: u32,
    /// The number of tasks that are waiting for other tasks or for their start time.
    pub blocked: u32,
    /// The number of tasks that are waiting to be retried after a failed attempt.
    pub retrying: u32,
    /// Whether the action is paused. Tasks of a paused action are not assigned to workers.
    pub paused: bool,
    /// The time at which the oldest queued task started waiting. Tasks of paused runs are ignored.
    #[serde(default)]
    pub oldest_at: Option<Timestamp>,
    /// The age of the oldest queued task in milliseconds.
    #[serde(default)]
    pub oldest_age_ms: Option<u64>,
    /// The number of free slots on the connected workers that offer the action.
    pub free_slots: u32,
}

/// The answer to `POST /actions/{action}/pause|resume`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ActionChanged {
    /// The name of the action.
    pub action: String,
    /// Whether the action is paused. Tasks of a paused action are not assigned to workers.
    pub paused: bool,
}

/// The body of `POST /tasks/dead/requeue` and `POST /tasks/dead/drop`. Exactly one field must be set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct SelectDead {
    /// The ids of 1 to 500 tasks. Every task must be on the dead-letter list.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(length(min = 1, max = 500)))]
    pub ids: Option<Vec<String>>,
    /// Selects all dead-lettered tasks of this action.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub action: Option<String>,
    /// Selects all dead-lettered tasks.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub all: bool,
}

/// A new task that replaces a dead-lettered task. `POST /tasks/{id}/retry` returns it with HTTP status 201.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct TaskRequeued {
    /// The id of the new task.
    pub task_id: String,
    /// The status of the new task.
    pub status: TaskStatus,
    /// The id of the dead-lettered task that the new task replaces.
    #[serde(default)]
    pub requeued_from: Option<String>,
}

/// The answer to `POST /tasks/dead/requeue`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct TasksRequeued {
    /// The new tasks. They are in the same order as the dead-lettered tasks that they replace, oldest first.
    pub tasks: Vec<TaskRequeued>,
    /// The number of selected tasks that are still on the dead-letter list. One call replaces a limited
    /// number of tasks.
    pub remaining: u64,
}

/// The answer to `POST /tasks/dead/drop`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct TasksDropped {
    /// The number of tasks that were removed from the dead-letter list.
    pub dropped: u64,
}

/// Explains why a task or a run is waiting, or how it ended. Returned by `GET /tasks/{id}/explain` and
/// `GET /runs/{id}/explain`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct Explanation {
    /// The id of the task, the run or the step.
    pub id: String,
    /// The display name of the task, the run or the step.
    #[serde(default)]
    pub name: String,
    /// The current status.
    pub status: String,
    /// The explanation in one sentence.
    pub summary: String,
    /// What the task, run or step is waiting for. Absent if it is not waiting.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waiting_for: Option<WaitingFor>,
    /// The error of the task, run or step, or the error of its last attempt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<ErrorBody>,
    /// Suggestions for unblocking the task, run or step. Each suggestion is one sentence.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unblock: Vec<String>,
    /// The latest attempts that have ended, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub history: Vec<AttemptView>,
    /// Nested explanations for the tasks or steps that caused the wait or the outcome.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub because: Vec<Explanation>,
}
