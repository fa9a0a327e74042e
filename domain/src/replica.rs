//! The types that `raft` and `actors` share, because neither depends on the other. The rules do not use them.

use alloc::{boxed::Box, sync::Arc, vec::Vec};
use core::{error::Error, marker::PhantomData};

use crate::{NodeId, Recorded, Timestamp};

/// One node's view of the cluster's leadership.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Leadership {
    /// `None` if the leader is unknown or silent, or if this node is cut off from the majority.
    pub leader: Option<NodeId>,
    pub term: u64,
    /// Whether this node is the leader and has applied everything that was committed before its term.
    pub is_leader: bool,
}

/// Why a node cannot use its replica.
#[derive(Debug, thiserror::Error)]
pub enum Unreadable {
    #[error("the node is stopping")]
    Stopped,
    #[error(transparent)]
    Failed(Box<dyn Error + Send + Sync>),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EventPage {
    pub events: Vec<Arc<Recorded>>,
    /// The number of the last examined event. The next page begins after it.
    pub upto: u64,
    /// Whether there may be more events.
    pub more: bool,
}

/// The retention limits for archived rows.
#[derive(Debug, Clone, Copy)]
pub struct RetentionLimits {
    /// Rows that ended before this time have expired, unless they have their own retention time.
    pub ended_since: Timestamp,
    /// The maximum number of rows to keep. Above this limit, the rows with the earliest end times expire.
    pub max: u64,
    /// The current time, used for rows that have their own retention time.
    pub now: Timestamp,
}

/// The position at which the last search stopped. The next search continues there, because RocksDB is slow to
/// skip recently deleted rows.
#[derive(Debug)]
pub struct RetentionCursor<K> {
    pub ends: Option<Vec<u8>>,
    pub expiries: Option<Vec<u8>>,
    key: PhantomData<K>,
}

impl<K> Default for RetentionCursor<K> {
    fn default() -> Self {
        RetentionCursor { ends: None, expiries: None, key: PhantomData }
    }
}
