//! The `http` action sends one request and returns the response as its output. It supports only `http://`
//! URLs and does not follow redirects.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::LazyLock;
use std::time::Duration;

use encoding_rs::{Encoding, UTF_8};
use orc_client::wire::Millis;
use orc_client::{TaskCtx, TaskError};
use reqwest::header::{CONTENT_TYPE, HeaderName, HeaderValue};
use reqwest::{Client, Method, RequestBuilder, Response};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The timeout of an HTTP request if neither the payload nor the attempt sets a time limit.
const TIMEOUT: Duration = Duration::from_secs(30);
const BODY_BYTES_MAX: usize = 1024 * 1024;

static CLIENT: LazyLock<Client> = LazyLock::new(|| {
    let builder = Client::builder().no_proxy().redirect(reqwest::redirect::Policy::none());
    builder.build().expect("a client without TLS can always be built")
});

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Request {
    /// The HTTP method. Defaults to `POST` if the request has a body, and to `GET` otherwise.
    #[serde(default)]
    method: Option<String>,
    url: String,
    #[serde(default, deserialize_with = "crate::texts")]
    headers: BTreeMap<String, String>,
    /// The request body. A string is sent unchanged. Any other value is sent as JSON.
    #[serde(default)]
    body: Option<Value>,
    #[serde(default)]
    timeout: Option<Millis>,
    /// The status codes that count as success. The default is 200 to 299.
    #[serde(default)]
    expect: Vec<u16>,
    /// The size limit for the response body. The default is 1 MiB, which is also the maximum.
    #[serde(default)]
    max_bytes: Option<usize>,
}

#[derive(Debug, Serialize)]
pub(crate) struct Answer {
    status: u16,
    headers: BTreeMap<String, String>,
    /// The response body. It is parsed if its content type is JSON, and returned as text otherwise.
    body: Value,
}

pub(crate) async fn http(ctx: TaskCtx, request: Request) -> Result<Answer, TaskError> {
    let timeout = request.timeout.map(Duration::from).or_else(|| ctx.time_left()).unwrap_or(TIMEOUT);
    let max_bytes = request.max_bytes.unwrap_or(BODY_BYTES_MAX).min(BODY_BYTES_MAX);
    let expect = request.expect.clone();
    let prepared = prepare(request)?;
    let exchange = async {
        let response = prepared.send().await.map_err(|error| failed(&error))?;
        read(response, max_bytes).await
    };
    let answer = tokio::select! {
        answer = ctx.alive_while(tokio::time::timeout(timeout, exchange)) => answer
            .unwrap_or_else(|_| Err(TaskError::new("HTTP_TIMEOUT", format!("no complete answer within {timeout:?}"))))?,
        () = ctx.cancelled() => return Err(TaskError::cancelled("cancelled while waiting for the answer")),
    };
    check(answer, &expect)
}

fn prepare(request: Request) -> Result<RequestBuilder, TaskError> {
    let invalid = |what: String| TaskError::permanent("INVALID_REQUEST", what);
    if !request.url.starts_with("http://") {
        return Err(invalid(format!("{} is not an http:// address", request.url)));
    }
    let method = request.method.as_deref().unwrap_or(if request.body.is_some() { "POST" } else { "GET" });
    let method = Method::from_bytes(method.to_ascii_uppercase().as_bytes())
        .map_err(|_| invalid(format!("{method} is not an HTTP method")))?;
    let mut builder = CLIENT.request(method, &request.url);
    let has_type = request.headers.keys().any(|name| name.eq_ignore_ascii_case("content-type"));
    for (name, value) in &request.headers {
        // Trim the header value, because a secret that was read from a file often ends with a line break.
        // Trimming is safe, since HTTP ignores white space around a header value.
        let value = HeaderValue::from_str(value.trim()).map_err(|_| {
            invalid(format!("the value of the header {name} has a line break or another control character"))
        })?;
        let name = HeaderName::from_bytes(name.as_bytes())
            .map_err(|_| invalid(format!("`{name}` cannot be the name of a header")))?;
        builder = builder.header(name, value);
    }
    builder = match request.body {
        None => builder,
        Some(Value::String(text)) => builder.body(text),
        Some(json) if has_type => builder.body(json.to_string()),
        Some(json) => builder.header(CONTENT_TYPE, "application/json").body(json.to_string()),
    };
    Ok(builder)
}

