//! Clients that retry each call until it succeeds or times out. Each retry goes to the next node and carries
//! the same `Idempotency-Key`.

use std::sync::Arc;

use anyhow::Result;
use fastrand::Rng;
use orc_check::history::{Answer, Call, Outcome, Started};
use reqwest::{Method, RequestBuilder};
use serde_json::{Value, json};
use tokio::time::{Duration, Instant, sleep};

use super::{
    harness::Harness,
    http::{HttpClient, outcome},
    registers::{KEYS, key},
};
use crate::load::three_echo_steps;

const PAUSE: Duration = Duration::from_millis(20);
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// A call counts as failed if it has not succeeded within this time.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Statistics of the retried calls.
#[derive(Clone, Copy, Debug, Default)]
pub struct Calls {
    pub made: u64,
    pub failed: u64,
    /// The longest time from the first attempt to the answer.
    pub slowest: Duration,
}

impl Calls {
    /// Adds the results of another client.
    pub fn add(&mut self, other: Calls) {
        self.made += other.made;
        self.failed += other.failed;
        self.slowest = self.slowest.max(other.slowest);
    }
}

pub struct Client {
    harness: Arc<Harness>,
    name: String,
    http: HttpClient,
    rng: Rng,
    calls: Calls,
}

impl Client {
    pub fn new(harness: Arc<Harness>, name: String, rng: Rng) -> Result<Self> {
        Ok(Client { harness, name, http: HttpClient::new()?, rng, calls: Calls::default() })
    }

    /// Keeps writing keys and starting runs until the load ends.
    pub async fn work(mut self) -> Result<Calls> {
        while self.harness.should_continue().await {
            self.calls.made += 1;
            let own = format!("{}-{}", self.name, self.calls.made);
            let call = match self.rng.u32(..10) {
                0 => Call::Start { what: Started::Run, idempotency_key: own.clone() },
                _ => Call::Write { key: key(&self.harness, self.rng.u64(..KEYS)), value: json!(own) },
            };
            self.finish(&own, call).await?;
            sleep(PAUSE).await;
        }
        Ok(self.calls)
    }

    /// Makes one call, with all of its attempts recorded as a single operation.
    async fn finish(&mut self, own: &str, call: Call) -> Result<()> {
        let began = Instant::now();
        let first = self.rng.usize(..self.harness.urls.len());
        let node = Harness::node(first);
        let attempts = self.until_done(own, &call, first, began + TIMEOUT);
        let outcome =
            self.harness.recorded(&self.name, self.calls.made, &node, call.clone(), attempts).await?;
        if !matches!(outcome, Outcome::Ok(_)) {
            self.calls.failed += 1;
            eprintln!("{own} failed after {:?}: {outcome:?}", began.elapsed());
        }
        self.calls.slowest = self.calls.slowest.max(began.elapsed());
        Ok(())
    }

    async fn until_done(&self, own: &str, call: &Call, first: usize, deadline: Instant) -> Outcome {
        let mut place = first;
        loop {
            let request = self.request(own, call, place);
            let answered = outcome(request, false, |answer: Answer, body: &Value| Answer {
                version: body["version"].as_u64(),
                id: body["runId"].as_str().map(str::to_owned),
                ..answer
            });
            let answered = answered.await;
            if matches!(answered, Outcome::Ok(_)) || Instant::now() > deadline {
                // Record a failure as an unknown outcome: an earlier attempt may have taken effect, even if
                // the last one was rejected.
                let is_ok = matches!(answered, Outcome::Ok(_));
                return if is_ok { answered } else { Outcome::Unknown };
            }
            place = (place + 1) % self.harness.urls.len();
            sleep(RETRY_DELAY).await;
        }
    }

    fn request(&self, own: &str, call: &Call, place: usize) -> RequestBuilder {
        let url = &self.harness.urls[place];
        let request = match call.key() {
            Some(key) => {
                let request = self.http.request(Method::PUT, url, &format!("/state/keys/{key}"));
                request.json(&json!({"value": call.written()}))
            }
            None => {
                let request = self.http.request(Method::POST, url, "/runs");
                request.json(&json!({"definition": three_echo_steps(), "labels": {"key": own}}))
            }
        };
        request.header("idempotency-key", own)
    }
}
