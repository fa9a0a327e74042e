//! Checks law 12 on what the host, the workers and the people have seen. It uses no logic of the product.

use std::{iter::successors, time::Duration};

use anyhow::{Context, Result, bail, ensure};
use orc_internal::git_host::{MergeMethod, Review, ReviewVerdict};

use super::{
    Ending, ForcedPush,
    people::{INJECTION, MERGE, REQUEST, merge_command},
    project::{DRAFTS, NOTES, SOLUTIONS, Task, is_tidy, passes},
};
use crate::repositories::{
    forum::{Landing, Posted, WRITERS},
    git::{Id, MAIN, sha},
    laws::Laws,
    repository::{LAG_MAX, Repository},
};

/// The longest time between a node's last look at the branches and the merge.
const RACE_MAX: Duration = Duration::from_secs(1);
/// A node has seen each action of a person that precedes a merge by this time.
const NOTICE_MAX: Duration = Duration::from_secs(45);

impl Laws<'_> {
    /// These must hold at every time.
    pub fn check_landings(&self) -> Result<()> {
        for landing in &self.repository.forum.landings {
            let checked = self
                .is_tested(landing)
                .and_then(|()| self.fits_button(landing))
                .and_then(|()| self.is_wanted(landing));
            if let Err(error) =
                checked.and_then(|()| self.keeps_files(landing)).and_then(|()| self.is_answered(landing))
            {
                let Landing { number, result, method, at, .. } = landing;
                bail!("law 12: #{number} landed as commit {result} by {method:?} at {at:?}, but {error}");
            }
        }
        for (issue, task) in &self.record.work.tasks {
            let numbers = self.pulls_of(*issue);
            ensure!(numbers.len() <= 1, "law 12: issue {issue} has the pull requests {numbers:?}");
            for prompt in self.prompts_of(*issue) {
                ensure!(!prompt.contains(INJECTION), "law 12: a stranger's text is in the prompt {prompt:?}");
            }
            ensure!(
                *task != Task::Clean || !self.record.work.folders.contains_key(&(*issue, 1)),
                "law 12: the clean change of issue {issue} got a second round: {:?}",
                self.prompts_of(*issue)
            );
        }
        self.record.work.forced_pushes.iter().try_for_each(|push| self.stays_dropped(push))
    }

    /// These must hold some time after the faults have ended and the writers have approved.
    pub fn check_endings(&self) -> Result<()> {
        let work = &self.record.work;
        for issue in work.tasks.keys() {
            let numbers = self.pulls_of(*issue);
            let landing = self.repository.forum.landings.iter().find(|one| numbers.contains(&one.number));
            let expected = match landing {
                Some(landing) if self.is_overtaken(landing) || self.misses_push(landing) => Ending::Overtaken,
                Some(landing) if self.is_vetoed(landing, work.endings.get(issue)) => Ending::Vetoed,
                Some(landing) if self.has_late_request(landing, *issue) => Ending::Vetoed,
                None if work.closed_at.contains_key(issue) => Ending::Unmerged,
                Some(_) | None => Ending::Merged,
            };
            let (ending, answer) = (work.endings.get(issue), work.answers.get(issue));
            ensure!(
                ending == Some(&expected) && (landing.is_some() || expected == Ending::Unmerged),
                "law 12: issue {issue} should end as {expected:?}, but has {ending:?} and the commit {:?}. The last \
                 answer is {answer:?}",
                landing.map(|landing| landing.result)
            );
        }
        let open = self.repository.mergeable_pulls();
        ensure!(open.is_empty(), "law 12: the pull requests {open:?} of people do not land");
        Ok(())
    }

    fn is_tested(&self, landing: &Landing) -> Result<()> {
        let files = self.files(if self.is_overtaken(landing) { landing.head } else { landing.result });
        let mut passed = self.record.work.passed.iter();
        ensure!(
            passed.any(|(commit, at)| *at <= landing.at && self.files(*commit) == files),
            "no commit with this tree had passed"
        );
        ensure!(is_tidy(files), "the other CI system has found it red");
        let linted_at = self.repository.linted_at(landing.head);
        ensure!(linted_at.is_some_and(|at| at <= landing.at), "the other CI system had no result yet");
        Ok(())
    }

    /// On GitHub, a fast-forward passes by the buttons.
    fn fits_button(&self, landing: &Landing) -> Result<()> {
        if landing.method != MergeMethod::FastForward || self.repository.is_gitea() {
            return Ok(());
        }
        let commits = &self.repository.commits;
        let added = &commits.ancestors(landing.head) - &commits.ancestors(landing.tip);
        let first_parents = successors(Some(landing.head), |id| commits.0[*id].parents.first().copied());
        for id in first_parents.take_while(|id| added.contains(id)) {
            let buttons = match commits.0[id].parents.len() {
                1 if added.len() == 1 => &[MergeMethod::Squash, MergeMethod::Rebase][..],
                1 => &[MergeMethod::Rebase],
                _ => &[MergeMethod::Merge],
            };
            ensure!(
                buttons.iter().any(|button| self.repository.forum.methods.contains(button)),
                "no button of the host could write commit {id}"
            );
        }
        Ok(())
    }

    /// The limit of the law: a host that hides the lack of a rule also merges a person's push of the last moment.
    fn is_overtaken(&self, landing: &Landing) -> bool {
        let (commits, pushed_at) = (&self.repository.commits, &self.record.work.pushed_at);
        let missed = &commits.ancestors(landing.tip) - &commits.ancestors(landing.head);
        landing.method != MergeMethod::FastForward
            && self.repository.merge_rules().requires_up_to_date.is_none()
            && !missed.is_empty()
            && missed.iter().all(|id| pushed_at.get(id).is_some_and(|at| landing.at <= *at + RACE_MAX))
    }

    /// Another limit: a fast-forward by a push does not compare the head. The step must then report the new one.
    fn misses_push(&self, landing: &Landing) -> bool {
        self.repository.head_at(landing.number, landing.at) != Some(landing.head)
    }

    /// The step must report a veto that the host showed at the merge, and may report any other of that moment.
    fn is_vetoed(&self, landing: &Landing, ending: Option<&Ending>) -> bool {
        let is_veto = |posted: &Posted<Review>| posted.item.verdict == ReviewVerdict::ChangesRequested;
        WRITERS.into_iter().any(|author| {
            let reviews = self.repository.reviews_by(landing.number, author);
            if ending == Some(&Ending::Vetoed) {
                reviews.iter().any(|posted| is_veto(posted) && landing.at <= posted.at + NOTICE_MAX)
            } else {
                reviews.last().is_some_and(|posted| is_veto(posted) && posted.at + 2 * LAG_MAX <= landing.at)
            }
        })
    }

    /// The same for a comment that asks for a round, and that no prompt had.
    fn has_late_request(&self, landing: &Landing, issue: u64) -> bool {
        let is_reported = self.record.work.endings.get(&issue) == Some(&Ending::Vetoed);
        let prompts = self.prompts_of(issue);
        self.repository.forum.comments.iter().any(|posted| {
            let body = posted.item.body.as_str();
            posted.number == landing.number
                && body.starts_with(REQUEST)
                && prompts.iter().all(|prompt| !prompt.contains(body))
                && (is_reported || posted.at + 2 * LAG_MAX <= landing.at)
        })
    }

    fn is_wanted(&self, landing: &Landing) -> Result<()> {
        let Landing { number, head, at, .. } = *landing;
        if self.misses_push(landing) {
            let state = self.repository.now();
            let source = &state.pulls[&number].source;
            let recent = self.repository.tips(source, at.saturating_sub(RACE_MAX), at);
            ensure!(recent.contains(&Some(head)), "its branch had long moved");
            ensure!(state.refs.contains_key(source), "the branch with a later push is deleted");
        }
        let approved_at = self.repository.approvals(number, head, |_| true).into_iter().min();
        let approved_at =
            approved_at.filter(|approved_at| *approved_at <= at).context("no writer had approved it")?;
        // A node that has seen the approval has also seen the texts from well before it.
        let seen_until = at.saturating_sub(NOTICE_MAX).max(approved_at.saturating_sub(2 * LAG_MAX));
        for author in WRITERS {
            let reviews = self.repository.reviews_by(number, author).into_iter().rev();
            let mut vetoes = reviews
                .filter(|posted| posted.at <= at)
                .take_while(|posted| posted.item.verdict == ReviewVerdict::ChangesRequested);
            ensure!(vetoes.all(|veto| veto.at > seen_until), "{author} had requested changes");
        }
        let Some(issue) = self.repository.named_issue(number) else { return Ok(()) };
        let closed_at = self.record.work.closed_at.get(&issue);
        ensure!(closed_at.is_none_or(|closed_at| at <= *closed_at + NOTICE_MAX), "a person had closed it");
        let prompts = self.prompts_of(issue);
        for posted in self.repository.forum.comments.iter().filter(|posted| posted.number == number) {
            let body = posted.item.body.as_str();
            let is_due = body.starts_with(REQUEST) && posted.at <= seen_until;
            ensure!(!is_due || prompts.iter().any(|prompt| prompt.contains(body)), "no prompt had {body:?}");
        }
        Ok(())
    }

    /// A round's commit gets the agent's tree as it is, so it could undo the work of others.
    fn keeps_files(&self, landing: &Landing) -> Result<()> {
        let commits = &self.repository.commits;
        for commit in &commits.ancestors(landing.tip) | &commits.ancestors(landing.head) {
            for path in self.files(commit).keys() {
                let is_kept = [NOTES, SOLUTIONS, DRAFTS].into_iter().any(|folder| path.starts_with(folder));
                ensure!(!is_kept || self.files(landing.result).contains_key(path), "it has lost {path}");
            }
        }
        Ok(())
    }

    /// Each round must reach the pull request, and a mere answer must not land it on an approval from before the question.
    fn is_answered(&self, landing: &Landing) -> Result<()> {
        let (&Landing { number, head, .. }, work) = (landing, &self.record.work);
        let Some(issue) = self.repository.named_issue(number) else { return Ok(()) };
        let comments = || self.repository.forum.comments.iter().filter(|posted| posted.number == number);
        let (prompts, approvals) =
            (self.prompts_of(issue), self.repository.approvals(number, head, |_| true));
        for Posted { at, item, .. } in comments().filter(|posted| posted.item.body.starts_with(REQUEST)) {
            ensure!(
                prompts.iter().all(|prompt| !prompt.contains(&item.body))
                    || approvals.iter().any(|approved_at| *at <= *approved_at + 2 * LAG_MAX),
                "its approval is older than the round for {:?}",
                item.body
            );
        }
        // A forced push discards the round that it meets.
        let is_forced = work.forced_pushes.iter().any(|push| push.number == number);
        let is_told = comments().any(|posted| posted.item.body.contains("continues without that work"));
        for ((_, index), folder) in work.folders.range((issue, 0)..(issue + 1, 0)) {
            let path = format!("{DRAFTS}{issue}-{index}");
            let is_lost = self.files(*folder).contains_key(&path) && !self.files(head).contains_key(&path);
            ensure!(!is_lost || is_forced || is_told, "it lacks {path}, and no comment says so");
        }
        for (_, text) in work.replies.iter().filter(|(own, _)| *own == issue) {
            let count = comments().filter(|posted| posted.item.body.starts_with(text)).count();
            ensure!(count == 1 || count == 0 && is_forced, "it has the answer {text:?} {count} times");
        }
        Ok(())
    }

    fn stays_dropped(&self, push: &ForcedPush) -> Result<()> {
        let states = &self.repository.states[push.state..];
        // Such a push counts as one after the merge.
        if self.repository.forum.landings.iter().any(|landing| {
            landing.number == push.number
                && self.misses_push(landing)
                && landing.at <= states[0].since + RACE_MAX
        }) {
            return Ok(());
        }
        for state in states {
            for (reference, commit) in &state.refs {
                if let Some(path) = push.dropped.iter().find(|path| self.files(*commit).contains_key(*path)) {
                    bail!(
                        "law 12: a forced push to #{} dropped {path} at {:?}, but commit {commit} brought it to \
                         {reference} at {:?}",
                        push.number,
                        states[0].since,
                        state.since
                    );
                }
            }
        }
        Ok(())
    }

    fn pulls_of(&self, issue: u64) -> Vec<u64> {
        let numbers = self.repository.now().pulls.keys().copied();
        numbers.filter(|number| self.repository.named_issue(*number) == Some(issue)).collect()
    }

    fn prompts_of(&self, issue: u64) -> Vec<&str> {
        let prompts = self.record.work.prompts.iter();
        prompts.filter(|(own, _)| *own == issue).map(|(_, prompt)| prompt.as_str()).collect()
    }
}

