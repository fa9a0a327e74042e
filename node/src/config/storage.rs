//! The settings for the Raft log, snapshots, stored events and the check of stored files.

use std::time::Duration;

use orc_raft::{replica::Timings, store::EventRetention};

use super::reader::Reader;

/// Controls when snapshots are taken and when the Raft log is truncated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SnapshotPolicy {
    /// The number of log entries between two snapshots.
    pub every_entries: u64,
    /// How many older log entries are kept after a snapshot. They let a slow follower catch up without
    /// downloading the snapshot.
    pub keep_entries: u64,
}

impl Reader<'_> {
    pub(super) fn snapshot(&mut self) -> SnapshotPolicy {
        SnapshotPolicy {
            every_entries: self.number("snapshot.every-entries", 10..=100_000_000).unwrap_or(20_000),
            keep_entries: self.number("snapshot.keep-entries", 0..=100_000_000).unwrap_or(10_000),
        }
    }

    pub(super) fn events(&mut self) -> EventRetention {
        let default = EventRetention::default();
        EventRetention {
            count: self.number("events.count", 1_000..=1_000_000_000).unwrap_or(default.count),
            age: self.duration_from("events.age", Duration::from_secs(60), default.age),
        }
    }

    pub(super) fn verify_interval(&mut self) -> Duration {
        self.duration_from("disk.verify-interval", Duration::from_secs(1), Timings::default().verify_interval)
    }
}
