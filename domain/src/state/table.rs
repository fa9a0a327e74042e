//! A table of live rows. The table tracks changes so that they can be published to readers and written to
//! disk. When a run or task ends, its row moves from memory to the archive on disk.

use alloc::{
    collections::{BTreeMap, BTreeSet, VecDeque, btree_map::Entry},
    sync::Arc,
    vec::Vec,
};
use core::{
    cell::{OnceCell, RefCell},
    ops::{Bound, RangeBounds},
};

use crate::state::held::{Held, Packer};

/// The number of decoded copies of packed rows that [`Table::trim_unpacked`] tolerates.
const UNPACKED_MAX: usize = 16_384;

/// A row that is shared with readers, or `None` if the row was removed.
pub type Row<V> = Option<Arc<V>>;

/// A pending disk write for one row.
#[derive(Debug)]
pub enum Change<K, V> {
    /// Inserts or updates a live row.
    Put(K, Arc<V>),
    /// Deletes a live row.
    Delete(K),
    /// Writes the row to the archive, and deletes it from the live rows if it was there.
    Archive {
        key: K,
        /// The row in its final form.
        row: Arc<V>,
        /// Whether the row was previously written to disk as a live row.
        was_stored: bool,
    },
    /// Deletes the row from the archive.
    Forget(K),
}

#[derive(Debug, Clone)]
struct Slot<V> {
    row: Held<V>,
    /// The decoded copy of a packed row that was borrowed.
    unpacked: OnceCell<Arc<V>>,
    stored: bool,
    /// Whether the row's key is in `Table::touched`.
    touched: bool,
}

impl<V: Clone> Slot<V> {
    fn new(value: V, stored: bool) -> Slot<V> {
        Slot { row: Held::Whole(Arc::new(value)), unpacked: OnceCell::new(), stored, touched: false }
    }

    fn share(&self) -> Arc<V> {
        self.unpacked.get().cloned().unwrap_or_else(|| self.row.clone().into_whole())
    }

    fn update<T>(&mut self, change: impl FnOnce(&mut V) -> T) -> T {
        match &mut self.row {
            Held::Whole(row) => change(Arc::make_mut(row)),
            Held::Packed(packed) => {
                let mut row = self.unpacked.take().unwrap_or_else(|| packed.unpack());
                let result = change(Arc::make_mut(&mut row));
                self.row = Held::Whole(row);
                result
            }
        }
    }

    fn pack(&mut self, packer: Option<Packer<V>>) -> Option<&Held<V>> {
        let Held::Whole(row) = &self.row else { return None };
        self.row = Held::Packed(Arc::new(packer?(row)?));
        Some(&self.row)
    }
}

/// Live rows sorted by key, with the changes since the last [`Table::drain`].
#[derive(Debug, Clone)]
pub struct Table<K, V> {
    rows: BTreeMap<K, Slot<V>>,
    /// Keys of changed rows, listed once each. Some of these rows may have been removed since.
    touched: Vec<K>,
    deleted: BTreeSet<K>,
    archived: BTreeMap<K, (Arc<V>, bool)>,
    forgotten: BTreeSet<K>,
    fresh: Vec<K>,
    packer: Option<Packer<V>>,
    /// The keys of the slots that got a decoded copy, oldest first.
    unpacked: RefCell<VecDeque<K>>,
}

impl<K: Ord + Clone, V: Clone> Default for Table<K, V> {
    fn default() -> Self {
        Table {
            rows: BTreeMap::new(),
            touched: Vec::new(),
            deleted: BTreeSet::new(),
            archived: BTreeMap::new(),
            forgotten: BTreeSet::new(),
            fresh: Vec::new(),
            packer: None,
            unpacked: RefCell::default(),
        }
    }
}

impl<K: Ord + Clone, V: Clone> Table<K, V> {
    pub fn get(&self, key: &K) -> Option<&V> {
        self.rows.get(key).map(|slot| self.read(key, slot))
    }

