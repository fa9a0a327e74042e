//! Two load generators. One starts runs at a fixed rate, and the other measures write latency.

use std::{
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use orc_client::{Client, Workflow};
use serde_json::{Value, json};
use tokio::{
    task::{JoinHandle, JoinSet},
    time::{Instant, MissedTickBehavior, interval, sleep},
};

/// The definition of a run with three steps for the action `echo`.
pub fn three_echo_steps() -> Value {
    let step =
        |name: &str| json!({"name": name, "type": "task", "config": {"action": "echo", "text": "hello"}});
    json!({"name": "three steps", "steps": [step("one"), step("two"), step("three")]})
}

/// The results of a load.
#[derive(Debug, Default)]
pub struct Report {
    /// The ids of the accepted runs.
    pub accepted: Vec<String>,
    /// The errors of calls that failed after all retries.
    pub failed: Vec<String>,
}

/// A load generator that keeps starting runs at a fixed rate until it is stopped.
pub struct Load {
    stop: Arc<AtomicBool>,
    task: JoinHandle<Report>,
}

impl Load {
    /// `rate` is the number of runs per second.
    pub fn start(client: Client, rate: u32, definition: Value) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let task = tokio::spawn(drive(client, rate, definition, stop.clone()));
        Load { stop, task }
    }

    /// Stops the load, waits for pending answers, and returns the results.
    pub async fn finish(self) -> anyhow::Result<Report> {
        self.stop.store(true, Ordering::Relaxed);
        Ok(self.task.await?)
    }
}

async fn drive(client: Client, rate: u32, definition: Value, stop: Arc<AtomicBool>) -> Report {
    let mut report = Report::default();
    let mut calls = JoinSet::new();
    let mut ticks = interval(Duration::from_secs(1) / rate);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Burst);
    while !stop.load(Ordering::Relaxed) {
        ticks.tick().await;
        let (client, definition) = (client.clone(), definition.clone());
        calls.spawn(async move {
            let answer = client.runs().start(Workflow::definition(definition)).send().await;
            answer.map(|run| run.id().to_owned())
        });
        while let Some(call) = calls.try_join_next() {
            report.take(call);
        }
    }
    while let Some(call) = calls.join_next().await {
        report.take(call);
    }
    report
}

type Call = Result<Result<String, orc_client::Error>, tokio::task::JoinError>;

impl Report {
    fn take(&mut self, call: Call) {
        match call {
            Ok(Ok(id)) => self.accepted.push(id),
            Ok(Err(error)) => self.failed.push(error.to_string()),
            Err(error) => self.failed.push(error.to_string()),
        }
    }
}

/// Writes a key repeatedly, and records the times of each call and its acknowledgement.
pub struct Probe {
    acknowledged: Arc<Mutex<Vec<(Instant, Instant)>>>,
    task: JoinHandle<()>,
}

impl Probe {
    /// Starts to write the key `probe` through all nodes.
    pub fn start(urls: Vec<String>) -> anyhow::Result<Self> {
        let client = Client::builder()
            .nodes(urls)
            .timeout(Duration::from_secs(1))
            .attempt_timeout(Duration::from_millis(250))
            .build()?;
        let acknowledged = Arc::new(Mutex::new(Vec::new()));
        let list = acknowledged.clone();
        let task = tokio::spawn(async move {
            for number in 0..u64::MAX {
                let start = Instant::now();
                if client.state().set("probe", number).await.is_ok() {
                    list.lock().unwrap_or_else(PoisonError::into_inner).push((start, Instant::now()));
                }
                sleep(Duration::from_millis(10)).await;
            }
        });
        Ok(Probe { acknowledged, task })
    }

    /// Waits for the first acknowledgement of a write that began after `since`. Returns the time from `since`
    /// to that acknowledgement.
    pub async fn next_after(&self, since: Instant, within: Duration) -> anyhow::Result<Duration> {
        let deadline = since + within;
        loop {
            let found = {
                let list = self.acknowledged.lock().unwrap_or_else(PoisonError::into_inner);
                list.iter().rev().take_while(|(start, _)| *start >= since).last().map(|(_, end)| *end - since)
            };
            if let Some(took) = found {
                return Ok(took);
            }
            anyhow::ensure!(Instant::now() < deadline, "no write was acknowledged within {within:?}");
            sleep(Duration::from_millis(5)).await;
        }
    }
}

impl Drop for Probe {
    fn drop(&mut self) {
        self.task.abort();
    }
}
