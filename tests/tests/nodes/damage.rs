//! Flips a bit in a table of a running node. That node must stop, and the damage must reach nothing else.

use std::{fs, process::Output, time::Duration};

use anyhow::{Context, Result, ensure};
use orc_tests::{Cluster, Options, binary, equal_hashes, eventually, machines::corruption::FileDamage};

async fn start(nodes: u64, setting: &str) -> Result<Cluster> {
    let options = Options { arguments: vec![format!("--set={setting}")], ..Options::default() };
    let cluster = Cluster::start("damage", nodes, options).await?;
    // An old version of a key is archived, so the node has no reason to read it. A search for other rows can read
    // the blocks of the first and last versions, so the damage goes into the middle one.
    let mut rng = fastrand::Rng::with_seed(1);
    let noise: String = (0..100_000).map(|_| rng.alphanumeric()).collect();
    for value in [format!("1{noise}"), format!("2{noise}"), format!("3{noise}"), "kept".to_owned()] {
        cluster.client()?.state().set("key", value).await?;
    }
    Ok(cluster)
}

async fn back_up(cluster: &Cluster, node: u64, timeout: &str) -> Result<Output> {
    let mut command = tokio::process::Command::new(binary()?);
    command.args([
        "cluster",
        "backup",
        "orc.backup",
        "--yes",
        "--timeout",
        timeout,
        "--addr",
        &cluster.url(node),
    ]);
    Ok(command.current_dir(cluster.folder()).output().await?)
}

/// Makes a backup, which writes a table that no snapshot has, and damages that table.
async fn damage_table(cluster: &Cluster, node: u64) -> Result<()> {
    ensure!(back_up(cluster, node, "1m").await?.status.success());
    let files = fs::read_dir(cluster.data(node).join("group-0/state-0"))?.flatten().map(|file| file.path());
    let tables = files.filter(|path| path.extension().is_some_and(|end| end == "sst"));
    let table = tables.max_by_key(|path| path.metadata().map_or(0, |file| file.len())).context("no table")?;
    FileDamage::Flip.apply(&table, 4..6, &mut fastrand::Rng::with_seed(1))?;
    Ok(())
}

async fn stops_with_advice(cluster: &mut Cluster, node: u64) -> Result<()> {
    let process = cluster.process(node)?;
    let (status, output) = (process.ended(Duration::from_secs(30)).await?, process.output());
    ensure!(status.code() == Some(74) && output.contains("its data is damaged"), "{status}\n{output}");
    ensure!(output.contains(".sst does not have the checksum"), "{output}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_with_a_flipped_bit_stops_alone() -> Result<()> {
    let mut cluster = start(3, "snapshot.keep-entries=0").await?;
    let leader = cluster.leader().await?;
    damage_table(&cluster, leader).await?;
    let snapshot = reqwest::Client::new().post(format!("{}/api/v1/cluster/snapshot", cluster.url(leader)));
    ensure!(snapshot.send().await.is_err(), "the node made a snapshot of its damaged table");
    stops_with_advice(&mut cluster, leader).await?;

    eventually(async || cluster.remove_node(leader).await).await?;
    cluster.forget_node(leader)?;
    for node in cluster.ids() {
        cluster.client_of(node)?.cluster().snapshot().await?;
    }
    let new = cluster.add_member()?;
    cluster.start_node(new)?;
    cluster.ready(new).await?;
    ensure!(cluster.client_of(new)?.state().versions("key").await?.len() == 4);
    equal_hashes(&cluster.client()?, 3, Duration::from_secs(30)).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_of_a_damaged_state_fails_and_keeps_the_old_file() -> Result<()> {
    let mut cluster = start(1, "snapshot.keep-entries=0").await?;
    damage_table(&cluster, 1).await?;
    let file = cluster.folder().join("orc.backup");
    let intact = fs::read(&file)?;
    let output = back_up(&cluster, 1, "10s").await?;
    ensure!(!output.status.success() && fs::read(&file)? == intact, "{output:?}");
    stops_with_advice(&mut cluster, 1).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_quiet_node_finds_a_flipped_bit_by_itself() -> Result<()> {
    let mut cluster = start(1, "disk.verify-interval=1s").await?;
    damage_table(&cluster, 1).await?;
    stops_with_advice(&mut cluster, 1).await
}
