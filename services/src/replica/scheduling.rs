//! Reads workspaces and rate limits from the replicated state.

use std::collections::BTreeMap;

use orc_domain::{ActionName, RateLimit, RunId, Text, Workspace, WorkspaceStatus};
use orc_raft::error::ReadError;

use crate::replica::cluster::Cluster;

impl Cluster {
    /// The workspaces that the run of a workflow or `foreach` item holds.
    pub async fn workspaces_of(&self, run: RunId) -> Result<Vec<(Workspace, WorkspaceStatus)>, ReadError> {
        self.reader().inspect(move |state| state.workspaces_of(run)).await
    }

    /// See [`orc_domain::State::workspace_folders`].
    pub async fn workspace_folders(
        &self,
        disk: Option<String>,
        after: Option<(Text, Text)>,
        count: usize,
    ) -> Result<Vec<(Workspace, WorkspaceStatus)>, ReadError> {
        self.reader().inspect(move |state| state.workspace_folders(disk.as_deref(), after, count)).await
    }

    pub async fn action_limits(&self) -> Result<BTreeMap<ActionName, RateLimit>, ReadError> {
        self.reader().inspect(|state| state.action_limits().clone()).await
    }
}
