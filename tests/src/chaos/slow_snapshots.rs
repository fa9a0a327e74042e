//! Faults in which a follower receives a snapshot over a slow link. In one fault, the cluster has no quorum
//! without that follower. In the other, removing a node would make the quorum depend on that follower.

use anyhow::{Context, Result, ensure};
use orc_check::history::{Answer, Call, Outcome};
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};
use tokio::time::{Duration, Instant, sleep};

use super::{
    damage::Part,
    harness::Harness,
    http::{HttpClient, outcome},
    injector::{ENDS_WITHIN, Injector},
};

/// The intended duration of a snapshot transfer. A leader without a quorum normally steps down after half
/// this time.
const TRANSFER: Duration = Duration::from_secs(6);
/// The number and size of filler values. They enlarge the snapshot so that it is sent in many chunks.
const LARGE_VALUES: u64 = 24;
const LARGE_VALUE_BYTES: usize = 256 << 10;

impl Injector<'_> {
    /// Kills two of five nodes while the follower `behind` needs a snapshot. Writes cannot commit until that
    /// follower has caught up.
    pub(super) async fn snapshot_needed(&mut self, behind: u64) -> Result<Vec<u64>> {
        let leader = self.stop_until_snapshot_is_needed(behind).await?;
        let term = self.term().await?;
        let mut killed = self.cluster.ids();
        killed.retain(|node| *node != leader && *node != behind);
        self.rng.shuffle(&mut killed);
        killed.truncate(2);
        killed.iter().try_for_each(|node| self.cluster.kill_node(*node))?;

        self.start_behind_slow_link(behind, leader).await?;
        let began = Instant::now();
        self.applies_new_writes(behind).await?;
        let took = began.elapsed();
        ensure!(took > TRANSFER / 2, "the link was not slow: node-{behind} caught up in {took:?}");
        self.few_elections_since(term).await?;

        self.cluster.machines()?.network.heal()?;
        self.start(&killed).await?;
        Ok([vec![behind], killed].concat())
    }

    /// Tries to remove the healthy follower from a three-node cluster. The removal must be rejected until the
    /// lagging follower has caught up.
    pub(super) async fn remove_while_behind(&mut self) -> Result<Vec<u64>> {
        let behind = self.follower_but(0).await?;
        let leader = self.stop_until_snapshot_is_needed(behind).await?;
        let healthy = self.follower_but(behind).await?;
        self.start_behind_slow_link(behind, leader).await?;

        let url = format!("{}/api/v1/cluster/nodes/node-{healthy}", self.cluster.url(leader));
        let answer = reqwest::Client::new().delete(url).timeout(ENDS_WITHIN).send().await?;
        let (status, message) = (answer.status(), answer.text().await?);
        ensure!(
            status == StatusCode::CONFLICT && message.contains(&format!("node-{behind}")),
            "node-{behind} has not caught up, but the removal of node-{healthy} returned {status}: {message}"
        );

        self.cluster.machines()?.network.heal()?;
        self.applies_new_writes(behind).await?;
        self.remove_running(healthy).await?;
        Ok(vec![behind, healthy, self.joins().await?])
    }

    /// Kills a follower and waits until it needs a large snapshot. Returns the leader.
    async fn stop_until_snapshot_is_needed(&mut self, node: u64) -> Result<u64> {
        let leader = self.cluster.leader().await?;
        self.cluster.kill_node(node)?;
        if self.round == 1 {
            self.write_large_values(leader).await?;
        }
        self.wait_for_log_growth(leader).await?;
        self.cluster.leader().await
    }

    /// Writes the filler values. They are random, so that the snapshot compresses poorly.
    async fn write_large_values(&mut self, node: u64) -> Result<()> {
        let (http, url) = (HttpClient::new()?, self.cluster.url(node));
        let name = Harness::node(self.harness.place(&url)?);
        for number in 1..=LARGE_VALUES {
            let value: String = (0..LARGE_VALUE_BYTES).map(|_| self.rng.alphanumeric()).collect();
            let key = format!("large.{number}");
            let request = http.request(Method::PUT, &url, &format!("/state/keys/{key}"));
            let with_version =
                |answer: Answer, body: &Value| Answer { version: body["version"].as_u64(), ..answer };
            let write = outcome(request.json(&json!({"value": value})), false, with_version);
            let call = Call::Write { key, value: value.into() };
            let written = self.harness.recorded("large", number, &name, call, write).await?;
            ensure!(matches!(written, Outcome::Ok(_)), "a large value was not written: {written:?}");
        }
        Ok(())
    }

    /// Starts a node and waits until its snapshot transfer begins. The link's bandwidth is scaled to the
    /// snapshot size, so that the transfer takes the same time in every round.
    async fn start_behind_slow_link(&mut self, node: u64, leader: u64) -> Result<()> {
        let bytes = self.snapshot_bytes(leader).await?;
        let kilobits = bytes * 8 / 1_000 / TRANSFER.as_secs();
        println!("node-{node} gets a snapshot of {} kB at {kilobits} kbit/s", bytes / 1_000);
        self.cluster.machines()?.network.slow_towards(self.cluster.machine(node), kilobits)?;
        let offset = self.cluster.output(node)?.len();
        self.cluster.start_node(node)?;
        self.gets_snapshot(node, offset).await
    }

    /// Returns the size of a node's newest snapshot. The node may replace the snapshot at any time, so the
    /// size is measured until two successive results agree.
    async fn snapshot_bytes(&self, node: u64) -> Result<u64> {
        let measure = || -> Result<u64> {
            let files = Part::Snapshot.files(&self.cluster.data(node))?;
            files.iter().map(|file| Ok(file.metadata()?.len())).sum()
        };
        let settled = async {
            loop {
                let before = measure().unwrap_or(0);
                sleep(Duration::from_millis(100)).await;
                if before > 0 && measure().is_ok_and(|now| now == before) {
                    return before;
                }
            }
        };
        tokio::time::timeout(ENDS_WITHIN, settled)
            .await
            .with_context(|| format!("node-{node} has no snapshot"))
    }
}
