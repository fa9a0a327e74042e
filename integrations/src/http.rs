//! The HTTP client for the APIs of other systems, and the parts of a response that all of them share.

pub(crate) use orc_client::retry_after::{retry_after, server_time};
use orc_internal::outside::times;
use reqwest::{Response, header::HeaderValue};

use crate::Error;

/// A shorter text also occurs by chance.
const TOKEN_BYTES_MIN: usize = 8;

pub(crate) fn client() -> Result<reqwest::Client, Error> {
    build(builder())
}

pub(crate) fn builder() -> reqwest::ClientBuilder {
    with_limits(orc_client::tls::http_builder())
}

/// The client trusts neither the system's authorities nor those of `ORC_CA`.
pub(crate) fn builder_trusting_only(authorities: Vec<reqwest::Certificate>) -> reqwest::ClientBuilder {
    with_limits(reqwest::Client::builder().http1_only().tls_certs_only(authorities))
}

/// The client follows no redirect, because a redirect could carry a credential to another host.
fn with_limits(builder: reqwest::ClientBuilder) -> reqwest::ClientBuilder {
    builder
        .user_agent(concat!("orc/", env!("CARGO_PKG_VERSION")))
        .connect_timeout(times().connect)
        .timeout(times().answer)
        .redirect(reqwest::redirect::Policy::none())
}

pub(crate) fn build(builder: reqwest::ClientBuilder) -> Result<reqwest::Client, Error> {
    builder
        .build()
        .map_err(|error| Error::Usage(format!("no HTTP client can be created: {}", describe(error))))
}

/// Reads the first `bytes_max` bytes of a body, and drops the rest.
pub(crate) async fn body(mut response: Response, bytes_max: usize) -> reqwest::Result<Vec<u8>> {
    let mut body = Vec::new();
    while body.len() < bytes_max
        && let Some(chunk) = response.chunk().await?
    {
        body.extend_from_slice(&chunk);
    }
    body.truncate(bytes_max);
    Ok(body)
}

/// Hides the token of a request in its answer. A proxy may quote it in an error, which every viewer can read.
pub(crate) fn without_token(body: &[u8], authorization: Option<&HeaderValue>) -> Vec<u8> {
    let token = authorization.and_then(|value| value.to_str().ok()?.rsplit(' ').next());
    match token.filter(|token| token.len() >= TOKEN_BYTES_MIN) {
        Some(token) => String::from_utf8_lossy(body).replace(token, "***").into_bytes(),
        None => body.to_vec(),
    }
}

/// Returns the innermost cause of an error. The text never has the URL, which may hold a password.
pub(crate) fn describe(error: reqwest::Error) -> String {
    let error = error.without_url();
    let mut cause: &dyn std::error::Error = &error;
    while let Some(source) = cause.source() {
        cause = source;
    }
    cause.to_string()
}
