//! Maintains and rebuilds the index of archived rows. Each index entry is derived from a single row, and is
//! written and deleted together with that row.

use std::{collections::BTreeMap, hash::Hasher};

use orc_domain::{
    AccessSettings, AccessToken, Artifact, ArtifactHold, CachedOutput, CommitStatus, Component, DeadMessage,
    DeadTask, DebouncedRun, Definition, DeliveryLog, Facet, ForEachItems, Intake, KeyRecord, Listed,
    QueuedMessage, Repository, Run, RunId, RunLabels, SavedKey, Schedule, SchedulerRow, Snapshot,
    StoredSecret, Task, TaskId, Timestamp, VersionRecord, Workflow, WorkflowVersion, Workspace,
};
use rocksdb::{DB, WriteBatch};
use siphasher::sip::SipHasher13;

use super::{
    disk::StateDisk,
    keys::{self, Index, RowKey, Rows},
};
use crate::{codec::Stored, error::ReadError};

/// Raise this version when the format of the entries changes. An index with another version is rebuilt at
/// startup.
const VERSION: u8 = 2;
/// The number of writes per batch while an index is rebuilt.
const REBUILD_STEP: usize = 5_000;
/// Every key of an index fits into this many bytes.
const KEY_BYTES: usize = 32;

/// Identifies the rows that share an attribute, such as a label. The value is a 64-bit hash of the attribute.
/// Hashes can collide, so a search must also check each row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Group(pub(super) u64);

impl Group {
    /// All rows.
    pub const ALL: Group = Group(0);

    pub fn of(facet: &Facet) -> Group {
        let (kind, name, value): (u8, &str, &str) = match facet {
            Facet::Workflow(name) => (1, name, ""),
            Facet::Action(name) => (2, name, ""),
            Facet::Label(name, value) => (3, name, value),
        };
        let mut hasher = SipHasher13::new();
        hasher.write_u8(kind);
        hasher.write(name.as_bytes());
        hasher.write_u8(0xff); // ends the name, because no text has this byte
        hasher.write(value.as_bytes());
        Group(hasher.finish().max(1))
    }
}

/// The index entries of an archived row.
#[derive(Debug)]
pub struct Entries {
    ended_at: Timestamp,
    expires_at: Option<Timestamp>,
    status: u8,
    /// The groups of the row: [`Group::ALL`] first, then its workflow or action, then its labels. Empty if
    /// the row is hidden from lists.
    groups: Vec<Group>,
}

pub trait Indexed {
    /// `None` if the table has no index, or the row has not ended.
    fn entries(&self) -> Option<Entries> {
        None
    }
}

impl Indexed for Component {}
impl Indexed for KeyRecord {}
impl Indexed for VersionRecord {}
impl Indexed for Definition {}
impl Indexed for ForEachItems {}
impl Indexed for DeadTask {}
impl Indexed for CachedOutput {}
impl Indexed for Snapshot {}
impl Indexed for SavedKey {}
impl Indexed for QueuedMessage {}
impl Indexed for DeadMessage {}
impl Indexed for Workflow {}
impl Indexed for WorkflowVersion {}
impl Indexed for Schedule {}
impl Indexed for Artifact {}
impl Indexed for ArtifactHold {}
impl Indexed for RunLabels {}
impl Indexed for Workspace {}
impl Indexed for SchedulerRow {}
impl Indexed for DebouncedRun {}
impl Indexed for DeliveryLog {}
impl Indexed for Intake {}
impl Indexed for orc_domain::Head {}
impl Indexed for orc_domain::Account {}
impl Indexed for orc_domain::Cost {}
impl Indexed for orc_domain::MicroUsd {}
impl Indexed for orc_domain::Guess {}
impl Indexed for orc_domain::JournalEntry {}
impl Indexed for orc_domain::JournalUsers {}
impl Indexed for CommitStatus {}
impl Indexed for orc_domain::WorkItem {}
impl Indexed for AccessSettings {}
impl Indexed for AccessToken {}
impl Indexed for StoredSecret {}
impl Indexed for orc_domain::SealedSetting {}
impl Indexed for Repository {}
impl Indexed for orc_domain::Environment {}
impl Indexed for orc_domain::Grantee {}

