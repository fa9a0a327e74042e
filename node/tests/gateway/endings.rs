//! Reports that end an attempt without a verdict, and the error codes that older workers use for them.

use serde_json::{Value, json};

use crate::{
    driver::PollingWorker,
    node::{NodeClient, shared},
};

/// Fails the only attempt that a new task is allowed, and returns the task afterwards.
async fn fail_once(node: &NodeClient, action: &str, query: &str, error: Value) -> Value {
    let worker = PollingWorker::new(node, action, &[action]).await;
    node.post("/tasks", &json!({"name": "Charge", "action": action, "retry": {"limit": 1}}).to_string())
        .await
        .ok(201);
    let order = worker.take().await;
    let path = format!("/tasks/{}", order["taskId"].as_str().expect("an id"));
    node.post(&format!("{path}/fail{query}"), &json!({"token": order["token"], "error": error}).to_string())
        .await
        .ok(200);
    node.read(&path).await.ok(200)
}

#[tokio::test]
async fn a_permanent_error_is_final_whatever_its_code() {
    let node = shared().await;
    let codes = ["DISK_FULL", "WORKER_UNFIT", "MODEL_BUSY", "MERGE_REFUSED", "TASK_PARKED", "WORKSPACE_LOST"];
    for (place, code) in codes.into_iter().enumerate() {
        let error = json!({"code": code, "message": "no", "retryable": false});
        let task = fail_once(&node, &format!("final-{place}"), "", error).await;
        assert_eq!((&task["status"], &task["error"]["code"]), (&json!("failed"), &json!(code)));
    }
}

#[tokio::test]
async fn an_ending_without_a_verdict_does_not_use_up_the_attempts() {
    let node = shared().await;
    for (place, query) in
        ["?wait=time", "?wait=wake", "?unfit=beforeStart", "?unfit=halfway"].into_iter().enumerate()
    {
        let task =
            fail_once(&node, &format!("excused-{place}"), query, json!({"code": "OWN", "message": "later"}))
                .await;
        assert!(task["endedAt"].is_null(), "{query}: {task}");
    }
    let task = fail_once(&node, "unexcused", "", json!({"code": "OWN", "message": "later"})).await;
    assert_eq!(task["status"], "failed");
}
