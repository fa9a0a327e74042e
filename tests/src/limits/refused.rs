//! Repeatedly sends requests that the cluster must reject. Each request exceeds one limit.

use std::{sync::Arc, time::Duration};

use reqwest::{Method, RequestBuilder};
use serde_json::{Value, json};
use tokio::time::{MissedTickBehavior, interval};

use super::{
    fill::{INBOX, LATER},
    harness::{Harness, answer},
};

/// The interval between two calls of one kind.
const INTERVAL: Duration = Duration::from_secs(2);
const KIB: usize = 1 << 10;

/// A call that exceeds a limit.
pub struct OverLimitCall {
    pub limit: &'static str,
    /// The expected answer.
    pub expected: &'static str,
    call: fn(&Harness, usize) -> Option<RequestBuilder>,
}

/// The calls that the cluster must reject. Each exceeds either a per-request limit or a capacity that
/// [`super::fill`] has used up.
pub const OVER_LIMIT_CALLS: [OverLimitCall; 19] = [
    OverLimitCall { limit: "live runs", expected: "429 LIMIT_EXCEEDED", call: start },
    OverLimitCall { limit: "live tasks", expected: "429 LIMIT_EXCEEDED", call: task },
    OverLimitCall { limit: "durable messages", expected: "429 QUEUE_FULL", call: durable },
    OverLimitCall { limit: "signals of a run", expected: "429 LIMIT_EXCEEDED", call: signal },
    OverLimitCall { limit: "paused actions", expected: "429 LIMIT_EXCEEDED", call: pause },
    OverLimitCall { limit: "workflows", expected: "429 LIMIT_EXCEEDED", call: workflow },
    OverLimitCall { limit: "versions of a workflow", expected: "429 LIMIT_EXCEEDED", call: version },
    OverLimitCall { limit: "schedules", expected: "429 LIMIT_EXCEEDED", call: schedule },
    OverLimitCall { limit: "snapshots", expected: "429 LIMIT_EXCEEDED", call: snapshot },
    OverLimitCall { limit: "body", expected: "413 PAYLOAD_TOO_LARGE", call: body },
    OverLimitCall { limit: "payload", expected: "413 PAYLOAD_TOO_LARGE", call: payload },
    OverLimitCall { limit: "result", expected: "413 PAYLOAD_TOO_LARGE", call: result },
    OverLimitCall { limit: "definition", expected: "422 VALIDATION_FAILED", call: definition },
    OverLimitCall { limit: "steps", expected: "422 VALIDATION_FAILED", call: steps },
    OverLimitCall { limit: "depth of JSON", expected: "422 VALIDATION_FAILED", call: depth },
    OverLimitCall { limit: "expression", expected: "422 VALIDATION_FAILED", call: expression },
    OverLimitCall { limit: "key", expected: "400 BAD_REQUEST", call: key },
    OverLimitCall {
        limit: "one idempotency key, two bodies",
        expected: "422 IDEMPOTENCY_KEY_REUSED",
        call: reused,
    },
    OverLimitCall { limit: "kept events", expected: "410 EVENTS_COMPACTED", call: old_event },
];

