//! Tests the features that proxies and load balancers rely on: connection pooling, per-client limits, and
//! health checks at the connection limit.

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::timeout,
};

use crate::{
    connection_limits::{answered, connect, rest, with},
    node::{WAIT_TIMEOUT, until},
};

/// A request whose response has no body. The connection is idle once the response headers are read.
const SHORT: &str = "HEAD /api/v1/info";
const STREAM: &str = "GET /api/v1/events/stream";

/// Sends a request, reads the response headers, and returns the status.
pub async fn ask(stream: &mut TcpStream, line: &str, headers: &str) -> u16 {
    let request = format!("{line} HTTP/1.1\r\nHost: localhost\r\n{headers}\r\n");
    stream.write_all(request.as_bytes()).await.expect("the connection is open");
    read_until(stream, "\r\n\r\n").await[9..12].parse().expect("a status")
}

pub async fn read_until(stream: &mut TcpStream, end: &str) -> String {
    let mut text = String::new();
    while !text.ends_with(end) {
        let byte = timeout(WAIT_TIMEOUT, stream.read_u8()).await.expect("the text arrives in time");
        text.push(byte.expect("the connection is open").into());
    }
    text
}

#[tokio::test]
async fn a_pooled_connection_outlives_the_header_timeout() {
    let process = with(&["limits.header-timeout=1s"]).await;
    let node = process.client();
    let mut pooled = connect(&node).await;
    assert_eq!(ask(&mut pooled, SHORT, "").await, 200);
    for _ in 0..2 {
        assert_eq!(rest(&mut connect(&node).await).await, "", "a new connection must send a request soon");
    }
    assert_eq!(ask(&mut pooled, SHORT, "").await, 200);
    pooled.write_all(b"GET /hea").await.expect("the connection is open");
    assert_eq!(rest(&mut pooled).await, "", "slow headers time out on a reused connection, too");
    assert_eq!(node.read("/info").await.header("keep-alive"), "timeout=120");
}

#[tokio::test]
async fn a_request_with_a_refused_body_leaves_its_connection_usable() {
    let process = with(&[]).await;
    let mut pooled = connect(&process.client()).await;
    for (line, header, status) in [
        ("PATCH /api/v1/tasks", "", "405"),
        ("POST /api/v1/nothing", "", "404"),
        ("POST /api/v1/tasks", "Content-Encoding: gzip\r\n", "415"),
        ("POST /api/v1/tasks", "Origin: http://other.example\r\n", "403"),
    ] {
        // hyper itself skips only the part of a body that it has buffered.
        let body = " ".repeat(500_000);
        let headers = format!("Content-Type: application/json\r\nContent-Length: {}\r\n{header}", body.len());
        let request = format!("{line} HTTP/1.1\r\nHost: localhost\r\n{headers}\r\n{body}");
        pooled.write_all(request.as_bytes()).await.expect("the node reads the body");
        let head = read_until(&mut pooled, "\r\n\r\n").await;
        assert_eq!(&head[9..12], status, "{line}");
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
        pooled.read_exact(&mut vec![0; length.expect("a length")]).await.expect("a whole answer");
        assert_eq!(ask(&mut pooled, SHORT, "").await, 200, "after {line}");
    }
}

#[tokio::test]
async fn an_answer_before_the_end_of_the_body_announces_the_close() {
    let process = with(&[]).await;
    let request = "PATCH /api/v1/tasks HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9\r\n\r\n{";
    let answer = answered(&process.client(), request).await;
    assert!(answer.starts_with("HTTP/1.1 405") && answer.contains("connection: close"), "{answer}");
    assert!(!answer.contains("keep-alive"), "{answer}");
}

#[tokio::test]
async fn the_idle_timeout_cuts_no_answer() {
    let process = with(&["limits.idle-timeout=1s", "limits.header-timeout=60s"]).await;
    let node = process.client();
    node.put("/state/keys/long", &format!("{{\"value\":\"{}z\"}}", "a".repeat(900_000))).await.ok(200);
    let (mut events, mut long) = (connect(&node).await, connect(&node).await);
    assert_eq!(ask(&mut events, STREAM, "").await, 200);
    assert_eq!(ask(&mut long, "GET /api/v1/state/keys/long", "").await, 200);
    let idle = answered(&node, &"GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n".repeat(2)).await;
    assert_eq!(idle.matches("200 OK").count(), 2);
    assert!(rest(&mut long).await.contains("aaz"));
    process.client().put("/state/keys/late", r#"{"value":1}"#).await.ok(200);
    read_until(&mut events, "\"late\"").await;
}

#[tokio::test]
async fn only_idle_connections_make_room_and_health_checks_pass_at_the_limit() {
    let process = with(&["limits.connections-per-peer=3", "limits.header-timeout=60s"]).await;
    let node = process.client();
    let (mut socket, mut events, mut idle) =
        (connect(&node).await, connect(&node).await, connect(&node).await);
    let upgrade = "Connection: upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n\
                   Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n";
    assert_eq!(ask(&mut socket, "GET /api/v1/calls", upgrade).await, 101);
    assert_eq!(ask(&mut events, STREAM, "").await, 200);
    assert_eq!(ask(&mut idle, SHORT, "").await, 200);
    let admitted = || async {
        let mut stream = connect(&node).await;
        (ask(&mut stream, STREAM, "").await == 200).then_some(stream)
    };
    let _new = until(admitted).await;
    assert_eq!(rest(&mut idle).await, "");
    for (line, status) in [(SHORT, 503), (STREAM, 503), ("GET /healthz", 200), ("GET /readyz", 200)] {
        let mut stream = connect(&node).await;
        assert_eq!(ask(&mut stream, line, "").await, status, "{line}");
        rest(&mut stream).await;
    }
}

#[tokio::test]
async fn idle_connections_do_not_delay_a_shutdown() {
    let mut process = with(&["limits.header-timeout=60s"]).await;
    let node = process.client();
    let (mut busy, mut idle) = (connect(&node).await, connect(&node).await);
    let upload = "Content-Length: 2\r\nExpect: 100-continue\r\n";
    assert_eq!(ask(&mut busy, "POST /api/v1/events", upload).await, 100);
    assert_eq!(ask(&mut idle, SHORT, "").await, 200);
    process._stdin = None;
    assert_eq!(rest(&mut idle).await, "");
    // The upload still gets a response. This proves that the node closed the idle connection before exiting.
    busy.write_all(b"{}").await.expect("the connection is open");
    assert!(rest(&mut busy).await.starts_with("HTTP/1.1 "));
}

#[tokio::test]
async fn each_client_of_a_trusted_proxy_has_its_own_limit() {
    for (proxies, statuses) in [("127.0.0.2/31", [200, 200, 503, 200]), ("127.0.0.9", [200, 200, 503, 503])] {
        let process = with(&["limits.connections-per-peer=2", &format!("trusted-proxies={proxies}")]).await;
        let (node, mut open) = (process.client(), Vec::new());
        for (client, status) in [1, 1, 1, 2].into_iter().zip(statuses) {
            let mut stream = connect(&node).await;
            let header = format!("X-Forwarded-For: 192.0.2.{client}\r\n");
            assert_eq!(ask(&mut stream, STREAM, &header).await, status, "{proxies}, client {client}");
            open.push(stream);
        }
    }
}
