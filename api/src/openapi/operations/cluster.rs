//! The operations on the cluster: its members, settings and backups.

use super::Area;
use crate::{
    openapi::{ClusterConfig, operation::*},
    paths::*,
    *,
};

pub fn cluster() -> Area {
    Area {
        name: "cluster",
        title: "Cluster",
        description: "These calls [operate a cluster](/docs/operations/deploy). The examples assume three nodes.",
        operations: [whole(), members()].into_iter().flatten().collect(),
    }
}

fn whole() -> Vec<Operation> {
    vec![
        get(CLUSTER, "getCluster", "Get the cluster").ok::<ClusterReport>("All nodes, as this node sees them."),
        get(CLUSTER_ARTIFACTS, "countArtifacts", "Count missing copies of artifacts")
            .ok::<ArtifactCounts>("The counts, as this node sees them."),
        get(CLUSTER_CONFIG, "getClusterConfig", "Get the settings").reads().ok::<ClusterConfig>("All settings."),
        put(CLUSTER_CONFIG, "changeClusterConfig", "Change settings")
            .about("Settings that the body does not name keep their values.")
            .writes()
            .body::<ClusterConfig>(r#"{"maxConcurrentTasks": 200, "tasks": {"taskTimeout": "10m"}}"#)
            .ok::<ClusterConfig>("All settings."),
        get(CLUSTER_BACKUP, "downloadBackup", "Download a backup")
            .reads()
            .option("--output orc.backup")
            .empty(200, "A [backup](/docs/operations/backup) of the whole state.")
            .or("application/octet-stream", binary),
        get(CLUSTER_BACKUP_FILE, "downloadBackupFile", "Download a stored file")
            .about("`orc cluster backup --files` calls this for each file that the backup of the state lists.")
            .option("--output stored")
            .empty(200, "The file in the format of a node's folder `artifacts`.")
            .or("application/octet-stream", binary)
            .fails(&[410]),
        post(CLUSTER_SNAPSHOT, "createRaftSnapshot", "Take a Raft snapshot")
            .about("The node that answers takes the snapshot.")
            .ok::<SnapshotMade>("The log index of the snapshot."),
        get(CLUSTER_TIME, "getClusterTime", "Read the time").ok::<ClusterTime>("The cluster's time."),
        put(CLUSTER_TIME, "advanceClusterTime", "Skip time in a test")
            .about("Only `orc dev --ephemeral` with one node [moves its time](/docs/guides/testing-workflows).")
            .body::<AdvanceTime>(r#"{"time": "2020-01-01T00:00:00Z"}"#)
            .ok::<ClusterTime>("The time that the cluster has reached.")
            .fails(&[409]),
        post(CLUSTER_UPGRADE, "upgradeCluster", "Finish an upgrade")
            .about("Raises the version of the rules. After that, the nodes [cannot go back](/docs/operations/upgrade).")
            .ok::<RulesRaised>("The version of the rules.")
            .fails(&[409]),
    ]
}

fn members() -> Vec<Operation> {
    let changed = |operation: Operation| operation.ok::<Membership>("The members.").fails(&[409]);
    vec![
        get(CLUSTER_NODES, "listNodes", "List nodes").ok::<Page<NodeReport>>("All nodes, on one page."),
        get(CLUSTER_NODE, "getNode", "Get a node").ok::<NodeReport>("The node."),
        changed(post(CLUSTER_NODES, "addNode", "Check that a node has joined"))
            .about("A node joins by itself when it starts with `--join`. Until then, the response is 409.")
            .body::<AddNode>(r#"{"id": "node-3", "peerAddr": "10.0.0.3:7520", "httpAddr": "10.0.0.3:7420"}"#),
        changed(post(CLUSTER_PROMOTE, "promoteNode", "Make a learner a voter")),
        post(CLUSTER_TRANSFER, "transferLeadership", "Transfer the leadership")
            .optional_body::<TransferLeadership>(r#"{"to": "node-2"}"#)
            .ok::<LeadershipTransferred>("The new leader.")
            .fails(&[404, 409]),
        changed(delete(CLUSTER_NODE, "removeNode", "Remove a node")).query::<RemoveNodeQuery>().about(
            "The node's [artifacts move first](/docs/operations/artifact-store#remove-a-node). Repeat the call while \
             the response is 503 `STORE_UNAVAILABLE`. It is 409 if an artifact would be lost.",
        ),
    ]
}
