//! Request and answer types for the recent throughput of the cluster.

use serde::{Deserialize, Serialize};

use super::Timestamp;

/// The query parameters of `GET /activity`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct ActivityQuery {
    /// The period: `1h` (the default) in buckets of one minute, or `24h` in buckets of 15 minutes.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(extend("enum" = ["1h", "24h"])))]
    pub window: Option<String>,
}

/// The answer to `GET /activity`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Activity {
    /// The start of the period that was counted. It is later than the start of the window if the node has
    /// started since then, and has found no earlier runs or more than 10,000.
    pub since: Timestamp,
    /// The node's start, if it is later than `since`. Attempts are counted only from then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub attempts_since: Option<Timestamp>,
    /// The length of each bucket in milliseconds.
    pub bucket_ms: u64,
    /// The buckets without gaps, oldest first. The last one contains the current time.
    pub buckets: Vec<ActivityBucket>,
}

/// The work of the whole cluster in one interval.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct ActivityBucket {
    /// The start of the interval.
    pub at: Timestamp,
    /// The number of runs that completed.
    pub completed: u64,
    /// The number of runs that failed or timed out.
    pub failed: u64,
    /// The number of runs that were cancelled.
    pub cancelled: u64,
    /// The number of attempts that started.
    pub attempts: u64,
    /// The mean time that these attempts waited for a worker, in milliseconds. Absent if none started.
    #[serde(default)]
    pub queue_wait_ms: Option<u64>,
}
