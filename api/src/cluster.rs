//! Request and answer types for the cluster, its nodes and the system status.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{AddedQuery, HealthStatus};

open_enum! {
    /// The role of a node in the cluster.
    NodeRole {
        /// The node that decides the order of log entries.
        Leader => "leader",
        /// A voter that follows the leader.
        Follower => "follower",
        /// A node that follows the leader and has no vote.
        Learner => "learner",
        /// A voter that is requesting votes in order to become the leader.
        Candidate => "candidate",
        /// A node that does not answer.
        Down => "down",
    }
}

/// One node's view of the cluster, as returned by `GET /cluster`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct ClusterStatus {
    /// The id of the cluster.
    #[serde(default)]
    pub cluster_id: String,
    /// The current leader. Absent if none is known.
    #[serde(default)]
    pub leader: Option<String>,
    /// The current Raft term.
    #[serde(default)]
    pub term: u64,
    /// The node that reports this status.
    #[serde(default)]
    pub seen_by: String,
    /// All nodes of the cluster.
    #[serde(default)]
    pub nodes: Vec<ClusterNode>,
    /// The version of the state machine's rules that is active on all nodes. The rules determine how log
    /// entries are applied.
    #[serde(default)]
    pub rules: u32,
    /// The newest rules version that the reporting node supports. Once all nodes support a version above
    /// `rules`, `POST /cluster/upgrade` can activate that version.
    #[serde(default)]
    pub rules_known: u32,
}

/// One node's view of the cluster, as returned by `GET /cluster`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "ClusterStatus"))]
#[non_exhaustive]
pub struct ClusterReport {
    /// The nodes and their leader.
    #[serde(flatten)]
    pub status: ClusterStatus,
    /// The ids of the nodes without a vote, even if they are down. Absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub learners: Vec<String>,
}

impl ClusterReport {
    /// Combines a status with the ids of its learners.
    #[must_use]
    pub fn new(status: ClusterStatus, learners: Vec<String>) -> Self {
        Self { status, learners }
    }

    /// The nodes that count toward a majority. A node of release 0.1 reveals only the learners that are up.
    pub fn voters(&self) -> impl Iterator<Item = &ClusterNode> {
        let nodes = self.status.nodes.iter();
        nodes.filter(|node| node.role != NodeRole::Learner && !self.learners.contains(&node.id))
    }
}

/// The answer to `POST /cluster/upgrade`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RulesRaised {
    /// The version of the state machine's rules that is active after the upgrade.
    pub rules: u32,
}

/// A node in a [`ClusterStatus`]. For a node that is down, only its id, role and addresses are known.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct ClusterNode {
    /// The id of the node, such as `node-1`.
    pub id: String,
    /// The role of the node.
    pub role: NodeRole,
    /// The last log index that the node has applied.
    #[serde(default)]
    pub applied: Option<u64>,
    /// The last log index that the node knows to be committed.
    #[serde(default)]
    pub committed: Option<u64>,
    /// The last log index that the node has stored.
    #[serde(default)]
    pub last_log: Option<u64>,
    /// A hash of the node's state at the log index `applied`. Nodes at the same index have the same hash.
    #[serde(default)]
    pub state_hash: Option<String>,
    /// The log index of the node's newest snapshot.
    #[serde(default)]
    pub snapshot: Option<u64>,
    /// The address that other nodes connect to, as `host:port`.
    #[serde(default)]
    pub peer_addr: String,
    /// The address that clients connect to, as `host:port`.
    #[serde(default)]
    pub http_addr: String,
    /// The time since the node started, in milliseconds.
    #[serde(default)]
    pub uptime_ms: Option<u64>,
    /// The version of the node's program.
    #[serde(default)]
    pub version: Option<String>,
    /// How far the node is behind the leader, in log entries.
    #[serde(default)]
    pub lag: Option<u64>,
}

/// A node with the details that `GET /cluster/nodes` adds. A node that does not answer has no details.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct NodeReport {
    /// The role and progress of the node.
    #[serde(flatten)]
    pub node: ClusterNode,
    /// Whether the node has a vote, even if it is down.
    #[serde(default)]
    pub voter: bool,
    /// The Raft term of the node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub term: Option<u64>,
    /// The leader according to the node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<String>,
    /// The free space on the disk of the node's data folder, in bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk_free_bytes: Option<u64>,
    /// The size of that disk, in bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk_total_bytes: Option<u64>,
    /// How long one request from the responding node took, in milliseconds. Absent for the responding node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub round_trip_ms: Option<f64>,
}

impl From<ClusterNode> for NodeReport {
    fn from(node: ClusterNode) -> Self {
        Self {
            node,
            voter: false,
            term: None,
            leader: None,
            disk_free_bytes: None,
            disk_total_bytes: None,
            round_trip_ms: None,
        }
    }
}

/// The body of `POST /cluster/nodes`, which checks that a node has joined. Only `id` is used.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct AddNode {
    /// The id of the node, such as `node-4`.
    #[cfg_attr(test, schemars(with = "crate::openapi::NodeId"))]
    pub id: String,
    /// The address that other nodes connect to, as `host:port`.
    pub peer_addr: String,
    /// The address that clients connect to, as `host:port`.
    pub http_addr: String,
}

/// The query parameters of `DELETE /cluster/nodes/{id}`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RemoveNodeQuery {
    /// Removes the node without moving its files. Artifacts that have no other copy are lost.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
}

impl AddedQuery for RemoveNodeQuery {
    const NAMES: &[&str] = &["force"];
}

