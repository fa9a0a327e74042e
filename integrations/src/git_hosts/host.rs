//! What the bridge needs from a Git host, and the HTTP calls with the rate limits that all services share.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use orc_internal::{
    commit_status::{Shown, Status, one_line},
    git_host::HostError,
    json_text,
    outside::Credential,
};
use parking_lot::Mutex;
use reqwest::{Method, Request, RequestBuilder, Response, StatusCode, Url, header::HeaderMap};
use serde_json::Value;
use tokio::time::Instant;

use super::{
    commit::Service,
    conditions::{Download, KnownAnswers},
    github::Renewal,
    selection::Target,
};
use crate::{Error, http};

/// A list of changed files includes their patches.
pub(super) const BODY_BYTES_MAX: usize = 16 * 1024 * 1024;
const REDIRECTS_MAX: usize = 3;
const MESSAGE_LENGTH_MAX: usize = 300;
/// GitHub asks for this pause if a response names none.
const HOLD_DEFAULT: Duration = Duration::from_secs(60);
const HOLD_MIN: Duration = Duration::from_secs(1);
/// No limit of any service has a longer period.
const HOLD_MAX: Duration = Duration::from_secs(3600);
/// Polls leave this part of a rate limit to deliveries and statuses.
const RESERVED_PERCENT: u64 = 10;

pub(super) trait Host: Send + Sync + 'static {
    fn api(&self) -> &Api;

    /// Makes a call that needs nothing but a valid credential.
    fn verify(&self) -> impl Future<Output = Result<(), Failure>> + Send;

    /// Makes the host show `status`, and sends nothing if `shown` says that it already does.
    fn show(
        &self,
        target: &Target,
        status: &Status,
        shown: Option<Shown>,
    ) -> impl Future<Output = Result<Shown, Failure>> + Send;
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Failure {
    /// The call may or may not have had its effect.
    #[error("{0}")]
    Outage(String),
    #[error("the rate limit is reached for {} s", .0.as_secs_f32().ceil())]
    Limited(Duration),
    /// The credential is wrong, or it cannot reach the repository.
    #[error("{status}: {message}")]
    Denied { status: StatusCode, message: String },
    /// The host does not accept this one status, for example because it lacks the commit.
    #[error("{0}")]
    Refused(String),
}

impl From<&Failure> for HostError {
    fn from(failure: &Failure) -> HostError {
        let message = failure.to_string();
        match *failure {
            Failure::Outage(_) => HostError::Unavailable { message, retry_after: None },
            Failure::Limited(pause) => HostError::Unavailable { message, retry_after: Some(pause) },
            Failure::Denied { status: StatusCode::FORBIDDEN, .. } => HostError::Permission(message),
            Failure::Denied { status: StatusCode::NOT_FOUND, .. } => HostError::NotFound(message),
            Failure::Denied { .. } => HostError::Token(message),
            Failure::Refused(_) => HostError::Invalid(message),
        }
    }
}

/// Turns the answer 404 into `None`.
pub(super) fn optional<T>(answer: Result<T, Failure>) -> Result<Option<T>, Failure> {
    match answer {
        Err(Failure::Denied { status: StatusCode::NOT_FOUND, .. }) => Ok(None),
        answer => answer.map(Some),
    }
}

pub(super) fn items(list: &Value) -> &[Value] {
    list.as_array().map(Vec::as_slice).unwrap_or_default()
}

/// The end of each rate limit that is reached, by the name of its budget.
pub(super) type Holds = Arc<Mutex<HashMap<String, Instant>>>;

#[derive(Clone)]
pub(super) struct Api {
    pub(super) service: Service,
    pub(super) url: Url,
    http: reqwest::Client,
    holds: Holds,
    /// With these, each read is conditional.
    known: Option<Arc<KnownAnswers>>,
    /// With this, a request whose token is rejected is repeated once.
    renewal: Option<Renewal>,
}

impl Api {
    pub(super) fn new(service: Service, url: &str) -> Result<Api, Error> {
        Self::sharing(service, url, http::client()?, Holds::default())
    }

    pub(super) fn sharing(
        service: Service,
        url: &str,
        http: reqwest::Client,
        holds: Holds,
    ) -> Result<Api, Error> {
        let is_plain = |url: &Url| {
            let has_user = !url.username().is_empty() || url.password().is_some();
            matches!(url.scheme(), "http" | "https") && !has_user && url.query().or(url.fragment()).is_none()
        };
        let wrong = "--api-url must begin with https:// or http://, and have no user, password or query";
        let url = Url::parse(url).ok().filter(is_plain).ok_or_else(|| Error::Usage(wrong.to_owned()))?;
        Ok(Api { service, url, http, holds, known: None, renewal: None })
    }

    pub(super) fn reusing(self, known: Arc<KnownAnswers>) -> Api {
        Api { known: Some(known), ..self }
    }

    pub(super) fn renewing(self, renewal: Option<Renewal>) -> Api {
        Api { renewal, ..self }
    }

