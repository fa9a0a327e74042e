//! Tests that a node logs the peer's address and the cause of the delay while it waits for a peer.

use std::sync::Arc;

use orc_raft::replica::{Mode, Replica};
use tokio::net::TcpSocket;

use super::harness::{Cluster, TestNode, eventually};

/// All nodes run on one thread, so a thread-local `tracing` subscriber captures all their logs.
#[tokio::test]
async fn unreachable_addresses_are_logged() {
    let cluster = Cluster::of(1).await;
    let log = tempfile::NamedTempFile::new().unwrap();
    let subscriber = tracing_subscriber::fmt().with_env_filter("orc_raft=warn");
    let _guard =
        tracing::subscriber::set_default(subscriber.with_writer(Arc::new(log.reopen().unwrap())).finish());
    let closed = TcpSocket::new_v4().unwrap();
    closed.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let address = closed.local_addr().unwrap().to_string();
    let place = |id: u64| TestNode {
        id,
        folder: cluster.root.path().join(id.to_string()),
        address: None,
        replica: None,
    };

    let mut options = place(2).options(Mode::Join(cluster.addresses()));
    options.peer_advertise = Some(address.clone());
    let _admitted = Replica::start(options).await.unwrap();
    tokio::spawn(Replica::start(place(3).options(Mode::Join(vec![address.clone()]))));
    for warning in ["cannot join yet", "an admitted node cannot be reached", "no leader reaches this node"] {
        eventually(warning, async || {
            let text = std::fs::read_to_string(log.path()).ok()?;
            text.lines().any(|line| line.contains(warning) && line.contains(&address)).then_some(())
        })
        .await;
    }
}
