//! Builds snapshots on one node and installs them on another. Old and damaged snapshots must be rejected.

use std::{
    fs,
    path::Path,
    sync::{Arc, mpsc},
    time::Duration,
};

use openraft::{
    RaftSnapshotBuilder,
    storage::{RaftLogStorage, RaftStateMachine},
};
use orc_domain::State;
use orc_raft::{
    error::{Chain, SnapshotError},
    store::{EventsError, MANIFEST, verify_snapshot},
    types::{LogId, Snapshot, SnapshotFolder},
};
use parking_lot::Mutex;

use crate::node::{Node, options, place, set, task_id};

pub async fn build(node: &mut Node) -> Snapshot {
    node.machine.get_snapshot_builder().await.build_snapshot().await.unwrap()
}

fn copy(from: &Path, to: &Path) {
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
    }
}

pub async fn receive(node: &mut Node, snapshot: &Snapshot) -> Box<SnapshotFolder> {
    let folder = node.machine.begin_receiving_snapshot().await.unwrap();
    copy(&snapshot.snapshot.path, &folder.path);
    folder
}

fn rows(state: &State) -> String {
    let keys = state.keys.iter().collect::<Vec<_>>();
    format!(
        "{:?} {:?} {:?} {keys:?}",
        state.meta,
        state.tasks.iter().collect::<Vec<_>>(),
        state.components.iter().collect::<Vec<_>>()
    )
}

#[tokio::test]
async fn an_installed_snapshot_is_the_same_state() {
    let folders = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let mut leader = Node::open(folders[0].path()).await;
    leader.add_history(0, 6).await;
    let snapshot = build(&mut leader).await;
    let expected = leader.reader.state_hash().await.unwrap();

    let mut follower = Node::open(folders[1].path()).await;
    follower.commit(&[set("a.other", 1)]).await;
    let mut effects = follower.reader.effects();
    let mut events = follower.reader.events();
    let folder = receive(&mut follower, &snapshot).await;
    let received = folder.path.clone();
    assert_eq!(verify_snapshot(&received).unwrap().meta(), snapshot.meta);
    follower.machine.install_snapshot(&snapshot.meta, folder).await.unwrap();

    assert_eq!(follower.reader.state_hash().await.unwrap(), expected);
    assert_eq!(follower.reader.inspect(rows).await.unwrap(), leader.reader.inspect(rows).await.unwrap());
    assert_eq!(
        follower.machine.applied_state().await.unwrap(),
        leader.machine.applied_state().await.unwrap()
    );
    assert_eq!(follower.machine.get_current_snapshot().await.unwrap().unwrap().meta, snapshot.meta);
    assert_eq!(follower.reader.durable_applied(), snapshot.meta.last_log_id);
    assert!(effects.recv().await.unwrap().is_empty(), "the effects before the snapshot were missed");
    assert!(events.recv().await.unwrap().is_empty());
    assert!(!received.exists() && !folders[1].path().join("group-0/state-0").exists());
    let mut history = Vec::new();
    for node in [&leader, &follower] {
        history.push(node.reader.events_since(0, 10_000, |_| true).await.unwrap().events);
    }
    assert_eq!(history[0], history[1]);
    let key = "a.key".parse().unwrap();
    assert_eq!(follower.reader.key(&key), leader.reader.key(&key));
    assert_eq!(follower.reader.key(&"a.other".parse().unwrap()), None);

    // Purge the log, as openraft does after installing a snapshot. The state must be the same after a
    // restart.
    let last = snapshot.meta.last_log_id.unwrap();
    follower.log.purge(last).await.unwrap();
    drop(follower);
    let mut follower = Node::open(folders[1].path()).await;
    assert_eq!(follower.reader.state_hash().await.unwrap(), expected);
    for node in [&mut leader, &mut follower] {
        node.add_history(6, 3).await;
    }
    assert_eq!(follower.reader.state_hash().await.unwrap(), leader.reader.state_hash().await.unwrap());
}