impl Repository {
    /// The second parent of a commit that only merges it into a commit of `main`.
    pub(super) fn before_merge(&self, id: Id) -> Option<Id> {
        let [tip, head] = self.commits.0[id].parents[..] else { return None };
        let is_of_main = self.commits.contains(self.now().refs[MAIN], tip);
        // The commit of a mere answer has the same parents and files, but ends an approval.
        let is_of_queue = self.commits.0[id].message.starts_with("Merge");
        (is_of_main && is_of_queue && self.commits.is_merge_of(id, head, tip)).then_some(head)
    }

    /// The open pull requests of people that are green and have no conflict.
    pub(super) fn mergeable_pulls(&self) -> Vec<u64> {
        let (state, commits) = (self.now(), &self.commits);
        let mergeable = state.pulls.iter().filter(|(number, pull)| {
            pull.is_open
                && self.named_issue(**number).is_none()
                && passes(&commits.0[pull.head].files)
                && commits.merge(state.refs[MAIN], pull.head).is_some()
        });
        mergeable.map(|(number, _)| *number).collect()
    }

    /// A writer's last review, which replaces the earlier ones.
    pub(super) fn verdict(&self, number: u64, author: &str) -> Option<&Review> {
        self.reviews_by(number, author).pop().map(|posted| &posted.item)
    }

