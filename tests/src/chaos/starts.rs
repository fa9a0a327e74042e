//! Clients that start runs and tasks. Each start request has its own idempotency key and may be sent through
//! several nodes concurrently. A request is retried if its outcome is unknown.

use std::sync::Arc;

use anyhow::Result;
use fastrand::Rng;
use futures::future::try_join_all;
use orc_check::{
    automaton::{Plans, StepPlan},
    history::{Answer, Call, Outcome, Started},
};
use reqwest::Method;
use serde_json::{Value, json};
use tokio::time::{Duration, sleep};

use super::{
    harness::Harness,
    http::{HttpClient, outcome},
    workers,
};
use crate::load::three_echo_steps;

const PAUSE: Duration = Duration::from_millis(50);
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// The maximum number of retries for a start request with an unknown outcome.
const RETRIES_MAX: u32 = 10;
/// The limit on both failed and lost attempts. It is high enough that the tests never reach it.
const ATTEMPTS_MAX: u64 = 100;
const WORKFLOW: &str = "two judged steps";

/// The kind of work to start.
#[derive(Clone, Copy)]
enum Work {
    /// A run of three steps for reliable workers.
    Echo,
    /// A run of two steps for the unreliable components in `workers`.
    Unreliable,
    /// A standalone task for the unreliable components.
    Task,
}

impl Work {
    fn started(self) -> Started {
        match self {
            Work::Echo | Work::Unreliable => Started::Run,
            Work::Task => Started::Task,
        }
    }

    fn path(self) -> &'static str {
        match self {
            Work::Echo | Work::Unreliable => "/runs",
            Work::Task => "/tasks",
        }
    }

    fn body(self, key: &str) -> Value {
        match self {
            Work::Echo => json!({"definition": three_echo_steps(), "labels": {"key": key}}),
            Work::Unreliable => json!({"definition": two_unreliable_steps(), "labels": {"key": key}}),
            Work::Task => json!({
                "name": key, "action": workers::ACTION, "timeout": workers::ATTEMPT_MS, "retry": retry(),
            }),
        }
    }
}

fn retry() -> Value {
    json!({"limit": ATTEMPTS_MAX, "delay": 50, "backoff": 1, "jitter": false, "maxLost": ATTEMPTS_MAX})
}

fn two_unreliable_steps() -> Value {
    let step = |name: &str| {
        let config = json!({"action": workers::ACTION});
        json!({"name": name, "type": "task", "config": config, "timeout": workers::ATTEMPT_MS, "retry": retry()})
    };
    json!({"name": WORKFLOW, "steps": [step("one"), step("two")]})
}

/// The dependencies of the steps, which the checker cannot learn from events.
pub fn plans() -> Plans {
    let step = |needs: &[&str]| StepPlan {
        needs: needs.iter().map(|need| (*need).to_owned()).collect(),
        attempts_max: Some(ATTEMPTS_MAX),
        lost_max: Some(ATTEMPTS_MAX),
    };
    let steps = [("one".to_owned(), step(&[])), ("two".to_owned(), step(&["one"]))];
    [(WORKFLOW.to_owned(), steps.into())].into()
}

/// Keeps starting new runs and tasks until the load ends.
pub async fn work(harness: Arc<Harness>, name: String, mut rng: Rng) -> Result<()> {
    let http_clients: Vec<HttpClient> = (0..3).map(|_| HttpClient::new()).collect::<Result<_>>()?;
    let (mut number, mut op) = (0u64, 0);
    while harness.should_continue().await {
        number += 1;
        let key = format!("{name}-{number}");
        let work = [Work::Echo, Work::Unreliable, Work::Task][rng.usize(..3)];
        let places: Vec<usize> =
            (0..rng.usize(1..=http_clients.len())).map(|_| rng.usize(..harness.urls.len())).collect();
        op += 1;
        let calls = http_clients.iter().zip(places).enumerate();
        let calls = calls.map(|(caller, (http, place))| {
            start(&harness, http, format!("{name}.{caller}"), op, place, work, &key)
        });
        let mut outcomes = try_join_all(calls).await?;
        // If the client does not know whether the run was created, it retries with the same key.
        for _ in 0..RETRIES_MAX {
            if outcomes.iter().all(|outcome| *outcome != Outcome::Unknown) {
                break;
            }
            sleep(RETRY_DELAY).await;
            op += 1;
            let place = rng.usize(..harness.urls.len());
            let again = start(&harness, &http_clients[0], format!("{name}.0"), op, place, work, &key);
            outcomes = vec![again.await?];
        }
        sleep(PAUSE).await;
    }
    Ok(())
}

async fn start(
    harness: &Harness,
    http: &HttpClient,
    process: String,
    op: u64,
    place: usize,
    work: Work,
    key: &str,
) -> Result<Outcome> {
    let request = http.request(Method::POST, &harness.urls[place], work.path());
    let request = request.header("idempotency-key", key).json(&work.body(key));
    let answer = |answer: Answer, body: &Value| {
        let id = [&body["runId"], &body["taskId"]].into_iter().find_map(Value::as_str);
        Answer { id: id.map(str::to_owned), ..answer }
    };
    let call = Call::Start { what: work.started(), idempotency_key: key.to_owned() };
    harness.recorded(&process, op, &Harness::node(place), call, outcome(request, false, answer)).await
}