#[tokio::test]
async fn reads_during_a_snapshot_installation_are_not_newer_than_reported() {
    let folders = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let mut few_events = options(1);
    few_events.event_retention.count = 100;
    let mut leader = Node::open_with(folders[0].path(), few_events).await.unwrap();
    let mut follower = Node::open(folders[1].path()).await;
    follower.add_history(0, 1).await;
    follower.reader.sync().await.unwrap();
    drop(follower);
    for round in 0..40 {
        leader.add_history(round, 1).await;
        leader.reader.flush().await.unwrap();
    }
    let snapshot = build(&mut leader).await;
    let index = snapshot.meta.last_log_id.unwrap().index;

    let mut follower = Node::open(folders[1].path()).await;
    let folder = receive(&mut follower, &snapshot).await;
    let reader = follower.reader.clone();
    let (go_on, held) = mpsc::sync_channel(1);
    // Block the apply thread. The snapshot's database is then installed, but its rows cannot reach memory
    // yet.
    let busy = tokio::spawn({
        let reader = reader.clone();
        async move { reader.inspect(move |_| held.recv().is_ok()).await }
    });
    let installed = tokio::spawn(async move {
        follower.machine.install_snapshot(&snapshot.meta, folder).await.unwrap();
        follower
    });
    let ended = async {
        while reader.find_task(task_id(40)).await.unwrap().is_none() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), ended).await.expect("the database is there");
    assert!(reader.applied().borrow().unwrap().index < index, "the snapshot is not applied yet");
    assert_eq!(reader.newest(), index);
    let gone = reader.events_since(0, 10, |_| true).await;
    assert!(matches!(gone, Err(EventsError::Compacted { .. })), "not the end: {gone:?}");
    go_on.send(()).unwrap();
    assert!(busy.await.unwrap().unwrap());
    assert_eq!(installed.await.unwrap().reader.newest(), index);
}

#[tokio::test]
async fn a_crash_between_installing_and_purging_is_survived() {
    let folders = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let mut leader = Node::open(folders[0].path()).await;
    leader.add_history(0, 3).await;
    let snapshot = build(&mut leader).await;
    let last = snapshot.meta.last_log_id.unwrap();
    let mut follower = Node::open(folders[1].path()).await;
    // Purge the log before the snapshot is installed, as openraft does.
    follower.log.purge(last).await.unwrap();
    let folder = receive(&mut follower, &snapshot).await;
    follower.machine.install_snapshot(&snapshot.meta, folder).await.unwrap();
    drop(follower);
    let mut follower = Node::open(folders[1].path()).await;
    assert_eq!(follower.log.get_log_state().await.unwrap().last_purged_log_id, Some(last));
    assert_eq!(follower.reader.state_hash().await.unwrap(), leader.reader.state_hash().await.unwrap());
}

#[tokio::test]
async fn a_snapshot_not_installed_before_a_crash_is_deleted() {
    let folders = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let mut leader = Node::open(folders[0].path()).await;
    leader.add_history(0, 3).await;
    let snapshot = build(&mut leader).await;
    let follower = Node::open(folders[1].path()).await;
    drop(follower);
    // Simulate a crash after the received snapshot got its final name, but before it became the current
    // state.
    let kept = folders[1].path().join("group-0/snapshots").join(&snapshot.meta.snapshot_id);
    fs::create_dir(&kept).unwrap();
    copy(&snapshot.snapshot.path, &kept);
    let mut follower = Node::open(folders[1].path()).await;
    assert_eq!(follower.machine.get_current_snapshot().await.unwrap().map(|found| found.meta), None);
    assert!(!kept.exists());
}

#[tokio::test]
async fn entries_after_a_snapshot_replace_older_ones() {
    let folder = tempfile::tempdir().unwrap();
    let follower = Node::open(folder.path()).await;
    check_entry_after_snapshot(follower, folder.path()).await;
}

#[tokio::test]
async fn a_node_that_joined_by_snapshot_can_restart() {
    let folder = tempfile::tempdir().unwrap();
    let joined = Node::open_as_is(folder.path(), options(1)).await.unwrap();
    check_entry_after_snapshot(joined, folder.path()).await;
}

/// Installs a snapshot and concurrently appends the next log entry. Then reopens the node.
async fn check_entry_after_snapshot(mut follower: Node, data: &std::path::Path) {
    let folder = tempfile::tempdir().unwrap();
    let mut leader = Node::open(folder.path()).await;
    leader.add_history(0, 3).await;
    let snapshot = build(&mut leader).await;
    let last = snapshot.meta.last_log_id.unwrap();
    follower.log.purge(last).await.unwrap();
    let next = crate::node::entry(last.index + 1, &[set("a.key", 5)]);
    let mut log = follower.log.clone();
    let appended = tokio::spawn({
        let next = next.clone();
        async move { openraft::storage::RaftLogStorageExt::blocking_append(&mut log, [next]).await }
    });
    let folder = receive(&mut follower, &snapshot).await;
    follower.machine.install_snapshot(&snapshot.meta, folder).await.unwrap();
    appended.await.unwrap().unwrap();
    drop(follower);
    let mut follower = Node::open(data).await;
    let state = follower.log.get_log_state().await.unwrap();
    assert_eq!((state.last_purged_log_id, state.last_log_id), (Some(last), Some(next.log_id)));
}

