//! Tests with a leader that reaches its followers, but accepts no connection from them.

use orc_raft::{
    replica::{Mode, NotReady, Replica, TransferError},
    status::Role,
};
use tokio::{
    net::{TcpListener, TcpStream},
    task::JoinSet,
};

use super::harness::{Cluster, done, eventually, set};

/// Makes the last node the leader, behind a proxy. Dropping the proxy closes the leader's port for its peers.
async fn lead_behind_proxy(cluster: &mut Cluster) -> (Replica, JoinSet<()>) {
    let place = cluster.places.last_mut().expect("a node");
    place.kill();
    place.address = None;
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let mut options = place.options(Mode::Restart);
    options.peer_advertise = Some(listener.local_addr().expect("an address").to_string());
    place.start(options).await;
    let (leader, own, mut proxy) =
        (place.node().clone(), place.address.expect("the node runs"), JoinSet::new());
    proxy.spawn(async move {
        let mut connections = JoinSet::new();
        while let Ok((mut near, _)) = listener.accept().await {
            let Ok(mut far) = TcpStream::connect(own).await else { continue };
            connections.spawn(async move { tokio::io::copy_bidirectional(&mut near, &mut far).await });
        }
    });
    eventually("the node behind the proxy leads", async || {
        let led = leader.transfer_leadership(Some(leader.node())).await;
        matches!(led, Ok(_) | Err(TransferError::LeadsAlready { .. })).then_some(())
    })
    .await;
    for node in cluster.running() {
        eventually("every node reaches the others", async || {
            node.read_barrier().await.ok()?;
            node.status().await.nodes.iter().all(|node| node.role != Role::Down).then_some(())
        })
        .await;
    }
    (leader, proxy)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_that_cannot_call_its_leader_is_not_ready() {
    let mut cluster = Cluster::of(2).await;
    let (leader, proxy) = lead_behind_proxy(&mut cluster).await;
    let follower = cluster.places[0].node();
    drop(proxy);
    eventually("the follower notices", async || {
        (follower.ready() == Err(NotReady::Blocked) && *follower.isolation().borrow()).then_some(())
    })
    .await;
    // The follower could not win an election, so the leader stays.
    done(&leader, set("still", "1")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_no_majority_can_call_hands_over() {
    let mut cluster = Cluster::of(3).await;
    let (old, proxy) = lead_behind_proxy(&mut cluster).await;
    drop(proxy);
    eventually("the others have their own leader, and the old one is isolated", async || {
        let has_moved =
            |node: &Replica| node.ready().is_ok() && node.leadership().borrow().leader != Some(old.node());
        (cluster.running().take(2).all(has_moved) && *old.isolation().borrow()).then_some(())
    })
    .await;
    for node in cluster.running().take(2) {
        done(node, set("again", "1")).await;
    }
}
