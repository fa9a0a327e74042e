//! Runs that exceed the limits of logs and of the nodes' space. They need the newest rules from the start.

mod eviction_order;
mod full_nodes;
mod logs;

use std::{cell::Cell, path::Path, rc::Rc, time::Duration};

use anyhow::{Context, Result, bail};
use fastrand::Rng;
use hyper::Method;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use crate::{
    harness::{Harness, Phase},
    http::ApiRequest,
};

/// The files of these runs stay, so their number is bounded even if the faults last long.
const ROUNDS_MAX: u64 = 12;
const POLL_INTERVAL: Duration = Duration::from_millis(250);
const ENDED_WITHIN: Duration = Duration::from_secs(300);

/// A seed has at most one scenario, because long logs would leave a small node no room for artifacts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Scenario {
    FullNodes,
    LongLogs,
}

#[derive(Default)]
pub struct Limits {
    pub scenario: Cell<Option<Scenario>>,
    pub logs: logs::Logs,
}

/// The work of a step. It travels in the field `limits` of the payload.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub enum Work {
    Print { node: u64, lines: u64 },
    FillNodes,
    StoreCaches { round: u64 },
    StoreLargeArtifact,
}

impl Limits {
    /// The settings that replace the usual ones.
    pub fn settings(&self) -> Vec<(&'static str, u64)> {
        match self.scenario.get() {
            Some(Scenario::FullNodes) => {
                vec![("artifacts.bytes-per-node", full_nodes::NODE_BYTES), ("artifacts.cache-bytes", 1 << 30)]
            }
            Some(Scenario::LongLogs) => {
                vec![
                    ("task-logs.bytes-per-step", logs::STEP_BYTES),
                    ("task-logs.bytes-per-run", logs::RUN_BYTES),
                ]
            }
            None => Vec::new(),
        }
    }

    pub fn has_full_nodes(&self) -> bool {
        self.scenario.get() == Some(Scenario::FullNodes)
    }

    /// Checks the evictions in the exported events of a node, and returns their number.
    pub fn check_evictions(&self, folder: &Path, node: u64) -> Result<usize> {
        let events = folder.join(format!("events-{}.jsonl", Harness::node(node)));
        if self.has_full_nodes() { eviction_order::check(&events) } else { Ok(0) }
    }
}

/// Reaches the limit once before the faults.
pub async fn begin(harness: &Harness, rng: &mut Rng) -> Result<()> {
    let steps = match harness.limits.scenario.get() {
        Some(Scenario::FullNodes) => {
            run(harness, "fill", &[Work::FillNodes], rng).await?;
            logs::steps(harness.random_member(rng), 0)
        }
        Some(Scenario::LongLogs) => logs::steps(harness.random_member(rng), 1),
        None => return Ok(()),
    };
    run(harness, "print", &steps, rng).await
}

/// Starts one run after the other during the faults.
pub async fn exceed(harness: Rc<Harness>, mut rng: Rng) -> Result<()> {
    harness.reached(Phase::Faults).await;
    for round in (1..=ROUNDS_MAX).take_while(|_| harness.phase() == Phase::Faults) {
        sleep(Duration::from_millis(rng.u64(..1500))).await;
        let is_full = harness.limits.has_full_nodes();
        let mut steps = Vec::from_iter(is_full.then_some(Work::StoreCaches { round }));
        if round % 3 == 1 {
            let long_count = if is_full { 0 } else { rng.usize(1..=2) };
            steps.extend(logs::steps(harness.random_member(&mut rng), long_count));
        }
        if !steps.is_empty() {
            run(&harness, &round.to_string(), &steps, &mut rng).await?;
        }
    }
    Ok(())
}

/// Runs once all nodes are up again.
pub async fn check(harness: &Harness, rng: &mut Rng) -> Result<()> {
    if harness.limits.has_full_nodes() {
        run(harness, "large", &[Work::StoreLargeArtifact], rng).await?;
    }
    logs::check_all(harness, rng).await
}

/// Runs the steps in parallel, and waits until they have completed.
async fn run(harness: &Harness, key: &str, steps: &[Work], rng: &mut Rng) -> Result<()> {
    let step = |work: &Work| json!({"action": "echo", "with": {"limits": work}});
    let definition = json!({
        "name": "limits", "retention": "1d",
        "defaults": {"timeout": "60s", "retry": {"limit": 50, "delay": "200ms", "backoff": 1, "maxLost": 50}},
        "steps": [{"parallel": steps.iter().map(step).collect::<Vec<_>>()}],
    });
    let start = ApiRequest::new(Method::POST, "/runs")
        .header("idempotency-key", format!("limits-{key}"))
        .json(json!({"definition": definition}));
    let (deadline, mut last) = (Instant::now() + ENDED_WITHIN, Value::Null);
    while Instant::now() < deadline {
        let path = last["runId"].as_str().or(last["id"].as_str()).map(|id| format!("/runs/{id}"));
        let request =
            path.as_deref().map_or_else(|| start.clone(), |path| ApiRequest::new(Method::GET, path));
        if let Some(reply) = harness.ask(request, rng).await.filter(|reply| reply.status.is_success()) {
            last = reply.body;
        }
        match last["status"].as_str() {
            Some("completed") => return Ok(()),
            Some("failed") => break,
            _ => sleep(POLL_INTERVAL).await,
        }
    }
    bail!("the run `{key}` of the limits has not completed: {last}")
}

/// An attempt on a worker.
struct Attempt<'a> {
    harness: &'a Harness,
    run: &'a str,
    task: &'a str,
    fence: u64,
    access_token: Option<&'a str>,
    rng: Rng,
}

impl Work {
    /// Returns whether the step is done. An error is a violation.
    pub async fn execute(
        self,
        harness: &Harness,
        order: &Value,
        access_token: Option<&str>,
        rng: Rng,
    ) -> Result<bool> {
        let run = order["runId"].as_str().context("the order has no run")?;
        let task = order["taskId"].as_str().context("the order has no task")?;
        let fence = order["token"].as_u64().context("the order has no token")?;
        let attempt = &mut Attempt { harness, run, task, fence, access_token, rng };
        match self {
            Work::Print { node, lines } => logs::print(attempt, node, lines).await,
            Work::FillNodes => full_nodes::fill(attempt).await?,
            Work::StoreCaches { round } => full_nodes::store_caches(attempt, round).await?,
            Work::StoreLargeArtifact => return full_nodes::store_large_artifact(attempt).await,
        }
        Ok(true)
    }
}