#[tokio::test]
async fn old_and_damaged_snapshots_are_refused() {
    let folders = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let fatal_errors = Arc::new(Mutex::new(Vec::new()));
    let mut recording_options = options(1);
    let recorder = fatal_errors.clone();
    recording_options.fatal = Arc::new(move |fatal| recorder.lock().push(Chain(fatal).to_string()));
    let mut leader = Node::open(folders[0].path()).await;
    leader.add_history(0, 3).await;
    let snapshot = build(&mut leader).await;
    let mut follower = Node::open_with(folders[1].path(), recording_options).await.unwrap();

    let folder = receive(&mut follower, &snapshot).await;
    let table = fs::read_dir(&folder.path).unwrap().map(|entry| entry.unwrap().path());
    let table = table.into_iter().find(|path| path.extension().is_some_and(|end| end == "sst")).unwrap();
    let mut bytes = fs::read(&table).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(&table, bytes).unwrap();
    assert!(matches!(verify_snapshot(&folder.path), Err(SnapshotError::Mismatch { .. })));
    fs::remove_file(table).unwrap();
    assert!(matches!(verify_snapshot(&folder.path), Err(SnapshotError::Mismatch { .. })));
    let folder = receive(&mut follower, &snapshot).await;
    fs::write(folder.path.join("extra"), "x").unwrap();
    assert!(matches!(verify_snapshot(&folder.path), Err(SnapshotError::Mismatch { .. })));
    fs::write(folder.path.join(MANIFEST), "x").unwrap();
    assert!(matches!(verify_snapshot(&folder.path), Err(SnapshotError::Corrupt(_))));

    let index = |id: Option<LogId>| id.unwrap().index;
    follower.add_history(0, 8).await;
    assert!(index(*follower.reader.applied().borrow()) > index(snapshot.meta.last_log_id));
    let expected = follower.reader.state_hash().await.unwrap();
    let folder = receive(&mut follower, &snapshot).await;
    follower.machine.install_snapshot(&snapshot.meta, folder).await.unwrap_err();
    assert!(fatal_errors.lock()[0].contains("does not follow"), "{:?}", fatal_errors.lock());
    assert_eq!(follower.reader.state_hash().await.unwrap(), expected);
}

#[tokio::test]
async fn the_two_newest_snapshots_are_kept() {
    let folder = tempfile::tempdir().unwrap();
    let mut node = Node::open(folder.path()).await;
    let mut metas = Vec::new();
    for round in 0..4 {
        node.add_history(round, 1).await;
        metas.push(build(&mut node).await.meta);
    }
    let kept = fs::read_dir(folder.path().join("group-0/snapshots")).unwrap();
    let mut kept: Vec<_> = kept.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    kept.sort();
    assert_eq!(kept, [metas[2].snapshot_id.clone(), metas[3].snapshot_id.clone()]);
    node.log.purge(place(3)).await.unwrap();
    drop(node);
    let mut node = Node::open(folder.path()).await;
    assert_eq!(node.machine.get_current_snapshot().await.unwrap().unwrap().meta, metas[3]);
}

#[tokio::test]
async fn a_snapshot_does_not_read_unchanged_tables_again() {
    let folder = tempfile::tempdir().unwrap();
    let mut node = Node::open(folder.path()).await;
    node.add_history(0, 3).await;
    let first = build(&mut node).await.snapshot.path;
    let table = verify_snapshot(&first).unwrap().files.into_iter().find(|file| file.name.ends_with(".sst"));
    let table = first.join(table.unwrap().name);
    node.add_history(3, 1).await;
    node.reader.flush().await.unwrap();
    // Overwrite the table file with zeros. If the next snapshot rereads the file, it will record a wrong
    // checksum.
    let content = fs::read(&table).unwrap();
    fs::write(&table, vec![0; content.len()]).unwrap();
    let second = build(&mut node).await.snapshot.path;
    assert!(verify_snapshot(&second).is_err(), "the snapshots share the table");
    fs::write(&table, content).unwrap();
    verify_snapshot(&second).unwrap();
}
