//! Tests which failures the client retries, which node it tries next, and which error it returns.

use std::time::Duration;

use crate::support::http::{FakeHttp, ScriptedAnswer};
use crate::support::with_timeout;
use orc_client::{Client, Error, Workflow};
use serde_json::{Value, json};
use tokio::net::TcpListener;

fn client(nodes: &[&FakeHttp]) -> Client {
    let nodes = nodes.iter().map(|node| node.url.clone());
    Client::builder().nodes(nodes).timeout(Duration::from_secs(2)).build().expect("nodes")
}

fn problem(status: u16, code: &str, executed: Value) -> ScriptedAnswer {
    ScriptedAnswer::Answer(
        status,
        "",
        json!({ "status": status, "code": code, "executed": executed }).to_string(),
    )
}

fn entry() -> ScriptedAnswer {
    ScriptedAnswer::Answer(
        200,
        "orc-index: 42\r\n",
        json!({ "key": "k", "value": 1, "version": 3, "rev": 42 }).to_string(),
    )
}

#[tokio::test]
async fn a_mutation_is_tried_on_all_nodes_with_the_same_key() {
    let first = FakeHttp::start([
        ScriptedAnswer::Drop,
        ScriptedAnswer::Answer(503, "retry-after: 0\r\n", "no json".into()),
        entry(),
    ])
    .await;
    let second =
        FakeHttp::start([problem(503, "NO_LEADER", json!(false)), problem(429, "QUEUE_FULL", json!(false))])
            .await;
    let client = client(&[&first, &second]);
    let set = with_timeout("the answer", async { client.state().set("a/b", 1).if_version(2).await })
        .await
        .expect("the third attempt succeeds");
    assert_eq!((set.version, set.rev), (3, 42));

    let requests = first.requests();
    assert_eq!((requests.len(), second.requests().len()), (3, 2));
    assert_eq!(
        (requests[0].line.as_str(), requests[0].body.as_str()),
        ("PUT /api/v1/state/keys/a%2Fb", r#"{"value":1}"#)
    );
    assert_eq!(requests[0].headers.get("if-match").map(String::as_str), Some("\"2\""));
    let mut keys = [first.header("idempotency-key"), second.header("idempotency-key")].concat();
    keys.dedup();
    assert!(keys.len() == 1 && keys[0].is_some(), "{keys:?}");

    client.state().get("k").await.expect("the read goes to the node that answered last");
    assert_eq!(first.requests().len(), 4);
    assert_eq!(first.header("orc-min-index")[3].as_deref(), Some("42"), "a read is as new as the last write");
}

#[tokio::test]
async fn permanent_errors_are_not_retried() {
    let node = FakeHttp::start([
        problem(412, "STATE_VERSION_CONFLICT", json!(false)),
        problem(504, "COMPONENT_TIMEOUT", Value::Null),
        problem(404, "NOT_FOUND", json!(false)),
    ])
    .await;
    let client = client(&[&node]);
    let conflict = client.state().set("k", 1).idempotency_key("mine").await.expect_err("a conflict");
    assert_eq!(
        (conflict.code(), conflict.is_retryable(), conflict.executed()),
        ("STATE_VERSION_CONFLICT", false, Some(false))
    );
    assert_eq!(node.header("idempotency-key"), [Some("mine".to_owned())]);
    let silent = client
        .components()
        .send("c", "sync", ())
        .timeout(Duration::from_millis(5))
        .await
        .expect_err("a time-out");
    assert_eq!(silent.code(), "COMPONENT_TIMEOUT");
    assert_eq!(node.requests()[1].line, "POST /api/v1/components/c/messages?timeout=5");
    assert!(client.state().get("k").await.expect("a missing key is not an error").is_none());
    assert_eq!(node.requests().len(), 3);
}

#[tokio::test]
async fn a_rejected_retry_does_not_prove_that_nothing_was_executed() {
    let node = FakeHttp::start([ScriptedAnswer::Drop, problem(404, "NOT_FOUND", json!(false))]).await;
    let refusal = client(&[&node]).state().set("k", 1).await.expect_err("a refusal");
    assert_eq!((refusal.code(), refusal.executed(), node.requests().len()), ("NOT_FOUND", None, 2));
}

#[tokio::test]
async fn without_retries_a_refusal_is_returned_at_once() {
    let node = FakeHttp::start([problem(429, "OVERLOADED", json!(false)), entry()]).await;
    let client = Client::builder().nodes([&node.url]).without_retries().build().expect("a node");
    let refusal = client.state().set("k", 1).await.expect_err("a refusal");
    assert_eq!((refusal.code(), refusal.is_retryable(), node.requests().len()), ("OVERLOADED", true, 1));
}

#[tokio::test]
async fn a_message_is_only_retried_if_it_was_not_delivered() {
    let ok = ScriptedAnswer::Answer(200, "", json!({ "componentId": "c", "payload": [1] }).to_string());
    let node = FakeHttp::start([problem(503, "SHUTTING_DOWN", json!(false)), ok, ScriptedAnswer::Drop]).await;
    let client = client(&[&node]);
    assert_eq!(
        client.components().send("c", "sync", 1).await.expect("the second attempt succeeds"),
        json!([1])
    );
    let lost = client.components().send("c", "sync", 1).await.expect_err("the outcome is unknown");
    assert!(matches!(lost, Error::Unreachable { attempts: 1, executed: None, .. }), "{lost:?}");
}

#[tokio::test(start_paused = true)]
async fn a_deadline_error_contains_the_last_failure() {
    // A paused clock stands still while a blocking task runs, so no attempt is cut off by the deadline.
    let (_running, ended) = std::sync::mpsc::sync_channel::<()>(0);
    tokio::task::spawn_blocking(move || ended.recv_timeout(Duration::from_secs(30)));
    // The first backoff would end after this deadline.
    let build = |url: &str| Client::builder().nodes([url]).timeout(Duration::from_millis(20)).build();

    let overloaded = json!({ "status": 429, "code": "OVERLOADED", "executed": false }).to_string();
    let first = ScriptedAnswer::Answer(429, "retry-after: 0\r\n", overloaded);
    let node = FakeHttp::start([first, problem(503, "NO_LEADER", json!(false))]).await;
    let error = build(&node.url).expect("a node").state().set("k", 1).await.expect_err("no leader");
    assert!(matches!(error, Error::DeadlineExceeded { attempts: 2, .. }), "{error:?}");
    assert_eq!((error.code(), error.executed(), error.is_retryable()), ("NO_LEADER", Some(false), true));

    let client = build(&unused_address().await).expect("an address");
    let error = client.state().set("k", 1).await.expect_err("no node is reachable");
    assert_eq!((error.code(), error.executed()), ("UNREACHABLE", Some(false)));
}

/// Returns an address at which no server is listening.
async fn unused_address() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    format!("http://{}", listener.local_addr().expect("bound"))
}

