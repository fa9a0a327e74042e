//! The journals of functions in retries, and the calls of functions, as a polling worker sees them.

use reqwest::Method;
use serde_json::{Value, json};

use crate::{
    driver::{PollingWorker, ended, id_of, start_run},
    node::{Answer, NodeClient, shared, until},
};

/// An attempt, which reads its whole journal before each write.
struct Attempt {
    node: NodeClient,
    task: Value,
}

impl Attempt {
    async fn take(node: &NodeClient, worker: &PollingWorker) -> Attempt {
        Attempt { node: node.clone(), task: worker.take().await }
    }

    async fn sync(&self, mut body: Value) -> Value {
        body["token"] = self.task["token"].clone();
        let path = format!("/tasks/{}/journal", self.task["taskId"].as_str().expect("an id"));
        self.node.post(&path, &body.to_string()).await.ok(200)
    }

    async fn write(&self, mut entry: Value, drop: &[u32]) {
        let length = self.sync(json!({})).await["length"].clone();
        entry["begunAfter"] = length.clone();
        self.sync(json!({ "after": length, "entries": [entry], "drop": drop })).await;
    }

    async fn entry(&self, number: u32) -> Value {
        until(|| async { self.sync(json!({ "after": number - 1 })).await["entries"].get(0).cloned() }).await
    }
}

fn wait(key: &str, kind: &str, name: &str) -> Value {
    json!({ "key": key, "kind": kind, "state": "waiting", "name": name, "value": {} })
}

fn done(key: &str, kind: &str, value: u32) -> Value {
    json!({ "key": key, "kind": kind, "state": "completed", "value": value })
}

async fn retry(node: &NodeClient, run: &str) -> Answer {
    ended(node, run).await;
    node.post(&format!("/runs/{run}/retry"), "{}").await
}

async fn node_and_worker(action: &str) -> (NodeClient, PollingWorker) {
    let node = shared().await;
    let worker = PollingWorker::new(&node, action, &[action]).await;
    (node, worker)
}

#[tokio::test]
async fn a_retry_ends_although_a_call_was_stopping_when_its_run_was_terminated() {
    let (node, worker) = node_and_worker("left-call").await;
    let calls = json!({ "work": { "action": "left-call" } });
    let steps = json!([{ "id": "main", "action": "left-call", "calls": calls }, { "action": "left-call" }]);
    let run = start_run(&node, &json!({ "name": "left call", "steps": steps })).await;
    let attempt = Attempt::take(&node, &worker).await;
    attempt.write(wait("work#0", "call", "work"), &[]).await;
    worker.take().await;
    worker.finish(&attempt.task, json!(1)).await;
    worker.take().await;
    node.post(&format!("/runs/{run}/terminate"), "{}").await.ok(200);
    let again = id_of(&retry(&node, &run).await.ok(201));
    worker.complete(json!(2)).await;
    assert_eq!(ended(&node, &again).await["status"], "completed");
}

#[tokio::test]
async fn a_retried_child_workflow_takes_no_signal_twice() {
    let (node, worker) = node_and_worker("paid-once").await;
    let child = json!({ "name": "paid-once", "steps": [{ "action": "paid-once" }] });
    node.put("/workflows/paid-once", &child.to_string()).await.ok(201);
    let run = start_run(&node, &json!({ "name": "payer", "steps": [{ "workflow": "paid-once" }] })).await;
    let pay = async |attempt: &Attempt, amount: &str| {
        let run = attempt.task["runId"].as_str().expect("an id");
        node.post(&format!("/runs/{run}/signals/pay"), amount).await.ok(200);
    };
    let first = Attempt::take(&node, &worker).await;
    first.write(wait("pay#0", "signal", "pay"), &[]).await;
    pay(&first, "1").await;
    worker.fail_taken(&first.task).await;
    retry(&node, &run).await.ok(201);
    let second = Attempt::take(&node, &worker).await;
    second.write(wait("pay#1", "signal", "pay"), &[]).await;
    pay(&second, "2").await;
    assert_eq!([second.entry(2).await, second.entry(4).await].map(|entry| entry["value"].clone()), [1, 2]);
    worker.finish(&second.task, json!(1)).await;
}

