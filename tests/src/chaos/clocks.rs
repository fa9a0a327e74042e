//! Clock faults. These require nodes whose clocks can be set.

use anyhow::Result;
use tokio::time::{Duration, sleep};

use super::injector::Injector;

const HOUR: i64 = 3_600;

impl Injector<'_> {
    /// Skews wall clocks by an hour, and corrects them after a while.
    pub(super) async fn set_clocks(&mut self, nodes: &[u64], lasts: Duration) -> Result<()> {
        let ahead = if self.rng.bool() { HOUR } else { -HOUR };
        nodes.iter().try_for_each(|node| self.cluster.set_clock(*node, ahead))?;
        sleep(lasts).await;
        nodes.iter().try_for_each(|node| self.cluster.set_clock(*node, 0))
    }

    /// Makes all clocks of a node jump ahead. The jump is permanent, because monotonic clocks cannot go back.
    /// If the node is a follower, the leader is then killed to give that follower a chance of being elected.
    pub(super) async fn jump(&mut self, node: u64, leader: u64, lasts: Duration) -> Result<()> {
        let before = self.term().await?;
        self.cluster.set_clock(node, HOUR * i64::from(self.round))?;
        match node == leader {
            true => sleep(lasts).await,
            false => self.kill(&[leader], lasts).await?,
        }
        self.few_elections_since(before).await
    }
}
