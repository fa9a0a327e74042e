//! Exports the complete log and the final state hash of each node.

use std::{collections::BTreeMap, io::Write as _};

use anyhow::{Context, Result, ensure};
use orc_check::log::StateHash;
use orc_client::Client;
use reqwest::Method;
use serde::Deserialize;
use serde_json::value::RawValue;
use tokio::time::{Duration, Instant, sleep, timeout};

use super::{harness::Harness, http::HttpClient};

const EQUAL_WITHIN: Duration = Duration::from_secs(30);
const PAGE_WITHIN: Duration = Duration::from_secs(10);
const EXPORTED_WITHIN: Duration = Duration::from_secs(300);

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Page {
    items: Vec<Box<RawValue>>,
    last_seq: u64,
}

#[derive(Deserialize)]
struct Numbered {
    seq: u64,
}

/// Waits until all nodes report their state hash at the same rev, and writes the hashes to a file.
pub async fn hashes(harness: &Harness, client: &Client, nodes: usize, file: &str) -> Result<()> {
    let hashes = equal_hashes(harness, client, nodes).await?;
    Ok(serde_json::to_writer(harness.file(file)?, &hashes)?)
}

/// Exports the logs of the nodes at the given addresses.
pub async fn logs(harness: &Harness, urls: &[String]) -> Result<()> {
    for url in urls {
        let node = Harness::node(harness.place(url)?);
        let mut file = harness.file(&format!("events-{node}.jsonl"))?;
        let exported = timeout(EXPORTED_WITHIN, log(url, &mut file)).await;
        exported.map_err(anyhow::Error::from).flatten().with_context(|| format!("the log of {node}"))?;
    }
    Ok(())
}

pub async fn log(url: &str, to: &mut impl std::io::Write) -> Result<()> {
    let http = HttpClient::new()?;
    let mut since = 0;
    loop {
        let path = format!("/events?since={since}&limit=500&consistency=stale");
        let asked = http.request(Method::GET, url, &path).timeout(PAGE_WITHIN);
        let page: Page = asked.send().await?.error_for_status()?.json().await?;
        let mut text = Vec::new();
        for event in &page.items {
            since = serde_json::from_str::<Numbered>(event.get())?.seq;
            writeln!(text, "{}", event.get())?;
        }
        to.write_all(&text)?;
        if since >= page.last_seq {
            return Ok(());
        }
        ensure!(!page.items.is_empty(), "the log ends at {since}, not at {}", page.last_seq);
    }
}

async fn equal_hashes(
    harness: &Harness,
    client: &Client,
    nodes: usize,
) -> Result<BTreeMap<String, StateHash>> {
    let deadline = Instant::now() + EQUAL_WITHIN;
    loop {
        if let Ok(status) = client.cluster().status().await {
            let reported = status.nodes.into_iter().filter_map(|node| {
                let place = harness.place(&format!("http://{}", node.http_addr)).ok()?;
                Some((Harness::node(place), StateHash { rev: node.applied?, hash: node.state_hash? }))
            });
            let hashes: BTreeMap<String, StateHash> = reported.collect();
            let same_rev = hashes.values().all(|one| hashes.values().all(|other| other.rev == one.rev));
            if hashes.len() == nodes && same_rev {
                return Ok(hashes);
            }
            ensure!(Instant::now() < deadline, "not all nodes are at the same rev: {hashes:#?}");
        }
        ensure!(Instant::now() < deadline, "the cluster does not answer");
        sleep(Duration::from_millis(100)).await;
    }
}
