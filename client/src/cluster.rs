//! API methods that manage the cluster's nodes, configuration, upgrades and backups.

use std::time::Duration;

use reqwest::Method;
use serde::Serialize;
use serde_json::Value;
use tokio::time::{Instant, sleep};

use crate::http::Call;
use crate::wire::{
    AddNode, AdvanceTime, ArtifactCounts, ClusterReport, ClusterStatus, ClusterTime, LeadershipTransferred,
    Membership, NodeReport, Page, RemoveNodeQuery, RulesRaised, SnapshotMade, Timestamp, TransferLeadership,
    codes, paths,
};
use crate::{Client, Download, Error};

/// How long a node holds a removal while files move.
const REMOVAL_WAIT: Duration = Duration::from_secs(3);
const REMOVAL_PAUSE: Duration = Duration::from_millis(100);
/// How long a node may move its time before it answers.
const ADVANCE_WAIT: Duration = Duration::from_secs(3);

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

    /// Like [`Cluster::status`], but also says which nodes have a vote.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn report(&self) -> Result<ClusterReport, Error> {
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

    /// Moves a node's artifacts and caches to other nodes, and removes the node from the cluster. The call
    /// waits for the files up to [`ClientBuilder::transfer_timeout`](crate::ClientBuilder::transfer_timeout).
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails. The code is `INVALID_TRANSITION` if an artifact would be lost,
    /// and `STORE_UNAVAILABLE` if the files are still moving.
    pub async fn remove_node(&self, id: &str) -> Result<Membership, Error> {
        self.remove_node_with(id, &RemoveNodeQuery::default(), |_| {}).await
    }

    /// Like [`Cluster::remove_node`], with options. While files move, `progress` receives a line of text
    /// every few seconds.
    ///
    /// # Errors
    /// Fails like [`Cluster::remove_node`].
    pub async fn remove_node_with(
        &self,
        id: &str,
        query: &RemoveNodeQuery,
        mut progress: impl FnMut(&str),
    ) -> Result<Membership, Error> {
        let call = Call::mutation(Method::DELETE, paths::fill(paths::CLUSTER_NODE, id))
            .query(query)
            .server_wait(REMOVAL_WAIT)
            .final_code(codes::STORE_UNAVAILABLE);
        let begun = Instant::now();
        let may_repeat = || self.client.retries() && begun.elapsed() < self.client.transfer_timeout();
        loop {
            match self.client.call(call.clone()).await {
                Err(Error::Problem(problem)) if problem.code == codes::STORE_UNAVAILABLE && may_repeat() => {
                    progress(&problem.detail);
                }
                result => return result,
            }
            sleep(REMOVAL_PAUSE).await;
        }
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

    /// Reads the time by which the cluster fires its timers.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn time(&self) -> Result<Timestamp, Error> {
        Ok(self.client.call::<ClusterTime>(Call::get(paths::CLUSTER_TIME)).await?.time)
    }

    /// Moves the time of `orc dev --ephemeral` forward, from timer to timer, and waits for the tasks that run on the
    /// way. `on_progress` gets the state about every two seconds. Returns the new time.
    ///
    /// # Errors
    /// Returns `INVALID_TRANSITION` for any other cluster, and an [`Error`] if a call fails.
    pub async fn advance_time(
        &self,
        by: Duration,
        mut on_progress: impl FnMut(&ClusterTime),
    ) -> Result<Timestamp, Error> {
        let request =
            AdvanceTime::to(Timestamp(self.time().await?.0.saturating_add(crate::wait::millis(by))));
        loop {
            let call =
                Call::mutation(Method::PUT, paths::CLUSTER_TIME).json(&request)?.server_wait(ADVANCE_WAIT);
            let reached: ClusterTime = self.client.call(call).await?;
            if reached.waits_for.is_none() {
                return Ok(reached.time);
            }
            on_progress(&reached);
        }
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

    /// Starts downloading a file that a backup lists, in the format in which the nodes store it.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn backup_file(&self, id: &str) -> Result<Download, Error> {
        Download::begin(&self.client, &paths::fill(paths::CLUSTER_BACKUP_FILE, id)).await
    }
}
