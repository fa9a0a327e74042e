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
    },
    /// The node could not read its disk.
    Failed,
}

/// The format on the wire. The variant name distinguishes log requests from requests about components.
#[derive(Serialize, Deserialize)]
enum Envelope<R> {
    ReadLogs(R),
}

impl Request {
    /// Parses a request from another node. `None` if it is not about logs.
    pub fn of_bytes(bytes: &[u8]) -> Option<Request> {
        serde_json::from_slice(bytes).ok().map(|Envelope::ReadLogs(request)| request)
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        serde_json::to_vec(&Envelope::ReadLogs(self)).expect("a request has only string keys")
    }
}

impl Answer {
    /// Parses a response. `None` if the node does not support the request.
    pub fn of_bytes(bytes: &[u8]) -> Option<Answer> {
        serde_json::from_slice(bytes).ok()
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("an answer has only string keys")
    }
}
