//! Opens bursts of connections beyond a node's limit, and sends requests with too many headers. Also writes
//! values to keep the watch streams busy.

use std::{sync::Arc, time::Duration};

use anyhow::Result;
use futures::future::join_all;
use serde_json::json;
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};

use super::{
    harness::{Harness, address, answer},
    holders::{BIG, SMALL_KEYS},
    sockets::{self, connect},
};

/// The number of connections in a burst. It exceeds the node's remaining capacity.
const BURST: usize = 90;
const BETWEEN_BURSTS: Duration = Duration::from_secs(10);
const PEER: u8 = 13;
const KEYS: usize = 32;
/// A size just below the maximum size of a request body.
const VALUE: usize = 1_040_000;
const BETWEEN_BIG: Duration = Duration::from_secs(15);
const BETWEEN_SMALL: Duration = Duration::from_millis(500);

/// The limits that this module exceeds, with the expected answers.
pub const EXPECTED: [(&str, &str); 2] = [("connections in all", "503 OVERLOADED"), ("headers", "431")];

/// Repeatedly opens a burst of connections. Each burst goes to the next node.
pub async fn connections(harness: Arc<Harness>) {
    for node in 0..usize::MAX {
        sleep(BETWEEN_BURSTS).await;
        let url = harness.url(node);
        let opened: Vec<Result<_>> = join_all((0..BURST).map(|_| connect(url, address(PEER), 4 << 10))).await;
        let answers = opened.into_iter().filter_map(Result::ok).map(|mut stream| async move {
            // The node answers only the connections that it rejects. An accepted connection stays silent, so
            // close it after a short timeout.
            timeout(Duration::from_millis(500), sockets::answer(&mut stream)).await.ok()?.ok()
        });
        join_all(answers)
            .await
            .into_iter()
            .flatten()
            .for_each(|status| harness.tally.count(EXPECTED[0].0, status));
    }
}

/// Sends requests with more headers than a node accepts.
pub async fn headers(harness: Arc<Harness>) {
    for turn in 0..usize::MAX {
        sleep(Duration::from_secs(2)).await;
        let mut request = harness.request(reqwest::Method::GET, turn, "/cluster");
        for number in 0..80 {
            request = request.header(format!("x-{number}"), "y");
        }
        harness.tally.count(EXPECTED[1].0, answer(request).await.0);
    }
}

/// Writes values of nearly the maximum size.
pub async fn big_writes(harness: Arc<Harness>) {
    let body = json!({"value": "v".repeat(VALUE)});
    let mut ticks = interval(BETWEEN_BIG);
    for turn in 0..usize::MAX {
        ticks.tick().await;
        let path = format!("/state/keys/{BIG}.{}", turn % KEYS);
        write(&harness, "great values", turn, &path, &body).await;
    }
}

/// Writes small values to produce events for the clients that read their watch streams at full speed.
pub async fn small_writes(harness: Arc<Harness>) {
    let mut ticks = interval(BETWEEN_SMALL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    for turn in 0..usize::MAX {
        ticks.tick().await;
        let path = format!("/state/keys/{SMALL_KEYS}.{}", turn % KEYS);
        write(&harness, "small values", turn, &path, &json!({"value": turn})).await;
    }
}

async fn write(harness: &Harness, what: &'static str, turn: usize, path: &str, body: &serde_json::Value) {
    let (status, _) = answer(harness.request(reqwest::Method::PUT, turn, path).json(body)).await;
    if !status.starts_with('2') {
        harness.tally.count(what, status);
    }
}
