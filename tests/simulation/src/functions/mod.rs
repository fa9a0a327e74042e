//! Durable functions under faults (law 15). Clients start generated programs, send their signals, cancel some, resume
//! those that pause, and retry them. Each program must have its undisturbed result, and no entry that a worker has read may change or get lost.

mod execution;
mod program;

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
    time::Duration,
};

use anyhow::{Result, bail, ensure};
use fastrand::Rng;
use hyper::{Method, StatusCode};
use serde_json::{Value, json};
use tokio::{task::JoinSet, time::sleep};

use self::{execution::Execution, program::Stage};
use crate::{
    harness::{Harness, Phase},
    http::{ApiRequest, Http},
};

const CLIENT_COUNT: usize = 3;
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// How often a client asks for the end of its run.
const LOOKS_MAX: u32 = 1_000;

/// The entries that workers have read, by the program's seed and their number. Each has the token of its first reader.
type Journals = RefCell<BTreeMap<u64, BTreeMap<u64, (u64, Value)>>>;

/// Runs functions until the load stops, and waits for their ends.
pub async fn run(harness: Rc<Harness>, mut rng: Rng) -> Result<()> {
    let (mut clients, journals) = (JoinSet::new(), Rc::new(Journals::default()));
    for name in ["w-functions-1", "w-functions-2"] {
        tokio::task::spawn_local(work(harness.clone(), journals.clone(), name, rng.fork()));
    }
    for _ in 0..CLIENT_COUNT {
        clients.spawn_local(call_functions(harness.clone(), rng.fork()));
    }
    let count = clients.join_all().await.into_iter().sum::<Result<usize>>()?;
    ensure!(count > 0, "no function has ended");
    harness.cases.borrow_mut().push((count, "functions"));
    Ok(())
}

/// Returns the number of results that were checked.
async fn call_functions(harness: Rc<Harness>, mut rng: Rng) -> Result<usize> {
    let mut count = 0;
    while harness.phase() <= Phase::Recovery {
        let seed = rng.u64(..1 << 48);
        let stages = program::stages(seed);
        let Some(run) = call_function(&harness, seed, &stages, &mut rng).await? else { continue };
        let result = program::undisturbed_result(&stages);
        let expected = if is_item(seed) { json!([result]) } else { json!(result) };
        ensure!(
            run["status"] == "completed" && run["steps"][0]["output"] == expected,
            "law 15: the function {stages:?} must return {expected}: {run:#}"
        );
        count += 1;
    }
    Ok(count)
}

/// Returns the ended run, unless the cluster has deleted it during an outage.
async fn call_function(
    harness: &Harness,
    seed: u64,
    stages: &[Stage],
    rng: &mut Rng,
) -> Result<Option<Value>> {
    let post = |path, key: &str, body| {
        ApiRequest::new(Method::POST, path).header("idempotency-key", format!("{seed}-{key}")).json(body)
    };
    let start = post("/runs", "start", json!({"definition": definition(seed), "inputs": {"seed": seed}}));
    let started = harness.require(start, rng).await?.body;
    let id = started["runId"].as_str().unwrap_or_default();
    let [signals, cancel, retry] =
        ["signals/next", "cancel", "retry"].map(|route| format!("/runs/{id}/{route}"));
    for number in 1..=stages.iter().filter(|stage| **stage == Stage::Signal).count() {
        sleep(Duration::from_millis(rng.u64(..700))).await;
        harness.require(post(&signals, &number.to_string(), json!(number)), rng).await?;
    }
    let fails = stages.contains(&Stage::Failure);
    if !fails && rng.u32(..3) == 0 {
        sleep(Duration::from_millis(rng.u64(..700))).await;
        harness.call(post(&cancel, "cancel", json!({})), rng).await?;
    }
    let ended = await_end(harness, id, rng).await?;
    let Some(stopped) = ended.as_ref().filter(|run| fails || run["status"] == "cancelled") else {
        return Ok(ended);
    };
    let code = if is_item(seed) { "ITEM_FAILED" } else { execution::PLANNED_FAILURE };
    ensure!(!fails || stopped["error"]["code"] == code, "law 15: {stages:?} must fail: {stopped:#}");
    let retried = harness.call(post(&retry, "retry", json!({})), rng).await?;
    if retried.status == StatusCode::NOT_FOUND {
        return Ok(None);
    }
    ensure!(retried.status.is_success(), "{retry}: {}", retried.body);
    await_end(harness, retried.body["runId"].as_str().unwrap_or_default(), rng).await
}

/// Whether the function is the item of a `foreach`, whose journal a retry must find too.
fn is_item(seed: u64) -> bool {
    seed.is_multiple_of(3)
}

fn definition(seed: u64) -> Value {
    let function = json!({
        "id": "main", "action": "function", "with": "${{ inputs }}",
        "calls": {"add": {"action": "add", "with": {"to": "${{ call.value }}"}}},
    });
    let mut item = function.clone();
    item["foreach"] = json!({"items": "[1]"});
    json!({
        "name": "function",
        "defaults": {"timeout": "3s", "retry": {"limit": 200, "delay": "200ms", "backoff": 1, "maxLost": 50}},
        "steps": [if is_item(seed) { item } else { function }],
    })
}

pub async fn await_end(harness: &Harness, id: &str, rng: &mut Rng) -> Result<Option<Value>> {
    let (path, mut run) = (format!("/runs/{id}"), Value::Null);
    for _ in 0..LOOKS_MAX {
        let reply = harness.call(ApiRequest::new(Method::GET, &path), rng).await?;
        if reply.status == StatusCode::NOT_FOUND {
            return Ok(None);
        }
        run = reply.body;
        if run["endedAt"].is_string() {
            return Ok(Some(run));
        }
        if run["status"] == "paused" {
            harness.ask(ApiRequest::new(Method::POST, &format!("{path}/resume")).json(json!({})), rng).await;
        }
        sleep(RETRY_DELAY).await;
    }
    bail!("law 15: a run does not end: {run:#}")
}

/// Polls for attempts, and stays with a node until that node fails.
async fn work(harness: Rc<Harness>, journals: Rc<Journals>, name: &'static str, mut rng: Rng) {
    let (component, mut http) = (format!("/components/{name}"), Http::default());
    let poll = format!("{component}/poll");
    // After the loss of a node, an attempt is delivered again. Two executions would void each other's writes.
    let mut begun = BTreeSet::new();
    while harness.phase() <= Phase::Ending {
        let node = Harness::http(harness.random_member(&mut rng));
        let offer = json!({"type": "worker", "capabilities": ["function", "add"], "slots": 4});
        let mut request = ApiRequest::new(Method::PUT, &component).json(offer);
        while harness.phase() <= Phase::Ending
            && let Ok(reply) = http.call(&node, request).await
            && reply.status.is_success()
        {
            let orders = reply.body["tasks"].as_array().into_iter().flatten();
            for order in orders.filter(|order| begun.insert(order["token"].as_u64())) {
                let execution = Execution::new(&harness, &journals, name, order, rng.fork());
                tokio::task::spawn_local(execution.run());
            }
            request = ApiRequest::new(Method::POST, &poll).json(json!({"wait": "1s"}));
        }
        sleep(RETRY_DELAY).await;
    }
}
