//! Selects the caches to evict and the artifacts that expire.

use alloc::{collections::BTreeMap, vec::Vec};
use core::time::Duration;

use crate::{
    Artifact, ArtifactId, ArtifactKind, NodeId, Rules, State, Timestamp, decide::artifact::PROTECTED_FOR,
};

/// While no cache is stored, the hits of a cache are recorded at most this often.
const USE_INTERVAL: Duration = Duration::from_hours(1);

impl State {
    /// Whether a hit changes the order of eviction enough to be worth a log entry.
    pub fn should_record_hit(&self, cache: &Artifact) -> bool {
        let (used, newest) = (cache.last_use(), self.indexes.artifacts.caches.by_age.last());
        newest.is_some_and(|(seq, _)| *seq > used.seq) || self.meta.now.since(used.at) >= USE_INTERVAL
    }

    /// The least recently used caches come first, and the protected ones last.
    pub(crate) fn eviction_order(&self) -> impl Iterator<Item = &Artifact> {
        let caches = self.indexes.artifacts.caches_by_use.iter().filter_map(|(_, id)| self.artifacts.get(id));
        let protected = caches.clone().filter(|cache| self.is_protected_cache(cache));
        caches.filter(|cache| !self.is_protected_cache(cache)).chain(protected)
    }

    pub(crate) fn is_protected_cache(&self, cache: &Artifact) -> bool {
        self.rules() >= Rules::V5
            && cache.scope.is_shared()
            && self.meta.now.since(cache.last_use().at) < PROTECTED_FOR
    }

    /// The blobs that `node` may drop for a copy of `blob`, with their sizes, in the order of eviction.
    pub fn evictable_blobs(&self, blob: ArtifactId, node: NodeId) -> Vec<(ArtifactId, u64)> {
        // The repair of one cache is not worth another cache.
        let file = self.files_of_blob(blob).find(|file| !file.is_cache() || file.content.is_none());
        let Some(evicts_all) = file.map(|file| self.may_evict_protected(file)) else { return Vec::new() };
        let (mut files_left, mut blobs) = (BTreeMap::new(), Vec::new());
        for cache in self.eviction_order().take_while(|cache| evicts_all || !self.is_protected_cache(cache)) {
            let left =
                files_left.entry(cache.blob()).or_insert_with(|| self.files_of_blob(cache.blob()).count());
            *left -= 1;
            if *left == 0 && cache.nodes().is_some_and(|nodes| nodes.contains(&node)) {
                blobs.push((cache.blob(), cache.blob_bytes()));
            }
        }
        blobs
    }

    /// A step fails without its artifacts, so they displace any cache unless they come from foreign code.
    fn may_evict_protected(&self, file: &Artifact) -> bool {
        if file.is_cache() {
            return file.scope.is_shared();
        }
        // No run can cause a repair, and logs have their own limit.
        if file.content.is_some() || file.upload.kind == ArtifactKind::Logs {
            return true;
        }
        let (Some((run, _)), Some(top)) = (file.upload.task.step(), self.runs.get(&file.run)) else {
            return false;
        };
        let is_fork = top.origin.git.as_ref().is_some_and(|git| git.is_fork());
        self.runs.contains(&run) && !is_fork && self.cache_scope(run).is_none()
    }

    /// Whether the file is an artifact that was stored `before`, and that only ended runs hold.
    pub fn artifact_expires(&self, file: &Artifact, before: Timestamp) -> bool {
        let is_stored =
            file.upload.kind == ArtifactKind::Artifact && file.content.is_some() && !file.is_expired;
        let mut holders = self.indexes.artifacts.holders.get(&file.run).into_iter().flatten();
        is_stored && file.at < before && !holders.any(|run| self.runs.contains(run))
    }
}