    fn read<'a>(&self, key: &K, slot: &'a Slot<V>) -> &'a V {
        let row: &Arc<V> = match &slot.row {
            Held::Whole(row) => row,
            Held::Packed(packed) => slot.unpacked.get_or_init(|| {
                self.unpacked.borrow_mut().push_back(key.clone());
                packed.unpack()
            }),
        };
        row
    }

    pub fn share(&self, key: &K) -> Row<V> {
        self.rows.get(key).map(Slot::share)
    }

    pub(crate) fn share_all(&self) -> BTreeMap<K, Arc<V>> {
        self.rows.iter().map(|(key, slot)| (key.clone(), slot.share())).collect()
    }

    /// Returns a row that is live or was archived since the last [`Table::drain`]. Never base a decision on
    /// the result: it can differ between nodes, because they call `drain` at different times. Use this method
    /// only for rows that the current log entry affects.
    pub fn latest(&self, key: &K) -> Option<&V> {
        self.get(key).or_else(|| self.archived.get(key).map(|(row, _)| &**row))
    }

    pub fn contains(&self, key: &K) -> bool {
        self.rows.contains_key(key)
    }

    pub fn len(&self) -> usize {
        self.rows.len()
    }

    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Live rows in key order. Each packed row gets a decoded copy, which [`Table::all_held`] avoids.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (&K, &V)> {
        self.rows.iter().map(move |(key, slot)| (key, self.read(key, slot)))
    }

    /// Live rows of a range, in key order.
    pub fn range(&self, range: impl RangeBounds<K>) -> impl DoubleEndedIterator<Item = (&K, &V)> {
        self.rows.range(range).map(move |(key, slot)| (key, self.read(key, slot)))
    }

    pub(crate) fn insert(&mut self, key: K, value: V) {
        // Ids grow with time, so a new run or task rarely needs a search of the ended rows.
        let may_have_ended = self.archived.last_key_value().is_some_and(|(last, _)| *last >= key);
        let ended = may_have_ended && self.archived.remove(&key).is_some_and(|(_, was_stored)| was_stored);
        let stored = self.deleted.remove(&key) || ended;
        let fresh = Slot::new(value, stored);
        let slot = match self.rows.entry(key.clone()) {
            Entry::Occupied(known) => {
                let slot = known.into_mut();
                (slot.row, slot.unpacked) = (fresh.row, fresh.unpacked);
                slot
            }
            Entry::Vacant(place) => place.insert(fresh),
        };
        touch(slot, &key, &mut self.touched);
        self.fresh.push(key);
    }

    /// Changes a live row in place. Does nothing if the key has no live row.
    pub(crate) fn update<T>(&mut self, key: &K, change: impl FnOnce(&mut V) -> T) -> Option<T> {
        let slot = self.rows.get_mut(key)?;
        let result = slot.update(change);
        touch(slot, key, &mut self.touched);
        self.mark_fresh(key);
        Some(result)
    }

    fn mark_fresh(&mut self, key: &K) {
        if self.fresh.last() != Some(key) {
            self.fresh.push(key.clone());
        }
    }

    /// Removes a live row permanently, without archiving it.
    pub(crate) fn remove(&mut self, key: &K) {
        if let Some(slot) = self.rows.remove(key) {
            self.fresh.push(key.clone());
            if slot.stored {
                self.deleted.insert(key.clone());
            }
        }
    }

    /// Moves a live row to the archive.
    pub(crate) fn archive(&mut self, key: &K) {
        if let Some(slot) = self.rows.remove(key) {
            self.mark_fresh(key);
            self.forgotten.remove(key);
            self.archived.insert(key.clone(), (slot.row.into_whole(), slot.stored));
        }
    }

    /// Writes a row directly to the archive.
    pub(crate) fn insert_archived(&mut self, key: K, value: V) {
        self.fresh.push(key.clone());
        self.forgotten.remove(&key);
        self.archived.insert(key, (Arc::new(value), false));
    }

    /// Deletes a row from the archive.
    pub(crate) fn forget_archived(&mut self, key: K) {
        if let Some((_, true)) = self.archived.remove(&key) {
            self.deleted.insert(key.clone());
        }
        self.fresh.push(key.clone());
        self.forgotten.insert(key);
    }

    /// Whether the row was deleted from the archive since the last [`Table::drain`].
    pub fn is_forgotten(&self, key: &K) -> bool {
        self.forgotten.contains(key)
    }

    /// Restores a live row from the disk.
    pub fn restore(&mut self, key: K, value: V) {
        let mut slot = Slot::new(value, true);
        slot.pack(self.packer);
        self.rows.insert(key, slot);
    }

    /// Sets the function for [`Table::restore`] and [`Table::pack`]. Without one, all rows stay whole.
    pub fn pack_with(&mut self, packer: Packer<V>) {
        self.packer = Some(packer);
    }

    /// Offers a whole row to the packer, and returns its new form. The next change makes it whole again.
    pub fn pack(&mut self, key: &K) -> Option<&Held<V>> {
        self.rows.get_mut(key)?.pack(self.packer)
    }

    pub fn held(&self, key: &K) -> Option<&Held<V>> {
        self.rows.get(key).map(|slot| &slot.row)
    }

    /// Live rows in key order, without decoding any.
    pub fn all_held(&self) -> impl Iterator<Item = (&K, &Held<V>)> {
        self.rows.iter().map(|(key, slot)| (key, &slot.row))
    }

    /// The rows that are not packed. Use it only to find rows in a state that the packer leaves whole.
    pub fn all_whole(&self) -> impl Iterator<Item = &V> {
        self.rows.values().filter_map(|slot| match &slot.row {
            Held::Whole(row) => Some(&**row),
            Held::Packed(_) => None,
        })
    }

    /// Live rows from a key on. No decoded copy stays in the table.
    pub(crate) fn share_from(&self, from: Bound<K>) -> impl Iterator<Item = Arc<V>> {
        self.rows.range((from, Bound::Unbounded)).map(|(_, slot)| slot.share())
    }

    /// Drops the decoded copies of packed rows that exceed their limit.
    pub fn trim_unpacked(&mut self) {
        let keys = self.unpacked.get_mut();
        for key in keys.drain(..keys.len().saturating_sub(UNPACKED_MAX)) {
            if let Some(slot) = self.rows.get_mut(&key) {
                slot.unpacked.take();
            }
        }
    }

    /// Returns the keys that changed since the last call, with their current rows. A key may occur more than
    /// once. A row that has ended is returned in its final form.
    pub fn take_fresh(&mut self) -> Vec<(K, Row<V>)> {
        let fresh = core::mem::take(&mut self.fresh);
        let row_of = |key: &K| {
            let live = self.rows.get(key).map(Slot::share);
            live.or_else(|| self.archived.get(key).map(|(row, _)| row.clone()))
        };
        fresh
            .into_iter()
            .map(|key| {
                let row = row_of(&key);
                (key, row)
            })
            .collect()
    }

    /// Returns the disk writes that have accumulated since the last call. A key occurs at most once for each
    /// kind of write.
    pub fn drain(&mut self) -> Vec<Change<K, V>> {
        let mut changes = Vec::with_capacity(self.archived.len() + self.touched.len().min(self.rows.len()));
        for key in core::mem::take(&mut self.touched) {
            // Removed rows are handled after this loop. If a row was removed and reinserted, its key is
            // listed twice, and clearing `slot.touched` prevents a second write.
            if let Some(slot) = self.rows.get_mut(&key).filter(|slot| slot.touched) {
                (slot.stored, slot.touched) = (true, false);
                changes.push(Change::Put(key, slot.share()));
            }
        }
        changes.extend(core::mem::take(&mut self.deleted).into_iter().map(Change::Delete));
        for (key, (row, was_stored)) in core::mem::take(&mut self.archived) {
            changes.push(Change::Archive { key, row, was_stored });
        }
        changes.extend(core::mem::take(&mut self.forgotten).into_iter().map(Change::Forget));
        changes
    }

    /// Number of writes that the disk has not received yet.
    pub fn waiting(&self) -> usize {
        self.touched.len() + self.deleted.len() + self.archived.len() + self.forgotten.len()
    }
}

