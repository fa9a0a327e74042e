//! The names that expressions see in blocks, loops, templates and handlers.

use serde_json::{Value, json};

use crate::{
    driver::{ended, id_of},
    node::shared,
};

/// Stores and runs a workflow, and returns the ended run.
async fn run(name: &str, text: &str) -> Value {
    let (node, document) = (shared().await, format!("name: {name}{text}"));
    let yaml = [("content-type", "application/yaml")];
    node.call_with(reqwest::Method::POST, "/workflows", &document, &yaml).await.ok(201);
    let started = node.post("/runs", &json!({"workflow": name}).to_string()).await.ok(201);
    ended(&node, &id_of(&started)).await
}

#[tokio::test]
async fn a_template_has_its_own_inputs_and_inherits_env_from_its_caller() {
    let text = r#"
inputs: { who: { default: outer } }
vars: { mode: fast }
env: { OUTER: "${{ inputs.who }}", BOTH: outer }
templates:
  inner:
    inputs: { who: string, size: { type: integer, default: 2 }, absent: string }
    env: { BOTH: "${{ inputs.who }}" }
    steps: [{ id: pause, delay: 1ms }]
    outputs: { seen: "[inputs.who, size, inputs.absent, env.OUTER, env.BOTH, vars.mode]" }
  middle:
    inputs: { who: string }
    steps: [{ id: call, uses: inner, with: { who: "${{ who }}-inner" } }]
    outputs: { seen: steps.call.outputs.seen }
steps:
  - { id: left, uses: middle, if: "false" }
  - { id: check, condition: steps.left.outputs.seen == null }
  - { id: call, uses: middle, with: { who: middle } }
"#;
    let run = run("scope-template", text).await;
    assert_eq!(
        run["outputs"]["seen"],
        json!(["middle-inner", 2, null, "outer", "middle-inner", "fast"]),
        "{run}"
    );
}

#[tokio::test]
async fn until_sees_the_output_of_a_template_and_the_inputs_of_its_caller() {
    let text = r#"
inputs: { goal: { type: integer, default: 8 } }
templates:
  double:
    inputs: { n: { type: integer, default: 1 } }
    steps: [{ id: pause, delay: 1ms }]
    outputs: { n: inputs.n * 2 }
steps:
  - { id: same, uses: double, repeat: { until: output.n + repeat.index == inputs.goal } }
  - { id: grow, uses: double, with: { n: "${{ repeat.previous.n }}" }, repeat: { until: output.n >= inputs.goal } }
"#;
    let run = run("scope-until", text).await;
    assert_eq!(run["outputs"], json!({"n": 8}), "{run}");
}

#[tokio::test]
async fn a_computed_input_of_the_wrong_type_fails_the_step() {
    let text = r#"
templates: { count: { inputs: { n: integer }, steps: [{ id: pause, delay: 1ms }] } }
steps: [{ id: call, uses: count, with: { n: "${{ run.id }}" } }]
"#;
    let run = run("scope-input", text).await;
    assert_eq!(run["error"]["code"], "INPUTS_INVALID", "{run}");
}

#[tokio::test]
async fn the_handler_of_a_block_sees_the_failure_of_the_block() {
    let text = r#"
steps:
  - id: block
    steps: [{ id: broken, condition: 1 / 0 > 1 }]
    onFailure:
      - id: note
        if: failure()
        emit: { type: scope.failed, data: { why: "${{ run.conclusion }} ${{ run.error.code }}" } }
"#;
    let run = run("scope-handler", text).await;
    let events = shared().await.read("/events?types=scope.failed").await.ok(200);
    assert_eq!(events["items"][0]["data"]["data"]["why"], "failure EXPRESSION_FAILED", "{run}");
}

#[tokio::test]
async fn a_failed_member_of_a_join_and_a_manual_step_are_no_failures() {
    let text = r#"
steps:
  - { id: race, join: first, parallel: [{ id: broken, condition: 1 / 0 > 1 }, { id: slow, delay: 200ms }] }
  - { id: offer, manual: true, delay: 1ms }
  - { id: end, stop: { as: completed, outputs: { seen: "${{ [success(), failure(), winner] }}" } } }
"#;
    let run = run("scope-join", text).await;
    assert_eq!(run["outputs"]["seen"], json!([true, false, "slow"]), "{run}");
}
