//! Tests of tasks whose dependencies end while the request is on its way to the log.

use futures::future::join_all;
use orc_client::{Client, TaskCtx, TaskError, Worker};
use serde_json::{Value, json};

use crate::{
    node::{Node, NodeClient, server, start},
    task_queue::{attempt, offer, schedule},
};

/// A quick worker needs many log entries for this many tasks.
const BUSY_TASKS: usize = 300;

async fn start_node() -> Node {
    let mut command = server(1, None);
    command.args(["--bootstrap", "--preset", "testing"]);
    start(command).await
}

/// Starts a worker whose handler of the action `quick` returns at once.
fn work(node: &NodeClient) {
    let client = Client::builder().nodes([node.base.clone()]).build().expect("a client");
    let handler = |_: TaskCtx, _: Value| async { Ok::<_, TaskError>(()) };
    tokio::spawn(Worker::new(client).slots(4).task_fn("quick", handler).run(std::future::pending()));
}

async fn schedule_many(node: &NodeClient) -> Vec<Value> {
    let batch = json!(vec![json!({"name": "a", "action": "quick"}); BUSY_TASKS]);
    let created = node.post("/tasks", &batch.to_string()).await.ok(201);
    created["tasks"].as_array().expect("a list").iter().map(|task| task["taskId"].clone()).collect()
}

async fn final_status(node: &NodeClient, id: &str) -> Value {
    node.read(&format!("/tasks/{id}/wait?timeout=60000")).await.ok(200)["status"].clone()
}

#[tokio::test]
async fn a_task_is_accepted_while_its_dependencies_end_one_after_another() {
    let started = start_node().await;
    let node = started.client();
    let dependencies = schedule_many(&node).await;
    work(&node);
    let mut dependents = Vec::new();
    for _ in 0..30 {
        let task = json!({"name": "b", "action": "quick", "dependencies": dependencies});
        dependents.push(schedule(&node, task).await);
    }
    for id in dependents {
        assert_eq!(final_status(&node, &id).await, "completed");
    }
}

#[tokio::test]
async fn a_dead_task_is_requeued_while_its_dependencies_end() {
    let started = start_node().await;
    let node = started.client();
    let dependencies = schedule_many(&node).await;
    let impatient = json!({"name": "b", "action": "quick", "dependencies": dependencies, "totalTimeout": 1});
    let dead = schedule(&node, impatient).await;
    assert_eq!(final_status(&node, &dead).await, "timed_out");
    work(&node);
    final_status(&node, dependencies[0].as_str().expect("an id")).await;
    let requeued = node.post(&format!("/tasks/{dead}/retry"), "").await.ok(201);
    assert_eq!(requeued["requeuedFrom"], dead);
}

#[tokio::test]
async fn a_task_may_depend_on_a_step_whose_outputs_are_being_evaluated() {
    let started = start_node().await;
    let node = started.client();
    offer(&node, "maker", "make").await;
    work(&node);
    let definition = json!({"name": "made", "steps": [{"action": "make", "outputs": {"a": "${{ 1 }}"}}]});
    for _ in 0..10 {
        node.post("/runs", &json!({"definition": definition}).to_string()).await.ok(201);
        let (step, token) = attempt(&node, "maker").await;
        let (path, result) = (format!("/tasks/{step}/complete"), json!({"token": token}).to_string());
        let dependent = || schedule(&node, json!({"name": "b", "action": "quick", "dependencies": [step]}));
        let in_a_row = || async { [dependent().await, dependent().await] };
        let (completed, ids) = tokio::join!(node.post(&path, &result), join_all([in_a_row(), in_a_row()]));
        completed.ok(200);
        for id in ids.iter().flatten() {
            assert_eq!(final_status(&node, id).await, "completed");
        }
    }
}

#[tokio::test]
async fn a_dependency_that_never_existed_is_named_among_busy_ones() {
    let started = start_node().await;
    let node = started.client();
    let mut dependencies = schedule_many(&node).await;
    work(&node);
    dependencies.push(json!("task_00000000000000000000000000"));
    let refused = node.post("/tasks", &json!({"name": "b", "dependencies": dependencies}).to_string()).await;
    let problem = refused.problem(422, "VALIDATION_FAILED");
    assert_eq!(problem["errors"][0]["pointer"], format!("/dependencies/{BUSY_TASKS}"), "{problem}");
}
