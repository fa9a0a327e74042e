//! Handlers of the Rust library that wait for other work, or whose code is older than their task.

use orc_client::{Client, TaskCtx, TaskError, Worker, Workflow};
use serde_json::{Value, json};

use crate::node::{WAIT_TIMEOUT, server, shared, start, until};

#[tokio::test]
async fn handlers_that_fill_the_limit_while_they_wait_are_reported_until_it_is_raised() {
    let mut command = server(1, None);
    command.args(["--bootstrap", "--preset", "testing"]);
    let own = start(command).await;
    let node = own.client();
    node.put("/cluster/config", r#"{"maxConcurrentTasks":2,"tasks":{"deadlockDetectionInterval":200}}"#)
        .await
        .ok(200);
    let orc = Client::builder().nodes([node.base.clone()]).build().expect("a client");
    let parent = async |ctx: TaskCtx, starts_run: bool| {
        let orc = ctx.task_client().expect("a client");
        let file = json!({ "name": "child", "steps": [{ "action": "child" }] });
        match starts_run {
            true => drop(orc.runs().start(Workflow::definition(&file)).wait().await),
            false => {
                drop(orc.tasks().schedule("child").action("child").send().await.expect("a task").wait().await)
            }
        }
        Ok::<_, TaskError>(())
    };
    let mut parents = Vec::new();
    for starts_run in [true, false] {
        parents.push(
            orc.tasks().schedule("parent").action("parent").payload(starts_run).send().await.expect("a task"),
        );
    }
    let worker = Worker::new(orc.clone())
        .slots(8)
        .task_fn("parent", parent)
        .task_fn("child", async |_, _: Value| Ok(()));
    let worker = tokio::spawn(worker.run(std::future::pending()));
    let deadlocks =
        async || node.read("/status").await.ok(200)["components"]["taskScheduler"]["deadlocks"].clone();
    let found = until(|| async { deadlocks().await.get(0).cloned() }).await;
    assert!(found.to_string().contains("fill `maxConcurrentTasks`"), "{found}");
    node.put("/cluster/config", r#"{"maxConcurrentTasks":3}"#).await.ok(200);
    for task in parents {
        task.wait().timeout(WAIT_TIMEOUT).await.expect("the task ends");
    }
    until(|| async { (deadlocks().await == json!([])).then_some(()) }).await;
    worker.abort();
}

#[tokio::test]
async fn an_old_worker_leaves_tasks_of_a_new_shape_to_the_new_one() {
    let node = shared().await;
    let orc = Client::builder().nodes([node.base.clone()]).build().expect("a client");
    let old = Worker::new(orc.clone()).id("shape-old").slots(8).task_fn("shape", async |_, _: u32| Ok("old"));
    let new =
        Worker::new(orc.clone()).id("shape-new").slots(1).task_fn("shape", async |_, _: Vec<u32>| Ok("new"));
    let workers = [old, new].map(|worker| tokio::spawn(worker.run(std::future::pending())));
    for id in ["shape-old", "shape-new"] {
        until(|| async {
            (node.read(&format!("/components/{id}")).await.json()["status"] == "connected").then_some(())
        })
        .await;
    }
    let result = async |payload: Value| {
        let task =
            orc.tasks().schedule("shape").action("shape").payload(payload).send().await.expect("a task");
        let view = node.read(&format!("/tasks/{}/wait", task.id())).await.ok(200);
        json!([view["output"], view["error"]["code"], view["attempts"]])
    };
    for result in futures::future::join_all((0..8).map(|_| result(json!([1])))).await {
        assert_eq!(result, json!(["new", null, 1]));
    }
    assert_eq!(result(json!("neither")).await, json!([null, "INVALID_PAYLOAD", 1]));
    workers.iter().for_each(tokio::task::JoinHandle::abort);
}
