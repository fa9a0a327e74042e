//! The rows, events, effects and progress that the apply thread publishes to the rest of the node. The apply
//! thread never waits for a reader.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    },
    time::Duration,
};

use orc_domain::{AccessRows, ClusterConfig, Effect, Recorded, Rules, State, Timestamp};
use parking_lot::{Mutex, RwLock};
use tokio::sync::{broadcast, watch};

use super::{events::Ring, view::View};
use crate::{clock::TimeEstimate, ticker::Ticker, types::LogId};

/// The effects of one or more whole log entries, in order. An empty list means that a snapshot was installed
/// and earlier effects were missed.
pub type Effects = Arc<[Effect]>;
/// The events of one or more whole log entries, in order. An empty list means that a snapshot was installed
/// and earlier events were missed.
pub type Events = Arc<[Arc<Recorded>]>;

/// The number of log entries by which a receiver may lag before it misses effects or events.
const LAG_MAX: usize = 4_096;

pub struct Published {
    pub view: View,
    pub access: watch::Sender<Arc<AccessRows>>,
    /// False before the first log entry, and while a snapshot is being loaded.
    pub access_is_known: AtomicBool,
    /// Whether the access settings have ever been changed. It is raised after `access` shows the change.
    pub access_was_set: AtomicBool,
    pub ring: RwLock<Ring>,
    /// The sequence number of the first event that can still be read.
    pub events_first: AtomicU64,
    pub events: broadcast::Sender<Events>,
    pub effects: broadcast::Sender<Effects>,
    /// An upper bound for the log index of all visible rows and events. It is raised before the rows of an
    /// entry become visible.
    pub newest: AtomicU64,
    /// The last applied log entry; all its results are visible.
    pub applied: watch::Sender<Option<LogId>>,
    /// The last log entry whose changes are synced to the state database.
    pub durable: watch::Sender<Option<LogId>>,
    /// When the next timer of the state is due.
    pub next_due: watch::Sender<Option<Timestamp>>,
    /// The cluster time of the last log entry, in milliseconds since 1970.
    pub now: AtomicU64,
    /// The cluster time as this node estimates it.
    pub estimated_time: Mutex<TimeEstimate>,
    /// Measures the local time that advances `estimated_time`.
    pub ticker: Ticker,
    pub config: RwLock<Arc<ClusterConfig>>,
    /// The version of the state machine's rules that the cluster uses.
    pub rules: RwLock<Rules>,
    /// The number of rows, events and answers that are not on the disk yet.
    pub waiting: AtomicUsize,
    /// The size of the log entries whose changes are not on the disk yet.
    pub unflushed_bytes: AtomicUsize,
    /// The size of the archived rows that this process has deleted, before compression.
    pub deleted_bytes: AtomicU64,
    /// Locked for writing while ended rows move from memory to the disk.
    pub moving: RwLock<()>,
}

impl Published {
    pub fn new(state: &State, applied: Option<LogId>, events_first: u64) -> Published {
        let published = Published {
            view: View::default(),
            access: watch::Sender::new(Arc::new(state.access_rows())),
            access_is_known: AtomicBool::new(applied.is_some()),
            access_was_set: AtomicBool::new(!state.access_settings.is_empty()),
            ring: RwLock::new(Ring::new(state.meta.seq + 1)),
            events_first: AtomicU64::new(events_first),
            events: broadcast::Sender::new(LAG_MAX),
            effects: broadcast::Sender::new(LAG_MAX),
            newest: AtomicU64::new(applied.map_or(0, |id| id.index)),
            applied: watch::Sender::new(applied),
            durable: watch::Sender::new(applied),
            next_due: watch::Sender::new(state.next_due()),
            now: AtomicU64::new(state.meta.now.0),
            estimated_time: Mutex::new(TimeEstimate::new(state.meta.now, Duration::ZERO)),
            ticker: Ticker::new(),
            config: RwLock::new(state.config().clone()),
            rules: RwLock::new(state.rules()),
            waiting: AtomicUsize::new(0),
            unflushed_bytes: AtomicUsize::new(0),
            deleted_bytes: AtomicU64::new(0),
            moving: RwLock::new(()),
        };
        published.view.replace(state);
        published
    }

