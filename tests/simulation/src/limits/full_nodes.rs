//! Keeps all nodes full of caches. All other files together fit on one node, so no upload may lack space.

use std::{fs, time::Duration};

use anyhow::{Context, Result, ensure};
use hyper::{Method, StatusCode};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::Attempt;
use crate::{
    artifacts::random_text,
    harness::{Harness, Phase},
    http::ApiRequest,
    nodes, power,
};

pub const NODE_BYTES: u64 = 2 << 20;
/// The checksums of blocks do not count towards the limit.
const CHECKSUM_BYTES_MAX: u64 = 4096;
/// The lengths of files before compression, which saves a quarter. A large file has two blocks.
const SMALL: usize = 100_000;
const MEDIUM: usize = 200_000;
const LARGE: usize = 600_000;
/// The two copies of this many medium caches take more than the space of a node.
const CACHES_PER_NODE: u64 = 8;
const UPLOADS_PER_ROUND: u64 = 12;
const CLEANED_WITHIN: Duration = Duration::from_millis(1_500);
/// Longer than a node waits for a leader.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(8);

/// Runs without faults. The two oldest caches must stay: one shares the blob of an artifact, and one is in use.
pub(super) async fn fill(attempt: &mut Attempt<'_>) -> Result<()> {
    const FAILED: &str = "an upload has failed without a fault";
    let (shared, used) = (content(0, SMALL), content(1, SMALL));
    store(attempt, "caches", "shared", &shared).await?.context(FAILED)?;
    let artifact = store_artifact(attempt, shared.clone()).await?.context(FAILED)?;
    store(attempt, "caches", "used", &used).await?.context(FAILED)?;
    for seed in 2..2 + CACHES_PER_NODE * attempt.harness.nodes as u64 {
        store(attempt, "caches", &seed.to_string(), &content(seed, MEDIUM)).await?.context(FAILED)?;
        ensure!(find(attempt, "used").await.is_some(), "a cache in use was evicted");
    }
    ensure!(restore(attempt, "shared").await == Some(shared), "a cache was evicted that frees no space");
    sleep(CLEANED_WITHIN).await;
    for node in attempt.harness.members() {
        let is_shared = copies(node)?.iter().all(|copy| copy.file_name() != artifact.as_str());
        ensure!(is_shared, "{artifact} does not share the blob of an equal cache");
    }
    Ok(())
}

/// A failed upload is repeated under its key, which releases the space that it has taken.
pub(super) async fn store_caches(attempt: &mut Attempt<'_>, round: u64) -> Result<()> {
    let mut seed = 1000 + round * UPLOADS_PER_ROUND;
    let earlier = attempt.rng.u64(seed - 2 * UPLOADS_PER_ROUND..seed);
    let restored = restore(attempt, &earlier.to_string()).await;
    ensure!(
        restored.is_none_or(|found| found == content(earlier, SMALL)),
        "P1: the cache {earlier} is damaged"
    );
    if round % 4 == 2 {
        store_artifact(attempt, content(earlier, SMALL)).await?;
    }
    let harness = attempt.harness;
    for _ in (0..UPLOADS_PER_ROUND).take_while(|_| harness.phase() == Phase::Faults) {
        sleep(Duration::from_millis(attempt.rng.u64(..800))).await;
        let stored = store(attempt, "caches", &seed.to_string(), &content(seed, SMALL)).await?;
        seed += u64::from(stored.is_some());
    }
    Ok(())
}

pub(super) async fn store_large_artifact(attempt: &mut Attempt<'_>) -> Result<bool> {
    Ok(store_artifact(attempt, content(0, LARGE)).await?.is_some())
}

fn content(seed: u64, length: usize) -> Value {
    Value::String(random_text(seed, length))
}

/// Each attempt has its own name, so no retry replaces an acknowledged artifact.
async fn store_artifact(attempt: &mut Attempt<'_>, content: Value) -> Result<Option<String>> {
    let name = format!("file-{}", attempt.fence);
    let id = store(attempt, "artifacts", &name, &content).await?;
    if let Some(id) = &id {
        attempt.harness.artifacts.note_final(id, attempt.run, content);
    }
    Ok(id)
}

/// Returns the id of the file, unless a fault has prevented an answer.
async fn store(attempt: &mut Attempt<'_>, kind: &str, name: &str, content: &Value) -> Result<Option<String>> {
    let path = format!("/tasks/{}/{kind}?name={name}&token={}", attempt.task, attempt.fence);
    let request = ApiRequest::new(Method::POST, &path).token(attempt.access_token).timeout(UPLOAD_TIMEOUT);
    let Some(reply) = attempt.harness.ask(request.json(content.clone()), &mut attempt.rng).await else {
        return Ok(None);
    };
    ensure!(
        reply.status != StatusCode::INSUFFICIENT_STORAGE,
        "{path} would fit after an eviction: {}",
        reply.body
    );
    check_disks(attempt.harness)?;
    Ok(reply.body["id"].as_str().filter(|_| reply.status.is_success()).map(str::to_owned))
}

async fn find(attempt: &mut Attempt<'_>, key: &str) -> Option<String> {
    let path = format!("/tasks/{}/caches/find", attempt.task);
    let request = ApiRequest::new(Method::POST, &path).token(attempt.access_token).json(json!({"key": key}));
    attempt.harness.ask(request, &mut attempt.rng).await?.body["id"].as_str().map(str::to_owned)
}

async fn restore(attempt: &mut Attempt<'_>, key: &str) -> Option<Value> {
    let path = format!("/artifacts/{}/content", find(attempt, key).await?);
    let request = ApiRequest::new(Method::GET, &path).token(attempt.access_token);
    let reply = attempt.harness.ask(request, &mut attempt.rng).await?;
    reply.status.is_success().then_some(reply.body)
}

/// Partial copies are left out, because they may have holes.
fn check_disks(harness: &Harness) -> Result<()> {
    for node in harness.members() {
        let mut bytes = 0;
        for copy in copies(node)?.iter().filter(|copy| copy.path().extension().is_none()) {
            bytes += copy.metadata()?.len();
        }
        ensure!(bytes <= NODE_BYTES + CHECKSUM_BYTES_MAX, "the copies of node-{node} take {bytes} bytes");
    }
    Ok(())
}

fn copies(node: u64) -> Result<Vec<fs::DirEntry>> {
    let folder = power::disk(&nodes::host(node))?.join("artifacts");
    Ok(fs::read_dir(folder).into_iter().flatten().flatten().collect())
}
