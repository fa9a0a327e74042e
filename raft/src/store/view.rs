//! The readers' view of the rows in memory. It holds the live rows, and the ended rows that are not on the
//! disk yet. Readers hold a lock for only a few rows at a time, so they never block the apply thread for
//! long.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Bound,
    sync::Arc,
};

use orc_domain::{
    CacheKey, CachedOutput, Change, Component, ComponentId, DeadMessage, DeadTask, Definition, DefinitionId,
    ForEachItems, ForEachItemsKey, Held, KeyRecord, Listed, MessageId, MessagePlace, PackedSummary,
    QueuedMessage, Row, Run, RunId, Schedule, ScheduleId, Snapshot, State, StateKey, Table, Task, TaskId,
    VersionRecord, Workflow, WorkflowName, WorkflowVersion,
};
use parking_lot::RwLock;

use super::{
    keys::RowKey,
    tally::{Tally, counted, counted_held},
};

const SHARDS: usize = 16;
/// The maximum number of rows that are examined while holding a lock.
const PIECE: usize = 512;
/// Decoding a packed row counts as examining this many rows.
const DECODE_COST: usize = 16;
/// A search stops after it has decoded this many rows of one shard.
const DECODED_MAX: usize = 8_192;

/// A table that is split into shards, each with its own lock.
#[derive(Debug)]
pub struct Shards<K, V> {
    shards: [RwLock<BTreeMap<K, Held<V>>>; SHARDS],
}

impl<K, V> Default for Shards<K, V> {
    fn default() -> Self {
        Shards { shards: std::array::from_fn(|_| RwLock::new(BTreeMap::new())) }
    }
}

/// Keys from `lower` (inclusive) to `upper` (exclusive).
#[derive(Debug, Clone)]
pub struct Span<K> {
    pub lower: Option<K>,
    pub upper: Option<K>,
}

pub type Range<K> = (Bound<K>, Bound<K>);

/// Whether the range is empty. `BTreeMap::range` panics for most empty ranges.
fn is_empty<K: Ord>((lower, upper): &Range<K>) -> bool {
    match (lower, upper) {
        (Bound::Included(lower), Bound::Included(upper)) => lower > upper,
        (
            Bound::Included(lower) | Bound::Excluded(lower),
            Bound::Included(upper) | Bound::Excluded(upper),
        ) => lower >= upper,
        (Bound::Unbounded, _) | (_, Bound::Unbounded) => false,
    }
}

impl<K: RowKey> Span<K> {
    fn bounds(&self) -> (Bound<&K>, Bound<&K>) {
        let lower = self.lower.as_ref().map_or(Bound::Unbounded, Bound::Included);
        (lower, self.upper.as_ref().map_or(Bound::Unbounded, Bound::Excluded))
    }

    fn is_empty(&self) -> bool {
        matches!((&self.lower, &self.upper), (Some(lower), Some(upper)) if lower >= upper)
    }
}

impl<K: RowKey, V: Clone> Shards<K, V> {
    pub fn get(&self, key: &K) -> Row<V> {
        let held = self.shard(key).read().get(key).cloned();
        held.map(Held::into_whole)
    }

    /// Returns the first `count` rows starting at `from`, in key order.
    pub fn first(&self, from: Bound<&K>, count: usize) -> Vec<(K, Arc<V>)> {
        let mut rows = Vec::new();
        for shard in &self.shards {
            rows.extend(shard.read().range((from, Bound::Unbounded)).take(count).map(shared));
        }
        sort_by_key(&mut rows, true);
        whole(rows, count)
    }

    /// Returns the last `count` rows of a span, in descending key order.
    pub fn last(&self, span: &Span<K>, count: usize) -> Vec<(K, Arc<V>)> {
        let mut rows = Vec::new();
        if span.is_empty() {
            return Vec::new();
        }
        for shard in &self.shards {
            rows.extend(shard.read().range(span.bounds()).rev().take(count).map(shared));
        }
        sort_by_key(&mut rows, false);
        whole(rows, count)
    }

