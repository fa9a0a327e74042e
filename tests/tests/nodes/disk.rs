//! Tests a node whose disk fills up. The node must reject new work, then exit cleanly, and recover once there
//! is space again.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use orc_client::{Client, Workflow};
use orc_tests::{Cluster, Options, until};
use serde_json::json;
use tokio::time::{Instant, sleep};

const MIB: u64 = 1 << 20;

/// A small file system in memory, which is unmounted on drop.
struct SmallDisk(PathBuf);

impl SmallDisk {
    fn new(folder: PathBuf, mebibytes: u64) -> Result<Self> {
        fs::create_dir(&folder)?;
        let mounted = Command::new("mount")
            .args(["-t", "tmpfs", "-o", &format!("size={mebibytes}m"), "orc-test"])
            .arg(&folder)
            .status()?;
        ensure!(mounted.success(), "a tmpfs cannot be mounted");
        Ok(SmallDisk(folder))
    }

    /// Fills the disk so that exactly this much space is left.
    fn leave(&self, mebibytes: u64) -> Result<()> {
        let filler = self.0.join("filler");
        let _ = fs::remove_file(&filler);
        File::create(&filler)?;
        let taken = free(&self.0)?.saturating_sub(mebibytes).to_string();
        let filled = Command::new("fallocate").args(["-l", &format!("{taken}MiB")]).arg(&filler).status()?;
        ensure!(filled.success(), "{taken} MiB cannot be taken");
        Ok(())
    }

    fn clear(&self) -> Result<()> {
        Ok(fs::remove_file(self.0.join("filler"))?)
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // The node may still be running. The lazy unmount completes once the node has exited.
        let _ = Command::new("umount").arg("-l").arg(&self.0).status();
    }
}

/// The free space in MiB.
fn free(folder: &Path) -> Result<u64> {
    let found = Command::new("df").args(["--output=avail", "-B1"]).arg(folder).output()?;
    let text = String::from_utf8(found.stdout)?;
    let bytes: u64 = text.lines().nth(1).context("df prints the free space")?.trim().parse()?;
    Ok(bytes / MIB)
}

/// Waits until a state write has the expected result: success if `code` is `None`, and otherwise a rejection
/// with that code.
async fn until_write_returns(client: &Client, code: Option<&str>) -> Result<()> {
    let deadline = Instant::now() + Duration::from_secs(20);
    loop {
        let written = client.state().set("disk", 1).await;
        let refused =
            written.as_ref().err().and_then(|error| error.problem()).map(|problem| problem.code.clone());
        if refused.as_deref() == code && (code.is_some() || written.is_ok()) {
            return Ok(());
        }
        ensure!(Instant::now() < deadline, "the node never answers {code:?}: {written:?}");
        sleep(Duration::from_millis(50)).await;
    }
}

/// Root in a container may lack this privilege.
fn can_mount() -> bool {
    let probe = Command::new("unshare").args(["--mount", "true"]).output();
    orc_tests::needs::met(probe.is_ok_and(|output| output.status.success()), "root, to mount a small disk")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_a_full_disk_rejects_work_then_exits_and_recovers() -> Result<()> {
    if !can_mount() {
        return Ok(());
    }
    let limits = ["--set=disk.low-percent=50", "--set=disk.full-percent=20"].map(str::to_owned).to_vec();
    let mut cluster = Cluster::launch("disk", 0, Options { arguments: limits, ..Options::default() })?;
    let id = cluster.add_member()?;
    let disk = SmallDisk::new(cluster.data(id), 400)?;
    cluster.start_node(id)?;
    cluster.ready(id).await?;
    let client = Client::builder().nodes([cluster.url(id)]).without_retries().build()?;
    cluster.start_worker("w-1", 4)?;
    let gate = cluster.folder().join("gate");
    let script = format!("while [ ! -e {} ]; do sleep 0.02; done", gate.display());
    let definition = json!({"name": "waits", "steps": [{"name": "waits", "run": script}]});
    let run = client.runs().start(Workflow::definition(definition)).send().await?;
    until("an assignment", async || Ok(run.get().await?.steps[0].component.is_some())).await?;
    client.state().set("disk", 1).await?;

    disk.leave(150)?;
    until_write_returns(&client, Some("INSUFFICIENT_STORAGE")).await?;
    let again = client
        .runs()
        .start(Workflow::definition(json!({"name": "more", "steps": [{"name": "it", "delay": "1ms"}]})));
    let refused = again
        .send()
        .await
        .err()
        .and_then(|error| error.problem().cloned())
        .context("the request is rejected")?;
    ensure!((refused.status, refused.executed) == (507, Some(false)), "{refused:?}");
    ensure!(cluster.is_ready(id).await, "a load balancer would hide the node, and with it the deletions");
    // Work in progress can still complete, and data can still be deleted.
    fs::write(&gate, "")?;
    ensure!(run.wait().timeout(Duration::from_secs(30)).await.is_ok(), "the run completes");
    client.state().delete("disk", None).await?;
    let status = client.status().await?;
    let unwell = status.health.unhealthy_components;
    ensure!(unwell.is_empty() || unwell == ["diskSpace"], "{unwell:?}");

    disk.leave(60)?;
    let ended = cluster.process(id)?.ended(Duration::from_secs(30)).await?;
    let output = cluster.process(id)?.output();
    ensure!(ended.code() == Some(74) && output.contains("make room"), "{ended}\n{output}");
    cluster.start_node(id)?;
    let ended = cluster.process(id)?.ended(Duration::from_secs(30)).await?;
    ensure!(ended.code() == Some(74), "the node does not start on a full disk: {ended}");

    disk.clear()?;
    cluster.start_node(id)?;
    cluster.ready(id).await?;
    until_write_returns(&client, None).await?;
    ensure!(run.get().await?.status.is_terminal(), "the run has ended");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_is_not_ready_yet_stops_before_its_disk_is_full() -> Result<()> {
    if !can_mount() {
        return Ok(());
    }
    let limits = ["--set=disk.low-percent=20", "--set=disk.full-percent=20"].map(str::to_owned).to_vec();
    let mut cluster = Cluster::launch("unready", 0, Options { arguments: limits, ..Options::default() })?;
    let mut disks = Vec::new();
    for _ in 0..2 {
        let id = cluster.add_member()?;
        disks.push(SmallDisk::new(cluster.data(id), 400)?);
        cluster.start_node(id)?;
        cluster.ready(id).await?;
    }
    cluster.voters(2).await?;
    cluster.kill_node(2)?;
    cluster.kill_node(1)?;
    // Node 1 cannot become ready while node 2 is down, so wait for its startup message instead.
    cluster.start_node(1)?;
    until("the node starts", async || Ok(cluster.output(1)?.matches(", peers ").count() >= 2)).await?;

    disks[0].leave(60)?;
    let ended = cluster.process(1)?.ended(Duration::from_secs(30)).await?;
    let output = cluster.process(1)?.output();
    ensure!(ended.code() == Some(74) && output.contains("has no room to go on"), "{ended}\n{output}");
    Ok(())
}
