//! Tests of connection limits. A client is refused or disconnected if it opens too many connections or is too
//! slow.

use std::{process::Command, time::Duration};

use futures::{StreamExt, stream::FuturesUnordered};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpSocket, TcpStream},
    time::{Instant, interval, timeout},
};

use crate::{
    node::{Node, NodeClient, WAIT_TIMEOUT, server, shared, start, until},
    proxies::ask,
};

/// Starts a node with these settings.
pub async fn with(settings: &[&str]) -> Node {
    let mut command = server(1, None);
    command.args(["--bootstrap", "--preset", "testing"]);
    command.args(settings.iter().map(|setting| format!("--set={setting}")));
    start(command).await
}

/// Connects from a loopback address that no other test uses.
pub async fn connect(node: &NodeClient) -> TcpStream {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.bind("127.0.0.2:0".parse().expect("an address")).expect("every address of 127.0.0.0/8 is local");
    let address = node.base.trim_start_matches("http://").parse().expect("an address");
    socket.connect(address).await.expect("a connection")
}

/// Reads until the node closes the connection.
pub async fn rest(stream: &mut TcpStream) -> String {
    let mut bytes = Vec::new();
    // A connection reset also counts as closing.
    let _ = timeout(WAIT_TIMEOUT, stream.read_to_end(&mut bytes)).await.expect("the connection ends");
    String::from_utf8_lossy(&bytes).into_owned()
}

pub async fn answered(node: &NodeClient, request: &str) -> String {
    let mut stream = connect(node).await;
    // The write can fail, because the node may refuse the request and close the connection early.
    let _ = stream.write_all(request.as_bytes()).await;
    rest(&mut stream).await
}

#[tokio::test]
async fn connections_are_limited_per_address_and_closed_when_they_stall() {
    let process = with(&["limits.connections-per-peer=3", "limits.write-timeout=500ms"]).await;
    let node = process.client();
    let long = format!("{{\"value\":\"{}\"}}", "a".repeat(900 * 1024));
    node.put("/state/keys/long", &long).await.ok(200);
    let mut greedy = Vec::new();
    for _ in 0..3 {
        let mut stream = connect(&node).await;
        // Request more data than the buffers between the node and this client can hold.
        let requests = "GET /api/v1/state/keys/long HTTP/1.1\r\nHost: localhost\r\n\r\n".repeat(50);
        stream.write_all(requests.as_bytes()).await.expect("the node accepts the bytes");
        greedy.push(stream);
    }
    let response = rest(&mut connect(&node).await).await;
    assert!(response.starts_with("HTTP/1.1 503") && response.contains("too many connections"), "{response}");
    node.read("/state/keys/long").await.ok(200);
    // The test never reads from these connections, so only the write timeout can end them.
    let request = "GET /api/v1/info HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
    until(|| async { answered(&node, request).await.starts_with("HTTP/1.1 200").then_some(()) }).await;
    drop(greedy);
}

#[tokio::test]
async fn too_many_headers_and_too_long_ones_are_refused() {
    let node = shared().await;
    let request = |headers: &str| {
        format!("GET /healthz HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n{headers}\r\n")
    };
    let many = |count: usize| (0..count).map(|number| format!("X-{number}: y\r\n")).collect::<String>();
    let long = |bytes: usize| format!("X: {}\r\n", "y".repeat(bytes));
    for (headers, status) in
        [(many(60), "200"), (many(63), "431"), (long(10 << 10), "200"), (long(150 << 10), "431")]
    {
        let response = answered(&node, &request(&headers)).await;
        assert!(response.starts_with(&format!("HTTP/1.1 {status}")), "{} bytes: {response}", headers.len());
    }
}

