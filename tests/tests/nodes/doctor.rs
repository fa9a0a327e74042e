//! Runs `orc doctor` against real nodes that have real problems.

use anyhow::{Result, ensure};
use orc_tests::{
    Cluster, Options, binary,
    machines::clock::{self, Clocks},
    until,
};
use serde_json::Value;
use tokio::process::Command;

/// Returns the exit code, and each problem as `status name: message`.
async fn doctor(cluster: &Cluster, flags: &[&str]) -> Result<(Option<i32>, Vec<String>)> {
    let mut command = Command::new(binary()?);
    let output =
        command.args(["doctor", "-o", "json", "--addr", &cluster.url(1)]).args(flags).output().await?;
    ensure!(output.stderr.is_empty(), "{}", String::from_utf8_lossy(&output.stderr));
    let diagnosis: Value = serde_json::from_slice(&output.stdout)?;
    let mut problems = Vec::new();
    for check in diagnosis["checks"].as_array().into_iter().flatten().filter(|check| check["status"] != "ok")
    {
        let text = |field: &str| check[field].as_str().unwrap_or_default();
        ensure!(!text("fix").is_empty(), "a problem has no fix: {check}");
        problems.push(format!("{} {}: {}", text("status"), text("name"), text("message")));
    }
    Ok((output.status.code(), problems))
}

fn has(problems: &[String], beginning: &str) -> bool {
    problems.iter().any(|problem| problem.starts_with(beginning))
}

#[tokio::test]
async fn the_doctor_finds_open_access_stopped_nodes_and_a_lost_majority() -> Result<()> {
    let mut cluster = Cluster::start("doctor", 3, Options::default()).await?;
    let (code, problems) = doctor(&cluster, &["--strict"]).await?;
    ensure!(code == Some(1) && has(&problems, "warning access"), "{code:?} {problems:?}");

    cluster.kill_node(3)?;
    let (code, problems) = doctor(&cluster, &[]).await?;
    ensure!(code == Some(1) && has(&problems, "error members: node-3 is down"), "{code:?} {problems:?}");

    cluster.kill_node(2)?;
    let (code, problems) = doctor(&cluster, &[]).await?;
    ensure!(code == Some(1) && has(&problems, "error leader"), "{code:?} {problems:?}");
    Ok(())
}

#[tokio::test]
async fn a_node_at_the_address_of_a_voter_is_unready_until_that_voter_is_removed() -> Result<()> {
    let mut cluster = Cluster::start("doctor-address", 3, Options::default()).await?;
    cluster.kill_node(3)?;
    let new = cluster.replace_node(3)?;
    let client = cluster.client_of(new)?;
    until("the new node serves calls", async || Ok(client.state().set("key", 1).await.is_ok())).await?;
    let (status, reason) = client.probe("/readyz").await?;
    ensure!(status == 503 && reason.contains("orc cluster remove node-3"), "{status} {reason}");
    let (_, problems) = doctor(&cluster, &[]).await?;
    let about_nodes: Vec<&String> = problems.iter().filter(|problem| problem.contains("node-4")).collect();
    let expected = "error members: node-3 does not answer, and node-4 has its address";
    ensure!(matches!(about_nodes[..], [only] if only.starts_with(expected)), "{problems:?}");

    cluster.remove_node(3).await?;
    cluster.ready(new).await?;
    cluster.voters(3).await
}

#[tokio::test]
async fn the_doctor_finds_a_wrong_clock() -> Result<()> {
    if !orc_tests::needs::met(clock::available(), "libfaketime") {
        return Ok(());
    }
    let mut cluster =
        Cluster::start("doctor-clock", 3, Options { clocks: Clocks::Wall, ..Options::default() }).await?;
    cluster.set_clock(2, 330)?;
    cluster.kill_node(2)?;
    cluster.start_node(2)?;
    cluster.ready(2).await?;
    let (_, problems) = doctor(&cluster, &[]).await?;
    ensure!(has(&problems, "warning clocks: the clock of node-2 is 5m"), "{problems:?}");
    Ok(())
}
