//! Request and answer types for batches. A batch applies one action to every run that matches a filter, in
//! the background.

use serde::{Deserialize, Serialize};

use super::{RunFilter, Timestamp};

open_enum! {
    /// The action that a batch applies to each run.
    BatchAction {
        /// The same as `POST /runs/{id}/cancel`.
        Cancel => "cancel",
        /// The same as `POST /runs/{id}/terminate`.
        Terminate => "terminate",
        /// The same as `POST /runs/{id}/pause`.
        Pause => "pause",
        /// The same as `POST /runs/{id}/resume`.
        Resume => "resume",
        /// The same as `POST /runs/{id}/retry`.
        Retry => "retry",
        /// The same as `DELETE /runs/{id}`.
        Delete => "delete",
    }
}

open_enum! {
    /// The status of a batch.
    BatchStatus {
        /// The batch is being executed.
        Running => "running",
        /// The batch has tried its action on every selected run.
        Completed => "completed",
        /// The batch was cancelled. Changes that it has already made are not undone.
        Cancelled => "cancelled",
    }
}

/// The body of `POST /batches`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct StartBatch {
    /// The action to apply to each run.
    pub action: BatchAction,
    /// Selects the runs that the action applies to. At least one field of the filter must be set.
    #[cfg_attr(test, schemars(with = "BatchFilter"))]
    pub filter: RunFilter,
    /// If `true`, the node only counts the matching runs and does not change them.
    #[serde(default)]
    pub dry_run: bool,
    /// A human-readable reason for starting the batch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// The filter that selects the runs of a batch. Its fields work like the parameters of `GET /runs`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
#[cfg_attr(test, schemars(rename = "RunFilterInput"))]
#[non_exhaustive]
pub struct BatchFilter {
    /// Selects the runs whose status is in this comma-separated list.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<String>,
    /// Selects the runs whose workflow is in this comma-separated list.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub workflow: Option<String>,
    /// Selects the runs with one of these labels: a comma-separated list of `name:value`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
    /// Selects the runs created at or after this time, or within an age such as `24h`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<String>,
    /// Selects the runs created before this time, or older than an age such as `24h`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<String>,
    /// Selects the runs whose id or workflow contains this text, ignoring case.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub q: Option<String>,
    /// Selects the runs whose `startedBy` is in this comma-separated list: `api`, `cli`, `cron`, `webhook`,
    /// `workflow`, `event` or `after`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_by: Option<String>,
    /// Selects the runs whose trigger is in this comma-separated list. The trigger is `startedBy`, except that a
    /// repository's runs have `push`, `pull_request`, `cron`, `manual`, `issue`, `failure`, `review` or `comment`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trigger: Option<String>,
}

/// The answer to `POST /batches`. The HTTP status is 202, or 200 for a dry run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct BatchStarted {
    /// The id of the batch. Absent for a dry run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// The number of runs that match the filter and whose status allows the action.
    pub matched: u64,
    /// Whether the number of matching runs exceeds the limit for one batch (100,000). To process the
    /// remaining runs, start another batch after the first has ended.
    #[serde(default)]
    pub more: bool,
}

/// A batch, as returned by `GET /batches/{id}`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct BatchView {
    /// The id of the batch.
    pub id: String,
    /// The action that the batch applies to each run.
    pub action: BatchAction,
    /// The current status of the batch.
    pub status: BatchStatus,
    /// The filter that selected the runs.
    pub filter: RunFilter,
    /// The human-readable reason that was given when the batch was started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The number of runs that the filter selected.
    pub matched: u64,
    /// The number of runs that were changed.
    pub changed: u64,
    /// The number of runs that refused the action because their status changed after the batch started.
    pub refused: u64,
    /// The number of runs for which the action failed with an error.
    pub failed: u64,
    /// The error message from the most recent refusal or failure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_error: Option<String>,
    /// The time at which the batch was created.
    pub created_at: Timestamp,
    /// The time at which the batch ended.
    #[serde(default)]
    pub ended_at: Option<Timestamp>,
}

/// A batch, as returned by `GET /batches/{id}`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, schemars(rename = "BatchView"))]
#[non_exhaustive]
pub struct BatchReport {
    /// The batch and its progress.
    #[serde(flatten)]
    pub batch: BatchView,
    /// The `startedBy` of the request's filter. Older clients would refuse it inside `filter`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub runs_started_by: Option<String>,
    /// The `trigger` of the request's filter.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub runs_trigger: Option<String>,
}

impl BatchReport {
    /// Combines a batch with the `startedBy` of its filter.
    #[must_use]
    pub fn new(batch: BatchView, runs_started_by: Option<String>) -> Self {
        Self { batch, runs_started_by, runs_trigger: None }
    }
}