    /// Each segment is escaped, including its slashes.
    pub(super) fn url_of<'s>(&self, segments: impl IntoIterator<Item = &'s str>) -> Url {
        let mut url = self.url.clone();
        url.path_segments_mut().expect("an HTTP URL has a path").pop_if_empty().extend(segments);
        url
    }

    pub(super) fn request(&self, method: Method, url: Url, token: &str) -> RequestBuilder {
        let request = self.http.request(method, url).bearer_auth(token);
        match self.service {
            Service::GitHub => request
                .header("accept", "application/vnd.github+json")
                .header("x-github-api-version", "2022-11-28"),
            Service::Gitea | Service::GitLab => request,
        }
    }

    /// Sends a request, unless the rate limit that it counts against is reached. `budget` names that limit.
    pub(super) async fn send(&self, budget: &str, request: RequestBuilder) -> Result<Value, Failure> {
        let (status, headers, body) = self.download(budget, request, BODY_BYTES_MAX + 1).await?;
        if body.len() > BODY_BYTES_MAX {
            return Err(Failure::Refused("the response is larger than 16 MiB".to_owned()));
        }
        if status == StatusCode::NO_CONTENT { Ok(Value::Null) } else { interpret(status, &headers, &body) }
    }

    /// Like [`Api::send`], but returns the first `bytes_max` bytes of any body.
    pub(super) async fn download(
        &self,
        budget: &str,
        request: RequestBuilder,
        bytes_max: usize,
    ) -> Result<Download, Failure> {
        let second = self.renewal.as_ref().and_then(|renewal| Some((renewal, request.try_clone()?)));
        match (self.download_once(budget, request, bytes_max).await, second) {
            (Err(Failure::Denied { status: StatusCode::UNAUTHORIZED, .. }), Some((renewal, request))) => {
                let plain = Api { known: None, renewal: None, ..self.clone() };
                let request = Box::pin(renewal.renew(&plain, request)).await?;
                Box::pin(self.download_once(budget, request, bytes_max)).await
            }
            (answer, _) => answer,
        }
    }

    async fn download_once(
        &self,
        budget: &str,
        request: RequestBuilder,
        bytes_max: usize,
    ) -> Result<Download, Failure> {
        if let Some(remaining) = self.remaining_hold(budget) {
            return Err(Failure::Limited(remaining));
        }
        let outage = |error| Failure::Outage(http::describe(error));
        let mut request = request.build().map_err(outage)?;
        let condition = match &self.known {
            Some(known) => known.add_condition(&format!("{budget} {bytes_max}"), &mut request),
            None => None,
        };
        let authorization = request.headers().get("authorization").cloned();
        let response = self.follow(request).await.map_err(outage)?;
        let (status, headers) = (response.status(), response.headers().clone());
        let body = http::body(response, bytes_max).await.map_err(outage)?;
        let is_unchanged = condition.as_ref().is_some_and(|condition| condition.is_unchanged(status));
        let answer = if status.is_success() || is_unchanged {
            Ok(())
        } else {
            interpret(status, &headers, &http::without_token(&body, authorization.as_ref())).map(drop)
        };
        let hold = match &answer {
            Err(Failure::Limited(pause)) => Some(*pause),
            _ => time_to_reset(&headers, 0),
        };
        if let Some(hold) = hold {
            self.holds.lock().insert(budget.to_owned(), Instant::now() + hold);
        }
        if let Some(hold) = time_to_reset(&headers, RESERVED_PERCENT) {
            self.holds.lock().insert(polls_of(budget), Instant::now() + hold);
        }
        answer.map(|()| match condition {
            Some(condition) => condition.settle((status, headers, body)),
            None => (status, headers, body),
        })
    }

    /// Repeats a request at the new address of a renamed repository. Unlike a browser, it keeps the method.
    async fn follow(&self, mut request: Request) -> reqwest::Result<Response> {
        for _ in 0..REDIRECTS_MAX {
            let Some(copy) = request.try_clone() else { break };
            let response = self.http.execute(copy).await?;
            let Some(url) = self.new_address(&response) else { return Ok(response) };
            *request.url_mut() = url;
        }
        self.http.execute(request).await
    }

    /// The request has a token, so it must stay below the address of the API.
    fn new_address(&self, response: &Response) -> Option<Url> {
        let url = response.url().join(response.headers().get("location")?.to_str().ok()?).ok()?;
        let base = format!("{}/", self.url.as_str().trim_end_matches('/'));
        (matches!(response.status().as_u16(), 301 | 307 | 308) && url.as_str().starts_with(&base))
            .then_some(url)
    }

    pub(super) fn may_poll(&self, budget: &str) -> bool {
        self.remaining_hold(&polls_of(budget)).is_none()
    }

    fn remaining_hold(&self, budget: &str) -> Option<Duration> {
        let (mut holds, now) = (self.holds.lock(), Instant::now());
        holds.retain(|_, until| *until > now);
        holds.get(budget).map(|until| *until - now)
    }
}

fn polls_of(budget: &str) -> String {
    format!("polls of {budget}")
}

