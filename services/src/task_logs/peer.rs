//! The messages that nodes exchange to read each other's logs. They are JSON, so that nodes of different
//! versions can understand each other.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::task_logs::{FoundLine, LineFilter, Owner};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    /// The logs to read, with the byte offset at which to start.
    pub after: Vec<(Owner, u64)>,
    pub wanted: LineFilter,
    /// How long to wait for new lines if there are none.
    pub wait: Duration,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    Lines {
        /// The lines in time order.
        lines: Vec<FoundLine>,
        /// The offset up to which each log was searched.
        upto: Vec<(Owner, u64)>,
        /// Whether there are more lines after the offsets in `upto`.
        more: bool,
        /// For a read from the end: the offset in each log before which more lines match, or 0. Older nodes do
        /// not send this field.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        earlier: Option<Vec<(Owner, u64)>>,
        /// The number of all matching lines, if it was requested.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        total: Option<u64>,
        /// See [`orc_domain::LogSource`]. Older nodes do not send this field.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        disk: Option<u32>,
    },
    /// The node could not read its disk.
    Failed,
}