/// Repeats a call, sending it to each node in turn.
pub async fn send_repeatedly(harness: Arc<Harness>, over_limit: &'static OverLimitCall) {
    let mut ticks = interval(INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    for turn in 0..usize::MAX {
        ticks.tick().await;
        let Some(request) = (over_limit.call)(&harness, turn) else { continue };
        let (status, body) = answer(request).await;
        let id = |name: &str| body[name].as_str().map(str::to_owned);
        match (status.starts_with('2'), over_limit.limit) {
            (false, _) => harness.tally.count(over_limit.limit, status),
            // A new run or task may be accepted, because others end and free up capacity.
            (true, "live runs") => id("runId").into_iter().for_each(|id| harness.runs.add(id)),
            (true, "live tasks") => id("taskId").into_iter().for_each(|id| harness.tasks.add(id)),
            (true, _) => harness.tally.count(over_limit.limit, status),
        }
    }
}

fn post(harness: &Harness, turn: usize, path: &str, body: &Value) -> RequestBuilder {
    harness.request(Method::POST, turn, path).json(body)
}

fn start(harness: &Harness, turn: usize) -> Option<RequestBuilder> {
    Some(post(harness, turn, "/runs", &json!({"workflow": "short"})))
}

fn task(harness: &Harness, turn: usize) -> Option<RequestBuilder> {
    Some(post(
        harness,
        turn,
        "/tasks",
        &json!({"name": "waits", "action": LATER, "queueTimeout": 86_400_000}),
    ))
}

fn durable(harness: &Harness, turn: usize) -> Option<RequestBuilder> {
    let body = json!({"type": "note", "durable": true, "payload": turn});
    Some(post(harness, turn, &format!("/components/{INBOX}/messages"), &body))
}

fn signal(harness: &Harness, turn: usize) -> Option<RequestBuilder> {
    // Send the signal to a run that stays queued throughout the test. A queued run consumes no signals, so
    // they pile up to the limit.
    let run = harness.queued.get()?;
    Some(post(harness, turn, &format!("/runs/{run}/signals/go"), &json!({"data": 1})))
}

fn pause(harness: &Harness, turn: usize) -> Option<RequestBuilder> {
    Some(harness.request(Method::POST, turn, &format!("/actions/more-{turn}/pause")))
}

fn one_step(name: &str, text: &str) -> Value {
    json!({"name": name, "steps": [{"name": "one", "type": "task", "config": {"action": "echo", "text": text}}]})
}

fn workflow(harness: &Harness, turn: usize) -> Option<RequestBuilder> {
    Some(post(harness, turn, "/workflows", &one_step(&format!("more-{turn}"), "x")))
}

fn version(harness: &Harness, turn: usize) -> Option<RequestBuilder> {
    Some(post(harness, turn, "/workflows", &one_step("changed", &format!("more {turn}"))))
}

fn schedule(harness: &Harness, turn: usize) -> Option<RequestBuilder> {
    let body = json!({"id": format!("more-{turn}"), "workflow": "short", "cron": "0 0 29 2 *"});
    Some(post(harness, turn, "/schedules", &body))
}

fn snapshot(harness: &Harness, turn: usize) -> Option<RequestBuilder> {
    Some(post(harness, turn, "/state/snapshots", &json!({})))
}

fn body(harness: &Harness, turn: usize) -> Option<RequestBuilder> {
    let body = json!({"value": "x".repeat(KIB * KIB)});
    Some(harness.request(Method::PUT, turn, "/state/keys/beyond").json(&body))
}

fn payload(harness: &Harness, turn: usize) -> Option<RequestBuilder> {
    Some(post(harness, turn, "/tasks", &json!({"name": "large", "payload": "x".repeat(256 * KIB)})))
}

fn result(harness: &Harness, turn: usize) -> Option<RequestBuilder> {
    let task = harness.tasks.last()?;
    let body = json!({"token": 1, "output": "x".repeat(256 * KIB)});
    Some(post(harness, turn, &format!("/tasks/{task}/complete"), &body))
}

fn definition(harness: &Harness, turn: usize) -> Option<RequestBuilder> {
    Some(post(harness, turn, "/runs", &json!({"definition": one_step("long", &"x".repeat(256 * KIB))})))
}

fn steps(harness: &Harness, turn: usize) -> Option<RequestBuilder> {
    let steps: Vec<Value> =
        (0..1_001).map(|number| json!({"name": format!("s{number}"), "run": "echo"})).collect();
    Some(post(harness, turn, "/runs", &json!({"definition": {"name": "many", "steps": steps}})))
}

fn depth(harness: &Harness, turn: usize) -> Option<RequestBuilder> {
    let text = format!("{{\"value\":{}{}}}", "[".repeat(500_000), "]".repeat(500_000));
    let request = harness.request(Method::PUT, turn, "/state/keys/beyond");
    Some(request.header("content-type", "application/json").body(text))
}

fn expression(harness: &Harness, turn: usize) -> Option<RequestBuilder> {
    let step =
        json!({"name": "one", "type": "condition", "if": format!("1 < {}", "1 + ".repeat(1_024) + "1")});
    let condition = json!({"name": "two", "type": "condition", "condition": "1 < 2"});
    Some(post(harness, turn, "/runs", &json!({"definition": {"name": "long", "steps": [step, condition]}})))
}

fn key(harness: &Harness, turn: usize) -> Option<RequestBuilder> {
    let path = format!("/state/keys/{}", "k".repeat(513));
    Some(harness.request(Method::PUT, turn, &path).json(&json!({"value": 1})))
}

fn reused(harness: &Harness, turn: usize) -> Option<RequestBuilder> {
    let request =
        harness.request(Method::PUT, turn, "/state/keys/reused").header("idempotency-key", "reused");
    Some(request.json(&json!({"value": turn})))
}

fn old_event(harness: &Harness, turn: usize) -> Option<RequestBuilder> {
    Some(harness.request(Method::GET, turn, "/events/1"))
}