fn touch<K: Clone, V>(slot: &mut Slot<V>, key: &K, touched: &mut Vec<K>) {
    if !slot.touched {
        slot.touched = true;
        touched.push(key.clone());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::{format, string::String};

    fn drained(table: &mut Table<u8, u8>) -> String {
        format!("{:?}", table.drain())
    }

    fn packed_table(rows: usize) -> Table<usize, u8> {
        let mut table = Table::<usize, u8>::default();
        table.pack_with(|row| {
            let summary = crate::PackedSummary { is_listed: true, status: 0, counted_by: 0, labels: 0 };
            Some(crate::Packed { bytes: [*row].into(), decode: |bytes| bytes[0], summary })
        });
        (0..rows).for_each(|key| table.restore(key, 1));
        table
    }

    #[test]
    fn a_packed_row_shows_its_latest_change() {
        let mut table = packed_table(3);
        let values = |table: &Table<usize, u8>| Vec::from_iter(table.iter().map(|(_, row)| *row));
        assert_eq!(values(&table), [1, 1, 1]);
        table.update(&0, |row| *row += 1);
        table.insert(1, 7);
        table.archive(&2);
        assert!(table.pack(&0).is_some() && table.pack(&1).is_some());
        assert_eq!(values(&table), [2, 7]);
        let written = format!("{:?}", table.drain());
        assert_eq!(written, "[Put(0, 2), Put(1, 7), Archive { key: 2, row: 1, was_stored: true }]");
    }

    #[test]
    fn decoded_copies_of_packed_rows_are_limited() {
        let mut table = packed_table(UNPACKED_MAX + 10);
        assert!(table.iter().all(|(_, row)| *row == 1));
        table.trim_unpacked();
        assert_eq!(table.rows.values().filter(|slot| slot.unpacked.get().is_some()).count(), UNPACKED_MAX);
    }

    #[test]
    fn a_row_touched_often_is_written_once() {
        let mut table = Table::default();
        table.insert(1, 1);
        table.update(&1, |value| *value = 2);
        table.update(&1, |value| *value = 3);
        assert_eq!(drained(&mut table), "[Put(1, 3)]");
        assert_eq!(drained(&mut table), "[]");
    }

    #[test]
    fn a_row_that_never_reached_the_disk_leaves_no_trace() {
        let mut table = Table::default();
        table.insert(1, 1);
        table.remove(&1);
        assert_eq!(drained(&mut table), "[]");
        table.insert(2, 2);
        drained(&mut table);
        table.remove(&2);
        assert_eq!(drained(&mut table), "[Delete(2)]");
    }

    #[test]
    fn an_ended_row_moves_to_the_archive() {
        let mut table = Table::default();
        table.insert(1, 1);
        drained(&mut table);
        table.archive(&1);
        table.insert(2, 2);
        table.archive(&2);
        assert_eq!(table.take_fresh().last(), Some(&(2, Some(Arc::new(2)))));
        assert_eq!(
            drained(&mut table),
            "[Archive { key: 1, row: 1, was_stored: true }, Archive { key: 2, row: 2, was_stored: false }]"
        );
        table.forget_archived(1);
        assert!(table.is_forgotten(&1));
        assert_eq!(drained(&mut table), "[Forget(1)]");
    }

    #[test]
    fn a_row_that_ended_and_was_deleted_at_once_leaves_no_trace() {
        let mut table = Table::default();
        table.insert(1, 1);
        drained(&mut table);
        table.archive(&1);
        table.forget_archived(1);
        assert_eq!(drained(&mut table), "[Delete(1), Forget(1)]");
    }

    #[test]
    fn a_row_that_ended_and_came_back_is_live() {
        let mut table = Table::default();
        table.insert(1, 1);
        drained(&mut table);
        table.archive(&1);
        table.insert(1, 2);
        assert_eq!(drained(&mut table), "[Put(1, 2)]");
        table.archive(&1);
        assert_eq!(drained(&mut table), "[Archive { key: 1, row: 2, was_stored: true }]");
    }

    #[test]
    fn a_key_deleted_and_written_again_is_put() {
        let mut table = Table::default();
        table.insert(1, 1);
        drained(&mut table);
        table.remove(&1);
        table.insert(1, 5);
        assert_eq!(drained(&mut table), "[Put(1, 5)]");
        table.remove(&1);
        assert_eq!(drained(&mut table), "[Delete(1)]");
    }
}
