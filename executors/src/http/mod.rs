//! The `http` action sends a request, follows redirects and returns the response as its output.

mod redirect;
#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::error::Error;
use std::net::IpAddr;
use std::sync::LazyLock;
use std::time::Duration;

use encoding_rs::{Encoding, UTF_8};
use orc_client::wire::{Millis, headers::TRACEPARENT};
use orc_client::{TaskCtx, TaskError, tls};
use orc_internal::redaction::End;
use reqwest::header::{ACCEPT_ENCODING, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue, SET_COOKIE};
use reqwest::redirect::Policy;
use reqwest::{Client, ClientBuilder, Method, Response, Url};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::cut;
use crate::redaction::Redaction;

/// The timeout of an HTTP request if neither the payload nor the attempt sets a time limit.
const TIMEOUT: Duration = Duration::from_secs(30);
const BODY_BYTES_MAX: usize = 1024 * 1024;
const REDIRECTS_MAX: usize = 10;
/// The longest pause that a server can request with `Retry-After`.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(3600);
/// An error message quotes at most this many bytes of a response.
const QUOTE_BYTES_MAX: usize = 200;

/// This client uses the proxies that are set in the worker's environment.
static CLIENT: LazyLock<Client> = LazyLock::new(|| client(tls::http_builder()));
static DIRECT_CLIENT: LazyLock<Client> = LazyLock::new(|| client(tls::http_builder().no_proxy()));

fn client(builder: ClientBuilder) -> Client {
    let builder = builder.user_agent(concat!("orc/", env!("CARGO_PKG_VERSION")));
    // Asking for gzip would change headers that workflows read, such as `ETag` and `Content-Length`.
    let headers = HeaderMap::from_iter([(ACCEPT_ENCODING, HeaderValue::from_static("identity"))]);
    let builder = builder.default_headers(headers);
    builder.redirect(Policy::none()).build().expect("certificates are loaded only at the first handshake")
}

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

pub(crate) async fn http(ctx: TaskCtx, mut request: Request) -> Result<Answer, TaskError> {
    let timeout = request.timeout.map(Duration::from).or_else(|| ctx.time_left()).unwrap_or(TIMEOUT);
    let max_bytes = request.max_bytes.unwrap_or(BODY_BYTES_MAX).min(BODY_BYTES_MAX);
    let expect = request.expect.clone();
    let sets_trace = request.headers.keys().any(|name| name.eq_ignore_ascii_case(TRACEPARENT));
    if let Some(trace) = ctx.trace().filter(|_| !sets_trace) {
        request.headers.extend(trace.headers().map(|(name, value)| (name.to_owned(), value)));
    }
    let prepared = prepare(request)?;
    let exchange = async { read(send(prepared, &expect).await?, max_bytes).await };
    let answer = tokio::select! {
        answer = ctx.alive_while(tokio::time::timeout(timeout, exchange)) => answer
            .unwrap_or_else(|_| Err(TaskError::new("HTTP_TIMEOUT", format!("no complete answer within {timeout:?}"))))?,
        () = ctx.cancelled() => return Err(TaskError::cancelled("cancelled while waiting for the answer")),
    };
    check(answer, &expect, &ctx)
}

fn prepare(request: Request) -> Result<reqwest::Request, TaskError> {
    let invalid = |what: String| TaskError::permanent("INVALID_REQUEST", what);
    let url = Url::parse(&request.url).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    let url = url.ok_or_else(|| invalid(format!("{} is not an http:// or https:// address", request.url)))?;
    let method = request.method.as_deref().unwrap_or(if request.body.is_some() { "POST" } else { "GET" });
    let method = Method::from_bytes(method.to_ascii_uppercase().as_bytes())
        .map_err(|_| invalid(format!("{method} is not an HTTP method")))?;
    let mut builder = CLIENT.request(method, url);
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
    builder.build().map_err(|error| failed(&error))
}

/// Sends a request and follows every redirect whose status is not in `expect`.
async fn send(mut request: reqwest::Request, expect: &[u16]) -> Result<Response, TaskError> {
    for _ in 0..=REDIRECTS_MAX {
        let client = if may_use_proxy(request.url()) { &CLIENT } else { &DIRECT_CLIENT };
        let copy = request.try_clone().expect("the body is not a stream");
        let response = client.execute(copy).await.map_err(|error| failed(&error))?;
        let status = response.status().as_u16();
        match redirect::target(&response).filter(|_| !expect.contains(&status)) {
            Some(target) => request = redirect::follow(request, status, target)?,
            None => return Ok(response),
        }
    }
    Err(redirect::refused(&format!("the limit is {REDIRECTS_MAX} redirects")))
}

/// Plain HTTP requests use a proxy only if `ORC_PROXY_PLAIN_HTTP=1` is set. They usually go to internal
/// hosts, which a proxy may be unable to reach.
pub(crate) fn may_use_proxy(url: &Url) -> bool {
    let is_requested = || std::env::var_os("ORC_PROXY_PLAIN_HTTP").is_some_and(|value| value == "1");
    !is_loopback(url) && (url.scheme() == "https" || is_requested())
}

fn is_loopback(url: &Url) -> bool {
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

async fn read(mut response: Response, max_bytes: usize) -> Result<Answer, TaskError> {
    let mut headers = BTreeMap::new();
    for name in response.headers().keys() {
        let values = response.headers().get_all(name).iter();
        let values: Vec<_> = values.map(|value| String::from_utf8_lossy(value.as_bytes())).collect();
        // Cookies cannot be joined with commas, because their expiry dates contain commas.
        headers.insert(name.to_string(), values.join(if name == SET_COOKIE { "\n" } else { ", " }));
    }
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
    let json = kind.contains("json").then(|| crate::json::parse(&text).ok()).flatten();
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

fn check(answer: Answer, expect: &[u16], ctx: &TaskCtx) -> Result<Answer, TaskError> {
    let status = answer.status;
    let expected = if expect.is_empty() { (200..300).contains(&status) } else { expect.contains(&status) };
    if expected {
        return Ok(answer);
    }
    let body = Redaction::of(ctx).line(&answer.body.to_string(), End::Complete).into_owned();
    let start = cut::head(&body, QUOTE_BYTES_MAX);
    let mut error = TaskError::new("UNEXPECTED_STATUS", format!("status {status}: {start}"));
    error.retryable = matches!(status, 408 | 425 | 429 | 500..);
    let headers = answer.headers.iter().filter_map(|(name, value)| name.parse().ok().zip(value.parse().ok()));
    let pause = orc_client::retry_after::retry_after(&headers.collect());
    error.retry_after = pause.filter(|pause| !pause.is_zero()).map(|pause| pause.min(RETRY_AFTER_MAX));
    Err(error)
}

fn failed(error: &reqwest::Error) -> TaskError {
    let cause = std::iter::successors(error.source(), |&cause| cause.source()).last();
    let message = cause.map_or_else(|| error.to_string(), |cause| format!("{error}: {cause}"));
    if error.is_builder() {
        return TaskError::permanent("INVALID_REQUEST", message);
    }
    if tls::is_untrusted(error) {
        let hint = "To trust a private authority, set ORC_CA on the worker";
        return TaskError::permanent("CERTIFICATE_REJECTED", format!("{message}. {hint}"));
    }
    TaskError::new("HTTP_FAILED", message)
}
