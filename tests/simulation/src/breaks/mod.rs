//! Deployments under long breaks: laws 4 and 10 for workers that are cut off. Each worker is a host of its own, and goes
//! on with its scripts whatever the network does. A target outside the cluster records who writes to it.

mod faults;
mod target;
mod worker;

use std::{rc::Rc, time::Duration};

use anyhow::{Result, bail, ensure};
use fastrand::Rng;
use futures::future::try_join_all;
use hyper::Method;
use serde_json::{Value, json};
use tokio::time::sleep;

pub use self::{faults::Breaks, target::Target};
use crate::{
    harness::{Harness, Phase},
    http::{ApiRequest, Http},
    script,
};

const ENVIRONMENTS: [&str; 3] = ["blue", "green", "red"];
/// A script takes up to half of this.
const STEP_TIMEOUT: Duration = Duration::from_secs(40);
const PUSH_PAUSE_S: std::ops::Range<u64> = 3..30;
/// The queue of an environment has at most one run, because the others are outdated.
const ENDED_WITHIN_S: u32 = 300;

/// Returns the number of scripts.
pub async fn run(harness: Rc<Harness>, target: Rc<Target>, mut rng: Rng) -> Result<usize> {
    script::wait_for_bootstrap(&harness, &mut Http::default()).await?;
    tokio::task::spawn_local(script::track_leader(harness.clone()));
    harness.enter(Phase::Faults);
    try_join_all(ENVIRONMENTS.map(|environment| deploy(&harness, &target, environment, rng.fork()))).await?;
    let (count, unseen) = target.counts();
    ensure!(unseen > 0, "none of {count} scripts ended while its worker had no session");
    harness.cases.borrow_mut().push((unseen, "scripts that ended during a break"));
    harness.enter(Phase::Over);
    Ok(count)
}

/// Starts a run for each new commit, and checks the results after the faults.
async fn deploy(harness: &Harness, target: &Target, environment: &str, mut rng: Rng) -> Result<()> {
    let mut runs = Vec::new();
    while harness.phase() == Phase::Faults {
        let (commit, timeout) = (runs.len(), STEP_TIMEOUT.as_millis());
        let with = json!({"environment": environment, "commit": commit});
        let definition = json!({
            "name": environment, "concurrency": {"group": environment, "onConflict": "skipOutdated"},
            "steps": [{"id": "deploy", "action": "deploy", "with": with, "effects": true, "timeout": timeout}],
        });
        let request = ApiRequest::new(Method::POST, "/runs").json(json!({"definition": definition}));
        let request = request.header("idempotency-key", format!("{environment}-{commit}"));
        runs.push(answer(harness, request, &mut rng).await?["runId"].as_str().unwrap_or_default().to_owned());
        sleep(Duration::from_secs(rng.u64(PUSH_PAUSE_S))).await;
    }
    let mut completed = Vec::new();
    for (commit, run) in runs.iter().enumerate() {
        let report = ended(harness, run, &mut rng).await?;
        match (report["status"].as_str(), report["error"]["code"].as_str()) {
            (Some("completed"), _) => completed.push(commit),
            (_, Some("OUTDATED")) if commit + 1 < runs.len() => {}
            _ => bail!(
                "a break has changed the result of commit {commit} in {environment}: {}",
                report["error"]
            ),
        }
    }
    let written = target.commits_of(environment);
    ensure!(
        written == completed,
        "law 10: {environment} got the commits {written:?}, but orc lists {completed:?}"
    );
    Ok(())
}

async fn ended(harness: &Harness, run: &str, rng: &mut Rng) -> Result<Value> {
    let (path, mut report) = (format!("/runs/{run}"), Value::Null);
    for _ in 0..ENDED_WITHIN_S {
        report = answer(harness, ApiRequest::new(Method::GET, &path), rng).await?;
        if report["endedAt"].is_string() {
            return Ok(report);
        }
        sleep(Duration::from_secs(1)).await;
    }
    bail!("{run} does not end: {}", report["waitingFor"])
}

/// Repeats a request through outages, which can outlast the tries of the harness.
async fn answer(harness: &Harness, request: ApiRequest<'_>, rng: &mut Rng) -> Result<Value> {
    loop {
        let is_calm = harness.phase() > Phase::Faults;
        match harness.require(request.clone(), rng).await {
            Ok(reply) => return Ok(reply.body),
            Err(error) if is_calm => return Err(error),
            Err(_) => sleep(Duration::from_secs(1)).await,
        }
    }
}
