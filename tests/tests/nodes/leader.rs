//! Tests that clients and workers find the leader among three real nodes, and follow it.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};

use anyhow::{Result, ensure};
use futures::future::try_join_all;
use orc_client::{Client, ClientBuilder, RunningWorker, TaskCtx, TaskError, Worker};
use orc_tests::{Cluster, Options, until};
use serde_json::Value;

/// After a failed move, a worker stays at its node for 30 s.
const WITHIN: Duration = Duration::from_secs(60);

/// A client that has the leader's address last.
async fn followers_first(cluster: &Cluster) -> Result<ClientBuilder> {
    let (leader, mut ids) = (cluster.leader().await?, cluster.ids());
    ids.sort_by_key(|id| *id == leader);
    Ok(Client::builder().nodes(ids.into_iter().map(|id| cluster.url(id))))
}

async fn is_answered_by_leader(client: &Client) -> Result<bool> {
    Ok(client.metrics().await?.lines().any(|line| line == "orc_raft_is_leader 1"))
}

async fn is_connected_to(client: &Client, worker: &str, node: u64) -> Result<bool> {
    Ok(client.components().get(worker).await?.node == Some(format!("node-{node}")))
}

/// Starts a worker whose action `count` returns the number of the attempt.
async fn start_worker(client: Client, id: &str, started: Arc<AtomicU32>) -> Result<RunningWorker> {
    let count = move |task: TaskCtx, _: Value| {
        started.fetch_add(1, Ordering::Relaxed);
        async move { Ok::<_, TaskError>(task.attempt()) }
    };
    Ok(Worker::new(client).id(id).slots(16).task_fn("count", count).start().connected().await?)
}

async fn transfer(cluster: &Cluster) -> Result<u64> {
    let next = cluster.leader().await? % 3 + 1;
    cluster.client()?.cluster().transfer_leadership(Some(&format!("node-{next}"))).await?;
    Ok(next)
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_go_to_the_leader_unless_the_client_opts_out() -> Result<()> {
    let cluster = Cluster::start("calls", 3, Options::default()).await?;
    let builder = followers_first(&cluster).await?;
    let staying = builder.clone().follow_leader(false).build()?;
    let clients = [builder.clone().build()?, builder.plain_http().build()?];
    for client in &clients {
        until("the leader answers", async || {
            ensure!(!is_answered_by_leader(&staying).await?, "the client has left its first node");
            is_answered_by_leader(client).await
        })
        .await?;
    }
    transfer(&cluster).await?;
    for client in &clients {
        until("the new leader answers", async || is_answered_by_leader(client).await).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_busy_worker_follows_the_leader_without_losing_an_attempt() -> Result<()> {
    let cluster = Cluster::start("moves", 3, Options::default()).await?;
    let (client, started) = (followers_first(&cluster).await?.build()?, Arc::new(AtomicU32::new(0)));
    let worker = start_worker(client.clone(), "w", started.clone()).await?;
    until("the worker is at the leader", async || {
        is_connected_to(&client, "w", cluster.leader().await?).await
    })
    .await?;
    let completed = AtomicU32::new(0);
    let moves = async {
        for _ in 0..3 {
            let leader = transfer(&cluster).await?;
            until("the worker moves", async || is_connected_to(&client, "w", leader).await).await?;
        }
        anyhow::Ok(())
    };
    let has_moved = std::cell::Cell::new(false);
    let produce = async || {
        while !has_moved.get() {
            let task = client.tasks().schedule("count").action("count").send().await?;
            let attempt: u32 = task.wait().timeout(WITHIN).await?.output()?;
            ensure!(attempt == 1, "a task needed {attempt} attempts");
            completed.fetch_add(1, Ordering::Relaxed);
        }
        Ok(())
    };
    let moves = async { moves.await.inspect(|()| has_moved.set(true)) };
    tokio::try_join!(moves, try_join_all((0..16).map(|_| produce())))?;
    ensure!(started.load(Ordering::Relaxed) == completed.into_inner(), "a task was started twice");
    Ok(worker.stop().await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_leaves_a_frozen_leader_before_its_heartbeat_is_due() -> Result<()> {
    let mut cluster = Cluster::start("frozen", 3, Options::default()).await?;
    let client = followers_first(&cluster).await?.build()?;
    // Without the search for the leader, the worker would notice the silence only after minutes.
    client.cluster().set_config(&serde_json::json!({"components": {"heartbeatInterval": 300_000}})).await?;
    let _worker = start_worker(client.clone(), "w", Arc::default()).await?;
    let frozen = cluster.leader().await?;
    cluster.process(frozen)?.signal("STOP")?;
    let task = client.tasks().schedule("count").action("count").send().await?;
    ensure!(task.wait().timeout(WITHIN).await?.output::<u32>()? == 1);
    ensure!(!is_connected_to(&client, "w", frozen).await?);
    cluster.process(frozen)?.signal("CONT")
}
