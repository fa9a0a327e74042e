//! Tests the definition of a run, the input of a step, and the filters by the cause of a run.

use reqwest::Method;
use serde_json::{Value, json};

use crate::{
    logs::polled,
    node::{Answer, NodeClient, shared, until},
};

async fn start(node: &NodeClient, body: Value) -> String {
    node.post("/runs", &body.to_string()).await.ok(201)["runId"].as_str().expect("an id").to_owned()
}

async fn end(node: &NodeClient, (task, token): &(String, u64), is_success: bool) {
    let (verb, body) = match is_success {
        true => ("complete", json!({"token": token, "output": {"n": 1}})),
        false => {
            ("fail", json!({"token": token, "error": {"code": "X", "message": "x", "retryable": false}}))
        }
    };
    node.post(&format!("/tasks/{task}/{verb}"), &body.to_string()).await.ok(200);
}

async fn repeat(node: &NodeClient, run: &str, how: &str, body: &str) -> String {
    node.read(&format!("/runs/{run}/wait")).await.ok(200);
    node.post(&format!("/runs/{run}/{how}"), body).await.ok(201)["runId"].as_str().expect("an id").to_owned()
}

#[tokio::test]
async fn a_run_shows_the_definition_that_it_executes() {
    let node = shared().await;
    let version = |delay| json!({"name": "shown", "env": {"A": "007", "B": "true", "C": "a: b\n# c\n"}, "steps": [{"id": "a", "delay": delay}]});
    node.post("/workflows", &version("1ms").to_string()).await.ok(201);
    let stored = start(&node, json!({"workflow": "shown"})).await;
    node.post("/workflows", &version("2ms").to_string()).await.ok(201);
    let inline = start(&node, json!({"definition": version("3ms")})).await;
    for (run, delay) in [(&stored, "1ms"), (&inline, "3ms")] {
        node.read(&format!("/runs/{run}/wait")).await.ok(200);
        assert_eq!(node.read(&format!("/runs/{run}/definition")).await.ok(200), version(delay));
    }

    let yaml = node.read(&format!("/runs/{stored}/definition?format=yaml")).await;
    assert_eq!(yaml.header("content-type"), "application/yaml");
    assert_eq!(yaml.text, node.read("/workflows/shown/versions/1?format=yaml").await.text);
    let again = node.request(Method::POST, "/api/v1/workflows").header("content-type", "application/yaml");
    Answer::of(again.body(yaml.text).send().await.expect("an answer")).await.ok(201);
    assert_eq!(node.read("/workflows/shown").await.ok(200)["definition"], version("1ms"));
    node.read("/workflows/shown/versions/1?unknown=1").await.ok(200);
    node.read(&format!("/runs/{stored}/definition?format=xml")).await.problem(400, "BAD_REQUEST");
}

#[tokio::test]
async fn a_step_shows_its_input_while_it_runs_after_its_end_and_in_a_retry() {
    let node = shared().await;
    let config = json!({"size": "${{ inputs.n * 2 }}"});
    let steps = json!([
        {"id": "plain", "action": "input-plain", "config": config},
        {"id": "mapped", "action": "input-mapped", "config": config, "outputs": {"m": "1"}},
        {"id": "wrapped", "action": "input-wrapped", "config": config, "concurrency": {"limit": 1}},
        {"id": "fixed", "action": "input-fixed", "config": {"size": 1}},
        {"id": "pause", "delay": "1ms"}
    ]);
    let run =
        start(&node, json!({"definition": {"name": "inputs", "steps": steps}, "inputs": {"n": 21}})).await;
    let task_of = async |run: &str, step: &str| {
        let step = node.read(&format!("/runs/{run}/steps/{step}")).await.ok(200);
        (step["taskId"].clone(), step["input"]["size"].clone())
    };
    assert_eq!(task_of(&run, "mapped").await, (Value::Null, Value::Null));
    assert_eq!(task_of(&run, "fixed").await, (Value::Null, json!(1)));
    assert_eq!(task_of(&run, "pause").await, (Value::Null, Value::Null));

    let mut tasks = Vec::new();
    for step in ["plain", "mapped", "wrapped"] {
        let action = format!("input-{step}");
        let attempt = polled(&node, &action, &action).await;
        let expected = (json!(attempt.0), json!(42));
        assert_eq!(task_of(&run, step).await, expected, "{step} runs");
        let running = node.read(&format!("/runs/{run}")).await.ok(200)["runningSince"].take();
        let started = node.read(&format!("/tasks/{}", attempt.0)).await.ok(200)["startedAt"].take();
        assert_eq!(running, json!({step: started}));
        end(&node, &attempt, true).await;
        tasks.push((step, expected));
    }
    end(&node, &polled(&node, "input-fixed", "input-fixed").await, false).await;
    let retry = repeat(&node, &run, "retry", "").await;
    for (step, expected) in tasks {
        assert_eq!(task_of(&run, step).await, expected, "{step} has ended");
        assert_eq!(task_of(&retry, step).await, expected, "{step} was reused");
    }
    node.post(&format!("/runs/{retry}/terminate"), "").await.ok(200);
}

#[tokio::test]
async fn runs_are_selected_by_what_started_them() {
    let node = shared().await;
    let definition = json!({"name": "causes", "steps": [{"id": "a", "delay": "1ms"}]});
    let by_cli = start(&node, json!({"definition": definition, "startedBy": "cli"})).await;
    let rerun = repeat(&node, &by_cli, "rerun", "").await;
    let second = repeat(&node, &rerun, "rerun", "").await;
    let listed = async |query: &str| {
        let page = node.read(&format!("/runs?workflow=causes&{query}")).await.ok(200);
        let ids: Vec<_> =
            page["items"].as_array().expect("a list").iter().map(|run| run["id"].clone()).collect();
        assert_eq!(page["total"], ids.len());
        json!(ids)
    };
    assert_eq!(listed("startedBy=cli").await, json!([by_cli]));
    assert_eq!(listed("startedBy=cron&startedBy=api").await, json!([second, rerun]));
    assert_eq!(listed(&format!("origin={by_cli}")).await, json!([rerun]));
    assert_eq!(listed(&format!("origin={second}")).await, json!([]));
    let misspelt = node.read("/runs?startedBy=webhok").await.problem(400, "BAD_REQUEST");
    assert!(misspelt["detail"].as_str().is_some_and(|text| text.contains("`webhook`?")), "{misspelt}");
    node.read("/runs?origin=x").await.problem(400, "BAD_REQUEST");

    for (name, separators) in [("startedBy", ","), ("workflow", " , "), ("status", ","), ("label", ";,")] {
        let blank = json!({"action": "delete", "dryRun": true, "filter": {name: separators}});
        node.post("/batches", &blank.to_string()).await.problem(422, "VALIDATION_FAILED");
    }
    let body = json!({"action": "delete", "filter": {"workflow": "causes", "startedBy": "cli"}});
    let started = node.post("/batches", &body.to_string()).await.ok(202);
    let path = format!("/batches/{}", started["id"].as_str().expect("an id"));
    let ended =
        || async { Some(node.read(&path).await.ok(200)).filter(|batch| batch["status"] == "completed") };
    let batch = until(ended).await;
    assert_eq!((&batch["changed"], &batch["runsStartedBy"]), (&json!(1), &json!("cli")));
    serde_json::from_value::<orc_client::wire::BatchView>(batch).expect("older clients can read the batch");
    assert_eq!(listed("startedBy=api,cli").await, json!([second, rerun]));
}
