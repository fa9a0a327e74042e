//! Reconstructs the history of each state key from the log, so that its value can be looked up at any rev.
//! Checks that versions increase by one and that each event has the correct old value (P6). Also checks that
//! no key expires early (P14).

use std::collections::{BTreeSet, HashMap};

use anyhow::{Context, Result};
use serde::Deserialize;
use serde_json::Value;

use crate::{
    log::{Log, check_time},
    verdict::{Findings, Rule},
};

/// Every change must create exactly one version.
pub const VERSION_SKIPPED: Rule = Rule::new(6, "versions do not count up");
/// The old value in an event must equal the value that the key's previous change stored.
pub const OLD_VALUE_WRONG: Rule = Rule::new(6, "wrong previous value");
pub const EXPIRED_EARLY: Rule = Rule::new(14, "a key expired early");

/// The cause of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// A client or a step wrote the key.
    Write,
    /// An older version or a snapshot was restored.
    Restore,
    /// The key expired.
    Expiry,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The index of the event in the log.
    pub index: usize,
    pub rev: u64,
    /// The version that the change created.
    pub version: u64,
    /// The new value, or `None` for a deletion.
    pub value: Option<Value>,
    pub origin: Origin,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct StateChanged {
    key: String,
    version: u64,
    #[serde(default)]
    old_value: Option<Value>,
    #[serde(default)]
    new_value: Option<Value>,
    #[serde(default)]
    restored_from: Option<Value>,
    #[serde(default)]
    expired: bool,
    #[serde(default)]
    expires_at: Option<String>,
}

#[derive(Debug, Default)]
pub struct Keys {
    changes: HashMap<String, Vec<Change>>,
}

impl Keys {
    /// Reads all changes from the log.
    ///
    /// # Errors
    /// Fails if the data of an event cannot be parsed.
    pub fn read(log: &Log, findings: &mut Findings) -> Result<Keys> {
        let mut keys = Keys::default();
        let mut ends: HashMap<String, String> = HashMap::new();
        for (index, event) in log.events.iter().enumerate().filter(|(_, event)| event.kind == "state.changed")
        {
            let changed: StateChanged = event.data().with_context(|| log.place(index).to_string())?;
            let changes = keys.changes.entry(changed.key.clone()).or_default();
            let before = changes.last();
            let lines = || {
                before.map(|before| before.index).into_iter().chain([index]).map(|at| log.quote(at)).collect()
            };
            let version = before.map_or(0, |change| change.version);
            // The cluster may purge a deleted key. A recreated key then gets a higher version than any purged
            // key had.
            let may_skip = changed.version > version && before.is_none_or(|change| change.value.is_none());
            if changed.version != version + 1 && !may_skip {
                let what = format!("{} went from version {version} to {}", changed.key, changed.version);
                findings.violated(VERSION_SKIPPED, what, lines());
            }
            if changed.old_value != before.and_then(|change| change.value.clone()) {
                findings.violated(OLD_VALUE_WRONG, format!("of {}", changed.key), lines());
            }
            if changed.expired && ends.get(&changed.key).is_some_and(|end| event.at < *end) {
                findings.violated(EXPIRED_EARLY, format!("{} at {}", changed.key, event.at), lines());
            }
            ends.remove(&changed.key);
            if let Some(end) = changed.expires_at {
                check_time(&end).with_context(|| log.place(index).to_string())?;
                ends.insert(changed.key, end);
            }
            let origin = match (changed.expired, changed.restored_from) {
                (true, _) => Origin::Expiry,
                (false, Some(_)) => Origin::Restore,
                (false, None) => Origin::Write,
            };
            changes.push(Change {
                index,
                rev: event.rev,
                version: changed.version,
                value: changed.new_value,
                origin,
            });
        }
        Ok(keys)
    }

    /// The changes of a key, oldest first.
    pub fn of(&self, key: &str) -> &[Change] {
        self.changes.get(key).map_or(&[], Vec::as_slice)
    }

    /// All changed keys, in order.
    pub fn names(&self) -> BTreeSet<&str> {
        self.changes.keys().map(String::as_str).collect()
    }

    /// Whether the versions of a key have a gap, which happens after the cluster has purged the key.
    pub fn skips(&self, key: &str) -> bool {
        let changes = self.of(key);
        changes.last().is_some_and(|last| last.version != changes.len() as u64)
    }

    /// The latest change of a key up to `rev`, or `None` if the key had not been written by then.
    pub fn at(&self, key: &str, rev: u64) -> Option<&Change> {
        let changes = self.of(key);
        changes[..changes.partition_point(|change| change.rev <= rev)].last()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::LogBuilder;

    fn check(logged: &LogBuilder, expected: &[(u8, &str)]) {
        let mut findings = Findings::default();
        Keys::read(&logged.log(), &mut findings).expect("events");
        assert_eq!(findings.broken(), expected);
    }

    #[test]
    fn p6_versions_count_up_and_old_values_match() {
        check(LogBuilder::default().write(5, "k", 1, "a").write(6, "k", 2, "b"), &[]);
        check(
            LogBuilder::default().write(5, "k", 1, "a").write(6, "k", 3, "b"),
            &[(6, VERSION_SKIPPED.name)],
        );
        let mut forgotten = LogBuilder::default();
        forgotten.write(5, "k", 7, "a").delete(6, "k", 8).write(7, "k", 12, "b");
        check(&forgotten, &[]);
        check(forgotten.delete(8, "k", 13).write(9, "k", 13, "c"), &[(6, VERSION_SKIPPED.name)]);
        let mut forgetful = LogBuilder::default();
        forgetful.write(5, "k", 1, "a");
        forgetful.event(6, "state.changed", r#"{"key":"k","version":2,"oldValue":"z","newValue":"b"}"#);
        check(&forgetful, &[(6, OLD_VALUE_WRONG.name)]);
    }

    #[test]
    fn p14_a_key_does_not_expire_early() {
        let with_end = |end: &str| {
            let mut logged = LogBuilder::default();
            let data = format!(r#"{{"key":"k","version":1,"newValue":"a","expiresAt":"{end}"}}"#);
            logged.event(5, "state.changed", &data);
            logged.event(6, "state.changed", r#"{"key":"k","version":2,"oldValue":"a","expired":true}"#);
            logged
        };
        check(&with_end("2026-01-01T00:00:00.000Z"), &[]);
        check(&with_end("2026-01-02T00:00:00.000Z"), &[(14, EXPIRED_EARLY.name)]);
    }

    #[test]
    fn a_value_is_found_at_any_rev() {
        let log = LogBuilder::default().write(5, "k", 1, "a").write(7, "k", 2, "b").log();
        let keys = Keys::read(&log, &mut Findings::default()).expect("events");
        let at = |rev| keys.at("k", rev).and_then(|change| change.value.clone());
        assert_eq!(
            [at(4), at(5), at(6), at(7)],
            [None, Some("a".into()), Some("a".into()), Some("b".into())]
        );
    }
}
