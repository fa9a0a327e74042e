//! The verdict of a branch or pull request: the worst result among the checks of its head.

use orc_api::{FileVerdictView, Page, VerdictView};
use orc_domain::{Check, GitOrigin, Head, Mark, Repository, RuleChange, Rules, RunStatus, State, Text};
use orc_raft::error::ReadError;

use super::{Repositories, reference, statuses::APPROVAL_PATH};
use crate::notifications::news::NO_VERDICT;

/// Worst first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Verdict {
    Failed,
    Running,
    Waiting,
    Cancelled,
    /// The commit has no checks, or only some of them.
    Unknown,
    /// No file applies to the commit, and the last tested one has passed.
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

pub(super) struct Judged {
    pub(super) verdict: Verdict,
    pub(super) view: VerdictView,
    /// The target of a pull request.
    pub(super) base: Option<Text>,
    /// Whether the commit was handled, and no file of `.orc/` applies to it.
    pub(super) has_no_file: bool,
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
        let read = move |state: &State| -> Vec<Judged> {
            // The branch of an agent runs only as a pull request.
            let of_agents = reference::of_branch(GitOrigin::AGENT_BRANCHES);
            let all = state
                .heads_of(&repo, reference::PULL_REQUESTS)
                .chain(state.heads_of(&repo, reference::BRANCHES))
                .filter(|(name, _)| !name.starts_with(&*of_agents));
            let rest = all.filter(|(name, _)| cursor.as_deref().is_none_or(|last| place(name) > place(last)));
            rest.take(limit + 1).map(|(name, head)| judge(state, name, head)).collect()
        };
        let mut all = self.cluster.inspect(read).await?;
        let next_cursor = (all.len() > limit).then(|| all[limit - 1].view.reference.clone());
        all.truncate(limit);
        let number_of = |judged: &Judged| reference::pull_request_number(&judged.view.reference);
        let numbers: Vec<u64> = all.iter().filter_map(number_of).collect();
        let (titles, ()) =
            tokio::join!(self.titles(repository, &numbers), self.add_host_verdicts(repository, &mut all));
        for judged in &mut all {
            judged.view.title = number_of(judged).and_then(|number| titles.get(&number)).cloned();
        }
        let items = all.into_iter().map(|judged| judged.view).collect();
        Ok(Page { items, next_cursor, total: None, total_is_exact: None })
    }

    pub(super) async fn verdict_of_default_branch(
        &self,
        repository: &Repository,
    ) -> Result<Option<Judged>, ReadError> {
        let (repo, name) =
            (repository.name.clone(), reference::of_branch(&repository.settings.default_branch));
        let read = move |state: &State| state.head(&repo, &name).map(|head| judge(state, &name, head));
        let mut judged = self.cluster.inspect(read).await?;
        self.add_host_verdicts(repository, judged.as_mut_slice()).await;
        Ok(judged)
    }
}

/// Sorts pull requests before branches.
fn place(name: &str) -> (bool, &str) {
    (name.starts_with(reference::BRANCHES), name)
}

fn judge(state: &State, name: &str, head: &Head) -> Judged {
    let checks = &head.checks;
    let approval = checks.files.get(APPROVAL_PATH);
    let is_refused = matches!(approval, Some(Check::Ended { status, .. }) if *status != RunStatus::Completed);
    let mut files: Vec<_> =
        checks.files.iter().map(|(path, check)| judge_file(state, path, check, is_refused)).collect();
    files.sort_by_key(|(verdict, _)| *verdict);
    let best = match (checks.is_partial, &checks.tested_sha) {
        (true, _) => Verdict::Unknown,
        (false, Some(_)) => Verdict::Skipped,
        (false, None) => Verdict::Passed,
    };
    let verdict = files.first().map_or(Verdict::Unknown, |(worst, _)| best.min(*worst));
    let mut view = VerdictView::default();
    (view.reference, view.sha, view.status) = (name.to_owned(), head.sha.to_string(), verdict.name().into());
    view.reason = (verdict == Verdict::Unknown).then(|| why_unknown(state.rules(), head).to_owned());
    view.tested_sha = checks.tested_sha.as_deref().map(str::to_owned);
    view.files = files.into_iter().map(|(_, file)| file).collect();
    let has_no_file = head.is_handled
        && view.files.is_empty()
        && !checks.is_partial
        && state.rules().has(RuleChange::HeadsHaveChecks);
    Judged { verdict, view, base: head.base.clone(), has_no_file }
}

fn why_unknown(rules: Rules, head: &Head) -> &'static str {
    if !rules.has(RuleChange::HeadsHaveChecks) {
        "Verdicts need version 6 of the rules. Run `orc cluster upgrade`, and then push a commit."
    } else if head.checks.files.is_empty() && !head.checks.is_partial {
        "A commit has no verdict if it came before version 6 of the rules or before the repository was connected, \
         or if no file applies to it. Push a commit, or run `orc repo run NAME --ref REF`."
    } else {
        "A commit has no verdict if some of its files could not start. `orc repo deliveries NAME` says why."
    }
}

