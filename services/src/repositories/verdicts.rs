//! The verdict of a branch or pull request: the worst result among the newest runs of its head commit.

use std::{collections::BTreeMap, sync::Arc};

use orc_api::{FileVerdictView, Page, VerdictView};
use orc_domain::{Facet, GitEvent, GitOrigin, Head, Repository, Run, RunId, RunStatus, State, Text};
use orc_raft::{
    error::ReadError,
    store::{Group, Query},
};
use orc_workflow::definition::repository::Git;

use super::{Repositories, reference};
use crate::notifications::news::NO_VERDICT;

/// The limits for the runs of one commit.
const PAGE_ROWS: usize = 250;
const PAGES_MAX: usize = 4;

/// Worst first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Verdict {
    Failed,
    Running,
    Waiting,
    Cancelled,
    /// The commit has no run, or too many to read.
    Unknown,
    /// The commit has no run, and the last tested one has passed. The cluster does not store why, so this is not
    /// green: the message of the commit may have asked for no run.
    Skipped,
    Passed,
}

impl Verdict {
    fn of(status: RunStatus, error_code: Option<&str>) -> Verdict {
        match status {
            RunStatus::Completed => Verdict::Passed,
            RunStatus::Failed | RunStatus::TimedOut
                if error_code.is_none_or(|code| !NO_VERDICT.contains(&code)) =>
            {
                Verdict::Failed
            }
            RunStatus::Failed | RunStatus::TimedOut | RunStatus::Cancelled => Verdict::Cancelled,
            RunStatus::Waiting | RunStatus::Paused => Verdict::Waiting,
            RunStatus::Queued | RunStatus::Running | RunStatus::Cancelling | RunStatus::Woken => {
                Verdict::Running
            }
        }
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Verdict::Failed => "failed",
            Verdict::Running => "running",
            Verdict::Waiting => "waiting",
            Verdict::Cancelled => "cancelled",
            Verdict::Unknown => "none",
            Verdict::Skipped => "skipped",
            Verdict::Passed => "passed",
        }
    }
}

/// The newest run of each file of a commit.
#[derive(Default)]
struct Results {
    files: BTreeMap<Text, (Verdict, RunId)>,
    is_complete: bool,
}

impl Results {
    /// An unread run may have failed, so incomplete results never pass.
    fn verdict(&self) -> Verdict {
        let unread = (!self.is_complete).then_some(Verdict::Unknown);
        self.files.values().map(|(verdict, _)| *verdict).chain(unread).min().unwrap_or(Verdict::Unknown)
    }

    fn views(&self) -> Vec<FileVerdictView> {
        let mut files: Vec<_> = self.files.iter().collect();
        files.sort_by_key(|(_, (verdict, _))| *verdict);
        let mut views = Vec::new();
        for (path, (verdict, run)) in files {
            let mut view = FileVerdictView::default();
            (view.file, view.run_id) = (path.to_string(), run.to_string());
            view.status = verdict.name().into();
            views.push(view);
        }
        views
    }
}

impl Repositories {
    /// One page of the open pull requests and then the branches. The cursor is the last ref of a page.
    pub async fn verdicts(
        &self,
        repository: &Repository,
        cursor: Option<String>,
        limit: usize,
    ) -> Result<Page<VerdictView>, ReadError> {
        let repo = repository.name.clone();
        let read = move |state: &State| -> Vec<(String, Head)> {
            let all = state
                .heads_of(&repo, reference::PULL_REQUESTS)
                .chain(state.heads_of(&repo, reference::BRANCHES));
            let rest = all.filter(|(name, _)| cursor.as_deref().is_none_or(|last| place(name) > place(last)));
            rest.take(limit + 1).map(|(name, head)| (name.to_owned(), head.clone())).collect()
        };
        let heads = self.cluster.inspect(read).await?;
        let next_cursor = (heads.len() > limit).then(|| heads[limit - 1].0.clone());
        let mut items = Vec::new();
        for (name, head) in heads.into_iter().take(limit) {
            items.push(self.judge(repository, &name, &head).await?.1);
        }
        Ok(Page { items, next_cursor, total: None, total_is_exact: None })
    }

    pub(super) async fn default_head(&self, repository: &Repository) -> Result<Option<Head>, ReadError> {
        let (repo, name) =
            (repository.name.clone(), reference::of_branch(&repository.settings.default_branch));
        self.cluster.inspect(move |state: &State| state.head(&repo, &name).cloned()).await
    }

    pub(super) async fn default_verdict(
        &self,
        repository: &Repository,
    ) -> Result<Option<(Verdict, VerdictView)>, ReadError> {
        let Some(head) = self.default_head(repository).await? else { return Ok(None) };
        let name = reference::of_branch(&repository.settings.default_branch);
        Ok(Some(self.judge(repository, &name, &head).await?))
    }

