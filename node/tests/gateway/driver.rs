//! Helpers that start runs and execute their tasks by long polling.

use serde_json::{Value, json};

use crate::node::{NodeClient, until};

/// Starts a run of a definition; returns its id.
pub async fn start_run(node: &NodeClient, definition: &Value) -> String {
    start_with(node, &json!({ "definition": definition })).await
}

/// Starts a run with a complete request body; returns its id.
pub async fn start_with(node: &NodeClient, body: &Value) -> String {
    id_of(&node.post("/runs", &body.to_string()).await.ok(201))
}

/// Extracts the run id from a response.
pub fn id_of(started: &Value) -> String {
    started["runId"].as_str().expect("an id").to_owned()
}

/// Waits for a run to end, and returns the run.
pub async fn ended(node: &NodeClient, run: &str) -> Value {
    let view = node.read(&format!("/runs/{run}/wait?timeout=20000")).await.ok(200);
    assert!(view["endedAt"].is_string(), "the run has not ended: {view}");
    view
}

/// A polling component that takes one task at a time.
pub struct PollingWorker {
    node: NodeClient,
    name: String,
}

impl PollingWorker {
    /// Registers a component that offers these actions.
    pub async fn new(node: &NodeClient, name: &str, actions: &[&str]) -> PollingWorker {
        let body = json!({ "capabilities": actions, "slots": 8 }).to_string();
        node.put(&format!("/components/{name}"), &body).await.ok(200);
        PollingWorker { node: node.clone(), name: name.to_owned() }
    }

    /// Waits for the next task that is assigned to this worker.
    pub async fn take(&self) -> Value {
        let path = format!("/components/{}/poll", self.name);
        // A poll can return without a task, for example when it delivers a message.
        until(|| async {
            let polled = self.node.post(&path, r#"{"max":1,"wait":20000}"#).await.ok(200);
            Some(polled["tasks"][0].clone()).filter(Value::is_object)
        })
        .await
    }

    /// Takes the next task and completes it; returns the task.
    pub async fn complete(&self, output: Value) -> Value {
        let task = self.take().await;
        self.finish(&task, output).await;
        task
    }

    /// Completes a task that was taken before.
    pub async fn finish(&self, task: &Value, output: Value) {
        self.answer(task, "complete", json!({ "token": task["token"], "output": output })).await;
    }

    /// Takes the next task and fails it without a retry; returns the task.
    pub async fn fail(&self) -> Value {
        let task = self.take().await;
        self.fail_taken(&task).await;
        task
    }

    /// Fails a task that was taken before, without a retry.
    pub async fn fail_taken(&self, task: &Value) {
        let error = json!({ "code": "BROKEN", "message": "it broke", "retryable": false });
        self.answer(task, "fail", json!({ "token": task["token"], "error": error })).await;
    }

    async fn answer(&self, task: &Value, how: &str, body: Value) {
        let id = task["taskId"].as_str().expect("an id");
        self.node.post(&format!("/tasks/{id}/{how}"), &body.to_string()).await.ok(200);
    }
}
