//! Stored copies of openraft's types, and rows that have no domain type. The copies keep the disk format
//! stable if openraft changes its structs.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use bytes::Bytes;
use orc_domain::{AnswerRecord, Recorded};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::types::{
    Batch, LeaderId, LogEntry, LogId, Member, Membership, Payload, SnapshotMeta, StoredMembership, Vote,
};

/// A log id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Place {
    pub term: u64,
    pub leader: u64,
    pub index: u64,
}

impl From<LogId> for Place {
    fn from(id: LogId) -> Self {
        Place { term: id.leader_id.term, leader: id.leader_id.node_id, index: id.index }
    }
}

impl From<Place> for LogId {
    fn from(place: Place) -> Self {
        LogId::new(LeaderId::new(place.term, place.leader), place.index)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct VoteRow {
    term: u64,
    node: u64,
    committed: bool,
}

impl From<&Vote> for VoteRow {
    fn from(vote: &Vote) -> Self {
        VoteRow { term: vote.leader_id.term, node: vote.leader_id.node_id, committed: vote.committed }
    }
}

impl From<VoteRow> for Vote {
    fn from(row: VoteRow) -> Self {
        let mut vote = Vote::new(row.term, row.node);
        vote.committed = row.committed;
        vote
    }
}

/// The random id (incarnation) of the data folder in which a log was created.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Owner(pub Uuid);

/// The ids of the nodes that were removed from the cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gone(pub BTreeSet<u64>);

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Members {
    configs: Vec<BTreeSet<u64>>,
    nodes: BTreeMap<u64, Member>,
}

impl From<&Membership> for Members {
    fn from(membership: &Membership) -> Self {
        Members {
            configs: membership.get_joint_config().clone(),
            nodes: membership.nodes().map(|(id, node)| (*id, node.clone())).collect(),
        }
    }
}

impl From<Members> for Membership {
    fn from(members: Members) -> Self {
        Membership::new(members.configs, members.nodes)
    }
}

/// The stored form of a log entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogRecord {
    pub place: Place,
    payload: RecordPayload,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
enum RecordPayload {
    Blank,
    Batch(Bytes),
    Members(Members),
}

impl From<&LogEntry> for LogRecord {
    fn from(entry: &LogEntry) -> Self {
        let payload = match &entry.payload {
            Payload::Blank => RecordPayload::Blank,
            Payload::Normal(batch) => RecordPayload::Batch(batch.as_bytes().clone()),
            Payload::Membership(membership) => RecordPayload::Members(membership.into()),
        };
        LogRecord { place: entry.log_id.into(), payload }
    }
}

impl From<LogRecord> for LogEntry {
    fn from(record: LogRecord) -> Self {
        let payload = match record.payload {
            RecordPayload::Blank => Payload::Blank,
            RecordPayload::Batch(bytes) => Payload::Normal(Batch::from_bytes(bytes)),
            RecordPayload::Members(members) => Payload::Membership(members.into()),
        };
        LogEntry { log_id: record.place.into(), payload }
    }
}

/// The log position that the state database has reached. It is stored with every write to the database.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    applied: Option<Place>,
    membership_at: Option<Place>,
    members: Members,
    /// The sum of the hashes of all rows that must be equal on every replica.
    pub hash: u64,
    /// The log index of the snapshot from which this database was installed. The local log may end before
    /// this index.
    pub installed: Option<u64>,
}

impl Position {
    /// The last log entry that has been applied to the rows.
    pub fn applied(&self) -> Option<LogId> {
        self.applied.map(LogId::from)
    }

    /// The index of [`Position::applied`]; zero before the first log entry.
    pub fn index(&self) -> u64 {
        self.applied.map_or(0, |place| place.index)
    }

    /// The last applied membership.
    pub fn membership(&self) -> StoredMembership {
        StoredMembership::new(self.membership_at.map(LogId::from), self.members.clone().into())
    }

    /// Makes `node` the only member, so that a new cluster can start from this state.
    pub fn reset_membership(&mut self, node: u64, member: Member) {
        self.membership_at = self.applied;
        self.members = Members { configs: vec![[node].into()], nodes: [(node, member)].into() };
        self.installed = self.applied.map(|place| place.index);
    }

    /// Moves the position to a later log entry.
    pub fn advance(&mut self, applied: Option<LogId>, membership: &StoredMembership) {
        self.applied = applied.map(Place::from);
        let at = membership.log_id().map(Place::from);
        if at != self.membership_at || self.members.configs.is_empty() {
            self.membership_at = at;
            self.members = membership.membership().into();
        }
    }
}

/// Consecutive events, stored under the sequence number of the first event.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct EventRow(pub Vec<Arc<Recorded>>);

/// Consecutive answers to idempotent requests, stored under the log index of the last answer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct AnswerRow(pub Vec<AnswerRecord>);

/// The content of a snapshot folder.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    pub id: String,
    applied: Option<Place>,
    membership_at: Option<Place>,
    members: Members,
    /// Every file in the folder except the manifest itself.
    pub files: Vec<ManifestFile>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManifestFile {
    /// The file name, without a path.
    pub name: String,
    /// The file size in bytes.
    pub size: u64,
    pub checksum: u32,
}

impl Manifest {
    /// Describes a checkpoint at `position`.
    pub fn new(id: String, position: &Position, files: Vec<ManifestFile>) -> Self {
        let Position { applied, membership_at, members, hash: _, installed: _ } = position.clone();
        Manifest { id, applied, membership_at, members, files }
    }

    pub fn meta(&self) -> SnapshotMeta {
        SnapshotMeta {
            last_log_id: self.applied.map(LogId::from),
            last_membership: StoredMembership::new(
                self.membership_at.map(LogId::from),
                self.members.clone().into(),
            ),
            snapshot_id: self.id.clone(),
        }
    }
}
