//! API methods that manage the cluster's nodes, configuration, upgrades and backups.

use reqwest::Method;
use serde::Serialize;
use serde_json::Value;

use crate::http::Call;
use crate::wire::{
    AddNode, ArtifactCounts, ClusterStatus, LeadershipTransferred, Membership, NodeReport, Page, RulesRaised,
    SnapshotMade, TransferLeadership, paths,
};
use crate::{Client, Download, Error};

/// API methods that manage the cluster. See [`Client::cluster`]. To query a particular node, use a client
/// that has only that node's address.
#[derive(Clone, Debug)]
pub struct Cluster {
    client: Client,
}

impl Cluster {
    pub(crate) fn new(client: Client) -> Self {
        Self { client }
    }

    /// Reads the status of the cluster as seen by the responding node.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn status(&self) -> Result<ClusterStatus, Error> {
        self.client.call(Call::get(paths::CLUSTER)).await
    }

    /// Lists the members with their disk space, as the responding node finds them.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn nodes(&self) -> Result<Vec<NodeReport>, Error> {
        let page: Page<NodeReport> = self.client.call(Call::get(paths::CLUSTER_NODES)).await?;
        Ok(page.items)
    }

    /// Counts the artifacts and caches, and those that lack a copy, as the responding node sees them.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn artifact_counts(&self) -> Result<ArtifactCounts, Error> {
        self.client.call(Call::get(paths::CLUSTER_ARTIFACTS)).await
    }

    /// Adds a node as a learner.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn add_node(&self, node: &AddNode) -> Result<Membership, Error> {
        self.client.call(Call::post(paths::CLUSTER_NODES, node)?).await
    }

    /// Promotes a learner to a voter.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn promote(&self, id: &str) -> Result<Membership, Error> {
        self.client.call(Call::mutation(Method::POST, paths::fill(paths::CLUSTER_PROMOTE, id))).await
    }

    /// Removes a node from the cluster.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn remove_node(&self, id: &str) -> Result<Membership, Error> {
        self.client.call(Call::mutation(Method::DELETE, paths::fill(paths::CLUSTER_NODE, id))).await
    }

    /// Transfers leadership to the voter `to` and returns the new leader. If `to` is `None`, the voter with
    /// the longest log is chosen.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn transfer_leadership(&self, to: Option<&str>) -> Result<LeadershipTransferred, Error> {
        let request = TransferLeadership { to: to.map(str::to_owned) };
        self.client.call(Call::post(paths::CLUSTER_TRANSFER, &request)?).await
    }

    /// Completes an upgrade by switching the state machine to the newest rules version that every member
    /// supports. Afterwards, nodes that run an older release can no longer take part in the cluster.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails. The call fails with a conflict if a member runs an older
    /// release or does not answer.
    pub async fn upgrade(&self) -> Result<RulesRaised, Error> {
        self.client.call(Call::mutation(Method::POST, paths::CLUSTER_UPGRADE)).await
    }

    /// Reads the configuration of the cluster.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn config(&self) -> Result<Value, Error> {
        self.client.call(Call::get(paths::CLUSTER_CONFIG)).await
    }

    /// Changes the configuration of the cluster. Returns the complete new configuration.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn set_config<C: Serialize>(&self, config: &C) -> Result<Value, Error> {
        self.client.call(Call::mutation(Method::PUT, paths::CLUSTER_CONFIG).json(config)?).await
    }

    /// Makes the responding node take a snapshot of its state, so that it can shorten its log.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn snapshot(&self) -> Result<SnapshotMade, Error> {
        self.client.call(Call::mutation(Method::POST, paths::CLUSTER_SNAPSHOT)).await
    }

    /// Starts downloading a backup over a separate connection. The backup contains every write that was
    /// acknowledged before the call. Use `orc cluster restore` to restore the backup.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn backup(&self) -> Result<Download, Error> {
        Download::begin(&self.client, paths::CLUSTER_BACKUP).await
    }

    /// Like [`Cluster::backup`], but uses the local state of the responding node, which may lag behind the
    /// leader. This call works even if the cluster has no leader.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn backup_stale(&self) -> Result<Download, Error> {
        Download::begin(&self.client, &format!("{}?consistency=stale", paths::CLUSTER_BACKUP)).await
    }
}
