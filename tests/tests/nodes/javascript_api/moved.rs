//! Tests reconnection to another node. A component must keep its running attempt, and a watch must receive
//! every change.

use anyhow::{Context, Result, ensure};
use futures::StreamExt;
use orc_client::wire::{ComponentStatus, RunStatus};
use orc_client::{Client, Worker};
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::fixture::{Fixture, Gate, TIMEOUT, until};

#[tokio::test(flavor = "multi_thread")]
async fn a_component_that_changes_nodes_keeps_its_attempt() -> Result<()> {
    let mut fixture = Fixture::with_failover("moved").await?;
    let gate = Gate::closed();
    // First kill the follower that the component is connected to, and then kill the leader.
    for (round, kill_leader) in [false, true].into_iter().enumerate() {
        let leader = fixture.cluster.leader().await?;
        let dies = if kill_leader { leader } else { leader % 3 + 1 };
        let other = dies % 3 + 1;
        let both =
            Client::builder().nodes([fixture.cluster.url(dies), fixture.cluster.url(other)]).build()?;
        let id = format!("mover-{round}");
        let worker = gate.on(Worker::new(both).id(&id).slots(1)).start().connected().await?;
        let home = fixture.orc.components().get(&id).await?.node;
        ensure!(
            home == Some(format!("node-{dies}")),
            "the component is connected to the node that will be killed: {home:?}"
        );

        let run = json!({ "name": "Long", "steps": [{ "name": "Move", "action": "gated" }] });
        let run = fixture.create_workflow(run).await?;
        // The assigned attempt may not have reached the component yet.
        gate.begun(round + 1).await?;
        fixture.cluster.kill_node(dies)?;
        until("the component on the other node", async || {
            let now = fixture.orc.components().get(&id).await?;
            let there = now.status == ComponentStatus::Connected && now.node == Some(format!("node-{other}"));
            Ok(there.then_some(()))
        })
        .await?;
        gate.open(1);
        let ended = fixture.ended(&run).await?;
        ensure!(ended.status == RunStatus::Completed, "{ended:?}");
        ensure!(ended.steps[0].attempts == 1, "the attempt that ran goes on: {ended:?}");
        let mut results = 0;
        for event in fixture.events_of(&run).await? {
            ensure!(event.kind != "task.attemptFailed", "no attempt was lost: {event:?}");
            results += u32::from(event.kind == "step.completed");
        }
        ensure!(results == 1, "the result counts once, not {results} times");
        fixture.cluster.start_node(dies)?;
        fixture.cluster.ready(dies).await?;
        fixture.cluster.voters(3).await?;
        worker.stop().await?;
    }
    Ok(())
}

/// How many times the watch is interrupted.
const INTERRUPTIONS: u64 = 50;

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_resumed_on_random_nodes_sees_every_change_once() -> Result<()> {
    let fixture = Fixture::start("watcher").await?;
    let begin = fixture.orc.events().last_seq().await?;
    let writer = {
        let orc = fixture.orc.clone();
        let (stop, stopped) = tokio::sync::watch::channel(false);
        let writing = tokio::spawn(async move {
            let mut written = 0u64;
            while !*stopped.borrow() {
                // Occasionally write a different key, so that some events do not match the watch.
                if written.is_multiple_of(3) {
                    orc.state().set("noise.n", written).await?;
                }
                orc.state().set(format!("watched.k{}", written % 7), written).await?;
                written += 1;
            }
            anyhow::Ok(written)
        });
        (stop, writing)
    };
    let seed = u64::from(std::process::id());
    println!("seed {seed}");
    let mut rng = Lcg(seed);
    let mut seen: Vec<(u64, u64)> = Vec::new();
    for _ in 0..INTERRUPTIONS {
        let (node, lives_for) = (rng.below(3) + 1, rng.below(20) + 1);
        let last = seen.last().map_or(begin, |(seq, _)| *seq);
        seen.extend(watch(&fixture.cluster.client_of(node)?, last, lives_for).await?);
        let received = seen.iter().map(|(_, number)| *number);
        ensure!(
            received.eq(0..seen.len() as u64),
            "resumed after {last} on node {node}: {seen:?} (seed {seed})"
        );
    }
    let (stop, writing) = writer;
    stop.send_replace(true);
    let written = timeout(TIMEOUT, writing).await???;
    let last = seen.last().map_or(begin, |(seq, _)| *seq);
    let rest = written - seen.len() as u64;
    seen.extend(watch(&fixture.orc, last, rest).await?);

    let numbers: Vec<u64> = seen.iter().map(|(_, number)| *number).collect();
    ensure!(
        numbers.iter().copied().eq(0..written),
        "of {written} changes the watcher received {numbers:?} (seed {seed})"
    );
    ensure!(seen.is_sorted_by(|one, next| one.0 < next.0), "events have growing numbers (seed {seed})");
    println!("{written} changes, {INTERRUPTIONS} deaths");
    Ok(())
}

/// A watch that resumes after `since` and is aborted after `lives_for` changes. Returns the received changes.
async fn watch(node: &Client, since: u64, lives_for: u64) -> Result<Vec<(u64, u64)>> {
    let (sender, mut receiver) = mpsc::channel(1);
    let mut changes = node.state().watch_since("watched.*", since);
    let watcher = tokio::spawn(async move {
        while let Some(change) = changes.next().await {
            let change = change?;
            let value: Value = serde_json::from_str(change.change.new_value.context("a write")?.get())?;
            sender.send((change.event.seq, value.as_u64().context("a number")?)).await?;
        }
        anyhow::Ok(())
    });
    let mut received = Vec::new();
    for _ in 0..lives_for {
        received.push(timeout(TIMEOUT, receiver.recv()).await?.context("the watcher is running")?);
    }
    watcher.abort();
    Ok(received)
}

/// A linear congruential generator: the same seed gives the same numbers. The low bits are not used.
struct Lcg(u64);

impl Lcg {
    fn below(&mut self, sides: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % sides
    }
}
