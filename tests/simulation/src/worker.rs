//! Simulated components that poll for attempts over HTTP. Most attempts complete normally, but some fail, or
//! are reported late or twice.

use std::{rc::Rc, time::Duration};

use anyhow::Result;
use fastrand::Rng;
use hyper::Method;
use orc_check::history::{Call, Outcome};
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::{
    harness::{Harness, Phase},
    http::{ApiRequest, Http},
    load::outcome,
    system,
};

const SLOTS: u32 = 8;
/// How early a wait step may end without counting as a violation. The tolerance is one simulation step plus
/// 1/2,000 of the longest wait.
const EARLY_MAX: Duration = Duration::from_millis(102);
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// The duration of a slow attempt, in milliseconds. It exceeds the attempt timeout. The result of such a slow
/// attempt may arrive while the next attempt is running.
const TOO_LONG: std::ops::Range<u64> = 5_100..6_200;

/// Executes attempts until the final phase of the simulation, in which all nodes are running again.
pub async fn work(harness: Rc<Harness>, name: String, mut rng: Rng) -> Result<()> {
    let (mut http, mut registered, mut received) = (Http::default(), false, 0u64);
    let component = format!("/components/{name}");
    let path = format!("{component}/poll");
    while harness.phase() <= Phase::Ending {
        let node = Harness::http(harness.random_member(&mut rng));
        if !registered {
            // The display name deliberately differs from the id, because the cluster must identify a
            // component by its id alone.
            let body =
                json!({"type": "worker", "name": "impostor", "capabilities": ["work"], "slots": SLOTS});
            let asked = http.call(&node, ApiRequest::new(Method::PUT, &component).json(body)).await;
            registered = asked.is_ok_and(|reply| reply.status.is_success());
        }
        // Use the same node until it fails, so that the session stays open.
        while registered && harness.phase() <= Phase::Ending {
            let Ok(reply) =
                http.call(&node, ApiRequest::new(Method::POST, &path).json(json!({"wait": "1s"}))).await
            else {
                break;
            };
            if !reply.status.is_success() {
                registered = reply.status != hyper::StatusCode::NOT_FOUND;
                break;
            }
            for assignment in reply.body["tasks"].as_array().into_iter().flatten() {
                let task = assignment["taskId"].as_str().unwrap_or_default().to_owned();
                let token = assignment["token"].as_u64().unwrap_or_default();
                harness.record_attempt(&name, task.clone(), token)?;
                let pause = Pause::of(assignment);
                pause.check(&harness);
                received += 1;
                let mark = format!("{name}.{received}");
                let doing = attempt(harness.clone(), mark, task, token, pause, rng.fork());
                tokio::task::spawn_local(async move { doing.await.expect("the record can be written") });
            }
            if rng.u32(..50) == 0 {
                break;
            }
        }
        sleep(RETRY_DELAY).await;
    }
    Ok(())
}

/// A step before or after a waiting step. The wait is measured with a clock that no fault affects.
struct Pause {
    run: String,
    say: String,
    lasts: Duration,
}

impl Pause {
    fn of(assignment: &Value) -> Pause {
        let payload = &assignment["payload"];
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let lasts = Duration::from_millis(payload["wait"].as_u64().unwrap_or(0));
        Pause { run: text(&assignment["runId"]), say: text(&payload["say"]), lasts }
    }

    /// Records the start of the wait when the preceding step is first reported as completed.
    fn begin(&self, harness: &Harness) {
        if self.say == "before" {
            harness.paused.borrow_mut().entry(self.run.clone()).or_insert_with(system::elapsed);
        }
    }

    /// Checks that the step after the wait did not start too early (P14).
    fn check(&self, harness: &Harness) {
        if harness.time_lost.get() {
            return;
        }
        if let Some(began) = harness.paused.borrow().get(&self.run).filter(|_| self.say == "after") {
            let took = system::elapsed() - *began;
            if took + EARLY_MAX < self.lasts {
                let Pause { run, lasts, .. } = self;
                let violation = format!("P14: the wait of {lasts:?} of {run} was over after {took:?}");
                harness.violations.borrow_mut().push(violation);
            }
        }
    }
}

/// Executes an attempt and reports its result, sometimes twice.
async fn attempt(
    harness: Rc<Harness>,
    mark: String,
    task: String,
    token: u64,
    pause: Pause,
    mut rng: Rng,
) -> Result<()> {
    let takes = match rng.u32(..100) {
        0..5 => rng.u64(TOO_LONG),
        5..15 => rng.u64(500..1500),
        _ => rng.u64(1..300),
    };
    sleep(Duration::from_millis(takes)).await;
    let how = if rng.u32(..100) < 5 { "fail" } else { "complete" };
    if how == "complete" {
        pause.begin(&harness);
    }
    report(&harness, &task, token, how, &mark, &mut rng).await?;
    if rng.u32(..100) < 5 {
        report(&harness, &task, token, how, &format!("{mark}-again"), &mut rng).await?;
    }
    Ok(())
}

/// Reports a result, and retries until a node answers. `mark` serves as the idempotency key.
async fn report(
    harness: &Harness,
    task: &str,
    token: u64,
    how: &str,
    mark: &str,
    rng: &mut Rng,
) -> Result<()> {
    let body = match how {
        "fail" => json!({"token": token, "error": {"code": "NO_LUCK", "message": mark}}),
        _ => json!({"token": token, "output": mark}),
    };
    let (path, mut http, mut op) = (format!("/tasks/{task}/{how}"), Http::default(), 0);
    while harness.phase() <= Phase::Ending {
        op += 1;
        let node = harness.random_member(rng);
        let request = ApiRequest::new(Method::POST, &path).header("idempotency-key", mark).json(body.clone());
        let asked = async {
            let reply = http.call(&Harness::http(node), request).await;
            outcome(reply, false, |answer, _: &Value| answer)
        };
        let call = Call::Report { task: task.to_owned(), token, mark: mark.to_owned() };
        let reported = harness.recorded(mark, op, &Harness::node(node), call, asked).await?;
        if matches!(reported, Outcome::Ok(_) | Outcome::Rejected { conflict: true }) {
            break;
        }
        sleep(RETRY_DELAY).await;
    }
    Ok(())
}
