//! Clients that send reads, writes, compare-and-sets and deletions for a few state keys. Each value is
//! written only once. Some clients always use the same node, while others use all nodes.

use std::sync::Arc;

use anyhow::{Result, ensure};
use fastrand::Rng;
use orc_check::history::{Answer, Call, Outcome};
use reqwest::{
    Method,
    header::{IF_MATCH, IF_NONE_MATCH},
};
use serde_json::{Value, json};
use tokio::time::{Duration, Instant, sleep};

use super::{
    harness::Harness,
    http::{HttpClient, outcome},
    watchers::LAST_KEY,
};

/// The number of keys in use at a time.
pub const KEYS: u64 = 10;
/// Half of the keys are replaced at this interval, because the linearizability check can handle only a few
/// thousand operations per key.
const KEY_ROTATION: Duration = Duration::from_secs(20);
const PAUSE: Duration = Duration::from_millis(10);
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// The time limit for an answer after the faults and the load have ended.
const ANSWERS_WITHIN: Duration = Duration::from_secs(30);

pub struct Client {
    harness: Arc<Harness>,
    name: String,
    /// The index of the client's only node, or `None` if the client uses all nodes.
    home: Option<usize>,
    http: HttpClient,
    rng: Rng,
    op: u64,
}

impl Client {
    pub fn new(harness: Arc<Harness>, name: String, home: Option<usize>, rng: Rng) -> Result<Self> {
        Ok(Client { harness, name, home, http: HttpClient::new()?, rng, op: 0 })
    }

    /// Makes one call after another until the load ends.
    pub async fn work(mut self) -> Result<()> {
        while self.harness.should_continue().await {
            let place = self.home.unwrap_or_else(|| self.rng.usize(..self.harness.urls.len()));
            let call = self.any_call();
            let done = self.ask(place, call).await?;
            sleep(if matches!(done, Outcome::Ok(_)) { PAUSE } else { RETRY_DELAY }).await;
        }
        Ok(())
    }

    /// Writes `LAST_KEY` to signal the end to the watchers, and then reads that key from every node in
    /// `urls`. Each node must eventually answer.
    pub async fn visit_all(mut self, urls: &[String]) -> Result<()> {
        for url in urls {
            let place = self.harness.place(url)?;
            let last = Call::Write { key: LAST_KEY.to_owned(), value: json!(format!("last-{place}")) };
            if matches!(self.ask(place, last).await?, Outcome::Ok(_)) {
                break;
            }
        }
        for url in urls {
            let (place, deadline) = (self.harness.place(url)?, Instant::now() + ANSWERS_WITHIN);
            while !matches!(self.ask(place, Call::Read { key: LAST_KEY.to_owned() }).await?, Outcome::Ok(_)) {
                ensure!(Instant::now() < deadline, "{url} does not answer after everything has ended");
                sleep(RETRY_DELAY).await;
            }
        }
        Ok(())
    }

    fn any_call(&mut self) -> Call {
        let key = key(&self.harness, self.rng.u64(..KEYS));
        let value = json!(format!("{}-{}", self.name, self.op));
        match self.rng.u32(..100) {
            0..40 => Call::Read { key },
            40..75 => Call::Write { key, value },
            75..95 => Call::CompareAndSet { key, version: self.rng.u64(..4), value },
            _ => Call::Delete { key },
        }
    }

    async fn ask(&mut self, place: usize, mut call: Call) -> Result<Outcome> {
        if let Call::CompareAndSet { key, version, .. } = &mut call
            && *version > 0
            && let Some(current) = self.version(place, key).await
        {
            *version = current;
        }
        let path = format!("/state/keys/{}", call.key().unwrap_or_default());
        let url = &self.harness.urls[place];
        let request = |method| self.http.request(method, url, &path);
        let request = match &call {
            Call::Delete { .. } => request(Method::DELETE),
            Call::Write { value, .. } => request(Method::PUT).json(&json!({"value": value})),
            Call::CompareAndSet { value, version: 0, .. } => {
                request(Method::PUT).header(IF_NONE_MATCH, "*").json(&json!({"value": value}))
            }
            Call::CompareAndSet { value, version, .. } => {
                let tag = format!("\"{version}\"");
                request(Method::PUT).header(IF_MATCH, tag).json(&json!({"value": value}))
            }
            _ => request(Method::GET),
        };
        let reads = call.is_read();
        let request = request.header("idempotency-key", format!("{}-{}", self.name, self.op));
        let answer = move |answer: Answer, body: &Value| {
            let value = body.get("value").filter(|_| reads).cloned();
            Answer { version: body["version"].as_u64(), value, ..answer }
        };
        self.op += 1;
        self.harness
            .recorded(&self.name, self.op, &Harness::node(place), call, outcome(request, reads, answer))
            .await
    }

    /// Reads the version of a key to prepare a compare-and-set. This read is not recorded.
    async fn version(&self, place: usize, key: &str) -> Option<u64> {
        let path = format!("/state/keys/{key}?consistency=stale");
        let request = self.http.request(Method::GET, &self.harness.urls[place], &path);
        let version = |answer, body: &Value| Answer { version: body["version"].as_u64(), ..answer };
        match outcome(request, true, version).await {
            Outcome::Ok(answer) => answer.version,
            Outcome::Rejected { .. } | Outcome::Unknown => None,
        }
    }
}

/// The name of a key that is currently in use.
pub fn key(harness: &Harness, number: u64) -> String {
    let turn = harness.now() / KEY_ROTATION.as_nanos() as u64;
    format!("hot.k{}", turn * KEYS / 2 + number)
}
