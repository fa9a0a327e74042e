//! Injects faults: chooses the affected nodes, runs the fault, and records it.

use std::{fs::File, io::Write as _, ops::Range};

use anyhow::{Result, ensure};
use fastrand::Rng;
use orc_check::guards::Injection;
use tokio::time::Duration;

use super::{
    faults::{Fault, Kind, Who},
    scene::Scene,
};
use crate::cluster::Cluster;

/// The time within which a node must exit by itself.
pub const ENDS_WITHIN: Duration = Duration::from_secs(30);
/// The exit code of a node that cannot trust its disk.
pub const EXIT_DATA: i32 = 74;

/// More successive elections than this count as an election storm.
const ELECTIONS_MAX: u64 = 3;

/// Everything that a fault needs.
pub struct Stage<'a> {
    pub cluster: &'a mut Cluster,
    /// Provides the shared clock and controls the load.
    pub scene: &'a Scene,
    pub rng: Rng,
    /// The file `injections.jsonl`.
    pub injections: File,
    /// How often the fault has been started so far.
    pub round: u32,
}

impl Fault {
    /// Injects the fault once. Afterwards every node runs and can be reached.
    pub async fn inject(&self, stage: &mut Stage<'_>) -> Result<()> {
        stage.round += 1;
        let began = stage.scene.now();
        let nodes = self.hit(stage).await?;
        let end = Some(stage.scene.now());
        for node in nodes {
            let node = Some(format!("node-{node}"));
            let injection = Injection { at: began, fault: self.name.to_owned(), node, end };
            writeln!(stage.injections, "{}", serde_json::to_string(&injection)?)?;
        }
        Ok(())
    }

    /// Runs the final actions after the last injection.
    pub async fn conclude(&self, stage: &mut Stage<'_>) -> Result<()> {
        match self.kind {
            Kind::RollingUpgrade => stage.upgrade_for_good().await,
            _ => Ok(()),
        }
    }

    async fn hit(&self, stage: &mut Stage<'_>) -> Result<Vec<u64>> {
        let leader = stage.cluster.leader().await?;
        let nodes = stage.chosen(self.who, leader);
        let lasts = stage.between(self.lasts_ms.0..self.lasts_ms.1);
        match self.kind {
            Kind::Kill => stage.kill(&nodes, lasts).await?,
            Kind::OutOfMemory => stage.out_of_memory(nodes[0], lasts).await?,
            Kind::Pause => stage.pause(&nodes, lasts).await?,
            Kind::Power => stage.power(&nodes, lasts).await?,
            Kind::IoError => stage.io_error(nodes[0], lasts).await?,
            Kind::FailingSync => stage.failing_sync(nodes[0], lasts).await?,
            Kind::Freeze => stage.freeze(nodes[0], lasts).await?,
            Kind::SlowDisk => stage.slow_disk(nodes[0], lasts).await?,
            Kind::FullDisk => stage.full_disk(nodes[0], lasts).await?,
            Kind::Links(links) => stage.disturb(links, nodes[0], lasts).await?,
            Kind::RollingRestart => stage.restart_each(&nodes).await?,
            Kind::Damage(part) => stage.damage_stopped(nodes[0], part).await?,
            Kind::DamageRunning(part) => stage.damage_running(nodes[0], part).await?,
            Kind::TornLog => stage.tear_logs(nodes[0]).await?,
            Kind::WallClock => stage.set_clocks(&nodes, lasts).await?,
            Kind::Jump => stage.jump(nodes[0], leader, lasts).await?,
            Kind::Starve => stage.starve(lasts).await?,
            Kind::Behind(trouble) => stage.fall_behind(nodes[0], trouble).await?,
            Kind::NoWorkers => stage.without_workers(lasts).await?,
            Kind::RollingUpgrade => return stage.upgrade_each().await,
            Kind::Points => return stage.end_at_points().await,
            Kind::Members(change) => return stage.change_members(change).await,
        }
        Ok(nodes)
    }
}

impl Stage<'_> {
    fn chosen(&mut self, who: Who, leader: u64) -> Vec<u64> {
        let mut others = self.cluster.ids();
        let count = others.len();
        others.retain(|node| *node != leader);
        self.rng.shuffle(&mut others);
        match who {
            Who::Leader => vec![leader],
            Who::Follower => vec![others[0]],
            Who::Majority => others.into_iter().take(count / 2).chain([leader]).collect(),
            Who::Any if self.rng.bool() => vec![leader],
            Who::Any => vec![others[0]],
            Who::All => others.into_iter().chain([leader]).collect(),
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

    /// The current term, once there is a leader.
    pub(super) async fn term(&self) -> Result<u64> {
        Ok(self.cluster.until("a leader", |status| status.leader.is_some()).await?.term)
    }

    /// Checks that there were only a few elections since this term.
    pub(super) async fn few_elections_since(&self, term: u64) -> Result<()> {
        let elections = self.term().await? - term;
        ensure!(elections <= ELECTIONS_MAX, "{elections} elections one after another");
        Ok(())
    }
}
