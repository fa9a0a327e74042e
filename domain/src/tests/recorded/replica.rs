//! Applies log entries, and hashes the bytes that a node would store for them.

use alloc::collections::BTreeMap;
use core::fmt::Debug;
use crc32c::{crc32c, crc32c_append};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::codec::{decode, encode};
use crate::tests::*;

/// The result of an entry. Effects and the reasons of rejections are not stored, so they may change.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Fingerprint {
    pub(super) is_accepted: bool,
    /// Covers all live and archived rows.
    state: u32,
    events_and_answer: u32,
}

pub(super) struct Replica {
    pub(super) state: State,
    rows: RowHashes,
}

impl Replica {
    pub(super) fn new(rules: Rules) -> Self {
        Replica { state: state_under(rules), rows: RowHashes::default() }
    }

    pub(super) fn apply(&mut self, entry: &Entry) -> Fingerprint {
        self.state.journal = Journal::default();
        let answer = crate::apply(&mut self.state, entry).outcome.result.ok();
        // The pattern has no `..`, so a new table must be listed. The names are part of the hash.
        macro_rules! drain {
            ($($table:ident)*) => {
                let State { $($table,)* meta: _, journal: _, answers: _, indexes: _ } = &mut self.state;
                $(self.rows.drain(stringify!($table), $table);)*
            };
        }
        drain! {
            runs tasks components snapshots saved messages dead_messages keys versions definitions deliveries intakes
            accounts costs run_costs guesses heads work_items
            foreach_items workflows workflow_versions run_labels debounced schedules workspaces scheduler statuses
            artifacts artifact_holds access_settings tokens secrets outputs dead repositories environments
            sealed_settings grantees journal_entries journal_users
        }
        let Journal { events, answers } = self.state.journal.clone();
        Fingerprint {
            is_accepted: answer.is_some(),
            state: crc32c_append(self.rows.sum, &encode(&self.state.meta)),
            events_and_answer: crc32c(&round_trip(&(events, answers, answer))),
        }
    }
}

#[derive(Default)]
struct RowHashes {
    by_key: BTreeMap<Vec<u8>, u32>,
    sum: u32,
}

impl RowHashes {
    fn drain<K, V>(&mut self, name: &str, table: &mut Table<K, V>)
    where
        K: Ord + Clone + Serialize,
        V: Clone + Debug + PartialEq + Serialize + DeserializeOwned,
    {
        if table.waiting() == 0 {
            return;
        }
        let live = |key: &K| encode(&(name, "live", key));
        let archived = |key: &K| encode(&(name, "archived", key));
        for change in table.drain() {
            match change {
                Change::Put(key, row) => self.put(live(&key), &round_trip(&row)),
                Change::Delete(key) => self.remove(&live(&key)),
                Change::Archive { key, row, .. } => {
                    self.remove(&live(&key));
                    self.put(archived(&key), &round_trip(&row));
                }
                Change::Forget(key) => self.remove(&archived(&key)),
            }
        }
    }

    fn put(&mut self, key: Vec<u8>, row: &[u8]) {
        let hash = crc32c_append(crc32c(&key), row);
        self.sum = self.sum.wrapping_add(hash).wrapping_sub(self.by_key.insert(key, hash).unwrap_or(0));
    }

    fn remove(&mut self, key: &[u8]) {
        self.sum = self.sum.wrapping_sub(self.by_key.remove(key).unwrap_or(0));
    }
}

/// Encodes a value, and checks that a restarted node would read the same value.
fn round_trip<T: Debug + PartialEq + Serialize + DeserializeOwned>(value: &T) -> Vec<u8> {
    let bytes = encode(value);
    assert_eq!(decode::<T>(&mut bytes.as_slice()), *value, "the encoding loses a field");
    bytes
}
