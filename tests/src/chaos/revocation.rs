//! Revokes tokens while they are in use. One part measures how soon all nodes refuse a revoked token. The
//! other part races writes against revocations, and the checker then looks for events by revoked tokens.

use std::sync::Arc;

use anyhow::{Result, bail, ensure};
use fastrand::Rng;
use futures::future::{join_all, try_join_all};
use reqwest::{Method, StatusCode};
use serde::Deserialize;
use serde_json::json;
use tokio::time::{Duration, Instant, sleep, timeout};

use super::{harness::Harness, http::HttpClient, injector::Injector};
use crate::login;

const REVOCATIONS: usize = 200;
/// A node that accepts a revoked token for longer than this fails the test.
const REFUSED_WITHIN: Duration = Duration::from_secs(2);
/// A stale read does not contact the leader, so it shows when the node itself learns of a revocation.
const PROBE: &str = "/workflows?consistency=stale";

#[derive(Deserialize)]
struct Token {
    id: String,
    token: String,
}

impl Injector<'_> {
    /// Prints the times from sending a revocation until the last node refuses the token, and until the last
    /// node has ended the token's event stream.
    pub(super) async fn revoke_tokens(&mut self) -> Result<()> {
        let (http, urls) = (HttpClient::new()?, self.cluster.urls());
        let (mut calls, mut streams) = (Vec::new(), Vec::new());
        for url in urls.iter().cycle().take(REVOCATIONS) {
            let (call, stream) = measure(&http, &urls, url).await?;
            calls.push(call);
            streams.push(stream);
        }
        for (what, mut times) in [("calls refused", calls), ("streams ended", streams)] {
            times.sort();
            let [p50, p99] = [50, 99].map(|percent| times[REVOCATIONS * percent / 100 - 1]);
            println!(
                "{:<24} {what} by all nodes: p50 {p50:.1?}, p99 {p99:.1?} of {REVOCATIONS}",
                "revoke-token"
            );
        }
        Ok(())
    }
}

async fn measure(http: &HttpClient, urls: &[String], through: &str) -> Result<(Duration, Duration)> {
    let token = create(http, through).await?;
    let mut streams = Vec::new();
    for url in urls {
        let stream = http.request_as(&token.token, Method::GET, url, "/state/watch?pattern=quiet");
        streams.push(stream.send().await?.error_for_status()?);
        ensure!(is_accepted(http, url, &token).await?, "{url} refuses a valid token");
    }
    let began = Instant::now();
    let refused = async {
        try_join_all(urls.iter().map(|url| until_refused(http, url, &token))).await?;
        Ok(began.elapsed())
    };
    let ended = async {
        join_all(streams.into_iter().map(reqwest::Response::bytes)).await;
        Ok(began.elapsed())
    };
    let all = async { tokio::try_join!(revoke(http, through, &token), refused, ended) };
    let Ok(times) = timeout(REFUSED_WITHIN, all).await else {
        bail!("a revoked token still works after {REFUSED_WITHIN:?}");
    };
    times.map(|((), call, stream)| (call, stream))
}

async fn until_refused(http: &HttpClient, url: &str, token: &Token) -> Result<()> {
    while is_accepted(http, url, token).await? {
        sleep(Duration::from_millis(1)).await;
    }
    Ok(())
}

async fn is_accepted(http: &HttpClient, url: &str, token: &Token) -> Result<bool> {
    let answer = http.request_as(&token.token, Method::GET, url, PROBE).send().await?;
    match (answer.status(), answer.text().await?) {
        (StatusCode::OK, _) => Ok(true),
        (StatusCode::UNAUTHORIZED, _) => Ok(false),
        (status, text) => bail!("{url} answered {status}: {text}"),
    }
}

/// Until the load ends, writes through all nodes with a token that is being revoked.
pub async fn race(harness: Arc<Harness>, mut rng: Rng) -> Result<()> {
    let http = HttpClient::new()?;
    while harness.should_continue().await {
        sleep(Duration::from_millis(100)).await;
        let url = &harness.urls[rng.usize(..harness.urls.len())];
        if login::current().is_none() {
            continue;
        }
        // Any call may fail during a fault. The checker judges the events, not the answers.
        let Ok(token) = create(&http, url).await else { continue };
        let writes = harness.urls.iter().map(async |url| {
            for _ in 0..3 {
                let request = http.request_as(&token.token, Method::POST, url, "/events");
                let _ = request.json(&json!({"type": "chaos.revocation"})).send().await;
            }
        });
        let _ = tokio::join!(join_all(writes), revoke(&http, url, &token));
    }
    Ok(())
}

async fn create(http: &HttpClient, url: &str) -> Result<Token> {
    let body = json!({"name": "short-lived", "roles": ["developer"]});
    let answer = http.request(Method::POST, url, "/access/tokens").json(&body).send().await?;
    Ok(answer.error_for_status()?.json().await?)
}

async fn revoke(http: &HttpClient, url: &str, token: &Token) -> Result<()> {
    let request = http.request(Method::DELETE, url, &format!("/access/tokens/{}", token.id));
    request.send().await?.error_for_status()?.bytes().await?;
    Ok(())
}
