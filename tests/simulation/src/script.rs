//! The script of a simulation: bootstrap the cluster, start and stop the load, wait until all work has ended,
//! and record the final state of the nodes.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::Write as _,
    rc::Rc,
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};
use fastrand::Rng;
use hyper::Method;
use orc_check::{
    guards::{Guards, OperationsMin, WorkMin},
    history::{Call, Outcome},
    log::StateHash,
};
use serde_json::Value;
use tokio::{
    task::JoinSet,
    time::{Instant, sleep, timeout},
};

use crate::{
    access, artifacts, functions,
    harness::{Harness, Phase},
    http::{ApiRequest, Http},
    interrupt, limits, load, operator, pipelines,
    session::SessionWorker,
    streams, worker,
};

const BOOTSTRAP_TIMEOUT: Duration = Duration::from_secs(30);
/// Longer than a node takes to store its log lines.
const BEFORE_FAULTS: Duration = Duration::from_secs(3);
/// The cluster must accept writes within this time after the faults have ended (P20). The simulated network
/// does not retransmit, so a connection that lost a packet must first time out.
const WRITTEN_WITHIN: Duration = Duration::from_secs(8);
const AFTER_FAULTS: Duration = Duration::from_secs(4);
const ENDED_WITHIN: Duration = Duration::from_secs(90);
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub async fn run(harness: Rc<Harness>, mut rng: Rng) -> Result<()> {
    let mut http = Http::default();
    let worker_token = access::log_in(&harness).await?;
    wait_for_bootstrap(&harness, &mut http).await?;
    let workers = ["w-2", "w-3"]
        .map(|name| SessionWorker::start(&harness, name, worker_token.clone(), None, rng.fork()));
    limits::begin(&harness, &mut rng).await?;
    pipelines::begin(&harness, &mut http).await?;
    let (mut load, mut starts) = begin_load(&harness, &mut rng);
    load.spawn_local(track_leader(harness.clone()));
    sleep(BEFORE_FAULTS).await;
    harness.enter(Phase::Faults);
    harness.reached(Phase::Recovery).await;
    written(&harness).await?;
    operator::done(&harness).await?;
    sleep(AFTER_FAULTS).await;
    harness.enter(Phase::Ending);
    // Wait for the clients before waiting for the runs, because a pending call may still start a run.
    over(&mut starts).await?;
    ended(&harness, &mut http).await?;
    harness.enter(Phase::Convergence);
    over(&mut load).await?;
    visit_all(&harness).await?;
    only_registered_components(&harness).await?;
    limits::check(&harness, &mut rng).await?;
    for worker in &workers {
        worker.check_idle().await?;
    }
    artifacts::check_all(&harness, &mut rng).await?;
    let hashes = converged_hashes(&harness).await;
    let rev = hashes.iter().flat_map(BTreeMap::values).map(|hash| hash.rev).min();
    let logs = export(&harness, rev.unwrap_or(u64::MAX)).await;
    serde_json::to_writer(harness.file("hashes.json")?, &hashes?)?;
    logs?;
    harness.enter(Phase::Over);
    Ok(())
}

/// The requirements for a meaningful simulation. They must be met despite the faults.
pub fn guards(faults: BTreeSet<String>) -> Guards {
    let operations_min = OperationsMin { before: 50, during: 0, after: 20 };
    let work_min = WorkMin { results: 20, messages: 0 };
    Guards { operations_min, work_min, faults, everything_ended: true, ..Guards::default() }
}

