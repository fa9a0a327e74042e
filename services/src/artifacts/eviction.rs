//! Records the hits of caches, and evicts caches when this node has no room for another file.

use std::time::Duration;

use orc_domain::{ArtifactCommand, ArtifactId, ArtifactRejection, State};
use tokio::time::timeout;

use super::{
    ArtifactError, ArtifactStore,
    disk::Disk,
    error::CopyError,
    peer::on_disk,
    upkeep::{clean_whole_disk, remove_garbage},
};

/// How long a hit waits for its log entry.
const RECORD_WITHIN: Duration = Duration::from_secs(1);
/// An eviction also frees 1 % of the used space, up to this size, so that the next blocks need no eviction.
const SPARE_BYTES_MAX: u64 = 16 << 20;

impl ArtifactStore {
    /// Notes that a task restores a cache. If that fails, the next hit is recorded instead.
    pub async fn record_hit(&self, id: ArtifactId) {
        let is_due =
            move |state: &State| state.artifacts.get(&id).is_some_and(|cache| state.should_record_hit(cache));
        if self.compresses() && self.cluster.inspect(is_due).await.unwrap_or(false) {
            let _ = timeout(RECORD_WITHIN, self.propose(ArtifactCommand::UseCache(id))).await;
        }
    }
}

/// The bytes that a copy needs now, has written, and will probably need later.
#[derive(Clone, Copy)]
pub(super) struct Need {
    pub(super) now: u64,
    pub(super) written: u64,
    pub(super) to_come: u64,
}

impl Need {
    /// The first blocks say little about the compression of the rest, so a ninth of the caches is risked.
    fn clearly_exceeds(self, evictable: u64) -> bool {
        self.written >= evictable / 8 && self.to_come / 4 * 3 > evictable
    }
}

/// Frees space for a copy of `blob`. Returns whether another attempt to write may succeed.
pub(super) async fn make_room(
    store: &ArtifactStore,
    blob: ArtifactId,
    need: Need,
) -> Result<bool, CopyError> {
    if need.now > store.disk.bytes_max() {
        return Ok(false);
    }
    let _evicting = store.evicting.lock().await;
    // A worker gives up on a full store, but waits for one that has no leader.
    evict(store, blob, need)
        .await
        .map_err(|error| CopyError::Failed(format!("caches cannot be evicted: {error}")))
}

async fn evict(store: &ArtifactStore, blob: ArtifactId, need: Need) -> Result<bool, ArtifactError> {
    if shortage(store, need.now).await == 0 {
        return Ok(true);
    }
    // An eviction for another node may have released copies here. Counting before the cleanup misses none of them.
    store.cluster.read_barrier().await?;
    if !store.compresses() {
        return Ok(false);
    }
    let (blobs, evictable) = evictable(store, blob).await;
    // Repairs and logs are tried again often, and can wait for the regular cleanup.
    let can_wait = move |state: &State| {
        state.files_of_blob(blob).next().map(|file| file.content.is_some() || file.logs.is_some())
    };
    if evictable == 0 && store.cluster.inspect(can_wait).await?.ok_or(ArtifactRejection::Superseded(blob))? {
        return Ok(false);
    }
    clean_whole_disk(store).await?;
    let short = shortage(store, need.now).await;
    if short == 0 || short > evictable || need.clearly_exceeds(evictable) {
        return Ok(short == 0);
    }
    let spare = (store.disk.used() / 100).min(SPARE_BYTES_MAX);
    let (node, bytes_left) = (store.cluster.node(), evictable.saturating_sub(short + spare));
    tracing::info!(%blob, bytes = short, "evicting caches, because this node has no room for a file");
    store.propose(ArtifactCommand::MakeRoom { blob, node, bytes_left }).await?;
    remove_garbage(store, blobs).await?;
    Ok(true)
}

async fn shortage(store: &ArtifactStore, needed: u64) -> u64 {
    on_disk(store, Disk::room)
        .await
        .map_or(u64::MAX, |room| needed.saturating_add_signed(room.saturating_neg()))
}

/// The blobs that this node may drop for a copy of `blob`, and their total size.
pub(super) async fn evictable(store: &ArtifactStore, blob: ArtifactId) -> (Vec<ArtifactId>, u64) {
    let node = store.cluster.node();
    let blobs = store
        .cluster
        .inspect(move |state: &State| state.evictable_blobs(blob, node))
        .await
        .unwrap_or_default();
    (blobs.iter().map(|(id, _)| *id).collect(), blobs.iter().map(|(_, bytes)| bytes).sum())
}
