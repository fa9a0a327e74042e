//! Sends GraphQL requests to Linear, within its rate limit, and classifies its errors.
//! Every query names its one top-level field `result`. Text from users travels only in variables.

use std::time::Duration;

use orc_client::TaskCtx;
use orc_internal::json_text;
use orc_internal::outside::{Credential, Health};
use reqwest::{
    StatusCode, Url,
    header::{AUTHORIZATION, HeaderValue},
};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::{budget::Budget, failure::Failure};
use crate::{Error, http};

pub(super) const URL: &str = orc_internal::git_host::LinearAccess::API_URL;
const UPLOADS: &str = "https://uploads.linear.app";
const KEY_VARIABLE: &str = "LINEAR_API_KEY";
const RESPONSE_BYTES_MAX: usize = 16 << 20;
const ERROR_CHARS_MAX: usize = 1_000;
/// The time that must remain for the work after a pause.
const WORK_TIME: Duration = Duration::from_secs(5);

pub(super) struct Api {
    http: reqwest::Client,
    url: Url,
    key: Credential,
    budget: Budget,
    pub(super) health: Health,
}

/// The access of one task or message to the API.
pub(super) struct Caller<'a> {
    api: &'a Api,
    deadline: Option<Instant>,
    task: Option<&'a TaskCtx>,
}

impl<'a> Caller<'a> {
    pub(super) fn for_task(api: &'a Api, task: &'a TaskCtx) -> Self {
        Caller { api, deadline: task.time_left().map(|left| Instant::now() + left), task: Some(task) }
    }

    pub(super) fn within(api: &'a Api, time: Duration) -> Self {
        Caller { api, deadline: Some(Instant::now() + time), task: None }
    }

    /// Waits out the rate limit if the caller has the time, because a failure would use up an attempt.
    pub(super) async fn call<T: DeserializeOwned>(
        &self,
        query: &str,
        variables: Value,
    ) -> Result<T, Failure> {
        let request = json!({ "query": query, "variables": variables });
        loop {
            if let Some(pause) = self.api.budget.pause_left() {
                if !self.can_wait(pause) {
                    return Err(Failure::RateLimited(pause));
                }
                self.log(&format!("waiting: {}", Failure::RateLimited(pause)));
                sleep(pause).await;
            } else if let Reply::Result(result) = self.api.send(&request).await? {
                return serde_json::from_value(result)
                    .map_err(|error| Failure::Unavailable(format!("its response is incomplete: {error}")));
            }
        }
    }

    pub(super) fn can_wait(&self, pause: Duration) -> bool {
        self.deadline.is_none_or(|deadline| Instant::now() + pause + WORK_TIME < deadline)
    }

    pub(super) fn log(&self, line: &str) {
        match self.task {
            Some(task) => task.log(line),
            None => tracing::info!("{line}"),
        }
    }
}

#[derive(Debug)]
enum Reply {
    Result(Value),
    RateLimited,
}

impl Api {
    pub(super) fn new(url: &str) -> Result<Self, Error> {
        let url = plain_url(url).ok_or_else(|| {
            Error::Usage(format!("--api-url: write an address without a user or password, such as {URL}"))
        })?;
        let key = Credential::from_env(KEY_VARIABLE)?.ok_or_else(|| {
            Error::Usage(format!(
                "the bridge needs a personal API key or an OAuth token: set {KEY_VARIABLE} or {KEY_VARIABLE}_FILE"
            ))
        })?;
        authorization(&key)?;
        Ok(Api { http: http::client()?, url, key, budget: Budget::default(), health: Health::default() })
    }

    /// `None` if the address or the key is malformed.
    pub(super) fn with_key(http: reqwest::Client, url: &str, key: Credential) -> Option<Self> {
        authorization(&key).ok()?;
        Some(Api { http, url: plain_url(url)?, key, budget: Budget::default(), health: Health::default() })
    }

    pub(super) fn may_poll(&self) -> bool {
        self.budget.may_poll()
    }

