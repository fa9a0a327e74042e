//! Caches the latest log entries for replication and the state machine, and tracks the bounds of the log. An
//! entry is evicted only after it is synced.

use std::{collections::VecDeque, ops::Range};

use super::disk::Recovered;
use crate::types::{LogEntry, LogId, LogState, Payload};

#[derive(Debug)]
pub struct Tail {
    /// Consecutive entries that end at `last`.
    entries: VecDeque<LogEntry>,
    bytes: usize,
    bytes_max: usize,
    /// A lower bound for the indexes of all entries in memory and on disk.
    first: u64,
    last: Option<LogId>,
    /// Entries up to this id are hidden from readers.
    purged: Option<LogId>,
    /// Entries up to this id have been deleted from the disk.
    deleted: Option<LogId>,
    synced: Option<u64>,
}

/// A range of the log, partly on the disk and partly in memory.
#[derive(Debug)]
pub struct Cached {
    pub on_disk: Range<u64>,
    /// The entries that follow `on_disk`.
    pub entries: Vec<LogEntry>,
}

impl Tail {
    pub fn new(found: &Recovered, bytes_max: usize) -> Tail {
        let Recovered { first, last, purged, .. } = *found;
        let synced = last.map(|id| id.index);
        Tail {
            entries: VecDeque::new(),
            bytes: 0,
            bytes_max,
            first: first.unwrap_or(0),
            last,
            purged,
            deleted: purged,
            synced,
        }
    }

    /// The ids of the last purged entry and of the last entry, as openraft expects them.
    pub fn state(&self) -> LogState {
        let last = self.last.max_by_index(self.purged);
        LogState { last_purged_log_id: self.purged, last_log_id: last }
    }

    /// The id of the last entry, even if a purge has hidden that entry from readers.
    pub fn last(&self) -> Option<LogId> {
        self.last
    }

    /// Entries up to this id are hidden from readers.
    pub fn purged(&self) -> Option<LogId> {
        self.purged
    }

    /// Whether an entry can be appended at `index` without leaving a gap on the disk. The check ignores any
    /// purge that is not recorded on disk yet, even if its entries are already hidden.
    pub fn is_next(&self, index: u64) -> bool {
        match self.last.or(self.deleted) {
            Some(id) => id.index + 1 == index,
            None => self.purged.is_none(),
        }
    }

    pub fn append(&mut self, entries: &[LogEntry]) {
        if self.last.is_none() {
            self.first = entries.first().map_or(0, |entry| entry.log_id.index);
        }
        for entry in entries {
            self.bytes += size(entry);
            self.last = Some(entry.log_id);
            self.entries.push_back(entry.clone());
        }
    }

    /// Removes the entry at `since` and all later entries. `last` is the new last entry.
    pub fn truncate(&mut self, since: u64, last: Option<LogId>) {
        while let Some(entry) = self.entries.pop_back_if(|entry| entry.log_id.index >= since) {
            self.bytes -= size(&entry);
        }
        self.synced = self.synced.filter(|synced| *synced < since).or(last.map(|id| id.index));
        self.last = last;
    }

    /// Hides the entry `upto` and all entries before it.
    pub fn hide(&mut self, upto: LogId) {
        self.purged = self.purged.max_by_index(Some(upto));
        while let Some(entry) = self.entries.pop_front_if(|entry| entry.log_id.index <= upto.index) {
            self.bytes -= size(&entry);
        }
    }

    /// Records that the entry `upto` and all earlier entries are deleted from the disk.
    pub fn purge(&mut self, upto: LogId) {
        self.hide(upto);
        self.deleted = self.deleted.max_by_index(Some(upto));
        self.last = self.last.filter(|last| last.index > upto.index);
    }

    /// Records that the entries up to `index` are on the disk, and evicts old entries if the cache is full.
    pub fn synced(&mut self, index: u64) {
        self.synced = self.synced.max(Some(index));
        let synced = self.synced;
        while self.bytes > self.bytes_max
            && let Some(entry) = self.entries.pop_front_if(|entry| Some(entry.log_id.index) <= synced)
        {
            self.bytes -= size(&entry);
        }
    }

    /// Returns `None` if the entry is not in memory.
    pub fn id_at(&self, index: u64) -> Option<LogId> {
        let first = self.entries.front()?.log_id.index;
        let place = usize::try_from(index.checked_sub(first)?).ok()?;
        self.entries.get(place).map(|entry| entry.log_id)
    }