#[tokio::test]
async fn a_retry_is_refused_only_if_it_would_repeat_a_call_with_effects() {
    let (node, worker) = node_and_worker("half-done").await;
    let half = json!({ "steps": [{ "action": "half-done", "effects": true }, { "action": "half-done" }] });
    let definition =
        json!({ "name": "half", "steps": [{ "action": "half-done", "calls": { "half": half } }] });
    for (later, status) in [
        (done("undo#0", "step", 0), 201),
        (done("fork#0/1/other#0", "step", 0), 409),
        (done("fork#0", "race", 0), 409),
        (done("fork#0", "race", 1), 201),
    ] {
        let run = start_run(&node, &definition).await;
        let attempt = Attempt::take(&node, &worker).await;
        attempt.write(wait("fork#0/0/half#0", "call", "half"), &[]).await;
        worker.complete(json!(1)).await;
        worker.fail().await;
        attempt.entry(2).await;
        attempt.write(later, &[]).await;
        worker.fail_taken(&attempt.task).await;
        let answer = retry(&node, &run).await;
        if status == 201 {
            answer.ok(201);
            worker.complete(json!(1)).await;
        } else {
            answer.problem(status, "INVALID_TRANSITION");
        }
    }
}

#[tokio::test]
async fn a_block_whose_journal_was_deleted_does_not_start_over() {
    let (node, worker) = node_and_worker("forgotten").await;
    let steps = json!([{ "steps": [{ "action": "forgotten" }] }]);
    let definition = json!({ "name": "forgotten", "concurrency": { "group": "one" }, "steps": steps });
    let run = start_run(&node, &definition).await;
    let attempt = Attempt::take(&node, &worker).await;
    attempt.write(done("charge#0", "step", 1), &[]).await;
    worker.fail_taken(&attempt.task).await;
    start_run(&node, &definition).await;
    let holder = worker.take().await;
    let again = id_of(&retry(&node, &run).await.ok(201));
    node.call(Method::DELETE, &format!("/runs/{run}"), "").await;
    worker.finish(&holder, json!(1)).await;
    assert_eq!(ended(&node, &again).await["error"]["code"], "JOURNAL_LOST");
}

#[tokio::test]
async fn a_call_that_a_condition_ends_does_not_count_as_done() {
    let (node, worker) = node_and_worker("gated-call").await;
    let calls = json!({ "deploy": { "steps": [{ "condition": "1 == 2" }, { "action": "echo" }] } });
    let run = start_run(
        &node,
        &json!({ "name": "gated", "steps": [{ "id": "main", "action": "gated-call", "calls": calls }] }),
    )
    .await;
    let attempt = Attempt::take(&node, &worker).await;
    attempt.write(wait("deploy#0", "call", "deploy"), &[]).await;
    assert_eq!(attempt.entry(2).await["error"]["code"], "CALL_SKIPPED");
    node.read(&format!("/runs/{run}/logs?step=main[0]")).await.ok(200);
    let journals = &node.read(&format!("/runs/{run}")).await.ok(200)["journals"];
    assert_eq!(journals["main"], json!({ "taskId": attempt.task["taskId"], "length": 2 }));
    worker.finish(&attempt.task, json!(1)).await;
}