/// Reads a token from the variable `name` or from its file. `missing` says how to get one.
pub(super) fn token(name: &str, missing: &str) -> Result<Credential, Error> {
    let token = Credential::from_env(name)?;
    let token = token.ok_or_else(|| Error::Usage(format!("{name} is not set: {missing}")))?;
    if !is_token(token.expose()) {
        return Err(Error::Usage(format!("{name} has characters that no token has: copy the token again")));
    }
    Ok(token)
}

pub(super) fn is_token(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_graphic())
}

/// A file that is being replaced can be unreadable for a moment, so that counts as an outage.
pub(super) fn reread(credential: &Credential) -> Result<Credential, Failure> {
    credential.reread().map_err(|error| Failure::Outage(error.to_string()))
}

fn interpret(status: StatusCode, headers: &HeaderMap, body: &[u8]) -> Result<Value, Failure> {
    let body = json_text::parse(body);
    if status.is_success() {
        // A sign-in page of a proxy must not count as a delivered status.
        let message = "the response is not JSON".to_owned();
        return body.map_err(|_| Failure::Denied { status, message });
    }
    let message = message(&body.unwrap_or_default());
    let pause = http::retry_after(headers).map(|pause| pause.clamp(HOLD_MIN, HOLD_MAX));
    let pause = pause.or_else(|| time_to_reset(headers, 0));
    let is_limit = pause.is_some() || message.to_lowercase().contains("rate limit");
    Err(match status.as_u16() {
        429 => Failure::Limited(pause.unwrap_or(HOLD_DEFAULT)),
        403 if is_limit => Failure::Limited(pause.unwrap_or(HOLD_DEFAULT)),
        400 | 422 => Failure::Refused(message),
        408 | 409 | 500.. => Failure::Outage(format!("{status}: {message}")),
        _ => Failure::Denied { status, message },
    })
}

fn message(body: &Value) -> String {
    let parts = ["message", "error", "error_description", "errors"].iter().filter_map(|name| body.get(name));
    let parts: Vec<_> =
        parts.map(|part| part.as_str().map_or_else(|| part.to_string(), str::to_owned)).collect();
    if parts.is_empty() {
        "no reason given".to_owned()
    } else {
        one_line(&parts.join(": "), MESSAGE_LENGTH_MAX)
    }
}

/// Returns the time until the rate limit is renewed, if at most `percent` of it are left. GitHub's headers begin
/// with `x-`.
fn time_to_reset(headers: &HeaderMap, percent: u64) -> Option<Duration> {
    let number = |name: &str| -> Option<u64> {
        headers.get(format!("x-{name}")).or(headers.get(name))?.to_str().ok()?.parse().ok()
    };
    let remaining = number("ratelimit-remaining")?;
    // GitLab converts the limit to one minute, but its two counts cover the whole period.
    let limit = number("ratelimit-observed")
        .map(|used| used.saturating_add(remaining))
        .max(number("ratelimit-limit"));
    if remaining > limit.unwrap_or(0) / 100 * percent {
        return None;
    }
    let now = http::server_time(headers).duration_since(UNIX_EPOCH).ok()?;
    Some(Duration::from_secs(number("ratelimit-reset")?).saturating_sub(now).clamp(HOLD_MIN, HOLD_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_tells_whether_and_when_to_try_again() {
        let limited = |seconds| Failure::Limited(Duration::from_secs(seconds));
        let denied = |status, message: &str| Failure::Denied { status, message: message.to_owned() };
        let table = [
            (403, "x-ratelimit-remaining=0 x-ratelimit-reset=130", "", limited(30)),
            (429, "ratelimit-remaining=0 ratelimit-reset=90", "", limited(1)),
            (403, "retry-after=7 x-ratelimit-remaining=9", "", limited(7)),
            (429, "retry-after=18446744073709551615", "", limited(3600)),
            (403, "", r#"{"message": "You have exceeded a secondary rate limit"}"#, limited(60)),
            (429, "", "Retry later", limited(60)),
            (
                403,
                "x-ratelimit-remaining=9 x-ratelimit-reset=130",
                r#"{"message": "No"}"#,
                denied(StatusCode::FORBIDDEN, "No"),
            ),
            (200, "", "<html>", denied(StatusCode::OK, "the response is not JSON")),
            (
                200,
                "",
                r#"{"$serde_json::private::RawValue": "1"}"#,
                denied(StatusCode::OK, "the response is not JSON"),
            ),
            (400, "", r#"{"message": {"ref": 1}}"#, Failure::Refused(r#"{"ref":1}"#.to_owned())),
            (409, "", "", Failure::Outage("409 Conflict: no reason given".to_owned())),
        ];
        for (status, fields, body, expected) in table {
            let mut headers = HeaderMap::new();
            headers.insert("date", "Thu, 01 Jan 1970 00:01:40 GMT".parse().unwrap());
            for (name, value) in fields.split(' ').filter_map(|field| field.split_once('=')) {
                headers.insert(name, value.parse().unwrap());
            }
            let answer = interpret(StatusCode::from_u16(status).unwrap(), &headers, body.as_bytes());
            assert_eq!(answer, Err(expected), "{status} {fields}");
        }
    }
}
