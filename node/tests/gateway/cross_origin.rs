//! Tests that the gateway refuses requests that may come from a foreign web page. These tests imitate a
//! browser's headers, whereas `browsers.rs` uses a real browser.

use reqwest::Method;
use serde_json::json;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::timeout,
};
use tokio_tungstenite::{
    client_async,
    tungstenite::{Error, client::IntoClientRequest, http::Response},
};

use crate::{
    exposition::Exposition,
    node::{Node, NodeClient, WAIT_TIMEOUT, server, shared, start},
};

const PAGE: &str = "http://page.test:8000";

/// Starts a node with these command-line flags.
async fn with(flags: &[&str]) -> Node {
    let mut command = server(1, None);
    command.args(["--bootstrap", "--preset", "testing"]).args(flags);
    start(command).await
}

/// Opens a WebSocket with this `Origin` header. If the node refuses, the error contains its response.
async fn open_socket(node: &NodeClient, path: &str, origin: &str) -> Result<(), Response<Option<Vec<u8>>>> {
    let address = node.base.trim_start_matches("http://");
    let mut request = format!("ws://{address}/api/v1{path}").into_client_request().expect("a request");
    request.headers_mut().insert("origin", origin.parse().expect("a value"));
    let stream = TcpStream::connect(address).await.expect("the node listens");
    match client_async(request, stream).await {
        Ok(_) => Ok(()),
        Err(Error::Http(response)) => Err(*response),
        Err(error) => panic!("{error}"),
    }
}

/// Sends a request exactly as written, and returns the answer.
async fn answer_to(node: &NodeClient, request: &str) -> String {
    let address = node.base.trim_start_matches("http://");
    let mut stream = TcpStream::connect(address).await.expect("the node listens");
    stream.write_all(request.replace('\n', "\r\n").as_bytes()).await.expect("the node accepts the bytes");
    let mut answer = String::new();
    timeout(WAIT_TIMEOUT, stream.read_to_string(&mut answer))
        .await
        .expect("the connection ends")
        .expect("the answer is text");
    answer
}

#[tokio::test]
async fn a_page_of_another_site_cannot_start_a_run() {
    let node = shared().await;
    let run = json!({"definition": {"name": "Of a page", "steps": [{"id": "a", "wait": "1ms"}]}}).to_string();
    for headers in [
        &[("origin", PAGE), ("sec-fetch-site", "cross-site")][..],
        &[("origin", PAGE)],
        &[("origin", "null")],
        &[("sec-fetch-site", "same-site")],
    ] {
        let answer = node.call_with(Method::POST, "/runs", &run, headers).await;
        let problem = answer.problem(403, "FORBIDDEN");
        assert_eq!(problem["executed"], false, "{problem}");
        assert!(problem["hint"].as_str().is_some_and(|hint| hint.contains("--browser-origins")), "{problem}");
        assert_eq!(answer.header("access-control-allow-origin"), "");
    }
    let started = "/runs?workflow=Of%20a%20page";
    assert_eq!(node.read(started).await.ok(200)["items"], json!([]));
    let metrics = node.get("/metrics").await.text().await.expect("text");
    let refused = [("route", "/api/v1/runs"), ("method", "POST"), ("status", "403")];
    let count = Exposition::read(&metrics).get("orc_http_requests_total", &refused);
    assert!(count.is_some_and(|count| count >= 4.0), "{count:?}");

    let same_origin = [("origin", node.base.as_str()), ("sec-fetch-site", "same-origin")];
    node.call_with(Method::POST, "/runs", &run, &same_origin).await.ok(201);
    assert_eq!(node.read(started).await.ok(200)["items"].as_array().map(Vec::len), Some(1));
}

#[tokio::test]
async fn a_page_of_another_site_cannot_open_a_websocket() {
    let node = shared().await;
    for path in ["/calls", "/components/of-a-page/connect"] {
        let refused = open_socket(&node, path, PAGE).await.expect_err("the request is rejected");
        assert_eq!(refused.status(), 403, "{path}");
        open_socket(&node, path, &node.base).await.expect("the node's own origin is allowed");
    }
}