/// Starts the load. The clients that create runs are returned separately, because they finish first.
fn begin_load(harness: &Rc<Harness>, rng: &mut Rng) -> (JoinSet<Result<()>>, JoinSet<Result<()>>) {
    let (mut load, mut starts) = (JoinSet::new(), JoinSet::new());
    for number in 0..6 {
        let home = (number < 4).then(|| number % harness.nodes as u64 + 1);
        load.spawn_local(load::keys(harness.clone(), format!("c{number}"), home, rng.fork()));
    }
    for number in 0..2 {
        starts.spawn_local(load::starts(harness.clone(), format!("s{number}"), rng.fork()));
        load.spawn_local(worker::work(harness.clone(), format!("w-{number}"), rng.fork()));
    }
    load.spawn_local(interrupt::interrupt(harness.clone(), rng.fork()));
    load.spawn_local(operator::operate(harness.clone(), rng.fork()));
    load.spawn_local(operator::upgrade(harness.clone(), rng.fork()));
    load.spawn_local(pipelines::approve(harness.clone(), rng.fork()));
    load.spawn_local(artifacts::check_some(harness.clone(), rng.fork()));
    load.spawn_local(access::revoke_tokens(harness.clone(), rng.fork()));
    load.spawn_local(streams::hold(harness.clone()));
    for number in 0..3 {
        load.spawn_local(load::watch(harness.clone(), number.to_string(), rng.fork()));
    }
    if harness.limits.scenario.get().is_some() {
        starts.spawn_local(limits::exceed(harness.clone(), rng.fork()));
    }
    if harness.has_newest_rules.get() {
        starts.spawn_local(functions::run(harness.clone(), rng.fork()));
        starts.spawn_local(crate::pools::run(harness.clone(), rng.fork()));
    }
    (load, starts)
}

async fn over(load: &mut JoinSet<Result<()>>) -> Result<()> {
    while let Some(done) = load.join_next().await {
        done.context("a part of the load")??;
    }
    Ok(())
}

/// Tracks the current leader, for faults that affect the leader.
pub async fn track_leader(harness: Rc<Harness>) -> Result<()> {
    let mut http = Http::default();
    while harness.phase() <= Phase::Faults {
        for node in harness.members() {
            if let Some(status) = status(&mut http, node).await {
                harness.leader.set(status["leader"].as_str().and_then(Harness::number));
                break;
            }
        }
        sleep(POLL_INTERVAL * 5).await;
    }
    Ok(())
}

/// The cluster's status as a node reports it.
pub async fn status(http: &mut Http, node: u64) -> Option<Value> {
    let reply = http.call(&Harness::http(node), ApiRequest::new(Method::GET, "/cluster")).await.ok()?;
    reply.status.is_success().then_some(reply.body)
}

pub async fn wait_for_bootstrap(harness: &Harness, http: &mut Http) -> Result<()> {
    let deadline = Instant::now() + BOOTSTRAP_TIMEOUT;
    loop {
        let voters = status(http, 1).await.map_or(0, |status| voters(&status).len());
        if voters == harness.nodes {
            return Ok(());
        }
        ensure!(
            Instant::now() < deadline,
            "P20: {voters} of {} nodes vote after {BOOTSTRAP_TIMEOUT:?}",
            harness.nodes
        );
        sleep(POLL_INTERVAL).await;
    }
}

/// The names of all voters.
pub fn voters(status: &Value) -> Vec<String> {
    let nodes = status["nodes"].as_array().into_iter().flatten();
    let vote = nodes.filter(|node| node["role"] == "leader" || node["role"] == "follower");
    vote.filter_map(|node| node["id"].as_str().map(str::to_owned)).collect()
}

/// Waits until a majority accepts writes again.
async fn written(harness: &Harness) -> Result<()> {
    let (deadline, mut op) = (Instant::now() + WRITTEN_WITHIN, 0);
    loop {
        for node in up(harness) {
            op += 1;
            let (key, value) = ("hot.first".to_owned(), op.into());
            let (call, idempotency) = (Call::Write { key, value }, format!("first-{op}"));
            let mut http = Http::default();
            let asked = load::call_key(harness, &mut http, "first", op, node, call, &idempotency);
            // Use a short timeout: this node's answer may be lost while other nodes already accept writes.
            let Ok(done) = timeout(POLL_INTERVAL * 5, asked).await else { continue };
            if matches!(done?, Outcome::Ok(_)) {
                return Ok(());
            }
        }
        ensure!(
            Instant::now() < deadline,
            "P20: no write is acknowledged {WRITTEN_WITHIN:?} after the last fault"
        );
        sleep(POLL_INTERVAL).await;
    }
}

/// The nodes that are up.
fn up(harness: &Harness) -> Vec<u64> {
    harness.members().into_iter().filter(|node| !harness.down.borrow().contains(node)).collect()
}

