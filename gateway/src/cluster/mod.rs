//! `/cluster`: the status of the nodes, snapshots on demand, and upgrades of the cluster's rules.

pub mod backup;
pub mod config;
pub mod nodes;
pub mod system;
pub mod time;
mod upgrade;

use std::{sync::Arc, time::Duration};

use orc_api::{ClusterNode, ClusterReport, ClusterStatus, NodeRole, SnapshotMade, codes};
use orc_domain::NodeId;
use orc_raft::status::{NodeStatus, Role};
use tokio::time::{Instant, sleep};

use crate::{
    Gateway,
    http::{
        call::Call,
        problem::Refusal,
        reply::{Answered, Reply},
    },
};
pub use upgrade::{UPGRADE_HINT, upgrade};

const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// `GET /cluster`: returns this node's view of the cluster status. Works even if there is no leader.
pub async fn status(gateway: Arc<Gateway>, _: Call) -> Answered {
    Ok(Reply::json(&gateway.cluster_status().await))
}

/// `POST /cluster/snapshot`: answers when the snapshot is complete.
pub async fn snapshot(gateway: Arc<Gateway>, _: Call) -> Answered {
    let replica = gateway.cluster.replica();
    let wanted = gateway.cluster.applied();
    let until = Instant::now() + SNAPSHOT_TIMEOUT;
    while Instant::now() < until {
        // Raft ignores the request while it builds a snapshot, which may be too old.
        replica.trigger_snapshot().await;
        sleep(POLL_INTERVAL).await;
        if let Some(snapshot) = gateway.cluster.snapshot_index().await.filter(|index| *index >= wanted) {
            return Ok(Reply::json(&SnapshotMade { snapshot }));
        }
    }
    let refusal = Refusal::new(codes::OUTCOME_UNKNOWN, "the snapshot is not finished yet").maybe_executed();
    Err(refusal
        .hint("GET /api/v1/cluster shows the newest snapshot of each node")
        .retry_after(Duration::from_secs(5)))
}

/// Parses a node's name, such as `node-3`, or its number.
pub fn node_id(text: &str) -> Result<NodeId, Refusal> {
    let number = text.strip_prefix("node-").unwrap_or(text).parse();
    number.map(NodeId).map_err(|_| Refusal::bad_request(format!("`{text}` is not a node such as node-3")))
}

impl Gateway {
    pub async fn cluster_status(&self) -> ClusterReport {
        let seen = self.cluster.replica().status().await;
        let leader = seen.nodes.iter().find(|node| Some(node.id) == seen.leader);
        let leader_log = leader.and_then(|node| node.last_log);
        let status = ClusterStatus {
            cluster_id: seen.cluster.to_string(),
            leader: seen.leader.map(|leader| NodeId(leader).to_string()),
            term: self.cluster.leadership().term,
            seen_by: NodeId(seen.seen_by).to_string(),
            nodes: seen.nodes.iter().map(|node| show_node(node, leader_log)).collect(),
            rules: self.cluster.rules().number(),
            rules_known: self.actors().map_or(0, |actors| actors.rules.number()),
        };
        let learners = seen.nodes.iter().filter(|node| !node.voter);
        ClusterReport::new(status, learners.map(|node| NodeId(node.id).to_string()).collect())
    }
}

/// Converts the status of a node to its API form. If the node is down, only its name and addresses are known.
pub fn show_node(node: &NodeStatus, leader_log: Option<u64>) -> ClusterNode {
    let up = node.role != Role::Down;
    // A state hash is valid for only one log index. If the node reports a hash, show the hash's log index as
    // the applied index.
    let applied = node.state_hash.map(|(index, _)| index).or(node.applied);
    ClusterNode {
        id: NodeId(node.id).to_string(),
        role: role(node.role),
        applied,
        committed: node.committed,
        last_log: node.last_log,
        state_hash: node.state_hash.map(|(_, hash)| format!("{hash:016x}")),
        snapshot: node.snapshot,
        peer_addr: node.peer_addr.clone(),
        http_addr: node.http_addr.clone(),
        uptime_ms: up.then(|| u64::try_from(node.uptime.as_millis()).unwrap_or(u64::MAX)),
        version: up.then(|| node.version.clone()),
        lag: leader_log.zip(applied).map(|(log, applied)| log.saturating_sub(applied)),
    }
}

fn role(role: Role) -> NodeRole {
    match role {
        Role::Leader => NodeRole::Leader,
        Role::Follower => NodeRole::Follower,
        Role::Candidate => NodeRole::Candidate,
        Role::Learner => NodeRole::Learner,
        Role::Down => NodeRole::Down,
    }
}
