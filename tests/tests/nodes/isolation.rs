//! Cuts a node off from the leader, but not from its callers. The node must end every call that waits, and the
//! callers must continue on another node.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::{StreamExt, future::try_join_all};
use orc_client::{Client, TaskCtx, TaskError, Worker, Workflow};
use orc_tests::{Cluster, Options, Process, until};
use reqwest::Method;
use serde_json::{Value, json};
use tokio::{
    net::{TcpListener, TcpStream},
    task::JoinSet,
    time::timeout,
};

const CUT_OFF: u64 = 3;
/// Shorter than the wait of any call below.
const WITHIN: Duration = Duration::from_secs(15);

/// Restarts a node behind a proxy for its peers. Dropping the result cuts the node off.
async fn put_behind_proxy(cluster: &mut Cluster) -> Result<JoinSet<()>> {
    let status = cluster.client()?.cluster().status().await?;
    let own = status.nodes.last().context("the cluster has nodes")?.peer_addr.clone();
    let advertised = own.replace("127.0.0.1", "127.0.0.2");
    let (listener, mut proxy) = (TcpListener::bind(&advertised).await?, JoinSet::new());
    proxy.spawn(async move {
        let mut connections = JoinSet::new();
        while let Ok((mut near, _)) = listener.accept().await {
            let Ok(mut far) = TcpStream::connect(&own).await else { continue };
            connections.spawn(async move { tokio::io::copy_bidirectional(&mut near, &mut far).await });
        }
    });
    cluster.kill_node(CUT_OFF)?;
    cluster.leader().await?;
    cluster.start_node_with(CUT_OFF, &[("ORC_ADVERTISE", "127.0.0.2")])?;
    cluster.ready(CUT_OFF).await?;
    cluster.until("the new address", |now| now.nodes.iter().any(|node| node.peer_addr == advertised)).await?;
    Ok(proxy)
}

/// Returns the status and the whole body.
async fn call(cluster: &Cluster, method: Method, path: &str, body: &Value) -> Result<(u16, String)> {
    let request = reqwest::Client::new().request(method, format!("{}/api/v1{path}", cluster.url(CUT_OFF)));
    let response = if body.is_null() { request } else { request.json(body) }.send().await?;
    Ok((response.status().as_u16(), response.text().await?))
}

async fn has_streams(cluster: &Cluster, count: usize) -> Result<bool> {
    let metrics = cluster.client_of(CUT_OFF)?.metrics().await?;
    Ok(metrics.lines().any(|line| line == format!("orc_sse_clients {count}")))
}

fn gate() -> Value {
    json!({"name": "gate", "steps": [{"id": "gate", "wait": {"signal": "open"}}]})
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_is_cut_off_ends_its_streams_waits_and_polls() -> Result<()> {
    let mut cluster = Cluster::start("isolated-calls", 3, Options::default()).await?;
    let proxy = put_behind_proxy(&mut cluster).await?;
    let created = async |path, body: Value, field: &str| {
        let (_, text) = call(&cluster, Method::POST, path, &body).await?;
        anyhow::Ok(serde_json::from_str::<Value>(&text)?[field].as_str().context(text)?.to_owned())
    };
    let run = created("/runs", json!({"definition": gate()}), "runId").await?;
    let task = created("/tasks", json!({"name": "waits", "action": "unoffered"}), "taskId").await?;
    let (status, text) = call(&cluster, Method::PUT, "/components/poller", &json!({})).await?;
    ensure!(status < 300, "{text}");

    let stream = |path: String| (Method::GET, path, Value::Null, 200);
    let calls = [
        stream("/events/stream".into()),
        stream("/state/watch?pattern=*".into()),
        stream(format!("/runs/{run}/logs/stream")),
        stream(format!("/tasks/{task}/logs/stream")),
        (Method::GET, format!("/runs/{run}/wait?timeout=60000"), Value::Null, 503),
        (Method::GET, format!("/tasks/{task}/wait?timeout=60000"), Value::Null, 503),
        (Method::POST, "/runs?wait=60000".into(), json!({"definition": gate()}), 503),
        (Method::POST, "/wait?timeout=60000".into(), json!({"ids": [run]}), 503),
        (Method::POST, "/components/poller/poll".into(), json!({"wait": 60_000}), 503),
    ];
    let ended = try_join_all(calls.iter().map(async |(method, path, body, expected)| {
        let answer = timeout(WITHIN, call(&cluster, method.clone(), path, body)).await;
        let (status, text) = answer.with_context(|| format!("{path} stays open"))??;
        ensure!(status == *expected, "{path}: {status} {text}");
        Ok(())
    }));
    let cut = async {
        until("the streams are open", async || has_streams(&cluster, 4).await).await?;
        drop(proxy);
        Ok(())
    };
    tokio::try_join!(ended, cut).map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_and_workers_leave_a_node_that_is_cut_off() -> Result<()> {
    let mut cluster = Cluster::start("isolated-callers", 3, Options::default()).await?;
    let proxy = put_behind_proxy(&mut cluster).await?;
    let addresses = [CUT_OFF, 1, 2].map(|id| cluster.url(id));
    let staying = || Client::builder().nodes(addresses.clone()).follow_leader(false).build();
    let (healthy, waiting) = (cluster.client_of(1)?, staying()?);
    let run = waiting.runs().start(Workflow::definition(gate())).send().await?;
    let mut changes = staying()?.state().watch("w.*").await?;
    let nothing = |_: TaskCtx, _: Value| async { Ok::<_, TaskError>(()) };
    let _worker = Worker::new(staying()?).id("stays").task_fn("nothing", nothing).start().connected().await?;
    let command = |name, words: &[&str]| {
        let addresses = addresses.join(",");
        let words = words.iter().copied().chain(["--addr", &addresses]).map(str::to_owned);
        Process::start(cluster.folder(), name, &Vec::from_iter(words))
    };
    let watch = command("watch", &["state", "watch", "w.*"])?;

    let fault = async {
        until("the streams are open", async || has_streams(&cluster, 2).await).await?;
        drop(proxy);
        until("the node has no leader", async || Ok(!cluster.is_ready(CUT_OFF).await)).await?;
        healthy.state().set("w.key", 1).await?;
        let signal = format!("{}/api/v1/runs/{}/signals/open", cluster.url(1), run.id());
        reqwest::Client::new().post(signal).json(&json!({})).send().await?.error_for_status()?;
        anyhow::Ok(())
    };
    let moved = timeout(WITHIN, async { tokio::join!(fault, changes.next(), run.wait().into_future()) });
    let (fault, change, ended) = moved.await.context("the library stays on the node")?;
    fault?;
    ensure!(change.is_some_and(|change| change.is_ok()) && ended.is_ok(), "{ended:?}");
    until("the command shows the change", async || Ok(watch.output().contains("w.key"))).await?;
    until("the worker has moved", async || {
        let node = healthy.components().get("stays").await?.node;
        Ok(node.is_some_and(|node| node != format!("node-{CUT_OFF}")))
    })
    .await
}