#[tokio::test]
async fn an_approval_in_a_call_binds_the_variables() {
    let (node, worker) = node_and_worker("bound-call").await;
    let calls = json!({ "ok": { "approval": { "prompt": "Pay ${{ call.sum }}?", "selfApproval": false } } });
    let steps = json!([
        { "action": "bound-call", "with": { "sum": "${{ vars.sum }}" }, "calls": calls },
        { "action": "echo", "with": { "sum": "${{ vars.sum }}" } },
    ]);
    let run = start_run(&node, &json!({ "name": "bound", "vars": { "sum": 1 }, "steps": steps })).await;
    worker.take().await;
    node.post(&format!("/runs/{run}/vars"), r#"{"sum": 1000}"#).await.problem(409, "INVALID_TRANSITION");
    node.post(&format!("/runs/{run}/terminate"), "{}").await.ok(200);
}

#[tokio::test]
async fn a_restart_returns_the_signal_of_a_dropped_wait() {
    let (node, worker) = node_and_worker("restarted").await;
    let run = start_run(&node, &json!({ "name": "restarted", "steps": [{ "action": "restarted" }] })).await;
    let attempt = Attempt::take(&node, &worker).await;
    attempt.write(wait("add#0", "signal", "add"), &[]).await;
    node.post(&format!("/runs/{run}/signals/add"), "7").await.ok(200);
    attempt.write(done("restart#0", "restart", 0), &[1]).await;
    attempt.write(wait("add#0", "signal", "add"), &[]).await;
    assert_eq!(attempt.entry(5).await["value"], 7);
    worker.finish(&attempt.task, json!(1)).await;
}

impl Attempt {
    async fn begin_effects(&self) {
        self.write(json!({ "key": "charge#0", "kind": "step", "state": "started" }), &[]).await;
    }

    fn length(&self) -> u64 {
        self.task["journalLength"].as_u64().unwrap_or(0)
    }
}

#[tokio::test]
async fn the_function_of_a_failed_item_continues_in_each_retry_and_takes_no_signal_twice() {
    let (node, worker) = node_and_worker("each-order").await;
    let (items, function) = (
        json!({ "items": "[1, 2]", "maxParallel": 1, "failFast": false }),
        json!({ "action": "each-order" }),
    );
    let inner = json!({ "foreach": { "items": "[1]", "as": "part", "index": "at" }, "steps": [function] });
    continue_items(&node, &worker, json!({ "foreach": items, "action": "each-order" })).await;
    continue_items(&node, &worker, json!({ "foreach": items, "steps": [function] })).await;
    continue_items(&node, &worker, json!({ "foreach": items, "steps": [inner] })).await;
}

async fn continue_items(node: &NodeClient, worker: &PollingWorker, each: Value) {
    let mut run = start_run(node, &json!({ "name": "orders", "steps": [each] })).await;
    let pay = async |run: &str, amount| node.post(&format!("/runs/{run}/signals/pay"), amount).await.ok(200);
    pay(&run, "1").await;
    for is_paid in [true, false] {
        let attempt = Attempt::take(node, worker).await;
        attempt.begin_effects().await;
        if is_paid {
            attempt.write(wait("pay#0", "signal", "pay"), &[]).await;
        }
        worker.fail_taken(&attempt.task).await;
    }
    // The second item never starts in this retry, and the first run is gone before the next one.
    let again = id_of(&retry(node, &run).await.ok(201));
    assert_eq!(Attempt::take(node, worker).await.length(), 3);
    node.post(&format!("/runs/{again}/terminate"), "{}").await.ok(200);
    node.call(Method::DELETE, &format!("/runs/{run}"), "").await;
    run = id_of(&retry(node, &again).await.ok(201));
    let first = Attempt::take(node, worker).await;
    first.write(wait("pay#1", "signal", "pay"), &[]).await;
    pay(&run, "2").await;
    assert_eq!([first.entry(3).await, first.entry(5).await].map(|entry| entry["value"].clone()), [1, 2]);
    worker.finish(&first.task, json!(1)).await;
    let second = Attempt::take(node, worker).await;
    assert_eq!((second.length(), &second.entry(1).await["state"]), (1, &json!("started")));
    worker.finish(&second.task, json!(2)).await;
    assert_eq!(ended(node, &run).await["status"], "completed");
}

#[tokio::test]
async fn a_function_after_a_repeated_step_of_its_item_begins_anew_unless_it_has_effects() {
    let (node, worker) = node_and_worker("second-in-item").await;
    let steps = json!([{ "emit": { "type": "prepared" } }, { "action": "second-in-item" }]);
    let definition =
        json!({ "name": "second", "steps": [{ "foreach": { "items": "[1]" }, "steps": steps }] });
    for has_effects in [false, true] {
        let run = start_run(&node, &definition).await;
        let attempt = Attempt::take(&node, &worker).await;
        match has_effects {
            true => attempt.begin_effects().await,
            false => attempt.write(done("look#0", "step", 1), &[]).await,
        }
        worker.fail_taken(&attempt.task).await;
        let answer = retry(&node, &run).await;
        if has_effects {
            answer.problem(409, "INVALID_TRANSITION");
        } else {
            answer.ok(201);
            assert_eq!(worker.complete(json!(1)).await["journalLength"], Value::Null);
        }
    }
}

#[tokio::test]
async fn a_block_is_not_tried_again_once_a_function_in_it_has_begun_effects() {
    let (node, worker) = node_and_worker("in-block").await;
    let block =
        json!({ "id": "pay", "retry": { "limit": 5, "delay": 1 }, "steps": [{ "action": "in-block" }] });
    let run = start_run(&node, &json!({ "name": "in block", "steps": [block] })).await;
    worker.fail().await;
    let attempt = Attempt::take(&node, &worker).await;
    attempt.begin_effects().await;
    worker.fail_taken(&attempt.task).await;
    let is_stopped = |run: Value| {
        run["error"]["message"].as_str().is_some_and(|text| text.contains("`pay` is not tried again"))
    };
    assert!(is_stopped(ended(&node, &run).await));
    let again = id_of(&retry(&node, &run).await.ok(201));
    assert_eq!(worker.fail().await["journalLength"], 1);
    assert!(is_stopped(ended(&node, &again).await));
}

#[tokio::test]
async fn an_item_with_effects_does_not_begin_anew_in_a_changed_list_or_after_a_repeated_step() {
    let (node, worker) = node_and_worker("listed").await;
    let charge_and_fail = async || {
        let attempt = Attempt::take(&node, &worker).await;
        attempt.begin_effects().await;
        worker.fail_taken(&attempt.task).await;
    };
    let each = json!({ "foreach": { "items": "state('listed.orders')" }, "action": "listed" });
    node.put("/state/keys/listed.orders", r#"{"value": ["b"]}"#).await;
    let run = start_run(&node, &json!({ "name": "listed", "steps": [each] })).await;
    charge_and_fail().await;
    node.put("/state/keys/listed.orders", r#"{"value": ["a", "b"]}"#).await;
    let again = id_of(&retry(&node, &run).await.ok(201));
    assert_eq!(ended(&node, &again).await["error"]["code"], "JOURNAL_LOST");
    node.put("/state/keys/listed.orders", r#"{"value": ["b"]}"#).await;
    retry(&node, &again).await.ok(201);
    assert_eq!(worker.complete(json!(1)).await["journalLength"], 1);

    let cleanup = json!({ "if": "always()", "steps": [each] });
    let run =
        start_run(&node, &json!({ "name": "listed", "steps": [{ "action": "listed" }, cleanup] })).await;
    worker.fail().await;
    charge_and_fail().await;
    retry(&node, &run).await.problem(409, "INVALID_TRANSITION");
}

#[tokio::test]
async fn a_cleanup_with_effects_does_not_end_the_retries_of_its_block() {
    let (node, worker) = node_and_worker("cleaned").await;
    let steps = json!([{ "action": "cleaned" }]);
    let block = json!({ "retry": { "limit": 2, "delay": 1 }, "steps": steps, "finally": steps });
    let run = start_run(&node, &json!({ "name": "cleaned", "steps": [block] })).await;
    worker.fail().await;
    let cleanup = Attempt::take(&node, &worker).await;
    cleanup.begin_effects().await;
    worker.finish(&cleanup.task, json!(1)).await;
    worker.complete(json!(1)).await;
    worker.complete(json!(1)).await;
    assert_eq!(ended(&node, &run).await["status"], "completed");
}
