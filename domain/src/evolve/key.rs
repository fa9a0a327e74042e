//! Applies events about state keys and snapshots, and saves the old records that snapshots still need.

use alloc::vec::Vec;
use core::ops::Range;

use crate::{
    RuleChange, SchedulerRow, StateKey, Timestamp, VersionGap,
    model::{
        ids::Text,
        key::{KeyChange, KeyRecord, VersionRecord},
        snapshot::{SavedKey, SavedPlace, SnapshotEvent},
    },
    state::State,
};

/// The maximum number of deleted keys that one write evicts. A write deletes at most one key, so evicting two
/// gradually removes any excess.
const KEYS_EVICTED_PER_WRITE: usize = 2;

pub(super) fn changed(state: &mut State, change: &KeyChange) {
    // Ignore the old value in the event, which is only meant for subscribers. The stored row is the source of
    // truth.
    let KeyChange { key, old: _, value, version, version_min, expires_at, origin } = change;
    let (rev, at) = (state.meta.rev, state.meta.now);
    let before = state.keys.share(key);
    let oldest = before.as_ref().map_or(*version_min, |record| record.version_min);
    forget_versions(state, key, oldest..*version_min);
    let kept = VersionRecord { version: *version, value: value.clone(), rev, at, origin: *origin };
    state.versions.insert_archived((key.clone(), *version), kept);
    let (key, value) = (key.clone(), value.clone());
    put(
        state,
        before.as_deref(),
        KeyRecord {
            key,
            value,
            version: *version,
            version_min: *version_min,
            rev,
            at,
            expires_at: *expires_at,
        },
    );
    for _ in 0..KEYS_EVICTED_PER_WRITE {
        forget_oldest(state);
    }
}

fn forget_versions(state: &mut State, key: &StateKey, range: Range<u64>) {
    let (mut stored, mut first) = (Vec::new(), range.start);
    for gap in state.version_gaps().iter().filter(|gap| range.contains(&gap.end)) {
        stored.push(first..first + gap.versions_before_max);
        first = gap.end + 1;
    }
    for version in stored.into_iter().flatten().chain(first..range.end) {
        state.versions.forget_archived((key.clone(), version));
    }
}

/// After a restore, versions and numbers of messages continue above the fencing token, which has just jumped. A client
/// may still have a number of the lost cluster.
pub(crate) fn skip_numbers(state: &mut State) {
    if !state.has(RuleChange::RestoresSkipNumbers) {
        return;
    }
    let (end, mut gaps) = (state.meta.token.0, state.version_gaps().to_vec());
    let first = gaps.last().map_or(0, |gap| gap.end + 1);
    let counts =
        state.keys.iter().map(|(_, row)| (row.version + 1).saturating_sub(row.version_min.max(first)));
    gaps.push(VersionGap { end, versions_before_max: counts.max().unwrap_or(0) });
    super::scheduling::set_row(state, SchedulerRow::VersionGaps(gaps), true);
    state.meta.messages_sent = state.meta.messages_sent.max(end);
}

/// Postpones the expiry of a value. The version stays, because the holder of a lock renews it by that version.
pub(super) fn renew(state: &mut State, key: &StateKey, until: Timestamp) {
    if let Some(before) = state.keys.share(key) {
        put(state, Some(&before), KeyRecord { expires_at: Some(until), ..(*before).clone() });
    }
}

/// Evicts the oldest deleted key and its versions, if there are too many deleted keys.
fn forget_oldest(state: &mut State) {
    let oldest = state.indexes.key_to_evict(state.config().keys_deleted_max, state.meta.rev);
    let Some(record) = oldest.and_then(|key| state.keys.get(key)).cloned() else { return };
    forget_versions(state, &record.key, record.version_min..record.version + 1);
    state.meta.version_forgotten = state.meta.version_forgotten.max(record.version);
    state.indexes.remove_key(&record);
    state.keys.remove(&record.key);
}

fn put(state: &mut State, before: Option<&KeyRecord>, record: KeyRecord) {
    if let Some((newest, _)) = state.snapshots.iter().next_back() {
        let place = (*newest, Text::from(record.key.as_str()));
        match state.saved.get(&place) {
            None => {
                let saved = SavedKey { key: record.key.clone(), record: before.cloned() };
                state.saved.insert(place, saved);
            }
            // The key has no value now and had none in the latest snapshot, so the saved record is no longer
            // needed.
            Some(saved) if record.value.is_none() && !saved.has_value() => state.saved.remove(&place),
            Some(_) => {}
        }
    }
    if let Some(before) = before {
        state.indexes.remove_key(before);
    }
    state.indexes.add_key(&record);
    state.keys.insert(record.key.clone(), record);
}

pub(super) fn snapshot_changed(state: &mut State, event: &SnapshotEvent) {
    match event {
        SnapshotEvent::Created(snapshot) => {
            state.meta.snapshots_made = snapshot.number;
            state.snapshots.insert(snapshot.number, snapshot.clone());
        }
        SnapshotEvent::Deleted { number, .. } => delete_and_merge(state, *number),
        SnapshotEvent::Restored { .. } => {} // the events that follow change the keys
    }
}

/// Deletes a snapshot and moves its saved records to the previous snapshot. If both snapshots have saved the
/// same key, the previous snapshot keeps its own record.
fn delete_and_merge(state: &mut State, number: u64) {
    state.snapshots.remove(&number);
    let heir = state.snapshots.range(..number).next_back().map(|(number, _)| *number);
    let of_it = (number, Text::from(""))..(number + 1, Text::from(""));
    let places: Vec<SavedPlace> = state.saved.range(of_it).map(|(place, _)| place.clone()).collect();
    for place in places {
        let saved = state.saved.get(&place).cloned().expect("the place is one of those listed above");
        state.saved.remove(&place);
        let Some(inherited) = heir.map(|heir| (heir, place.1)) else { continue };
        let (name, key) = (inherited.1.clone(), saved.key.clone());
        if !state.saved.contains(&inherited) {
            state.saved.insert(inherited.clone(), saved);
        }
        // A saved record is unnecessary if the key is absent from the previous snapshot, all later snapshots
        // and the current state.
        let is_needless = state.saved.get(&inherited).is_some_and(|saved| !saved.has_value())
            && state.keys.get(&key).is_none_or(|record| record.value.is_none())
            && !state
                .snapshots
                .range(number..)
                .any(|(later, _)| state.saved.contains(&(*later, name.clone())));
        if is_needless {
            state.saved.remove(&inherited);
        }
    }
}