#[tokio::test]
async fn a_local_node_does_not_answer_under_the_name_of_a_website() {
    let node = shared().await;
    for (method, path) in [(Method::GET, "/info"), (Method::GET, "/nowhere"), (Method::POST, "/runs")] {
        let answer = node.call_with(method, path, "", &[("host", "page.test:7420")]).await;
        let problem = answer.problem(403, "FORBIDDEN");
        assert!(
            problem["hint"].as_str().is_some_and(|hint| hint.ends_with("--hosts page.test")),
            "{problem}"
        );
    }
    for host in ["localhost", "host.docker.internal:7420", "[::1]:7420", "10.0.0.1"] {
        node.call_with(Method::GET, "/info", "", &[("host", host)]).await.ok(200);
    }
    let unknown = node.call_with(Method::POST, "/hooks/a/b", "{}", &[("host", "tunnel.test")]).await;
    unknown.problem(404, "NOT_FOUND");
}

#[tokio::test]
async fn the_request_target_sets_the_host_and_duplicate_hosts_are_refused() {
    let node = shared().await;
    for (head, status) in [
        ("GET /healthz HTTP/1.0\n", "200"),
        ("GET /healthz HTTP/1.1\nHost: localhost\nConnection: close\n", "200"),
        ("GET /healthz HTTP/1.1\nHost: localhost\nHost: localhost\nConnection: close\n", "403"),
        ("GET http://localhost/healthz HTTP/1.1\nHost: page.test\nConnection: close\n", "200"),
        ("GET http://page.test/healthz HTTP/1.1\nHost: localhost\nConnection: close\n", "403"),
    ] {
        let answer = answer_to(&node, &format!("{head}\n")).await;
        assert_eq!(answer.split(' ').nth(1), Some(status), "{head}: {answer}");
    }
}

#[tokio::test]
async fn a_refusal_does_not_wait_for_the_body() {
    let node = shared().await;
    let head =
        "POST /api/v1/runs HTTP/1.1\nHost: localhost\nOrigin: http://page.test\nContent-Length: 1000\n\n";
    assert!(answer_to(&node, head).await.starts_with("HTTP/1.1 403"));
}

#[tokio::test]
async fn configured_origins_and_hosts_are_allowed() {
    let process =
        with(&["--browser-origins", "http://page.test:8000/,https://b.test", "--hosts", "Orc.test"]).await;
    let node = process.client();
    let page = [("origin", PAGE), ("sec-fetch-site", "cross-site"), ("host", "orc.test:7420")];
    let answer = node.call_with(Method::PUT, "/state/keys/a", r#"{"value":1}"#, &page).await;
    answer.ok(200);
    assert_eq!(answer.header("access-control-allow-origin"), PAGE);
    assert_eq!((answer.header("access-control-expose-headers"), answer.header("vary")), ("*", "origin"));
    // The page may also read why a call is refused.
    let answer = node.call_with(Method::GET, "/nowhere", "", &page).await;
    assert_eq!((answer.status, answer.header("access-control-allow-origin")), (404, PAGE));
    open_socket(&node, "/calls", PAGE).await.expect("the origin is allowed");

    let asks = [
        ("origin", PAGE),
        ("access-control-request-method", "PUT"),
        ("access-control-request-headers", "content-type,if-match"),
    ];
    let answer = node.call_with(Method::OPTIONS, "/state/keys/a", "", &asks).await;
    assert_eq!((answer.status, answer.header("access-control-allow-methods")), (204, "PUT"));
    assert_eq!(answer.header("access-control-allow-headers"), "content-type,if-match");
    assert_eq!(answer.header("access-control-allow-origin"), PAGE);

    let other = node.call_with(Method::GET, "/info", "", &[("origin", "http://c.test")]).await;
    assert_eq!((other.status, other.header("access-control-allow-origin")), (200, ""));
    assert_eq!(other.header("vary"), "origin", "a cache must not give this answer to the listed page");
    node.call_with(Method::POST, "/runs", "{}", &[("origin", "http://c.test")])
        .await
        .problem(403, "FORBIDDEN");
}