/// The answer to `POST /cluster/nodes`, `POST /cluster/nodes/{id}/promote` and `DELETE /cluster/nodes/{id}`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Membership {
    /// The ids of the voters after the membership change.
    pub voters: Vec<String>,
    /// The ids of the learners after the membership change.
    pub learners: Vec<String>,
}

/// The body of `POST /cluster/transfer-leadership`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct TransferLeadership {
    /// The id of the new leader, such as `node-2`. Defaults to the voter with the longest log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Option<crate::openapi::NodeId>"))]
    pub to: Option<String>,
}

/// The answer to `POST /cluster/transfer-leadership`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct LeadershipTransferred {
    /// The id of the new leader.
    pub leader: String,
}

/// The body of `PUT /cluster/time`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct AdvanceTime {
    /// The time to reach. An earlier time only waits for the work that is under way.
    pub time: crate::Timestamp,
}

impl AdvanceTime {
    /// A request to reach this time.
    #[must_use]
    pub fn to(time: crate::Timestamp) -> Self {
        Self { time }
    }
}

/// The answer of `/cluster/time`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct ClusterTime {
    /// The time by which timers fire.
    pub time: crate::Timestamp,
    /// Why a `PUT` has not finished yet, such as a task that is running. Repeat the call while this is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waits_for: Option<String>,
}

impl ClusterTime {
    /// An answer with these fields.
    #[must_use]
    pub fn new(time: crate::Timestamp, waits_for: Option<String>) -> Self {
        Self { time, waits_for }
    }
}

/// The answer to `POST /cluster/snapshot`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SnapshotMade {
    /// The last log index that the snapshot contains.
    pub snapshot: u64,
}

/// The answer to `GET /status`. It has the same shape as the result of `getStatus()` in the JavaScript
/// orchestrator API (see `tests/tests/nodes/javascript_api/README.md`).
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
pub struct SystemStatus {
    /// Whether the node has finished starting.
    pub initialized: bool,
    /// Whether all checks in `health` passed and the node can serve requests.
    pub healthy: bool,
    /// The time since the node started, in milliseconds.
    pub uptime: u64,
    /// Statistics about runs, tasks, components and state keys.
    pub components: StatusComponents,
    /// The latest health checks of the responding node.
    pub health: HealthStatus,
    /// The features that are switched off in the cluster's configuration, such as `enableMonitoring`.
    #[serde(default)]
    pub disabled: Vec<String>,
    /// The status of the cluster, with the fields of `GET /cluster`.
    #[cfg_attr(test, schemars(with = "ClusterReport"))]
    pub cluster: Value,
}

/// The sections of the answer to `GET /status`, named as in the JavaScript orchestrator API.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
pub struct StatusComponents {
    /// Statistics about runs.
    pub workflow_manager: WorkflowManagerStatus,
    /// Statistics about tasks.
    pub task_scheduler: TaskSchedulerStatus,
    /// Statistics about components.
    pub component_coordinator: ComponentCoordinatorStatus,
    /// Statistics about state keys and events.
    pub state_manager: StateManagerStatus,
}

/// The statistics about runs in the answer to `GET /status`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
pub struct WorkflowManagerStatus {
    /// The number of runs that are being executed.
    pub active_workflows: u64,
    /// The number of runs that are queued because the limit on active runs has been reached.
    pub queued_workflows: u64,
    /// The number of runs that are paused or are waiting for a person, an event, a signal or a timer. These
    /// runs do not count towards the limit on active runs.
    pub waiting_workflows: u64,
}

/// The statistics about tasks in the answer to `GET /status`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
pub struct TaskSchedulerStatus {
    /// The number of tasks that workers are executing.
    pub running_tasks: u64,
    /// The number of tasks that are waiting for a worker.
    pub queued_tasks: u64,
    /// The number of tasks on the dead-letter list.
    pub dead_tasks: u64,
    /// The number of tasks that were dropped from the dead-letter list because the list was full.
    pub dead_tasks_overflowed: u64,
    /// Paused actions, whose tasks are not assigned to workers.
    pub paused_actions: Vec<String>,
    /// The deadlocked tasks and runs that the leader found in its latest check. The list is empty in a
    /// healthy cluster.
    pub deadlocks: Vec<String>,
}

/// The statistics about components in the answer to `GET /status`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
pub struct ComponentCoordinatorStatus {
    /// The number of components that are connected to any node.
    pub connected_components: u64,
    /// The number of registered components, whether or not they are connected.
    pub registered_components: u64,
    /// The number of tasks that connected workers could take now.
    pub free_slots: u64,
    /// The number of messages that await a reply. Only components connected to the responding node are
    /// counted.
    pub messages_waiting: u64,
}

/// The statistics about state keys and events in the answer to `GET /status`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
pub struct StateManagerStatus {
    /// The number of state keys, including deleted keys whose versions are still stored.
    pub keys: u64,
    /// The sequence number (`seq`) of the newest event.
    pub last_event: u64,
    /// The log index of the state that this answer reflects.
    pub rev: u64,
}

/// The answer to `GET /info`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "camelCase")]
#[non_exhaustive]
pub struct NodeInfo {
    /// The prefix of the API's paths: `/api/v1`.
    pub api: String,
    /// The id of the cluster.
    pub cluster_id: String,
    /// The name of the program: `orc`.
    pub name: String,
    /// The id of the node that answered.
    pub node: String,
    /// The version of the program.
    pub version: String,
}
