//! Keeps the latest events in memory, and reads older events from the disk.

use std::{collections::VecDeque, sync::Arc, sync::atomic::Ordering};

use orc_domain::{EventPage, Recorded};
use rocksdb::{Direction, IteratorMode, ReadOptions};

use super::{disk::StateDisk, keys, published::Published};
use crate::{
    codec::{self, EventRow},
    error::ReadError,
};

/// The approximate size limit of the events in memory.
const RING_BYTES_MAX: usize = 8 << 20;
/// The maximum number of events that are copied while holding the lock.
const COPY_MAX: usize = 1_024;
/// The maximum number of events that are examined for one page.
const SCAN_MAX: u64 = 100_000;

/// The latest events. Older ones are dropped once they are on the disk.
#[derive(Debug)]
pub struct Ring {
    events: VecDeque<Arc<Recorded>>,
    /// Approximate size of `events` in bytes.
    bytes: usize,
    /// The sequence number of the next event.
    next: u64,
    /// All events before this number are on the disk.
    stored: u64,
}

impl Ring {
    /// Creates an empty ring. All events before number `next` must be on the disk.
    pub fn new(next: u64) -> Ring {
        Ring { events: VecDeque::new(), bytes: 0, next, stored: next }
    }

    pub fn next(&self) -> u64 {
        self.next
    }

    /// The sequence number of the first event in memory.
    fn first(&self) -> u64 {
        self.next - self.events.len() as u64
    }

    pub(super) fn push(&mut self, new_events: &[Arc<Recorded>]) {
        for event in new_events {
            debug_assert_eq!(event.seq, self.next, "events are numbered without gaps");
            self.bytes += event.memory_bytes();
            self.events.push_back(event.clone());
            self.next = event.seq + 1;
        }
        self.trim();
    }

    /// Records that all events before `next` are on the disk.
    pub(super) fn stored(&mut self, next: u64) {
        self.stored = self.stored.max(next);
        self.trim();
    }

    fn trim(&mut self) {
        while self.bytes > RING_BYTES_MAX && self.first() < self.stored {
            self.bytes -= self.events.pop_front().map_or(0, |event| event.memory_bytes());
        }
    }

    /// Copies events starting at `seq`. Returns `None` if that event is no longer in memory.
    fn copy(&self, seq: u64) -> Option<Vec<Arc<Recorded>>> {
        let skip = usize::try_from(seq.checked_sub(self.first())?).ok()?;
        Some(self.events.iter().skip(skip).take(COPY_MAX).cloned().collect())
    }
}

