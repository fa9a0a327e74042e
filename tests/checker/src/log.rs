//! Reads the event logs that the nodes exported. Each line holds one event in the format of `GET
//! /api/v1/events`. Checks that the log has no gap, that revs and times never decrease, and that all nodes
//! have the same events (P5). Workflow and step names may be missing on some nodes, because they are looked
//! up during the export.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
};

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::{Value, value::RawValue};

use crate::{
    lines::{self, Place, Quote, TornLine},
    verdict::{Findings, Rule},
};

/// Event numbers must be consecutive.
pub const GAP: Rule = Rule::new(5, "gap in the log");
/// The order of events must match the order of their log entries.
pub const REV_FALLS: Rule = Rule::new(5, "rev falls in the log");
/// All replicas must have the same events.
pub const DIVERGENT: Rule = Rule::new(5, "divergent nodes");
/// Replicas at the same rev must have the same state.
pub const HASHES_DIFFER: Rule = Rule::new(5, "state hashes differ");
/// A node's exported log must include every event that the node has applied.
pub const CUT_OFF: Rule = Rule::new(5, "events missing at the end of a node's log");
pub const TIME_FALLS: Rule = Rule::new(14, "time falls in the log");

/// Fields that a node looks up when it serves an event. They are missing if the lookup fails.
const LOOKED_UP: [&str; 2] = ["workflow", "stepId"];

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Event {
    pub seq: u64,
    /// The index of the log entry that caused the event.
    pub rev: u64,
    /// The event type, such as `state.changed`.
    #[serde(rename = "type")]
    pub kind: String,
    /// A time such as `2026-01-31T23:59:59.999Z`. Strings in this format sort chronologically.
    pub at: String,
    /// The run, task or other object that changed.
    #[serde(default)]
    pub subject: String,
    /// The payload, whose format depends on the event type.
    pub data: Box<RawValue>,
}

impl Event {
    /// Parses the data.
    ///
    /// # Errors
    /// Fails if the data has another format.
    pub fn data<T: DeserializeOwned>(&self) -> Result<T> {
        serde_json::from_str(self.data.get()).with_context(|| format!("the data of a `{}`", self.kind))
    }

    /// Whether two nodes exported the same event. A name that only one node could look up is ignored.
    pub fn is_equivalent(&self, other: &Event) -> bool {
        let position = |event: &Event| (event.seq, event.rev);
        let same = position(self) == position(other)
            && self.kind == other.kind
            && self.at == other.at
            && self.subject == other.subject;
        same && (self.data.get() == other.data.get() || self.has_equivalent_data(other))
    }

    fn has_equivalent_data(&self, other: &Event) -> bool {
        let values = (serde_json::from_str(self.data.get()), serde_json::from_str(other.data.get()));
        let (Ok(Value::Object(mut one)), Ok(Value::Object(mut two))) = values else { return false };
        for name in LOOKED_UP {
            if !one.contains_key(name) || !two.contains_key(name) {
                one.remove(name);
                two.remove(name);
            }
        }
        one == two
    }
}

/// Checks the format of a timestamp, so that timestamps can be compared as strings.
pub fn check_time(at: &str) -> Result<()> {
    ensure!(at.len() == 24 && at.ends_with('Z'), "`{at}` is not a time such as 2026-01-31T23:59:59.999Z");
    Ok(())
}

/// The longest log that any node exported.
#[derive(Debug, Default)]
pub struct Log {
    /// The events, sorted by sequence number.
    pub events: Vec<Event>,
    /// The file and line of each event.
    files: Vec<Place>,
    /// The sequence number of the last event that each node exported.
    pub ends: BTreeMap<String, u64>,
}

impl Log {
    /// Reads the files of all nodes, `events-<node>.jsonl`.
    ///
    /// # Errors
    /// Fails at the first line that is not an event.
    pub fn read(paths: &[PathBuf], findings: &mut Findings) -> Result<Log> {
        let mut log = Log::default();
        for path in paths {
            log.read_node(path, findings)?;
        }
        findings.counts.events = log.events.len() as u64;
        if log.events.is_empty() {
            findings.void.push("no node has exported an event".to_owned());
        }
        Ok(log)
    }

    fn read_node(&mut self, path: &Path, findings: &mut Findings) -> Result<()> {
        let (mut before, mut diverged): (Option<(Place, Event)>, bool) = (None, false);
        lines::read(path, TornLine::Refused, |place, event: Event| {
            check_time(&event.at)?;
            if before.is_none() && event.seq != 1 {
                let what = "earlier events cannot be checked";
                findings.void.push(format!("{} begins with event {}: {what}", place.file, event.seq));
            }
            if let Some((earlier_place, earlier)) = &before {
                let lines = || vec![Quote::new(earlier_place, earlier), Quote::new(&place, &event)];
                for (rule, what) in sequence_violations(earlier, &event) {
                    findings.violated(rule, what, lines());
                }
            }
            if !diverged {
                diverged = self.place_event(&place, &event, findings);
            }
            before = Some((place, event));
            Ok(())
        })?;
        self.ends.insert(node_of(path), before.map_or(0, |(_, event)| event.seq));
        Ok(())
    }

