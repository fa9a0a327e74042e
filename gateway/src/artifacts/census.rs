//! Counts the files that lack a copy. The counts come from the rows, so they include repairs that still wait.

use std::sync::Arc;

use orc_api::ArtifactCounts;
use orc_domain::NodeId;
use orc_raft::status::Role;

use super::{
    copies::COPIES,
    upkeep::{reachable_nodes, stored_files},
};
use crate::{
    Gateway,
    http::{
        call::Call,
        problem::Refusal,
        reply::{Answered, Reply},
    },
};

/// `GET /cluster/artifacts`: works even if there is no leader.
pub async fn get(gateway: Arc<Gateway>, _: Call) -> Answered {
    let nodes = gateway.cluster.replica().status().await.nodes;
    let up: Vec<NodeId> =
        nodes.iter().filter(|node| node.role != Role::Down).map(|node| NodeId(node.id)).collect();
    Ok(Reply::json(&count(&gateway, &up).await?))
}

/// On the leader, the number of files that are lost or due for a repair.
pub(crate) async fn unrepaired(gateway: &Gateway) -> Result<u64, Refusal> {
    if !gateway.cluster.leadership().is_leader {
        return Ok(0);
    }
    let counts = count(gateway, &reachable_nodes(gateway)).await?;
    Ok(counts.degraded + counts.lost)
}

async fn count(gateway: &Gateway, up: &[NodeId]) -> Result<ArtifactCounts, Refusal> {
    let files = stored_files(gateway).await?;
    let (me, members, disk) = (gateway.cluster.node(), gateway.cluster.members(), &gateway.artifacts.disk);
    let mut counts = ArtifactCounts::default();
    for file in files {
        counts.files += 1;
        let Some(listed) = file.nodes() else {
            counts.lost += u64::from(file.is_lost() && !file.is_cache());
            continue;
        };
        // After a restore, the rows still list the nodes of the old cluster, so this node asks its disk.
        let others = || listed.iter().filter(|node| **node != me && members.contains(node));
        if others().next().is_none() && !disk.has(file.id()) {
            counts.lost += u64::from(!file.is_cache());
        } else {
            let copies =
                others().filter(|node| up.contains(node)).count() + usize::from(disk.is_intact(file.id()));
            counts.degraded += u64::from(copies < COPIES.min(members.len()));
        }
    }
    Ok(counts)
}
