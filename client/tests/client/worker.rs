//! Tests of the worker runtime against a fake node: results, cancellation, broken sessions and draining.

use std::sync::Arc;
use std::time::Duration;

use crate::support::http::{FakeHttp, ScriptedAnswer};
use crate::support::session::{FakeNode, FakeSession, TIME};
use crate::support::with_timeout;
use futures::future::pending;
use orc_client::wire::session::ComponentMessage;
use orc_client::{Client, TaskCtx, TaskError, Worker, WorkerError};
use serde_json::{Value, json};
use tokio::sync::{Semaphore, oneshot};
use tokio::task::JoinHandle;

struct Fixture {
    node: FakeNode,
    other: FakeNode,
    run: JoinHandle<Result<(), WorkerError>>,
    shutdown: oneshot::Sender<()>,
    /// Attempts of the test action `gated` block on this semaphore. Each permit lets one attempt finish.
    gate: Arc<Semaphore>,
    /// Gains a permit whenever an attempt of the test action `gated` or `stubborn` starts.
    begun: Arc<Semaphore>,
    /// Gains a permit whenever the worker drops an attempt of the test action `stubborn`, which never
    /// finishes by itself.
    dropped: Arc<Semaphore>,
}

/// Starts a worker with the addresses of two fake nodes and accepts its first session.
async fn fixture() -> (Fixture, FakeSession) {
    let (node, other) = (FakeNode::start().await, FakeNode::start().await);
    let client =
        Client::builder().nodes([&node.url, &other.url]).follow_leader(false).build().expect("two nodes");
    let [gate, begun, dropped] = [0; 3].map(|permits| Arc::new(Semaphore::new(permits)));
    let (opened, begins, there, gone) =
        (Arc::clone(&gate), Arc::clone(&begun), Arc::clone(&begun), Arc::clone(&dropped));
    let (shutdown, asked) = oneshot::channel::<()>();
    let worker = Worker::new(client)
        .id("w")
        .slots(3)
        .label("gpu", "true")
        .cancel_grace(Duration::from_millis(50))
        .task_fn("double", |_: TaskCtx, n: u64| async move { Ok(n * 2) })
        .task_fn("gated", move |ctx: TaskCtx, _: Value| {
            begins.add_permits(1);
            let opened = Arc::clone(&opened);
            async move {
                opened.acquire().await.expect("never closed").forget();
                Ok(json!({ "token": ctx.token() }))
            }
        })
        .task_fn("talker", |ctx: TaskCtx, lines: u64| async move {
            (0..lines).for_each(|number| ctx.log(format!("line {number}")));
            Ok(lines)
        })
        .task_fn(
            "left",
            |ctx: TaskCtx, _: Value| async move { Ok(ctx.time_left().map(|left| left.as_secs())) },
        )
        .task_fn("stubborn", move |_: TaskCtx, _: Value| {
            there.add_permits(1);
            let guard = PermitOnDrop(Arc::clone(&gone));
            async move {
                let _guard = guard;
                pending::<Result<Value, TaskError>>().await
            }
        })
        .on_message("add", |n: u64| async move { Ok(n + 1) });
    let run = tokio::spawn(worker.run(async move {
        asked.await.ok();
    }));
    let session = node.welcome().await;
    (Fixture { node, other, run, shutdown, gate, begun, dropped }, session)
}

struct PermitOnDrop(Arc<Semaphore>);

impl Drop for PermitOnDrop {
    fn drop(&mut self) {
        self.0.add_permits(1);
    }
}

async fn take(permits: &Semaphore) {
    with_timeout("a permit", permits.acquire()).await.expect("never closed").forget();
}

