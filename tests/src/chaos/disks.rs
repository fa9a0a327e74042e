//! Disk faults: power loss, write errors, sync errors, and disks that are frozen, slow or full.

use anyhow::{Result, ensure};
use tokio::time::{Duration, sleep};

use super::injector::Injector;
use crate::machines::{groups::Group, syncs::FailingSync};

/// The name of the thread that writes a node's log.
const LOG_THREAD: &str = "orc-log";
/// The number of writes per second that a slow disk allows.
const WRITES_MAX: u32 = 20;

impl Injector<'_> {
    /// Cuts the power to the given nodes. The nodes are disconnected from the network first. Otherwise, they
    /// could acknowledge data that their disks have just lost. See
    /// [`power_off`](crate::machines::Disk::power_off).
    pub(super) async fn power(&mut self, nodes: &[u64], down: Duration) -> Result<()> {
        for node in nodes {
            let machines = self.cluster.machines()?;
            machines.network.plug(*node, false)?;
            machines.disk(*node)?.power_off()?;
        }
        nodes.iter().try_for_each(|node| self.cluster.kill_node(*node))?;
        nodes.iter().try_for_each(|node| self.mount_again(*node))?;
        sleep(down).await;
        nodes.iter().try_for_each(|node| self.cluster.machines()?.network.plug(*node, true))?;
        self.start(nodes).await
    }

    fn mount_again(&self, node: u64) -> Result<()> {
        let disk = self.cluster.machines()?.disk(node)?;
        disk.off()?;
        disk.on()
    }

    /// Makes all writes fail. The node's process is suspended first, so that no sync is in progress; see
    /// [`power_off`](crate::machines::Disk::power_off).
    pub(super) async fn io_error(&mut self, node: u64, down: Duration) -> Result<()> {
        self.cluster.process(node)?.stand_still().await?;
        self.cluster.machines()?.disk(node)?.power_off()?;
        self.cluster.process(node)?.signal("CONT")?;
        self.ends(node).await?;
        self.mount_again(node)?;
        sleep(down).await;
        self.start(&[node]).await
    }

    /// Makes exactly one sync fail. The node must exit, even though later syncs would succeed.
    pub(super) async fn failing_sync(&mut self, node: u64, down: Duration) -> Result<()> {
        let trace = self.cluster.folder().join(format!("strace-{}.log", self.round));
        let failing = FailingSync::of(self.cluster.process(node)?.pid(), LOG_THREAD, trace)?;
        self.ends(node).await?;
        let count = failing.count()?;
        ensure!(count == 1, "{count} syncs of node-{node} failed");
        sleep(down).await;
        self.start(&[node]).await
    }

    pub(super) async fn full_disk(&mut self, node: u64, down: Duration) -> Result<()> {
        self.cluster.machines()?.disk(node)?.fill(true)?;
        self.ends(node).await?;
        self.cluster.machines()?.disk(node)?.fill(false)?;
        sleep(down).await;
        self.start(&[node]).await
    }

    pub(super) async fn freeze(&mut self, node: u64, lasts: Duration) -> Result<()> {
        let frozen = self.cluster.machines()?.disk(node)?.freeze()?;
        sleep(lasts).await;
        drop(frozen);
        Ok(())
    }

    pub(super) async fn slow_disk(&mut self, node: u64, lasts: Duration) -> Result<()> {
        let disk = self.cluster.machines()?.disk(node)?.number()?;
        let slow = Group::of_disk(self.cluster.process(node)?.pid(), &disk, WRITES_MAX)?;
        sleep(lasts).await;
        let (written, most) = (slow.written(&disk)?, u64::from(WRITES_MAX) * (lasts.as_secs() + 2));
        drop(slow);
        ensure!((1..=most).contains(&written), "the disk of node-{node} took {written} writes in {lasts:?}");
        Ok(())
    }
}
