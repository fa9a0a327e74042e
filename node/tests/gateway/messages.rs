//! Tests durable messages, both over HTTP and over a worker's session. Also tests events posted by clients.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use orc_client::{Client, TaskError, Worker};
use reqwest::Method;
use serde_json::{Value, json};

use crate::node::{shared, until};

#[tokio::test]
async fn durable_messages_arrive_in_order_or_become_dead_letters() {
    let node = shared().await;
    node.put("/components/inbox", r#"{"capabilities": [], "slots": 0}"#).await.ok(200);
    let send = |number: u64| {
        let body = json!({"type": "note", "payload": number, "durable": true}).to_string();
        let node = node.clone();
        async move { node.post("/components/inbox/messages", &body).await }
    };
    let first = send(1).await;
    let id = first.ok(202)["messageId"].as_str().expect("an id").to_owned();
    assert_eq!(first.header("location"), format!("/api/v1/messages/{id}"));
    send(2).await.ok(202);
    assert_eq!(node.read(&format!("/messages/{id}")).await.ok(200)["status"], "queued");

    // A poll returns as soon as one message is ready, so the second message may need another poll.
    let mut received: Vec<Value> = Vec::new();
    while received.len() < 2 {
        let polled = node.post("/components/inbox/poll", r#"{"wait": 20000}"#).await.ok(200);
        let messages = polled["durable"].as_array().filter(|list| !list.is_empty());
        received.extend_from_slice(messages.expect("a message arrives"));
    }
    let payloads: Vec<&Value> = received.iter().map(|message| &message["payload"]).collect();
    assert_eq!(json!(payloads), json!([1, 2]));
    let token = received[0]["token"].as_u64().expect("a token");
    let answer = |what: &str, token: u64| {
        let body = match what {
            "ack" => json!({"token": token}),
            _ => json!({"token": token, "error": {"code": "BUSY", "message": "not now"}, "retryAfter": 0}),
        };
        let (node, path) = (node.clone(), format!("/messages/{id}/{what}"));
        async move { node.post(&path, &body.to_string()).await }
    };
    answer("ack", token + 99).await.problem(409, "STALE_ATTEMPT");
    let mut token = token;
    for _ in 0..4 {
        assert_eq!(answer("nack", token).await.status, 204);
        let polled = node.post("/components/inbox/poll", r#"{"wait": 20000}"#).await.ok(200);
        assert_eq!(
            polled["durable"][0]["messageId"],
            json!(id),
            "the message is delivered again, in order: {polled}"
        );
        token = polled["durable"][0]["token"].as_u64().expect("a token");
    }
    assert_eq!(answer("nack", token).await.status, 204);
    let dead = node.read(&format!("/messages/{id}")).await.ok(200);
    assert_eq!(
        (&dead["status"], &dead["error"]["code"], &dead["deliveries"]),
        (&json!("dead"), &json!("BUSY"), &json!(5))
    );
    let listed = node.read("/messages/dead?component=inbox").await.ok(200);
    assert_eq!(listed["items"][0]["id"], json!(id));
    let moved = node.post("/messages/dead/requeue", &json!({"ids": [id]}).to_string()).await.ok(200);
    assert_eq!(moved["count"], 1);
    let queue = node.read("/components/inbox/messages").await.ok(200);
    let queue: Vec<&Value> =
        queue["items"].as_array().expect("a list").iter().map(|one| &one["payload"]).collect();
    assert_eq!(json!(queue), json!([2, 1]), "a requeued message is the last of its queue");
}

#[tokio::test]
async fn a_worker_handles_durable_messages_one_after_another() {
    let node = shared().await;
    let client = Client::builder().nodes([node.base.clone()]).build().expect("a client");
    client
        .components()
        .register("mailer", &orc_client::wire::RegisterComponent::default())
        .await
        .expect("registered");
    for number in 0..200_u32 {
        client.components().send_durable("mailer", "note", number).await.expect("queued");
    }
    let seen = Arc::new(Mutex::new(Vec::new()));
    let (noted, failing) = (seen.clone(), Arc::new(Mutex::new(vec![7_u32, 70])));
    let worker = Worker::new(client.clone()).id("mailer").slots(0).on_message("note", move |number: u32| {
        let (noted, failing) = (noted.clone(), failing.clone());
        async move {
            let mut failing = failing.lock().expect("no thread panics while it has the lock");
            if let Some(place) = failing.iter().position(|one| *one == number) {
                failing.remove(place);
                return Err(TaskError::new("ONCE", "the first time it fails"));
            }
            noted.lock().expect("no thread panics while it has the lock").push(number);
            Ok(())
        }
    });
    let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
    let running = tokio::spawn(worker.run(async move {
        // The worker stops when the stop signal is sent or its sender is dropped.
        let _ = stopped.await;
    }));
    until(|| async {
        let queue = node.read("/components/mailer/messages").await.ok(200);
        queue["items"].as_array().is_some_and(Vec::is_empty).then_some(())
    })
    .await;
    assert_eq!(*seen.lock().expect("no thread panics while it has the lock"), (0..200).collect::<Vec<u32>>());
    drop(stop);
    tokio::time::timeout(Duration::from_secs(20), running)
        .await
        .expect("the worker drains")
        .expect("no panic")
        .ok();
}

#[tokio::test]
async fn a_full_queue_refuses_and_drops_nothing() {
    let node = shared().await;
    node.put("/components/full", "{}").await.ok(200);
    let body = |number: u64| json!({"type": "note", "payload": number, "durable": true}).to_string();
    for number in 0..1_000 {
        node.post("/components/full/messages", &body(number)).await.ok(202);
    }
    let refused = node.post("/components/full/messages", &body(1_000)).await;
    refused.problem(429, "QUEUE_FULL");
    assert_eq!(refused.header("retry-after"), "1");
    node.call(Method::DELETE, "/components/full", "").await;
    let dead = node.read("/messages/dead?component=full&limit=500").await.ok(200);
    assert_eq!(dead["items"][0]["error"]["code"], "COMPONENT_DEREGISTERED");
    let dropped = node.post("/messages/dead/drop", r#"{"component": "full"}"#).await.ok(200);
    assert_eq!(dropped["count"], 1_000, "no message is lost");
}

#[tokio::test]
async fn a_posted_event_starts_a_run() {
    let node = shared().await;
    let listener = json!({"name": "posted-listener", "triggers": {"event": {"type": "release.approved"}},
                          "steps": [{"name": "it", "delay": "1ms"}]});
    node.post("/workflows", &listener.to_string()).await.ok(201);
    let posted =
        node.post("/events", r#"{"type": "release.approved", "data": {"version": "2.0.0"}}"#).await.ok(202);
    let page = node.read("/events?types=release.*").await.ok(200);
    let event = page["items"].as_array().and_then(|items| items.last()).expect("the event exists").clone();
    assert_eq!((&event["rev"], &event["data"]["data"]["version"]), (&posted["rev"], &json!("2.0.0")));
    let same = node.read(&format!("/events/{}", event["seq"])).await.ok(200);
    assert_eq!(same, event);
    let run = until(|| async {
        let runs = node.read("/runs?workflow=posted-listener").await.ok(200);
        runs["items"][0]["id"].as_str().map(str::to_owned)
    })
    .await;
    let events = node.read(&format!("/runs/{run}/events")).await.ok(200);
    assert_eq!(events["items"][0]["type"], "workflow.created");
    node.post("/events", r#"{"type": "workflow.created"}"#).await.problem(422, "VALIDATION_FAILED");
    node.read("/events/999999999").await.problem(404, "NOT_FOUND");
}
