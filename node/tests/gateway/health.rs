//! Tests what the health checks measure, and how a node behaves when a check fails and recovers.

use std::collections::BTreeSet;

use reqwest::Method;
use serde_json::{Value, json};

use crate::node::{Answer, server, shared, start, until};

const CHECKS: [&str; 14] = [
    "applyLag",
    "clock",
    "componentCoordinator",
    "diskLatency",
    "diskSpace",
    "heartbeats",
    "jobs",
    "leader",
    "memory",
    "nodes",
    "proposer",
    "stateManager",
    "taskScheduler",
    "workflowManager",
];

fn check<'a>(status: &'a Value, name: &str) -> &'a Value {
    let checks = status["health"]["checks"].as_array().expect("a list");
    checks.iter().find(|check| check["name"] == name).unwrap_or_else(|| panic!("no check {name}: {status}"))
}

#[tokio::test]
async fn every_check_has_a_measurement_and_a_message() {
    let node = shared().await;
    let status = node.read("/status").await.ok(200);
    let checks = status["health"]["checks"].as_array().expect("a list");
    let names: BTreeSet<&str> = checks.iter().filter_map(|check| check["name"].as_str()).collect();
    assert_eq!(names, CHECKS.into());
    for check in checks {
        assert_eq!(check["status"], "ok", "{check}");
        assert!(
            check["measured"].is_u64() && check["limit"].is_u64() && check["unit"].is_string(),
            "{check}"
        );
        assert!(check["message"].as_str().is_some_and(|text| text.len() > 10), "{check}");
    }
    assert!(check(&status, "diskSpace")["measured"].as_u64() > Some(0));
    assert!(check(&status, "diskLatency")["measured"].as_u64() > Some(0));
    assert_eq!(
        (&status["health"]["healthy"], &status["health"]["unhealthyComponents"]),
        (&json!(true), &json!([]))
    );
    assert!(status["health"]["checkedAt"].is_string());
}

#[tokio::test]
async fn a_node_is_not_ready_while_its_disk_is_unwritable() {
    let folder = tempfile::tempdir().expect("a folder");
    let mut command = server(1, Some(folder.path()));
    command.args(["--bootstrap", "--set", "cluster.healthCheckInterval=100ms"]);
    let node = start(command).await;
    let api = node.client();
    let healthy = || async { api.read("/status").await.ok(200)["healthy"] == true };
    assert!(healthy().await);

    // Make the disk check fail by replacing its probe file with a folder.
    let probe = folder.path().join("health.probe");
    until(|| async {
        // Retry, because a health check may recreate the file before the folder is created.
        let _ = std::fs::remove_file(&probe);
        std::fs::create_dir(&probe).ok()
    })
    .await;
    until(|| async { (!healthy().await).then_some(()) }).await;
    let status = api.read("/status").await.ok(200);
    assert_eq!(status["health"]["unhealthyComponents"], json!(["diskLatency"]));
    let found = check(&status, "diskLatency");
    assert_eq!((&found["status"], found.get("measured")), (&json!("unhealthy"), None));
    let answer = Answer::of(api.get("/readyz").await).await;
    let problem = answer.problem(503, "NOT_READY");
    assert!(problem["detail"].as_str().is_some_and(|text| text.starts_with("diskLatency: ")), "{problem}");

    std::fs::remove_dir(&probe).expect("the probe exists");
    until(|| async { (api.get("/readyz").await.status() == 200).then_some(()) }).await;
    assert!(healthy().await);
}

#[tokio::test]
async fn a_node_low_on_memory_refuses_new_work_only() {
    let folder = tempfile::tempdir().expect("a folder");
    let mut command = server(1, Some(folder.path()));
    command.args(["--bootstrap", "--set", "memory.max=200MiB", "--set", "cluster.healthCheckInterval=100ms"]);
    let node = start(command).await;
    let api = node.client();
    let value = json!({ "value": "v".repeat(1_000_000) }).to_string();
    let key = [("idempotency-key", "told-again")];
    let first = || api.call_with(Method::PUT, "/state/keys/first", &value, &key);
    assert_eq!(first().await.status, 200);
    let mut refused = None;
    for number in 0..500 {
        let answer = api.put(&format!("/state/keys/more.{number}"), &value).await;
        if answer.status != 200 {
            refused = Some(answer);
            break;
        }
    }
    let problem = refused.expect("500 MB do not fit into 200 MiB").problem(507, "INSUFFICIENT_STORAGE");
    assert!(
        problem["detail"].as_str().is_some_and(|text| text.contains("of 200 MiB are in use")),
        "{problem}"
    );
    first().await.ok(200); // a repeated call gets its first answer, as it was executed
    api.read("/state/keys/first").await.ok(200);
    let deleted = api.call(Method::DELETE, "/state/keys/first", "").await;
    assert!((200..300).contains(&deleted.status), "{}", deleted.text);
    // Keep writing until the memory check fails, because the node may have dropped below its memory limit
    // again.
    until(|| async {
        api.put("/state/keys/again", &value).await;
        let status = api.read("/status").await.ok(200);
        (check(&status, "memory")["status"] == "unhealthy").then_some(())
    })
    .await;
    assert_eq!(api.get("/readyz").await.status(), 200, "other requests are still answered");
}

#[tokio::test]
async fn the_disk_must_sync_within_half_of_the_election_timeout() {
    let status = shared().await.read("/status").await.ok(200);
    assert_eq!(check(&status, "diskLatency")["limit"], 1_000_000, "raft.election-min is 2 s");
}
