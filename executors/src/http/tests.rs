//! Tests of the `http` action against servers on loopback.

use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use super::*;
use crate::tests::context;

/// Runs the action against a server that replies with `answer`. Returns the outcome and the request that
/// the server received.
async fn exchange(
    answer: impl AsRef<[u8]> + Send + 'static,
    mut payload: Value,
) -> (Result<Value, TaskError>, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    payload["url"] = format!("http://{}/path", listener.local_addr().expect("bound")).into();
    let server = tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.expect("accepts");
        let mut request = vec![0; 4096];
        let count = stream.read(&mut request).await.expect("reads");
        stream.write_all(answer.as_ref()).await.expect("writes");
        if answer.as_ref().is_empty() {
            // Keep the connection open until the client gives up.
            stream.read_to_end(&mut request).await.ok();
        }
        String::from_utf8_lossy(&request[..count]).into_owned()
    });
    let outcome = http(context().0, serde_json::from_value(payload).expect("a payload")).await;
    let outcome = outcome.map(|answer| serde_json::to_value(answer).expect("JSON"));
    (outcome, server.await.expect("no panic"))
}

#[tokio::test]
async fn an_answer_is_the_output() {
    let answer = "HTTP/1.1 201 X\r\ncontent-type: application/json\r\ncontent-length: 7\r\n\r\n{\"a\":1}";
    let (outcome, request) =
        exchange(answer, json!({ "body": { "b": 2 }, "headers": { "X-Mine": "1" } })).await;
    let output = outcome.expect("an answer");
    assert_eq!((&output["status"], &output["body"]), (&json!(201), &json!({ "a": 1 })));
    assert_eq!(output["headers"]["content-length"], "7");
    assert!(request.starts_with("POST /path HTTP/1.1\r\n") && request.ends_with("{\"b\":2}"), "{request}");
    assert!(
        request.contains("x-mine: 1\r\n") && request.contains("content-type: application/json\r\n"),
        "{request}"
    );

    let redirect = "HTTP/1.1 302 X\r\nlocation: http://127.0.0.1:1/\r\ncontent-length: 2\r\n\r\n{}";
    let (outcome, _) = exchange(redirect, json!({ "expect": [302], "method": "get" })).await;
    assert_eq!(outcome.expect("expected")["body"], "{}");
}

#[tokio::test]
async fn an_answer_is_read_in_the_charset_that_it_declares() {
    let check = async |kind: &str, body: &[u8], expected: Value| {
        let head =
            format!("HTTP/1.1 200 X\r\ncontent-type: {kind}\r\ncontent-length: {}\r\n\r\n", body.len());
        let (outcome, _) = exchange([head.as_bytes(), body].concat(), json!({})).await;
        assert_eq!(outcome.expect("an answer")["body"], expected, "{kind}");
    };
    check("text/plain; charset=ISO-8859-1", b"Z\xfcrich", json!("Zürich")).await;
    check("application/json;Charset=\"windows-1252\"", b"{\"a\":\"\x80\"}", json!({ "a": "€" })).await;
    check("text/plain", "Zürich".as_bytes(), json!("Zürich")).await;
    check("text/plain; charset=none-such", b"Z\xfcrich", json!("Z\u{fffd}rich")).await;
    check("application/json", b"\xef\xbb\xbf{\"a\":1}", json!({ "a": 1 })).await;
    check("application/json", b"\xff\xfe{\0}\0", json!({})).await;
    check("application/json", b"no JSON", json!("no JSON")).await;
}

#[tokio::test]
async fn the_error_names_an_invalid_header() {
    let answer = "HTTP/1.1 200 X\r\ncontent-length: 0\r\n\r\n";
    let (outcome, request) =
        exchange(answer, json!({ "headers": { "authorization": "Bearer abc\r\n" } })).await;
    outcome.expect("the trailing line break is trimmed");
    assert!(request.contains("authorization: Bearer abc\r\n"), "{request}");
    for (headers, message) in [
        (json!({ "x-key": "secret\nlines" }), "the value of the header x-key has a line break"),
        (json!({ "x key": "1" }), "`x key` cannot be the name of a header"),
    ] {
        let payload = json!({ "url": "http://127.0.0.1:1/", "headers": headers });
        let failure = http(context().0, serde_json::from_value(payload).expect("a payload")).await;
        let failure = failure.expect_err("an invalid request is not sent");
        assert_eq!((failure.code.as_str(), failure.retryable), ("INVALID_REQUEST", false));
        assert!(failure.message.starts_with(message), "{failure}");
    }
}

#[tokio::test]
async fn failures_have_codes() {
    let code = |(outcome, _): (Result<Value, TaskError>, String)| {
        let error = outcome.expect_err("a failure");
        (error.code, error.retryable)
    };
    let status = |code: &str, retryable| (code.to_owned(), retryable);
    let answer = "HTTP/1.1 503 X\r\ncontent-length: 0\r\n\r\n";
    assert_eq!(code(exchange(answer, json!({})).await), status("UNEXPECTED_STATUS", true));
    let answer = "HTTP/1.1 404 X\r\ncontent-length: 0\r\n\r\n";
    assert_eq!(code(exchange(answer, json!({})).await), status("UNEXPECTED_STATUS", false));
    let answer = "HTTP/1.1 200 X\r\ncontent-length: 5\r\n\r\nabcde";
    assert_eq!(code(exchange(answer, json!({ "maxBytes": 4 })).await), status("RESPONSE_TOO_LARGE", false));
    assert_eq!(code(exchange("", json!({ "timeout": 20 })).await), status("HTTP_TIMEOUT", true));
    assert_eq!(code(exchange("junk\r\n\r\n", json!({})).await), status("HTTP_FAILED", true));

    let request: Request = serde_json::from_value(json!({ "url": "ftp://a.test/" })).expect("a payload");
    assert_eq!(http(context().0, request).await.expect_err("not HTTP").code, "INVALID_REQUEST");
}

