//! Decides which files a change skips because of their `paths`. A skipped file gets a green status, so nothing that
//! it watches may differ from a commit on which it has passed.

use std::{collections::BTreeSet, sync::Arc};

use orc_domain::{
    Conclusion, DeploymentOrder, Facet, GitEvent, GitOrigin, HostKind, IntakeCommand, Mark, RuleChange, Run,
    RunId, RunStatus, Text,
};
use orc_internal::git_host::{Diff, HostError};
use orc_raft::store::{Group, Query};
use orc_workflow::definition::repository::Git;

use super::{files::WorkflowFile, resolve::Commit, starts::visible, turn::Turn};
use crate::repositories::{RepositoryError, statuses};

const SUBMODULES_FILE: &str = ".gitmodules";
/// A pull request that branched off before so many successful runs of its target skips no file.
const PASSED_RUNS_MAX: usize = 256;
/// Each of these runs costs a comparison on the host.
const PASSED_REQUESTS_MAX: usize = 4;

/// The facts about a change on which a skip depends.
#[derive(Clone)]
pub(super) struct Changes {
    git: Git,
    /// `None` if the list is unknown.
    pub(super) paths: Option<Vec<String>>,
    /// The text of the commit's [`SUBMODULES_FILE`].
    submodules: String,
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
            self.paths_for(file).is_none_or(|paths| {
                let mut submodules = paths.iter().filter(|path| self.may_be_submodule(path));
                trigger.matches_paths(paths) || submodules.any(|path| trigger.matches_below(path))
            })
        })
    }

    /// `None` if all of the file's work is due, because the list is unknown or has the file itself.
    pub(super) fn paths_for(&self, file: &WorkflowFile) -> Option<&[String]> {
        self.paths.as_deref().filter(|paths| !paths.iter().any(|path| file.sources.contains(path)))
    }

    /// A removed submodule is missing from the text.
    fn may_be_submodule(&self, path: &str) -> bool {
        let mut values = self.submodules.lines().filter_map(|line| line.split_once('='));
        values.any(|(_, value)| value.trim().trim_matches('"') == path)
            || self.paths.iter().flatten().any(|other| other == SUBMODULES_FILE)
    }
}