impl Indexed for Run {
    fn entries(&self) -> Option<Entries> {
        entries_of(self)
    }
}

impl Indexed for Task {
    fn entries(&self) -> Option<Entries> {
        entries_of(self)
    }
}

fn entries_of<V: Listed>(row: &V) -> Option<Entries> {
    let mut groups = Vec::new();
    if row.is_listed() {
        groups.push(Group::ALL);
        groups.extend(row.facets().iter().map(Group::of));
    }
    let ended_at = row.ended_at()?;
    let expires_at = row.retention().map(|retention| ended_at + retention);
    Some(Entries { ended_at, expires_at, status: row.status_number(), groups })
}

/// Row counts are stored only for a row's first two groups: [`Group::ALL`] and its workflow or action.
const COUNTED: usize = 2;

/// One batch's adjustments to the row counts.
pub type CountChanges = BTreeMap<Count, i64>;

/// Names a stored row count.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Count {
    prefix: u8,
    /// The group and status. `None` counts all archived rows, including rows hidden from lists.
    of: Option<(Group, u8)>,
}

impl Entries {
    pub fn put<K: RowKey>(&self, batch: &mut WriteBatch, counts: &mut CountChanges, index: Index, key: &K) {
        for group in &self.groups {
            batch.put(group_key(index, *group, self.status, key), []);
        }
        batch.put(self.end_key(index, key), self.end_value());
        if let Some(until) = self.expires_at {
            batch.put([expiry_prefix(index), end_place(until, key)].concat(), []);
        }
        self.count(counts, index, 1);
    }

    pub fn delete<K: RowKey>(
        &self,
        batch: &mut WriteBatch,
        counts: &mut CountChanges,
        index: Index,
        key: &K,
    ) {
        for group in &self.groups {
            batch.delete(group_key(index, *group, self.status, key));
        }
        batch.delete(self.end_key(index, key));
        if let Some(until) = self.expires_at {
            batch.delete([expiry_prefix(index), end_place(until, key)].concat());
        }
        self.count(counts, index, -1);
    }

    /// Updates the total number of archived rows. Also updates the counts per group, unless the row is hidden
    /// from lists.
    fn count(&self, counts: &mut CountChanges, index: Index, change: i64) {
        *counts.entry(Count { prefix: index.counts, of: None }).or_default() += change;
        for group in self.groups.iter().take(COUNTED) {
            let of = Some((*group, self.status));
            *counts.entry(Count { prefix: index.counts, of }).or_default() += change;
        }
    }

    fn end_key<K: RowKey>(&self, index: Index, key: &K) -> Vec<u8> {
        [&[index.ends, self.status][..], &end_place(self.ended_at, key)[..]].concat()
    }

    /// Builds the row's value for the end-time index. This value lets a search skip the row without reading
    /// it. The value holds the row's workflow or action group, unless the row is hidden from lists. An extra
    /// byte follows if the row has its own retention time.
    fn end_value(&self) -> Vec<u8> {
        let mut value = self.groups.get(1).map_or_else(Vec::new, |group| group.0.to_be_bytes().to_vec());
        value.extend(self.expires_at.map(|_| OWN_RETENTION));
        value
    }
}

/// In the end-time index, this byte marks a row that has its own retention time.
const OWN_RETENTION: u8 = 1;

/// Decodes the group from a value of the end-time index. Returns `None` if the row is hidden from lists.
pub fn counted_of(value: &[u8]) -> Option<Group> {
    value.first_chunk().copied().map(u64::from_be_bytes).map(Group)
}

/// Whether a value of the end-time index marks its row as having its own retention time.
pub fn has_own_retention(value: &[u8]) -> bool {
    value.len() % 8 == 1
}

/// The index prefix for rows with this group and status. The key of the row follows the prefix.
pub fn group_prefix(index: Index, group: Group, status: u8) -> Vec<u8> {
    grouped(index.groups, group, status)
}

fn grouped(prefix: u8, group: Group, status: u8) -> Vec<u8> {
    let mut out = Vec::with_capacity(KEY_BYTES);
    out.push(prefix);
    out.extend_from_slice(&group.0.to_be_bytes());
    out.push(status);
    out
}

