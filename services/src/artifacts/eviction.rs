//! Records the hits of caches, and evicts caches when this node has no room for another file.

use std::time::Duration;

use orc_domain::{ArtifactCommand, ArtifactId, State};
use tokio::time::timeout;

use super::{ArtifactError, ArtifactStore, disk::Disk, peer::on_disk, upkeep::clean_whole_disk};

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

/// Frees `needed` bytes for a copy of `blob`. Returns whether another attempt to write may succeed.
pub(super) async fn make_room(store: &ArtifactStore, blob: ArtifactId, needed: u64) -> bool {
    if !store.compresses() || needed > store.settings.node_bytes {
        return false;
    }
    let _evicting = store.evicting.lock().await;
    let evicted = evict(store, blob, needed).await;
    evicted.inspect_err(|error| tracing::warn!(%blob, %error, "caches cannot be evicted")).unwrap_or(false)
}

async fn evict(store: &ArtifactStore, blob: ArtifactId, needed: u64) -> Result<bool, ArtifactError> {
    if shortage(store, needed).await == 0 {
        return Ok(true);
    }
    // An eviction for another node may have released copies here. Counting before the cleanup misses none of them.
    store.cluster.read_barrier().await?;
    let evictable = evictable_bytes(store, blob).await;
    // A repair is repeated often, and can wait for the regular cleanup.
    if evictable == 0 && store.cluster.file_of_blob(blob).await?.is_some() {
        return Ok(false);
    }
    clean_whole_disk(store).await?;
    let short = shortage(store, needed).await;
    if short == 0 || short > evictable {
        return Ok(short == 0);
    }
    let spare = (store.disk.used() / 100).min(SPARE_BYTES_MAX);
    let (node, bytes_left) = (store.cluster.node(), evictable.saturating_sub(short + spare));
    tracing::info!(%blob, bytes = short, "evicting caches, because this node has no room for a file");
    store.propose(ArtifactCommand::MakeRoom { blob, node, bytes_left }).await?;
    clean_whole_disk(store).await?;
    Ok(true)
}

async fn shortage(store: &ArtifactStore, needed: u64) -> u64 {
    on_disk(store, Disk::room)
        .await
        .map_or(u64::MAX, |room| needed.saturating_add_signed(room.saturating_neg()))
}

pub(super) async fn evictable_bytes(store: &ArtifactStore, blob: ArtifactId) -> u64 {
    let node = store.cluster.node();
    let sum =
        move |state: &State| state.evictable_blobs(blob, node).iter().map(|(_, bytes)| bytes).sum::<u64>();
    store.cluster.inspect(sum).await.unwrap_or(0)
}