    /// The part of a range that is in memory, up to about `bytes_max` bytes.
    pub fn read(&self, range: Range<u64>, bytes_max: usize) -> Cached {
        let end = range.end.min(self.last.map_or(0, |last| last.index + 1));
        let start = range.start.max(self.purged.map_or(0, |purged| purged.index + 1)).max(self.first);
        let first = self.entries.front().map_or(end, |entry| entry.log_id.index);
        let mut entries = Vec::new();
        let mut bytes = 0;
        let skipped = usize::try_from(start.saturating_sub(first)).unwrap_or(usize::MAX);
        for entry in self.entries.iter().skip(skipped) {
            if entry.log_id.index >= end || bytes >= bytes_max {
                break;
            }
            bytes += size(entry);
            entries.push(entry.clone());
        }
        Cached { on_disk: start..first.clamp(start, end.max(start)), entries }
    }
}

trait MaxByIndex {
    fn max_by_index(self, other: Self) -> Self;
}

impl MaxByIndex for Option<LogId> {
    fn max_by_index(self, other: Self) -> Self {
        let index = |id: &Option<LogId>| id.map(|id| id.index);
        if index(&self) > index(&other) { self } else { other }
    }
}

/// The approximate size of an entry in memory, in bytes.
fn size(entry: &LogEntry) -> usize {
    let payload = match &entry.payload {
        Payload::Blank => 0,
        Payload::Normal(batch) => batch.as_bytes().len(),
        Payload::Membership(membership) => 256 * membership.nodes().count(),
    };
    128 + payload
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::LeaderId;

    fn id(index: u64) -> LogId {
        LogId::new(LeaderId::new(1, 0), index)
    }

    fn blank(index: u64) -> LogEntry {
        LogEntry { log_id: id(index), payload: Payload::Blank }
    }

    fn tail(indexes: Range<u64>, bytes_max: usize) -> Tail {
        let mut tail = Tail::new(&Recovered::default(), bytes_max);
        tail.append(&indexes.map(blank).collect::<Vec<_>>());
        tail
    }

    fn seen(tail: &Tail, range: Range<u64>) -> (Range<u64>, Vec<u64>) {
        let Cached { on_disk, entries } = tail.read(range, usize::MAX);
        (on_disk, entries.iter().map(|entry| entry.log_id.index).collect())
    }

    #[test]
    fn entries_are_evicted_only_after_they_are_synced() {
        let mut tail = tail(0..10, 3 * 128);
        assert_eq!(seen(&tail, 0..100), (0..0, (0..10).collect()));
        tail.synced(4);
        assert_eq!(seen(&tail, 0..100), (0..5, (5..10).collect()));
        tail.synced(9);
        assert_eq!(seen(&tail, 0..100), (0..7, (7..10).collect()));
        assert_eq!(seen(&tail, 2..4), (2..4, vec![]));
        assert_eq!(seen(&tail, 8..9), (8..8, vec![8]));
    }

    #[test]
    fn purged_records_are_hidden_at_once() {
        let mut tail = tail(0..10, 1 << 20);
        tail.hide(id(3));
        assert_eq!(seen(&tail, 0..6), (4..4, vec![4, 5]));
        assert_eq!(tail.state().last_log_id, Some(id(9)));
        tail.purge(id(20));
        assert_eq!(seen(&tail, 0..100).1, Vec::<u64>::new());
        assert_eq!(tail.state(), LogState { last_purged_log_id: Some(id(20)), last_log_id: Some(id(20)) });
        assert!(tail.is_next(21) && !tail.is_next(22));
    }

    #[test]
    fn hidden_entries_are_still_on_the_disk() {
        let mut tail = tail(0..10, 1 << 20);
        tail.purge(id(20));
        tail.hide(id(30));
        assert!(!tail.is_next(31), "the disk would have a hole");
        tail.purge(id(30));
        assert!(tail.is_next(31));
        let mut empty = Tail::new(&Recovered::default(), 1 << 20);
        assert!(empty.is_next(0));
        empty.hide(id(30));
        assert!(!empty.is_next(31), "the disk would lack the entries before");
    }

    #[test]
    fn truncated_records_are_gone() {
        let mut tail = tail(0..10, 1 << 20);
        tail.truncate(5, Some(id(4)));
        assert_eq!(seen(&tail, 0..100), (0..0, (0..5).collect()));
        assert!(tail.is_next(5));
        tail.truncate(0, None);
        assert_eq!(tail.state(), LogState::default());
    }

    #[test]
    fn a_log_read_ends_at_its_byte_limit() {
        let tail = tail(0..10, 1 << 20);
        assert_eq!(tail.read(0..10, 1).entries.len(), 1);
        assert_eq!(tail.read(2..10, 300).entries.len(), 3);
    }
}
