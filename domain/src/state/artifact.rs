//! Queries about artifacts and caches.

use alloc::{collections::BTreeMap, string::ToString, sync::Arc, vec::Vec};

use crate::{
    model::{
        artifact::{Artifact, ArtifactId, ArtifactLimits, ArtifactRejection},
        cache::{CACHE_SCOPE_LABEL, CacheScope},
        ids::{Json, RunId, TaskId, Text, Timestamp},
        log_bundle::{LogBundle, LogExpiry},
        run::Run,
    },
    rules::Rules,
    state::State,
    stored::inferred,
};

/// A piece of a log counts as at least this size, which limits the memory that the rows take.
const LOG_PIECE_BYTES_MIN: u64 = 4096;
/// A log above this size is among the first to make room.
const LARGE_LOG_BYTES: u64 = 10 << 20;

impl State {
    /// Whether a file must be kept. Once this is false for a file, it stays false.
    pub fn wants_artifact(&self, file: &Artifact) -> bool {
        if file.logs.is_some() {
            return true;
        }
        if file.content.is_none() {
            return self.tasks.get(&file.upload.task).is_some_and(|task| task.is_current(file.upload.token));
        }
        if let Some(checkpoint) = &file.checkpoint {
            return checkpoint.owner.is_some();
        }
        file.is_cache() || self.indexes.artifacts.holders.contains_key(&file.run)
    }

    /// Whether a value holds the id of a stored file.
    pub(crate) fn refers_to_artifact(&self, value: &Json) -> bool {
        if self.rules() < Rules::V5 {
            return inferred::has_artifact_prefix(value);
        }
        let mut ids = value.as_str().split(['"', '\\']).filter_map(ArtifactId::parse);
        !self.artifacts.is_empty() && ids.any(|id| self.artifacts.contains(&id))
    }

    /// Returns the stored file that has the same name or key as `file`.
    pub fn artifact_named_like(&self, file: &Artifact) -> Option<&Artifact> {
        let (index, name) = (&self.indexes.artifacts, file.upload.name.clone());
        let id = match file.is_cache() {
            true => index.by_key.get(&(file.owner(), name)),
            false if file.checkpoint.is_some() => index.checkpoints.get(&file.checkpoint_slot()?),
            false => index.by_name.get(&(file.upload.task, name)),
        };
        self.artifacts.get(id?)
    }

    /// Returns the number of bytes that an upload may have, and the rejection for a larger upload.
    pub fn artifact_room(&self, file: &Artifact, limits: ArtifactLimits) -> (u64, ArtifactRejection) {
        let shared = if file.is_cache() {
            (limits.caches, ArtifactRejection::CacheTooLarge(limits.caches))
        } else {
            let used = self.indexes.artifacts.counted_with(file).map_or(0, |files| files.bytes);
            let others = used.saturating_sub(self.artifact_named_like(file).map_or(0, Artifact::bytes));
            let others = others.saturating_sub(self.bytes_of_links_after(file));
            (limits.run.saturating_sub(others), ArtifactRejection::RunTooLarge(limits.run))
        };
        if shared.0 < limits.file {
            shared
        } else {
            (limits.file, ArtifactRejection::FileTooLarge(limits.file))
        }
    }

    /// The artifacts that a run holds, including those of the runs that it continues.
    pub fn artifacts_of(&self, run: &RunId) -> Vec<Arc<Artifact>> {
        let runs = self.artifact_holds.get(run).into_iter().flat_map(|hold| &hold.0);
        let files = runs.filter_map(|run| self.indexes.artifacts.by_run.get(run));
        files.flat_map(|files| &files.by_age).filter_map(|(_, id)| self.artifacts.share(id)).collect()
    }

    pub fn log_bundles(&self) -> impl Iterator<Item = (&Artifact, &LogBundle)> {
        let files = self.indexes.artifacts.logs.iter().filter_map(|id| self.artifacts.get(id));
        files.filter_map(|file| Some((file, file.logs.as_deref()?)))
    }

