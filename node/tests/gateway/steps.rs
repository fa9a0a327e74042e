//! Tests each kind of step, and the handlers and time limits of runs.

use std::time::{SystemTime, UNIX_EPOCH};

use orc_client::wire::Timestamp;
use serde_json::{Value, json};

use crate::{
    driver::{PollingWorker, ended, start_run, start_with},
    node::{NodeClient, shared, until},
};

pub fn workflow(name: &str, steps: Value) -> Value {
    json!({ "name": name, "steps": steps })
}

pub async fn run_to_end(node: &NodeClient, definition: &Value) -> Value {
    let run = start_run(node, definition).await;
    ended(node, &run).await
}

pub fn step<'v>(run: &'v Value, id: &str) -> &'v Value {
    let steps = run["steps"].as_array().expect("steps");
    steps.iter().find(|step| step["id"] == id).unwrap_or_else(|| panic!("no step {id}: {run}"))
}

#[track_caller]
pub fn check(run: &Value, status: &str, statuses: &[(&str, &str)]) {
    assert_eq!(run["status"], status, "{run}");
    for (id, status) in statuses {
        assert_eq!(step(run, id)["status"], *status, "{id} of {run}");
    }
}

/// Returns the types of the `undo.*` events after the event number `since`, in order.
async fn undo_events(node: &NodeClient, since: &Value) -> Vec<String> {
    let events = node.read(&format!("/events?since={since}&types=undo.*&limit=500")).await.ok(200);
    let events = events["items"].as_array().expect("a list").iter();
    events.map(|event| event["type"].as_str().unwrap_or_default().to_owned()).collect()
}

/// The number of the latest event.
async fn now(node: &NodeClient) -> Value {
    node.read("/events?limit=1").await.ok(200)["lastSeq"].clone()
}

#[tokio::test]
async fn names_resolve_to_outputs_before_inputs_and_unknown_names_fail() {
    let node = shared().await;
    let worker = PollingWorker::new(&node, "namer", &["name-it"]).await;
    let mut definition = workflow(
        "names",
        json!([{"id": "a", "action": "name-it", "outputs": {"twice": "output.n * 2"}},
               {"id": "b", "condition": "twice == 14 && n == 3"},
               {"id": "c", "action": "name-it", "config": {"number": "${{ twice }}", "text": "n is ${{ n }}"}}]),
    );
    definition["inputs"] = json!({"n": {"type": "integer", "default": 3}});
    definition["outputs"] = json!({"sum": "twice + inputs.n"});
    let run = start_run(&node, &definition).await;
    worker.complete(json!({"n": 7})).await;
    let task = worker.complete(json!({})).await;
    assert_eq!(task["payload"], json!({"number": 14, "text": "n is 3"}));
    let view = ended(&node, &run).await;
    assert_eq!((&step(&view, "a")["output"], &view["outputs"]), (&json!({"twice": 14}), &json!({"sum": 17})));

    let unknown = workflow(
        "unknown",
        json!([{"id": "a", "action": "name-it"}, {"id": "b", "condition": "accurcy > 1"}]),
    );
    let run = start_run(&node, &unknown).await;
    worker.complete(json!({"accuracy": 1, "loss": 2})).await;
    let view = ended(&node, &run).await;
    let message = step(&view, "b")["error"]["message"].as_str().expect("a message").to_owned();
    assert!(message.contains("accurcy") && message.contains("accuracy, loss"), "{message}");
}

#[tokio::test]
async fn children_of_a_group_run_at_once() {
    let node = shared().await;
    let worker = PollingWorker::new(&node, "twins", &["twin"]).await;
    let definition = workflow(
        "group",
        json!([{"id": "both", "parallel": [{"id": "one", "action": "twin"},
                    {"id": "more", "parallel": [{"id": "two", "action": "twin"}]}]}, {"id": "after", "delay": "1ms"}]),
    );
    let run = start_run(&node, &definition).await;
    let (first, second) = (worker.take().await, worker.take().await);
    worker.finish(&first, json!({})).await;
    worker.finish(&second, json!({})).await;
    check(
        &ended(&node, &run).await,
        "completed",
        &[("both", "completed"), ("more", "completed"), ("after", "completed")],
    );
}