    /// Publishes the results of the entries up to `applied`. Rows are published first, so that the receiver
    /// of an effect can read them.
    pub(super) fn publish(
        &self,
        state: &mut State,
        applied: LogId,
        events_before: usize,
        effects: Vec<Effect>,
    ) {
        self.newest.store(applied.index, Ordering::Release);
        self.refresh_access(state);
        self.view.refresh(state);
        let new_events = &state.journal.events[events_before..];
        if !new_events.is_empty() {
            self.ring.write().push(new_events);
            if self.events.receiver_count() > 0 {
                // An error means that all receivers have been dropped.
                let _ = self.events.send(new_events.into());
            }
        }
        self.publish_meta(state, applied);
        if !effects.is_empty() && self.effects.receiver_count() > 0 {
            let _ = self.effects.send(effects.into());
        }
    }

    /// Access rows are published before all others, so a reader never sees newer data with older rights.
    fn refresh_access(&self, state: &mut State) {
        let changed = state.access_settings.take_fresh().len()
            + state.tokens.take_fresh().len()
            + state.secrets.take_fresh().len()
            + state.sealed_settings.take_fresh().len()
            + state.repositories.take_fresh().len();
        if changed > 0 {
            self.access.send_replace(Arc::new(state.access_rows()));
            self.access_was_set.store(!state.access_settings.is_empty(), Ordering::Release);
        }
        if self.applied.borrow().is_none() {
            self.access_is_known.store(true, Ordering::Release);
        }
    }

    /// Announces that the events before `seq` are about to be deleted.
    pub(super) fn raise_events_first(&self, seq: u64) {
        self.events_first.fetch_max(seq, Ordering::AcqRel);
    }

    /// Publishes the log index and the first event number of an installed snapshot. Must be called before
    /// readers can see the snapshot's database.
    pub(super) fn announce(&self, applied: Option<LogId>, events_first: u64) {
        self.access_is_known.store(false, Ordering::Release);
        self.newest.fetch_max(applied.map_or(0, |id| id.index), Ordering::AcqRel);
        self.raise_events_first(events_first);
    }

    /// Publishes a new state. Subscribers get an empty message, which tells them that they missed events and
    /// effects.
    pub(super) fn replace(&self, state: &State, applied: LogId, events_first: u64) {
        self.newest.store(applied.index, Ordering::Release);
        self.access.send_modify(|rows| {
            *rows = Arc::new(state.access_rows());
            self.access_is_known.store(true, Ordering::Release);
        });
        self.access_was_set.store(!state.access_settings.is_empty(), Ordering::Release);
        self.view.replace(state);
        *self.ring.write() = Ring::new(state.meta.seq + 1);
        self.events_first.store(events_first, Ordering::Release);
        self.durable.send_replace(Some(applied));
        self.publish_meta(state, applied);
        // An error means that there is no receiver.
        let _ = self.events.send(Arc::new([]));
        let _ = self.effects.send(Arc::new([]));
    }

    fn publish_meta(&self, state: &State, applied: LogId) {
        self.waiting.store(state.waiting(), Ordering::Relaxed);
        let config = state.config();
        if !Arc::ptr_eq(config, &self.config.read()) {
            *self.config.write() = config.clone();
        }
        if *self.rules.read() != state.rules() {
            *self.rules.write() = state.rules();
        }
        self.applied.send_replace(Some(applied));
        self.now.store(state.meta.now.0, Ordering::Release);
        self.estimated_time.lock().adopt(TimeEstimate::new(state.meta.now, self.ticker.read().counted));
        let due = state.next_due();
        self.next_due.send_if_modified(|shown| {
            let changed = *shown != due;
            *shown = due;
            changed
        });
    }
}
