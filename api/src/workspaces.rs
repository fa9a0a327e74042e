//! Workspaces: folders on workers that the steps of a run share.

use serde::{Deserialize, Serialize};

use super::Timestamp;

/// A workspace, as `GET /workspaces` lists it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct WorkspaceView {
    /// The name of the folder on the worker. A retry of the run keeps it.
    pub id: String,
    /// The name in the workflow file.
    pub name: String,
    /// The run that holds the workspace.
    pub run_id: String,
    /// `unbound` before the first step, `ready`, `away` while the worker is not connected, or `lost`.
    pub status: String,
    /// The value of the worker's label `orc.disk`.
    pub disk: Option<String>,
    /// The worker that received the first step.
    pub worker: Option<String>,
    /// When the folder is no longer needed. Null while the run is live.
    pub expires_at: Option<Timestamp>,
}

/// The answer to `GET /workspaces`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct WorkspacePage {
    /// The cluster that answered. The answer says nothing about the folders of other clusters.
    pub cluster_id: String,
    /// The workspaces whose folders are still needed.
    pub items: Vec<WorkspaceView>,
    /// The cursor of the next page. Absent on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_cursor: Option<String>,
    /// Whether the run that the query's `checkRun` names has not ended yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub is_run_live: Option<bool>,
}

/// The query of `GET /workspaces`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct WorkspacesQuery {
    /// Only the workspaces on this disk.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk: Option<String>,
    /// The maximum number of results, from 1 to 500. Defaults to 50.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(range(min = 1, max = 500)))]
    pub limit: Option<u32>,
    /// The `nextCursor` of the previous page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cursor: Option<String>,
    /// Adds `isRunLive` for this run. A worker keeps the services of a block while the block's run is live.
    #[serde(default, rename = "checkRun", skip_serializing_if = "Option::is_none")]
    pub check_run: Option<String>,
}