    /// Returns at most `count` matching rows of a range. The search runs in ascending key order if `forward`
    /// is set, and in descending order otherwise.
    pub fn search(
        &self,
        range: &Range<K>,
        forward: bool,
        count: usize,
        wanted: &dyn Fn(&V) -> bool,
    ) -> Vec<(K, Arc<V>)> {
        self.search_packed(range, forward, count, &|_| true, wanted).0
    }

    /// Like [`Shards::search`], but skips the packed rows that fail `may_match`. If the search stops early,
    /// it also returns the key up to which its result is complete.
    pub fn search_packed(
        &self,
        range: &Range<K>,
        forward: bool,
        count: usize,
        may_match: &dyn Fn(&PackedSummary) -> bool,
        wanted: &dyn Fn(&V) -> bool,
    ) -> (Vec<(K, Arc<V>)>, Option<K>) {
        let (mut rows, mut stops) = (Vec::new(), Vec::new());
        for shard in &self.shards {
            let (mut found, mut decoded) = (0, 0);
            let mut rest = Some(range.clone());
            while let Some(range) =
                rest.take().filter(|range| found < count && decoded < DECODED_MAX && !is_empty(range))
            {
                let shard = shard.read();
                let mut visited = 0;
                let mut visit = |(key, held): (&K, &Held<V>)| {
                    visited += 1;
                    let matching = match held {
                        Held::Whole(row) => wanted(row).then(|| row.clone()),
                        Held::Packed(packed) if may_match(&packed.summary) => {
                            visited += DECODE_COST;
                            decoded += 1;
                            stops.extend((decoded == DECODED_MAX).then(|| key.clone()));
                            let row = packed.unpack();
                            wanted(&row).then_some(row)
                        }
                        Held::Packed(_) => None,
                    };
                    if let Some(row) = matching {
                        found += 1;
                        rows.push((key.clone(), row));
                    }
                    (visited >= PIECE || found == count).then(|| Bound::Excluded(key.clone()))
                };
                let mut piece = shard.range(range.clone());
                rest = match forward {
                    true => piece.find_map(&mut visit).map(|last| (last, range.1)),
                    false => piece.rev().find_map(&mut visit).map(|last| (range.0, last)),
                };
            }
        }
        sort_by_key(&mut rows, forward);
        rows.truncate(count);
        (rows, if forward { stops.into_iter().min() } else { stops.into_iter().max() })
    }

    pub(super) fn keys(&self) -> BTreeSet<K> {
        self.shards.iter().flat_map(|shard| shard.read().keys().cloned().collect::<Vec<_>>()).collect()
    }

    /// Blocks writes to the shard of a key until the result is dropped.
    #[cfg(test)]
    pub(super) fn hold<'a>(&'a self, key: &K) -> impl Sized + use<'a, K, V> {
        Box::new(self.shard(key).read())
    }

    pub(super) fn set(&self, fresh: Vec<(K, Row<V>)>) {
        for (key, row) in fresh {
            self.put(key, row);
        }
    }

    /// Sets the row for a key, and returns the row that it replaces.
    pub(super) fn put(&self, key: K, row: Row<V>) -> Option<Held<V>> {
        self.put_held(key, row.map(Held::Whole))
    }

    pub(super) fn put_held(&self, key: K, row: Option<Held<V>>) -> Option<Held<V>> {
        let mut shard = self.shard(&key).write();
        match row {
            Some(row) => shard.insert(key, row),
            None => shard.remove(&key),
        }
    }

    /// Removes ended rows from memory once `changes` are on the disk, and calls `left` for each removed row.
    /// A newer row with the same key stays.
    pub(super) fn settle(&self, changes: &[Change<K, V>], left: impl Fn(&V)) {
        for change in changes {
            if let Change::Archive { key, row, was_stored: _ } = change {
                let mut shard = self.shard(key).write();
                if matches!(shard.get(key), Some(Held::Whole(seen)) if Arc::ptr_eq(seen, row)) {
                    shard.remove(key);
                    left(row);
                }
            }
        }
    }

    /// Packs the changed rows in the table and here. All changes of the table must have been published.
    pub(super) fn pack(&self, table: &mut Table<K, V>, changes: &[Change<K, V>]) {
        for change in changes {
            if let Change::Put(key, _) = change
                && let Some(packed) = table.pack(key)
            {
                self.put_held(key.clone(), Some(packed.clone()));
            }
        }
    }

    fn replace(&self, table: &Table<K, V>) {
        let mut shards: [BTreeMap<K, Held<V>>; SHARDS] = std::array::from_fn(|_| BTreeMap::new());
        for (key, row) in table.all_held() {
            shards[key.spread() % SHARDS].insert(key.clone(), row.clone());
        }
        for (shard, rows) in self.shards.iter().zip(shards) {
            *shard.write() = rows;
        }
    }

    fn shard(&self, key: &K) -> &RwLock<BTreeMap<K, Held<V>>> {
        &self.shards[key.spread() % SHARDS]
    }
}