#[derive(Debug, thiserror::Error)]
pub enum EventsError {
    #[error("events before {first_seq} are gone")]
    Compacted { first_seq: u64 },
    #[error(transparent)]
    Read(#[from] ReadError),
}

/// Reads the events after number `after`, oldest first. The page holds at most `limit` events and `bytes_max`
/// bytes. The first event is included even if it exceeds `bytes_max`.
pub(super) fn page(
    published: &Published,
    disk: &StateDisk,
    after: u64,
    limit: usize,
    bytes_max: usize,
    filter: &dyn Fn(&Recorded) -> bool,
) -> Result<EventPage, EventsError> {
    // A caller may name any position, and the next number must not overflow.
    let after = after.min(u64::MAX - 1);
    let first_seq = || published.events_first.load(Ordering::Acquire);
    let compacted = || Err(EventsError::Compacted { first_seq: first_seq() });
    if after + 1 < first_seq() {
        return compacted();
    }
    let mut page = EventPage { events: Vec::new(), upto: after, more: true };
    let mut bytes = 0;
    while page.more && page.upto - after < SCAN_MAX {
        let copied = published.ring.read().copy(page.upto + 1);
        let found = match copied {
            Some(found) => found,
            None => stored(disk, page.upto + 1)?,
        };
        // If nothing was found, the requested events may have been deleted while this page was being read.
        if found.is_empty() && page.upto + 1 < first_seq() {
            return if page.upto > after { Ok(page) } else { compacted() };
        }
        page.more = !found.is_empty();
        for event in found {
            if page.events.len() == limit {
                return Ok(page);
            }
            if filter(&event) {
                bytes += event.memory_bytes();
                if bytes > bytes_max && !page.events.is_empty() {
                    return Ok(page);
                }
                page.events.push(event.clone());
            }
            page.upto = event.seq;
        }
    }
    Ok(page)
}

/// Reads the row that contains event `seq`, and returns its events starting at `seq`.
fn stored(disk: &StateDisk, seq: u64) -> Result<Vec<Arc<Recorded>>, ReadError> {
    let start = keys::events_key(seq);
    let mut options = ReadOptions::default();
    options.set_iterate_lower_bound(keys::events_key(0));
    let mut rows = disk.db.iterator_opt(IteratorMode::From(&start, Direction::Reverse), options);
    let Some((_, value)) = rows.next().transpose()? else { return Ok(Vec::new()) };
    let EventRow(mut events) = codec::decode(&value)?;
    events.retain(|event| event.seq >= seq);
    Ok(events)
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use openraft::storage::RaftStateMachine;
    use orc_domain::{Command, Expect, Json, Proposal, Timestamp};

    use super::super::{OpenOptions, Opened, open};
    use super::*;
    use crate::types::{Batch, LeaderId, LogEntry, LogId, Payload};

    /// Builds a log entry that sets the given number of keys. Each key produces one event.
    fn record(index: u64, keys: u64) -> LogEntry {
        let set = |number: u64| {
            let (key, value) = (format!("k.{number}").parse().unwrap(), Some(Json::from(index.to_string())));
            codec::encode_proposal(&Proposal::from(Command::SetState { key, value, expect: Expect::Any }))
        };
        let batch = Batch::pack(Timestamp(index), &(0..keys).map(set).collect::<Vec<_>>()).unwrap();
        LogEntry { log_id: LogId::new(LeaderId::new(1, 1), index), payload: Payload::Normal(batch) }
    }

    #[tokio::test]
    async fn a_page_of_large_events_is_shorter() {
        let folder = tempfile::tempdir().unwrap();
        let Opened { mut machine, reader, log: _log, .. } = open(folder.path(), OpenOptions::new(1)).unwrap();
        machine.apply([record(1, 10)]).await.unwrap();
        let weight = reader.events_since(0, 1, |_| true).await.unwrap().events[0].weight();
        let (mut after, mut lengths) = (0, Vec::new());
        loop {
            let page = reader.events_within(after, 100, 4 * weight, |_| true).await.unwrap();
            lengths.push(page.events.len());
            after = page.upto;
            if !page.more {
                break;
            }
        }
        assert_eq!((lengths, after), (vec![4, 4, 2], 10), "no event is left out");
        let one = reader.events_within(0, 100, 1, |event| event.seq > 5).await.unwrap();
        assert_eq!((one.events.len(), one.upto, one.more), (1, 6, true), "a page has at least one event");
    }

    #[tokio::test]
    async fn a_burst_reaches_the_disk_without_further_writes() {
        let folder = tempfile::tempdir().unwrap();
        let options = OpenOptions { flush_interval: Duration::from_millis(10), ..OpenOptions::new(1) };
        let Opened { mut machine, reader, log: _log, .. } = open(folder.path(), options).unwrap();
        machine.apply((1..=10).map(|index| record(index, 200))).await.unwrap();
        let written = async {
            while reader.core.published.ring.read().stored <= 2_000 {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(30), written).await.expect("the flusher stops skipping");
        assert_eq!(reader.core.published.unflushed_bytes.load(Ordering::Relaxed), 0);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn a_reader_can_tell_that_an_event_was_deleted() {
        let folder = tempfile::tempdir().unwrap();
        let mut options = OpenOptions::new(1);
        (options.flush_interval, options.event_retention.count) = (Duration::from_secs(3_600), 10);
        let Opened { mut machine, reader, log: _log, .. } = open(folder.path(), options).unwrap();
        for index in 1..=15 {
            machine.apply([record(index, 1)]).await.unwrap();
            reader.flush().await.unwrap();
        }
        machine.apply([record(16, 6)]).await.unwrap();
        let (core, first) = (reader.core.clone(), reader.first_seq());
        let flushing = {
            // Holding this lock keeps the flusher from writing to the database.
            let _moving = core.published.moving.read();
            let flushing = tokio::spawn({
                let reader = reader.clone();
                async move { reader.flush().await.is_ok() }
            });
            let deadline = Instant::now() + Duration::from_secs(30);
            while reader.first_seq() == first && Instant::now() < deadline {
                std::thread::yield_now();
            }
            assert!(reader.first_seq() > first, "readers know of the deletion before it happens");
            assert_eq!(core.disk.read().events_first(0).unwrap(), Some(first), "the event is still on disk");
            flushing
        };
        assert!(flushing.await.unwrap());
        assert_eq!(core.disk.read().events_first(0).unwrap(), Some(reader.first_seq()));
    }
}