/// Waits until every run has ended, including runs whose start request was not acknowledged.
async fn ended(harness: &Harness, http: &mut Http) -> Result<()> {
    let deadline = Instant::now() + ENDED_WITHIN;
    let path = "/runs?status=queued,running,waiting,paused,cancelling&limit=1";
    let mut last = Value::Null;
    while Instant::now() < deadline {
        for node in up(harness) {
            if let Ok(reply) = http.call(&Harness::http(node), ApiRequest::new(Method::GET, path)).await
                && reply.status.is_success()
            {
                if reply.body["items"].as_array().is_some_and(Vec::is_empty) {
                    return Ok(());
                }
                last = reply.body;
                break;
            }
        }
        sleep(POLL_INTERVAL).await;
    }
    bail!("P8: not every run has ended {ENDED_WITHIN:?} after the last fault: {last:#}")
}

/// Performs one successful read on every node.
async fn visit_all(harness: &Harness) -> Result<()> {
    let (mut http, mut op) = (Http::default(), 0);
    for node in harness.members() {
        let deadline = Instant::now() + CONVERGENCE_TIMEOUT;
        loop {
            op += 1;
            let call = Call::Read { key: "hot.k0".to_owned() };
            let done = load::call_key(harness, &mut http, "visitor", op, node, call, "").await?;
            if matches!(done, Outcome::Ok(_)) {
                break;
            }
            ensure!(Instant::now() < deadline, "P20: {} does not answer: {done:?}", Harness::node(node));
            sleep(POLL_INTERVAL).await;
        }
    }
    Ok(())
}

/// Checks that the cluster lists only the simulated workers as components.
async fn only_registered_components(harness: &Harness) -> Result<()> {
    let node = harness.members()[0];
    let asked = Http::default().call(&Harness::http(node), ApiRequest::new(Method::GET, "/components")).await;
    let Ok(reply) = asked else { bail!("{} does not list components", Harness::node(node)) };
    let items = reply.body["items"].as_array().cloned().unwrap_or_default();
    let wrong: Vec<_> = items.iter().filter(|item| !item["id"].as_str().is_some_and(is_ours)).collect();
    ensure!(wrong.is_empty(), "a component connected under another name: {wrong:?}");
    Ok(())
}

fn is_ours(component: &str) -> bool {
    component.starts_with("w-")
}

/// Waits until all nodes report their state hash at the same rev.
async fn converged_hashes(harness: &Harness) -> Result<BTreeMap<String, StateHash>> {
    let (mut http, deadline) = (Http::default(), Instant::now() + CONVERGENCE_TIMEOUT);
    loop {
        let cluster = status(&mut http, harness.members()[0]).await.unwrap_or_default();
        let hashes: BTreeMap<String, StateHash> = cluster["nodes"]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(|node| {
                let hash = node["stateHash"].as_str()?.to_owned();
                Some((node["id"].as_str()?.to_owned(), StateHash { rev: node["applied"].as_u64()?, hash }))
            })
            .collect();
        let same_rev = hashes.values().all(|one| hashes.values().all(|other| other.rev == one.rev));
        if hashes.len() == harness.nodes && same_rev {
            return Ok(hashes);
        }
        ensure!(Instant::now() < deadline, "P5: not all nodes are at the same rev: {hashes:#?}");
        sleep(POLL_INTERVAL).await;
    }
}

/// Exports the log of each node up to `rev`. Retention still adds events meanwhile.
async fn export(harness: &Harness, rev: u64) -> Result<()> {
    let mut http = Http::default();
    for node in harness.members() {
        let mut file = harness.file(&format!("events-{}.jsonl", Harness::node(node)))?;
        let mut since = 0;
        loop {
            let path = format!("/events?since={since}&limit=500&consistency=stale");
            let asked = http.call(&Harness::http(node), ApiRequest::new(Method::GET, &path)).await;
            let Ok(reply) = asked else { bail!("{} does not return its events", Harness::node(node)) };
            ensure!(reply.status.is_success(), "{}: {:#}", Harness::node(node), reply.body);
            let (mut text, before) = (Vec::new(), since);
            for event in reply.body["items"].as_array().into_iter().flatten() {
                since = event["seq"].as_u64().unwrap_or(since);
                if event["rev"].as_u64() <= Some(rev) {
                    writeln!(text, "{event}")?;
                }
            }
            file.write_all(&text)?;
            if since >= reply.body["lastSeq"].as_u64().unwrap_or(0) {
                break;
            }
            ensure!(since > before, "the log of {} ends at {since}", Harness::node(node));
        }
    }
    Ok(())
}