#[tokio::test]
async fn deadlines_follow_the_time_of_the_cluster() {
    let (_fixture, mut session) = fixture().await;
    let deadline = TIME + 60_000;
    session
        .send(&format!(
            r#"{{"type":"task","taskId":"t","token":1,"action":"left","payload":null,"deadline":{deadline}}}"#
        ))
        .await;
    let Some(ComponentMessage::Complete(complete)) = session.next().await else { panic!("no result") };
    assert!(["59", "60"].contains(&complete.output.get()), "{} s are left", complete.output.get());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_replies_to_messages_that_arrive_together_share_frames() {
    let (_fixture, mut session) = fixture().await;
    let fields = r#""type":"message","messageType":"add","payload":4,"replyBefore":99999999999999"#;
    let messages = Vec::from_iter((0..48).map(|id| format!(r#"{{{fields},"messageId":"{id}"}}"#)));
    session.send(&messages.join("\n")).await;
    for _ in &messages {
        assert!(matches!(session.next().await, Some(ComponentMessage::Reply(_))));
    }
    assert!(session.frame_count <= 8, "{} frames", session.frame_count);
}

#[tokio::test]
async fn results_and_replies_reach_the_node() {
    let (_fixture, mut session) = fixture().await;
    let hello = &session.hello;
    assert_eq!((hello.name.as_str(), hello.kind.as_str(), hello.slots), ("w", "worker", 3));
    assert_eq!(hello.capabilities, ["double", "gated", "left", "stubborn", "talker"]);

    let cases = [
        (
            r#""action":"double","payload":21"#,
            r#"{"type":"complete","taskId":"t","token":TOKEN,"output":42,"inTime":true}"#,
        ),
        (r#""action":"nope""#, "ACTION_UNKNOWN"),
        (r#""action":"double","payload":"x""#, "INVALID_PAYLOAD"),
    ];
    for (token, (order, expected)) in cases.into_iter().enumerate() {
        session.send(&format!(r#"{{"type":"task","taskId":"t","token":{token},{order}}}"#)).await;
        let line = session.line().await.expect("a result");
        assert!(line.contains(&expected.replace("TOKEN", &token.to_string())), "{line}");
        session.accept("t", token as u64).await;
    }
    let message = |id: &str, kind: &str| {
        format!(
            r#"{{"type":"message","messageId":"{id}","messageType":"{kind}","payload":4,"replyBefore":99999999999999}}"#
        )
    };
    session
        .send(&[message("1", "ping"), "junk".into(), message("2", "add"), message("3", "nope")].join("\n"))
        .await;
    let mut replies = Vec::new();
    for _ in 0..3 {
        replies.push(session.line().await.expect("a reply"));
    }
    replies.sort_unstable();
    assert_eq!(replies[0], r#"{"type":"reply","messageId":"1","payload":4}"#);
    assert_eq!(replies[1], r#"{"type":"reply","messageId":"2","payload":5}"#);
    assert!(replies[2].contains("NO_HANDLER"), "{}", replies[2]);
}

#[tokio::test]
async fn a_cancelled_attempt_is_dropped_after_its_grace() {
    let (fixture, mut session) = fixture().await;
    session.send_task("t", 1, "stubborn", "{}").await;
    take(&fixture.begun).await;
    let cancel = |task| format!(r#"{{"type":"cancel","taskId":"{task}","token":1,"reason":"enough"}}"#);
    session.send(&cancel("t")).await;
    let line = session.line().await.expect("a result");
    assert!(line.contains("CANCELLED") && line.contains("enough"), "{line}");
    take(&fixture.dropped).await;
    session.accept("t", 1).await;

    session.send(&cancel("unknown")).await;
    let line = session.line().await.expect("an answer for an attempt that is not held");
    assert!(line.contains("CANCELLED") && line.contains("unknown"), "{line}");
}

#[tokio::test]
async fn log_lines_are_sent_before_the_result() {
    let (_fixture, mut session) = fixture().await;
    session.send_task("t", 5, "talker", "3").await;
    let mut lines = Vec::new();
    loop {
        match session.next().await.expect("the session is open") {
            ComponentMessage::Log(log) => {
                assert_eq!((log.task_id.as_str(), log.token), ("t", 5));
                lines.extend(log.lines.into_iter().map(|line| line.text));
            }
            ComponentMessage::Complete(_) => break,
            other => panic!("neither lines nor a result: {other:?}"),
        }
    }
    assert_eq!(lines, ["line 0", "line 1", "line 2"]);
}

#[tokio::test]
async fn a_broken_session_loses_neither_attempts_nor_results() {
    let (fixture, mut session) = fixture().await;
    session.send_task("t", 7, "gated", "{}").await;
    session.send_task("u", 8, "double", "4").await;
    assert!(session.line().await.is_some_and(|line| line.contains(r#""output":8"#)));
    drop(session);

    let mut session = fixture.other.welcome().await;
    let held: Vec<_> = session.hello.held.iter().map(|held| (held.task_id.as_str(), held.token)).collect();
    assert_eq!(held, [("t", 7), ("u", 8)]);
    assert!(session.line().await.is_some_and(|line| line.contains(r#""output":8"#)), "sent again");
    session.accept("u", 8).await;
    fixture.gate.add_permits(1);
    let result = session.line().await.expect("a result");
    assert_eq!(result, r#"{"type":"complete","taskId":"t","token":7,"output":{"token":7},"inTime":true}"#);
    session.send(r#"{"type":"retry","taskId":"t","token":7,"retryAfter":1}"#).await;
    assert_eq!(session.line().await.as_ref(), Some(&result), "the result is sent again on request");
    drop(session);

    let mut session = fixture.node.welcome().await;
    assert_eq!(session.hello.held.len(), 1);
    assert_eq!(session.line().await.as_ref(), Some(&result), "the result is sent again until it is accepted");
    session.accept("t", 7).await;
    session.send(r#"{"type":"bye","reason":"shutdown"}"#).await;
    assert!(fixture.other.welcome().await.hello.held.is_empty());
}

#[tokio::test]
async fn a_void_attempt_is_aborted_at_once() {
    let (fixture, mut session) = fixture().await;
    session.send_task("t", 1, "stubborn", "{}").await;
    take(&fixture.begun).await;
    session.send_task("t", 1, "stubborn", "{}").await;
    session.send_task("t", 2, "stubborn", "{}").await;
    take(&fixture.dropped).await;
    take(&fixture.begun).await;
    session.send(r#"{"type":"refused","taskId":"t","token":2,"code":"STALE_ATTEMPT"}"#).await;
    take(&fixture.dropped).await;
    assert_eq!(fixture.dropped.available_permits(), 0);
}

#[tokio::test]
async fn a_stopping_worker_takes_an_order_that_a_slow_node_had_assigned() {
    let (fixture, mut session) = fixture().await;
    fixture.gate.add_permits(1);
    session.send_task("first", 1, "gated", "{}").await;
    take(&fixture.begun).await;
    assert!(session.line().await.is_some_and(|line| line.contains("complete")));
    session.accept("first", 1).await;
    fixture.shutdown.send(()).expect("the worker listens");
    assert_eq!(session.line().await.as_deref(), Some(r#"{"type":"drain"}"#));
    tokio::time::sleep(std::time::Duration::from_secs(3)).await;
    session.send_task("t", 1, "gated", "{}").await;
    take(&fixture.begun).await;
}

#[tokio::test]
async fn draining_waits_for_the_last_result() {
    let (fixture, mut session) = fixture().await;
    session.send_task("t", 1, "gated", "{}").await;
    take(&fixture.begun).await;
    fixture.shutdown.send(()).expect("the worker listens");
    assert_eq!(session.line().await.as_deref(), Some(r#"{"type":"drain"}"#));
    drop(session);

    let mut session = fixture.other.welcome().await;
    assert_eq!(
        session.line().await.as_deref(),
        Some(r#"{"type":"drain"}"#),
        "the drain is repeated on a new session"
    );
    fixture.gate.add_permits(1);
    assert!(session.line().await.is_some_and(|line| line.contains("complete")));
    assert!(!fixture.run.is_finished());
    session.accept("t", 1).await;
    session.send(r#"{"type":"bye","reason":"drained"}"#).await;
    with_timeout("the end", fixture.run).await.expect("no panic").expect("drained");
}

#[tokio::test]
async fn a_superseded_worker_stops() {
    let (fixture, mut session) = fixture().await;
    session.send_task("t", 1, "stubborn", "{}").await;
    take(&fixture.begun).await;
    session.send(r#"{"type":"bye","reason":"superseded"}"#).await;
    let end = with_timeout("the end", fixture.run).await.expect("no panic");
    assert!(matches!(end, Err(WorkerError::Superseded)), "{end:?}");
    take(&fixture.dropped).await;
}

#[tokio::test]
async fn a_refused_worker_stops() {
    let problem = r#"{"status":422,"code":"VALIDATION_FAILED","detail":"bad id"}"#;
    let node = FakeHttp::start([ScriptedAnswer::Answer(422, "", problem.to_owned())]).await;
    let client = Client::builder().nodes([&node.url]).build().expect("a node");
    let end = with_timeout("the end", Worker::new(client).run(pending())).await;
    assert!(matches!(&end, Err(WorkerError::Refused(problem)) if problem.detail == "bad id"), "{end:?}");
}

#[tokio::test]
async fn a_background_worker_reports_its_connection_and_its_end() {
    let node = FakeNode::start().await;
    let worker = || Worker::new(Client::builder().nodes([&node.url]).build().expect("a node")).id("w");
    let (connected, mut session) = tokio::join!(worker().start().connected(), node.welcome());
    let connected = connected.expect("the worker has a session");
    session.send(r#"{"type":"bye","reason":"superseded"}"#).await;
    assert!(matches!(with_timeout("its end", connected.stop()).await, Err(WorkerError::Superseded)));

    let (connected, mut session) = tokio::join!(worker().start().connected(), node.welcome());
    drop(connected.expect("the worker has a session"));
    assert!(matches!(session.next().await, Some(ComponentMessage::Drain(_))), "a dropped worker drains");
}

#[tokio::test]
async fn a_worker_uses_the_path_of_a_proxy_and_outlasts_its_errors() {
    let answers = [
        (404, "<html><title>Not Found</title></html>"),
        (404, r#"{"status":404,"error":"no route"}"#),
        (408, ""),
        (502, ""),
        (401, "<html>\n<head><title>Log in</title></head>"),
    ];
    let proxy =
        FakeHttp::start(answers.map(|(status, body)| ScriptedAnswer::Answer(status, "", body.into()))).await;
    let client = Client::builder().nodes([format!("{}/orc/", proxy.url)]).build().expect("a node");
    let end = with_timeout("the end", Worker::new(client).id("w").run(pending())).await;
    assert!(matches!(&end, Err(WorkerError::Refused(problem)) if problem.detail == "Log in"), "{end:?}");
    let requests = proxy.requests();
    assert!(requests[0].line.starts_with("GET /orc/api/v1/components/w/connect?process="));
    assert_eq!(requests[0].line, requests[1].line, "a process keeps its name");
}

#[tokio::test]
async fn a_worker_names_the_proxy_that_drops_its_upgrade() {
    let problem = r#"{"status":426,"code":"BAD_REQUEST","detail":"ask for an upgrade"}"#;
    let node = FakeHttp::start([ScriptedAnswer::Answer(426, "", problem.to_owned())]).await;
    let client = Client::builder().nodes([&node.url]).build().expect("a node");
    let end = with_timeout("the end", Worker::new(client).run(pending())).await;
    assert!(
        matches!(&end, Err(WorkerError::Refused(problem)) if problem.detail.contains("proxy")),
        "{end:?}"
    );
}

#[tokio::test]
async fn a_stalled_worker_keeps_its_session() {
    let (_fixture, mut session) = fixture().await;
    session.send_task("before", 1, "double", "2").await;
    session.line().await.expect("a result");
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(10)).await;
    tokio::time::resume();
    // The worker's overdue timers fire before this one.
    tokio::time::sleep(Duration::from_millis(1)).await;
    session.send_task("after", 2, "double", "2").await;
    // The first result is not accepted, so it may arrive again.
    while !session.line().await.expect("the session is open").contains("after") {}
}
