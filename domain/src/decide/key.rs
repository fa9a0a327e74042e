//! Decisions about state keys and their snapshots: write, delete, expire, create, restore.

use alloc::{
    collections::{BTreeMap, VecDeque},
    format, vec,
    vec::Vec,
};

use crate::{
    command::{
        rejection::{Limited, Rejection},
        request::Expect,
    },
    decide::{Decided, holds},
    event::Event,
    model::{
        ids::{StateKey, Text, Timestamp},
        key::{ChangeOrigin, KeyChange, KeyRecord, KeyWrite, Transaction},
        snapshot::{NewSnapshot, RestoreSnapshot, Snapshot, SnapshotEvent, SnapshotId, SnapshotMaker},
    },
    rules::Rules,
    state::State,
};

/// Checks a condition on a key, and returns the key's record if there is one.
pub(super) fn compared<'a>(
    state: &'a State,
    key: &StateKey,
    expect: Expect,
) -> Result<Option<&'a KeyRecord>, Rejection> {
    let known = state.keys.get(key);
    let version = known.map_or(0, |record| record.version);
    let present = known.is_some_and(|record| record.value.is_some());
    if !holds(expect, present.then_some(version)) {
        return Err(Rejection::StateVersionConflict { key: key.clone(), version, present });
    }
    Ok(known)
}

pub(super) fn write(state: &State, write: &KeyWrite) -> Result<KeyChange, Rejection> {
    if state.accounts.contains(&write.key) {
        let key = &write.key;
        return Err(Rejection::Invalid(format!("{key} is a budget: run `orc budget raise {key} USD`")));
    }
    let known = compared(state, &write.key, write.expect)?;
    if write.value.is_none() && known.is_none_or(|record| record.value.is_none()) {
        return Err(Rejection::StateKeyAbsent { key: write.key.clone() });
    }
    let origin = write.restores.map_or(ChangeOrigin::Write, ChangeOrigin::Version);
    let expires_at = write.ttl.map(|ttl| state.meta.now + ttl);
    Ok(KeyChange { value: write.value.clone(), expires_at, ..change(state, &write.key, known, origin) })
}

/// Prepares the next version of a key. The caller fills in the value.
fn change(state: &State, key: &StateKey, known: Option<&KeyRecord>, origin: ChangeOrigin) -> KeyChange {
    // A key without a record may have been deleted and evicted earlier. To avoid reusing a version number,
    // start above the highest version that any evicted key had.
    let floor = state.version_gaps().last().map_or(0, |gap| gap.end);
    let version = known.map_or(state.meta.version_forgotten, |record| record.version).max(floor) + 1;
    let kept = u64::from(state.config().versions_max);
    let oldest = known.map_or(version, |record| record.version_min);
    // The versions from before a restore stay until enough new ones exist.
    let is_short = floor > 0 && version - floor < kept;
    let version_min = if is_short { oldest } else { oldest.max((version + 1).saturating_sub(kept)) };
    let old = known.and_then(|record| record.value.clone());
    KeyChange { key: key.clone(), old, value: None, version, version_min, expires_at: None, origin }
}

pub(super) fn transact(state: &State, transaction: &Transaction) -> Decided {
    let operations = transaction.operations();
    if operations > Transaction::OPERATIONS_MAX || transaction.writes.is_empty() {
        let max = Transaction::OPERATIONS_MAX;
        let message =
            format!("a transaction has 1 to {max} conditions and writes, this one has {operations}");
        return Err(Rejection::Invalid(message));
    }
    for (key, expect) in &transaction.compare {
        compared(state, key, *expect)?;
    }
    let mut events = Vec::new();
    for (place, one) in transaction.writes.iter().enumerate() {
        if transaction.writes[..place].iter().any(|earlier| earlier.key == one.key) {
            return Err(Rejection::Invalid(format!("{} is written twice", one.key)));
        }
        events.push(Event::StateChanged(write(state, one)?));
    }
    Ok(events)
}

/// Deletes a value whose time to live has expired.
pub(super) fn expire(state: &State, key: &StateKey) -> Vec<Event> {
    vec![Event::StateChanged(change(state, key, state.keys.get(key), ChangeOrigin::Expiry))]
}

