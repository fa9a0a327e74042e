//! Makes one call to one node, and classifies the outcome: succeeded, certainly not executed, or unknown.
//! The client library cannot be used, because it retries.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use anyhow::Result;
use orc_check::history::{Answer, Outcome};
use reqwest::{Certificate, Method, RequestBuilder, Response, StatusCode};
use serde_json::Value;

use crate::login;

const TIMEOUT: Duration = Duration::from_secs(3);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// A client process in the history. The client reuses connections across calls.
#[derive(Clone)]
pub struct HttpClient {
    plain: reqwest::Client,
    /// Built for the first call after the process has received its credentials.
    secure: Arc<OnceLock<reqwest::Client>>,
}

impl HttpClient {
    pub fn new() -> Result<Self> {
        Ok(HttpClient { plain: builder().build()?, secure: Arc::default() })
    }

    /// A request to a path below `/api/v1` of a node, with the current credentials.
    pub fn request(&self, method: Method, url: &str, path: &str) -> RequestBuilder {
        match login::current() {
            Some(login) => self.request_as(&login.admin_token, method, url, path),
            None => self.plain.request(method, format!("{url}/api/v1{path}")),
        }
    }

    /// A request over TLS with the given token.
    pub fn request_as(&self, token: &str, method: Method, url: &str, path: &str) -> RequestBuilder {
        let secure = self.secure.get_or_init(|| {
            let login = login::current().expect("tokens exist only in a secured cluster");
            let authorities = Certificate::from_pem_bundle(login.ca.as_bytes());
            authorities.and_then(|all| builder().tls_certs_only(all).build()).expect("the authority is valid")
        });
        secure.request(method, format!("{}/api/v1{path}", login::https(url))).bearer_auth(token)
    }
}

fn builder() -> reqwest::ClientBuilder {
    reqwest::Client::builder().timeout(TIMEOUT).connect_timeout(CONNECT_TIMEOUT)
}

/// Sends a request and classifies its outcome. `answer` parses the body of a successful response. For a read,
/// "not found" counts as a success.
pub async fn outcome(
    request: RequestBuilder,
    reads: bool,
    answer: impl Fn(Answer, &Value) -> Answer,
) -> Outcome {
    match request.send().await {
        Ok(response) => read(response, reads, answer).await,
        Err(error) if error.is_connect() => Outcome::Rejected { conflict: false },
        Err(_) => Outcome::Unknown,
    }
}

async fn read(response: Response, reads: bool, answer: impl Fn(Answer, &Value) -> Answer) -> Outcome {
    let status = response.status();
    let rev = response.headers().get("orc-index").and_then(|value| value.to_str().ok()?.parse().ok());
    let Ok(body) = response.json::<Value>().await else { return Outcome::Unknown };
    match (status.is_success(), rev) {
        (true, Some(rev)) => Outcome::Ok(answer(Answer { rev, ..Answer::default() }, &body)),
        (false, Some(rev)) if reads && status == StatusCode::NOT_FOUND => {
            Outcome::Ok(Answer { rev, ..Answer::default() })
        }
        (true, None) => Outcome::Unknown,
        (false, _) if body["executed"] == false => Outcome::Rejected { conflict: is_conflict(status) },
        (false, _) => Outcome::Unknown,
    }
}

fn is_conflict(status: StatusCode) -> bool {
    matches!(status, StatusCode::NOT_FOUND | StatusCode::CONFLICT | StatusCode::PRECONDITION_FAILED)
}
