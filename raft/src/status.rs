//! One node's current view of the status of all nodes in the cluster.

use std::{collections::BTreeMap, time::Duration};

use orc_domain::NodeId;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    Leader,
    Follower,
    Candidate,
    Learner,
    /// The node did not answer.
    Down,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeStatus {
    pub id: u64,
    pub role: Role,
    pub voter: bool,
    pub term: u64,
    /// The leader that this node follows.
    pub leader: Option<u64>,
    /// Index of the last log entry.
    pub last_log: Option<u64>,
    /// The last index that this node knows to be committed.
    pub committed: Option<u64>,
    /// The last index applied to the state.
    pub applied: Option<u64>,
    /// The applied log index and the hash of the state. Nodes at the same index have the same hash.
    pub state_hash: Option<(u64, u64)>,
    /// Index of the last snapshot.
    pub snapshot: Option<u64>,
    /// For each peer, the last index that it has acknowledged. Only the leader reports this.
    pub matched: BTreeMap<u64, Option<u64>>,
    /// The last index purged from the log.
    pub purged: Option<u64>,
    /// Whether the quorum gate stops this node from acting as leader.
    pub held_back: bool,
    pub uptime: Duration,
    pub version: String,
    pub peer_addr: String,
    pub http_addr: String,
}

/// How far a node has committed, applied and replicated the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Progress {
    /// The last index that this node knows to be committed, or `None` if Raft does not respond.
    pub committed: Option<u64>,
    /// The last index applied to the state.
    pub applied: u64,
    /// For each peer, the number of log entries that it has yet to acknowledge. Only the leader reports this.
    pub peers_behind: BTreeMap<NodeId, u64>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterStatus {
    pub cluster: Uuid,
    /// The node that collected this status.
    pub seen_by: u64,
    /// The leader according to the node `seen_by`.
    pub leader: Option<u64>,
    /// Every member, ordered by id.
    pub nodes: Vec<NodeStatus>,
}
