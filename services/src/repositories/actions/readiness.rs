//! Decides whether the statuses and reviews of a pull request allow its merge, whatever the host's rules require.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use futures::FutureExt;
use orc_api::repo_actions::MERGE_REFUSED;
use orc_domain::{RuleChange, Text};
use orc_internal::git_host::{
    CommitStatus, HostError, Proposal, Review, ReviewVerdict, SentState, StatusPlace,
};
use orc_workflow::definition::repository::Git;

use super::{Action, Failed, approval::Subject, merge::head_moved, unless_lagging};
use crate::repositories::{
    host_ci::{
        checks::{Checks, NOT_STARTED, is_among},
        namesakes,
    },
    intake::files::{Source, WorkflowFile},
};

/// An error names at most this many statuses.
const NAMES_MAX: usize = 5;
/// Each of these reviewers costs a call to the host.
const VETOES_MAX: usize = 50;

impl Action<'_> {
    /// `tip` is the head of the target branch. Returns whether a check among `ignored` is not green.
    pub(super) async fn check_ready(
        &self,
        subject: &Subject,
        proposal: &Proposal,
        tip: &str,
        ignored: &[String],
    ) -> Result<bool, Failed> {
        let Subject { base, commit, number } = subject;
        let checks = self.check_verdicts(subject, proposal, ignored).await?;
        // The host refuses this merge anyway, and the files cost several calls.
        if proposal.obstacle.is_some() && !checks.has_waiver {
            return Ok(false);
        }
        let mut files = self.files_that_test(proposal, tip).await?;
        // The pull request may be older than a file of the tip, which then sets no status.
        if tip != base && !files.is_empty() {
            let earlier = self.files_that_test(proposal, base).await?;
            files.retain(|path| earlier.contains(path));
        }
        for path in files {
            let (sha, file) = (commit.clone(), path.to_string());
            let name = StatusPlace { sha, file, reference: None, pull_request: Some(*number) }.context();
            if checks.statuses.iter().all(|status| status.name != name) && !is_among(ignored, &name) {
                return Err(self.untested(*number, &format!("`{name}`")));
            }
        }
        let hidden = self.ci().namesakes(&checks, &proposal.request).boxed().await.map_err(unless_lagging)?;
        if let Some(file) = hidden.iter().find(|file| !is_among(ignored, file)) {
            return Err(self.pending(*number, &namesakes::describe(file)));
        }
        // The host reads the workflows of the base or of the tip.
        let mut awaited: Option<Vec<String>> = None;
        for sha in BTreeSet::from([base.as_str(), tip]) {
            let absent = self.ci().absent(&checks, sha, &proposal.request).await.map_err(unless_lagging)?;
            let files = absent
                .into_iter()
                .filter(|workflow| checks.awaits(workflow, &[]) && !is_among(ignored, &workflow.file))
                .map(|workflow| workflow.file);
            awaited =
                Some(files.filter(|file| awaited.as_ref().is_none_or(|all| all.contains(file))).collect());
            if awaited.as_ref().is_some_and(Vec::is_empty) {
                break;
            }
        }
        if let Some(file) = awaited.iter().flatten().next() {
            return Err(self.pending(*number, &format!("it has no result of `{file}` yet. {NOT_STARTED}")));
        }
        // The files have taken several calls, and no host compares verdicts in its merge call.
        Ok(self.check_verdicts(subject, proposal, ignored).await?.has_waiver)
    }

    async fn check_verdicts(
        &self,
        subject: &Subject,
        proposal: &Proposal,
        ignored: &[String],
    ) -> Result<Checks, Failed> {
        let Subject { commit, number, .. } = subject;
        let checks = self.ci().checks(commit, Some(*number), ignored).await?;
        if let Some(names) = names_in(&checks.statuses, &[SentState::Red, SentState::Cancelled]) {
            let fix = "once that is green, retry the run";
            return Err(Failed::new("STATUS_FAILED", format!("#{number} has not passed {names}: {fix}")));
        }
        let (reviews, head) = tokio::join!(self.check_reviews(*number), self.read_head(proposal));
        reviews?;
        if let Some(head) = head?.filter(|head| head != commit) {
            return Err(head_moved(subject, &head));
        }
        match names_in(&checks.statuses, &[SentState::Pending]) {
            Some(names) => Err(self.untested(*number, &names)),
            None => Ok(checks),
        }
    }

    /// On GitHub and GitLab, a fast-forward is a push to the target, which does not compare this head.
    pub(super) async fn read_head(&self, proposal: &Proposal) -> Result<Option<String>, HostError> {
        let request = &proposal.request;
        if request.is_fork {
            return Ok(Some(self.hosts.proposal(&self.remote, request.number).await?.request.sha));
        }
        self.head_of(&request.branch).await
    }

    /// Describes a push that the merge of the head `commit` has missed. The host leaves such a pull request open.
    pub(super) async fn late_push(
        &self,
        proposal: &Proposal,
        commit: &str,
    ) -> Result<Option<String>, Failed> {
        if proposal.merged_as.is_some() {
            return Ok(None);
        }
        let head = self.read_head(proposal).await?.filter(|head| head != commit);
        Ok(head.map(|head| {
            format!("without the push of {head:.12}, which stays on its branch: review that push")
        }))
    }

    /// Describes a veto on a merged pull request. That of the account `own` does not count.
    pub(super) async fn late_veto(&self, number: u64, own: Option<&str>) -> Result<Option<String>, Failed> {
        let mut reviews = match self.hosts.reviews(&self.remote, number).await {
            // A flooded pull request is merged by hand.
            Err(HostError::Invalid(_)) => Vec::new(),
            reviews => reviews?,
        };
        reviews.retain(|review| Some(review.author.as_str()) != own);
        Ok(self.objector(&reviews).await?.as_deref().map(describe_request))
    }

    /// Describes a red status on the head of a merged pull request.
    pub(super) async fn late_failure(
        &self,
        number: u64,
        head: &str,
        ignored: &[String],
    ) -> Result<Option<String>, Failed> {
        let mut statuses = match self.ci().checks(head, Some(number), ignored).await {
            Err(HostError::Invalid(_) | HostError::NotFound(_)) => Vec::new(),
            checks => checks?.statuses,
        };
        // After a fast-forward, the runs of the target report on the same commit.
        statuses.retain(|status| StatusPlace::file_of(&status.name, None).is_none());
        Ok(names_in(&statuses, &[SentState::Red]).map(|names| format!("it fails {names}: fix the cause")))
    }

    async fn check_reviews(&self, number: u64) -> Result<(), Failed> {
        let reviews = self.hosts.reviews(&self.remote, number).await?;
        let Some(author) = self.objector(&reviews).await? else { return Ok(()) };
        let fix = "once that review is dismissed or its author approves, retry the run";
        Err(Failed::new("CHANGES_REQUESTED", format!("{author} has requested changes to #{number}: {fix}")))
    }

    /// A writer whose request for changes stands.
    pub(super) async fn objector(&self, reviews: &[Review]) -> Result<Option<String>, Failed> {
        let vetoes = in_force(reviews, ReviewVerdict::ChangesRequested);
        for (count, review) in vetoes.into_iter().enumerate() {
            let author = &review.author;
            if review.is_official || count >= VETOES_MAX || self.hosts.may_write(&self.remote, author).await?
            {
                return Ok(Some(author.clone()));
            }
        }
        Ok(None)
    }

    /// The workflow files of the commit `sha` that the pull request starts. Its delivery may be late, so a commit
    /// without statuses has not passed them.
    pub(super) async fn files_that_test(&self, proposal: &Proposal, sha: &str) -> Result<Vec<Text>, Failed> {
        Ok(tests_among(&self.files_at(sha).await?, proposal))
    }

    pub(super) async fn files_at(&self, sha: &str) -> Result<Arc<[WorkflowFile]>, Failed> {
        let source = Source { cluster: self.cluster, hosts: self.hosts, remote: &self.remote };
        source.read(sha).await.map_err(unless_lagging)
    }

    pub(super) fn pending(&self, number: u64, cause: &str) -> Failed {
        self.waiting(format!("#{number} cannot be merged yet ({cause})"))
    }

    /// With `retryable`, the worker frees its slot and tries again later. Without it, and if it is an older worker,
    /// it waits for a minute.
    pub(super) fn waiting(&self, message: String) -> Failed {
        let mut failed = Failed::new(MERGE_REFUSED, message);
        failed.error.retryable = self.cluster.rules().has(RuleChange::MergesWaitWithoutSlot).then_some(true);
        failed
    }

    fn untested(&self, number: u64, names: &str) -> Failed {
        let mut failed = self.pending(number, &format!("it has no result of {names} yet"));
        if names.contains("`orc/") {
            failed.error.message += ": if that run does not start, it needs an approval, or a worker with a sandbox \
                and `--allow-forks`. `orc runs get` says which";
        }
        failed
    }
}

