//! State keys: their current values, stored versions, and writes.

use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};

use crate::{
    command::request::Expect,
    model::{
        ids::{Json, StateKey, Timestamp},
        snapshot::SnapshotId,
    },
};

/// The current value of a state key. The record of a deleted key remains for a while, so that its old
/// versions can still be read.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyRecord {
    pub key: StateKey,
    /// The value, or `None` if the key was deleted.
    pub value: Option<Json>,
    pub version: u64,
    /// The oldest version that is kept.
    pub version_min: u64,
    /// Log index of the last write.
    pub rev: u64,
    pub at: Timestamp,
    /// When the value is deleted automatically.
    pub expires_at: Option<Timestamp>,
}

/// The numbers that a restored cluster skips, because the lost cluster may have used them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionGap {
    /// Later versions are above this number.
    pub end: u64,
    /// The most versions that one key had stored since the previous gap.
    pub versions_before_max: u64,
}

/// A stored version of a state key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionRecord {
    pub version: u64,
    /// The value, or `None` if this write deleted the key.
    pub value: Option<Json>,
    /// Log index of the write.
    pub rev: u64,
    pub at: Timestamp,
    pub origin: ChangeOrigin,
}

/// Why a state key was written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChangeOrigin {
    /// A client or a step wrote or deleted the key.
    Write,
    /// An earlier version was restored.
    Version(u64),
    /// A snapshot was restored.
    Snapshot(SnapshotId),
    /// The key's time to live expired.
    Expiry,
}

/// A state key was written or deleted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyChange {
    pub key: StateKey,
    pub old: Option<Json>,
    /// `None` if the key was deleted.
    pub value: Option<Json>,
    pub version: u64,
    /// The oldest version that is kept.
    pub version_min: u64,
    /// When the value is deleted automatically.
    pub expires_at: Option<Timestamp>,
    pub origin: ChangeOrigin,
}

/// One write of a transaction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyWrite {
    pub key: StateKey,
    /// The new value, or `None` to delete the key.
    pub value: Option<Json>,
    pub expect: Expect,
    /// How long the value lives before it expires. By default, values never expire.
    pub ttl: Option<Duration>,
    /// The number of the earlier version that this write restores, if any.
    pub restores: Option<u64>,
}

/// Writes several keys atomically, provided that all conditions hold.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transaction {
    /// The preconditions. They may also refer to keys that are not written.
    pub compare: Vec<(StateKey, Expect)>,
    /// At most one write for each key.
    pub writes: Vec<KeyWrite>,
}

impl Transaction {
    /// Maximum number of conditions and writes together.
    pub const OPERATIONS_MAX: usize = 1_000;

    pub fn operations(&self) -> usize {
        self.compare.len() + self.writes.len()
    }
}

impl From<KeyWrite> for Transaction {
    fn from(write: KeyWrite) -> Self {
        Transaction { compare: Vec::new(), writes: Vec::from([write]) }
    }
}
