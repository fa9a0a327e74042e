//! Tests clusters whose wall clocks differ from the cluster time.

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

#[tokio::test]
async fn the_status_shows_that_a_machine_has_slept() -> Result<()> {
    if !orc_tests::needs::met(clock::available(), "libfaketime") {
        return Ok(());
    }
    let arguments = vec!["--set=cluster.healthCheckInterval=100ms".to_owned()];
    let mut cluster =
        Cluster::start("slept", 1, Options { clocks: Clocks::Wall, arguments, ..Options::default() }).await?;
    cluster.set_clock(1, 2 * 3_600 + 30)?;
    let mut status = tokio::process::Command::new(orc_tests::binary()?);
    status.args(["status", "--addr", &cluster.url(1)]);
    until("the status names the difference and its remedy", async || {
        let text = String::from_utf8(status.output().await?.stdout)?;
        Ok(text.contains("2h 00m ahead of the cluster's time") && text.contains("stop all nodes"))
    })
    .await
}