/// `is_refused` is set if the request of a fork has ended without an approval.
fn judge_file(state: &State, path: &str, check: &Check, is_refused: bool) -> (Verdict, FileVerdictView) {
    let (verdict, word) = match check {
        // The file has passed on a commit with the same watched files.
        Check::Marked(Mark::Skipped | Mark::SkippedAfterApproval) => (Verdict::Passed, Some("skipped")),
        Check::Marked(Mark::MissingFile) => (Verdict::Failed, Some("missing")),
        Check::Marked(Mark::AwaitingApproval) if is_refused => (Verdict::Cancelled, None),
        Check::Marked(Mark::AwaitingApproval) => (Verdict::Waiting, None),
        Check::Live(id) => match state.runs.get(id) {
            Some(run) if run.shown_status() == RunStatus::Waiting.name() => (Verdict::Waiting, None),
            run => (run.map_or(Verdict::Unknown, |run| Verdict::of(run.status, None)), None),
        },
        Check::Ended { status, error_code, .. } => (Verdict::of(*status, error_code.as_deref()), None),
    };
    let mut view = FileVerdictView::default();
    (view.file, view.run_id) = (path.to_owned(), check.run().map(|run| run.to_string()));
    view.status = word.unwrap_or_else(|| verdict.name()).into();
    (verdict, view)
}

#[cfg(test)]
mod tests {
    use orc_domain::{Checks, RunId};
    use uuid::Uuid;

    use super::*;

    fn ended(status: RunStatus, code: Option<&str>) -> Check {
        Check::Ended { run: RunId(Uuid::nil()), status, error_code: code.map(Text::from) }
    }

    fn verdict_of(files: &[Check], rest: Checks) -> Verdict {
        let files =
            files.iter().enumerate().map(|(place, check)| (Text::from(place.to_string()), check.clone()));
        let head = Head { checks: Checks { files: files.collect(), ..rest }, ..Head::default() };
        judge(&State::default(), "refs/heads/main", &head).verdict
    }

    #[test]
    fn the_worst_check_decides() {
        let passed = || ended(RunStatus::Completed, None);
        for (files, expected) in [
            (vec![], Verdict::Unknown),
            (vec![passed(), passed()], Verdict::Passed),
            (vec![Check::Marked(Mark::Skipped)], Verdict::Passed),
            (vec![passed(), Check::Marked(Mark::MissingFile)], Verdict::Failed),
            (vec![passed(), Check::Marked(Mark::AwaitingApproval)], Verdict::Waiting),
            (vec![passed(), ended(RunStatus::TimedOut, None)], Verdict::Failed),
            (vec![passed(), ended(RunStatus::Failed, Some("STEP_FAILED"))], Verdict::Failed),
            (vec![passed(), ended(RunStatus::Failed, Some("APPROVAL_REJECTED"))], Verdict::Cancelled),
        ] {
            assert_eq!(verdict_of(&files, Checks::default()), expected, "{files:?}");
        }
    }

    #[test]
    fn the_files_of_a_rejected_fork_no_longer_wait() {
        let mut head = Head::default();
        head.checks.files.insert("ci".into(), Check::Marked(Mark::AwaitingApproval));
        head.checks.files.insert(APPROVAL_PATH.into(), ended(RunStatus::Failed, Some("APPROVAL_REJECTED")));
        assert_eq!(judge(&State::default(), "refs/pull/1/head", &head).verdict, Verdict::Cancelled);
    }

    #[test]
    fn a_missing_verdict_says_what_to_do() {
        let reason = |head: &Head| judge(&State::default(), "refs/heads/main", head).view.reason;
        let mut head = Head::default();
        assert!(reason(&head).is_some());
        assert!(why_unknown(Rules::V5, &head).contains("orc cluster upgrade"));
        assert!(why_unknown(Rules::V6, &head).contains("orc repo run"));
        head.checks.is_partial = true;
        assert!(why_unknown(Rules::V6, &head).contains("orc repo deliveries"));
        head.checks.files = [(Text::from("ci"), ended(RunStatus::Failed, None))].into_iter().collect();
        assert_eq!(reason(&head), None);
    }

    #[test]
    fn an_untested_or_partly_started_commit_never_passes() {
        let untested = Checks { tested_sha: Some("abc".into()), ..Checks::default() };
        let partial = Checks { is_partial: true, ..Checks::default() };
        for (rest, best) in [(untested, Verdict::Skipped), (partial, Verdict::Unknown)] {
            assert_eq!(verdict_of(&[ended(RunStatus::Completed, None)], rest.clone()), best);
            assert_eq!(verdict_of(&[ended(RunStatus::Failed, None)], rest), Verdict::Failed);
        }
    }
}
