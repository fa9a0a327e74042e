//! What a landing and the review agents of its pull request know of each other. See decision 103.

use std::collections::BTreeSet;

use orc_api::repo_actions::REVIEW;
use orc_domain::{GitEvent, GitOrigin, RefChange, Run, State};
use orc_internal::git_host::{Comment, Proposal, ReviewVerdict, Thread};

use super::{
    super::{
        Failed,
        review::{AUTHORS_MAX, BLOCKING, COMMIT_START},
    },
    Landing,
    commands::NOT_MERGED,
    ledger::{Ledger, Signer},
    notes::subject,
    unreadable,
};
use crate::{replica::Cluster, repositories::reference};

#[derive(Clone, Copy)]
pub(super) enum Progress {
    /// The leader has not seen the commit, so it has started no review yet.
    Unseen,
    Running,
    Done,
}

/// Whether a landing has made the commit `sha` by a clean merge with the target. `notes` are the comments of the
/// pull request.
pub(in crate::repositories) fn is_merge_of_queue(
    cluster: &Cluster,
    repo_id: u64,
    proposal: &Proposal,
    notes: &[Comment],
    sha: &str,
) -> bool {
    let Some(signer) = Signer::of(cluster, repo_id) else { return false };
    let lists = |text: &str, subject: &str| {
        Ledger::read(text, &signer, subject).heads.iter().skip(1).any(|head| head == sha)
    };
    let (branch, of_command) = (&proposal.request.branch, subject(proposal.request.number));
    lists(&proposal.body, branch)
        || notes.iter().any(|note| lists(&note.body, branch) || lists(&note.body, &of_command))
}

impl Landing<'_> {
    pub(super) async fn review_progress(&self, ledger: &Ledger) -> Result<Progress, Failed> {
        let (own, number, heads) = (self.action.git.clone(), self.number(), ledger.heads.clone());
        let read = move |state: &State| {
            let is_due = state.intakes.get(&own.repo).is_some_and(|intake| {
                intake.pending.iter().any(|pending| pending.change == RefChange::Unreviewed(number))
            });
            let handled = state.head(&own.repo, &reference::of_pull_request(number));
            if is_due || state.runs_with_commit().any(|run| is_reviewer(state, run, &own, number)) {
                Progress::Running
            } else if handled.is_some_and(|head| heads.iter().any(|sha| **sha == *head.sha)) {
                Progress::Done
            } else {
                Progress::Unseen
            }
        };
        self.action.cluster.inspect(read).await.map_err(unreadable)
    }

    /// A command may precede a blocking review, so only one that follows this answer overrules it.
    pub(super) async fn unread_block(
        &self,
        ledger: &Ledger,
        command_id: u64,
    ) -> Result<Option<String>, Failed> {
        let (action, heads) = (self.action, &ledger.heads);
        let cause = format!(
            "a review agent blocks {:.12}. Read its review",
            heads.first().unwrap_or(&self.facts.head)
        );
        let comments = action.hosts.comments(&action.remote, Thread::PullRequest(self.number()), "").await?;
        // The pull request can dictate the text of a review, but not its beginning.
        let answer = format!("{NOT_MERGED} {cause}");
        let answerers: BTreeSet<String> = comments
            .iter()
            .filter(|comment| comment.id < command_id && comment.body.starts_with(&answer))
            .map(|comment| comment.author.clone())
            .collect();
        if action.may_any_be_own(&answerers).await? {
            return Ok(None);
        }
        let blocks = |body: &str| {
            body.contains(BLOCKING)
                && heads.iter().any(|head| body.contains(&format!("{COMMIT_START}{head} ")))
        };
        let reviews = self
            .facts
            .known
            .reviews
            .iter()
            .flatten()
            .filter(|review| review.verdict != ReviewVerdict::Dismissed && blocks(&review.body));
        let mut authors: BTreeSet<String> = reviews.map(|review| review.author.clone()).collect();
        authors.extend(
            comments.into_iter().filter(|comment| blocks(&comment.body)).map(|comment| comment.author),
        );
        let is_blocked = authors.len() > AUTHORS_MAX || action.may_any_be_own(&authors).await?;
        Ok(is_blocked.then_some(cause))
    }
}

/// A later run of the landing's own file may wait for the landing's end.
fn is_reviewer(state: &State, run: &Run, own: &GitOrigin, number: u64) -> bool {
    let may_post =
        || state.definitions.get(&run.definition).is_some_and(|definition| definition.has_action(REVIEW));
    run.parent.is_none()
        && run.ended_at.is_none()
        && run.origin.repository_file().is_some_and(|git| {
            (git.repo_id, git.pr) == (own.repo_id, Some(number))
                && git.path != own.path
                && (git.event == GitEvent::Review || (git.event == GitEvent::Comment && may_post()))
        })
}
