//! A node that has lost its volume takes the place of the member at its address.

use anyhow::{Result, ensure};
use orc_tests::{eventually, until};

use super::{Pods, succeed};

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_a_new_volume_is_ready_only_when_the_cluster_can_lose_another() -> Result<()> {
    let mut pods = Pods::new("replacement", 3).await?;
    pods.start_all(3).await?;
    // The first new volume is lost too, while its node waits as a learner.
    pods.lose_volume(0)?;
    pods.start_with(0, 3, &["--set=replace-after=1h"])?;
    pods.logs(0, "node-1 has not been silent").await?;
    ensure!(!pods.answers(0, "/readyz").await?);
    pods.lose_volume(0)?;
    pods.start(0, 3)?;
    pods.ready([0]).await?;
    pods.check_voters(0..3)?;
    until("the audit", async || {
        Ok(pods.json(&["audit"])?.to_string().matches("cluster.replace").count() >= 2)
    })
    .await?;
    pods.kill(1);
    eventually(async || pods.json(&["state", "set", "after", "1"])).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_copy_of_an_artifact_is_given_up_only_by_an_operator() -> Result<()> {
    let mut pods = Pods::new("last-copy", 3).await?;
    pods.start_all(1).await?;
    let worker = pods.start_worker(&[])?;
    pods.build()?;
    drop(worker);
    (1..3).try_for_each(|pod| pods.start_with(pod, 3, &["--set=artifacts.bytes-per-node=0"]))?;
    pods.ready(1..3).await?;
    pods.lose_volume(0)?;
    pods.start(0, 3)?;
    pods.logs(0, "removing node-1 would lose 1 artifact").await?;
    ensure!(!pods.answers(0, "/readyz").await?);
    succeed(pods.command(&["cluster", "remove", "node-1", "--force", "--yes"])?)?;
    pods.ready([0]).await?;
    pods.check_voters(0..3)
}
