//! Tests how values pass from tasks to expressions and to other workflows, and what happens if a value is
//! missing.

use serde_json::json;

use crate::{
    driver::{PollingWorker, ended, start_run, start_with},
    node::shared,
};

#[tokio::test]
async fn an_all_digit_commit_id_can_be_passed_to_a_string_input() {
    let node = shared().await;
    let worker = PollingWorker::new(&node, "value-writer", &["write-values"]).await;
    let called = json!({"name": "Typed inputs",
        "inputs": {"version": {"type": "string", "required": true}, "ratio": "number", "region": {"default": "eu"}},
        "steps": [{"id": "wait", "delay": 1}],
        "outputs": {"version": "inputs.version", "ratio": "inputs.ratio", "region": "inputs.region"}});
    node.post("/workflows", &called.to_string()).await.ok(201);
    let calling = json!({"name": "Passes values on", "inputs": {"region": "string"}, "steps": [
        {"id": "write", "action": "write-values"},
        {"id": "call", "workflow": "typed-inputs", "inputs": {"version": "${{ steps.write.outputs.sha }}",
            "ratio": "${{ steps.write.outputs.ratio }}", "region": "${{ inputs.region }}"}}]});
    let run = start_run(&node, &calling).await;
    worker.complete(json!({"sha": 1_234_567, "ratio": "3.10"})).await;
    let view = ended(&node, &run).await;
    assert_eq!(view["outputs"], json!({"version": "1234567", "ratio": 3.1, "region": "eu"}), "{view}");

    let strict = json!({"workflow": "typed-inputs", "inputs": {"version": 1_234_567}});
    node.post("/runs", &strict.to_string()).await.problem(422, "VALIDATION_FAILED");
}

#[tokio::test]
async fn an_if_skips_individual_items() {
    let node = shared().await;
    let worker = PollingWorker::new(&node, "item-chooser", &["choose-items"]).await;
    let run = start_run(
        &node,
        &json!({"name": "Chosen items", "steps": [
            {"id": "each", "foreach": {"items": "[1, 2, 3]", "as": "n", "maxParallel": 1}, "if": "n != 2",
             "action": "choose-items", "config": {"n": "${{ n }}"}}]}),
    )
    .await;
    assert_eq!(worker.complete(json!("a")).await["payload"]["n"], 1);
    assert_eq!(worker.complete(json!("c")).await["payload"]["n"], 3);
    let view = ended(&node, &run).await;
    assert_eq!((&view["conclusion"], &view["outputs"]), (&json!("success"), &json!(["a", null, "c"])));
}

#[tokio::test]
async fn missing_values_do_not_fail_a_run() {
    let node = shared().await;
    let definition = json!({"name": "Optional", "inputs": {"region": {"type": "string"}, "hosts": "array"}, "steps": [
        {"id": "far", "if": "inputs.region != null", "delay": 1},
        {"id": "each", "foreach": {"items": "inputs.hosts"}, "delay": 1}],
        "outputs": {"url": "steps.far.outputs.url", "far": "steps.far.conclusion", "each": "steps.each.outputs"}});
    let run = start_with(&node, &json!({"definition": definition})).await;
    let view = ended(&node, &run).await;
    let expected = json!({"url": null, "far": "skipped", "each": []});
    assert_eq!((&view["conclusion"], &view["outputs"]), (&json!("success"), &expected), "{view}");
}
