//! `orc cluster backup --files` saves the state, artifacts and logs over the network.

use std::{
    fs::{self, File},
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use orc_tests::{Process, until};
use serde_json::Value;

use super::{Pods, fail, succeed};

const BACKUP: [&str; 5] = ["cluster", "backup", "backups", "--files", "--keep=2"];

/// Makes a complete backup, and returns its folder and its description.
fn back_up(pods: &Pods) -> Result<(PathBuf, Value)> {
    let made = pods.json(&BACKUP)?;
    ensure!(made["complete"] == true, "{made}");
    Ok((pods.path(made["folder"].as_str().context("a folder")?), made))
}

fn backups(pods: &Pods) -> Result<Vec<String>> {
    let names =
        fs::read_dir(pods.path("backups"))?.flatten().map(|entry| entry.file_name().display().to_string());
    let mut names: Vec<String> = names.filter(|name| name != ".orc-lock").collect();
    names.sort();
    Ok(names)
}

fn copy_in(folder: &Path, artifact: &str) -> PathBuf {
    folder.join("artifacts").join(artifact)
}

fn flip_a_bit(file: &Path) -> Result<()> {
    let mut bytes = fs::read(file)?;
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    Ok(fs::write(file, bytes)?)
}

fn download(pods: &Pods, run: &str, folder: &str) -> Result<Vec<u8>> {
    succeed(pods.command(&["runs", "artifacts", run, "dist", "--download", folder])?)?;
    Ok(fs::read(pods.path(folder).join("app"))?)
}

fn restore(pods: &Pods, from: &str, flags: &[&str]) -> Result<Command> {
    pods.offline(&[&["cluster", "restore", from, "--data-dir=data-0"], flags].concat())
}

#[tokio::test(flavor = "multi_thread")]
async fn state_artifacts_and_logs_return_after_the_loss_of_all_volumes() -> Result<()> {
    let mut pods = Pods::new("full-backup", 3).await?;
    pods.start_all(3).await?;
    let worker = pods.start_worker(&[])?;
    let (run, artifact) = pods.build()?;
    drop(worker);
    let app = download(&pods, &run, "before")?;
    pods.json(&["state", "set", "kept", "1"])?;
    until("a backup has the bundle of the logs", async || Ok(back_up(&pods)?.1["files"].as_u64() >= Some(2)))
        .await?;

    // A node that is down has copies, but none that is the only one.
    pods.kill(2);
    let (second, third) = (back_up(&pods)?.0, back_up(&pods)?.0);
    let inode = |folder| copy_in(folder, &artifact).metadata().map(|found| found.ino());
    ensure!(inode(&second)? == inode(&third)? && third.metadata()?.mode() & 0o777 == 0o700);
    ensure!(backups(&pods)?.len() == 2, "{:?}", backups(&pods));

    (0..3).try_for_each(|pod| pods.lose_volume(pod))?;
    (1..3).try_for_each(|pod| pods.start(pod, 3))?;
    let restored: Value = serde_json::from_str(&succeed(restore(&pods, "backups", &["-o", "json"])?)?)?;
    ensure!(
        restored["artifactsNotIncluded"] == 0 && restored["artifactsRestored"].as_u64() >= Some(2),
        "{restored}"
    );
    fail(restore(&pods, "backups", &[])?, 2, "is not empty")?;
    pods.start(0, 3)?;
    pods.ready(0..3).await?;
    pods.check_voters(0..3)?;
    until("two copies of each file", async || {
        Ok((1..3).any(|pod| copy_in(&pods.data(pod), &artifact).exists())
            && pods.json(&["cluster", "status"])?["artifacts"]["degraded"] == 0)
    })
    .await?;
    ensure!(pods.json(&["state", "get", "kept"])?["value"] == 1 && download(&pods, &run, "after")? == app);
    ensure!(succeed(pods.command(&["logs", &run])?)?.contains("built the app"));

    // The new cluster's backups do not displace those of the lost one.
    (0..3).try_for_each(|_| back_up(&pods).map(drop))?;
    ensure!(second.exists() && third.exists() && backups(&pods)?.len() == 4);
    fail(restore(&pods, "backups", &[])?, 2, "several clusters")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_that_lacks_a_file_says_so_and_displaces_no_complete_one() -> Result<()> {
    let mut pods = Pods::new("incomplete-backup", 3).await?;
    pods.start_all(1).await?;
    let (complete, _) = back_up(&pods)?;
    let worker = pods.start_worker(&[])?;
    let (_, artifact) = pods.build()?;
    drop(worker);
    // Only the first node has copies, and it is down.
    (1..3).try_for_each(|pod| pods.start_with(pod, 3, &["--set=artifacts.bytes-per-node=0"]))?;
    pods.ready(1..3).await?;
    pods.kill(0);
    fail(
        pods.command(&["cluster", "backup", "backups", "--files", "--keep=1"])?,
        1,
        "the backup is incomplete",
    )?;
    let names = backups(&pods)?;
    ensure!(complete.exists() && names.len() == 2 && names[1].ends_with(".incomplete"), "{names:?}");
    let incomplete = format!("backups/{}", names[1]);
    let manifest: Value = serde_json::from_slice(&fs::read(pods.path(&incomplete).join("manifest.json"))?)?;
    ensure!(
        manifest["complete"] == false && manifest["missing"].to_string().contains(&artifact),
        "{manifest}"
    );

    pods.lose_volume(0)?;
    fail(restore(&pods, &incomplete, &[])?, 74, "--allow-missing")?;
    ensure!(!pods.data(0).exists());
    let restored: Value =
        serde_json::from_str(&succeed(restore(&pods, &incomplete, &["--allow-missing", "-ojson"])?)?)?;
    ensure!(restored["artifactsNotIncluded"].as_u64() >= Some(1), "{restored}");
    pods.lose_volume(0)?;
    fail(restore(&pods, "backups", &[])?, 2, &incomplete)?;

    // Once the cluster knows the loss, its backups are as complete as the cluster.
    succeed(pods.command(&["cluster", "remove", "node-1", "--force", "--yes"])?)?;
    until("the loss is known", async || {
        Ok(pods.json(&["cluster", "status"])?["artifacts"]["lost"].as_u64() >= Some(1))
    })
    .await?;
    let (_, made) = orc_tests::eventually(async || back_up(&pods)).await?;
    ensure!(made["lost"].to_string().contains(&artifact) && !pods.path(&incomplete).exists(), "{made}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_copy_is_neither_restored_nor_passed_on_to_the_next_backup() -> Result<()> {
    let mut pods = Pods::new("damaged-backup", 1).await?;
    pods.start_all(1).await?;
    let _worker = pods.start_worker(&[])?;
    let (_, artifact) = pods.build()?;
    let (first, _) = back_up(&pods)?;
    flip_a_bit(&copy_in(&first, &artifact))?;
    let mut command = pods.offline(&["cluster", "restore", "--data-dir=new"])?;
    command.arg(&first);
    fail(command, 74, "a damaged block")?;
    let (second, _) = back_up(&pods)?;
    let (intact, stored) = (fs::read(copy_in(&second, &artifact))?, copy_in(&pods.data(0), &artifact));
    ensure!(intact == fs::read(&stored)?);

    // The node breaks off at its own damaged block.
    flip_a_bit(&stored)?;
    fail(pods.command(&["cluster", "backup", "elsewhere", "--files"])?, 1, "the artifact `dist`")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_outlasts_a_kill_and_the_deletion_of_a_file_that_its_state_lists() -> Result<()> {
    let mut pods = Pods::new("busy-backup", 1).await?;
    pods.start_all(1).await?;
    let _worker = pods.start_worker(&[])?;
    let (run, artifact) = pods.build()?;
    // The command stops at this pipe, after it has saved the state, until the test opens the other end.
    let (unfinished, state) =
        (pods.path("backups/orc-unfinished"), pods.path("backups/orc-unfinished/state.backup"));
    let pipe = copy_in(&unfinished, &artifact);
    fs::create_dir_all(unfinished.join("artifacts"))?;
    ensure!(Command::new("mkfifo").arg(&pipe).status()?.success());
    let start = async || {
        let process = Process::run(pods.folder.path(), "backup", &mut pods.command(&BACKUP)?)?;
        until("the state is saved", async || Ok(state.exists())).await.map(|()| process)
    };
    let killed = start().await?;
    fail(pods.command(&BACKUP)?, 6, "another backup is writing")?;
    drop(killed);
    fail(pods.offline(&["cluster", "restore", "backups", "--data-dir=new"])?, 2, "no complete backup")?;

    fs::remove_file(&state)?;
    let mut backup = start().await?;
    succeed(pods.command(&["runs", "delete", &run, "--yes"])?)?;
    until("the file is deleted", async || Ok(!copy_in(&pods.data(0), &artifact).exists())).await?;
    drop(File::options().write(true).open(&pipe)?);
    ensure!(backup.ended(Duration::from_secs(60)).await?.success(), "{}", backup.output());
    ensure!(backups(&pods)?.len() == 1);
    succeed(pods.offline(&["cluster", "restore", "backups", "--data-dir=new"])?).map(drop)
}