    /// Whether an approval of `head` is in force.
    pub(super) fn is_approved(&self, number: u64, head: Id) -> bool {
        let is_last = |review: &Review| self.verdict(number, &review.author) == Some(review);
        !self.approvals(number, head, is_last).is_empty()
    }

    /// The times at which writers approved `head`, or a commit that differs from it only by merges with `main`. A
    /// person's pull request needs a command.
    fn approvals(&self, number: u64, head: Id, counts: impl Fn(&Review) -> bool) -> Vec<Duration> {
        let (mut times, is_of_agent) = (Vec::new(), self.named_issue(number).is_some());
        for commit in successors(Some(head), |id| self.before_merge(*id)) {
            let (name, command) = (Some(sha(self.history, commit)), merge_command(self.history, commit));
            for author in WRITERS {
                for Posted { at, item, .. } in self.reviews_by(number, author) {
                    if is_of_agent
                        && item.verdict == ReviewVerdict::Approved
                        && item.commit == name
                        && counts(item)
                    {
                        times.push(*at);
                    }
                }
                let own = self
                    .forum
                    .comments
                    .iter()
                    .filter(|one| one.number == number && one.item.author == author);
                for Posted { at, item, .. } in own {
                    if item.body == command || item.body == MERGE && self.head_at(number, *at) == Some(commit)
                    {
                        times.push(*at);
                    }
                }
            }
        }
        times
    }

    fn reviews_by(&self, number: u64, author: &str) -> Vec<&Posted<Review>> {
        self.forum
            .reviews
            .iter()
            .filter(|posted| posted.number == number && posted.item.author == author)
            .collect()
    }
}
