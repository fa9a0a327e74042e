//! Verifies the conditions that must hold after every fault: every accepted run completes, each result is
//! counted once, and all nodes have the same state.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};
use futures::{StreamExt, stream};
use orc_client::{Client, RunStatus, wire};
use tokio::time::{Instant, sleep};

/// The number of log lines to show for a panic, including its backtrace.
const PANIC_LINES: usize = 80;

/// The log files in a folder.
fn logs(folder: &Path) -> Result<Vec<PathBuf>> {
    let paths = fs::read_dir(folder)?.map(|entry| Ok(entry?.path())).collect::<Result<Vec<_>>>()?;
    Ok(paths.into_iter().filter(|path| path.extension().is_some_and(|ext| ext == "log")).collect())
}

/// Checks the logs in this folder for panics. A process can survive a panic, because the panic may end only
/// one task.
pub fn no_process_panicked(folder: &Path) -> Result<()> {
    for log in logs(folder)? {
        let text = fs::read(&log)?;
        let text = String::from_utf8_lossy(&text);
        if let Some(at) = text.find("panicked at ") {
            let excerpt: Vec<&str> = text[at..].lines().take(PANIC_LINES).collect();
            bail!("{}: {}", log.display(), excerpt.join("\n"));
        }
    }
    Ok(())
}

/// Copies the log files of one folder to another.
pub fn keep_logs(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir_all(to)?;
    for log in logs(from)? {
        fs::copy(&log, to.join(log.file_name().context("a file has a name")?))?;
    }
    Ok(())
}

/// Waits until every accepted run has completed. Fails as soon as a run is found to have ended with a
/// different status.
pub async fn every_run_completed(client: &Client, ids: &[String], within: Duration) -> Result<()> {
    let check = |id: String| {
        let run = client.runs().handle(id.clone());
        async move {
            let result = run.wait().timeout(within).await.with_context(|| format!("waiting for {id}"))?;
            ensure!(
                result.status() == &RunStatus::Completed,
                "{id} ended {:?}: {:#?}",
                result.status(),
                result.view()
            );
            Ok(())
        }
    };
    let mut checks = stream::iter(ids.iter().cloned().map(check)).buffer_unordered(32);
    while let Some(outcome) = checks.next().await {
        outcome?;
    }
    Ok(())
}

/// Uses the events to check that every run has exactly one result per step. `steps` is the number of steps in
/// a run.
pub async fn counted_once(client: &Client, ids: &[String], steps: usize) -> Result<usize> {
    let mut counts: BTreeMap<(String, String), u32> = BTreeMap::new();
    let mut since = 0;
    loop {
        let page = client.events().types(["step.completed"]).since(since).list(500).await?;
        let Some(last) = page.items.last() else { break };
        since = last.seq;
        for event in &page.items {
            let data: serde_json::Value = serde_json::from_str(event.data.get())?;
            let text = |name: &str| data.get(name).and_then(serde_json::Value::as_str).map(str::to_owned);
            let run = text("runId").with_context(|| format!("no run in {event:?}"))?;
            let step = text("stepId").with_context(|| format!("no step in {event:?}"))?;
            *counts.entry((run, step)).or_default() += 1;
        }
    }
    if let Some(((run, step), count)) = counts.iter().find(|(_, count)| **count != 1) {
        bail!("the result of {step} of {run} was counted {count} times");
    }
    for id in ids {
        let range = (id.clone(), String::new())..=(id.clone(), "\u{10FFFF}".to_owned());
        let found = counts.range(range).count();
        ensure!(found == steps, "{id} has {found} results, not {steps}");
    }
    Ok(counts.len())
}

/// Waits until each event of this type has started exactly one run of the workflow. Fails if any run has a
/// different trigger. Returns the number of events.
pub async fn started_once(client: &Client, kind: &str, workflow: &str, within: Duration) -> Result<usize> {
    let (deadline, mut events, mut since) = (Instant::now() + within, BTreeSet::new(), 0);
    loop {
        let page = client.events().types([kind]).since(since).list(500).await?;
        let Some(last) = page.items.last() else { break };
        since = last.seq;
        events.extend(page.items.iter().map(|event| event.seq));
    }
    let mut started = Vec::new();
    while started.len() < events.len() {
        ensure!(Instant::now() < deadline, "{} of {} events started a run", started.len(), events.len());
        sleep(Duration::from_millis(100)).await;
        started = runs_of(client, workflow).await?;
    }
    let trigger_of = |id: String| async move {
        let trigger =
            client.runs().get(&id).await?.trigger.with_context(|| format!("{id} has no trigger"))?;
        let trigger: serde_json::Value = serde_json::from_str(trigger.get())?;
        trigger["event"]["seq"].as_u64().with_context(|| format!("{id} was triggered by {trigger}"))
    };
    let mut found = stream::iter(started.into_iter().map(trigger_of)).buffer_unordered(32);
    let mut counts: BTreeMap<u64, u32> = BTreeMap::new();
    while let Some(seq) = found.next().await {
        *counts.entry(seq?).or_default() += 1;
    }
    if let Some((seq, count)) = counts.iter().find(|(_, count)| **count != 1) {
        bail!("event {seq} started {count} runs");
    }
    ensure!(counts.keys().eq(&events), "runs were triggered by other events than those of {kind}");
    Ok(events.len())
}

/// The ids of all runs of a workflow.
async fn runs_of(client: &Client, workflow: &str) -> Result<Vec<String>> {
    let (mut ids, mut cursor) = (Vec::new(), None);
    loop {
        let workflow = Some(workflow.to_owned());
        let query = wire::RunsQuery { workflow, limit: Some(500), cursor, ..wire::RunsQuery::default() };
        let page = client.runs().list(&query).await?;
        ids.extend(page.items.into_iter().map(|run| run.id));
        cursor = page.next_cursor;
        if cursor.is_none() {
            return Ok(ids);
        }
    }
}

/// Waits until every node reports the same state hash at the same applied index.
pub async fn equal_hashes(client: &Client, nodes: usize, within: Duration) -> Result<String> {
    let deadline = Instant::now() + within;
    let mut last = None;
    while Instant::now() < deadline {
        if let Ok(status) = client.cluster().status().await {
            let seen: Vec<(Option<u64>, Option<&String>)> = status
                .nodes
                .iter()
                .map(|node: &wire::ClusterNode| (node.applied, node.state_hash.as_ref()))
                .collect();
            if let [(Some(applied), Some(hash)), ..] = seen[..]
                && seen.len() == nodes
                && seen.iter().all(|other| *other == seen[0])
            {
                return Ok(format!("{hash} at {applied}"));
            }
            last = Some(status);
        }
        sleep(Duration::from_millis(100)).await;
    }
    bail!("nodes do not show the same state hash after {within:?}: {last:#?}")
}
