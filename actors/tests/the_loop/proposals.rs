//! Tests of the proposer: order, overload, deadlines and shutdown.

use std::time::Duration;

use orc_actors::Options;
use orc_domain::{Answer, Command, Expect, Json, NodeId, StateKey, Unavailable};

use crate::support::{Cluster, World, options, until};

fn set(key: &str, value: usize) -> Command {
    let key: StateKey = key.parse().expect("a key");
    Command::SetState { key, value: Some(Json::from(value.to_string())), expect: Expect::Any }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn proposals_reach_the_log_in_the_order_of_the_calls() {
    let cluster = Cluster::of(1);
    cluster.world.held.send_replace(true);
    let proposer = cluster.node(1).proposer.clone();
    let calls: Vec<_> = (0..2000)
        .map(|value| {
            let proposer = proposer.clone();
            Box::pin(async move { proposer.propose(set("k", value)).await })
        })
        .collect();
    let all = futures::future::join_all(calls);
    let (answers, ()) = tokio::join!(all, async {
        until(|| proposer.unanswered() >= 2000).await;
        cluster.world.held.send_replace(false);
    });
    for (place, answer) in (1..).zip(answers) {
        assert_eq!(answer.expect("the proposal is decided").result, Ok(Answer::Key { version: place }));
    }
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn proposals_beyond_the_limit_are_rejected() {
    let few = Options { proposals_waiting_max: 4, ..options() };
    let cluster = Cluster::over(World::new(64), 1, few);
    until(|| cluster.world.count(|command| matches!(command, Command::EndNodeSessions { .. })) == 1).await;
    cluster.accept(set("k", 0)).await; // what came before is answered, too
    cluster.world.held.send_replace(true);
    let proposer = cluster.node(1).proposer.clone();
    let first = tokio::spawn({
        let proposer = proposer.clone();
        async move { proposer.propose(set("first", 1)).await }
    });
    until(|| cluster.world.count(|command| *command == set("first", 1)) == 1).await;
    let calls: Vec<_> = (0..100)
        .map(|value| {
            let proposer = proposer.clone();
            tokio::spawn(async move { proposer.propose(set("k", value)).await })
        })
        .collect();
    until(|| calls.iter().filter(|call| call.is_finished()).count() >= 97).await;
    cluster.world.held.send_replace(false);
    assert!(first.await.expect("no panic").is_ok());
    let (mut decided, mut refused) = (0, 0);
    for call in calls {
        match call.await.expect("no panic") {
            Ok(_) => decided += 1,
            Err(Unavailable::Overloaded { retry_after }) => {
                assert!(retry_after > Duration::ZERO);
                refused += 1;
            }
            Err(other) => panic!("{other}"),
        }
    }
    assert!(decided <= 3 && refused >= 97, "{decided} decided, {refused} refused");
    cluster.accept(set("k", 1)).await;
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missing_answer_is_an_unknown_outcome() {
    let quick = Options { proposal_deadline: Duration::from_millis(30), ..options() };
    let cluster = Cluster::over(World::new(64), 1, quick);
    until(|| cluster.world.count(|command| matches!(command, Command::EndNodeSessions { .. })) == 1).await;
    cluster.world.held.send_replace(true);
    assert_eq!(cluster.propose(set("k", 1)).await, Err(Unavailable::Unknown));
    cluster.world.held.send_replace(false);
    cluster.accept(set("k", 2)).await;
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn proposals_without_a_leader_are_rejected() {
    let cluster = Cluster::of(1);
    cluster.accept(set("k", 1)).await;
    cluster.world.lead(None);
    assert_eq!(cluster.propose(set("k", 2)).await, Err(Unavailable::NoLeader));
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shutdown_finishes_pending_proposals_and_rejects_new_ones() {
    let cluster = Cluster::of(1);
    let proposer = cluster.node(1).proposer.clone();
    cluster.accept(set("k", 1)).await;
    cluster.world.held.send_replace(true);
    let under_way = {
        let proposer = proposer.clone();
        tokio::spawn(async move { proposer.propose(set("k", 2)).await })
    };
    let world = cluster.world.clone();
    until(|| world.count(|command| matches!(command, Command::SetState { .. })) == 2).await;
    let shutdown = tokio::spawn(cluster.shutdown());
    loop {
        match tokio::time::timeout(Duration::from_millis(5), proposer.propose(set("k", 3))).await {
            Ok(answer) => break assert_eq!(answer, Err(Unavailable::ShuttingDown)),
            Err(_) => tokio::task::yield_now().await,
        }
    }
    world.held.send_replace(false);
    assert!(under_way.await.expect("no panic").is_ok());
    shutdown.await.expect("it stops");
    assert_eq!(proposer.propose(set("k", 4)).await, Err(Unavailable::ShuttingDown));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shutdown_without_a_majority_does_not_wait_for_pending_proposals() {
    let hour = Duration::from_secs(3600);
    let patient = Options { proposal_deadline: hour, shutdown_deadline: hour, ..options() };
    let cluster = Cluster::over(World::new(64), 1, patient);
    cluster.accept(set("k", 1)).await;
    cluster.world.held.send_replace(true);
    let proposer = cluster.node(1).proposer.clone();
    tokio::spawn(async move { proposer.propose(set("k", 2)).await });
    until(|| cluster.world.count(|command| *command == set("k", 2)) == 1).await;
    *cluster.world.silent.lock() = (2..=9).map(NodeId).collect();
    tokio::time::timeout(Duration::from_secs(30), cluster.shutdown()).await.expect("the node stops");
}