    /// The request for an address in Linear's store of files. `None` for any other address.
    pub(super) fn upload(&self, address: &str) -> Option<reqwest::RequestBuilder> {
        let url = plain_url(address)?;
        let is_stored = match self.url.as_str() == URL {
            true => url.origin().ascii_serialization() == UPLOADS,
            false => url.origin() == self.url.origin() && url.path().starts_with("/uploads/"),
        };
        let key = authorization(&self.key).ok().filter(|_| is_stored)?;
        Some(self.http.get(url).header(AUTHORIZATION, key))
    }

    pub(super) fn http(&self) -> &reqwest::Client {
        &self.http
    }

    async fn send(&self, request: &Value) -> Result<Reply, Failure> {
        let reply = self.exchange(request).await;
        match &reply {
            Err(failure) if failure.stops_all_calls() => self.health.failed(failure),
            _ => self.health.succeeded(),
        };
        reply
    }

    async fn exchange(&self, request: &Value) -> Result<Reply, Failure> {
        let unavailable = |error| Failure::Unavailable(http::describe(error));
        let key = authorization(&self.key).map_err(|error| Failure::Unauthorized(error.to_string()))?;
        let post = self.http.post(self.url.clone()).header(AUTHORIZATION, key.clone()).json(request);
        let response = post.send().await.map_err(unavailable)?;
        let (status, headers) = (response.status(), response.headers().clone());
        let body = http::body(response, RESPONSE_BYTES_MAX).await.map_err(unavailable)?;
        // GraphQL also reports errors with the status 200.
        let reply = read(status, &http::without_token(&body, Some(&key)));
        self.budget.observe(&headers, matches!(reply, Ok(Reply::RateLimited)));
        reply
    }
}

fn plain_url(text: &str) -> Option<Url> {
    let is_plain = |url: &Url| url.username().is_empty() && url.password().is_none();
    Url::parse(text).ok().filter(|url| matches!(url.scheme(), "http" | "https") && is_plain(url))
}

