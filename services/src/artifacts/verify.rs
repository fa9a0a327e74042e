//! Compares this node's copies with their hashes, on request and slowly in the background. A copy that
//! fails is marked as damaged, and `upkeep` replaces it.

use std::{ops::Bound, time::Duration};

use futures::{StreamExt, future::join_all};
use orc_domain::{Artifact, ArtifactId, ArtifactPlace};
use tokio::time::sleep;

use super::{
    ArtifactStore,
    disk::{self, BLOCK},
    error::CopyError,
    hash::Sha256,
    peer::{compute, confirms_copy, on_disk},
};

/// The pause after each block limits the background check to 8 MiB/s.
const BLOCK_PAUSE: Duration = Duration::from_millis(32);
/// The first check begins early, so that a node that restarts every day is checked too.
const FIRST_CHECK_AFTER: Duration = Duration::from_secs(600);

pub(super) async fn verify_forever(store: &ArtifactStore) {
    let interval = store.settings.verify_interval;
    sleep(interval.min(FIRST_CHECK_AFTER)).await;
    loop {
        let mut from = Bound::Unbounded;
        while let Some(id) = store.disk.copies(from, 1).pop() {
            from = Bound::Excluded(id);
            // Damage is logged and marked. Any other error concerns a file that is no longer in use.
            let _ = verify(store, id, Some(BLOCK_PAUSE)).await;
        }
        sleep(interval).await;
    }
}

/// Whether a new file can rely on the blob of `file`.
pub(super) async fn is_intact_everywhere(store: &ArtifactStore, file: &Artifact) -> bool {
    let (blob, bytes) = (file.blob(), file.blob_bytes());
    match (file.content.as_ref().map(|content| &content.place), &store.bucket) {
        (Some(ArtifactPlace::Nodes(nodes)), _) => {
            let checks = nodes.clone().into_iter().map(|node| async move {
                store.cluster.replica().is_member(node) && confirms_copy(store, node, blob).await
            });
            !join_all(checks).await.contains(&false)
        }
        (Some(ArtifactPlace::Bucket { cluster, .. }), Some(bucket)) => {
            let Ok(mut pieces) = bucket.read(*cluster, blob, 0..bytes).await else { return false };
            let mut hash = Sha256::default();
            while let Some(Ok(piece)) = pieces.next().await {
                let Ok(next) = compute(store, move || hash.chain_update(piece)).await else { return false };
                hash = next;
            }
            has_hash(file, hash)
        }
        _ => false,
    }
}

/// Succeeds if this node has a copy with the recorded hash.
pub(super) async fn verify(
    store: &ArtifactStore,
    id: ArtifactId,
    pause: Option<Duration>,
) -> Result<(), CopyError> {
    let mut file = store.cluster.file_of_blob(id).await.map_err(|_| CopyError::Unreachable)?;
    // This node may not have applied the end of the upload yet.
    if file.is_none() && store.cluster.read_barrier().await.is_ok() {
        file = store.cluster.file_of_blob(id).await.map_err(|_| CopyError::Unreachable)?;
    }
    let file = file.filter(|_| store.disk.is_intact(id)).ok_or(CopyError::Missing)?;
    // A bad sector is an ordinary IO error. If an error was transient, the repair only rewrites the copy.
    compare(store, &file, pause).await.inspect_err(|error| store.disk.mark_damaged(id, error))
}

async fn compare(store: &ArtifactStore, file: &Artifact, pause: Option<Duration>) -> Result<(), CopyError> {
    let (id, bytes, mut hash) = (file.blob(), file.blob_bytes(), Sha256::default());
    for index in 0..bytes.div_ceil(BLOCK as u64) {
        // Hashing on a disk thread leaves the calling thread free for consensus.
        hash = on_disk(store, move |disk| {
            Ok(hash.chain_update(disk::content(&disk.read(id, index, disk::block_length(bytes, index))?)))
        })
        .await?;
        if let Some(pause) = pause {
            sleep(pause).await;
        }
    }
    if has_hash(file, hash) { Ok(()) } else { Err(CopyError::Damaged) }
}

pub(super) fn has_hash(file: &Artifact, hash: Sha256) -> bool {
    let compressed = file.compressed.as_ref().map(|compressed| compressed.stream.sha256);
    let recorded = compressed.or(file.content.as_ref().map(|content| content.sha256));
    // A checkpoint is hashed before its encryption. Its copies rely on the checksums of their blocks.
    file.checkpoint.is_some() || recorded.is_some_and(|recorded| recorded == hash.finish())
}