impl Turn<'_> {
    /// The changes of a push since the last handled commit, or of a pull request since its merge base.
    pub(super) async fn changes(&mut self, commit: &Commit) -> Result<Changes, RepositoryError> {
        let mut changes = Changes {
            git: visible(&commit.git),
            paths: None,
            submodules: String::new(),
            target: Arc::default(),
        };
        let sha = &*commit.git.sha;
        let diff = match (commit.git.pr, commit.before.as_deref()) {
            (Some(number), _) => {
                let Some(files) = self.target_files(&commit.git).await? else { return Ok(changes) };
                changes.target = files;
                Diff::PullRequest { number, sha }
            }
            (None, Some(before)) => Diff::Push { before, sha },
            (None, None) => return Ok(changes),
        };
        changes.paths = self.hosts.changed_paths(&self.remote, diff).await.or_else(unless_outage)?;
        if changes.paths.is_some() {
            let text = self.hosts.file(&self.remote, sha, SUBMODULES_FILE).await?.unwrap_or_default();
            changes.submodules = String::from_utf8_lossy(&text).into_owned();
        }
        Ok(changes)
    }

    /// Adds the changes that the file has not passed yet. A pull request inherits them from its target branch.
    pub(super) async fn since_success(
        &self,
        commit: &Commit,
        changes: &Changes,
        file: &WorkflowFile,
    ) -> Result<Changes, RepositoryError> {
        let (git, mut changes) = (&commit.git, changes.clone());
        if changes.starts(file) && !file.reads_changes() {
            return Ok(changes);
        }
        let (Some(own), Some(branch)) = (changes.paths.take(), git.base.as_ref().or(git.branch.as_ref()))
        else {
            return Ok(changes);
        };
        for passed in self.passed_commits(git, file, branch).await? {
            let paths = if Some(&passed) == commit.before.as_ref() || passed == git.sha {
                Some(own.clone())
            } else {
                let diff = Diff::Push { before: &passed, sha: &git.sha };
                let earlier = self.hosts.changed_paths(&self.remote, diff).await.or_else(unless_outage)?;
                earlier.map(|earlier| Vec::from_iter(BTreeSet::from_iter([own.clone(), earlier].concat())))
            };
            let compared = Changes { paths, ..changes.clone() };
            let length = |changes: &Changes| changes.paths_for(file).map_or(usize::MAX, <[String]>::len);
            if !compared.starts(file) || length(&compared) < length(&changes) {
                changes = compared;
            }
            if !changes.starts(file) {
                break;
            }
        }
        Ok(changes)
    }

    /// The commits on which the file has passed, and with which this one may be compared.
    async fn passed_commits(
        &self,
        git: &GitOrigin,
        file: &WorkflowFile,
        branch: &Text,
    ) -> Result<Vec<Text>, RepositoryError> {
        let (cluster, has_passed) = (&self.service.cluster, test_of_success(file));
        Ok(if git.pr.is_none() {
            let last = cluster.first_run(self.runs_of(file, Some(branch), |_| true)).await?;
            // The run of a commit that a forced push has withdrawn may have skipped its deployment.
            Vec::from_iter(self.contained(&git.sha, last.as_deref().filter(|run| has_passed(run))).await?)
        } else if file.runs_on(branch) {
            Vec::from_iter(self.passed_ancestor(&git.sha, file, branch).await?)
        } else {
            // The target branch is never tested. After a squash, it does not even contain a commit that has passed.
            let query = Query { limit: PASSED_REQUESTS_MAX, ..self.runs_of(file, None, has_passed) };
            let (listed, _) = cluster.list_runs(query).await?;
            // A run may have tested the merge with its own target.
            let passed = listed.rows.iter().filter_map(|run| run.origin.git.as_ref());
            passed.filter(|passed| passed.base == git.base).map(|passed| passed.sha.clone()).collect()
        })
    }

    /// The newest commit of a branch on which the file has passed, and which `sha` contains.
    async fn passed_ancestor(
        &self,
        sha: &Text,
        file: &WorkflowFile,
        branch: &Text,
    ) -> Result<Option<Text>, RepositoryError> {
        let (cluster, query) =
            (&self.service.cluster, || self.runs_of(file, Some(branch), test_of_success(file)));
        let mut found = self.contained(sha, cluster.first_run(query()).await?.as_deref()).await?;
        if found.is_none() {
            let (listed, _) = cluster.list_runs(Query { limit: PASSED_RUNS_MAX, ..query() }).await?;
            let mut rest = listed.rows.get(1..).unwrap_or_default();
            while !rest.is_empty() {
                let middle = rest.len() / 2;
                match self.contained(sha, Some(&rest[middle])).await? {
                    Some(passed) => (found, rest) = (Some(passed), &rest[..middle]),
                    None => rest = &rest[middle + 1..],
                }
            }
        }
        Ok(found)
    }

    /// The commit of the run, if `sha` contains it.
    async fn contained(&self, sha: &Text, run: Option<&Run>) -> Result<Option<Text>, HostError> {
        let Some(git) = run.and_then(|run| run.origin.git.as_ref()) else { return Ok(None) };
        Ok(self.contains(Some(sha), &git.sha).await?.then(|| git.sha.clone()))
    }

    /// The runs of a file for the pushes of a branch, or else for pull requests, newest first.
    fn runs_of(
        &self,
        file: &WorkflowFile,
        branch: Option<&Text>,
        counts: fn(&Run) -> bool,
    ) -> Query<RunId, Run> {
        let wanted =
            GitOrigin { repo: self.repository.name.clone(), path: file.path.clone(), ..GitOrigin::default() };
        let (id, branch) = (self.repository.id, branch.cloned());
        let counted = vec![Group::of(&Facet::Workflow(wanted.workflow_name()))];
        let event = GitEvent::PullRequest.name().to_owned();
        let label = Git { branch: branch.as_deref().map(str::to_owned), event, ..Git::default() }
            .labels()
            .remove_entry(if branch.is_some() { "branch" } else { "event" });
        let labels =
            label.map(|(name, value)| vec![Group::of(&Facet::Label(name, value))]).into_iter().collect();
        let is_wanted = move |run: &Run| {
            let git = run.origin.repository_file().filter(|git| git.repo_id == id && git.event.is_change());
            // Compared with the commit of a rollback, any push would deploy the replaced code again.
            run.parent.is_none()
                && git.is_some_and(|git| git.order != DeploymentOrder::Forced)
                && counts(run)
                && git.is_some_and(|git| git.path == wanted.path && git.branch == branch && git.tag.is_none())
        };
        Query { counted, labels, filter: Arc::new(is_wanted), is_plain: false, ..Query::new(1) }
    }

    /// Returns the reason for the delivery.
    pub(super) async fn mark_skipped(
        &mut self,
        git: &GitOrigin,
        path: &Text,
        mark: Mark,
    ) -> Result<String, RepositoryError> {
        self.mark(git, path, mark).await?;
        Ok(format!("{path}: no changed file matches `paths`"))
    }

    pub(super) async fn mark(
        &mut self,
        git: &GitOrigin,
        path: &Text,
        mark: Mark,
    ) -> Result<(), RepositoryError> {
        if self.service.cluster.rules().has(RuleChange::StatusesStandForPushes) {
            let git = Box::new(GitOrigin { path: path.clone(), ..git.clone() });
            return self.send(IntakeCommand::Mark { git, mark }).await;
        }
        if self.repository.settings.host == HostKind::Git {
            return Ok(());
        }
        let place = statuses::place(&git.sha, path, git.branch.as_deref().or(git.tag.as_deref()), git.pr);
        Ok(self.service.mark(&self.remote, &place, mark).await.or_else(unless_outage)?)
    }
}

/// A superseded run is green, although the steps after its deployment have not run.
fn test_of_success(file: &WorkflowFile) -> fn(&Run) -> bool {
    match file.may_be_superseded() {
        true => |run| run.conclusion == Some(Conclusion::Success),
        false => |run| run.status == RunStatus::Completed,
    }
}

/// A refused request for a detail must not keep the commit's files from running.
pub(super) fn unless_outage<T: Default>(error: HostError) -> Result<T, HostError> {
    if matches!(error, HostError::Unavailable { .. }) {
        return Err(error);
    }
    tracing::warn!(%error, "the host refused a request about `paths`");
    Ok(T::default())
}