pub(super) fn describe_request(login: &str) -> String {
    format!("{login} has requested changes: make them in a new pull request")
}

pub(super) fn tests_among(files: &[WorkflowFile], proposal: &Proposal) -> Vec<Text> {
    let request = &proposal.request;
    let change = Git { pr: Some(request.number), base: Some(request.base.clone()), ..Git::default() };
    files.iter().filter(|file| file.has_trigger(&change)).map(|file| file.path.clone()).collect()
}

pub(super) fn names_in(statuses: &[CommitStatus], states: &[SentState]) -> Option<String> {
    let found = statuses.iter().filter(|status| states.contains(&status.state));
    let mut names: Vec<String> = found.take(NAMES_MAX).map(|status| format!("`{}`", status.name)).collect();
    names.dedup();
    (!names.is_empty()).then(|| names.join(", "))
}

/// The last verdict of each author, if it is the wanted one. As on the hosts, it outlasts a new commit.
pub(super) fn in_force(reviews: &[Review], wanted: ReviewVerdict) -> Vec<&Review> {
    let mut last = BTreeMap::new();
    for review in reviews.iter().filter(|review| review.verdict != ReviewVerdict::Commented) {
        last.insert(review.author.as_str(), review);
    }
    last.into_values().filter(|review| review.verdict == wanted).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_veto_lasts_until_its_author_approves_or_it_is_dismissed() {
        let review = |author: &str, verdict| Review {
            author: author.to_owned(),
            verdict,
            commit: None,
            body: String::new(),
            is_official: false,
        };
        for (author, verdict, count) in [
            ("ann", ReviewVerdict::Commented, 1),
            ("bob", ReviewVerdict::Approved, 1),
            ("ann", ReviewVerdict::Approved, 0),
            ("ann", ReviewVerdict::Dismissed, 0),
        ] {
            let reviews = [review("ann", ReviewVerdict::ChangesRequested), review(author, verdict)];
            assert_eq!(
                in_force(&reviews, ReviewVerdict::ChangesRequested).len(),
                count,
                "{author} {verdict:?}"
            );
        }
    }
}
