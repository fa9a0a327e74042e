//! Tests `orc runs retry` and `orc runs rerun`.

use serde_json::json;

use super::{assert_contains, json, orc, orc_stderr, refused};
use crate::{
    driver::{PollingWorker, ended, start_run},
    node::shared,
    retries::chain,
};

#[tokio::test]
async fn a_run_is_retried_from_its_failed_steps_or_from_the_start() {
    let node = shared().await;
    let worker = PollingWorker::new(&node, "cmd-retrier", &["cmd-retry"]).await;
    let run = start_run(&node, &chain("cmd-retried", "cmd-retry")).await;
    assert_contains(&refused(&node, 6, &["runs", "retry", &run]).await, &["INVALID_TRANSITION"]);
    worker.complete(json!({"v": 1})).await;
    worker.fail().await;
    ended(&node, &run).await;
    let output = orc(&node, &["runs", "retry", &run]).await;
    assert_contains(&output, &["Run run_", &format!("a retry of {run}")]);
    assert_eq!(worker.complete(json!({"v": 2})).await["payload"]["step"], "second");
    worker.complete(json!({"v": 3})).await;
    let newest = orc(&node, &["runs", "ls", "--workflow", "cmd-retried", "--limit", "1", "-q"]).await;
    assert_eq!(ended(&node, &newest).await["status"], "completed");
    assert_contains(&orc(&node, &["runs", "get", &newest]).await, &[&format!("retry of {run}")]);
    assert_contains(&refused(&node, 6, &["runs", "retry", &newest]).await, &["hint:", "rerun"]);

    let whole = orc(&node, &["runs", "retry", &run, "--all", "-q"]).await;
    assert_eq!(worker.complete(json!({})).await["payload"]["step"], "first");
    orc(&node, &["runs", "terminate", &whole]).await;
}

#[tokio::test]
async fn a_run_is_repeated_with_other_inputs_or_from_a_step() {
    let node = shared().await;
    let worker = PollingWorker::new(&node, "cmd-rerunner", &["cmd-rerun"]).await;
    let run = start_run(&node, &chain("cmd-rerun", "cmd-rerun")).await;
    for v in 1..=3 {
        worker.complete(json!({ "v": v })).await;
    }
    ended(&node, &run).await;
    let of = ["runs", "rerun", &run];
    let from = ["--from-step", "third", "-i", "n=5", "--step-input", r#"{"step": "other"}"#];
    let started = json(&node, &[&of[..], &from].concat()).await;
    assert_eq!(started["origin"], json!({"runId": run, "how": "rerun"}));
    assert_eq!(worker.complete(json!({"v": 30})).await["payload"]["step"], "other");
    let view = ended(&node, started["runId"].as_str().expect("an id")).await;
    assert_eq!((&view["inputs"], &view["steps"][1]["output"]["v"]), (&json!({"n": 5}), &json!(2)));

    let wrong = refused(&node, 8, &[&of[..], &["--from-step", "thrid"]].concat()).await;
    assert_contains(&wrong, &["VALIDATION_FAILED", "/fromStep", "thrid"]);
    assert_contains(&refused(&node, 8, &[&of[..], &["-i", "n=x"]].concat()).await, &["/inputs/n"]);
    refused(&node, 2, &[&of[..], &["--step-input", "{}"]].concat()).await;
    let hint = orc_stderr(&node, &of).await;
    let again = hint.strip_prefix("watch it: orc runs watch ").unwrap_or_else(|| panic!("{hint}"));
    assert_eq!(worker.complete(json!({})).await["payload"]["step"], "first");
    orc(&node, &["runs", "terminate", again]).await;
}
