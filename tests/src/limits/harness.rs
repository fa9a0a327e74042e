//! The shared state of the overload test: node addresses, rejection counts, and accepted work.

use std::{
    collections::BTreeMap,
    fmt::Display,
    net::IpAddr,
    sync::{Mutex, OnceLock, PoisonError},
    time::Duration,
};

use anyhow::{Context, Result};
use orc_client::Client;
use reqwest::{Method, RequestBuilder};
use serde_json::Value;

/// The timeout of the load generator's calls.
const TIMEOUT: Duration = Duration::from_secs(60);

pub struct Harness {
    pub urls: Vec<String>,
    /// The counted rejections.
    pub tally: Tally,
    /// The accepted runs.
    pub runs: Accepted,
    /// The accepted tasks.
    pub tasks: Accepted,
    /// The accepted durable messages.
    pub messages: Accepted,
    /// The id of a run that stays queued until the end of the test.
    pub queued: OnceLock<String>,
    http: reqwest::Client,
}

/// Counts rejections by limit and answer.
#[derive(Default)]
pub struct Tally(Mutex<BTreeMap<(&'static str, String), u64>>);

impl Tally {
    pub fn count(&self, limit: &'static str, answer: impl Display) {
        let mut counts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        *counts.entry((limit, answer.to_string())).or_default() += 1;
    }

    pub fn all(&self) -> BTreeMap<(&'static str, String), u64> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

/// The ids of accepted objects.
#[derive(Default)]
pub struct Accepted(Mutex<Vec<String>>);

impl Accepted {
    pub fn add(&self, id: String) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push(id);
    }

    pub fn all(&self) -> Vec<String> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// The most recently accepted id.
    pub fn last(&self) -> Option<String> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).last().cloned()
    }
}

impl Harness {
    pub fn new(urls: Vec<String>) -> Result<Self> {
        let http = reqwest::Client::builder().timeout(TIMEOUT).build()?;
        let (runs, tasks, messages) = Default::default();
        Ok(Harness { urls, tally: Tally::default(), runs, tasks, messages, queued: OnceLock::new(), http })
    }

    /// Picks a node in round-robin order and returns its address.
    pub fn url(&self, turn: usize) -> &str {
        &self.urls[turn % self.urls.len()]
    }

    /// Builds a request for a path below `/api/v1`. `turn` selects the node.
    pub fn request(&self, method: Method, turn: usize, path: &str) -> RequestBuilder {
        self.http.request(method, format!("{}/api/v1{path}", self.url(turn)))
    }

    /// A client that uses all nodes and reports rejections instead of retrying.
    pub fn client(&self) -> Result<Client> {
        let long = Duration::from_secs(400);
        let builder = Client::builder().nodes(self.urls.clone()).timeout(long).attempt_timeout(long);
        Ok(builder.without_retries().build()?)
    }
}

/// Sends a request. Returns the response status combined with the error code, and the response body.
pub async fn answer(request: RequestBuilder) -> (String, Value) {
    match request.send().await {
        Ok(response) => {
            let status = response.status().as_u16();
            let body: Value = response.json().await.unwrap_or_default();
            let code = body["code"].as_str().filter(|_| status >= 400).unwrap_or_default();
            (format!("{status} {code}").trim_end().to_owned(), body)
        }
        Err(error) if error.is_timeout() => ("no answer".to_owned(), Value::Null),
        Err(error) if error.is_connect() => ("no connection".to_owned(), Value::Null),
        Err(_) => ("broken off".to_owned(), Value::Null),
    }
}

/// The status and error code of a failed call through the client library.
pub fn refusal(error: &orc_client::Error) -> String {
    match error.problem() {
        Some(problem) => format!("{} {}", problem.status, problem.code),
        None => "no answer".to_owned(),
    }
}

/// Returns one of several loopback addresses, so that the clients appear to come from different hosts.
pub fn address(number: u8) -> IpAddr {
    IpAddr::from([127, 0, 0, number])
}

/// The `host:port` of a node's address.
pub fn socket_of(url: &str) -> Result<std::net::SocketAddr> {
    let text = url.strip_prefix("http://").context("an address begins with http://")?;
    Ok(text.parse()?)
}