#[tokio::test]
async fn refused_connections_fail_at_once_unless_a_node_answers() {
    let build = |nodes: Vec<String>| {
        let client = Client::builder().nodes(nodes).timeout(Duration::from_secs(60));
        client.give_up_when_refused().build().expect("addresses")
    };
    let client = build(vec![unused_address().await, unused_address().await]);
    let error = with_timeout("the error", async { client.state().set("k", 1).await })
        .await
        .expect_err("no node is reachable");
    assert!(matches!(error, Error::Unreachable { attempts: 2, executed: Some(false), .. }), "{error:?}");

    // One node is down while the others elect a leader. This failure is temporary, so the call is retried.
    let elects = problem(503, "NO_LEADER", json!(false));
    let node = FakeHttp::start([elects.clone(), elects, entry()]).await;
    let client = build(vec![unused_address().await, node.url.clone()]);
    with_timeout("the answer", async { client.state().set("k", 1).await })
        .await
        .expect("the cluster has a leader again");
    assert_eq!(node.requests().len(), 3);
}

#[tokio::test]
async fn a_run_is_started_and_waited_for() {
    let run = |status: &str| {
        let run = json!({ "id": "run_1", "workflow": "w", "status": status, "createdAt": "2026-01-01T00:00:00.000Z",
            "outputs": { "accuracy": 0.9 }, "steps": [{ "id": "s", "type": "task", "status": "completed" }] });
        ScriptedAnswer::Answer(200, "", run.to_string())
    };
    let started = ScriptedAnswer::Answer(
        201,
        "",
        json!({ "runId": "run_1", "workflowId": "run_1", "status": "running" }).to_string(),
    );
    let node = FakeHttp::start([started, run("running"), run("completed"), run("running")]).await;
    let client = client(&[&node]);
    let workflow = Workflow::definition(json!({ "name": "w", "steps": [] }));
    let handle =
        client.runs().start(workflow).input("epochs", 3).label("team", "ml").send().await.expect("started");
    assert_eq!(handle.id(), "run_1");
    let body: Value = serde_json::from_str(&node.requests()[0].body).expect("JSON");
    let expected = json!({ "definition": { "name": "w", "steps": [] }, "inputs": { "epochs": 3 }, "labels": { "team": "ml" } });
    assert_eq!(body, expected);

    let result = handle.wait().timeout(Duration::from_secs(5)).await.expect("completed");
    assert_eq!(result.output::<Value>().expect("outputs"), json!({ "accuracy": 0.9 }));
    assert_eq!(result.steps().len(), 1);
    let error = handle.wait().timeout(Duration::from_millis(1)).await.expect_err("still running");
    assert_eq!(error.code(), "DEADLINE_EXCEEDED");
}

#[test]
fn https_needs_the_tls_feature() {
    let built = Client::builder().nodes(["https://127.0.0.1:7420"]).build();
    assert_eq!(built.is_ok(), cfg!(feature = "tls"));
    assert!(built.err().is_none_or(|error| error.to_string().contains("feature `tls`")));
}
