//! Request and answer types for related runs: parents, children, `foreach` items, handlers, retries and
//! reruns.

use serde::{Deserialize, Serialize};

use super::{ErrorBody, Raw, RunSummary, StepStatus};

/// The parent of a child run, and the role of the child.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct ParentView {
    /// The id of the parent run.
    pub run_id: String,
    /// The part of the parent run that this run executes.
    #[serde(flatten)]
    pub role: RoleView,
}

/// The role of a child run in its parent run: an item of a `foreach`, a called workflow or a handler.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct RoleView {
    /// The id of the parent's step that started this run. For a `compensate` handler, this field names the
    /// step being undone. Absent for other handlers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step: Option<String>,
    /// The zero-based position of the `foreach` item. For a block, it counts all rounds and attempts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub index: Option<u32>,
    /// The kind of handler: `onFailure`, `onCancel`, `finally` or `compensate`. Absent if the run is not a
    /// handler.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub handler: Option<String>,
}

/// The origin of a retry, a rerun or a detached run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct OriginView {
    /// The id of the original run. For a detached run, this is the run that started it.
    pub run_id: String,
    /// How this run was created: `retry`, `rerun` or `detached`. A detached run is started by a step that
    /// does not wait for the result.
    pub how: String,
}

/// A handler that a run has started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct HandlerView {
    /// The kind of handler: `onFailure`, `onCancel`, `finally` or `compensate`.
    pub kind: String,
    /// The id of the step that a `compensate` handler undoes. Absent for other handlers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step: Option<String>,
    /// The id of the run that executes the handler.
    pub run_id: String,
}

/// The progress of a `foreach` step, measured in items.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ItemCounts {
    /// The total number of items.
    pub total: u32,
    /// The number of items that are being processed.
    pub running: u32,
    /// The number of items that have ended, regardless of their result.
    pub ended: u32,
    /// The number of items that failed. Cancelled items are not included.
    pub failed: u32,
    /// The number of items that were cancelled, for example because another item failed.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub cancelled: u32,
}

fn is_zero(count: &u32) -> bool {
    *count == 0
}

/// An item of a `foreach` step, as returned by `GET /runs/{id}/steps/{step}/items`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct ItemView {
    /// The position of the item in the list, starting at 0.
    pub index: u32,
    /// The current status of the item.
    pub status: StepStatus,
    /// The key of the item. A retry or rerun uses the key to find the item's earlier result. Absent if the
    /// step has no `key`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The value of the item.
    pub value: Raw,
    /// The output of the item, once it has completed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub output: Option<Raw>,
    /// The reason why the item failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<ErrorBody>,
    /// The run that processes the item. Absent if the item has not started, or if its output was reused from
    /// an earlier run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run_id: Option<String>,
}

/// A child of a run, as returned by `GET /runs/{id}/children`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct ChildView {
    /// The child run.
    #[serde(flatten)]
    pub run: RunSummary,
    /// The part of the parent run that the child executes.
    #[serde(flatten)]
    pub role: RoleView,
}

/// The body of `POST /runs/{id}/retry`. An empty body selects the defaults.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct RetryRun {
    /// Whether the new run reuses the results of completed steps. Defaults to `true`. With `false`, all steps
    /// are executed again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed_only: Option<bool>,
}

/// The body of `POST /runs/{id}/rerun`. An empty body repeats the whole run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct RerunRun {
    /// The step or `foreach` item (such as `evaluate[7]`) to start from. The results of earlier completed
    /// steps are reused. By default, all steps are executed again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from_step: Option<String>,
    /// Inputs for the new run. Each one overrides the earlier run's input of the same name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Option<crate::openapi::Object>"))]
    pub inputs: Option<Raw>,
    /// A new input for the step named by `fromStep`, which must be a task. The worker receives this value
    /// instead of the step's `config`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step_input: Option<Raw>,
}

/// The graph of a run, as returned by `GET /runs/{id}/graph`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RunGraph {
    /// The steps of the run.
    pub nodes: Vec<GraphNode>,
    /// The dependencies between the steps.
    pub edges: Vec<GraphEdge>,
}

/// A step of a [`RunGraph`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct GraphNode {
    /// The id of the step within the run.
    pub id: String,
    /// The display name of the step.
    pub name: String,
    /// The type of the step: `task`, `condition`, ...
    #[serde(rename = "type")]
    pub kind: String,
    /// The current status of the step.
    pub status: StepStatus,
}

/// A dependency between two steps of a [`RunGraph`]: `to` depends on `from`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct GraphEdge {
    /// The id of the step that must end before `to` can start.
    pub from: String,
    /// The id of the dependent step.
    pub to: String,
}
