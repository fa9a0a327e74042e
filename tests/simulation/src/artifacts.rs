//! Uploads artifacts, and checks that a finished artifact stays readable until its run is deleted.
//! Many artifacts share their blob with each other, and with caches that are replaced and evicted meanwhile.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    rc::Rc,
    time::Duration,
};

use anyhow::{Result, ensure};
use fastrand::Rng;
use hyper::{Method, StatusCode};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use crate::{
    harness::{Harness, Phase},
    http::ApiRequest,
};

const CHECK_INTERVAL: Duration = Duration::from_millis(500);
const READABLE_WITHIN: Duration = Duration::from_secs(30);

#[derive(Default)]
pub struct Artifacts {
    /// The content of each acknowledged upload, by id. It is JSON, like every other body.
    contents: RefCell<BTreeMap<String, Value>>,
    /// The run of each artifact that a later step was given. Other uploads may be replaced by a retry.
    finished: RefCell<BTreeMap<String, String>>,
    /// A task that has found another chain than it had stored.
    broken_chain: RefCell<Option<String>>,
    /// Whether the seed must finish at least one artifact.
    pub are_expected: Cell<bool>,
}

impl Artifacts {
    /// Notes the artifact in the `files` of an assignment, if there is one.
    pub fn note_finished(&self, order: &Value) {
        let from = &order["setup"]["files"][0]["from"][0];
        if let (Some(id), Some(run)) = (from["id"].as_str(), order["runId"].as_str()) {
            self.finished.borrow_mut().insert(id.to_owned(), run.to_owned());
        }
    }

    /// Notes an acknowledged artifact that no retry replaces.
    pub fn note_final(&self, id: &str, run: &str, content: Value) {
        self.contents.borrow_mut().insert(id.to_owned(), content);
        self.finished.borrow_mut().insert(id.to_owned(), run.to_owned());
    }
}

/// Stores the artifact `file` of an assignment, and returns its reference.
pub async fn upload(harness: &Harness, order: &Value, token: Option<&str>, rng: &mut Rng) -> Option<Value> {
    if order["token"].as_u64()?.is_multiple_of(4) {
        extend_chain(harness, order, token, rng).await;
    }
    let (task, fence) = (order["taskId"].as_str()?, order["token"].as_u64()?);
    let content = content(harness, if rng.bool() { fence } else { fence % 3 + 1 });
    if fence % 2 == 1 {
        let key = rng.u8(..4).to_string();
        let path = format!("/tasks/{task}/caches/find");
        harness.ask(ApiRequest::new(Method::POST, &path).token(token).json(json!({"key": key})), rng).await;
        let path = format!("/tasks/{task}/caches?name={key}&token={fence}");
        harness.ask(ApiRequest::new(Method::POST, &path).token(token).json(content.clone()), rng).await;
    }
    let path = format!("/tasks/{task}/artifacts?name=file&token={fence}");
    let request = ApiRequest::new(Method::POST, &path).token(token).json(content.clone());
    let file = harness.ask(request, rng).await.filter(|reply| reply.status.is_success())?.body;
    harness.artifacts.contents.borrow_mut().insert(file["id"].as_str()?.to_owned(), content);
    Some(json!({"id": file["id"], "sha256": file["sha256"], "bytes": file["bytes"]}))
}

/// Stores the next link of a job's folder.
pub async fn seal(harness: &Harness, order: &Value, token: Option<&str>, rng: &mut Rng) -> Option<()> {
    let (path, attempt) = (format!("/tasks/{}/checkpoints", order["taskId"].as_str()?), &order["token"]);
    let find = format!("{path}/find");
    let request = ApiRequest::new(Method::POST, &find).token(token).json(json!({"token": attempt}));
    let found = harness.ask(request, rng).await?.body;
    let (seq, position) = (found["chainSeq"].as_u64()?, found["folderChain"].as_array().map_or(0, Vec::len));
    let upload = format!("{path}?name=%2Fchanges&token={attempt}&chainSeq={seq}&position={position}");
    let reply =
        harness.ask(ApiRequest::new(Method::POST, &upload).token(token).json(json!([attempt])), rng).await?;
    reply.status.is_success().then_some(())
}