fn group_key<K: RowKey>(index: Index, group: Group, status: u8, key: &K) -> Vec<u8> {
    let mut out = group_prefix(index, group, status);
    key.write(&mut out);
    out
}

/// The prefix of the end-time index for rows with this status. The bytes of [`end_place`] follow the prefix.
pub fn end_prefix(index: Index, status: u8) -> Vec<u8> {
    vec![index.ends, status]
}

/// The prefix of the index by expiry time. The bytes of [`end_place`] follow the prefix.
pub fn expiry_prefix(index: Index) -> Vec<u8> {
    vec![index.expiries]
}

/// Encodes the end time and key of a row, so that the bytes sort by time and then by key.
pub fn end_place<K: RowKey>(ended_at: Timestamp, key: &K) -> Vec<u8> {
    let mut out = Vec::with_capacity(KEY_BYTES);
    out.extend_from_slice(&ended_at.0.to_be_bytes());
    key.write(&mut out);
    out
}

/// Decodes the result of [`end_place`].
pub fn end_of<K: RowKey>(place: &[u8]) -> Option<(Timestamp, K)> {
    let (at, key) = place.split_first_chunk::<8>()?;
    Some((Timestamp(u64::from_be_bytes(*at)), K::read(key)?))
}

fn count_key(Count { prefix, of }: Count) -> Vec<u8> {
    of.map_or_else(|| vec![prefix], |(group, status)| grouped(prefix, group, status))
}

/// Adds the updated row counts to a write batch.
pub fn write_counts(db: &DB, batch: &mut WriteBatch, changes: CountChanges) -> Result<(), rocksdb::Error> {
    for (counted, change) in changes.into_iter().filter(|(_, change)| *change != 0) {
        let key = count_key(counted);
        match stored_count(db, &key)?.saturating_add_signed(change) {
            0 => batch.delete(key),
            count => batch.put(key, count.to_be_bytes()),
        }
    }
    Ok(())
}

/// The number of archived rows with this group and status. Counts exist only for [`Group::ALL`], workflows
/// and actions.
pub fn count(db: &DB, index: Index, group: Group, status: u8) -> Result<u64, rocksdb::Error> {
    stored_count(db, &count_key(Count { prefix: index.counts, of: Some((group, status)) }))
}

/// The number of all archived rows.
pub fn count_total(db: &DB, index: Index) -> Result<u64, rocksdb::Error> {
    stored_count(db, &count_key(Count { prefix: index.counts, of: None }))
}

fn stored_count(db: &DB, key: &[u8]) -> Result<u64, rocksdb::Error> {
    let count = |value: &[u8]| value.try_into().map(u64::from_be_bytes).unwrap_or(0);
    Ok(db.get_pinned(key)?.map_or(0, |value| count(&value)))
}

/// Rebuilds the index if it is missing or has another version. A new database gets an empty index.
pub fn ensure(disk: &StateDisk) -> Result<(), ReadError> {
    if disk.db.get_pinned(keys::INDEXED)?.is_some_and(|version| *version == [VERSION]) {
        return Ok(());
    }
    rebuild::<RunId, Run>(disk, keys::RUNS)?;
    rebuild::<TaskId, Task>(disk, keys::TASKS)?;
    disk.db.put(keys::INDEXED, [VERSION])?;
    Ok(())
}

fn rebuild<K: RowKey, V: Stored + Indexed>(disk: &StateDisk, rows: Rows) -> Result<(), ReadError> {
    let index = rows.index.expect("only tables with an index are indexed");
    let mut batch = WriteBatch::default();
    for prefix in [index.groups, index.ends, index.counts, index.expiries] {
        batch.delete_range([prefix], [prefix + 1]);
    }
    let mut counts = CountChanges::new();
    disk.each(rows.archive, |key, value| {
        let (key, row) = disk.row::<K, V>(key, value)?;
        if let Some(entries) = row.entries() {
            entries.put(&mut batch, &mut counts, index, &key);
        }
        if batch.len() >= REBUILD_STEP {
            disk.db.write(std::mem::take(&mut batch))?;
        }
        Ok(())
    })?;
    disk.db.write(batch)?;
    let mut batch = WriteBatch::default();
    write_counts(&disk.db, &mut batch, counts)?;
    Ok(disk.db.write(batch)?)
}
