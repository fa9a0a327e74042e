//! Clients that start runs and tasks. Each start has its own idempotency key and may be sent through several
//! nodes at once. It is retried if its outcome is unknown.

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
    asker::{PlainHttpClient, outcome},
    scene::Scene,
    workers,
};
use crate::load::three_echo_steps;

const PAUSE: Duration = Duration::from_millis(50);
const BEFORE_AGAIN: Duration = Duration::from_millis(100);
/// The maximum number of retries for a start with an unknown outcome.
const AGAIN_MAX: u32 = 10;
/// The limit for failed and for lost attempts, higher than the tests ever reach.
const ATTEMPTS_MAX: u64 = 100;
const WORKFLOW: &str = "two judged steps";

/// The work that is started.
#[derive(Clone, Copy)]
enum Work {
    /// A run of three steps for reliable workers.
    Echo,
    /// A run of two steps for the unreliable components in `workers`.
    Judged,
    /// A standalone task for the unreliable components.
    Task,
}

impl Work {
    fn started(self) -> Started {
        match self {
            Work::Echo | Work::Judged => Started::Run,
            Work::Task => Started::Task,
        }
    }

    fn path(self) -> &'static str {
        match self {
            Work::Echo | Work::Judged => "/runs",
            Work::Task => "/tasks",
        }
    }

    fn body(self, key: &str) -> Value {
        match self {
            Work::Echo => json!({"definition": three_echo_steps(), "labels": {"key": key}}),
            Work::Judged => json!({"definition": two_judged_steps(), "labels": {"key": key}}),
            Work::Task => json!({
                "name": key, "action": workers::ACTION, "timeout": workers::ATTEMPT_MS, "retry": retry(),
            }),
        }
    }
}

fn retry() -> Value {
    json!({"limit": ATTEMPTS_MAX, "delay": 50, "backoff": 1, "jitter": false, "maxLost": ATTEMPTS_MAX})
}

fn two_judged_steps() -> Value {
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

/// Starts runs and tasks until the load ends.
pub async fn work(scene: Arc<Scene>, name: String, mut rng: Rng) -> Result<()> {
    let askers: Vec<PlainHttpClient> = (0..3).map(|_| PlainHttpClient::new()).collect::<Result<_>>()?;
    let (mut number, mut op) = (0u64, 0);
    while scene.goes_on().await {
        number += 1;
        let key = format!("{name}-{number}");
        let work = [Work::Echo, Work::Judged, Work::Task][rng.usize(..3)];
        let places: Vec<usize> =
            (0..rng.usize(1..=askers.len())).map(|_| rng.usize(..scene.urls.len())).collect();
        op += 1;
        let calls = askers.iter().zip(places).enumerate();
        let calls = calls.map(|(caller, (asker, place))| {
            start(&scene, asker, (format!("{name}.{caller}"), op), (place, work, &key))
        });
        let mut outcomes = try_join_all(calls).await?;
        // A client that does not know whether the run exists calls again with the same key.
        for _ in 0..AGAIN_MAX {
            if outcomes.iter().all(|outcome| *outcome != Outcome::Unknown) {
                break;
            }
            sleep(BEFORE_AGAIN).await;
            op += 1;
            let place = rng.usize(..scene.urls.len());
            let again = start(&scene, &askers[0], (format!("{name}.0"), op), (place, work, &key));
            outcomes = vec![again.await?];
        }
        sleep(PAUSE).await;
    }
    Ok(())
}

async fn start(
    scene: &Scene,
    asker: &PlainHttpClient,
    (process, op): (String, u64),
    (place, work, key): (usize, Work, &str),
) -> Result<Outcome> {
    let request = asker.request(Method::POST, &scene.urls[place], work.path());
    let request = request.header("idempotency-key", key).json(&work.body(key));
    let answer = |answer: Answer, body: &Value| {
        let id = [&body["runId"], &body["taskId"]].into_iter().find_map(Value::as_str);
        Answer { id: id.map(str::to_owned), ..answer }
    };
    let call = Call::Start { what: work.started(), idempotency_key: key.to_owned() };
    scene.recorded((&process, op), (&Scene::node(place), call), outcome(request, false, answer)).await
}
