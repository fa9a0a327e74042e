//! Law 13 on a real node: the order of signals in a join, and the call that signals or starts the run of a key.

use serde_json::{Value, json};

use crate::{
    driver::{ended, id_of, start_run},
    node::{NodeClient, shared},
};

fn choice(name: &str, accept: &Value, decline: &Value) -> Value {
    let members = json!([{"id": "accepted", "wait": accept}, {"id": "declined", "wait": decline}]);
    let steps = json!([{"id": "prepare", "wait": {"signal": "go"}}, {"id": "choice", "parallel": members, "join": "first"}]);
    json!({"name": name, "steps": steps, "outputs": {"winner": "steps.choice.outputs.winner"}})
}

async fn signal(node: &NodeClient, run: &str, name: &str) {
    node.post(&format!("/runs/{run}/signals/{name}"), "7").await.ok(200);
}

#[tokio::test]
async fn an_order_that_was_declined_first_is_not_shipped() {
    let node = shared().await;
    let run =
        start_run(&node, &choice("Order", &json!({"signal": "accept"}), &json!({"signal": "decline"}))).await;
    for name in ["decline", "accept", "go"] {
        signal(&node, &run, name).await;
    }
    assert_eq!(ended(&node, &run).await["outputs"], json!({"winner": "declined"}));
    let events = node.read(&format!("/events?run={run}&types=workflow.signalNotTaken")).await.ok(200);
    let left = Vec::from_iter(
        events["items"].as_array().expect("events").iter().map(|event| &event["data"]["name"]),
    );
    assert_eq!(left, ["accept"]);
}

#[tokio::test]
async fn the_oldest_stored_event_wins_a_join() {
    let node = shared().await;
    let [passed, blocked] =
        ["scan.passed", "scan.blocked"].map(|kind| json!({"event": kind, "since": "run"}));
    let run = start_run(&node, &choice("Scan", &passed, &blocked)).await;
    for kind in ["scan.blocked", "scan.passed"] {
        node.post("/events", &json!({"type": kind}).to_string()).await.ok(202);
    }
    signal(&node, &run, "go").await;
    assert_eq!(ended(&node, &run).await["outputs"], json!({"winner": "declined"}));
}

#[tokio::test]
async fn a_signal_that_arrives_after_the_last_wait_starts_the_next_run_of_its_key() {
    let node = shared().await;
    let steps = json!([{"id": "one", "wait": {"signal": "item"}}, {"id": "send", "wait": {"signal": "go"}}]);
    let file = json!({"name": "Batches", "steps": steps, "outputs": {"item": "steps.one.outputs"}});
    node.post("/workflows", &file.to_string()).await.ok(201);
    let add = async |item: u32, status| {
        let body = json!({"run": {"workflow": "batches", "dedupe": "shop"}, "data": item});
        id_of(&node.post("/signals/item", &body.to_string()).await.ok(status))
    };
    let first = add(1, 201).await;
    assert_eq!(add(2, 200).await, first);
    signal(&node, &first, "go").await;
    assert_eq!(ended(&node, &first).await["outputs"], json!({"item": 1}));
    let second = add(3, 200).await;
    signal(&node, &second, "go").await;
    assert_eq!(ended(&node, &second).await["outputs"], json!({"item": 2}));

    let refusal = node.post("/signals/item", r#"{"run": {"workflow": "batches"}}"#).await.ok(422);
    assert_eq!(refusal["errors"][0]["pointer"], "/run/dedupe");
}