/// Stores links of a conversation. After each acknowledged one, the chain must have the contents that were sent.
async fn extend_chain(harness: &Harness, order: &Value, token: Option<&str>, rng: &mut Rng) -> Option<()> {
    let (path, attempt) = (format!("/tasks/{}/checkpoints", order["taskId"].as_str()?), &order["token"]);
    let find = format!("{path}/find");
    let mut expected: Option<Vec<Value>> = None;
    for turn in 0..4 {
        let request = ApiRequest::new(Method::POST, &find).token(token).json(json!({"token": attempt}));
        let found = harness.ask(request, rng).await?.body;
        let seq = found["chainSeq"].as_u64()?;
        let links = found["conversationChain"].as_array().into_iter().flatten();
        let mut hashes = Vec::from_iter(links.map(|link| link["sha256"].clone()));
        if expected.is_some_and(|expected| expected != hashes) {
            harness.artifacts.broken_chain.replace(Some(format!("{path}: {found}")));
        }
        hashes.truncate(rng.usize(1..3));
        let upload =
            format!("{path}?name=%2Fconversation&token={attempt}&chainSeq={seq}&position={}", hashes.len());
        let request = ApiRequest::new(Method::POST, &upload).token(token).json(json!([attempt, turn]));
        let reply = harness.ask(request, rng).await;
        let stored = reply.filter(|reply| reply.status.is_success());
        expected = stored.map(|reply| [hashes, vec![reply.body["sha256"].clone()]].concat());
    }
    Some(())
}

/// A few files have more than one block, even after compression.
fn content(harness: &Harness, seed: u64) -> Value {
    let is_large = seed.is_multiple_of(16) && !harness.limits.has_full_nodes();
    Value::String(random_text(seed, if is_large { 400_000 } else { 700 }))
}

pub fn random_text(seed: u64, length: usize) -> String {
    let mut rng = Rng::with_seed(seed);
    (0..length).map(|_| rng.alphanumeric()).collect()
}

/// Reads random artifacts during the faults.
pub async fn check_some(harness: Rc<Harness>, mut rng: Rng) -> Result<()> {
    while harness.phase() <= Phase::Recovery {
        sleep(CHECK_INTERVAL).await;
        let finished = harness.artifacts.finished.borrow().clone();
        if let Some((id, run)) = rng.choice(finished) {
            check(&harness, &id, &run, &mut rng).await?;
        }
    }
    Ok(())
}

/// Reads every artifact, once all nodes are running again.
pub async fn check_all(harness: &Harness, rng: &mut Rng) -> Result<()> {
    let broken = harness.artifacts.broken_chain.take();
    ensure!(broken.is_none(), "P1: a chain differs from its uploads: {broken:?}");
    let finished = harness.artifacts.finished.take();
    ensure!(!finished.is_empty() || !harness.artifacts.are_expected.get(), "no step received an artifact");
    for (id, run) in finished {
        let deadline = Instant::now() + READABLE_WITHIN;
        while !check(harness, &id, &run, rng).await? {
            ensure!(Instant::now() < deadline, "P1: the artifact {id} of {run} cannot be read");
            sleep(CHECK_INTERVAL).await;
        }
    }
    Ok(())
}

/// Returns whether the artifact is intact or was deleted with its run. A fault may prevent an answer.
async fn check(harness: &Harness, id: &str, run: &str, rng: &mut Rng) -> Result<bool> {
    let path = format!("/artifacts/{id}/content");
    let Some(file) = harness.ask(ApiRequest::new(Method::GET, &path), rng).await else { return Ok(false) };
    if file.status.is_success() {
        let is_intact = harness.artifacts.contents.borrow().get(id) == Some(&file.body);
        ensure!(is_intact, "P1: the artifact {id} differs from its upload");
        return Ok(true);
    }
    if file.status != StatusCode::NOT_FOUND && file.body["code"] != "ARTIFACT_LOST" {
        return Ok(false);
    }
    let path = format!("/runs/{run}");
    let Some(owner) = harness.ask(ApiRequest::new(Method::GET, &path), rng).await else { return Ok(false) };
    ensure!(!owner.status.is_success(), "P1: {run} has lost its artifact {id}: {}", file.body);
    Ok(owner.status == StatusCode::NOT_FOUND)
}
