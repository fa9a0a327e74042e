//! The requests to a provider, with their limits. A caller without a credential may read their errors.

use std::{net::IpAddr, time::Duration};

use orc_client::wire::write_query;
use orc_internal::{commit_status::one_line, git_host::HostError, json_text};
use reqwest::{Client, RequestBuilder, Url};
use serde_json::Value;

use crate::http;

const TIMEOUT: Duration = Duration::from_secs(10);
/// GitHub describes each of a page's 100 repositories in several kilobytes.
const BODY_MIB_MAX: usize = 2;
pub(super) const QUOTE_LENGTH_MAX: usize = 200;

pub(super) struct Reply {
    pub is_success: bool,
    /// `null` if the body is not JSON.
    pub body: Value,
    /// The address, the status and the provider's own words, for an error.
    pub summary: String,
}

/// TLS is the only proof that an answer comes from the provider.
pub(super) fn safe_url(text: &str) -> Result<Url, HostError> {
    let is_safe = |url: &Url| {
        let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
        let is_loopback = host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        (url.scheme() == "https" || (url.scheme() == "http" && is_loopback))
            && url.username().is_empty()
            && url.password().or(url.fragment()).is_none()
    };
    let rule = "each address of a provider must begin with https://, except on loopback, and have no user or fragment";
    Url::parse(text).ok().filter(is_safe).ok_or_else(|| HostError::Invalid(rule.to_owned()))
}

pub(super) async fn get(client: &Client, url: &Url, token: Option<&str>) -> Result<Value, HostError> {
    let request = token.into_iter().fold(client.get(url.clone()), RequestBuilder::bearer_auth);
    let Reply { is_success, body, summary } = send(request, url, token.unwrap_or_default()).await?;
    match (is_success, body) {
        (true, Value::Null) => Err(HostError::Invalid(format!("{summary}, but sent no JSON"))),
        (true, body) => Ok(body),
        (false, _) => Err(HostError::Invalid(summary)),
    }
}

/// Returns every answer but an outage. The summary hides `secret`.
pub(super) async fn send(request: RequestBuilder, url: &Url, secret: &str) -> Result<Reply, HostError> {
    let place = format!("{}{}", url.origin().ascii_serialization(), one_line(url.path(), QUOTE_LENGTH_MAX));
    let down = |message| HostError::Unavailable { message, retry_after: None };
    let failed = |error| down(format!("{place} is unavailable ({})", http::describe(error)));
    let (client, request) = request.header("accept", "application/json").timeout(TIMEOUT).build_split();
    let request = request.map_err(failed)?;
    let authorization = request.headers().get("authorization").cloned();
    let response = client.execute(request).await.map_err(failed)?;
    let status = response.status();
    let bytes = http::body(response, (BODY_MIB_MAX << 20) + 1).await.map_err(failed)?;
    if bytes.len() > BODY_MIB_MAX << 20 {
        return Err(HostError::Invalid(format!("the answer of {place} is larger than {BODY_MIB_MAX} MiB")));
    }
    let body = json_text::parse(bytes).unwrap_or_default();
    let mut summary = format!("{place} answered {}", status.as_u16());
    for words in ["error", "error_description", "message"].into_iter().filter_map(|name| body[name].as_str())
    {
        let mut words =
            String::from_utf8_lossy(&http::without_token(words.as_bytes(), authorization.as_ref()))
                .into_owned();
        if !secret.is_empty() {
            let in_form = write_query(&[("", secret)]);
            words = words.replace(secret, "***").replace(in_form.trim_start_matches("?="), "***");
        }
        summary = format!("{summary}: {}", one_line(&words, QUOTE_LENGTH_MAX));
    }
    if status.is_server_error() {
        Err(down(summary))
    } else {
        Ok(Reply { is_success: status.is_success(), body, summary })
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_provider_needs_tls_except_on_loopback() {
        for safe in ["https://id.test/a", "http://localhost:1", "http://127.0.0.1", "http://[::1]:1"] {
            assert!(super::safe_url(safe).is_ok(), "{safe}");
        }
        for other in
            ["http://id.test", "http://localhost.test", "https://a:b@id.test", "javascript:1", "id.test"]
        {
            assert!(super::safe_url(other).is_err(), "{other}");
        }
    }
}
