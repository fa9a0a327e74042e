//! Indexes of artifacts and caches: by run, by name, by key, by blob, by content and by age, with their total sizes.

use alloc::collections::{BTreeMap, BTreeSet};

use crate::{
    model::{
        artifact::{Artifact, ArtifactHold, ArtifactId, ArtifactKind},
        blob::BlobOwner,
        cache::CacheScope,
        checkpoint::{CheckpointOwner, CheckpointSlot},
        ids::{RunId, TaskId, Text},
    },
    state::State,
};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Artifacts {
    /// The uploads in progress.
    pub(crate) uploads: BTreeMap<(TaskId, ArtifactKind, Text), ArtifactId>,
    pub(crate) by_name: BTreeMap<(TaskId, Text), ArtifactId>,
    pub(crate) by_run: BTreeMap<RunId, Files>,
    /// The caches by owner and key.
    pub(crate) by_key: BTreeMap<((Text, CacheScope), Text), ArtifactId>,
    pub(crate) caches: Files,
    pub(crate) caches_by_use: BTreeSet<(u64, ArtifactId)>,
    /// For each blob, the number of caches that use it.
    pub(crate) cache_blobs: BTreeMap<ArtifactId, usize>,
    pub(crate) cache_blob_bytes: u64,
    /// Pairs of a blob and a file that uses it.
    pub(crate) by_blob: BTreeSet<(ArtifactId, ArtifactId)>,
    /// The files whose blob can be shared, by the blob's hash and owner, and then by age.
    pub(crate) by_content: BTreeMap<([u8; 32], BlobOwner, u64), ArtifactId>,
    pub(crate) logs: BTreeSet<ArtifactId>,
    /// For each top-level run, the runs that hold its artifacts.
    pub(crate) holders: BTreeMap<RunId, BTreeSet<RunId>>,
    pub(crate) artifact_bytes: u64,
    /// The checkpoints that have an owner.
    pub(crate) checkpoints: BTreeMap<(CheckpointOwner, CheckpointSlot), ArtifactId>,
    checkpoints_by_run: BTreeMap<RunId, Files>,
    pub(crate) later_link_count: usize,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Files {
    pub(crate) by_age: BTreeSet<(u64, ArtifactId)>,
    pub(crate) bytes: u64,
    pub(crate) later_link_count: usize,
}

impl Files {
    fn add(&mut self, file: &Artifact) {
        self.by_age.insert((file.seq, file.id()));
        self.bytes += file.bytes();
        self.later_link_count += later_links(file);
    }

    fn remove(&mut self, file: &Artifact) {
        self.by_age.remove(&(file.seq, file.id()));
        self.bytes -= file.bytes();
        self.later_link_count -= later_links(file);
    }
}

fn later_links(file: &Artifact) -> usize {
    file.checkpoint.as_ref().is_some_and(|own| own.part.is_later_link()).into()
}

fn remove_from_run(by_run: &mut BTreeMap<RunId, Files>, file: &Artifact) {
    let files = by_run.get_mut(&file.run).expect("a stored artifact is indexed");
    files.remove(file);
    if files.by_age.is_empty() {
        by_run.remove(&file.run);
    }
}

/// Each checkpoint is encrypted with its own key, so it shares no blob.
fn content_key(file: &Artifact) -> Option<([u8; 32], BlobOwner, u64)> {
    let compressed = file.compressed.as_ref().filter(|_| file.checkpoint.is_none())?;
    Some((compressed.stream.sha256, compressed.owner.clone(), file.seq))
}

impl Artifacts {
    /// The limits of a run apply separately to its artifacts and to its checkpoints.
    pub(crate) fn counted_with(&self, file: &Artifact) -> Option<&Files> {
        let by_run = if file.checkpoint.is_some() { &self.checkpoints_by_run } else { &self.by_run };
        by_run.get(&file.run)
    }

    pub(crate) fn add_all(&mut self, state: &State) {
        state.artifacts.iter().for_each(|(_, file)| self.add(file));
        state.artifact_holds.iter().for_each(|(holder, hold)| self.add_hold(*holder, hold));
    }

    pub(crate) fn add(&mut self, file: &Artifact) {
        if file.is_expired {
            return self.by_run.entry(file.run).or_default().add(file);
        }
        self.by_blob.insert((file.blob(), file.id()));
        self.by_content.extend(content_key(file).map(|key| (key, file.id())));
        let (task, name) = (file.upload.task, file.upload.name.clone());
        if file.logs.is_some() {
            self.logs.insert(file.id());
        } else if file.content.is_none() {
            self.uploads.insert((task, file.upload.kind, name), file.id());
        } else if file.is_cache() {
            self.by_key.insert((file.owner(), name), file.id());
            self.add_cache(file);
        } else if let Some(slot) = file.checkpoint_slot() {
            self.checkpoints.insert(slot, file.id());
            self.later_link_count += later_links(file);
            self.checkpoints_by_run.entry(file.run).or_default().add(file);
        } else if file.checkpoint.is_none() {
            self.by_name.insert((task, name), file.id());
            self.by_run.entry(file.run).or_default().add(file);
            self.artifact_bytes += file.bytes();
        }
    }

    pub(crate) fn remove(&mut self, file: &Artifact) {
        if file.is_expired {
            return remove_from_run(&mut self.by_run, file);
        }
        self.by_blob.remove(&(file.blob(), file.id()));
        if let Some(key) = content_key(file) {
            self.by_content.remove(&key);
        }
        let (task, name) = (file.upload.task, file.upload.name.clone());
        if file.logs.is_some() {
            self.logs.remove(&file.id());
        } else if file.content.is_none() {
            self.uploads.remove(&(task, file.upload.kind, name));
        } else if file.is_cache() {
            self.by_key.remove(&(file.owner(), name));
            self.remove_cache(file);
        } else if let Some(slot) = file.checkpoint_slot() {
            self.checkpoints.remove(&slot);
            self.later_link_count -= later_links(file);
            remove_from_run(&mut self.checkpoints_by_run, file);
        } else if file.checkpoint.is_none() {
            self.by_name.remove(&(task, name));
            remove_from_run(&mut self.by_run, file);
            self.artifact_bytes -= file.bytes();
        }
    }

    fn add_cache(&mut self, file: &Artifact) {
        self.caches.add(file);
        self.caches_by_use.insert((file.last_use().seq, file.id()));
        let count = self.cache_blobs.entry(file.blob()).or_default();
        *count += 1;
        if *count == 1 {
            self.cache_blob_bytes += file.blob_bytes();
        }
    }

    fn remove_cache(&mut self, file: &Artifact) {
        self.caches.remove(file);
        self.caches_by_use.remove(&(file.last_use().seq, file.id()));
        let count = self.cache_blobs.get_mut(&file.blob()).expect("a stored cache is indexed");
        *count -= 1;
        if *count == 0 {
            self.cache_blobs.remove(&file.blob());
            self.cache_blob_bytes -= file.blob_bytes();
        }
    }

    pub(crate) fn add_hold(&mut self, holder: RunId, hold: &ArtifactHold) {
        for run in &hold.0 {
            self.holders.entry(*run).or_default().insert(holder);
        }
    }

    pub(crate) fn remove_hold(&mut self, holder: RunId, hold: &ArtifactHold) {
        for run in &hold.0 {
            let holders = self.holders.get_mut(run).expect("a hold is indexed");
            holders.remove(&holder);
            if holders.is_empty() {
                self.holders.remove(run);
            }
        }
    }
}