    /// Adds an event if it is new, and otherwise compares it with the copy from another node. Returns whether
    /// the copies differ.
    fn place_event(&mut self, place: &Place, event: &Event, findings: &mut Findings) -> bool {
        if self.events.last().is_none_or(|last| last.seq < event.seq) {
            self.events.push(event.clone());
            self.files.push(place.clone());
            return false;
        }
        let Some(index) = self.find(event.seq) else { return false };
        // A sequence number that occurs twice in one file is reported as a gap, not as a difference between
        // nodes.
        let differs = self.files[index].file != place.file && !self.events[index].is_equivalent(event);
        if differs {
            let what =
                format!("event {} differs between two nodes; later events are not compared", event.seq);
            findings.violated(DIVERGENT, what, vec![self.quote(index), Quote::new(place, event)]);
        }
        differs
    }

    /// The index of the event with sequence number `seq`.
    pub fn find(&self, seq: u64) -> Option<usize> {
        self.events.binary_search_by_key(&seq, |event| event.seq).ok()
    }

    /// The number of events whose sequence number is at most `seq`.
    pub fn count_up_to(&self, seq: u64) -> usize {
        self.events.partition_point(|event| event.seq <= seq)
    }

    /// Quotes the event's line for use in a report.
    pub fn quote(&self, index: usize) -> Quote {
        Quote::new(&self.files[index], &self.events[index])
    }

    pub fn place(&self, index: usize) -> &Place {
        &self.files[index]
    }

    pub fn last_rev(&self) -> u64 {
        self.events.last().map_or(0, |event| event.rev)
    }
}

/// Returns `n1` for `events-n1.jsonl`.
fn node_of(path: &Path) -> String {
    let name: Arc<str> = lines::name_of(path);
    name.trim_start_matches("events-").trim_end_matches(".jsonl").to_owned()
}

fn sequence_violations(earlier: &Event, event: &Event) -> Vec<(Rule, String)> {
    let mut wrong = Vec::new();
    if event.seq != earlier.seq + 1 {
        wrong.push((GAP, format!("event {} follows event {}", event.seq, earlier.seq)));
    }
    if event.rev < earlier.rev {
        wrong.push((REV_FALLS, format!("rev {} follows rev {}", event.rev, earlier.rev)));
    }
    if event.at < earlier.at {
        wrong.push((TIME_FALLS, format!("{} follows {}", event.at, earlier.at)));
    }
    wrong
}

/// The hash of a node's state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StateHash {
    /// The log index that the state corresponds to.
    pub rev: u64,
    /// The hash, treated as an opaque string.
    pub hash: String,
}

/// Checks that each node has exported all events up to the rev of its state.
pub fn check_ends(log: &Log, hashes: &BTreeMap<String, StateHash>, findings: &mut Findings) {
    for (node, end) in &log.ends {
        let Some(StateHash { rev, .. }) = hashes.get(node) else { continue };
        let (has, due) = (log.count_up_to(*end), log.events.partition_point(|event| event.rev <= *rev));
        if has < due {
            let what = format!("{node} is at rev {rev} but exported nothing after event {end}");
            findings.violated(CUT_OFF, what, vec![log.quote(has), log.quote(due - 1)]);
        }
    }
}

/// Checks that nodes at the same rev have the same hash. Nodes at different revs cannot be compared.
pub fn check_hashes(file: &Arc<str>, hashes: &BTreeMap<String, StateHash>, findings: &mut Findings) {
    let mut by_rev: BTreeMap<u64, Vec<(&str, &str)>> = BTreeMap::new();
    for (node, StateHash { rev, hash }) in hashes {
        by_rev.entry(*rev).or_default().push((node, hash));
    }
    let (mut compared, place) = (0, Place { file: file.clone(), line: 1 });
    for (rev, nodes) in &by_rev {
        compared += nodes.len() - 1;
        if nodes.iter().any(|(_, hash)| *hash != nodes[0].1) {
            findings.violated(HASHES_DIFFER, format!("at rev {rev}"), vec![Quote::new(&place, nodes)]);
        }
    }
    if hashes.len() > 1 && compared == 0 {
        findings.void.push(format!("{file} has no two nodes at the same rev"));
    }
}

#[cfg(test)]
mod tests;
