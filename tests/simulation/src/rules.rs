//! Checks rules that `orc-check` does not cover. A simulated concurrency group has at most one active run
//! at a time (P10). Every acknowledged request to cancel, pause or resume a run must take effect (P1, P15).
//! No fault makes a workflow of `forms.yaml` fail, except by the loss of its workspace.

use std::{collections::BTreeMap, fs, path::Path};

use anyhow::{Result, ensure};
use serde_json::Value;

use crate::harness::{Harness, Interrupted};

/// Checks the log of one node. `orc-check` verifies that all nodes have the same log.
pub fn check(folder: &Path, node: u64, interrupted: &[Interrupted]) -> Result<()> {
    let (mut grouped, mut events) = (Vec::new(), BTreeMap::<String, Vec<(String, u64)>>::new());
    let (mut forms, mut without_workspace) = (Vec::new(), Vec::new());
    for line in fs::read_to_string(folder.join(format!("events-{}.jsonl", Harness::node(node))))?.lines() {
        let event: Value = serde_json::from_str(line)?;
        let (kind, data) = (event["type"].as_str().unwrap_or_default(), &event["data"]);
        let run = data["runId"].as_str().unwrap_or_default().to_owned();
        match kind {
            "workflow.started" if data["workflow"] == "group" => grouped.push(run.clone()),
            "workflow.completed" | "workflow.failed" | "workflow.cancelled" | "workflow.timedOut" => {
                grouped.retain(|other| *other != run);
            }
            "workflow.workspaceLost" if data["workspace"] != "job" => without_workspace.push(run.clone()),
            _ => {}
        }
        if kind == "workflow.created"
            && data["workflow"].as_str().is_some_and(|name| name.starts_with("form-"))
        {
            forms.push(run.clone());
        }
        let has_failed = matches!(kind, "workflow.failed" | "workflow.timedOut") && forms.contains(&run);
        ensure!(
            !has_failed || without_workspace.contains(&run),
            "a run that must complete has failed: {event}"
        );
        ensure!(grouped.len() <= 1, "P10: {} runs of a group of one at once: {grouped:?}", grouped.len());
        // A workspace outlives its run.
        if kind.starts_with("workflow.") && !kind.starts_with("workflow.workspace") {
            let rev = event["rev"].as_u64().unwrap_or_default();
            events.entry(run).or_default().push((kind.to_owned(), rev));
        }
    }
    for interruption in interrupted {
        let events = events.get(&interruption.run).map_or(&[][..], Vec::as_slice);
        ensure!(
            took_effect(interruption, events),
            "P15: {interruption:?} was acknowledged, but the log has {events:?}"
        );
    }
    Ok(())
}

/// Whether an acknowledged request took effect. `events` lists the run's events by type and rev.
fn took_effect(interruption: &Interrupted, events: &[(String, u64)]) -> bool {
    let then = |name: &str| events.iter().any(|(kind, rev)| kind == name && *rev == interruption.rev);
    let is_cleaning_up =
        events.iter().any(|(kind, rev)| kind == "workflow.concluding" && *rev <= interruption.rev)
            && !then("workflow.cancelling");
    match interruption.what {
        "pause" => then("workflow.paused"),
        "resume" => then("workflow.resumed"),
        // A run that is cleaning up ignores a cancel.
        _ if is_cleaning_up => true,
        // Cancelling a run a second time produces no event, so an earlier cancellation event counts too. A
        // run that reaches its timeout ends as timed out, even if it was cancelled.
        _ => {
            let by_then = events
                .iter()
                .any(|(kind, rev)| kind.starts_with("workflow.cancel") && *rev <= interruption.rev);
            let ends = ["workflow.cancelled", "workflow.timedOut"];
            by_then && events.last().is_some_and(|(kind, _)| ends.contains(&kind.as_str()))
        }
    }
}
