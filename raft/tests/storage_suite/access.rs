//! Access rows and the audit survive a restart, a snapshot and a backup.

use openraft::storage::RaftStateMachine;
use orc_domain::{AccessCommand, AccessMode, Caller, Command, NodeId, Rules, Sealed, TokenHash, TokenId};
use orc_raft::{
    backup::{Backup, restore},
    store::AuditQuery,
};

use crate::{
    node::{Node, create_run, options},
    snapshots::{build, receive},
};

async fn assert_complete(node: &Node) {
    let rows = node.reader.access().clone();
    assert_eq!((rows.settings.mode, rows.tokens.len(), rows.secrets.len()), (AccessMode::On, 1, 1));
    assert!(node.reader.access_is_known());
    let all = AuditQuery { seqs: 0..u64::MAX, newest_first: false, limit: 10, filter: Box::new(|_| true) };
    let records = node.reader.audit(all).await.unwrap().records;
    let done: Vec<_> = records.iter().map(|record| record.event.access().unwrap().fact.what()).collect();
    assert_eq!(done, ["access.set", "invite.create", "secret.set", "run.start"]);
}

#[tokio::test]
async fn every_copy_of_the_state_has_the_access_rows_and_the_audit() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name| folder.path().join(name);
    let mut node = Node::open(&path("first")).await;
    let sealed = Sealed { key_id: "key".into(), bytes: vec![1] };
    let (id, hash, ttl) = (TokenId(*b"0123456789"), TokenHash([1; 32]), std::time::Duration::MAX);
    node.commit(&[
        Command::RaiseRules { to: Rules::V4 },
        AccessCommand::SetMode { mode: AccessMode::On, audit_all: None }.into(),
        AccessCommand::AddInvite { id, hash, ttl }.into(),
        AccessCommand::SetSecret { name: "KEY".into(), sealed, workflows: Vec::new() }.into(),
    ])
    .await;
    node.reader.flush().await.unwrap();
    let changes = node.reader.watch_access();
    node.commit(&[create_run(1).by(Caller::Local(NodeId(1)), None)]).await;
    assert!(!changes.has_changed().unwrap(), "an audited command changes no access row");
    drop(node);
    let mut node = Node::open(&path("first")).await;
    node.catch_up().await;
    assert_complete(&node).await;

    let mut follower = Node::open_as_is(&path("follower"), options(2)).await.unwrap();
    assert!(!follower.reader.access_is_known());
    let snapshot = build(&mut node).await;
    let received = receive(&mut follower, &snapshot).await;
    follower.machine.install_snapshot(&snapshot.meta, received).await.unwrap();
    assert_complete(&follower).await;

    let backup = Backup::make(&node.reader, uuid::Uuid::nil(), 1, 0).await.unwrap();
    restore(&backup.write_into(&path("backups")).await.unwrap(), &path("restored"), 9).unwrap();
    assert_complete(&Node::open_with(&path("restored"), options(9)).await.unwrap()).await;
}
