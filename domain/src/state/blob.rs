//! Queries about blobs and the files that share them.

use uuid::Uuid;

use crate::{Artifact, ArtifactId, ArtifactPlace, BlobOwner, Compressed, State, TaskId, ZstdStream};

impl State {
    /// The files that use a blob, including the upload that still writes it. All of them list the same place.
    /// Once a blob has no file, it never gets one again.
    pub fn files_of_blob(&self, blob: ArtifactId) -> impl Iterator<Item = &Artifact> {
        let pairs = (blob, ArtifactId(Uuid::nil()))..=(blob, ArtifactId(Uuid::max()));
        self.indexes.artifacts.by_blob.range(pairs).filter_map(|(_, id)| self.artifacts.get(id))
    }

    /// The newest file whose blob can stand in for the one that `upload` has written to `place`.
    pub fn file_equal_to(
        &self,
        upload: &Artifact,
        stream: &ZstdStream,
        place: &ArtifactPlace,
    ) -> Option<&Artifact> {
        let owner = self.blob_owner(upload.upload.task).filter(|_| upload.checkpoint.is_none())?;
        let keys = (stream.sha256, owner.clone(), 0)..=(stream.sha256, owner, u64::MAX);
        let equal = self.indexes.artifacts.by_content.range(keys).rev();
        let file =
            equal.filter_map(|(_, id)| self.artifacts.get(id)).find(|file| self.wants_artifact(file))?;
        let is_as_durable = match (&file.content.as_ref()?.place, place) {
            (ArtifactPlace::Nodes(old), ArtifactPlace::Nodes(new)) => old.len() >= new.len(),
            (old, new) => old == new,
        };
        (is_as_durable && self.files_of_blob(file.blob()).count() < Compressed::FILES_MAX).then_some(file)
    }

    pub(crate) fn blob_owner(&self, task: TaskId) -> Option<BlobOwner> {
        let (workflow, mut scope) = self.cache_owner(task)?;
        let workflow = scope.repo_id.is_none().then_some(workflow);
        // Several repositories can call one stored workflow.
        let top = self.enclosing_workflow_runs(task.step()?.0).last()?;
        scope.repo_id = scope.repo_id.or(top.origin.git.as_ref().map(|git| git.repo_id));
        Some(BlobOwner { workflow, scope })
    }
}
