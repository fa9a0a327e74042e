//! Runs that triggers with `debounce` hold back.

use serde::{Deserialize, Serialize};

use crate::{Timestamp, WorkflowView};

/// The answer to `GET /workflows/{name}`: a stored workflow with the runs that its triggers hold back.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct WorkflowReport {
    /// The stored workflow.
    #[serde(flatten)]
    pub workflow: WorkflowView,
    /// The runs that are held back.
    #[serde(flatten)]
    pub runs: DebouncedRuns,
    /// The newest retired version, if there is one.
    #[serde(rename = "retiredThrough", skip_serializing_if = "Option::is_none")]
    pub retired_through: Option<u64>,
}

impl WorkflowReport {
    /// Combines a workflow with the runs that its triggers hold back.
    #[must_use]
    pub fn new(workflow: WorkflowView, runs: DebouncedRuns) -> Self {
        Self { workflow, runs, retired_through: None }
    }
}

/// A further field of the answer to `GET /workflows/{name}`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct DebouncedRuns {
    /// The runs that have not started yet, the earliest first. Absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub debounced: Vec<DebouncedRunView>,
}

/// A run that starts when the events of its trigger pause.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct DebouncedRunView {
    /// The id of the trigger.
    pub trigger: String,
    /// The key of the events. Empty if the trigger has no key.
    pub key: String,
    /// The number of events so far.
    pub count: u32,
    /// The time at which the run starts, unless a further event arrives.
    pub starts_at: Timestamp,
}

impl DebouncedRunView {
    /// Creates a view with these fields.
    pub fn new(trigger: String, key: String, count: u32, starts_at: Timestamp) -> Self {
        DebouncedRunView { trigger, key, count, starts_at }
    }
}
