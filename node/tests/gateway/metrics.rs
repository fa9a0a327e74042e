//! Tests that the metrics are documented and have the expected values after a known workload.

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use orc_client::{Client, TaskError, Worker};
use serde_json::{Value, json};

use crate::{
    driver::{ended, start_run},
    exposition::Exposition,
    node::{NodeClient, server, start, until},
};

/// Only a leader with followers reports this metric.
const ABSENT_ALONE: &str = "orc_raft_replication_lag";

async fn scrape(node: &NodeClient) -> Exposition {
    let answer = node.get("/metrics").await;
    let kind = answer.headers()["content-type"].to_str().expect("ASCII").to_owned();
    assert_eq!(kind, "text/plain; version=0.0.4; charset=utf-8");
    Exposition::read(&answer.text().await.expect("text"))
}

/// Builds a worker that answers `ping` and offers two actions. `fit` fails once and then succeeds, while
/// `break` always fails.
fn worker(node: &NodeClient) -> Worker {
    let client = Client::builder().nodes([node.base.clone()]).build().expect("a client");
    let tried = Arc::new(AtomicBool::new(false));
    let fit = move |_, _: Value| {
        let first = !tried.swap(true, Ordering::AcqRel);
        async move { if first { Err(TaskError::new("FLAKY", "the first time")) } else { Ok(json!(1)) } }
    };
    let broken = |_, _: Value| async { Err::<Value, _>(TaskError::permanent("BROKEN", "never")) };
    let pong = |_: Value| async { Ok::<_, TaskError>(json!("pong")) };
    let worker = Worker::new(client).id("learner").slots(3);
    worker.task_fn("fit", fit).task_fn("break", broken).on_message("ping", pong)
}