#[tokio::test]
async fn a_slow_body_times_out() {
    let process = with(&["limits.body-timeout=1s"]).await;
    let mut stream = connect(&process.client()).await;
    let head = "PUT /api/v1/state/keys/slow HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n\
                Content-Length: 1000\r\n\r\n";
    stream.write_all(head.as_bytes()).await.expect("the node accepts the bytes");
    let (mut reader, mut writer) = stream.split();
    let (started, mut tick, mut response) = (Instant::now(), interval(Duration::from_millis(50)), [0; 12]);
    loop {
        tokio::select! {
            read = reader.read_exact(&mut response) => break assert!(read.is_ok(), "an answer comes: {read:?}"),
            _ = tick.tick() => writer.write_all(b"1").await.expect("the node accepts the bytes"),
        }
        assert!(started.elapsed() < WAIT_TIMEOUT, "the connection is not closed");
    }
    assert_eq!(&response, b"HTTP/1.1 408");
}

#[tokio::test]
async fn incomplete_bodies_use_limited_memory() {
    let process = with(&[]).await;
    let node = process.client();
    let long = "1".repeat(950_000);
    let head = "PUT /api/v1/state/keys/slow HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n\
                Content-Length: 1000000\r\n\r\n";
    let mut answers = FuturesUnordered::new();
    // Send three times as many bodies as the memory budget can hold.
    for _ in 0..200 {
        let mut stream = connect(&node).await;
        // The write can fail, because the node may refuse the request and close the connection early.
        let _ = stream.write_all(format!("{head}{long}").as_bytes()).await;
        answers.push(async move {
            let mut response = [0; 12];
            stream.read_exact(&mut response).await.map(|_| (response, stream))
        });
    }
    for number in 0..64 {
        let answer =
            timeout(WAIT_TIMEOUT, answers.next()).await.expect("an answer").expect("more answers arrive");
        let (response, _) = answer.expect("the answer is complete");
        assert_eq!(&response, b"HTTP/1.1 429", "number {number}");
    }
    let body = format!("{{\"value\":\"{}\"}}", "v".repeat(500_000));
    node.put("/state/keys/whole", &body).await.ok(200);
    node.read("/state/keys/whole").await.ok(200);
}

#[tokio::test]
async fn a_request_without_a_path_gets_an_answer() {
    let node = shared().await;
    for line in ["CONNECT localhost:443", "OPTIONS *"] {
        let request = format!("{line} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
        let response = answered(&node, &request).await;
        assert!(response.starts_with("HTTP/1.1 40"), "{line}: {response}");
    }
}

#[tokio::test]
async fn slow_readers_of_exports_hold_few_threads() {
    let process = with(&[]).await;
    let node = process.client();
    let long = format!("{{\"value\":\"{}\"}}", "a".repeat(200_000));
    for number in 0..20 {
        node.put(&format!("/state/keys/k{number}"), &long).await.ok(200);
    }
    let mut readers = Vec::new();
    for number in 0..17 {
        let mut stream = connect(&node).await;
        let status = ask(&mut stream, "GET /api/v1/state/export", "").await;
        assert_eq!(status, if number < 16 { 200 } else { 429 });
        readers.push(stream);
    }
    drop(readers);
    until(|| async { (node.read("/state/export").await.text.lines().count() == 20).then_some(()) }).await;
}

#[tokio::test]
async fn a_shortage_of_file_descriptors_is_logged_when_it_begins_and_ends() {
    let log = tempfile::NamedTempFile::new().expect("a file");
    let mut command = server(1, None);
    command.args(["--bootstrap", "--preset", "testing"]).env("RUST_LOG", "warn");
    command.stderr(log.reopen().expect("the file"));
    let process = start(command).await;
    let allow_files = |count: usize| {
        let flags = [format!("--pid={}", process.child.id()), format!("--nofile={count}:")];
        assert!(Command::new("prlimit").args(flags).status().expect("prlimit runs").success());
    };
    let lines = |text: &str| std::fs::read_to_string(log.path()).expect("the log").matches(text).count();
    allow_files(3);
    let mut stream = connect(&process.client()).await;
    until(|| async { (lines("cannot be accepted") > 0).then_some(()) }).await;
    // During this pause, the node makes several more attempts to accept the connection.
    tokio::time::sleep(Duration::from_millis(400)).await;
    allow_files(1_000);
    assert_eq!(ask(&mut stream, "GET /healthz", "").await, 200);
    assert_eq!(lines("cannot be accepted"), 1);
    until(|| async { (lines("are accepted again") == 1).then_some(()) }).await;
}
