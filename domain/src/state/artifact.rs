//! Queries about artifacts and caches.

use alloc::{string::ToString, sync::Arc, vec::Vec};

use crate::{
    model::{
        artifact::{Artifact, ArtifactId, ArtifactLimits, ArtifactRejection},
        ids::{Json, RunId, TaskId, Text},
        run::Run,
    },
    rules::Rules,
    state::State,
    stored::inferred,
};

impl State {
    /// Whether a file must be kept. Once this is false for a file, it stays false.
    pub fn wants_artifact(&self, file: &Artifact) -> bool {
        if file.content.is_none() {
            return self.tasks.get(&file.upload.task).is_some_and(|task| task.is_current(file.upload.token));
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
            true => index.by_key.get(&(file.workflow.clone(), name)),
            false => index.by_name.get(&(file.upload.task, name)),
        };
        self.artifacts.get(id?)
    }

    /// Returns the number of bytes that an upload may have, and the rejection for a larger upload.
    pub fn artifact_room(&self, file: &Artifact, limits: ArtifactLimits) -> (u64, ArtifactRejection) {
        let shared = if file.is_cache() {
            (limits.caches, ArtifactRejection::CacheTooLarge(limits.caches))
        } else {
            let used = self.indexes.artifacts.by_run.get(&file.run).map_or(0, |files| files.bytes);
            let others = used.saturating_sub(self.artifact_named_like(file).map_or(0, Artifact::bytes));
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

    /// All caches, oldest first.
    pub fn caches(&self) -> Vec<Arc<Artifact>> {
        self.indexes.artifacts.caches.by_age.iter().filter_map(|(_, id)| self.artifacts.share(id)).collect()
    }

    /// Finds the cache with this key in the task's workflow. Otherwise, finds the newest cache for the first
    /// prefix that has one.
    pub fn find_cache(&self, task: TaskId, key: &Text, prefixes: &[Text]) -> Option<&Artifact> {
        let (workflow, by_key) = (self.cache_scope(task)?, &self.indexes.artifacts.by_key);
        let usable = |id| self.artifacts.get(id).filter(|file| !file.is_lost());
        let newest = |prefix: &Text| {
            by_key
                .range((workflow.clone(), prefix.clone())..)
                .take_while(|((owner, key), _)| *owner == workflow && key.starts_with(&**prefix))
                .filter_map(|(_, id)| usable(id))
                .max_by_key(|file| file.seq)
        };
        let exact = by_key.get(&(workflow.clone(), key.clone())).and_then(usable);
        exact.or_else(|| prefixes.iter().find_map(newest))
    }

    /// Whether a task that runs on a component of `owner` names the file, or may restore it as a cache.
    pub fn worker_needs_artifact(&self, owner: &str, file: &Artifact) -> bool {
        let id = file.id().to_string();
        let is_owned = |component| {
            self.components.get(component).and_then(|row| row.owner()).is_some_and(|name| **name == *owner)
        };
        let mut tasks =
            self.running().iter().filter(|(component, _)| is_owned(*component)).flat_map(|(_, tasks)| tasks);
        tasks.any(|task| match file.is_cache() {
            true => self.cache_scope(*task).is_some_and(|scope| scope == file.workflow),
            false => self.tasks.get(task).is_some_and(|task| task.payload.as_str().contains(&id)),
        })
    }

    /// The number and the total size of the artifacts, followed by those of the caches.
    pub fn artifact_totals(&self) -> [(usize, u64); 2] {
        let index = &self.indexes.artifacts;
        [(index.by_name.len(), index.artifact_bytes), (index.by_key.len(), index.caches.bytes)]
    }

    /// The name of the workflow whose caches a task uses.
    pub(crate) fn cache_scope(&self, task: TaskId) -> Option<Text> {
        let run = self.enclosing_workflow_runs(task.step()?.0).next()?;
        Some(run.origin.concurrency_name(&run.workflow, self.rules()))
    }

    /// The runs among a live run and its ancestors that execute a whole workflow, innermost first.
    pub(crate) fn enclosing_workflow_runs(&self, run: RunId) -> impl Iterator<Item = &Run> {
        core::iter::successors(self.runs.get(&run), |run| self.runs.get(&run.parent.as_ref()?.run))
            .filter(|run| run.block == 0 || run.parent.is_none())
    }
}
