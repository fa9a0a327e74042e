//! Backs up a follower during writes, and restores a new cluster from the backup.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use orc_domain::{
    Answer, Command, Json, Labels, NodeId, RegisterComponent, Rejection, SessionId, Task, TaskId, TaskStatus,
};
use orc_raft::{
    backup::restore,
    replica::{Mode, Replica},
};

use uuid::Uuid;

use crate::harness::{Cluster, TestNode, create_task, done, eventually, one, set, value};

/// Keeps writing until `stop` is set, and returns the number of acknowledged writes.
fn write_on(replica: Replica, stop: Arc<AtomicBool>) -> tokio::task::JoinHandle<u32> {
    tokio::spawn(async move {
        let mut acknowledged = 0;
        while !stop.load(Ordering::Relaxed) {
            acknowledged += u32::from(one(&replica, set("counter", "1")).await.is_ok());
        }
        acknowledged
    })
}

async fn hash(replica: &Replica) -> u64 {
    eventually("a hash", async || replica.node_status().await.state_hash).await.1
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_backup_is_replicated_to_all_nodes() {
    let old = Cluster::of(3).await;
    let follower = old.places[old.follower().await].node();
    for number in 0..50 {
        done(follower, set(&format!("key.{number}"), "1")).await;
    }
    let stop = Arc::new(AtomicBool::new(false));
    let writing = write_on(old.places[old.leader().await].node().clone(), stop.clone());
    eventually("writes are under way", async || value(follower, "counter").await).await;
    let folder = old.root.path().join("backups");
    let backup = follower.backup().await.unwrap();
    let manifest = backup.manifest().clone();
    let path = backup.write_into(&folder).await.unwrap();
    stop.store(true, Ordering::Relaxed);
    assert!(writing.await.unwrap() > 0);
    assert_eq!((manifest.node_id, manifest.cluster_id), (follower.node().0, follower.cluster()));
    old.agree().await;

    let mut new = Cluster { root: tempfile::tempdir().unwrap(), places: Vec::new(), tune: |_| {} };
    let mut first = TestNode { id: 1, folder: new.root.path().join("node-1"), address: None, replica: None };
    let restored = restore(&path, &first.folder, 1).unwrap();
    // `Mode::Bootstrap` has no effect here, because the folder already contains the restored data.
    first.start(first.options(Mode::Bootstrap)).await;
    new.places.push(first);
    let first = new.places[new.leader().await].node().clone();
    assert_eq!((first.cluster(), first.cluster() == follower.cluster()), (restored.cluster_id, false));
    eventually("the first log entry is applied", async || {
        (first.node_status().await.applied? > manifest.applied().index).then_some(())
    })
    .await;
    let begun = hash(&first).await;
    assert!(first.leadership().borrow().term > manifest.applied().leader_id.term);
    for _ in 0..2 {
        let place = new.grow().await;
        let joined = new.places[place].node().clone();
        eventually("the new node has the whole state", async || {
            let status = joined.node_status().await;
            (status.state_hash?.1 == begun).then_some(())
        })
        .await;
    }
    assert_eq!(hash(&first).await, begun, "elections and new members do not change the state hash");
    assert_eq!(value(&first, "key.49").await.as_deref(), Some("1"));
    done(new.places[2].node(), set("goes.on", "1")).await;
    new.agree().await;
    // Drop this handle, because it would keep the node running after `kill`.
    drop(first);
    let leader = new.leader().await;
    new.places[leader].kill();
    done(new.places[new.leader().await].node(), set("goes.on", "2")).await;
    new.restart(leader).await;
    new.agree().await;
}

const TASK: TaskId = TaskId::Single(Uuid::from_u128(7));

/// Registers and connects the only worker, which is then assigned the task.
async fn connect(replica: &Replica, session: u128) -> Arc<Task> {
    let worker = RegisterComponent {
        id: "worker".parse().expect("a legal name"),
        name: "worker".into(),
        kind: "worker".into(),
        version: "1".into(),
        capabilities: vec!["echo".into()],
        labels: Labels::default(),
        slots: 1,
        ttl: None,
    };
    let id = worker.id.clone();
    done(replica, Command::RegisterComponent(Box::new(worker)).into()).await;
    let session = SessionId(Uuid::from_u128(session));
    let connect = Command::ConnectComponent { component: id, session, node: NodeId(1), held: Vec::new() };
    done(replica, connect.into()).await;
    replica.reader().task(&TASK).expect("the task is live")
}

/// A result for the current attempt of `task`.
fn complete(task: &Task) -> orc_domain::Proposal {
    let token = task.assignment.as_ref().expect("the task was assigned").token;
    Command::CompleteTask { task: TASK, token, output: Json::null() }.into()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fencing_tokens_are_void_after_a_restore() {
    let mut old = Cluster::of(1).await;
    let replica = old.places[0].node().clone();
    done(&replica, create_task(7)).await;
    let before = connect(&replica, 1).await;
    assert_eq!(before.status, TaskStatus::Running);
    let backup = replica.backup().await.unwrap();
    let path = backup.write_into(&old.root.path().join("backups")).await.unwrap();
    drop(replica);
    old.places[0].kill();

    let folder = tempfile::tempdir().unwrap();
    let mut place = TestNode { id: 1, folder: folder.path().join("node-1"), address: None, replica: None };
    restore(&path, &place.folder, 1).unwrap();
    place.start(place.options(Mode::Restart)).await;
    let new = place.node().clone();
    let late = done(&new, complete(&before)).await;
    assert!(matches!(late.result, Err(Rejection::StaleAttempt { .. })), "{late:?}");
    let waiting = new.reader().task(&TASK).expect("the task is live");
    assert_eq!(waiting.status, TaskStatus::Queued, "the task waits for another attempt");

    let again = connect(&new, 2).await;
    let token = |task: &Task| task.assignment.as_ref().expect("the task was assigned").token;
    assert!(
        token(&again).0 > token(&before).0 + (1 << 32),
        "new tokens are far above those of the old cluster"
    );
    let late = done(&new, complete(&before)).await;
    assert!(matches!(late.result, Err(Rejection::StaleAttempt { .. })), "{late:?}");
    assert_eq!(done(&new, complete(&again)).await.result, Ok(Answer::Done));
}