    async fn judge(
        &self,
        repository: &Repository,
        name: &str,
        head: &Head,
    ) -> Result<(Verdict, VerdictView), ReadError> {
        let mut view = VerdictView::default();
        (view.reference, view.sha) = (name.to_owned(), head.sha.to_string());
        // Until a commit is handled, some of its files may lack their runs.
        let mut results =
            if head.is_handled { self.results(repository, name, head).await? } else { Results::default() };
        let mut verdict = results.verdict();
        if results.is_complete
            && results.files.is_empty()
            && let Some(branch) = name.strip_prefix(reference::BRANCHES)
            && let Some(sha) = self.last_tested(repository, branch).await?
        {
            view.tested_sha = Some(sha.to_string());
            results = self.results(repository, name, &Head { sha, ..head.clone() }).await?;
            verdict = results.verdict().min(Verdict::Skipped);
        }
        (view.status, view.files) = (verdict.name().into(), results.views());
        Ok((verdict, view))
    }

    /// A skipped file has no run. It has passed on a commit with the same watched files, so it changes no verdict.
    async fn results(&self, repository: &Repository, name: &str, head: &Head) -> Result<Results, ReadError> {
        let event =
            if name.starts_with(reference::BRANCHES) { GitEvent::Push } else { GitEvent::PullRequest };
        let labelled = Git { sha: head.sha.to_string(), event: event.name().into(), ..Git::default() };
        let (name, head) = (Text::from(name), head.clone());
        let mut query = runs_of(repository, &labelled, PAGE_ROWS, move |_, git| {
            git.sha == head.sha && git.base == head.base && git.reference() == name
        });
        let mut results = Results::default();
        for _ in 0..PAGES_MAX {
            let (found, _) = self.cluster.list_runs(query.clone()).await?;
            for run in &found.rows {
                let Some(git) = run.origin.repository_file() else { continue };
                let verdict = Verdict::of(run.status, run.error.as_ref().map(|error| &*error.code));
                results.files.entry(git.path.clone()).or_insert((verdict, run.id));
            }
            results.is_complete = found.next.is_none();
            if results.is_complete {
                break;
            }
            query.after = found.next;
        }
        Ok(results)
    }

    /// The commit of the newest push that has started a run. A retry may belong to any older commit.
    async fn last_tested(&self, repository: &Repository, branch: &str) -> Result<Option<Text>, ReadError> {
        let labelled = Git {
            repo: repository.name.to_string(),
            event: GitEvent::Push.name().into(),
            branch: Some(branch.to_owned()),
            ..Git::default()
        };
        let branch = Some(Text::from(branch));
        let query =
            runs_of(repository, &labelled, 1, move |run, git| run.earlier.is_none() && git.branch == branch);
        let (found, _) = self.cluster.list_runs(query).await?;
        Ok(found.rows.first().and_then(|run| run.origin.repository_file()).map(|git| git.sha.clone()))
    }
}

/// Sorts pull requests before branches.
fn place(name: &str) -> (bool, &str) {
    (name.starts_with(reference::BRANCHES), name)
}

/// The runs for pushes and pull requests, newest first. The index finds them by the labels of `labelled`. Any caller
/// can set these labels, so the origin of a run decides.
fn runs_of(
    repository: &Repository,
    labelled: &Git,
    limit: usize,
    is_wanted: impl Fn(&Run, &GitOrigin) -> bool + Send + Sync + 'static,
) -> Query<RunId, Run> {
    let id = repository.id;
    let labels = labelled
        .labels()
        .into_iter()
        .map(|(name, value)| vec![Group::of(&Facet::Label(name, value))])
        .collect();
    let filter = move |run: &Run| {
        let git = run.origin.repository_file().filter(|git| git.repo_id == id && git.event.is_change());
        run.parent.is_none() && git.is_some_and(|git| is_wanted(run, git))
    };
    Query { labels, filter: Arc::new(filter), is_plain: false, ..Query::new(limit) }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::{Verdict::*, *};

    #[test]
    fn a_commit_passes_only_if_all_its_files_are_known_to_have_passed() {
        for (verdicts, is_complete, expected) in [
            (vec![Passed, Passed], true, Passed),
            (vec![Passed, Running, Failed], true, Failed),
            (vec![Passed, Waiting, Running], true, Running),
            (vec![Passed, Cancelled], true, Cancelled),
            (vec![], true, Unknown),
            (vec![Passed], false, Unknown),
            (vec![Failed], false, Failed),
        ] {
            let file = |(place, verdict): (usize, &Verdict)| {
                (Text::from(place.to_string()), (*verdict, RunId(Uuid::nil())))
            };
            let results = Results { files: verdicts.iter().enumerate().map(file).collect(), is_complete };
            assert_eq!(results.verdict(), expected, "{verdicts:?}");
        }
    }

    #[test]
    fn a_rejected_deployment_is_neither_green_nor_red() {
        assert_eq!(Verdict::of(RunStatus::Failed, Some("APPROVAL_REJECTED")), Cancelled);
        assert_eq!(Verdict::of(RunStatus::Failed, Some("STEP_FAILED")), Failed);
        assert_eq!(Verdict::of(RunStatus::TimedOut, None), Failed);
    }
}
