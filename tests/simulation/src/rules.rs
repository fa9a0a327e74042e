//! Checks rules that `orc-check` does not cover: only one run of a simulated concurrency group is active at a
//! time (P10), and every acknowledged cancel, pause and resume took effect (P1, P15).

use std::{collections::BTreeMap, fs, path::Path};

use anyhow::{Result, ensure};
use serde_json::Value;

use crate::scene::{Interrupted, Scene};

/// Checks the log of one node. `orc-check` verifies that all nodes have the same log.
pub fn check(folder: &Path, node: u64, interrupted: &[Interrupted]) -> Result<()> {
    let (mut grouped, mut told) = (Vec::new(), BTreeMap::<String, Vec<(String, u64)>>::new());
    for line in fs::read_to_string(folder.join(format!("events-{}.jsonl", Scene::node(node))))?.lines() {
        let event: Value = serde_json::from_str(line)?;
        let (kind, data) = (event["type"].as_str().unwrap_or_default(), &event["data"]);
        let run = data["runId"].as_str().unwrap_or_default().to_owned();
        match kind {
            "workflow.started" if data["workflow"] == "group" => grouped.push(run.clone()),
            "workflow.completed" | "workflow.failed" | "workflow.cancelled" | "workflow.timedOut" => {
                grouped.retain(|other| *other != run);
            }
            _ => {}
        }
        ensure!(grouped.len() <= 1, "P10: {} runs of a group of one at once: {grouped:?}", grouped.len());
        if kind.starts_with("workflow.") {
            let rev = event["rev"].as_u64().unwrap_or_default();
            told.entry(run).or_default().push((kind.to_owned(), rev));
        }
    }
    for order in interrupted {
        let told = told.get(&order.run).map_or(&[][..], Vec::as_slice);
        ensure!(is_kept(order, told), "P15: {order:?} was acknowledged, but the log has {told:?}");
    }
    Ok(())
}

/// Whether an acknowledged request took effect. `events` has the type and rev of each event of the run.
fn is_kept(order: &Interrupted, told: &[(String, u64)]) -> bool {
    let then = |name: &str| told.iter().any(|(kind, rev)| kind == name && *rev == order.rev);
    match order.what {
        "pause" => then("workflow.paused"),
        "resume" => then("workflow.resumed"),
        // A second cancel has no event of its own. A run that reaches its timeout ends as timed out, even if
        // it was cancelled.
        _ => {
            let by_then =
                told.iter().any(|(kind, rev)| kind.starts_with("workflow.cancel") && *rev <= order.rev);
            let ends = ["workflow.cancelled", "workflow.timedOut"];
            by_then && told.last().is_some_and(|(kind, _)| ends.contains(&kind.as_str()))
        }
    }
}