/// Both directions share one comparison, because each closure compiles the whole sort again for each table.
fn sort_by_key<K: Ord, V>(rows: &mut [(K, V)], forward: bool) {
    rows.sort_unstable_by(|one, other| one.0.cmp(&other.0));
    if !forward {
        rows.reverse();
    }
}

fn whole<K, V>(rows: Vec<(K, Held<V>)>, count: usize) -> Vec<(K, Arc<V>)> {
    rows.into_iter().take(count).map(|(key, row)| (key, row.into_whole())).collect()
}

fn shared<K: Clone, V: Clone>((key, row): (&K, &Held<V>)) -> (K, Held<V>) {
    (key.clone(), row.clone())
}

/// Tracks a table's row counts and pending deletions for use in list queries.
#[derive(Debug)]
pub struct Ledger<K> {
    /// The counts of the rows in memory.
    pub tally: Tally,
    /// The keys of deleted rows whose deletion has not been flushed yet.
    gone: RwLock<BTreeSet<K>>,
}

impl<K> Default for Ledger<K> {
    fn default() -> Self {
        Ledger { tally: Tally::default(), gone: RwLock::default() }
    }
}

impl<K: RowKey> Ledger<K> {
    /// Whether a row is deleted, although the disk still has it.
    pub fn is_gone(&self, key: &K) -> bool {
        self.gone.read().contains(key)
    }

    fn refresh<V: Listed + Clone>(&self, shards: &Shards<K, V>, table: &mut Table<K, V>) {
        for (key, row) in table.take_fresh() {
            if row.is_none() && table.is_forgotten(&key) {
                self.gone.write().insert(key.clone());
            } else if self.is_gone(&key) {
                self.gone.write().remove(&key);
            }
            let before = shards.put(key, row.clone());
            // The group for which a row is counted never changes, so only the status is compared.
            let same = matches!((&before, &row), (Some(Held::Whole(before)), Some(row)) if before.status_number() == row.status_number());
            if !same {
                self.tally.moved(before.as_ref().and_then(counted_held), row.as_deref().and_then(counted));
            }
        }
    }

    pub(super) fn settle<V: Listed + Clone>(&self, shards: &Shards<K, V>, changes: &[Change<K, V>]) {
        shards.settle(changes, |row| self.tally.moved(counted(row), None));
        for change in changes {
            if let Change::Forget(key) = change {
                self.gone.write().remove(key);
            }
        }
    }

    fn replace<V: Listed + Clone>(&self, table: &Table<K, V>) {
        self.tally.replace(table.all_held().map(|(_, row)| counted_held(row)));
        self.gone.write().clear();
    }
}

