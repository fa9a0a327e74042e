//! Decides when to free the space of deleted data. RocksDB compacts only as new data arrives, so it would keep
//! that space on a quiet node, and fall behind on a busy one.

use std::{sync::Arc, time::Duration};

use tokio::time::Instant;

use super::{Limits, core::Core};
use crate::{
    error::ReadError,
    store::Compaction,
    ticker::{self, CLOCK_READ_INTERVAL},
};

/// Fewer deleted bytes do not justify a compaction of the whole state.
const DELETED_BYTES_MIN: u64 = 4 << 20;
/// Deletions have ended when they stay below `QUIET_BYTES` for this long.
const QUIET_FOR: Duration = Duration::from_secs(5);
const QUIET_BYTES: u64 = 64 << 10;
/// The assumed size of the tables that a compaction of events rewrites in a large state.
const EVENT_COMPACTION_BYTES: u64 = 1 << 30;

pub(super) struct Reclaimer {
    core: Arc<Core>,
    limits: Limits,
    /// The entries before this index are compacted.
    log_end: u64,
    /// The events before this number are compacted.
    events_end: u64,
    /// The count of deleted bytes at the last compaction of the whole state.
    reclaimed_bytes: Option<u64>,
    /// When the count of deleted bytes last grew by `QUIET_BYTES`, and its value then.
    last_deletions: (Instant, u64),
}

impl Reclaimer {
    pub(super) fn new(core: Arc<Core>, limits: Limits) -> Reclaimer {
        Reclaimer {
            core,
            limits,
            log_end: 0,
            events_end: 0,
            reclaimed_bytes: None,
            last_deletions: (Instant::now(), 0),
        }
    }

    pub(super) async fn run(mut self) {
        let mut tick = ticker::every(CLOCK_READ_INTERVAL);
        loop {
            tick.tick().await;
            let is_low = (self.core.disk_is_low)();
            self.reclaim_log(is_low).await;
            if self.reclaim_state(is_low).await.is_err() {
                return;
            }
        }
    }

    async fn reclaim_log(&mut self, is_low: bool) {
        let Core { raft, log, .. } = &*self.core;
        let end = raft.metrics().borrow().purged.map_or(0, |id| id.index + 1);
        let is_due = log.bytes(self.log_end..end) > self.limits.for_disk(is_low).snapshot_every_bytes / 8;
        if is_due && self.has_room_for(log.bytes(end..u64::MAX)) {
            log.compact(end).await;
            self.log_end = end;
        }
    }

    async fn reclaim_state(&mut self, is_low: bool) -> Result<(), ReadError> {
        let reader = &self.core.reader;
        let (tables, deleted, first_seq) = (reader.table_bytes(), reader.deleted_bytes(), reader.first_seq());
        if deleted >= self.last_deletions.1 + QUIET_BYTES {
            self.last_deletions = (Instant::now(), deleted);
        }
        let deleted_events = reader.event_bytes(self.events_end..first_seq);
        let garbage = deleted - self.reclaimed_bytes.unwrap_or(0) + deleted_events;
        let is_worthwhile = match self.reclaimed_bytes {
            // Deletions from before the start are not counted.
            None if is_low => tables >= DELETED_BYTES_MIN,
            _ => garbage >= DELETED_BYTES_MIN.max(tables / if is_low { 32 } else { 4 }),
        };
        let is_quiet = self.last_deletions.0.elapsed() >= QUIET_FOR;
        let compaction = if is_worthwhile && is_quiet && self.has_room_for(tables) {
            self.reclaimed_bytes = Some(deleted);
            Compaction::Everything
        } else if deleted_events > self.limits.event_retention.bytes / 4
            && self.has_room_for(tables.min(EVENT_COMPACTION_BYTES))
        {
            Compaction::Events(first_seq)
        } else {
            return Ok(());
        };
        reader.compact(compaction).await?;
        self.events_end = first_seq;
        tracing::debug!(
            ?compaction,
            before = tables,
            after = reader.table_bytes(),
            "the state was compacted"
        );
        Ok(())
    }

    /// A compaction may write its tables once for each of two levels while a snapshot still holds the old ones.
    fn has_room_for(&self, bytes: u64) -> bool {
        (self.core.disk_room)().is_none_or(|room| room / 2 >= bytes)
    }
}
