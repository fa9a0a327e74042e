//! Tests how workers execute tasks, both by long polling and over a session of the Rust client.

use std::time::Duration;

use orc_client::{Client, TaskError, Worker, WorkerError};
use serde_json::json;

use crate::{
    driver::{PollingWorker, ended, start_run},
    lists::dedicated_node,
    node::{WAIT_TIMEOUT, shared, until},
};

#[tokio::test]
async fn a_polling_worker_completes_a_run() {
    let node = shared().await;
    let definition = json!({"name": "polled", "steps": [
        {"name": "Double It", "type": "task", "config": {"action": "double", "n": 21}},
        {"name": "Check", "type": "condition", "condition": "result == 42"}
    ]});
    let run = start_run(&node, &definition).await;
    let waiting = node.read(&format!("/runs/{run}")).await.ok(200);
    assert_eq!(
        (&waiting["steps"][0]["status"], &waiting["waitingFor"]["reason"]),
        (&json!("ready"), &json!("component"))
    );

    node.put("/components/doubler", r#"{"capabilities":["double"],"slots":1}"#).await.ok(200);
    let polled = node.post("/components/doubler/poll", r#"{"max":4,"wait":20000}"#).await.ok(200);
    let task = &polled["tasks"][0];
    assert_eq!(
        (&task["action"], &task["stepId"], &task["payload"]["n"]),
        (&json!("double"), &json!("double_it"), &json!(21))
    );
    let (id, token) = (task["taskId"].as_str().expect("an id"), task["token"].as_u64().expect("a token"));
    let pulse =
        node.post(&format!("/tasks/{id}/heartbeat"), &json!({ "token": token }).to_string()).await.ok(200);
    assert_eq!(pulse["cancelRequested"], false);

    let wait = tokio::spawn({
        let (node, run) = (node.clone(), run.clone());
        async move { node.read(&format!("/runs/{run}/wait?timeout=20000")).await.ok(200) }
    });
    let result = |token: u64| json!({"token": token, "output": {"result": 42}}).to_string();
    node.post(&format!("/tasks/{id}/complete"), &result(token + 1)).await.problem(409, "STALE_ATTEMPT");
    node.post(&format!("/tasks/{id}/complete"), &result(token)).await.ok(200);
    let ended = wait.await.expect("the wait ends");
    assert_eq!((&ended["status"], &ended["conclusion"]), (&json!("completed"), &json!("success")), "{ended}");
    assert_eq!((&ended["steps"][0]["attempts"], &ended["steps"][1]["decision"]), (&json!(1), &json!(true)));
    node.post(&format!("/tasks/{id}/complete"), &result(token)).await.problem(409, "STALE_ATTEMPT");
    node.post(&format!("/runs/{run}/cancel"), "").await.problem(409, "INVALID_TRANSITION");
}

#[tokio::test]
async fn a_task_may_depend_on_one_that_ended_long_ago() {
    let node = shared().await;
    node.put("/components/archivist", r#"{"capabilities":["archive"],"slots":1}"#).await.ok(200);
    let first = node.post("/tasks", r#"{"name":"first","action":"archive"}"#).await.ok(201);
    let first = first["taskId"].as_str().expect("an id").to_owned();
    let polled = node.post("/components/archivist/poll", r#"{"wait":20000}"#).await.ok(200);
    let token = polled["tasks"][0]["token"].as_u64().expect("a token");
    node.post(&format!("/tasks/{first}/complete"), &json!({ "token": token }).to_string()).await.ok(200);
    assert_eq!(node.read(&format!("/tasks/{first}/wait")).await.ok(200)["status"], "completed");
    let body = json!({"name": "second", "action": "nobody", "dependencies": [first]}).to_string();
    assert_eq!(node.post("/tasks", &body).await.ok(201)["status"], "queued");
    node.post(&format!("/tasks/{first}/cancel"), "").await.problem(409, "INVALID_TRANSITION");
}

#[tokio::test]
async fn a_session_carries_tasks_messages_and_drains() {
    // On the shared node, the broadcast would end the polls of other tests.
    let process = dedicated_node().await;
    let node = process.client();
    let client = || Client::builder().nodes([node.base.clone()]).build().expect("a client");
    let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
    let worker = Worker::new(client()).id("session-worker").slots(2).task_fn(
        "sum",
        |_, numbers: Vec<i64>| async move { Ok::<_, TaskError>(numbers.iter().sum::<i64>()) },
    );
    let running = tokio::spawn(worker.run(async move {
        // The worker stops when the stop signal is sent or its sender is dropped.
        let _ = stopped.await;
    }));
    // Sessions send one message per line, so line breaks in the payload must not split the message.
    let task = node
        .post("/tasks", "{\"name\":\"sum\",\"action\":\"sum\",\"payload\":[1,\n 2,\r\n 3]}")
        .await
        .ok(201);
    let id = task["taskId"].as_str().expect("an id");
    let ended = node.read(&format!("/tasks/{id}/wait?timeout=20000")).await.ok(200);
    assert_eq!((&ended["status"], &ended["output"]), (&json!("completed"), &json!(6)), "{ended}");

    let replies =
        node.post("/components/broadcast?timeout=5000", r#"{"type":"nobody-handles-this"}"#).await.ok(200);
    let replies = replies["responses"].as_array().expect("a list").clone();
    assert!(
        replies.iter().any(|reply| reply["componentId"] == "session-worker" && reply["error"].is_object())
    );
    node.post("/components/nobody/messages", r#"{"type":"ping"}"#).await.problem(404, "NOT_FOUND");

    drop(stop);
    tokio::time::timeout(Duration::from_secs(20), running)
        .await
        .expect("the worker drains")
        .expect("no panic")
        .expect("no error");
    until(|| async {
        let component = node.read("/components/session-worker").await.ok(200);
        (component["status"] == "disconnected").then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_result_is_readable_by_later_steps_or_fails_its_attempt() {
    let node = shared().await;
    let worker = PollingWorker::new(&node, "cutter", &["cut"]).await;
    let definition = json!({"name": "cut", "steps": [
        {"id": "a", "type": "task", "config": {"action": "cut"}},
        {"id": "b", "type": "condition", "condition": "steps.a.outputs.ok"}
    ]});
    let finish = async |value: &str| {
        let run = start_run(&node, &definition).await;
        let task = worker.take().await;
        let body = format!(r#"{{"token":{},"output":{{"ok":true,"value":{value}}}}}"#, task["token"]);
        node.post(&format!("/tasks/{}/complete", task["taskId"].as_str().expect("an id")), &body)
            .await
            .ok(200);
        ended(&node, &run).await["steps"].take()
    };
    assert_eq!(finish(r#""half \ud83d""#).await[1]["decision"], true);
    assert_eq!(finish("1e400").await[0]["error"]["code"], "INVALID_OUTPUT");
}

#[tokio::test]
async fn the_message_of_a_cancelled_step_stops_waiting_for_its_reply() {
    let node = shared().await;
    node.put("/components/silent", "{}").await.ok(200);
    node.post("/components/silent/poll", r#"{"wait":0}"#).await.ok(200);
    let depth_is = async |depth: u32| {
        let line = format!("orc_message_queue_depth{{component=\"silent\"}} {depth}");
        until(|| async { node.get("/metrics").await.text().await.ok()?.contains(&line).then_some(()) }).await;
    };
    let step = json!({"id": "ask", "message": {"component": "silent", "type": "ask", "timeout": "1h"}});
    let run = start_run(&node, &json!({"name": "ask", "steps": [step]})).await;
    depth_is(1).await;
    node.post(&format!("/runs/{run}/cancel"), "").await.ok(200);
    depth_is(0).await;
    node.call(reqwest::Method::DELETE, "/components/silent", "").await;
}

#[tokio::test]
async fn a_worker_with_an_invalid_registration_gives_up_with_the_reason() {
    let node = shared().await;
    let client = Client::builder().nodes([node.base.clone()]).build().expect("a client");
    let worker = Worker::new(client).task_fn("a".repeat(257), |_, ()| async { Ok::<_, TaskError>(()) });
    let ended = tokio::time::timeout(WAIT_TIMEOUT, worker.run(std::future::pending())).await;
    let Ok(Err(WorkerError::Refused(problem))) = ended else { panic!("the worker keeps trying: {ended:?}") };
    assert_eq!(problem.detail, "an action has 1 to 256 bytes");
}
