//! Injects faults: chooses the affected nodes, runs the fault, and records it.

use std::{fs::File, io::Write as _, ops::Range};

use anyhow::{Result, ensure};
use fastrand::Rng;
use orc_check::guards::Injection;
use orc_client::wire::ClusterStatus;
use tokio::time::Duration;

use super::{
    bit_flips::BitFlips,
    faults::{Fault, Kind, Target},
    harness::Harness,
};
use crate::cluster::Cluster;

/// The time within which a node must exit by itself.
pub const ENDS_WITHIN: Duration = Duration::from_secs(30);
/// The exit code of a node that cannot trust its disk.
pub const EXIT_DATA: i32 = 74;

/// The maximum number of successive elections. More elections indicate that the cluster cannot keep a leader.
const ELECTIONS_MAX: u64 = 3;
/// The number of new log entries needed to prove that client writes are succeeding. Elections also add
/// entries, but not this many.
const NEW_ENTRIES: u64 = 100;

/// Everything that a fault needs.
pub struct Injector<'a> {
    pub cluster: &'a mut Cluster,
    /// Provides the shared clock and controls the load.
    pub harness: &'a Harness,
    pub rng: Rng,
    /// The file `injections.jsonl`.
    pub injections: File,
    /// How many times the fault has been started so far.
    pub round: u32,
    pub bit_flips: BitFlips,
}

impl Fault {
    /// Injects the fault once. Afterwards, every node is running and reachable.
    pub async fn inject(&self, injector: &mut Injector<'_>) -> Result<()> {
        injector.round += 1;
        let began = injector.harness.now();
        let nodes = self.hit(injector).await?;
        let end = Some(injector.harness.now());
        for node in nodes {
            let node = Some(format!("node-{node}"));
            let injection = Injection { at: began, fault: self.name.to_owned(), node, end };
            writeln!(injector.injections, "{}", serde_json::to_string(&injection)?)?;
        }
        Ok(())
    }

    /// Runs the final actions after the last injection.
    pub async fn conclude(&self, injector: &mut Injector<'_>) -> Result<()> {
        match self.kind {
            Kind::RollingUpgrade => injector.upgrade_for_good().await,
            Kind::BitFlip => injector.bit_flips.report(),
            _ => Ok(()),
        }
    }

    async fn hit(&self, injector: &mut Injector<'_>) -> Result<Vec<u64>> {
        let leader = injector.cluster.leader().await?;
        let nodes = injector.chosen(self.target, leader);
        let lasts = injector.between(self.lasts_ms.0..self.lasts_ms.1);
        match self.kind {
            Kind::Kill => injector.kill(&nodes, lasts).await?,
            Kind::OutOfMemory => injector.out_of_memory(nodes[0], lasts).await?,
            Kind::Pause => injector.pause(&nodes, lasts).await?,
            Kind::Power => injector.power(&nodes, lasts).await?,
            Kind::IoError => injector.io_error(nodes[0], lasts).await?,
            Kind::FailingSync => injector.failing_sync(nodes[0], lasts).await?,
            Kind::Freeze => injector.freeze(nodes[0], lasts).await?,
            Kind::SlowDisk => injector.slow_disk(nodes[0], lasts).await?,
            Kind::FullDisk => injector.full_disk(nodes[0], lasts).await?,
            Kind::Links(links) => injector.disturb(links, nodes[0], lasts).await?,
            Kind::RollingRestart => injector.restart_each(&nodes).await?,
            Kind::Damage(part) => injector.damage_stopped(nodes[0], part).await?,
            Kind::DamageRunning(part) => injector.damage_running(nodes[0], part).await?,
            Kind::BitFlip => return Ok(vec![injector.flip_bit(leader, nodes[0]).await?]),
            Kind::TornLog => injector.tear_logs(nodes[0]).await?,
            Kind::WallClock => injector.set_clocks(&nodes, lasts).await?,
            Kind::Jump => injector.jump(nodes[0], leader, lasts).await?,
            Kind::Starve => injector.starve(lasts).await?,
            Kind::Behind(extra_fault) => injector.fall_behind(nodes[0], extra_fault).await?,
            Kind::SnapshotNeeded => return injector.snapshot_needed(nodes[0]).await,
            Kind::FolderSetBack => injector.set_folder_back(nodes[0]).await?,
            Kind::NewAddresses => injector.move_all(&nodes).await?,
            Kind::NoWorkers => injector.without_workers(lasts).await?,
            Kind::RollingUpgrade => return injector.upgrade_each().await,
            Kind::RotateKey => injector.rotate_key(nodes[0]).await?,
            Kind::RevokeToken => injector.revoke_tokens().await?,
            Kind::FailPoints => return injector.end_at_points().await,
            Kind::Members(change) => return injector.change_members(change).await,
        }
        Ok(nodes)
    }
}

impl Injector<'_> {
    fn chosen(&mut self, target: Target, leader: u64) -> Vec<u64> {
        let mut others = self.cluster.ids();
        let count = others.len();
        others.retain(|node| *node != leader);
        self.rng.shuffle(&mut others);
        match target {
            Target::Leader => vec![leader],
            Target::Follower => vec![others[0]],
            Target::Majority => others.into_iter().take(count / 2).chain([leader]).collect(),
            Target::Any if self.rng.bool() => vec![leader],
            Target::Any => vec![others[0]],
            Target::All => others.into_iter().chain([leader]).collect(),
        }
    }

    /// A random duration from a range of milliseconds.
    pub(super) fn between(&mut self, milliseconds: Range<u64>) -> Duration {
        Duration::from_millis(self.rng.u64(milliseconds))
    }

    pub(super) async fn start(&mut self, nodes: &[u64]) -> Result<()> {
        nodes.iter().try_for_each(|node| self.cluster.start_node(*node))?;
        for node in nodes {
            self.cluster.ready(*node).await?;
        }
        Ok(())
    }

    /// Checks that the node exits because of its disk.
    pub(super) async fn ends(&mut self, node: u64) -> Result<()> {
        let status = self.cluster.process(node)?.ended(ENDS_WITHIN).await?;
        ensure!(status.code() == Some(EXIT_DATA), "node-{node} ended with {status}, not with {EXIT_DATA}");
        self.cluster.kill_node(node)
    }

    /// Waits until a node has caught up, and has applied writes that were made after this call.
    pub(super) async fn applies_new_writes(&self, node: u64) -> Result<()> {
        let status = self.cluster.until("a leader", |status| status.leader.is_some()).await?;
        let last = status.nodes.iter().filter_map(|node| node.last_log).max().unwrap_or_default();
        let name = format!("node-{node}");
        let has_applied = |status: &ClusterStatus| {
            status.nodes.iter().any(|node| node.id == name && node.applied > Some(last + NEW_ENTRIES))
        };
        self.cluster.until(&format!("new writes on {name}"), has_applied).await.map(drop)
    }

    /// Waits for a leader and returns the current term.
    pub(super) async fn term(&self) -> Result<u64> {
        Ok(self.cluster.until("a leader", |status| status.leader.is_some()).await?.term)
    }

    /// Checks that only a few elections have taken place since the given term.
    pub(super) async fn few_elections_since(&self, term: u64) -> Result<()> {
        let elections = self.term().await? - term;
        ensure!(elections <= ELECTIONS_MAX, "{elections} elections one after another");
        Ok(())
    }
}
