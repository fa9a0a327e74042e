//! Counts the files that lack a copy. The counts come from the rows, so they include repairs that still wait.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use orc_api::ArtifactCounts;
use orc_domain::{Artifact, NodeId};
use orc_raft::status::Role;
use tokio::time::sleep;

use super::{
    ArtifactError, ArtifactStore,
    copies::COPIES,
    upkeep::{Cursor, INTERVAL, reachable_nodes, stored_files},
};

/// A node is reported once its copies take this share of its limit.
const NEARLY_FULL_PERCENT: u64 = 80;

impl ArtifactStore {
    /// Counts the files of the cluster, even if it has no leader.
    pub async fn census(&self) -> Result<ArtifactCounts, ArtifactError> {
        let nodes = self.cluster.replica().status().await.nodes;
        let up: Vec<NodeId> =
            nodes.iter().filter(|node| node.role != Role::Down).map(|node| NodeId(node.id)).collect();
        let files = stored_files(self).await?;
        let mut counts = count(self, &files, &up);
        counts.nearly_full = nearly_full(self, &files);
        Ok(counts)
    }
}

/// Assumes that all nodes have the limit of this node, unless this node takes no copies.
fn nearly_full(store: &ArtifactStore, files: &[Arc<Artifact>]) -> Vec<u64> {
    let (mut blobs, mut used) = (BTreeSet::new(), BTreeMap::<NodeId, u64>::new());
    for file in files.iter().filter(|file| blobs.insert(file.blob())) {
        for node in file.nodes().unwrap_or_default() {
            *used.entry(*node).or_default() += file.blob_bytes();
        }
    }
    let threshold = store.disk.bytes_max() / 100 * NEARLY_FULL_PERCENT;
    used.retain(|node, bytes| {
        threshold > 0 && *bytes >= threshold && store.cluster.replica().is_member(*node)
    });
    used.keys().map(|node| node.0).collect()
}

/// On the leader, keeps the metric of files that are lost or due for a repair. It reads one page per round,
/// and does not wait for repairs.
pub(super) async fn count_forever(store: &ArtifactStore) {
    let (mut cursor, mut unrepaired) = (Cursor::default(), 0_u64);
    loop {
        sleep(INTERVAL).await;
        if store.cluster.leadership().is_leader {
            let Ok(files) = cursor.stored_files(store).await else { continue };
            let counts = count(store, &files, &reachable_nodes(store));
            unrepaired += counts.degraded + counts.lost;
        } else {
            (cursor, unrepaired) = (Cursor::default(), 0);
        }
        if cursor.is_at_start() {
            store.metrics.artifacts.degraded.set(std::mem::take(&mut unrepaired).cast_signed());
        }
    }
}

fn count(store: &ArtifactStore, files: &[Arc<Artifact>], up: &[NodeId]) -> ArtifactCounts {
    let (me, members, disk) = (store.cluster.node(), store.cluster.members(), &store.disk);
    let mut counts = ArtifactCounts::default();
    for file in files {
        counts.files += 1;
        let Some(listed) = file.nodes() else {
            counts.lost += u64::from(file.is_lost() && file.is_of_run());
            continue;
        };
        // After a restore, the rows still list the nodes of the old cluster, so this node asks its disk.
        let others = || listed.iter().filter(|node| **node != me && members.contains(node));
        if others().next().is_none() && !disk.has(file.blob()) {
            counts.lost += u64::from(file.is_of_run());
        } else {
            let copies =
                others().filter(|node| up.contains(node)).count() + usize::from(disk.is_intact(file.blob()));
            counts.degraded += u64::from(copies < COPIES.min(members.len()));
        }
    }
    counts
}
