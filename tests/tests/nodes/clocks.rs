//! Restarts a whole cluster while one of its nodes has a wrong wall clock.

use anyhow::{Context, Result, ensure};
use orc_tests::{
    Cluster, Options,
    machines::clock::{self, Clocks},
    until,
};

const OUTAGE_SECONDS: i64 = 10 * 3_600;

/// Returns the timestamp of a new write, in seconds since 1970.
async fn cluster_time(cluster: &Cluster) -> Result<i64> {
    let state = cluster.client()?.state();
    state.set("now", fastrand::u32(..)).await?;
    let newest = state.versions("now").await?.iter().map(|version| version.at.0).max();
    Ok(i64::try_from(newest.context("the key has a version")? / 1_000)?)
}

#[tokio::test]
async fn one_wrong_clock_does_not_lose_the_time_of_an_outage() -> Result<()> {
    if !orc_tests::needs::met(clock::available(), "libfaketime") {
        return Ok(());
    }
    let options = Options { clocks: Clocks::Wall, ..Options::default() };
    let mut cluster = Cluster::start("outage", 3, options).await?;
    let before = cluster_time(&cluster).await?;
    // Simulate a long outage by advancing the clocks of nodes 1 and 3. Node 2 keeps the old time.
    [1, 3].into_iter().try_for_each(|node| cluster.set_clock(node, OUTAGE_SECONDS))?;
    (1..=3).try_for_each(|node| cluster.kill_node(node))?;

    (1..=2).try_for_each(|node| cluster.start_node(node))?;
    cluster.ready(1).await?;
    ensure!(cluster_time(&cluster).await? < before + OUTAGE_SECONDS, "one of two clocks moved the time");
    cluster.start_node(3)?;
    until("the time catches up", async || Ok(cluster_time(&cluster).await? >= before + OUTAGE_SECONDS))
        .await?;
    Ok(())
}
