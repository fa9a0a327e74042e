//! Tests replicas that have a cluster key.

use std::{sync::LazyLock, time::Duration};

use orc_domain::{AccessCommand, AccessMode, Command, NodeId, Rules};
use orc_raft::{
    membership::MembershipError,
    replica::{KeyRequest, ReplicaOptions},
    transport::{
        InvitationError,
        message::{Bulk, Joiner},
    },
    types::Member,
};
use orc_runtime::tls::{ClusterKey, KEY_FILE, KeySource, Trust};

use crate::harness::{Cluster, done, eventually, set};

fn with_key(options: &mut ReplicaOptions) {
    static KEY: LazyLock<ClusterKey> = LazyLock::new(ClusterKey::generate);
    let path = options.data_dir.join(KEY_FILE);
    std::fs::create_dir_all(&options.data_dir).expect("a folder");
    KEY.write(&path).expect("the key is written");
    options.trust = Some(Trust::open(path, KeySource::DataFolder).expect("a key"));
    options.limits.entries_retained = 0;
}

#[tokio::test(flavor = "multi_thread")]
async fn links_change_to_tls_as_nodes_restart_with_a_key() {
    let mut cluster = Cluster::of(3).await;
    cluster.tune = with_key;
    for place in 0..3 {
        cluster.places[place].node().shutdown().await;
        cluster.places[place].kill();
        cluster.restart(place).await;
        done(cluster.places[place].node(), set("a", "1")).await;
        cluster.agree().await;
    }
    eventually("all links use TLS", async || {
        cluster.running().all(|node| node.links().plain == 0 && node.links().tls > 0).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshots_and_bulk_requests_use_tls() {
    let mut cluster = Cluster::tuned(1, with_key).await;
    let first = cluster.places[0].node().clone();
    done(&first, set("a", "1")).await;
    first.trigger_snapshot().await;
    eventually("a snapshot exists", async || first.node_status().await.snapshot).await;
    cluster.grow().await;
    cluster.agree().await;
    let second = cluster.places[1].node();
    eventually("the snapshot has arrived", async || second.node_status().await.snapshot).await;
    second.set_bulk_handler(std::sync::Arc::new(|bulk| Box::pin(async { bulk })));
    let request = Bulk { head: "head".into(), data: vec![1; 1 << 20].into() };
    assert!(first.bulk(second.node(), request, Duration::from_secs(20)).await.is_some());
    assert_eq!(first.links().plain, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_that_is_opened_right_after_its_founding_admits_plain_peers() {
    let mut cluster = Cluster::tuned(1, |options| {
        with_key(options);
        options.founds_with_access = true;
    })
    .await;
    let marker = cluster.places[0].folder.join("tls-required");
    eventually("TLS is required", async || marker.exists().then_some(())).await;
    let founder = cluster.places[cluster.leader().await].node();
    done(founder, Command::RaiseRules { to: Rules::V4 }.into()).await;
    // Both changes share a log entry, so no reader sees that access was on.
    let set_mode = |mode| Command::from(AccessCommand::SetMode { mode, audit_all: None }).into();
    for outcome in founder.submit([AccessMode::On, AccessMode::Open].map(set_mode).into()).await {
        outcome.unwrap().result.unwrap();
    }
    eventually("TLS is no longer required", async || (!marker.exists()).then_some(())).await;
    cluster.tune = |_| {};
    cluster.grow().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_node_joins_during_a_rotation() {
    let cluster = Cluster::tuned(1, with_key).await;
    let node = cluster.places[cluster.leader().await].node();
    node.key_call(node.node(), KeyRequest::Advance(node.trust().unwrap().key().state())).await.unwrap();
    let joiner = Joiner { node: 2, member: Member::default() };
    assert_eq!(node.add(joiner).await, Err(MembershipError::Rotating));
    assert_eq!(node.check_invitee(NodeId(2)).await, Err(InvitationError::Rotating));
}
