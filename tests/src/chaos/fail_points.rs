//! Aborts a random node at each fail point of the product (`runtime/src/fail_point.rs`). The node must then
//! recover as if it had been killed there.

use std::os::unix::process::ExitStatusExt as _;

use anyhow::{Context, Result, ensure};
use tokio::time::Duration;

use super::injector::{ENDS_WITHIN, Injector};

/// The fail points, as (name, minimum hits before the abort, follower-only). For a follower-only point, the
/// test first lets the node fall behind until it needs a snapshot. This prevents the node from being elected
/// leader.
const POINTS: [(&str, u64, bool); 12] = [
    ("log.write", 50, false),
    ("log.written", 50, false),
    ("append.answered", 50, true),
    ("call.answered", 20, false),
    ("state.write", 5, false),
    ("state.written", 5, false),
    ("snapshot.files", 0, false),
    ("snapshot.named", 0, false),
    ("install.kept", 0, true),
    ("install.opened", 0, true),
    ("install.switched", 0, true),
    ("install.replaced", 0, true),
];
const SIGABRT: i32 = 6;

impl Injector<'_> {
    /// Triggers each fail point in turn on a random node. Returns the aborted nodes.
    pub(super) async fn end_at_points(&mut self) -> Result<Vec<u64>> {
        let mut nodes = Vec::new();
        for (point, passed, follows) in POINTS {
            let ids = self.cluster.ids();
            let node = ids[self.rng.usize(..ids.len())];
            self.end_at(node, point, passed, follows).await?;
            nodes.push(node);
        }
        Ok(nodes)
    }

    async fn end_at(&mut self, node: u64, point: &str, passed: u64, follows: bool) -> Result<()> {
        self.cluster.kill_node(node)?;
        if follows {
            let other = self.cluster.ids().into_iter().find(|other| *other != node);
            self.wait_for_log_growth(other.context("a node is alone")?).await?;
        }
        let passed = passed + self.rng.u64(0..=4 * passed);
        let action = if passed == 0 { "return".to_owned() } else { format!("{passed}*off->return") };
        let offset = self.cluster.output(node)?.len();
        self.cluster.start_node_with(node, &[("FAILPOINTS", &format!("{point}={action}"))])?;
        let ended = self.cluster.process(node)?.ended(ENDS_WITHIN).await;
        let output = self.cluster.output(node)?.split_off(offset);
        ensure!(
            output.contains(&format!("fail point {point}")),
            "this program has no fail points: `make fail-points` builds one that has"
        );
        let status = ended?;
        let at_point = output.contains(&format!("ended at the fail point {point}"));
        ensure!(
            at_point && status.signal() == Some(SIGABRT),
            "node-{node} ended with {status}, not at {point}\n{output}"
        );
        self.cluster.kill_node(node)?;
        tokio::time::sleep(Duration::from_millis(self.rng.u64(0..500))).await;
        self.start(&[node]).await
    }
}
