//! The worker's estimate of the cluster time. The node sends the time when a session starts, and the worker
//! advances that time with a monotonic clock. Deadlines are therefore unaffected if the wall clock of the
//! worker or the node is wrong.

use std::time::{Duration, SystemTime};

use tokio::time::Instant;

#[derive(Clone, Copy, Debug)]
pub(super) struct ClusterTime {
    /// The cluster time at the instant `at`, in milliseconds since 1970.
    cluster_ms: u64,
    at: Instant,
}

impl ClusterTime {
    /// Initializes the estimate with the time that the node has just sent. Falls back to the local wall clock
    /// if the node did not send a time.
    pub(super) fn new(cluster_ms: Option<u64>) -> Self {
        let local_ms = || SystemTime::UNIX_EPOCH.elapsed().map_or(0, |since| since.as_millis() as u64);
        Self { cluster_ms: cluster_ms.unwrap_or_else(local_ms), at: Instant::now() }
    }

    /// Converts a cluster time, in milliseconds since 1970, to a local instant.
    pub(super) fn instant(self, ms: u64) -> Instant {
        self.at + Duration::from_millis(ms.saturating_sub(self.cluster_ms))
    }
}
