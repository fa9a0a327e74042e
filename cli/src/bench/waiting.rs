//! The workload `waiting`. It measures the writes of W3 before and after it fills the cluster with runs that
//! wait for a timer, an event or an approval.

use std::time::{Duration, Instant};

use futures::{StreamExt, TryStreamExt, stream};
use orc_client::{Client, Workflow, wire::RunsQuery};
use serde::Serialize;
use serde_json::{Value, json};

use super::{BenchError, Options, environment::Environment, progress::Progress, report::report, state};

const KINDS: usize = 3;
/// At most two batches of runs are on their way to their wait.
const BATCH: usize = 2_000;
const STARTS_AT_ONCE: usize = 256;
const BATCH_TIMEOUT: Duration = Duration::from_secs(120);

/// The number of waiting runs, and the figures of the cluster without them.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Waiting {
    waiting_runs: usize,
    fill_seconds: u64,
    empty_rate: f64,
    empty_p99_ms: f64,
    #[serde(rename = "emptyMiB")]
    empty_mib: Vec<f64>,
}

impl Waiting {
    pub(super) fn note(&self) -> String {
        format!(
            "{} waiting runs, started in {} s; without them {:.0} writes a second, p99 {:.2} ms",
            self.waiting_runs, self.fill_seconds, self.empty_rate, self.empty_p99_ms
        )
    }
}

/// Measures the empty cluster, and fills it. Does nothing for other workloads.
pub(super) async fn prepare(
    environment: &Environment,
    options: &Options,
    progress: &Progress,
) -> Result<Option<Waiting>, BenchError> {
    let super::Workload::Waiting { runs } = options.work else { return Ok(None) };
    progress.stage("measuring the empty cluster");
    let mut rounds = Vec::new();
    for _ in 0..options.repeat {
        rounds.push(state::measure_put(environment, options, None).await?);
    }
    let (empty, empty_mib, begun) = (report(options, &rounds, None), environment.memory(), Instant::now());
    progress.stage(&format!("starting {runs} runs"));
    fill(&environment.client_from(0).build()?, runs).await?;
    Ok(Some(Waiting {
        waiting_runs: runs,
        fill_seconds: begun.elapsed().as_secs(),
        empty_rate: empty.rate,
        empty_p99_ms: empty.p99_ms,
        empty_mib,
    }))
}

async fn fill(client: &Client, runs: usize) -> Result<(), BenchError> {
    client.cluster().set_config(&json!({"maxLiveRuns": runs.max(100_000)})).await?;
    for definition in definitions() {
        client.workflows().apply(&definition, None).await?;
    }
    for started in (0..runs).step_by(BATCH) {
        let starts = (started..runs.min(started + BATCH)).map(|number| {
            let start = client.runs().start(Workflow::named(format!("order-{}", number % KINDS)));
            let start = start.input("order", format!("order-{number:026}"));
            let start = start.label("customer", format!("customer-{}", number % 1_000));
            async move { start.send().await.map(drop) }
        });
        stream::iter(starts).buffer_unordered(STARTS_AT_ONCE).try_collect::<()>().await?;
        await_waiting(client, started).await?;
    }
    await_waiting(client, runs).await
}

/// Each workflow has a task, a wait and two further tasks.
fn definitions() -> impl Iterator<Item = Value> {
    let filter = "event.data.data.order == inputs.order";
    let waits: [Value; KINDS] = [
        json!({"id": "held", "wait": "7d"}),
        json!({"id": "held", "wait": {"event": "order.paid", "filter": filter, "timeout": "7d"}}),
        json!({"id": "held", "approval": {"prompt": "Ship this order?", "timeout": "7d"}}),
    ];
    waits.into_iter().enumerate().map(|(kind, wait)| {
        let task = |name: &str| json!({"name": name, "type": "task", "config": super::runs::echoed()});
        let steps = [task("reserve"), wait, task("ship"), task("notify")];
        json!({"name": format!("order-{kind}"), "timeout": "14d", "inputs": {"order": "string"}, "steps": steps})
    })
}

async fn await_waiting(client: &Client, count: usize) -> Result<(), BenchError> {
    let query = RunsQuery { status: Some("waiting".to_owned()), limit: Some(1), ..RunsQuery::default() };
    let begun = Instant::now();
    loop {
        let waiting = client.runs().list(&query).await?.total.unwrap_or(0);
        if waiting >= count as u64 {
            return Ok(());
        }
        if begun.elapsed() > BATCH_TIMEOUT {
            return Err(BenchError::Missing(format!(
                "only {waiting} of {count} runs have reached their wait"
            )));
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