/// Runs a workload that includes retried, failed and waiting tasks, a message, and writes of state keys.
async fn work(node: &NodeClient) {
    let definition = json!({"name": "metered \"x\"", "steps": [
        {"id": "fit", "type": "task", "config": {"action": "fit"}, "retry": {"limit": 3, "delay": 10}},
        {"id": "pause", "type": "delay", "delay": 20}]});
    let run = start_run(node, &definition).await;
    let run = ended(node, &run).await;
    assert_eq!((&run["status"], &run["steps"][0]["attempts"]), (&json!("completed"), &json!(2)), "{run}");
    let task = node.post("/tasks", r#"{"name":"broken","action":"break"}"#).await.ok(201);
    let path = format!("/tasks/{}/wait?timeout=20000", task["taskId"].as_str().expect("an id"));
    assert_eq!(node.read(&path).await.ok(200)["status"], "failed");
    node.post("/tasks", r#"{"name":"idle","action":"nobody","priority":"HIGH"}"#).await.ok(201);
    let reply = node.post("/components/learner/messages?timeout=20000", r#"{"type":"ping"}"#).await.ok(200);
    assert_eq!(reply["payload"], "pong", "{reply}");
    for value in 0..3 {
        let body = json!({ "value": value }).to_string();
        node.put("/state/keys/metered.key", &body).await.ok(200);
    }
}

#[tokio::test]
async fn metrics_match_a_known_workload() {
    let mut command = server(1, None);
    command.args(["--bootstrap", "--preset", "testing"]);
    let node = start(command).await;
    let node = &node.client();
    let before = scrape(node).await;
    assert_eq!((before.sum("orc_workflow_runs_total"), before.sum("orc_state_writes_total")), (0.0, 0.0));
    let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
    let running = tokio::spawn(worker(node).run(async move {
        // The worker stops when the stop signal is sent or its sender is dropped.
        let _ = stopped.await;
    }));
    work(node).await;
    // Wait until the metrics reflect the whole workload. Some metrics are updated by events, and others are
    // refreshed ten times a second.
    let is_done = |metrics: &Exposition| {
        metrics.sum("orc_state_writes_total") > 2.0
            && metrics.sum("orc_tasks_dead") + metrics.sum("orc_state_keys") > 1.0
    };
    let up_to_date = || async { Some(scrape(node).await).filter(is_done) };
    let now = until(up_to_date).await;
    let expected = [
        ("orc_workflow_runs_total", &[("workflow", "metered \"x\""), ("status", "completed")][..], 1.0),
        ("orc_workflow_runs_active", &[], 0.0),
        ("orc_workflow_run_duration_seconds_count", &[], 1.0),
        ("orc_step_duration_seconds_count", &[("type", "task")], 1.0),
        ("orc_step_duration_seconds_count", &[("type", "delay")], 1.0),
        ("orc_tasks_queued", &[("action", "nobody"), ("priority", "HIGH")], 1.0),
        ("orc_tasks_total", &[("status", "failed")], 1.0),
        ("orc_task_queue_wait_seconds_count", &[("action", "fit")], 2.0),
        ("orc_task_duration_seconds_count", &[("action", "fit")], 2.0),
        ("orc_task_duration_seconds_count", &[("action", "break")], 1.0),
        ("orc_task_retries_total", &[], 1.0),
        ("orc_tasks_dead", &[], 1.0),
        ("orc_error_recoveries_total", &[("result", "recovered")], 1.0),
        ("orc_error_recoveries_total", &[("result", "failed")], 1.0),
        ("orc_components_connected", &[], 1.0),
        ("orc_component_slots", &[("state", "free")], 3.0),
        ("orc_component_slots", &[("state", "used")], 0.0),
        ("orc_component_response_seconds_count", &[("component", "learner")], 1.0),
        ("orc_message_queue_depth", &[("component", "learner")], 0.0),
        ("orc_state_keys", &[], 1.0),
        ("orc_state_writes_total", &[], 3.0),
        ("orc_raft_is_leader", &[], 1.0),
        ("orc_raft_leader_changes_total", &[], 1.0),
        ("orc_health_check_ok", &[("check", "diskLatency")], 1.0),
        ("orc_metrics_entries_missed_total", &[], 0.0),
        ("orc_sse_clients", &[], 0.0),
    ];
    for (name, labels, value) in expected {
        assert_eq!(now.get(name, labels), Some(value), "{name} {labels:?}");
    }
    let pause = now.get("orc_step_duration_seconds_sum", &[("type", "delay")]);
    assert!(pause.is_some_and(|seconds| (0.02..20.0).contains(&seconds)), "{pause:?}");
    let applied = now.get("orc_raft_applied_index", &[]);
    assert!(applied > Some(1.0) && applied <= now.get("orc_raft_commit_index", &[]));
    for name in ["orc_storage_bytes", "process_resident_memory_bytes", "process_start_time_seconds"] {
        assert!(now.get(name, &[]) > Some(1_000.0), "{name}");
    }
    let span = now.get("orc_events_span_seconds", &[]);
    assert!(span.is_some_and(|seconds| (0.02..600.0).contains(&seconds)), "{span:?}");
    assert!(now.get("orc_start_seconds", &[("phase", "log")]) > Some(0.0));
    every_metric_is_documented(&now);
    drop(stop);
    running.await.expect("no panic").expect("the worker drains");
}

fn every_metric_is_documented(metrics: &Exposition) {
    let rows = include_str!("../../../docs/reference/metrics.md").lines().filter_map(|line| {
        let mut cells = line.strip_prefix("| `")?.split('|');
        Some((cells.next()?.trim().strip_suffix('`')?, cells.next()?.trim()))
    });
    // An open node without a certificate, agents and integrations has no series for them, or for refusals.
    let absent = [
        ABSENT_ALONE,
        "orc_agent_cost_usd_total",
        "orc_agent_guessed_cost_usd_total",
        "orc_access_refused_total",
        "orc_tls_ends_seconds",
        "orc_integration_failing",
    ];
    let documented: BTreeSet<(&str, &str)> =
        rows.filter(|(name, _)| !absent.contains(name) && !name.starts_with("orc_agent_work_")).collect();
    let metrics: BTreeSet<(&str, &str)> =
        metrics.0.iter().map(|(name, family)| (name.as_str(), family.kind.as_str())).collect();
    assert_eq!(metrics, documented);
}

#[tokio::test]
async fn concurrent_scrapes_miss_no_series() {
    let process = crate::connection_limits::with(&[]).await;
    let node = process.client();
    for number in 0..40 {
        node.post("/tasks", &json!({"name": "waits", "action": format!("a{number}")}).to_string())
            .await
            .ok(201);
    }
    let series = || async {
        let text = node.get("/metrics").await.text().await.expect("a text");
        text.lines().filter(|line| line.starts_with("orc_tasks_queued{") && line.ends_with(" 1")).count()
    };
    until(|| async { (series().await == 40).then_some(()) }).await;
    for _ in 0..25 {
        assert_eq!(futures::future::join_all((0..16).map(|_| series())).await, [40; 16]);
    }
}
