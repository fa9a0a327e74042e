//! Tests that the jobs of a replica continue their work after a panic.

use std::{
    fs,
    os::unix::fs::FileExt,
    path::Path,
    sync::{Arc, OnceLock},
    time::Duration,
};

use orc_domain::{Command, Expect, Json, NodeId};
use orc_runtime::jobs::Jobs;
use tokio::time::{Instant, sleep};

use super::{Mode, Replica, ReplicaOptions};
use crate::error::Fatal;

/// The options of a node whose jobs panic on request in its data folder.
pub(super) fn options(node: u64, folder: &Path, mode: Mode) -> ReplicaOptions {
    let mut options = ReplicaOptions::new(NodeId(node), folder.to_owned(), mode);
    (options.peer_listen, options.jobs) = (([127, 0, 0, 1], 0).into(), Jobs::with_panics(folder));
    options
}

/// Returns when the job has panicked.
pub(crate) async fn crash(folder: &Path, job: &str) {
    fs::write(folder.join(job), "").unwrap();
    until(async || (!folder.join(job).exists()).then_some(())).await;
}

pub(crate) async fn until<T>(mut probe: impl AsyncFnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + Duration::from_secs(40);
    loop {
        if let Some(found) = probe().await {
            return found;
        }
        assert!(Instant::now() < deadline, "the condition was not met in time");
        sleep(Duration::from_millis(20)).await;
    }
}

async fn write(replica: &Replica) {
    let (key, value) = ("key".parse().unwrap(), Some(Json::from("1")));
    let proposal = Command::SetState { key, value, expect: Expect::Any }.into();
    until(async || replica.propose(&proposal).await.ok()).await;
}

/// Founds a cluster, and restarts its node at a new address. The jobs in `panics` panic at that start.
async fn restarted(folder: &Path, panics: &[&str]) -> Replica {
    let first = Replica::start(options(1, folder, Mode::Bootstrap)).await.unwrap();
    write(&first).await;
    first.reader().flush().await.unwrap();
    first.shutdown().await;
    drop(first);
    panics.iter().for_each(|job| fs::write(folder.join(job), "").unwrap());
    let mut options = options(1, folder, Mode::Restart);
    options.http_addr = "127.0.0.1:1".to_owned();
    // The threads of the first replica release the data folder a little after its shutdown.
    let replica = until(async || Replica::start(options.clone()).await.ok()).await;
    let core = &replica.inner.core;
    until(async || replica.ready().ok().filter(|()| core.members.has_applied(1, &core.me))).await;
    replica
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_catches_up_and_announces_its_address_after_a_panic() {
    let (folder, jobs) = (tempfile::tempdir().unwrap(), ["announce", "catchUp"]);
    let replica = restarted(folder.path(), &jobs).await;
    assert!(jobs.iter().all(|job| !folder.path().join(job).exists()), "both jobs have panicked");
    assert!(replica.inner.core.members.has_applied(1, &replica.inner.core.me));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_follower_learns_of_a_time_jump_after_a_panic() {
    let folders = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let follower = restarted(folders[0].path(), &[]).await;
    crash(folders[0].path(), "clockCorrection").await;
    let join = Mode::Join(vec![follower.peer_address().to_string()]);
    let leader = Replica::start(options(2, folders[1].path(), join)).await.unwrap();
    let later = follower.now() + Duration::from_secs(3_600);
    until(async || {
        if leader.leadership().borrow().is_leader {
            leader.reader().adopt_time(later);
        } else {
            follower.transfer_leadership(Some(NodeId(2))).await.ok()?;
        }
        (follower.now() >= later).then_some(())
    })
    .await;
    assert!(follower.reader().now() < later, "no log entry has carried the time");
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshots_are_made_and_verified_after_a_panic() {
    static IS_DAMAGE: OnceLock<bool> = OnceLock::new();
    let folder = tempfile::tempdir().unwrap();
    let mut options = options(1, folder.path(), Mode::Bootstrap);
    (options.limits.snapshot_every, options.timings.verify_interval) = (10, Duration::from_millis(100));
    options.fatal = Arc::new(|fatal| _ = IS_DAMAGE.set(matches!(fatal, Fatal::Verification(_))));
    let replica = Replica::start(options).await.unwrap();
    crash(folder.path(), "raftSnapshots").await;
    crash(folder.path(), "verification").await;
    for _ in 0..10 {
        write(&replica).await;
    }
    until(async || replica.inner.core.raft.metrics().borrow().snapshot).await;
    let mut files = replica.reader().snapshot_folder().unwrap().read_dir().unwrap().flatten();
    let table = files.find(|file| file.path().extension().is_some_and(|end| end == "sst")).unwrap();
    fs::File::options().write(true).open(table.path()).unwrap().write_all_at(b"damage", 0).unwrap();
    assert!(until(async || IS_DAMAGE.get().copied()).await);
}