/// Starts a server that sends the responses in `heads`, one per request. Each response begins with its
/// status. Returns the server's address and the requests that it received.
async fn serve(heads: Vec<String>) -> (String, tokio::task::JoinHandle<Vec<String>>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let url = format!("http://{}", listener.local_addr().expect("bound"));
    let server = tokio::spawn(async move {
        let mut requests = Vec::new();
        for head in heads {
            let (mut stream, _) = listener.accept().await.expect("accepts");
            let mut request = String::new();
            while !request.ends_with("\r\n\r\n") {
                request.push(stream.read_u8().await.expect("reads").into());
            }
            requests.push(request);
            let answer = format!("HTTP/1.1 {head}\r\nconnection: close\r\n\r\n");
            stream.write_all(answer.as_bytes()).await.expect("writes");
        }
        requests
    });
    (url, server)
}

async fn outcome(payload: Value) -> Result<Answer, TaskError> {
    http(context().0, serde_json::from_value(payload).expect("a payload")).await
}

#[tokio::test]
async fn credentials_do_not_follow_a_redirect_to_another_origin() {
    let (other_url, other) = serve(vec!["200 X".into()]).await;
    let (url, first) =
        serve(vec!["301 X\r\nlocation: /new".into(), format!("302 X\r\nlocation: {other_url}")]).await;
    let url = url.replace("//", "//user:secret@") + "/?key=secret";
    let headers = json!({ "x-key": "secret", "cookie": "secret", "accept": "text/csv" });
    assert_eq!(outcome(json!({ "url": url, "headers": headers })).await.expect("an answer").status, 200);
    let same = &first.await.expect("no panic")[1];
    assert!(same.contains("x-key: secret") && same.contains("authorization"), "{same}");
    let other = &other.await.expect("no panic")[0];
    assert!(!other.contains("secret") && !other.contains("authorization"), "{other}");
    assert!(other.contains("accept: text/csv") && other.contains("user-agent: orc/"), "{other}");
}

#[tokio::test]
async fn a_redirect_loop_ends() {
    let (url, _server) = serve(vec!["302 X\r\nlocation: /".into(); REDIRECTS_MAX + 1]).await;
    assert_eq!(outcome(json!({ "url": url })).await.expect_err("a loop").code, "REDIRECT_REFUSED");
}

#[tokio::test]
async fn a_server_can_ask_for_a_later_attempt() {
    let dates = "503 X\r\ndate: Sun, 06 Nov 1994 08:49:00 GMT\r\nretry-after: Sun, 06 Nov 1994 08:49:30 GMT";
    for (head, seconds) in [
        ("429 X\r\nretry-after: 7", Some(7)),
        ("429 X\r\nretry-after: 99999999999", Some(3600)),
        (dates, Some(30)),
        ("408 X\r\nretry-after: soon", None),
        ("425 X\r\nretry-after: 0", None),
    ] {
        let (url, _server) = serve(vec![head.into()]).await;
        let error = outcome(json!({ "url": url })).await.expect_err("a failure");
        assert_eq!((error.retryable, error.retry_after), (true, seconds.map(Duration::from_secs)), "{head}");
    }
}

#[tokio::test]
async fn repeated_headers_are_all_kept() {
    let answer = "HTTP/1.1 200 X\r\nset-cookie: a=1\r\nset-cookie: b=2\r\nvary: a\r\nvary: b\r\n\r\n";
    let output = exchange(answer, json!({})).await.0.expect("an answer");
    assert_eq!(output["headers"], json!({ "set-cookie": "a=1\nb=2", "vary": "a, b" }));
}

#[tokio::test]
async fn gzip_is_unpacked_within_the_size_limit() {
    let head: &[u8] = b"HTTP/1.1 200 X\r\ncontent-encoding: gzip\r\n\r\n";
    let packed =
        b"\x1f\x8b\x08\x00\x00\x00\x00\x00\x02\x03\x4b\x4c\xa4\x3d\x00\x00\x64\x7a\x70\xaf\x64\x00\x00\x00";
    let answer = [head, packed].concat();
    assert_eq!(exchange(answer.clone(), json!({})).await.0.expect("an answer")["body"], "a".repeat(100));
    let error = exchange(answer, json!({ "maxBytes": 99 })).await.0.expect_err("too large");
    assert_eq!(error.code, "RESPONSE_TOO_LARGE");
    assert_eq!(exchange(head, json!({ "method": "HEAD" })).await.0.expect("an answer")["body"], "");
}

#[test]
fn a_request_has_the_arguments_that_the_compiler_checks() {
    assert!(orc_internal::actions::is_read_by::<Request>("http"));
    let answer = Answer { status: 200, headers: BTreeMap::new(), body: Value::Null };
    assert!(orc_internal::actions::lists_output("http", &json!(answer)));
}