#[derive(Debug, Default)]
pub struct View {
    pub runs: Shards<RunId, Run>,
    pub tasks: Shards<TaskId, Task>,
    pub components: Shards<ComponentId, Component>,
    /// The state keys, including deleted ones.
    pub keys: Shards<StateKey, KeyRecord>,
    /// Holds only the versions that are not on the disk yet.
    pub versions: Shards<(StateKey, u64), VersionRecord>,
    /// Holds only the definitions that are in use.
    pub definitions: Shards<DefinitionId, Definition>,
    pub run_ledger: Ledger<RunId>,
    pub task_ledger: Ledger<TaskId>,
    /// Items of `foreach` steps.
    pub foreach_items: Shards<ForEachItemsKey, ForEachItems>,
    /// The dead-letter list.
    pub dead: Shards<TaskId, DeadTask>,
    pub workflows: Shards<WorkflowName, Workflow>,
    /// Holds only the versions that are not on the disk yet.
    pub workflow_versions: Shards<(WorkflowName, u64), WorkflowVersion>,
    pub schedules: Shards<ScheduleId, Schedule>,
    /// Outputs of steps, cached for later runs.
    pub outputs: Shards<CacheKey, CachedOutput>,
    /// Named snapshots of the state keys.
    pub snapshots: Shards<u64, Snapshot>,
    pub messages: Shards<MessagePlace, QueuedMessage>,
    /// Durable messages on the dead-letter list.
    pub dead_messages: Shards<MessageId, DeadMessage>,
    pub accounts: Shards<StateKey, orc_domain::Account>,
    pub costs: Shards<TaskId, orc_domain::Cost>,
    pub run_costs: Shards<RunId, orc_domain::MicroUsd>,
    pub guesses: Shards<RunId, orc_domain::Guess>,
    /// Holds only the entries that are not on the disk yet.
    pub journal_entries: Shards<orc_domain::EntryKey, orc_domain::JournalEntry>,
}

impl View {
    /// Publishes the changes since the last call.
    pub(super) fn refresh(&self, state: &mut State) {
        // A reader that finds a journal's length in a run or task must find its entries too.
        self.journal_entries.set(state.journal_entries.take_fresh());
        state.journal_users.take_fresh(); // read by the rules only
        self.run_ledger.refresh(&self.runs, &mut state.runs);
        self.task_ledger.refresh(&self.tasks, &mut state.tasks);
        self.components.set(state.components.take_fresh());
        self.keys.set(state.keys.take_fresh());
        self.versions.set(state.versions.take_fresh());
        self.definitions.set(state.definitions.take_fresh());
        self.foreach_items.set(state.foreach_items.take_fresh());
        self.dead.set(state.dead.take_fresh());
        self.workflows.set(state.workflows.take_fresh());
        self.workflow_versions.set(state.workflow_versions.take_fresh());
        self.schedules.set(state.schedules.take_fresh());
        self.outputs.set(state.outputs.take_fresh());
        self.snapshots.set(state.snapshots.take_fresh());
        state.saved.take_fresh(); // read from the disk only, together with the keys
        state.debounced.take_fresh(); // read through `inspect`
        state.deliveries.take_fresh(); // read through `inspect`
        state.intakes.take_fresh(); // read through `inspect`
        state.heads.take_fresh(); // read through `inspect`
        state.work_items.take_fresh(); // read through `inspect`
        state.statuses.take_fresh(); // read through `inspect`
        state.environments.take_fresh(); // read through `inspect`
        state.grantees.take_fresh(); // read through `inspect`
        state.workspaces.take_fresh();
        state.scheduler.take_fresh();
        state.artifacts.take_fresh(); // read through `inspect`
        state.artifact_holds.take_fresh(); // read through `inspect`
        state.run_labels.take_fresh(); // read by the rules only
        self.messages.set(state.messages.take_fresh());
        self.dead_messages.set(state.dead_messages.take_fresh());
        self.accounts.set(state.accounts.take_fresh());
        self.costs.set(state.costs.take_fresh());
        self.run_costs.set(state.run_costs.take_fresh());
        self.guesses.set(state.guesses.take_fresh());
    }