/// Reads the key for each request, because OAuth tokens expire and their file is then replaced.
fn authorization(key: &Credential) -> Result<HeaderValue, Error> {
    let key = key.reread()?;
    let key = key.expose();
    // Linear rejects a personal key that is sent as a bearer token.
    let scheme = if key.starts_with("lin_api_") || key.starts_with("Bearer ") { "" } else { "Bearer " };
    let mut header = HeaderValue::try_from(format!("{scheme}{key}"))
        .map_err(|_| Error::Usage(format!("{KEY_VARIABLE} must be one line of printable characters")))?;
    header.set_sensitive(true);
    Ok(header)
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Body {
    data: Value,
    errors: Option<Vec<GraphqlError>>,
}

#[derive(Deserialize)]
struct GraphqlError {
    message: String,
    #[serde(default)]
    extensions: Value,
}

/// Linear reports most errors with the status 200 or 400, so the body decides before the status.
fn read(status: StatusCode, body: &[u8]) -> Result<Reply, Failure> {
    let Body { mut data, errors } = json_text::parse_as(body).unwrap_or_default();
    if let Some(error) = errors.iter().flatten().next() {
        return error.classify(status);
    }
    match data.get_mut("result").filter(|_| status.is_success()) {
        Some(result) if result["success"] == false => Err(Failure::Refused("it gave no reason".to_owned())),
        Some(result) => Ok(Reply::Result(result.take())),
        None if status.is_success() => Err(Failure::Unavailable("its response is not GraphQL".to_owned())),
        None => by_status(status, format!("HTTP status {status}")),
    }
}

impl GraphqlError {
    fn classify(&self, status: StatusCode) -> Result<Reply, Failure> {
        let extension = |name: &str| self.extensions[name].as_str().unwrap_or_default();
        let message = self.message.to_lowercase();
        let text = match extension("userPresentableMessage").trim_end_matches('.') {
            "" => self.message.clone(),
            explanation => format!("{} ({explanation})", self.message),
        };
        let text = shorten(&text, ERROR_CHARS_MAX);
        match (extension("type"), extension("code")) {
            ("ratelimited", _) | (_, "RATELIMITED") => Ok(Reply::RateLimited),
            ("authentication error", _) | (_, "AUTHENTICATION_ERROR") => Err(Failure::Unauthorized(text)),
            _ if message.starts_with("entity not found") => Err(Failure::UnknownId(text)),
            _ if message.starts_with("conflict on insert") => Err(Failure::IdTaken),
            ("internal error" | "network error" | "lock timeout", _) | ("", "INTERNAL_SERVER_ERROR") => {
                Err(Failure::Unavailable(text))
            }
            _ => by_status(status, text),
        }
    }
}

fn by_status(status: StatusCode, text: String) -> Result<Reply, Failure> {
    match status.as_u16() {
        429 => Ok(Reply::RateLimited),
        401 => Err(Failure::Unauthorized(text)),
        408 | 500.. => Err(Failure::Unavailable(text)),
        _ => Err(Failure::Refused(text)),
    }
}

/// The mark lets the node hide a secret that spans the cut.
pub(super) fn shorten(text: &str, chars_max: usize) -> String {
    match text.char_indices().nth(chars_max) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_are_classified_by_their_body_and_then_by_their_status() {
        let error = |message: &str, extensions: Value| {
            json!({ "data": null, "errors": [{ "message": message, "extensions": extensions }] }).to_string()
        };
        let of_type = |kind: &str| error("no", json!({ "type": kind }));
        let table = [
            (200, r#"{"data":{"result":{"success":true}}}"#.to_owned(), "Ok(Result"),
            (200, r#"{"data":{"result":{"success":false}}}"#.to_owned(), "Err(Refused"),
            (400, error("no", json!({ "code": "RATELIMITED" })), "Ok(RateLimited"),
            (200, of_type("ratelimited"), "Ok(RateLimited"),
            (429, "slow down".to_owned(), "Ok(RateLimited"),
            (400, of_type("authentication error"), "Err(Unauthorized"),
            (401, String::new(), "Err(Unauthorized"),
            (200, error("Entity not found: Issue", json!({ "type": "invalid input" })), "Err(UnknownId"),
            (200, error("conflict on insert of Issue", json!({ "type": "invalid input" })), "Err(IdTaken"),
            (200, of_type("invalid input"), "Err(Refused"),
            (200, of_type("forbidden"), "Err(Refused"),
            (400, of_type("usage limit exceeded"), "Err(Refused"),
            (200, of_type("lock timeout"), "Err(Unavailable"),
            (200, of_type("internal error"), "Err(Unavailable"),
            (200, error("no", json!({ "code": "INTERNAL_SERVER_ERROR" })), "Err(Unavailable"),
            (503, error("no", Value::Null), "Err(Unavailable"),
            (502, "<html>".to_owned(), "Err(Unavailable"),
            (200, "<html>".to_owned(), "Err(Unavailable"),
            (
                200,
                r#"{"data":{"result":{"$serde_json::private::RawValue":"1"}}}"#.to_owned(),
                "Err(Unavailable",
            ),
            (404, "<html>".to_owned(), "Err(Refused"),
            (301, String::new(), "Err(Refused"),
        ];
        for (status, body, expected) in table {
            let reply = format!("{:?}", read(StatusCode::from_u16(status).unwrap(), body.as_bytes()));
            assert!(reply.starts_with(expected), "{status} {body}: {reply}");
        }
    }

    #[test]
    fn a_shortened_error_is_marked() {
        let body = serde_json::json!({ "message": "ä".repeat(2_000), "extensions": { "code": "AUTHENTICATION_ERROR" } });
        let error: GraphqlError = serde_json::from_value(body).unwrap();
        let failure = error.classify(StatusCode::OK);
        assert!(matches!(failure, Err(Failure::Unauthorized(text)) if text.ends_with("ä…")));
    }
}