#[tokio::test]
async fn waits_do_not_end_early() {
    let node = shared().await;
    let mut definition = workflow(
        "times",
        json!([{"id": "pause", "delay": "150ms"}, {"id": "until", "wait": {"until": "timestamp(inputs.at)"}},
               {"id": "past", "wait": {"until": "2020-01-01T00:00:00Z"}}]),
    );
    definition["inputs"] = json!({"at": {"type": "string"}});
    let view = run_to_end(&node, &workflow("times", json!([{"id": "pause", "delay": "150ms"}]))).await;
    assert!(step(&view, "pause")["durationMs"].as_u64().expect("a time") >= 150, "{view}");
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("the clock is after 1970");
    let at = Timestamp(u64::try_from(now.as_millis()).expect("the time fits into 64 bits") + 600);
    let run = start_with(&node, &json!({"definition": definition, "inputs": {"at": at}})).await;
    let view = ended(&node, &run).await;
    let ended_at = serde_json::from_value::<Timestamp>(step(&view, "until")["endedAt"].clone());
    assert!(ended_at.expect("the step has ended") >= at, "{view}");
    check(&view, "completed", &[("past", "completed")]);
}

#[tokio::test]
async fn keys_are_written_and_read_by_steps_and_in_expressions() {
    let node = shared().await;
    let definition = workflow(
        "keys",
        json!([{"id": "write", "state": {"set": {"steps.keys.a": {"n": 1}, "steps.keys.b": "${{ run.workflow }}"}}},
               {"id": "read", "state": {"get": ["steps.keys.a", "steps.keys.none"]}},
               {"id": "gate", "condition": "state('steps.keys.b') == 'keys'", "onFalse": "fail"},
               {"id": "clash", "state": {"set": {"steps.keys.a": 2}, "ifVersion": 77}}]),
    );
    let view = run_to_end(&node, &definition).await;
    check(&view, "failed", &[("write", "completed"), ("gate", "completed"), ("clash", "failed")]);
    let values = &step(&view, "read")["output"]["values"];
    assert_eq!((&values["steps.keys.a"], &values["steps.keys.none"]), (&json!({"n": 1}), &Value::Null));
    assert_eq!(node.read("/state/keys/steps.keys.a").await.ok(200)["value"], json!({"n": 1}));
}

