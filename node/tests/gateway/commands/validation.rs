//! Tests that validating and applying agree about a file, over HTTP and on the command line.

use orc_domain::ClusterConfig;
use orc_workflow::definition::{Compiler, STORED_MAX, stored_bytes};
use serde_json::{Value, json};

use super::{assert_contains, file, orc, refused};
use crate::node::{NodeClient, server, shared, start, until};

async fn assert_refused_everywhere(node: &NodeClient, document: &Value, words: &str) {
    let (text, folder) = (document.to_string(), tempfile::tempdir().expect("a folder"));
    let report = node.post("/workflows/validate", &text).await.ok(200);
    let problem = node.post("/workflows", &text).await.problem(422, "VALIDATION_FAILED");
    assert_eq!((&report["valid"], &report["errors"]), (&json!(false), &problem["errors"]));
    let path = file(&folder, "workflow.json", &text);
    for command in ["validate", "apply"] {
        assert_contains(&refused(node, 8, &["workflow", command, &path]).await, &[words]);
    }
}

#[tokio::test]
async fn the_largest_valid_workflow_can_be_applied() {
    // Without a preset, the node has the same defaults as the command line.
    let folder = tempfile::tempdir().expect("a folder");
    let mut command = server(1, Some(&folder.path().join("data")));
    command.arg("--bootstrap");
    let node = start(command).await;
    let client = node.client();
    let document = |padding: usize| {
        let (env, steps) = (json!({"A": "x".repeat(100_000)}), vec![json!({"run": "true"}); 30]);
        json!({"name": "n", "id": "n".repeat(63), "description": "x".repeat(padding), "env": env, "steps": steps})
    };
    let compiled = Compiler::new(&ClusterConfig::default()).text(&document(0).to_string()).expect("it fits");
    // The empty lists of labels and schedules take one byte each.
    let room = STORED_MAX - stored_bytes(&compiled.definition) - 2;
    let path = file(&folder, "largest.json", &document(room).to_string());
    orc(&client, &["workflow", "validate", &path]).await;
    orc(&client, &["workflow", "apply", &path]).await;
    assert_refused_everywhere(&client, &document(room + 3), "copy of the `env`").await;
}

#[tokio::test]
async fn a_file_that_can_run_but_cannot_be_stored_is_invalid() {
    let node = shared().await;
    let crons = |count| json!({"cron": vec![json!({"schedule": "0 3 * * *"}); count]});
    let inputs = json!({"a": {"default": "x".repeat(160_000)}});
    let concurrency = json!({"group": "${{ trigger.body.ref }}", "limit": 1});
    for (mut document, words) in [
        (json!({"name": format!("1{}é", "a".repeat(60))}), "an `id` of its own"),
        (json!({"name": "unstorable", "triggers": crons(20), "inputs": inputs}), "and schedules"),
        (json!({"name": "unstorable", "triggers": crons(1), "concurrency": concurrency}), "`cron-1`"),
    ] {
        document["steps"] = json!([{"action": "echo"}]);
        assert_refused_everywhere(&node, &document, words).await;
        let inline = node.post("/workflows/validate?inline=true", &document.to_string()).await.ok(200);
        assert_eq!(inline["valid"], true);
    }
}

#[tokio::test]
async fn validation_warns_of_an_id_that_another_workflow_has() {
    let node = shared().await;
    let named = |name: &str| json!({"name": name, "steps": [{"action": "echo"}]}).to_string();
    node.post("/workflows", &named("Taken C")).await.ok(201);
    let report = node.post("/workflows/validate", &named("Taken C++")).await.ok(200);
    assert_contains(&report["warnings"].to_string(), &["has the id `taken-c`"]);
}

#[tokio::test]
async fn a_warning_has_a_position_and_shows_on_the_run() {
    let node = shared().await;
    let steps = json!([{"http": {"url": "http://chat.test/", "json": {}}, "if": false}]);
    let document = json!({"name": "Warned", "steps": steps});
    let report = node.post("/workflows/validate", &document.to_string()).await.ok(200);
    let detail = &report["warningDetails"][0];
    assert_eq!((&detail["pointer"], &detail["line"]), (&json!("/steps/0/http/json"), &json!(1)));
    let started = node.post("/runs", &json!({"definition": document}).to_string()).await.ok(201);
    let path = format!("/runs/{}", started["runId"].as_str().expect("an id"));
    let run =
        until(|| async { Some(node.read(&path).await.ok(200)).filter(|run| run["warnings"].is_array()) })
            .await;
    assert_eq!(run["warnings"], report["warnings"]);
    assert_contains(&run["warnings"].to_string(), &["write `body`"]);
}
