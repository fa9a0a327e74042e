//! The settings for the Raft log, snapshots, stored events and the check of stored files.

use std::time::Duration;

use orc_raft::{
    replica::{Limits, Timings},
    store::EventRetention,
};

use super::reader::Reader;

const KEEP_ENTRIES: u64 = 10_000;

/// Controls when snapshots are taken and when the Raft log is truncated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SnapshotPolicy {
    /// The number of log entries between two snapshots.
    pub every_entries: u64,
    /// How many older log entries are kept after a snapshot. They let a slow follower catch up without
    /// downloading the snapshot.
    pub keep_entries: u64,
    /// The disk space of the log entries between two snapshots.
    pub every_bytes: u64,
    /// The disk space of the kept log entries.
    pub keep_bytes: u64,
}

impl Reader<'_> {
    pub(super) fn snapshot(&mut self) -> SnapshotPolicy {
        let default = Limits::default();
        let every_entries =
            self.number("snapshot.every-entries", 10..=100_000_000).unwrap_or(default.snapshot_every);
        let keep_entries = self.number("snapshot.keep-entries", 0..=100_000_000).unwrap_or(KEEP_ENTRIES);
        let every_bytes = scaled(default.snapshot_every_bytes, every_entries, default.snapshot_every);
        let keep_bytes = scaled(default.bytes_retained, keep_entries, KEEP_ENTRIES);
        SnapshotPolicy {
            every_entries,
            keep_entries,
            every_bytes: self.size("snapshot.every-bytes", every_bytes, "1MiB", "1024GiB"),
            keep_bytes: self.size("snapshot.keep-bytes", keep_bytes, "0", "1024GiB"),
        }
    }

    pub(super) fn events(&mut self) -> EventRetention {
        let default = EventRetention::default();
        let count = self.number("events.count", 1_000..=1_000_000_000).unwrap_or(default.count);
        EventRetention {
            count,
            age: self.duration_from("events.age", Duration::from_secs(60), default.age),
            bytes: self.size("events.bytes", scaled(default.bytes, count, default.count), "1MiB", "1024GiB"),
        }
    }

    pub(super) fn verify_interval(&mut self) -> Duration {
        self.duration_from("disk.verify-interval", Duration::from_secs(1), Timings::default().verify_interval)
    }
}

/// Raises a default size in proportion to its count, so that a raised count takes effect by itself.
fn scaled(default_bytes: u64, count: u64, default_count: u64) -> u64 {
    default_bytes * count.max(default_count) / default_count
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Layer, Layers};

    #[test]
    fn default_sizes_grow_with_their_counts() {
        for (pair, mebibytes) in [
            ("events.count=1000", [256, 128, 32]),
            ("events.count=1000000000", [256_000, 128, 32]),
            ("events.bytes=1GiB", [1024, 128, 32]),
            ("snapshot.every-entries=30000", [256, 192, 32]),
            ("snapshot.keep-entries=20000", [256, 128, 64]),
        ] {
            let mut layer = Layer::default();
            layer.set_pair(pair).expect("the setting exists");
            let mut reader = Reader { layers: &Layers(vec![layer]), errors: Vec::new() };
            let (events, log) = (reader.events(), reader.snapshot());
            assert_eq!(
                [events.bytes, log.every_bytes, log.keep_bytes].map(|bytes| bytes >> 20),
                mebibytes,
                "{pair}"
            );
        }
    }
}
