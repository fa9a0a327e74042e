//! Tests the batch commands, which apply one action to all runs that match a filter.

use serde_json::json;

use super::{assert_contains, documents, json, orc, refused};
use crate::{
    lists::run,
    node::{NodeClient, shared},
};

/// Counts the runs of a workflow with this status.
async fn count(node: &NodeClient, workflow: &str, status: &str) -> usize {
    let output = orc(node, &["runs", "ls", "--workflow", workflow, "--status", status, "-q"]).await;
    output.lines().count()
}

#[tokio::test]
async fn a_batch_is_counted_confirmed_executed_and_reported() {
    let node = shared().await;
    for team in ["a", "a", "b"] {
        run(&node, "cmd-batched", json!({ "team": team })).await;
    }
    let cancel = ["runs", "cancel", "--workflow", "cmd-batched", "--label", "team:a", "--all-matching"];
    let with = |more: &'static [&'static str]| [&cancel[..], more].concat();
    assert_eq!(orc(&node, &with(&["--dry-run"])).await, "2 runs match");
    assert_eq!(json(&node, &with(&["--dry-run"])).await, json!({"matched": 2, "more": false}));
    assert_contains(&refused(&node, 2, &cancel).await, &["Cancel 2 runs?", "--yes"]);
    assert_eq!(count(&node, "cmd-batched", "cancelled").await, 0);
    let done = json(&node, &with(&["--yes", "--reason", "because"])).await;
    assert_eq!((&done["status"], &done["changed"]), (&json!("completed"), &json!(2)), "{done}");
    assert_eq!(count(&node, "cmd-batched", "cancelled").await, 2);
    let cancelled = orc(&node, &["runs", "ls", "--workflow", "cmd-batched", "--label", "team:a", "-q"]).await;
    assert_contains(
        &orc(&node, &["runs", "get", cancelled.lines().next().expect("a run")]).await,
        &["because"],
    );
    assert_eq!(orc(&node, &with(&["--yes", "--status", "failed"])).await, "0 runs match");

    let id = done["id"].as_str().expect("an id");
    let output = orc(&node, &["batch", "get", id]).await;
    assert_eq!(output, format!("✓ completed  {id} 2 of 2 changed, 0 refused, 0 failed"));
    assert_contains(&orc(&node, &["batch", "list"]).await, &["BATCH", "ACTION", id, "cancel"]);
    assert_contains(&orc(&node, &["batch", "ls", "-o", "wide"]).await, &["STARTED", "ago"]);
    assert!(orc(&node, &["batch", "ls", "-q"]).await.lines().any(|line| line == id));
    let lines = documents(&orc(&node, &["batch", "ls", "-o", "jsonl"]).await);
    assert!(lines.iter().any(|batch| batch["id"] == *id && batch["matched"] == 2));
    assert_contains(
        &orc(&node, &["batch", "get", id, "-o", "yaml"]).await,
        &["action: cancel", "status: completed"],
    );
    assert_eq!(orc(&node, &["batch", "cancel", id, "-q"]).await, id);
    let gone = ["runs", "rm", "--label", "team:a", "--workflow", "cmd-batched", "--all-matching", "--yes"];
    assert_contains(&orc(&node, &gone).await, &["2 of 2 changed"]);
    orc(&node, &["runs", "terminate", "--workflow", "cmd-batched", "--all-matching", "--yes"]).await;
    assert_eq!(count(&node, "cmd-batched", "waiting").await, 0);
}

#[tokio::test]
async fn runs_are_paused_resumed_and_retried_together() {
    let node = shared().await;
    for _ in 0..2 {
        run(&node, "cmd-together", json!({})).await;
    }
    let all = async |verb: &str| {
        let workflow = if verb == "retry" { "cmd-broken" } else { "cmd-together" };
        orc(&node, &["runs", verb, "--workflow", workflow, "--all-matching", "-y"]).await
    };
    assert_contains(&all("pause").await, &["2 of 2 changed"]);
    assert_eq!(count(&node, "cmd-together", "paused").await, 2);
    assert_contains(&all("resume").await, &["2 of 2 changed"]);
    assert_eq!(count(&node, "cmd-together", "paused").await, 0);
    all("terminate").await;

    let gate = json!([{"id": "gate", "condition": "false", "onFalse": "fail"}]);
    let broken = json!({"definition": {"name": "cmd-broken", "steps": gate}}).to_string();
    node.post("/runs?wait=20000", &broken).await.ok(201);
    assert_contains(&all("retry").await, &["1 of 1 changed"]);
    let newest = orc(&node, &["runs", "ls", "--workflow", "cmd-broken", "--limit", "1", "-q"]).await;
    assert_contains(&orc(&node, &["runs", "get", &newest]).await, &["retry of run_"]);
}

#[tokio::test]
async fn an_invalid_batch_is_refused() {
    let node = shared().await;
    let id = run(&node, "cmd-unbatched", json!({})).await;
    assert_contains(
        &refused(&node, 2, &["runs", "cancel", &id, "--dry-run"]).await,
        &["--all-matching", "not both"],
    );
    assert_contains(&refused(&node, 2, &["runs", "cancel", &id, "--status", "failed"]).await, &["not both"]);
    refused(&node, 2, &["runs", "cancel", &id, "--all-matching"]).await;
    refused(&node, 2, &["runs", "cancel", "--workflow", "cmd-unbatched"]).await;
    refused(&node, 2, &["runs", "retry", "--workflow", "cmd-unbatched", "--all-matching", "--all"]).await;
    let all = refused(&node, 2, &["runs", "cancel", "--all-matching", "--yes"]).await;
    assert_contains(&all, &["VALIDATION_FAILED", "filter"]);
    assert_eq!(node.read(&format!("/runs/{id}")).await.ok(200)["status"], "waiting");
    for verb in ["get", "cancel"] {
        assert_contains(
            &refused(&node, 5, &["batch", verb, "bat_0-7"]).await,
            &["NOT_FOUND", "hint:", "node-7"],
        );
    }
    orc(&node, &["runs", "terminate", &id]).await;
}
