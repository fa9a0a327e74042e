//! Keeps the checks of a pull request in step with its target branch.

use std::sync::Arc;

use orc_domain::{DeliveryVia, GitOrigin, IntakeCommand, PendingDelivery, State, Text};

use super::{compare::delivery_of, files::WorkflowFile, refs::LAG_MAX, skips::Changes, turn::Turn};
use crate::repositories::{RepositoryError, reference};

impl Turn<'_> {
    /// A file that tests the merge must be the version that the merge has. That is the target's, unless the pull
    /// request changes the file. A file whose version is unknown is left out, and so asks for an update of the branch.
    pub(super) async fn files_of_merge(
        &self,
        git: &GitOrigin,
        changes: &Changes,
        of_head: &[WorkflowFile],
    ) -> Result<Arc<[WorkflowFile]>, RepositoryError> {
        let may_be_outdated = changes.paths.is_none()
            && !self.contains(Some(&git.sha), git.target.as_deref().unwrap_or(&git.sha)).await?;
        let is_unchanged = |file: &WorkflowFile| file.merges() && changes.paths_for(file).is_some();
        let id = |file: &WorkflowFile| file.compiled.as_ref().ok().map(|compiled| compiled.definition.id);
        let merged = of_head.iter().filter_map(|own| {
            match changes.target.iter().find(|other| other.path == own.path) {
                Some(other) if may_be_outdated && own.merges() && id(own) != id(other) => None,
                _ if !is_unchanged(own) => Some(own),
                Some(other) if !is_unchanged(other) => Some(own),
                newer_or_deleted => newer_or_deleted,
            }
        });
        Ok(merged.cloned().collect())
    }

    /// Gitea gives the pull requests of a deleted branch another target, and sends no hook. Their old results must not
    /// allow a merge.
    pub(super) async fn recheck_pull_requests(&mut self, removed: &str) -> Result<(), RepositoryError> {
        let Some(branch) = removed.strip_prefix(reference::BRANCHES).map(Text::from) else { return Ok(()) };
        let repo = self.repository.name.clone();
        let read = move |state: &State| -> Vec<(Text, Text)> {
            let open = state.heads_of(&repo, reference::PULL_REQUESTS);
            let stacked = open.filter(|(_, head)| head.base.as_ref() == Some(&branch));
            stacked.map(|(name, head)| (name.into(), head.sha.clone())).collect()
        };
        for (name, sha) in self.service.cluster.inspect(read).await? {
            if !self.is_pending(&name) {
                self.send(IntakeCommand::Receive(Box::new(delivery_of(name, Some(sha))))).await?;
            }
        }
        Ok(())
    }

    /// The host announces the deletion of a branch before it has chosen the new target.
    pub(super) async fn awaits_new_target(
        &self,
        pending: &PendingDelivery,
        base: &str,
    ) -> Result<bool, RepositoryError> {
        let is_recent = self.service.cluster.now().since(pending.delivery.received_at) < LAG_MAX;
        Ok(pending.delivery.via == DeliveryVia::Poll
            && is_recent
            && self.head(&reference::of_branch(base)).await?.is_none())
    }
}