    /// The bundles that are too old or no longer fit, each with the time of its last line.
    pub fn expired_log_bundles(&self, expiry: LogExpiry) -> Vec<(Timestamp, ArtifactId)> {
        let mut bundles: Vec<_> =
            self.log_bundles().filter(|(file, _)| file.id() != LogBundle::EXPIRED).collect();
        bundles.sort_by_key(|(_, bundle)| bundle.until);
        let large =
            if self.rules() >= Rules::V6 { take_large_logs(&mut bundles, expiry) } else { Vec::new() };
        let mut bytes = 0;
        let expired = bundles.into_iter().rev().filter(|(file, bundle)| {
            bytes += counted_bytes(file, bundle);
            bundle.until < expiry.before || (bytes > expiry.bytes_max && file.content.is_some())
        });
        expired.chain(large).map(|(file, bundle)| (bundle.until, file.id())).collect()
    }

    /// All caches, oldest first.
    pub fn caches(&self) -> Vec<Arc<Artifact>> {
        self.indexes.artifacts.caches.by_age.iter().filter_map(|(_, id)| self.artifacts.share(id)).collect()
    }

    /// Finds the cache with this key in the task's workflow. Otherwise, finds the newest cache for the first
    /// prefix that has one. In both cases, the task's own scope comes before the shared caches.
    pub fn find_cache(&self, task: TaskId, key: &Text, prefixes: &[Text]) -> Option<&Artifact> {
        let (owners, by_key) = (self.readable_caches(task)?, &self.indexes.artifacts.by_key);
        let usable = |id| self.artifacts.get(id).filter(|file| !file.is_lost());
        let newest = |owner: &(Text, CacheScope), prefix: &Text| {
            by_key
                .range((owner.clone(), prefix.clone())..)
                .take_while(|((of, key), _)| of == owner && key.starts_with(&**prefix))
                .filter_map(|(_, id)| usable(id))
                .max_by_key(|file| file.seq)
        };
        let exact =
            owners.iter().find_map(|owner| by_key.get(&(owner.clone(), key.clone())).and_then(usable));
        exact.or_else(|| {
            prefixes.iter().find_map(|prefix| owners.iter().find_map(|owner| newest(owner, prefix)))
        })
    }

    /// Whether a task that runs on a component of `owner` names the file, or may restore it as a cache.
    pub fn worker_needs_artifact(&self, owner: &str, file: &Artifact) -> bool {
        let id = file.id().to_string();
        let is_owned = |component| {
            self.components.get(component).and_then(|row| row.holder()).is_some_and(|name| **name == *owner)
        };
        let mut tasks =
            self.running().iter().filter(|(component, _)| is_owned(*component)).flat_map(|(_, tasks)| tasks);
        tasks.any(|task| match file.is_cache() {
            true => self.readable_caches(*task).is_some_and(|owners| owners.contains(&file.owner())),
            false if task.step().is_some_and(|(run, _)| self.withholds_artifact(run, file)) => false,
            false => self.tasks.get(task).is_some_and(|task| task.names(&id)),
        })
    }

    /// Whether a live run executes the file of a commit, and neither it nor a run that it repeats made `file`.
    pub(crate) fn withholds_artifact(&self, run: RunId, file: &Artifact) -> bool {
        let Some(run) = self.runs.get(&run).filter(|run| run.origin.repository_file().is_some()) else {
            return false;
        };
        let top = self.top_level(run).id;
        file.run != top && !self.artifact_holds.get(&top).is_some_and(|hold| hold.0.contains(&file.run))
    }

    /// The number and the total size of the artifacts, followed by those of the caches as their limit counts them.
    pub fn artifact_totals(&self) -> [(usize, u64); 2] {
        let index = &self.indexes.artifacts;
        [(index.by_name.len(), index.artifact_bytes), (index.by_key.len(), index.cache_blob_bytes)]
    }