#[tokio::test]
async fn steps_send_messages_and_emit_events() {
    let node = shared().await;
    node.put("/components/oracle", r#"{"capabilities":["nothing"],"slots":1}"#).await.ok(200);
    node.post("/components/oracle/poll", r#"{"wait":1}"#).await.ok(200);
    let definition = workflow(
        "asking",
        json!([{"id": "ask", "message": {"component": "oracle", "type": "what", "payload": {"of": "${{ run.id }}"}}},
               {"id": "tell", "emit": {"type": "told.answer", "data": {"it": "${{ steps.ask.outputs.is }}"}}}]),
    );
    let run = start_run(&node, &definition).await;
    let message = until(|| async {
        let polled = node.post("/components/oracle/poll", r#"{"wait":1000}"#).await.ok(200);
        let message = polled["messages"][0].clone();
        message.is_object().then_some(message)
    })
    .await;
    assert_eq!((&message["messageType"], &message["payload"]), (&json!("what"), &json!({"of": run})));
    let reply = format!("/messages/{}/reply", message["messageId"].as_str().expect("an id"));
    let answer = node.post(&reply, r#"{"payload":{"is":42}}"#).await;
    assert!(answer.status < 300, "{}", answer.text);
    check(&ended(&node, &run).await, "completed", &[("ask", "completed")]);
    let events = node.read(&format!("/events?run={run}&types=told.answer")).await.ok(200);
    assert_eq!(events["items"][0]["data"]["data"], json!({"it": 42}), "{events}");
}

#[tokio::test]
async fn handlers_run_in_order_after_a_failure_or_cancel() {
    let node = shared().await;
    let worker = PollingWorker::new(&node, "handler", &["undo-it"]).await;
    let tell = |what: &str| json!({"id": what, "emit": {"type": format!("undo.{what}")}});
    let undone = |id: &str| {
        let (key, event_type) = (format!("steps.undone.{id}"), format!("undo.undo-{id}"));
        json!({"id": id, "state": {"set": {key: 1}}, "compensate": {"emit": {"type": event_type}}})
    };
    let mut definition =
        workflow("handled", json!([undone("one"), undone("two"), {"id": "last", "action": "undo-it"}]));
    definition["onFailure"] = json!([tell("failed")]);
    definition["onCancel"] = json!([tell("cancelled")]);
    definition["finally"] = json!([tell("over")]);
    let since = now(&node).await;
    let run = start_run(&node, &definition).await;
    worker.fail().await;
    check(&ended(&node, &run).await, "failed", &[]);
    assert_eq!(
        undo_events(&node, &since).await,
        ["undo.undo-two", "undo.undo-one", "undo.failed", "undo.over"]
    );

    let since = now(&node).await;
    let run = start_run(&node, &definition).await;
    let task = worker.take().await;
    node.post(&format!("/runs/{run}/cancel"), r#"{"reason":"enough"}"#).await.ok(200);
    worker.finish(&task, json!({})).await;
    check(&ended(&node, &run).await, "cancelled", &[]);
    assert_eq!(
        undo_events(&node, &since).await,
        ["undo.undo-two", "undo.undo-one", "undo.cancelled", "undo.over"]
    );
    let handlers = node.read(&format!("/runs/{run}")).await.ok(200)["handlers"].clone();
    assert_eq!(handlers.as_array().map(Vec::len), Some(4), "{handlers}");
}

#[tokio::test]
async fn a_failed_finally_step_skips_only_dependent_steps() {
    let node = shared().await;
    let worker = PollingWorker::new(&node, "cleaner", &["clean-it"]).await;
    let tell = |what: &str| json!({"id": what, "emit": {"type": format!("undo.{what}")}});
    let dump = json!({"id": "dump", "action": "clean-it"});
    let mut drop = tell("drop");
    drop["needs"] = json!(["dump"]);
    for (finally, expected) in [
        (
            json!([dump, tell("drop"), tell("unlock")]),
            ["undo.drop", "undo.unlock"].map(str::to_owned).to_vec(),
        ),
        (json!([dump, drop, tell("unlock")]), vec!["undo.unlock".to_owned()]),
    ] {
        let mut definition = workflow("cleaned", json!([{"id": "work", "delay": "1ms"}]));
        definition["finally"] = finally;
        let since = now(&node).await;
        let run = start_run(&node, &definition).await;
        worker.fail().await;
        let view = ended(&node, &run).await;
        check(&view, "failed", &[("work", "completed")]);
        assert_eq!((&view["error"]["code"], undo_events(&node, &since).await), (&json!("BROKEN"), expected));
    }
}

#[tokio::test]
async fn a_pause_holds_items_back_and_a_cancel_reaches_them() {
    let node = shared().await;
    let worker = PollingWorker::new(&node, "pauser", &["pause-it"]).await;
    let definition = workflow(
        "paused",
        json!([{"id": "each", "action": "pause-it", "foreach": {"items": [1, 2, 3], "maxParallel": 1}}]),
    );
    let run = start_run(&node, &definition).await;
    let first = worker.take().await;
    assert_eq!(node.post(&format!("/runs/{run}/pause"), "").await.ok(200)["status"], "paused");
    worker.finish(&first, json!(1)).await;
    let held = node.post("/components/pauser/poll", r#"{"wait":300}"#).await.ok(200);
    assert_eq!(held["tasks"], json!([]), "no step starts while the run is paused");
    node.post(&format!("/runs/{run}/resume"), "").await.ok(200);
    let second = worker.take().await;
    node.post(&format!("/runs/{run}/cancel"), "").await.ok(200);
    let cancel = until(|| async {
        let polled = node.post("/components/pauser/poll", r#"{"wait":1000}"#).await.ok(200);
        let cancel = polled["cancels"][0].clone();
        cancel.is_object().then_some(cancel)
    })
    .await;
    assert_eq!(cancel["taskId"], second["taskId"]);
    worker.finish(&second, json!(2)).await;
    check(&ended(&node, &run).await, "cancelled", &[("each", "cancelled")]);
}

#[tokio::test]
async fn fail_fast_cancels_the_other_items() {
    let node = shared().await;
    let worker = PollingWorker::new(&node, "failer", &["fail-it"]).await;
    let foreach_workflow = |fast: bool| {
        workflow(
            "fast",
            json!([{"id": "each", "action": "fail-it", "continueOnError": true,
                                 "foreach": {"items": [1, 2, 3], "maxParallel": 1, "failFast": fast}}]),
        )
    };
    let run = start_run(&node, &foreach_workflow(true)).await;
    worker.fail().await;
    let view = ended(&node, &run).await;
    let counts = &step(&view, "each")["items"];
    assert_eq!((&counts["ended"], &counts["failed"]), (&json!(1), &json!(1)), "{view}");
    let run = start_run(&node, &foreach_workflow(false)).await;
    worker.complete(json!("a")).await;
    worker.fail().await;
    worker.complete(json!("c")).await;
    let view = ended(&node, &run).await;
    let counts = &step(&view, "each")["items"];
    assert_eq!((&counts["ended"], &counts["failed"]), (&json!(3), &json!(1)), "{view}");
}

#[tokio::test]
async fn a_step_calls_a_stored_workflow_by_name() {
    let node = shared().await;
    let worker = PollingWorker::new(&node, "caller", &["call-it"]).await;
    let called = json!({"id": "called", "name": "Called", "inputs": {"n": {"type": "integer", "required": true}},
        "steps": [{"id": "work", "action": "call-it", "config": {"n": "${{ inputs.n }}"}}],
        "outputs": {"got": "steps.work.outputs.x"}});
    node.put("/workflows/called", &called.to_string()).await.ok(201);
    let calling = |name: &str, inputs: Value, detach: bool| {
        workflow("calling", json!([{"id": "call", "workflow": name, "inputs": inputs, "detach": detach}]))
    };
    let run = start_run(&node, &calling("called@1", json!({"n": 5}), false)).await;
    let task = worker.complete(json!({"x": 9})).await;
    assert_eq!(task["payload"], json!({"n": 5}));
    let view = ended(&node, &run).await;
    assert_eq!(step(&view, "call")["output"], json!({"got": 9}));
    let child = step(&view, "call")["childRunId"].as_str().expect("a child").to_owned();
    let child = node.read(&format!("/runs/{child}")).await.ok(200);
    assert_eq!((&child["workflowVersion"], &child["startedBy"]), (&json!("called@1"), &json!("workflow")));

    for (name, inputs, code) in [
        ("nobody-kept-this", json!({}), "WORKFLOW_UNKNOWN"),
        ("called@9", json!({"n": 1}), "WORKFLOW_UNKNOWN"),
        ("called", json!({"n": "five"}), "INPUTS_INVALID"),
    ] {
        let view = run_to_end(&node, &calling(name, inputs, false)).await;
        assert_eq!(step(&view, "call")["error"]["code"], code, "{view}");
    }

    let run = start_run(&node, &calling("called", json!({"n": 1}), false)).await;
    let task = worker.take().await;
    node.post(&format!("/runs/{run}/cancel"), "").await.ok(200);
    worker.finish(&task, json!({"x": 1})).await;
    // The run is cancelled, but its step counts as completed. The step's task finished within the
    // cancellation's grace period.
    check(&ended(&node, &run).await, "cancelled", &[("call", "completed")]);

    let view = run_to_end(&node, &calling("called", json!({"n": 2}), true)).await;
    let other = step(&view, "call")["output"]["runId"].as_str().expect("a run").to_owned();
    worker.complete(json!({"x": 2})).await;
    assert_eq!(ended(&node, &other).await["outputs"], json!({"got": 2}));
}

#[tokio::test]
async fn runs_and_steps_time_out() {
    let node = shared().await;
    let mut definition = workflow("hasty", json!([{"id": "wait", "delay": "1h"}]));
    definition["timeout"] = json!("200ms");
    let view = run_to_end(&node, &definition).await;
    check(&view, "timed_out", &[]);
    assert!(view["durationMs"].as_u64().expect("a time") >= 200, "{view}");
    let worker = PollingWorker::new(&node, "dawdler", &["dawdle"]).await;
    let steps = json!([{"id": "work", "action": "dawdle", "timeout": "2s", "cancelGrace": "1m", "retry": 1}]);
    let run = start_run(&node, &workflow("hasty", steps)).await;
    let task = worker.take().await;
    assert_eq!(task["grace"]["stop"], 60_000, "{task}");
    until(|| async {
        let polled = node.post("/components/dawdler/poll", r#"{"max":1,"wait":20000}"#).await.ok(200);
        polled["cancels"][0].is_object().then_some(())
    })
    .await;
    worker.finish(&task, json!({"vm": 17})).await;
    let view = ended(&node, &run).await;
    check(&view, "failed", &[("work", "timed_out")]);
    assert_eq!(step(&view, "work")["output"], json!({"vm": 17}));
    let steps = json!([{"id": "wait", "wait": {"signal": "never"}, "timeout": "100ms"}]);
    let view = run_to_end(&node, &workflow("hasty", steps)).await;
    check(&view, "failed", &[("wait", "timed_out")]);
}

#[tokio::test]
async fn a_component_sets_the_retry_delay_and_lost_attempts_are_limited() {
    let node = shared().await;
    let worker = PollingWorker::new(&node, "lender", &["lend-it"]).await;
    let retrying =
        workflow("later", json!([{"id": "a", "action": "lend-it", "retry": {"limit": 2, "delay": "1ms"}}]));
    let run = start_run(&node, &retrying).await;
    let task = worker.take().await;
    let fail = json!({"token": task["token"], "error": {"code": "BUSY", "message": "later", "retryable": true}, "retryAfter": 400});
    let path = format!("/tasks/{}/fail", task["taskId"].as_str().expect("an id"));
    let answer = node.post(&path, &fail.to_string()).await;
    assert!(answer.status < 300, "{}", answer.text);
    worker.complete(json!({})).await;
    let view = ended(&node, &run).await;
    assert!(view["durationMs"].as_u64().expect("a time") >= 400, "{view}");

    let once =
        workflow("once", json!([{"id": "a", "action": "lend-it", "retry": {"limit": 1, "maxLost": 0}}]));
    let run = start_run(&node, &once).await;
    worker.take().await;
    node.call(reqwest::Method::DELETE, "/components/lender", "").await;
    let view = ended(&node, &run).await;
    assert_eq!((&view["status"], &step(&view, "a")["attempts"]), (&json!("failed"), &json!(1)), "{view}");
}

#[tokio::test]
async fn a_counter_counts_every_item_of_a_foreach() {
    let node = shared().await;
    let definition = workflow(
        "count",
        json!([{"id": "zero", "state": {"set": {"steps.count": 0}}},
               {"id": "add", "foreach": {"items": "[1,2,3,4,5,6,7,8,9,10]"},
                "state": {"set": {"steps.count": "${{ state('steps.count') + 1 }}"}}}]),
    );
    let view = run_to_end(&node, &definition).await;
    check(&view, "completed", &[("add", "completed")]);
    assert_eq!(node.read("/state/keys/steps.count").await.ok(200)["value"], json!(10));
}
