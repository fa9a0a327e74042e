//! Measures the latency of ordinary calls, with one call of each kind in flight at a time. Only accepted
//! calls are measured.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use anyhow::Result;
use reqwest::Method;
use serde_json::{Value, json};
use tokio::{
    task::JoinSet,
    time::{Instant, MissedTickBehavior, interval},
};

use super::harness::{Harness, answer};
use crate::chaos::statistics::Times;

/// The interval between two calls of one kind.
const INTERVAL: Duration = Duration::from_millis(50);
const WRITE: &str = "write of a key";
/// The name of the probe that starts runs. When the run queue is full, the probe is rejected until a run
/// ends.
const START: &str = "start of a run";
/// The key that is written and read.
pub const KEY: &str = "probe";
/// The component that replies to the probes' messages.
pub const RESPONDER: &str = "pal";

/// An ordinary call.
struct Kind {
    name: &'static str,
    method: Method,
    path: fn(&Harness) -> Option<String>,
    body: fn(usize) -> Option<Value>,
}

const KINDS: [Kind; 7] = [
    Kind { name: WRITE, method: Method::PUT, path: |_| key(), body: |turn| Some(json!({"value": turn})) },
    Kind { name: "read of a key", method: Method::GET, path: |_| key(), body: |_| None },
    Kind {
        name: START,
        method: Method::POST,
        path: |_| Some("/runs".to_owned()),
        body: |_| Some(json!({"workflow": "short"})),
    },
    Kind {
        name: "look at a run",
        method: Method::GET,
        path: |harness| Some(format!("/runs/{}", harness.runs.last()?)),
        body: |_| None,
    },
    Kind {
        name: "list of runs",
        method: Method::GET,
        path: |_| Some("/runs?limit=20".to_owned()),
        body: |_| None,
    },
    Kind {
        name: "view of the cluster",
        method: Method::GET,
        path: |_| Some("/cluster".to_owned()),
        body: |_| None,
    },
    Kind {
        name: "message and its reply",
        method: Method::POST,
        path: |_| Some(format!("/components/{RESPONDER}/messages")),
        body: |turn| Some(json!({"type": "hello", "payload": turn})),
    },
];

fn key() -> Option<String> {
    Some(format!("/state/keys/{KEY}"))
}

/// The latencies of accepted calls, by kind.
pub type Latencies = BTreeMap<&'static str, Vec<Duration>>;

/// The results of the probes.
#[derive(Default)]
pub struct Measurements {
    latencies: Mutex<Latencies>,
    /// The number of acknowledged writes.
    pub written: AtomicU64,
}

impl Measurements {
    /// Returns the latencies that were measured since the previous `take`.
    pub fn take(&self) -> Latencies {
        std::mem::take(&mut *self.latencies.lock().unwrap_or_else(PoisonError::into_inner))
    }

    fn add(&self, kind: &'static str, took: Duration) {
        self.latencies.lock().unwrap_or_else(PoisonError::into_inner).entry(kind).or_default().push(took);
    }
}

pub fn kinds() -> impl Iterator<Item = &'static str> {
    KINDS.iter().map(|kind| kind.name)
}

/// The latencies of one kind.
pub fn times(latencies: &Latencies, kind: &str) -> Times {
    Times::new(latencies.get(kind).cloned().unwrap_or_default())
}

/// Starts all probes.
pub fn start(harness: &Arc<Harness>, tasks: &mut JoinSet<()>) -> Result<Arc<Measurements>> {
    let measurements = Arc::new(Measurements::default());
    for kind in &KINDS {
        // Each probe has its own client, so that it shares no connection with the load generator.
        let own = Arc::new(Harness::new(harness.urls.clone())?);
        tasks.spawn(call(harness.clone(), own, kind, measurements.clone()));
    }
    Ok(measurements)
}

async fn call(
    harness: Arc<Harness>,
    own: Arc<Harness>,
    kind: &'static Kind,
    measurements: Arc<Measurements>,
) {
    let mut ticks = interval(INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    for turn in 0..usize::MAX {
        ticks.tick().await;
        let Some(path) = (kind.path)(&harness) else { continue };
        let mut request = own.request(kind.method.clone(), turn, &path);
        if let Some(body) = (kind.body)(turn) {
            request = request.json(&body);
        }
        let began = Instant::now();
        let (status, body) = answer(request).await;
        if !status.starts_with('2') {
            harness.tally.count(kind.name, status);
            continue;
        }
        measurements.add(kind.name, began.elapsed());
        match kind.name {
            WRITE => drop(measurements.written.fetch_add(1, Ordering::Relaxed)),
            START => {
                if let Some(id) = body["runId"].as_str() {
                    harness.runs.add(id.to_owned());
                }
            }
            _ => {}
        }
    }
}