    /// The workflow and the scope whose caches a task writes.
    pub(crate) fn cache_owner(&self, task: TaskId) -> Option<(Text, CacheScope)> {
        let run = self.enclosing_workflow_runs(task.step()?.0).next()?;
        let is_file = self.rules() >= Rules::V5 && run.origin.is_file();
        let name = match (run.origin.confined_to(), self.cache_scope(run.id)) {
            (Some(own), Some(declared)) => Some(alloc::format!("{own}:{declared}").into()),
            (own, declared) => own.or(declared),
        };
        let git = run.origin.repository_file();
        let repo_id = git.map(|git| git.repo_id);
        let has_granted_submodules = git.is_some_and(|git| git.has_granted_submodules);
        Some((run.workflow_name(), CacheScope { is_file, name, repo_id, has_granted_submodules }))
    }

    fn readable_caches(&self, task: TaskId) -> Option<[(Text, CacheScope); 2]> {
        let (workflow, own) = self.cache_owner(task)?;
        let shared = CacheScope { name: None, ..own };
        Some([(workflow.clone(), own), (workflow, shared)])
    }

    /// The scope of a live run. That of a caller comes first, so that a call cannot leave it.
    pub(crate) fn cache_scope(&self, run: RunId) -> Option<Text> {
        let mut runs = self.enclosing_workflow_runs(run);
        let own = runs.next().filter(|_| self.rules() >= Rules::V5)?.labels.get(CACHE_SCOPE_LABEL);
        runs.filter_map(Run::passed_cache_scope).last().or_else(|| own.cloned())
    }

    /// Puts a new run into the scope of the live run that starts it.
    pub(crate) fn pass_on_cache_scope(&self, starter: RunId, labels: &mut crate::Labels) {
        let scope = self.enclosing_workflow_runs(starter).filter_map(Run::passed_cache_scope).last();
        labels.extend(
            scope.filter(|_| self.rules() >= Rules::V5).map(|scope| (CACHE_SCOPE_LABEL.into(), scope)),
        );
    }

    /// The runs among a live run and its ancestors that execute a whole workflow, innermost first.
    pub fn enclosing_workflow_runs(&self, run: RunId) -> impl Iterator<Item = &Run> {
        core::iter::successors(self.runs.get(&run), |run| self.runs.get(&run.parent.as_ref()?.run))
            .filter(|run| run.block == 0 || run.parent.is_none())
    }
}

/// Keeps a few noisy runs from displacing all other logs. While the bundles that have only large logs take more
/// than half of a full store, the oldest of them are taken out.
fn take_large_logs<'a>(
    bundles: &mut Vec<(&'a Artifact, &'a LogBundle)>,
    expiry: LogExpiry,
) -> Vec<(&'a Artifact, &'a LogBundle)> {
    let recent = || bundles.iter().filter(|(_, bundle)| bundle.until >= expiry.before);
    let total: u64 = recent().map(|(file, bundle)| counted_bytes(file, bundle)).sum();
    if total <= expiry.bytes_max {
        return Vec::new();
    }
    let mut sizes = BTreeMap::<_, u64>::new();
    for piece in recent().flat_map(|(_, bundle)| &bundle.pieces) {
        let size = sizes.entry(piece.owner).or_default();
        *size = size.saturating_add(piece.bytes);
    }
    let is_large = |bundle: &LogBundle| {
        bundle.until >= expiry.before
            && !bundle.pieces.is_empty()
            && bundle.pieces.iter().all(|piece| sizes[&piece.owner] > LARGE_LOG_BYTES)
    };
    let large = recent().filter(|(_, bundle)| is_large(bundle));
    let large_bytes: u64 = large.map(|(file, bundle)| counted_bytes(file, bundle)).sum();
    let mut excess = (total - expiry.bytes_max).min(large_bytes.saturating_sub(expiry.bytes_max / 2));
    let taken = bundles.extract_if(.., |(file, bundle)| {
        let is_taken = excess > 0 && is_large(bundle);
        if is_taken {
            excess = excess.saturating_sub(counted_bytes(file, bundle));
        }
        is_taken
    });
    taken.collect()
}

fn counted_bytes(file: &Artifact, bundle: &LogBundle) -> u64 {
    file.bytes().max(bundle.pieces.len() as u64 * LOG_PIECE_BYTES_MIN)
}
