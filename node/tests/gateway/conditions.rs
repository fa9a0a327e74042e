//! Tests how conditions, failures and cached outputs determine which steps of a run are executed.

use serde_json::json;

use crate::{
    driver::{PollingWorker, ended, id_of, start_run, start_with},
    node::shared,
    steps::{check, run_to_end, step, workflow},
};

#[tokio::test]
async fn a_false_condition_skips_later_steps_or_fails_the_run() {
    let node = shared().await;
    let steps = |on_false: &str| {
        json!([{"id": "measure", "condition": "2 > 1"},
               {"id": "gate", "condition": "1 > 2", "onFalse": on_false}, {"id": "after", "delay": "1ms"}])
    };
    let gated = run_to_end(&node, &workflow("gate", steps("skip"))).await;
    check(&gated, "completed", &[("measure", "completed"), ("gate", "completed"), ("after", "skipped")]);
    assert_eq!((&gated["conclusion"], &step(&gated, "gate")["decision"]), (&json!("gated"), &json!(false)));
    let failed = run_to_end(&node, &workflow("gate", steps("fail"))).await;
    check(&failed, "failed", &[("gate", "failed"), ("after", "skipped")]);
    assert_eq!(failed["conclusion"], "failure");
}

#[tokio::test]
async fn a_deeply_nested_pattern_does_not_overflow_the_stack() {
    let steps = json!([{"id": "deep", "condition": format!("'a'.matches('a{}')", "{1,}".repeat(245))}]);
    let run = run_to_end(&shared().await, &workflow("deep", steps)).await;
    assert_eq!(step(&run, "deep")["decision"], true, "{run}");
}

#[tokio::test]
async fn a_false_condition_goes_to_a_later_step() {
    let node = shared().await;
    let steps = json!([
        {"id": "check", "condition": "inputs.ok == true", "onFalse": {"goto": "tidy"}},
        {"id": "deploy", "delay": "1ms"}, {"id": "tidy", "if": "success()", "delay": "1ms"}, {"id": "last", "delay": "1ms"}]);
    for (ok, deploy) in [(true, "completed"), (false, "skipped")] {
        let run =
            start_with(&node, &json!({"definition": workflow("goto", steps.clone()), "inputs": {"ok": ok}}))
                .await;
        let run = ended(&node, &run).await;
        check(&run, "completed", &[("deploy", deploy), ("tidy", "completed"), ("last", "completed")]);
        assert_eq!(run["conclusion"], "success");
    }
}

#[tokio::test]
async fn a_false_gate_also_skips_steps_after_always_steps() {
    let node = shared().await;
    let steps = json!([
        {"id": "gate", "condition": "1 > 2"}, {"id": "tell", "if": "always()", "delay": "1ms"},
        {"id": "publish", "delay": "1ms"}, {"id": "asked", "if": "success() || failure()", "delay": "1ms"}]);
    let run = run_to_end(&node, &workflow("gate-then-always", steps)).await;
    check(&run, "completed", &[("tell", "completed"), ("publish", "skipped"), ("asked", "skipped")]);
    assert_eq!(run["conclusion"], "gated");
    let steps = json!([
        {"id": "good", "foreach": {"items": "[0.9, 0.2]", "as": "s"}, "condition": "s > 0.85"},
        {"id": "publish", "delay": "1ms"}]);
    let run = run_to_end(&node, &workflow("gated-items", steps)).await;
    check(&run, "completed", &[("good", "completed"), ("publish", "skipped")]);
    assert_eq!((&run["conclusion"], &step(&run, "good")["decision"]), (&json!("gated"), &json!(false)));
}

#[tokio::test]
async fn a_goto_to_a_group_runs_its_members() {
    let node = shared().await;
    let steps = json!([
        {"id": "check", "condition": "1 > 2", "onFalse": {"goto": "tell"}}, {"id": "deploy", "delay": "1ms"},
        {"id": "tell", "parallel": [{"id": "mail", "delay": "1ms"}, {"id": "chat", "if": "success()", "delay": "1ms"}]},
        {"id": "close", "delay": "1ms"}]);
    let run = run_to_end(&node, &workflow("goto-group", steps)).await;
    let expected =
        [("deploy", "skipped"), ("mail", "completed"), ("chat", "completed"), ("close", "completed")];
    check(&run, "completed", &expected);
}

#[tokio::test]
async fn a_cached_output_is_reused_until_the_key_or_the_step_changes() {
    let node = shared().await;
    let worker = PollingWorker::new(&node, "builder", &["build"]).await;
    let definition = |image: &str| {
        let cache = json!({"key": "${{ inputs.sha }}", "maxAge": "1h"});
        workflow(
            "cached",
            json!([{"id": "build", "action": "build", "config": {"image": image}, "cache": cache}]),
        )
    };
    let start = async |image: &str, sha: &str| {
        start_with(&node, &json!({"definition": definition(image), "inputs": {"sha": sha}})).await
    };
    let first = start("a", "1").await;
    worker.complete(json!("built 1")).await;
    ended(&node, &first).await;
    let second = start("a", "1").await;
    let view = ended(&node, &second).await;
    assert_eq!((&view["outputs"], &view["steps"][0]["cachedFrom"]), (&json!("built 1"), &json!(first)));
    assert_eq!(view["steps"][0]["attempts"], 0);
    let events = node.read(&format!("/events?run={second}&types=step.*")).await.ok(200);
    let hit =
        events["items"].as_array().expect("a list").iter().find(|event| event["type"] == "step.cacheHit");
    assert_eq!(hit.expect("the event is recorded")["data"]["fromRunId"], first);

    for (image, sha) in [("a", "2"), ("b", "1")] {
        let other = start(image, sha).await;
        assert_eq!(worker.complete(json!("new")).await["payload"]["image"], image);
        ended(&node, &other).await;
    }
    let again = id_of(&node.post(&format!("/runs/{second}/rerun"), "{}").await.ok(201));
    worker.complete(json!("built again")).await;
    ended(&node, &again).await;
    let last = start("a", "1").await;
    assert_eq!(ended(&node, &last).await["outputs"], "built again");
}

#[tokio::test]
async fn a_failure_skips_dependent_steps_unless_their_if_allows_it() {
    let node = shared().await;
    let worker = PollingWorker::new(&node, "breaker", &["break-it"]).await;
    let definition = workflow(
        "broken",
        json!([
            {"id": "own", "if": "false", "delay": "1ms"},
            {"id": "after_own", "needs": ["own"], "delay": "1ms"},
            {"id": "first", "needs": ["after_own"], "action": "break-it"},
            {"id": "next", "needs": ["first"], "delay": "1ms"},
            {"id": "rescue", "needs": ["first"], "if": "failure()", "delay": "1ms"},
            {"id": "always", "needs": ["next"], "if": "always()", "delay": "1ms"}]),
    );
    let run = start_run(&node, &definition).await;
    worker.fail().await;
    let view = ended(&node, &run).await;
    let statuses = [
        ("next", "skipped"),
        ("rescue", "completed"),
        ("always", "completed"),
        ("own", "skipped"),
        ("after_own", "completed"),
    ];
    check(&view, "failed", &statuses);

    let tolerant = workflow(
        "tolerant",
        json!([{"id": "first", "action": "break-it", "continueOnError": true}, {"id": "next", "delay": "1ms"}]),
    );
    let run = start_run(&node, &tolerant).await;
    worker.fail().await;
    check(&ended(&node, &run).await, "completed", &[("first", "failed"), ("next", "completed")]);
}
