//! Tests with nodes that are unreachable or behind a slow link.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use orc_domain::{NodeId, Unavailable};
use orc_raft::{
    membership::{Change, MembershipError, Replacement},
    replica::{Mode, NotReady, TransferError},
    status::Role,
    transport::{
        BoxFuture, Hello, Local, Peers, Refusal, Security, Server, Service,
        message::{Joiner, Request, Response},
    },
    types::Member,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    time::{Instant, sleep},
};
use uuid::Uuid;

use super::harness::{Cluster, TestNode, done, eventually, set};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sole_voter_leads_again_without_its_learner() {
    let mut cluster = Cluster::of(1).await;
    let gone = Member { peer_addr: "127.0.0.1:1".into(), incarnation: Uuid::new_v4(), ..Member::default() };
    cluster.places[0].node().add(Joiner { node: 2, member: gone }).await.expect("the node is admitted");
    cluster.places[0].kill();
    cluster.restart(0).await;
    let alone = cluster.places[cluster.leader().await].node();
    done(alone, set("again", "1")).await;
    assert_eq!(alone.remove(NodeId(2)).await, Ok(()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_that_the_quorum_needs_is_not_removed() {
    let mut cluster = Cluster::of(3).await;
    let leader = cluster.places[cluster.leader().await].node().clone();
    let down = cluster.follower().await;
    let gone = NodeId(cluster.places[down].id);
    let needed = (1..=3).map(NodeId).find(|id| ![gone, leader.node()].contains(id)).unwrap();
    cluster.places[down].kill();
    sleep(Duration::from_millis(1500)).await;
    assert_eq!(leader.remove(needed).await, Err(MembershipError::Needed { node: needed.0 }));
    assert_eq!(leader.remove(gone).await, Ok(()));
    done(&leader, set("after.all", "1")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_at_the_address_of_a_voter_neither_votes_nor_displaces_it() {
    let mut cluster = Cluster::of(3).await;
    cluster.places[2].kill();
    let (folder, address) = (cluster.root.path().join("node-4"), cluster.places[2].address.take());
    let mut new = TestNode { id: 4, folder, address, replica: None };
    new.start(new.options(Mode::Join(cluster.addresses()))).await;
    done(new.node(), set("caught.up", "1")).await;
    // The leader promotes learners in the order of their ids, so it has passed over the first one.
    let folder = cluster.root.path().join("node-5");
    let mut later = TestNode { id: 5, folder, address: None, replica: None };
    later.start(later.options(Mode::Join(cluster.addresses()))).await;
    let votes = |id| new.node().voters().contains(&NodeId(id));
    eventually("a node at another address votes", async || votes(5).then_some(())).await;
    assert_eq!((votes(3), votes(4), new.node().predecessor()), (true, false, Some(NodeId(3))));

    // The voter still has its data, and returns at another address.
    cluster.restart(2).await;
    eventually("both vote", async || (votes(3) && votes(4)).then_some(())).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_silent_member_whose_address_leads_to_the_new_node_is_replaced() {
    let mut cluster = Cluster::of(3).await;
    let (leader, down) = (cluster.leader().await, cluster.follower().await);
    let (leader, old) = (cluster.places[leader].node().clone(), cluster.places[down].id);
    let peer_addr = cluster.places[down].node().advertised().to_owned();
    let local = Local { node: 9, incarnation: Uuid::new_v4(), cluster: Some(leader.cluster()) };
    let replace = async |successor, silence_min| {
        let change = Change::Replace(Replacement { node: old, successor, silence_min, needed: Vec::new() });
        let (peers, request) = (Peers::new(local, Security::default()), Request::Change(change));
        match peers.ask_once(leader.advertised(), &request, Duration::from_secs(20)).await {
            Ok(Response::Changed(result)) => result,
            other => panic!("{other:?}"),
        }
    };
    let not_displaced = Err(MembershipError::NotDisplaced { node: old });

    // Node 9 advertises the address by mistake, first while the member runs and then while it is down.
    let member = Member { peer_addr, incarnation: local.incarnation, ..Member::default() };
    leader.add(Joiner { node: 9, member }).await.expect("the node is admitted");
    assert_eq!(replace(9, Duration::ZERO).await, not_displaced);
    cluster.places[down].kill();
    assert_eq!(replace(9, Duration::ZERO).await, not_displaced);
    assert_eq!(replace(leader.node().0, Duration::ZERO).await, not_displaced);

    let (folder, address) = (cluster.root.path().join("node-4"), cluster.places[down].address.take());
    let mut new = TestNode { id: 4, folder, address, replica: None };
    new.start(new.options(Mode::Join(vec![leader.advertised().to_owned()]))).await;
    done(new.node(), set("caught.up", "1")).await;
    assert_eq!(new.node().displaced(), [NodeId(9), NodeId(old)]);
    assert_eq!(replace(4, Duration::from_hours(1)).await, Err(MembershipError::NotSilent { node: old }));
    assert_eq!(replace(4, Duration::ZERO).await, Ok(()));
    eventually("the new node votes", async || leader.voters().contains(&NodeId(4)).then_some(())).await;
}

/// Forwards connections to a node, limiting each connection to `pace` bytes per millisecond.
pub async fn slow_proxy(listener: TcpListener, to: SocketAddr, pace: usize) {
    while let Ok((near, _)) = listener.accept().await {
        let Ok(far) = TcpStream::connect(to).await else { continue };
        let ((mut asks, mut hears), (mut answers, mut takes)) = (near.into_split(), far.into_split());
        tokio::spawn(async move { tokio::io::copy(&mut answers, &mut hears).await });
        tokio::spawn(async move {
            let mut piece = vec![0; 10 * pace];
            while let Ok(length @ 1..) = asks.read(&mut piece).await {
                sleep(Duration::from_millis((length / pace) as u64)).await;
                if takes.write_all(&piece[..length]).await.is_err() {
                    break;
                }
            }
        });
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_append_is_committed_without_an_election() {
    let mut cluster = Cluster::of(2).await;
    let far = &mut cluster.places[1];
    far.kill();
    far.address = None;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut options = far.options(Mode::Restart);
    options.peer_advertise = Some(listener.local_addr().unwrap().to_string());
    far.start(options).await;
    tokio::spawn(slow_proxy(listener, far.address.unwrap(), 300));
    let near = cluster.places[0].node().clone();
    eventually("the node behind the proxy is reachable", async || {
        near.status().await.nodes.iter().all(|node| node.role != Role::Down).then_some(())
    })
    .await;
    eventually("the first node leads", async || {
        let led = near.transfer_leadership(Some(near.node())).await;
        matches!(led, Ok(_) | Err(TransferError::LeadsAlready { .. })).then_some(())
    })
    .await;
    let term = near.leadership().borrow().term;
    let (begun, long) = (Instant::now(), "x".repeat(1_000_000));
    assert!(done(&near, set("long", &long)).await.result.is_ok());
    assert!(begun.elapsed() > Duration::from_secs(3), "the write did not use the slow link");
    assert_eq!(near.leadership().borrow().term, term);
    cluster.agree().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_without_heartbeats_reports_no_leader() {
    let mut cluster = Cluster::of(3).await;
    let follower = cluster.follower().await;
    cluster
        .places
        .iter_mut()
        .enumerate()
        .filter(|(place, _)| *place != follower)
        .for_each(|(_, place)| place.kill());
    let alone = cluster.places[follower].node().clone();
    eventually("the node notices that it is cut off", async || {
        (alone.ready() == Err(NotReady::NoLeader)).then_some(())
    })
    .await;
    assert_eq!(alone.read_barrier().await.map(drop), Err(Unavailable::NoLeader));
    for place in (0..3).filter(|place| *place != follower) {
        cluster.restart(place).await;
    }
    eventually("a leader is known again", async || alone.ready().is_ok().then_some(())).await;
    cluster.agree().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn silent_learners_do_not_count_against_the_majority() {
    let cluster = Cluster::of(1).await;
    let leader = cluster.places[cluster.leader().await].node();
    for node in [2, 3] {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let member = Member { peer_addr: listener.local_addr().unwrap().to_string(), ..Member::default() };
        let local = Local { node, incarnation: member.incarnation, cluster: Some(leader.cluster()) };
        let _server =
            Server::start(listener, local, Default::default(), Arc::new(NeverCatchesUp), &Default::default());
        leader.add(Joiner { node, member }).await.unwrap();
        let answers = async || leader.ask(NodeId(node), Vec::new(), Duration::from_secs(5)).await.ok();
        eventually("the learner has answered once", answers).await;
    }
    // With a limit of zero, every node that has ever answered counts as silent.
    assert!(!leader.lacks_majority(Duration::ZERO));
    let pair = Cluster::of(2).await;
    assert!(pair.places[pair.leader().await].node().lacks_majority(Duration::ZERO), "a silent voter counts");
}

struct NeverCatchesUp;

impl Service for NeverCatchesUp {
    fn admit(&self, _hello: &Hello) -> Result<(), Refusal> {
        Ok(())
    }

    fn serve(&self, _from: &Hello, request: Request) -> BoxFuture<Response> {
        Box::pin(std::future::ready(match request {
            Request::Ask(text) => Response::Ask(text),
            _ => Response::Unable("this learner has no log".into()),
        }))
    }
}
