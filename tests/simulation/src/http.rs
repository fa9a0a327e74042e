//! An HTTP client for the simulated network. The client keeps one connection per node and sends one request
//! at a time on each connection.

use std::{collections::BTreeMap, sync::OnceLock, time::Duration};

use anyhow::{anyhow, ensure};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::{Method, Request, Response, StatusCode, body::Incoming, client::conn::http1};
use hyper_util::rt::TokioIo;
use orc_runtime::net::TcpStream;
use serde_json::Value;
use tokio::time::timeout;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// In a secured cluster, the token of each request that names no other. A process simulates only one seed.
pub static ADMIN_TOKEN: OnceLock<String> = OnceLock::new();

/// A request to a path below `/api/v1`, or to an open document of the issuer.
#[derive(Clone)]
pub struct ApiRequest<'a> {
    pub method: Method,
    pub path: &'a str,
    /// Headers to send in addition to the standard ones.
    pub headers: Vec<(&'static str, String)>,
    body: Bytes,
    content_type: &'static str,
    token: Option<&'a str>,
    /// The longest wait for the head of the answer.
    timeout: Duration,
}

impl<'a> ApiRequest<'a> {
    pub fn new(method: Method, path: &'a str) -> Self {
        ApiRequest {
            method,
            path,
            headers: Vec::new(),
            body: Bytes::new(),
            content_type: "application/json",
            token: ADMIN_TOKEN.get().map(String::as_str),
            timeout: REQUEST_TIMEOUT,
        }
    }

    pub fn token(self, token: Option<&'a str>) -> Self {
        ApiRequest { token, ..self }
    }

    pub fn timeout(self, timeout: Duration) -> Self {
        ApiRequest { timeout, ..self }
    }

    pub fn json(mut self, body: Value) -> Self {
        self.body = body.to_string().into();
        self
    }

    pub fn json_lines(self, lines: impl Iterator<Item = Value>) -> Self {
        let text: String = lines.map(|line| line.to_string() + "\n").collect();
        ApiRequest { body: text.into(), content_type: orc_api::headers::NDJSON, ..self }
    }

    pub fn header(mut self, name: &'static str, value: impl Into<String>) -> Self {
        self.headers.push((name, value.into()));
        self
    }
}

pub struct Reply {
    pub status: StatusCode,
    /// The log index from the `orc-index` header.
    pub rev: Option<u64>,
    /// The name and value of the last cookie that the answer sets.
    pub cookie: Option<String>,
    pub body: Value,
}

/// Why there is no answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Failed {
    /// The request was not sent.
    NotSent,
    /// The request may have been executed.
    Unknown,
}

/// The connections of one client.
#[derive(Default)]
pub struct Http {
    open: BTreeMap<String, http1::SendRequest<Full<Bytes>>>,
}

impl Http {
    /// Sends a request to `host:port` and reads the whole answer.
    pub async fn call(&mut self, node: &str, request: ApiRequest<'_>) -> Result<Reply, Failed> {
        let response = self.send(node, request).await?;
        let (head, body) = response.into_parts();
        let body = timeout(REQUEST_TIMEOUT, body.collect()).await;
        let Ok(Ok(body)) = body else {
            self.open.remove(node);
            return Err(Failed::Unknown);
        };
        let rev = head.headers.get("orc-index").and_then(|value| value.to_str().ok()?.parse().ok());
        let cookie = head.headers.get_all("set-cookie").iter().next_back();
        let cookie = cookie.and_then(|line| Some(line.to_str().ok()?.split(';').next()?.to_owned()));
        let bytes = body.to_bytes();
        let body = if bytes.is_empty() { Ok(Value::Null) } else { serde_json::from_slice(&bytes) };
        Ok(Reply { status: head.status, rev, cookie, body: body.map_err(|_| Failed::Unknown)? })
    }

    /// Makes a call that must succeed, because no fault is active.
    pub async fn require(&mut self, node: &str, request: ApiRequest<'_>) -> anyhow::Result<Value> {
        let path = request.path;
        let reply = self.call(node, request).await.map_err(|failed| anyhow!("{path}: {failed:?}"))?;
        ensure!(reply.status.is_success(), "{path}: {:#}", reply.body);
        Ok(reply.body)
    }

    /// Sends a request whose answer may be an endless stream.
    pub async fn send(&mut self, node: &str, request: ApiRequest<'_>) -> Result<Response<Incoming>, Failed> {
        let base = if request.path.starts_with("/.well-known/") { "" } else { "/api/v1" };
        let mut outgoing = Request::builder()
            .method(request.method)
            .uri(format!("{base}{}", request.path))
            .header("host", node)
            .header("content-type", request.content_type);
        if let Some(token) = request.token {
            outgoing = outgoing.header("authorization", format!("Bearer {token}"));
        }
        for (name, value) in request.headers {
            outgoing = outgoing.header(name, value);
        }
        let outgoing = outgoing.body(Full::new(request.body)).map_err(|_| Failed::NotSent)?;
        let mut connection = match self.open.remove(node).filter(|open| !open.is_closed()) {
            Some(open) => open,
            None => connect(node).await?,
        };
        let sent = timeout(request.timeout, async {
            connection.ready().await.map_err(|_| Failed::NotSent)?;
            connection.send_request(outgoing).await.map_err(|_| Failed::Unknown)
        });
        let response = sent.await.map_err(|_| Failed::Unknown)??;
        self.open.insert(node.to_owned(), connection);
        Ok(response)
    }
}

async fn connect(node: &str) -> Result<http1::SendRequest<Full<Bytes>>, Failed> {
    let stream = timeout(CONNECT_TIMEOUT, TcpStream::connect(node)).await;
    let stream = stream.map_err(|_| Failed::NotSent)?.map_err(|_| Failed::NotSent)?;
    let shaken = http1::handshake(TokioIo::new(stream)).await;
    let (sender, connection) = shaken.map_err(|_| Failed::NotSent)?;
    tokio::spawn(connection);
    Ok(sender)
}
