//! Hooks and event triggers with `debounce`. The tests of the state machine check the timing.

use reqwest::Method;
use serde_json::{Value, json};

use crate::{
    driver::ended,
    node::{NodeClient, shared, until},
    webhooks::signature,
};

fn document(name: &str, triggers: &Value) -> String {
    let steps = json!([{"id": "seen", "condition": "trigger.debounced > 0"}]);
    json!({"name": name, "triggers": triggers, "steps": steps}).to_string()
}

async fn only_run(node: &NodeClient, workflow: &str) -> Value {
    let runs = until(|| async {
        let page = node.read(&format!("/runs?workflow={workflow}")).await.ok(200);
        page["items"].as_array().filter(|runs| !runs.is_empty()).cloned()
    })
    .await;
    assert_eq!(runs.len(), 1, "{runs:?}");
    ended(node, runs[0]["id"].as_str().expect("an id")).await
}

#[tokio::test]
async fn deliveries_with_the_same_key_start_one_run_with_the_last_body() {
    let node = shared().await;
    let apply = async |quiet: &str| {
        let debounce = json!({"for": quiet, "key": "${{ trigger.body.ref }}"});
        let triggers = json!({"webhook": {"id": "git", "secret": "TEST_HOOK", "debounce": debounce}});
        node.post("/workflows", &document("pushes", &triggers)).await.ok(201);
    };
    let deliver = async |id: &str, body: Value| {
        let signed = signature("s3cret", &body.to_string());
        let headers = [("x-hub-signature-256", signed.as_str()), ("x-github-delivery", id)];
        node.call_with(Method::POST, "/hooks/pushes/git", &body.to_string(), &headers).await
    };
    apply("1h").await;
    for (id, branch) in [("1", "main"), ("2", "dev"), ("3", "main"), ("1", "main")] {
        assert_eq!(deliver(id, json!({"ref": branch})).await.ok(202)["debounced"], true);
    }
    deliver("4", json!({})).await.problem(422, "VALIDATION_FAILED");
    deliver("5", json!({"ref": "x".repeat(257)})).await.problem(422, "VALIDATION_FAILED");
    apply("1ms").await;
    deliver("6", json!({"ref": "main"})).await.ok(202);
    let run = only_run(&node, "pushes").await;
    let found = json!([run["conclusion"], run["trigger"]["deliveryId"], run["trigger"]["debounced"]]);
    assert_eq!(found, json!(["success", "6", 3]));
    let held = &node.read("/workflows/pushes").await.ok(200)["debounced"];
    assert_eq!(json!([held[0]["key"], held[0]["count"], held[1]]), json!(["dev", 1, null]));
}

#[tokio::test]
async fn events_in_a_row_start_one_run() {
    let node = shared().await;
    for (quiet, numbers) in [("1h", 0..5), ("1ms", 5..6)] {
        let triggers = json!({"event": {"type": "page.edited", "debounce": quiet}});
        node.post("/workflows", &document("edits", &triggers)).await.ok(201);
        for n in numbers {
            node.post("/events", &json!({"type": "page.edited", "data": {"n": n}}).to_string()).await.ok(202);
        }
    }
    let trigger = &only_run(&node, "edits").await["trigger"];
    assert_eq!(json!([trigger["event"]["data"]["data"]["n"], trigger["debounced"]]), json!([5, 6]));
}

#[tokio::test]
async fn mistakes_in_debounce_are_explained() {
    let node = shared().await;
    for (debounce, words) in [
        (json!("25h"), "between 1ms and 24h"),
        (json!({"maxWait": "1s"}), "`for`"),
        (json!({"for": "2s", "maxWait": "1s"}), "at least as long"),
        (json!({"for": "2s", "key": "trigger.id"}), "has no expression"),
        (json!({"for": "2s", "key": "${{ steps.seen.status }}"}), "steps"),
    ] {
        let triggers = json!({"event": {"type": "a.b", "debounce": debounce}});
        let answer = node.post("/workflows", &document("mistaken", &triggers)).await;
        assert!(answer.status == 422 && answer.text.contains(words), "{}", answer.text);
    }
}
