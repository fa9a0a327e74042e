//! Decides which files a change skips because of their `paths`. A skipped file gets a green status.

use std::sync::Arc;

use orc_api::git_host::{Diff, HostError, Mark, StatusPlace};
use orc_domain::GitOrigin;
use orc_workflow::definition::repository::Git;

use super::{files::WorkflowFile, resolve::Commit, starts::visible, turn::Turn};
use crate::repositories::{RepositoryError, reference};

/// The facts about a change on which a skip depends.
pub(super) struct Changes {
    git: Git,
    /// `None` if the list is unknown.
    pub(super) paths: Option<Vec<String>>,
    /// The files of the branch that a pull request targets.
    pub(super) target: Arc<[WorkflowFile]>,
}

impl Changes {
    /// The contributor chooses the version of the file, so the target branch's version must skip the change too.
    pub(super) fn skips(&self, file: &WorkflowFile) -> bool {
        !self
            .target
            .iter()
            .filter(|other| other.path == file.path)
            .chain([file])
            .any(|file| self.starts(file))
    }

    /// An invalid file gets a failed run, and a changed file always runs.
    pub(super) fn starts(&self, file: &WorkflowFile) -> bool {
        let Ok(compiled) = &file.compiled else { return true };
        compiled.triggers.of_change(&self.git).is_some_and(|trigger| {
            self.paths.as_ref().is_none_or(|paths| {
                trigger.matches_paths(paths) || paths.iter().any(|path| file.sources.contains(path))
            })
        })
    }
}

impl Turn<'_> {
    pub(super) async fn changes(&mut self, commit: &Commit) -> Result<Changes, RepositoryError> {
        let mut changes = Changes { git: visible(&commit.git), paths: None, target: Arc::default() };
        if let Some(base) = &commit.git.base {
            let Some(sha) = self.current_sha(&reference::of_branch(base)).await? else { return Ok(changes) };
            let Some(files) = self.workflow_files(&sha).await.map(Some).or_else(unless_outage)? else {
                return Ok(changes);
            };
            changes.target = files;
        }
        let sha = &*commit.git.sha;
        let diff = match (commit.git.pr, commit.before.as_deref()) {
            (Some(number), _) => Diff::PullRequest { number, sha },
            (None, Some(before)) => Diff::Push { before, sha },
            (None, None) => return Ok(changes),
        };
        changes.paths = self.hosts.changed_paths(&self.remote, diff).await.or_else(unless_outage)?;
        Ok(changes)
    }

    /// Returns the reason for the delivery.
    pub(super) async fn mark_skipped(&self, git: &GitOrigin, path: &str) -> Result<String, HostError> {
        self.mark(git, path, Mark::Skipped).await?;
        Ok(format!("{path}: no changed file matches `paths`"))
    }

    pub(super) async fn mark(&self, git: &GitOrigin, path: &str, mark: Mark) -> Result<(), HostError> {
        let reference = git.branch.as_deref().or(git.tag.as_deref()).map(str::to_owned);
        let place =
            StatusPlace { sha: git.sha.to_string(), file: path.to_owned(), reference, pull_request: git.pr };
        self.hosts.mark(&self.remote, &place, mark).await.or_else(unless_outage)
    }
}

/// A refused request for a detail must not keep the commit's files from running.
fn unless_outage<T: Default>(error: HostError) -> Result<T, HostError> {
    if matches!(error, HostError::Unavailable { .. }) {
        return Err(error);
    }
    tracing::warn!(%error, "the host refused a request about `paths`");
    Ok(T::default())
}