    /// Publishes a new state.
    pub(super) fn replace(&self, state: &State) {
        self.runs.replace(&state.runs);
        self.tasks.replace(&state.tasks);
        self.components.replace(&state.components);
        self.keys.replace(&state.keys);
        self.versions.replace(&state.versions);
        self.definitions.replace(&state.definitions);
        self.run_ledger.replace(&state.runs);
        self.task_ledger.replace(&state.tasks);
        self.foreach_items.replace(&state.foreach_items);
        self.dead.replace(&state.dead);
        self.workflows.replace(&state.workflows);
        self.workflow_versions.replace(&state.workflow_versions);
        self.schedules.replace(&state.schedules);
        self.outputs.replace(&state.outputs);
        self.snapshots.replace(&state.snapshots);
        self.messages.replace(&state.messages);
        self.dead_messages.replace(&state.dead_messages);
        self.accounts.replace(&state.accounts);
        self.costs.replace(&state.costs);
        self.run_costs.replace(&state.run_costs);
        self.guesses.replace(&state.guesses);
        self.journal_entries.replace(&state.journal_entries);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use uuid::Uuid;

    fn id(number: u128) -> RunId {
        RunId(Uuid::from_u128(number))
    }

    fn shards(ids: impl Iterator<Item = u128>) -> Shards<RunId, u128> {
        let shards = Shards::default();
        shards.set(ids.map(|number| (id(number), Some(Arc::new(number)))).collect());
        shards
    }

    fn numbers(rows: Vec<(RunId, Arc<u128>)>) -> Vec<u128> {
        rows.into_iter().map(|(_, row)| *row).collect()
    }

    #[test]
    fn a_long_search_of_packed_rows_returns_where_it_stopped() {
        let summary = PackedSummary { is_listed: true, status: 0, counted_by: 0, labels: 0 };
        let row =
            Held::Packed(Arc::new(orc_domain::Packed { bytes: Box::default(), decode: |_| 0_u128, summary }));
        let shards = shards(0..0);
        let keys: Vec<RunId> = (0..1_000_000)
            .map(id)
            .filter(|key| key.spread().is_multiple_of(SHARDS))
            .take(DECODED_MAX + 10)
            .collect();
        for key in &keys {
            shards.put_held(*key, Some(row.clone()));
        }
        let all = (Bound::Unbounded, Bound::Unbounded);
        let stop = |forward: bool, may_match: bool| {
            shards.search_packed(&all, forward, 1, &|_| may_match, &|_| false).1
        };
        assert_eq!((stop(true, true), stop(false, true)), (Some(keys[DECODED_MAX - 1]), Some(keys[10])));
        assert_eq!(stop(true, false), None, "skipped rows do not count");
    }

    #[test]
    fn pages_follow_the_keys_over_all_shards() {
        let shards = shards(0..100);
        let all = Span { lower: None, upper: None };
        assert_eq!(numbers(shards.first(Bound::Excluded(&id(4)), 3)), [5, 6, 7]);
        assert_eq!(numbers(shards.last(&all, 3)), [99, 98, 97]);
        let some = Span { lower: Some(id(10)), upper: Some(id(12)) };
        assert_eq!(numbers(shards.last(&some, 9)), [11, 10]);
        let none = Span { lower: Some(id(12)), upper: Some(id(12)) };
        assert!(shards.last(&none, 9).is_empty());
    }

    #[test]
    fn an_ended_row_stays_until_the_disk_has_it() {
        let shards = shards(0..1);
        let row = shards.get(&id(0)).unwrap();
        let other = Change::Archive { key: id(0), row: Arc::new(0), was_stored: true };
        shards.settle(&[other], |_| ());
        assert!(shards.get(&id(0)).is_some(), "a newer row of the same key");
        shards.settle(&[Change::Archive { key: id(0), row, was_stored: true }], |_| ());
        assert!(shards.get(&id(0)).is_none());
    }
}
