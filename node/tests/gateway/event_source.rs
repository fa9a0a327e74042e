//! Tests streams with a client that behaves like a browser's `EventSource`. Whenever a 200 response ends, the
//! client reconnects and sends the last event id that it received.

use serde_json::json;
use tokio::net::TcpListener;

use crate::{
    browsers::serve_page,
    chromium::{self, Chromium},
    connection_limits::{connect, rest, with},
    node::{Answer, Node, server_at, shared, until},
    proxies::{ask, read_until},
};

const PROGRAM: &str = "Accept: text/event-stream\r\nCache-Control: no-cache\r\n";
const STREAM: &str = "GET /api/v1/events/stream";

#[tokio::test]
async fn an_event_source_is_asked_to_come_back_when_the_node_is_full() {
    let process = with(&["limits.connections-per-peer=1"]).await;
    let node = process.client();
    let mut first = connect(&node).await;
    assert_eq!(ask(&mut first, STREAM, "").await, 200);
    assert_eq!(ask(&mut connect(&node).await, STREAM, PROGRAM).await, 503);
    let mut page = connect(&node).await;
    assert_eq!(ask(&mut page, STREAM, &format!("{PROGRAM}User-Agent: Mozilla/5.0\r\n")).await, 200);
    assert_eq!(rest(&mut page).await, "retry: 2000\n\n");
}

#[tokio::test]
async fn an_event_source_is_asked_to_come_back_while_the_node_starts() {
    // The node never finishes starting, because its join request is never answered.
    let member = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let member_address = member.local_addr().expect("an address");
    // No other test listens on this address.
    let address = format!("127.0.0.16:{}", member_address.port());
    let mut command = server_at(&address, 2, None);
    command.args(["--preset", "testing", "--browser-origins", "http://page.test"]);
    let child = command.args(["--join", &member_address.to_string()]).spawn().expect("the binary starts");
    let process = Node { address, child, _stdin: None };
    let node = process.client();
    let open = || async {
        let request = node.request(reqwest::Method::GET, "/api/v1/events/stream");
        let request = request.header("accept", "text/event-stream").header("cache-control", "no-cache");
        request.header("sec-fetch-mode", "cors").header("origin", "http://page.test").send().await.ok()
    };
    let answer = Answer::of(until(open).await).await;
    assert_eq!((answer.status, answer.header("content-type")), (200, "text/event-stream"));
    assert_eq!(answer.header("access-control-allow-origin"), "http://page.test");
    assert_eq!(node.read("/events/stream").await.status, 503);
}

#[tokio::test]
async fn an_id_from_another_cluster_resets_the_stream() {
    let node = shared().await;
    let page = format!("{PROGRAM}User-Agent: Mozilla/5.0\r\nLast-Event-ID: 99999999\r\n");
    for path in ["events/stream", "events/stream?consistency=stale", "state/watch?pattern=anew&rev=99999999"]
    {
        let mut stream = connect(&node).await;
        assert_eq!(ask(&mut stream, &format!("GET /api/v1/{path}"), &page).await, 200);
        let opening = read_until(&mut stream, "id: ").await;
        assert!(opening.contains("event: reset\n"), "{path}: {opening}");
        node.put("/state/keys/anew", r#"{"value":1}"#).await.ok(200);
        read_until(&mut stream, "\"anew\"").await;
    }
}

#[tokio::test]
async fn a_real_browser_stops_following_a_log_that_has_ended() {
    let Some(program) = chromium::find() else { return };
    let origin = format!("http://page.test:{}", serve_page().await);
    let process = with(&[&format!("browser-origins={origin}")]).await;
    let node = process.client();
    let body = r#"{"definition":{"name":"short","steps":[{"id":"a","wait":"1ms"}]}}"#;
    let run = node.post("/runs", body).await.ok(201)["runId"].as_str().expect("an id").to_owned();
    let script = r#"(url => new Promise(done => {
        const source = new EventSource(url), ends = [];
        source.onmessage = event => { if (ends.push(JSON.parse(event.data).ended) > 1) done(ends); };
        source.onerror = () => { if (source.readyState == EventSource.CLOSED) done(ends); };
    }))"#;
    let mut browser = Chromium::start(program).await;
    let page = browser.open(&origin).await;
    let script = format!("{script}('{}/api/v1/runs/{run}/logs/stream')", node.base);
    assert_eq!(browser.run(&page, &script).await, json!([true]));
}

#[tokio::test]
async fn a_program_can_wait_for_a_future_event() {
    let process = with(&[]).await;
    let node = process.client();
    let mut stream = connect(&node).await;
    assert_eq!(ask(&mut stream, STREAM, &format!("{PROGRAM}Last-Event-ID: 20\r\n")).await, 200);
    for number in 0..21 {
        node.put(&format!("/state/keys/k{number}"), r#"{"value":1}"#).await.ok(200);
    }
    let opening = read_until(&mut stream, "id: 21\n").await;
    assert!(!opening.contains("reset") && !opening.contains("id: 19\n"), "{opening}");
}
