//! Tests retries and reruns. Also checks that a repeated request does not start a second run.

use serde_json::{Value, json};

use crate::{
    driver::{PollingWorker, ended, id_of, start_run, start_with},
    node::shared,
};

pub fn chain(name: &str, action: &str) -> Value {
    let step = |id: &str| json!({"id": id, "type": "task", "config": {"action": action, "step": id}});
    json!({"name": name, "inputs": {"n": {"type": "integer", "default": 1}},
        "steps": [step("first"), step("second"), step("third")]})
}

#[tokio::test]
async fn a_retry_continues_from_the_failed_step() {
    let node = shared().await;
    let worker = PollingWorker::new(&node, "retrier", &["retried"]).await;
    let body = json!({"definition": chain("retried", "retried"), "inputs": {"n": 7},
        "labels": {"team": "x"}, "priority": "HIGH"});
    let run = start_with(&node, &body).await;
    let retry = format!("/runs/{run}/retry");
    node.post(&retry, "").await.problem(409, "INVALID_TRANSITION");
    worker.complete(json!({"v": 1})).await;
    worker.fail().await;
    assert_eq!(ended(&node, &run).await["status"], "failed");

    let answer = node.post(&retry, "").await;
    let started = answer.ok(201);
    assert_eq!(started["origin"], json!({"runId": run, "how": "retry"}));
    let second = id_of(&started);
    assert!(answer.header("location").ends_with(&second));
    assert_eq!(worker.complete(json!({"v": 2})).await["payload"]["step"], "second");
    assert_eq!(worker.complete(json!({"v": 3})).await["payload"]["step"], "third");
    let view = ended(&node, &second).await;
    assert_eq!((&view["status"], &view["outputs"]), (&json!("completed"), &json!({"v": 3})), "{view}");
    assert_eq!((&view["inputs"], &view["labels"]["team"]), (&json!({"n": 7}), &json!("x")));
    assert_eq!((&view["priority"], &view["origin"]["runId"]), (&json!(3), &json!(run)));
    assert_eq!(view["steps"][0]["output"], json!({"v": 1}), "the output is reused");
    let refused = node.post(&format!("/runs/{second}/retry"), "").await.problem(409, "INVALID_TRANSITION");
    assert!(refused["hint"].as_str().is_some_and(|hint| hint.ends_with("/rerun")), "{refused}");

    let third = id_of(&node.post(&retry, r#"{"failedOnly":false}"#).await.ok(201));
    assert_eq!(worker.complete(json!({})).await["payload"]["step"], "first", "all steps run again");
    node.post(&format!("/runs/{third}/terminate"), "").await.ok(200);
}

#[tokio::test]
async fn a_retry_continues_a_called_workflow_from_its_failed_step() {
    let node = shared().await;
    let worker = PollingWorker::new(&node, "trainer", &["training"]).await;
    node.post("/workflows", &chain("Training", "training").to_string()).await.ok(201);
    let call = json!({"id": "model", "workflow": "training", "inputs": {"n": "${{ inputs.n }}"}});
    let body = json!({"definition": {"name": "Nightly", "inputs": {"n": {"type": "integer"}}, "steps": [call]}, "inputs": {"n": 2}});
    let run = start_with(&node, &body).await;
    worker.complete(json!({"v": 1})).await;
    worker.fail().await;
    assert_eq!(ended(&node, &run).await["status"], "failed");

    let retry = format!("/runs/{run}/retry");
    let second = id_of(&node.post(&retry, "").await.ok(201));
    assert_eq!(worker.fail().await["payload"]["step"], "second", "the first step is reused");
    ended(&node, &second).await;
    let third = id_of(&node.post(&format!("/runs/{second}/retry"), "").await.ok(201));
    assert_eq!(
        worker.complete(json!({"v": 2})).await["payload"]["step"],
        "second",
        "the next retry reuses the first step, too"
    );
    assert_eq!(worker.complete(json!({"v": 3})).await["payload"]["step"], "third");
    assert_eq!(ended(&node, &third).await["steps"][0]["output"], json!({"v": 3}));

    let edited = json!({"inputs": {"n": 5}}).to_string();
    for (path, body) in [(retry, r#"{"failedOnly":false}"#), (format!("/runs/{run}/rerun"), &edited)] {
        let anew = id_of(&node.post(&path, body).await.ok(201));
        assert_eq!(
            worker.take().await["payload"]["step"],
            "first",
            "{path} {body} starts with the first step"
        );
        node.post(&format!("/runs/{anew}/terminate"), "").await.ok(200);
    }
}

#[tokio::test]
async fn a_rerun_begins_at_any_step_with_other_inputs_or_another_config() {
    let node = shared().await;
    let worker = PollingWorker::new(&node, "rerunner", &["rerun"]).await;
    let run = start_run(&node, &chain("rerun", "rerun")).await;
    for v in 1..=3 {
        worker.complete(json!({ "v": v })).await;
    }
    assert_eq!(ended(&node, &run).await["status"], "completed");
    let path = format!("/runs/{run}/rerun");

    let body = json!({"fromStep": "second", "inputs": {"n": 5}, "stepInput": {"step": "${{ inputs.n }}"}});
    let started = node.post(&path, &body.to_string()).await.ok(201);
    assert_eq!(started["origin"], json!({"runId": run, "how": "rerun"}));
    assert_eq!(worker.complete(json!({"v": 20})).await["payload"], json!({"step": 5}));
    assert_eq!(worker.complete(json!({"v": 30})).await["payload"]["step"], "third");
    let view = ended(&node, &id_of(&started)).await;
    let outputs: Vec<&Value> = (0..3).map(|place| &view["steps"][place]["output"]["v"]).collect();
    assert_eq!(outputs, [1, 20, 30], "{view}");
    assert_eq!(view["inputs"], json!({"n": 5}));

    for (body, pointer) in [
        (json!({"fromStep": "secnd"}), "/fromStep"),
        (json!({"fromStep": "second[0]"}), "/fromStep"),
        (json!({"inputs": {"n": "x"}}), "/inputs/n"),
        (json!({"inputs": [1]}), "/inputs"),
        (json!({"stepInput": {}}), "/stepInput"),
    ] {
        let problem = node.post(&path, &body.to_string()).await.problem(422, "VALIDATION_FAILED");
        assert_eq!(problem["errors"][0]["pointer"], pointer, "{problem}");
    }
    node.post(&path, r#"{"from":"second"}"#).await.problem(400, "BAD_REQUEST");

    let whole = id_of(&node.post(&path, "").await.ok(201));
    assert_eq!(worker.complete(json!({})).await["payload"]["step"], "first");
    node.post(&format!("/runs/{whole}/terminate"), "").await.ok(200);
}

#[tokio::test]
async fn a_run_with_the_same_dedupe_value_starts_once() {
    let node = shared().await;
    let definition = json!({"name": "once", "steps": [{"name": "Wait", "type": "delay", "delay": 600_000}]});
    let body = json!({"definition": definition, "dedupe": "order-7"}).to_string();
    let run = id_of(&node.post("/runs", &body).await.ok(201));
    let key = [("idempotency-key", "once-and-again")];
    let again = node.call_with(reqwest::Method::POST, "/runs", &body, &key).await.ok(200);
    assert_eq!((&again["runId"], &again["deduplicated"]), (&json!(run), &json!(true)));
    let replayed = node.call_with(reqwest::Method::POST, "/runs", &body, &key).await;
    assert_eq!(replayed.ok(200), again, "the same key gets the same answer");
    assert_eq!(replayed.header("idempotent-replayed"), "true");
    assert_eq!(node.read(&format!("/runs/{run}")).await.ok(200)["dedupe"], "order-7");

    let other = json!({"definition": definition, "dedupe": "order-8"});
    let other = start_with(&node, &other).await;
    for run in [&run, &other] {
        node.post(&format!("/runs/{run}/cancel"), "").await.ok(200);
        ended(&node, run).await;
    }
    let fresh = node.post("/runs", &body).await.ok(201);
    assert!(fresh["runId"] != json!(run) && fresh.get("deduplicated").is_none(), "{fresh}");
    node.post(&format!("/runs/{}/cancel", id_of(&fresh)), "").await.ok(200);
    node.post("/runs", r#"{"definition":{"name":"once","steps":[{"name":"a","type":"task"}]},"dedupe":""}"#)
        .await
        .problem(422, "VALIDATION_FAILED");
}

#[tokio::test]
async fn a_repeated_start_gets_the_first_answer() {
    let node = shared().await;
    let same = [("idempotency-key", "answered-again")];
    let post = async |path: &str, body: &str| node.call_with(reqwest::Method::POST, path, body, &same).await;
    node.post("/workflows", &chain("brief", "briefed").to_string()).await.ok(201);
    let body = r#"{"workflow":"brief"}"#;
    let run = id_of(&post("/runs", body).await.ok(201));
    assert_eq!(node.call(reqwest::Method::DELETE, "/workflows/brief", "").await.status, 204);
    node.post("/runs", body).await.problem(404, "NOT_FOUND");
    let again = post("/runs", body).await;
    assert_eq!((id_of(&again.ok(201)), again.header("idempotent-replayed")), (run.clone(), "true"));

    node.post(&format!("/runs/{run}/terminate"), "").await.ok(200);
    node.post("/workflows", &chain("brief", "briefed").to_string()).await.ok(201);
    let (same, retry) = ([("idempotency-key", "retried-again")], format!("/runs/{run}/retry"));
    let post = async || node.call_with(reqwest::Method::POST, &retry, "", &same).await;
    let second = post().await.ok(201);
    assert_eq!(node.call(reqwest::Method::DELETE, &format!("/runs/{run}"), "").await.status, 204);
    assert_eq!(post().await.ok(201), second);
    node.post(&format!("/runs/{}/terminate", id_of(&second)), "").await.ok(200);
}
