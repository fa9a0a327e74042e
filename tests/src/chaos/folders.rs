//! Faults in which an operator restores an old copy of a data folder, or moves data folders to other
//! machines. No files are damaged.

use std::fs;

use anyhow::{Result, ensure};

use super::injector::Injector;
use crate::machines::copy_folder;

impl Injector<'_> {
    /// Restarts a follower with an older copy of its folder. The follower must exit, because the copy lacks
    /// acknowledged log entries. The test then follows the advice in the error message.
    pub(super) async fn set_folder_back(&mut self, node: u64) -> Result<()> {
        let data = self.cluster.data(node);
        let image = data.with_extension("image");
        self.cluster.process(node)?.stand_still().await?;
        copy_folder(&data, &image)?;
        self.cluster.process(node)?.signal("CONT")?;
        self.applies_new_writes(node).await?;

        self.cluster.kill_node(node)?;
        fs::remove_dir_all(&data)?;
        fs::rename(&image, &data)?;
        self.cluster.start_node(node)?;
        self.ends(node).await?;
        let printed = self.cluster.output(node)?;
        ensure!(
            printed.contains("orc cluster remove node-") && printed.contains("--node-id NEW --join"),
            "node-{node} printed no recovery instructions\n{printed}"
        );
        self.rejoin(node).await
    }

    /// Kills all nodes and starts them on the spare machines. All stored peer addresses are then out of date,
    /// so the nodes can find each other only through `--join`.
    pub(super) async fn move_all(&mut self, nodes: &[u64]) -> Result<()> {
        let spares = self.cluster.free_machines();
        nodes.iter().try_for_each(|node| self.cluster.kill_node(*node))?;
        nodes.iter().zip(spares).try_for_each(|(node, machine)| self.cluster.move_node(*node, machine))?;
        self.start(nodes).await?;
        let urls = self.cluster.urls();
        let updated = self.cluster.until("the new addresses", |status| {
            status.nodes.iter().all(|node| urls.contains(&format!("http://{}", node.http_addr)))
        });
        updated.await.map(drop)
    }
}