pub(super) fn create_snapshot(state: &State, new: &NewSnapshot, maker: SnapshotMaker) -> Decided {
    if state.snapshot(new.id).is_some() {
        return Err(Rejection::Invalid(format!("snapshot {} exists already", new.id)));
    }
    let same_name = |snapshot: &&Snapshot| new.name.is_some() && snapshot.name == new.name;
    if let Some(taken) = state.snapshots.iter().map(|(_, snapshot)| snapshot).find(same_name) {
        let name = taken.name.clone().unwrap_or_else(|| Text::from(""));
        return Err(Rejection::SnapshotNameTaken { name, snapshot: taken.id });
    }
    let mut events = Vec::new();
    if new.automatic {
        let own: Vec<&Snapshot> =
            state.snapshots.iter().map(|(_, one)| one).filter(|one| one.automatic).collect();
        let over = (own.len() + 1).saturating_sub(state.config().snapshots_kept as usize);
        events.extend(own.into_iter().take(over).map(|snapshot| deleted(snapshot, true)));
    }
    let limit = state.config().snapshots_max;
    let over = (state.snapshots.len() - events.len() + 1).saturating_sub(limit as usize);
    let leaving = if state.rules() >= Rules::V1 { snapshots_to_evict(state, over) } else { Vec::new() };
    if leaving.len() < over {
        return Err(Rejection::LimitExceeded { what: Limited::Snapshots, limit });
    }
    events.extend(leaving.into_iter().map(|snapshot| deleted(snapshot, true)));
    let snapshot = Snapshot {
        id: new.id,
        number: state.meta.snapshots_made + 1,
        name: new.name.clone(),
        metadata: new.metadata.clone(),
        automatic: new.automatic,
        rev: state.meta.rev,
        at: state.meta.now,
        keys: state.indexes.keys_present() as u64,
        maker: (state.rules() >= Rules::V5).then_some(maker),
    };
    events.push(Event::Snapshot(SnapshotEvent::Created(snapshot)));
    Ok(events)
}

/// Selects snapshots to evict. Only snapshots created by steps are eligible. The step with the most snapshots
/// loses its oldest snapshot first.
fn snapshots_to_evict(state: &State, count: usize) -> Vec<&Snapshot> {
    let (mut by_maker, mut makers) = (BTreeMap::<_, VecDeque<&Snapshot>>::new(), BTreeMap::new());
    for (_, snapshot) in state.snapshots.range(..).rev().filter(|_| count > 0) {
        let Some(hash) = snapshot.step_hash() else { continue };
        // A snapshot without a maker joins the newer snapshots of its step. Otherwise it would outlast them.
        let newest = *makers.entry(hash).or_insert(snapshot.maker.as_ref());
        by_maker.entry((hash, snapshot.maker.as_ref().or(newest))).or_default().push_front(snapshot);
    }
    let most = || by_maker.values_mut().max_by_key(|made| made.len())?.pop_front();
    core::iter::from_fn(most).take(count).collect()
}

fn deleted(snapshot: &Snapshot, overflow: bool) -> Event {
    Event::Snapshot(SnapshotEvent::Deleted { snapshot: snapshot.id, number: snapshot.number, overflow })
}

pub(super) fn delete_snapshot(state: &State, id: SnapshotId) -> Decided {
    Ok(vec![deleted(known(state, id)?, false)])
}

fn known(state: &State, id: SnapshotId) -> Result<&Snapshot, Rejection> {
    state.snapshot(id).ok_or(Rejection::SnapshotUnknown { snapshot: id })
}

pub(super) fn restore_snapshot(state: &State, restore: &RestoreSnapshot) -> Decided {
    let snapshot = known(state, restore.snapshot)?;
    let wanted =
        |key: &StateKey| restore.prefix.as_ref().is_none_or(|prefix| key.as_str().starts_with(&**prefix));
    let changed = changed_since(state, snapshot.number).into_iter().filter(|(key, _)| wanted(key));
    let changes: Vec<Event> =
        changed.filter_map(|(key, then)| restore_key(state, restore, key, then)).collect();
    let restored = SnapshotEvent::Restored { restore: restore.clone(), keys: changes.len() as u64 };
    Ok([vec![Event::Snapshot(restored)], changes].concat())
}

/// Returns the keys that were written since snapshot `number`, with their records at the time of that
/// snapshot. If several snapshots have saved a record of the same key, the earliest record is used.
fn changed_since(state: &State, number: u64) -> BTreeMap<&StateKey, Option<&KeyRecord>> {
    let mut changed = BTreeMap::new();
    for (_, saved) in state.saved.range((number, Text::from(""))..).rev() {
        changed.insert(&saved.key, saved.record.as_ref());
    }
    changed
}

/// Restores one key. Returns `None` if its value would not change.
fn restore_key(
    state: &State,
    restore: &RestoreSnapshot,
    key: &StateKey,
    then: Option<&KeyRecord>,
) -> Option<Event> {
    let lives = |at: Option<Timestamp>| at.is_none_or(|at| at > state.meta.now);
    let then = then.filter(|record| lives(record.expires_at));
    let value = then.and_then(|record| record.value.clone());
    let known = state.keys.get(key);
    let expires_at = then.and_then(|record| record.expires_at);
    let now = known.map_or((None, None), |record| (record.value.as_ref(), record.expires_at));
    if now == (value.as_ref(), expires_at) || value.is_none() && restore.keep_new {
        return None;
    }
    let origin = ChangeOrigin::Snapshot(restore.snapshot);
    Some(Event::StateChanged(KeyChange { value, expires_at, ..change(state, key, known, origin) }))
}

/// Performs a single write in its own transaction.
pub(super) fn set(state: &State, one: KeyWrite) -> Decided {
    Ok(vec![Event::StateChanged(write(state, &one)?)])
}

impl KeyWrite {
    /// A write without a time to live.
    pub fn new(key: StateKey, value: Option<crate::model::ids::Json>, expect: Expect) -> KeyWrite {
        KeyWrite { key, value, expect, ttl: None, restores: None }
    }
}
