//! Lists and compares state keys, either in the current state or in a named snapshot. Each read uses one
//! consistent view of the database, and does not block writers.

use std::{collections::BTreeMap, sync::Arc};

use orc_domain::{KeyRecord, SavedKey, SavedPlace, StateKey};
use rocksdb::{IteratorMode, ReadOptions, Snapshot};

use super::{
    StateReader,
    disk::StateDisk,
    keys::{self, row_key},
};
use crate::{codec, error::ReadError};

/// A state key that differs between two points in time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyDifference {
    pub key: StateKey,
    /// `None` if the key had no value.
    pub before: Option<KeyRecord>,
    /// `None` if the key has no value.
    pub after: Option<KeyRecord>,
}

/// A selection of state keys, in order.
#[derive(Debug, Clone, Default)]
pub struct Keys {
    pub prefix: String,
    /// Selects only keys that sort after this key.
    pub after: Option<StateKey>,
}

impl Keys {
    fn has(&self, key: &StateKey) -> bool {
        key.as_str().starts_with(&self.prefix) && self.after.as_ref().is_none_or(|after| after < key)
    }
}

/// A consistent view of the database.
struct View<'d> {
    disk: &'d StateDisk,
    rows: Snapshot<'d>,
}

/// The old records of the keys that changed after a snapshot. `None` means that the key did not exist.
type Saved = BTreeMap<StateKey, Option<KeyRecord>>;

impl View<'_> {
    fn of(disk: &StateDisk) -> View<'_> {
        View { disk, rows: disk.db.snapshot() }
    }

    /// Returns the old records of the keys that changed after snapshot `number`. If a key also has records
    /// for later snapshots, the earliest record is used.
    fn saved(&self, number: u64) -> Result<Saved, ReadError> {
        let mut saved = Saved::new();
        let mut options = ReadOptions::default();
        let first = row_key(keys::SAVED.live, &(number, "".into()) as &SavedPlace);
        options.set_iterate_range(first..vec![keys::SAVED.live + 1]);
        for item in self.rows.iterator_opt(IteratorMode::Start, options) {
            let row = codec::decode::<SavedKey>(&item?.1)?;
            saved.entry(row.key).or_insert(row.record);
        }
        Ok(saved)
    }

    fn now(&self, key: &StateKey) -> Result<Option<KeyRecord>, ReadError> {
        let found = self.rows.get_pinned(row_key(keys::KEYS.live, key))?;
        Ok(found.map(|bytes| codec::decode(&bytes)).transpose()?)
    }

    /// Visits the selected keys in order and calls `with` for each key that had a value. Stops when `with`
    /// returns `false`.
    fn each(
        &self,
        number: Option<u64>,
        wanted: &Keys,
        mut with: impl FnMut(KeyRecord) -> bool,
    ) -> Result<(), ReadError> {
        let mut saved = number.map(|number| self.saved(number)).transpose()?.unwrap_or_default();
        let mut goes_on = |row: Option<KeyRecord>| {
            row.filter(|row| row.value.is_some() && wanted.has(&row.key)).is_none_or(&mut with)
        };
        let from = wanted.after.as_ref().map_or(wanted.prefix.as_str(), |after| after.as_str());
        let mut options = ReadOptions::default();
        let first = [&[keys::KEYS.live], from.max(wanted.prefix.as_str()).as_bytes()].concat();
        options.set_iterate_range(first..vec![keys::KEYS.live + 1]);
        for item in self.rows.iterator_opt(IteratorMode::Start, options) {
            let (key, value) = item?;
            let (key, row) = self.disk.row::<StateKey, KeyRecord>(&key, &value)?;
            if !key.as_str().starts_with(&wanted.prefix) {
                break;
            }
            // A key that was deleted after the snapshot may have no row any more. List it from the record
            // that was saved for the snapshot.
            while let Some(forgotten) = saved.first_entry().filter(|first| *first.key() < key) {
                if !goes_on(forgotten.remove()) {
                    return Ok(());
                }
            }
            if !goes_on(saved.remove(&key).unwrap_or(Some(row))) {
                return Ok(());
            }
        }
        saved.into_values().all(goes_on);
        Ok(())
    }

    /// Returns the selected keys that differ between `from` and `to`, in key order.
    fn differences(
        &self,
        from: u64,
        to: Option<u64>,
        wanted: &Keys,
        limit: usize,
    ) -> Result<Vec<KeyDifference>, ReadError> {
        let before = self.saved(from)?;
        let after = to.map(|to| self.saved(to)).transpose()?.unwrap_or_default();
        let mut names: Vec<&StateKey> =
            before.keys().chain(after.keys()).filter(|key| wanted.has(key)).collect();
        names.sort_unstable();
        names.dedup();
        let mut found = Vec::new();
        for key in names {
            let at = |saved: &Saved| -> Result<Option<KeyRecord>, ReadError> {
                let row = saved.get(key).cloned().map_or_else(|| self.now(key), Ok)?;
                Ok(row.filter(|row| row.value.is_some()))
            };
            let (before, after) = (at(&before)?, at(&after)?);
            let value = |row: &Option<KeyRecord>| row.as_ref().map(|row| (row.value.clone(), row.expires_at));
            if value(&before) != value(&after) {
                found.push(KeyDifference { key: key.clone(), before, after });
            }
            if found.len() == limit {
                break;
            }
        }
        Ok(found)
    }
}

/// Each of these methods sees all changes that were applied before it was called.
impl StateReader {
    /// Returns at most `limit` keys that have a value. Reads snapshot `number` if given, and the current
    /// state otherwise.
    pub async fn keys_at(
        &self,
        number: Option<u64>,
        wanted: Keys,
        limit: usize,
    ) -> Result<Vec<Arc<KeyRecord>>, ReadError> {
        self.flush().await?;
        let read = move |disk: &StateDisk| {
            let mut found = Vec::new();
            View::of(disk).each(number, &wanted, |row| {
                found.push(Arc::new(row));
                found.len() < limit
            })?;
            Ok(found)
        };
        self.blocking(move |_, disk| read(disk)).await
    }

    /// Returns at most `limit` keys that differ between two snapshots. If `to` is `None`, the snapshot
    /// `from` is compared with the current state.
    pub async fn key_differences(
        &self,
        from: u64,
        to: Option<u64>,
        wanted: Keys,
        limit: usize,
    ) -> Result<Vec<KeyDifference>, ReadError> {
        self.flush().await?;
        self.blocking(move |_, disk| View::of(disk).differences(from, to, &wanted, limit)).await
    }

    /// Calls `with` in key order for each selected key that has a value, and then once more with `None`.
    /// Stops early if `with` returns `false`. Reads snapshot `number` if given, and the current state
    /// otherwise. The callback may block, because it runs on a dedicated thread.
    pub async fn each_key(
        &self,
        number: Option<u64>,
        wanted: Keys,
        mut with: impl FnMut(Option<KeyRecord>) -> bool + Send + 'static,
    ) -> Result<(), ReadError> {
        self.flush().await?;
        let mut read = move |disk: &StateDisk| {
            let mut goes_on = true;
            View::of(disk).each(number, &wanted, |row| {
                goes_on = with(Some(row));
                goes_on
            })?;
            if goes_on {
                with(None);
            }
            Ok(())
        };
        self.read_on_own_thread(move |_, disk| read(disk)).await
    }
}
