//! Tests of workflow files that skip the time of `orc dev`.

use std::time::Duration;

use orc_client::{DevCluster, TaskCtx, Worker};
use serde_json::{Value, json};

use crate::{
    driver::start_run,
    node::{NodeClient, shared, until},
};

const DAY: Duration = Duration::from_hours(24);

#[tokio::test]
async fn timers_tasks_and_events_keep_their_order_in_skipped_time() {
    let cluster = DevCluster::start_program(env!("CARGO_BIN_EXE_orc")).await.expect("the cluster starts");
    let node = NodeClient::new(cluster.url(), reqwest::Client::new());
    let minutes_left = async |ctx: TaskCtx, _: Value| {
        tokio::time::sleep(Duration::from_millis(300)).await;
        Ok(ctx.time_left().map(|left| left.as_secs().div_ceil(60)))
    };
    let worker = Worker::new(cluster.client().clone()).id("slow").task_fn("slow", minutes_left);
    let worker = tokio::spawn(worker.run(std::future::pending()));
    until(|| async { (node.read("/components/slow").await.json()["status"] == "connected").then_some(()) })
        .await;
    let mail = json!([{ "wait": "30d" }, { "id": "mail", "action": "slow" }, { "emit": { "type": "mailed" } }, { "wait": "30d" }]);
    let answer = json!([{ "wait": { "event": "mailed", "timeout": "31d" } }, { "wait": "29d" }]);
    let runs = [
        start_run(&node, &json!({ "name": "mail", "steps": mail })).await,
        start_run(&node, &json!({ "name": "answer", "steps": answer })).await,
    ];
    let read = async |run: &str| node.read(&format!("/runs/{run}")).await.ok(200);
    let statuses = async || json!([read(&runs[0]).await["status"], read(&runs[1]).await["status"]]);
    cluster.advance(DAY * 59 + DAY / 2).await.expect("the time moves");
    assert_eq!(statuses().await, json!(["waiting", "completed"]));
    cluster.advance(DAY).await.expect("the time moves");
    assert_eq!(statuses().await, json!(["completed", "completed"]));
    let mail = node.read(&format!("/runs/{}/steps/mail", runs[0])).await.ok(200);
    assert_eq!(
        (&mail["attempts"], &mail["output"]),
        (&json!(1), &json!(5)),
        "the worker knows its time limit"
    );
    worker.abort();
}

#[tokio::test]
async fn an_ordinary_node_keeps_its_time() {
    let node = shared().await;
    node.put("/cluster/time", r#"{"time":"2999-01-01T00:00:00Z"}"#).await.problem(409, "INVALID_TRANSITION");
    assert!(node.read("/cluster/time").await.ok(200)["time"].as_str().is_some_and(|time| time < "2999"));
}