async fn read(mut response: Response, max_bytes: usize) -> Result<Answer, TaskError> {
    let headers: BTreeMap<String, String> = response
        .headers()
        .iter()
        .map(|(name, value)| (name.to_string(), String::from_utf8_lossy(value.as_bytes()).into_owned()))
        .collect();
    let mut bytes = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(|error| failed(&error))? {
        if bytes.len() + chunk.len() > max_bytes {
            let message = format!("the answer is larger than {max_bytes} bytes");
            return Err(TaskError::permanent("RESPONSE_TOO_LARGE", message));
        }
        bytes.extend_from_slice(&chunk);
    }
    let kind = headers.get("content-type").map(String::as_str).unwrap_or_default();
    let text = decoded(kind, &bytes);
    let json = kind.contains("json").then(|| serde_json::from_str(&text).ok()).flatten();
    let body = json.unwrap_or_else(|| Value::from(text.as_ref()));
    Ok(Answer { status: response.status().as_u16(), headers, body })
}

/// Decodes the body with the charset from the content type, or as UTF-8 by default. A byte-order mark
/// overrides the charset.
fn decoded<'b>(kind: &str, bytes: &'b [u8]) -> Cow<'b, str> {
    let parameters = kind.split(';').skip(1).filter_map(|parameter| parameter.split_once('='));
    let charset = parameters.filter(|(name, _)| name.trim().eq_ignore_ascii_case("charset"));
    let label = charset.map(|(_, label)| label.trim().trim_matches('"')).next();
    let encoding = label.and_then(|label| Encoding::for_label(label.as_bytes())).unwrap_or(UTF_8);
    encoding.decode(bytes).0
}

fn check(answer: Answer, expect: &[u16]) -> Result<Answer, TaskError> {
    let status = answer.status;
    let expected = if expect.is_empty() { (200..300).contains(&status) } else { expect.contains(&status) };
    if expected {
        return Ok(answer);
    }
    let start: String = answer.body.to_string().chars().take(200).collect();
    let mut error = TaskError::new("UNEXPECTED_STATUS", format!("status {status}: {start}"));
    error.retryable = status == 429 || status >= 500;
    Err(error)
}

fn failed(error: &reqwest::Error) -> TaskError {
    let cause = std::error::Error::source(error).map(|cause| format!(": {cause}")).unwrap_or_default();
    if error.is_builder() {
        return TaskError::permanent("INVALID_REQUEST", format!("{error}{cause}"));
    }
    TaskError::new("HTTP_FAILED", format!("{error}{cause}"))
}

#[cfg(test)]
mod tests {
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
        assert!(
            request.starts_with("POST /path HTTP/1.1\r\n") && request.ends_with("{\"b\":2}"),
            "{request}"
        );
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
        assert_eq!(
            code(exchange(answer, json!({ "maxBytes": 4 })).await),
            status("RESPONSE_TOO_LARGE", false)
        );
        assert_eq!(code(exchange("", json!({ "timeout": 20 })).await), status("HTTP_TIMEOUT", true));
        assert_eq!(code(exchange("junk\r\n\r\n", json!({})).await), status("HTTP_FAILED", true));

        let request: Request =
            serde_json::from_value(json!({ "url": "https://127.0.0.1/" })).expect("a payload");
        assert_eq!(http(context().0, request).await.expect_err("no TLS").code, "INVALID_REQUEST");
    }
}
