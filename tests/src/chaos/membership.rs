//! Changes the membership, one change at a time. A node joins, catches up and becomes a voter, and then
//! another node is removed. Afterwards, the cluster has as many voters as before.

use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use reqwest::StatusCode;
use tokio::time::{Duration, Instant, sleep};

use super::injector::{ENDS_WITHIN, Injector};

/// The exit code of a node that the cluster rejects.
const EXIT_REFUSED: i32 = 77;
/// The time limit for a membership change, including all time spent waiting.
const CHANGED_WITHIN: Duration = Duration::from_secs(60);

/// The kinds of membership changes.
#[derive(Debug, Clone, Copy)]
pub enum Change {
    /// A node joins, and a follower is removed.
    Replace,
    /// A node joins, and the leader is removed.
    RemoveLeader,
    /// A node is killed in the middle of each change.
    KillDuring,
    /// The joining node receives nothing from the leader for a long time.
    Lagging,
    /// The test tries to remove one follower while the other follower is receiving a snapshot.
    Behind,
    /// A voter restarts without its disk.
    Wiped,
}

impl Injector<'_> {
    /// Carries out the change and returns the ids of all affected nodes.
    pub(super) async fn change_members(&mut self, change: Change) -> Result<Vec<u64>> {
        match change {
            Change::Replace => {
                let new = self.joins().await?;
                let old = self.follower_but(new).await?;
                self.remove_running(old).await?;
                Ok(vec![new, old])
            }
            Change::RemoveLeader => {
                let new = self.joins().await?;
                let old = self.cluster.leader().await?;
                self.remove_running(old).await?;
                Ok(vec![new, old])
            }
            Change::KillDuring => self.kill_during().await,
            Change::Lagging => self.lagging().await,
            Change::Behind => self.remove_while_behind().await,
            Change::Wiped => self.wiped().await,
        }
    }

    /// Adds a node and waits until it is a voter.
    pub(super) async fn joins(&mut self) -> Result<u64> {
        let new = self.cluster.add_member()?;
        self.cluster.start_node(new)?;
        self.votes(new).await?;
        Ok(new)
    }

    async fn votes(&mut self, new: u64) -> Result<()> {
        self.cluster.ready(new).await?;
        self.cluster.voters(self.cluster.ids().len()).await
    }

    pub(super) async fn follower_but(&mut self, new: u64) -> Result<u64> {
        let leader = self.cluster.leader().await?;
        let mut followers = self.cluster.ids();
        followers.retain(|id| *id != leader && *id != new);
        self.rng.shuffle(&mut followers);
        followers.first().copied().context("a follower beside the new node")
    }

    /// Removes a running node, and checks that it exits by itself.
    pub(super) async fn remove_running(&mut self, old: u64) -> Result<()> {
        self.cluster.remove_node(old).await?;
        let process = self.cluster.process(old)?;
        let (status, message) = (process.ended(ENDS_WITHIN).await?, process.output());
        ensure!(status.code() == Some(EXIT_REFUSED), "the removed node-{old} ended with {status}\n{message}");
        self.cluster.forget_node(old)?;
        self.cluster.voters(self.cluster.ids().len()).await
    }

    /// Switches a removed node off after a while. Until then, it must not return outdated data to clients.
    async fn leaves(&mut self, old: u64) -> Result<()> {
        sleep(Duration::from_millis(self.rng.u64(0..1500))).await;
        self.cluster.forget_node(old)?;
        self.cluster.voters(self.cluster.ids().len()).await
    }

    async fn kill_during(&mut self) -> Result<Vec<u64>> {
        let leader = self.cluster.leader().await?;
        let new = self.cluster.add_member()?;
        self.cluster.start_node(new)?;
        sleep(Duration::from_millis(self.rng.u64(0..800))).await;
        let killed = if self.rng.bool() { leader } else { new };
        let down = self.between(0..2_000);
        self.kill(&[killed], down).await?;
        self.votes(new).await?;

        let old = if self.rng.bool() { self.cluster.leader().await? } else { self.follower_but(new).await? };
        let leader = self.cluster.leader().await?;
        let mut removal = self.cluster.removal(old)?.stdout(Stdio::null()).spawn()?;
        sleep(Duration::from_millis(self.rng.u64(0..60))).await;
        self.cluster.kill_node(leader)?;
        let ended = tokio::time::timeout(CHANGED_WITHIN, removal.wait()).await;
        println!("node-{old} was being removed: {}", ended.context("the removal did not end")??);
        if leader != old {
            self.cluster.start_node(leader)?;
            self.cluster.ready(leader).await?;
        }
        self.gone(old).await?;
        self.leaves(old).await?;
        Ok(vec![killed, new, leader, old])
    }

    /// Removes a node if it is still a member. The request is retried, because the cluster rejects it until
    /// enough of the remaining voters have caught up.
    pub(super) async fn gone(&mut self, old: u64) -> Result<()> {
        let deadline = Instant::now() + CHANGED_WITHIN;
        let name = format!("node-{old}");
        loop {
            // Ask another node, because a removed node may not know that it was removed.
            let other = self.cluster.ids().into_iter().find(|node| *node != old).context("no other node")?;
            let asked = self.cluster.client_of(other)?;
            let status = self.cluster.until_at(&asked, "a leader", |status| status.leader.is_some()).await?;
            if status.nodes.iter().all(|node| node.id != name) {
                return Ok(());
            }
            let removed = self.cluster.remove_node(old).await;
            ensure!(Instant::now() < deadline, "{name} is still a member: {removed:?}");
            sleep(Duration::from_millis(100)).await;
        }
    }

    async fn lagging(&mut self) -> Result<Vec<u64>> {
        let leader = self.cluster.leader().await?;
        let new = self.cluster.add_member()?;
        let machines = (self.cluster.machine(leader), self.cluster.machine(new));
        self.cluster.machines()?.network.cut(machines.0, machines.1)?;
        self.cluster.start_node(new)?;
        let name = format!("node-{new}");
        let admitted = self.cluster.until("the new node", |status| {
            status.nodes.iter().any(|node| node.id == name) && status.leader.is_some()
        });
        admitted.await?;
        self.wait_for_log_growth(leader).await?;
        let asked = format!("{}/api/v1/cluster/nodes/{name}/promote", self.cluster.url(leader));
        let answer = reqwest::Client::new().post(asked).timeout(ENDS_WITHIN).send().await?;
        let (status, message) = (answer.status(), answer.text().await?);
        ensure!(
            status == StatusCode::CONFLICT,
            "{name} has not caught up, but its promotion returned {status}: {message}"
        );
        self.cluster.machines()?.network.heal()?;
        self.votes(new).await?;
        let output = self.cluster.process(new)?.output();
        ensure!(output.contains("a snapshot arrives"), "{name} joined without a snapshot:\n{output}");
        let old = self.follower_but(new).await?;
        self.remove_running(old).await?;
        Ok(vec![new, old])
    }

    /// Checks that a node with an empty folder cannot reuse the id of a voter or of a removed node.
    async fn wiped(&mut self) -> Result<Vec<u64>> {
        let old = self.follower_but(0).await?;
        self.cluster.kill_node(old)?;
        self.cluster.wipe_node(old)?;
        self.is_refused(old).await?;
        self.cluster.remove_node(old).await?;
        self.is_refused(old).await?;
        self.leaves(old).await?;
        Ok(vec![old, self.joins().await?])
    }

    async fn is_refused(&mut self, node: u64) -> Result<()> {
        self.cluster.start_node(node)?;
        let process = self.cluster.process(node)?;
        let (status, message) = (process.ended(ENDS_WITHIN).await?, process.output());
        let refused = status.code() == Some(EXIT_REFUSED) && message.contains("node ids are never reused");
        ensure!(refused, "node-{node} was wiped and should be refused, but ended with {status}\n{message}");
        self.cluster.kill_node(node)
    }
}
