//! Tests of rate limits, fairness, evaluated labels and the list of workspaces, against a real node.

use std::time::Duration;

use orc_client::{
    Client,
    wire::{Fairness, RateLimit},
};
use reqwest::Method;
use serde_json::{Value, json};

use crate::{
    driver::{PollingWorker, ended, start_run},
    node::{Node, NodeClient, server, shared, start, until},
    task_queue::{attempt, fail, offer, schedule},
};

/// Starts a node for a test that offers a built-in action.
async fn own_node() -> Node {
    let mut command = server(1, None);
    command.args(["--bootstrap", "--preset", "testing"]);
    start(command).await
}

/// Registers a polling worker with one slot. Its action is the part of its name before the dot.
async fn worker(node: &NodeClient, name: &str, labels: Value) -> PollingWorker {
    let worker = PollingWorker::new(node, name, &[]).await;
    let body = json!({"capabilities": [name.split('.').next()], "slots": 1, "labels": labels});
    node.put(&format!("/components/{name}"), &body.to_string()).await.ok(200);
    worker
}

async fn orc(node: &NodeClient, line: &str) -> String {
    let mut command = tokio::process::Command::new(env!("CARGO_BIN_EXE_orc"));
    let output = command.args(["--addr", &node.base]).args(line.split(' ')).output().await.expect("orc runs");
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

/// A node caches the reasons for 100 ms, so the right one may take that long to appear.
async fn assert_waits_for(node: &NodeClient, task: &str, part: &str) {
    until(|| async {
        let view = node.read(&format!("/tasks/{task}")).await.ok(200);
        view["waitingFor"].to_string().contains(part).then_some(())
    })
    .await;
}

#[tokio::test]
async fn an_operator_limits_an_action_and_lifts_the_limit() {
    let node = shared().await;
    orc(&node, "action limit throttled 1/h").await;
    assert!(orc(&node, "action limits").await.contains("throttled"));
    let worker = worker(&node, "throttled", json!({})).await;
    orc(&node, "task schedule first -a throttled").await;
    worker.complete(json!(1)).await;
    let second = orc(&node, "task schedule second -a throttled --fairness-key x --rate-limit 9/1m -q").await;
    assert_waits_for(&node, &second, "rate limit").await;
    orc(&node, "action limit throttled --remove").await;
    assert_eq!(worker.complete(json!(2)).await["taskId"], second);
}

#[tokio::test]
async fn tasks_of_two_keys_take_turns_within_their_rate_limit() {
    let node = shared().await;
    let tasks = Client::builder().nodes([&node.base]).build().unwrap().tasks();
    for key in ["a", "a", "a", "b", "b"] {
        let task = tasks.schedule(key).action("turns").payload([key]).fairness(Fairness::new(key));
        task.rate_limit(RateLimit::new(2, Duration::from_millis(200))).send().await.unwrap();
    }
    let (worker, mut starts) = (worker(&node, "turns", json!({})).await, Vec::new());
    for key in ["a", "b", "a", "b", "a"] {
        let task = worker.complete(json!(1)).await;
        assert_eq!(task["payload"], json!([key]));
        starts.push(tasks.get(task["taskId"].as_str().unwrap()).await.unwrap().started_at.unwrap().0);
    }
    assert!(starts.windows(3).all(|three| three[2] - three[0] >= 200), "{starts:?}");
}

#[tokio::test]
async fn a_requeued_task_keeps_its_rate_limit() {
    let node = shared().await;
    offer(&node, "hourly", "hourly").await;
    let limit = json!({"limit": 1, "per": "1h"});
    let dead =
        schedule(&node, json!({"rateLimit": limit, "name": "a", "action": "hourly", "retry": {"limit": 1}}))
            .await;
    fail(&node, &attempt(&node, "hourly").await, "BROKEN").await;
    assert_waits_for(&node, &orc(&node, &format!("task retry {dead} -q")).await, "tasks/hourly").await;
}

#[tokio::test]
async fn wrong_settings_are_refused_with_their_place() {
    let node = shared().await;
    for (field, value, wrong) in [
        ("rateLimit", json!({"limit": 0, "per": "1s"}), "limit"),
        ("rateLimit", json!({"limit": 1, "per": "32d"}), "per"),
        ("rateLimit", json!({"limit": 1, "per": "soon"}), "per"),
        ("rateLimit", json!({"limit": 1, "per": "1s", "key": "orc.action:a"}), "key"),
        ("fairness", json!({"key": "a", "weight": 0}), "weight"),
    ] {
        let body = json!([{"name": "a"}, {"name": "b", field: value}]).to_string();
        let problem = node.post("/tasks", &body).await.problem(422, "VALIDATION_FAILED");
        assert_eq!(problem["errors"][0]["pointer"], format!("/1/{field}/{wrong}"));
    }
    node.put("/actions/a/limit", r#"{"limit":1,"per":0}"#).await.problem(422, "VALIDATION_FAILED");
    node.read("/workspaces?cursor=x").await.problem(400, "BAD_REQUEST");
}

#[tokio::test]
async fn items_go_to_the_workers_that_their_labels_name() {
    let node = shared().await;
    let step = json!({"id": "a", "action": "zoned", "foreach": {"items": "['eu', 'us']"}, "with": {"zone": "${{ item }}"},
        "labels": {"zone": "${{ item }}"}, "fairness": {"key": "${{ item }}"},
        "rateLimit": {"key": "zone-${{ item }}", "limit": 1, "per": "1h"}});
    let run = start_run(&node, &json!({"name": "Zoned", "steps": [step]})).await;
    for zone in ["us", "eu"] {
        let worker = worker(&node, &format!("zoned.{zone}"), json!({"zone": zone})).await;
        assert_eq!(worker.complete(json!(1)).await["payload"]["zone"], zone);
    }
    assert_eq!(ended(&node, &run).await["status"], "completed");
}

#[tokio::test]
async fn an_agent_goes_to_the_worker_with_its_provider() {
    let process = own_node().await;
    let node = process.client();
    let steps = ["one", "two"].map(|name| json!({"id": name, "agent": {"provider": name, "prompt": "hi"}}));
    start_run(&node, &json!({"name": "Agents", "steps": [{"id": "both", "parallel": steps}]})).await;
    for name in ["two", "one"] {
        let worker =
            worker(&node, &format!("agent.{name}"), json!({format!("orc.provider.{name}"): "true"})).await;
        assert_eq!(worker.complete(json!(1)).await["stepId"], name);
    }
}

#[tokio::test]
async fn the_retry_of_a_block_replaces_its_lost_workspace() {
    let process = own_node().await;
    let node = process.client();
    let first = worker(&node, "run.a", json!({"orc.setup": "1", "orc.disk": "a"})).await;
    let second = worker(&node, "run.b", json!({"orc.setup": "1", "orc.disk": "b"})).await;
    let steps = ["clone", "build"].map(|id| json!({"id": id, "run": "true"}));
    let block =
        json!({"id": "job", "workspace": true, "retry": {"limit": 2, "delay": "1ms"}, "steps": steps});
    let run = start_run(&node, &json!({"name": "Lost", "steps": [block]})).await;
    first.complete(json!({})).await;
    orc(&node, "cluster config --set components.disconnectGrace=100").await;
    node.call(Method::DELETE, "/components/run.a", "").await;
    for step in ["clone", "build"] {
        assert_eq!(second.complete(json!({})).await["stepId"], step);
    }
    assert_eq!(ended(&node, &run).await["status"], "completed");
    let events = node.read("/events?types=workflow.workspaceLost").await.ok(200);
    assert_eq!(events["items"][0]["subject"], run);
}

#[tokio::test]
async fn workspaces_and_windows_survive_a_restart() {
    let data = tempfile::tempdir().unwrap();
    let boot = || {
        let mut command = server(1, Some(data.path()));
        command.arg("--bootstrap");
        start(command)
    };
    let process = boot().await;
    let node = process.client();
    let limit = json!({"key": "kept", "limit": 3, "per": "1h"});
    let step = json!({"id": "a", "run": "true", "foreach": {"items": "[1, 2, 3]"}, "workspace": true, "rateLimit": limit});
    let run = start_run(&node, &json!({"name": "Kept", "steps": [step]})).await;
    let worker = worker(&node, "run", json!({"orc.setup": "1", "orc.disk": "d"})).await;
    for _ in 0..3 {
        worker.complete(json!({})).await;
    }
    ended(&node, &run).await;
    // A snapshot writes the rows to the disk, so the node does not merely replay its log.
    orc(&node, "cluster snapshot").await;
    drop(process);
    let process = boot().await;
    let node = process.client();
    let first = node.read("/workspaces?disk=d&limit=2").await.ok(200);
    let rest = format!("/workspaces?disk=d&cursor={}", first["nextCursor"].as_str().unwrap());
    assert_eq!(node.read(&rest).await.ok(200)["items"].as_array().unwrap().len(), 1);
    assert_eq!(node.read("/workspaces?disk=c").await.ok(200)["items"], json!([]));
    let task = schedule(&node, json!({"name": "a", "action": "run", "rateLimit": limit})).await;
    assert_waits_for(&node, &task, "kept").await;
}

#[tokio::test]
async fn the_fairness_benchmark_reports_waiting_times() {
    let node = shared().await;
    let report = orc(&node, "bench fairness --burst 50 --seconds 1 --warm-up 1ms -o json").await;
    let report: Value = serde_json::from_str(&report).unwrap();
    assert!(report["errors"] == 0 && report["p99Ms"].is_number(), "{report}");
}
