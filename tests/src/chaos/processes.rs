//! Process faults: nodes are killed, paused, restarted, or starved of memory or CPU time.

use std::os::unix::process::ExitStatusExt as _;

use anyhow::{Result, ensure};
use tokio::time::{Duration, Instant, sleep};

use super::injector::{ENDS_WITHIN, Injector};
use crate::machines::groups::Group;

const SIGKILL: i32 = 9;
/// The initial memory limit of a node, in bytes. The limit is then lowered step by step.
const MEMORY_MAX: u64 = 64 << 20;

impl Injector<'_> {
    pub(super) async fn kill(&mut self, nodes: &[u64], down: Duration) -> Result<()> {
        nodes.iter().try_for_each(|node| self.cluster.kill_node(*node))?;
        sleep(down).await;
        self.start(nodes).await
    }

    pub(super) async fn pause(&mut self, nodes: &[u64], lasts: Duration) -> Result<()> {
        for node in nodes {
            self.cluster.process(*node)?.signal("STOP")?;
        }
        sleep(lasts).await;
        for node in nodes {
            self.cluster.process(*node)?.signal("CONT")?;
        }
        Ok(())
    }

    /// Lowers the memory limit of a node until the kernel kills the node.
    pub(super) async fn out_of_memory(&mut self, node: u64, down: Duration) -> Result<()> {
        let process = self.cluster.process(node)?;
        let group = Group::of_memory(process.pid())?;
        let (mut bytes, deadline) = (MEMORY_MAX, Instant::now() + ENDS_WITHIN);
        while !process.has_ended()? {
            ensure!(Instant::now() < deadline, "node-{node} still runs with {bytes} bytes");
            if group.bound_memory(bytes) {
                bytes -= bytes / 4;
            }
            sleep(Duration::from_millis(20)).await;
        }
        let status = process.ended(Duration::ZERO).await?;
        let killed = group.killed()?;
        ensure!(status.signal() == Some(SIGKILL) && killed > 0, "node-{node} ended with {status}");
        self.cluster.kill_node(node)?;
        drop(group);
        sleep(down).await;
        self.start(&[node]).await
    }

    pub(super) async fn restart_each(&mut self, nodes: &[u64]) -> Result<()> {
        for node in nodes {
            let process = self.cluster.process(*node)?;
            process.signal("TERM")?;
            let status = process.ended(ENDS_WITHIN).await?;
            ensure!(status.success(), "node-{node} ended with {status}");
            self.cluster.kill_node(*node)?;
            self.start(&[*node]).await?;
        }
        Ok(())
    }

    /// Limits the processor time of all nodes. Slow responses must not cause repeated elections.
    pub(super) async fn starve(&mut self, lasts: Duration) -> Result<()> {
        let before = self.term().await?;
        let starved = Group::of_processor(&self.cluster.pids(), 50)?;
        sleep(lasts).await;
        drop(starved);
        self.few_elections_since(before).await
    }
}
