//! Decides whether a delivery still counts, and describes its commit. Deliveries arrive late, twice or out of
//! order. Only a push that continues the last handled commit counts without a question to the host.

use orc_domain::{
    DeliveryResult, DeliverySource, DeploymentOrder, GitEvent, GitOrigin, Head, HeadChange, PendingDelivery,
    RefChange, RuleChange, Rules, State, Text,
};
use orc_internal::git_host::{HostError, PullRequest};

use super::{commands::Command, reactions::Reaction, reviews::Review, turn::Turn};
use crate::repositories::{RepositoryError, reference};

const REPEATED: &str = "this commit was handled before";
pub(super) const OUTDATED: &str = "this commit is no longer the newest one";
pub(super) const CLOSED: &str = "the pull request is closed";
pub(super) const RESTORED: &str =
    "the cluster was restored from a backup, and may have done this work before";
const DELETED: &str = "the ref is deleted";
const AUTHOR_CHARS_MAX: usize = 200;

pub(super) enum Resolved {
    Commit(Box<Commit>),
    Reaction(Box<Reaction>),
    Review(Box<Review>),
    Command(Box<Command>),
    Ignored(&'static str),
    /// Starts nothing, and keeps the cause from being found again.
    Declined(&'static str, HeadChange),
    /// The runs have started already, or the reason says why none has.
    Finished(Option<Text>, HeadChange),
    Removed(&'static str),
    Waits,
}

pub(super) struct Commit {
    /// Lacks the path of the file.
    pub(super) git: GitOrigin,
    /// The commit with which `paths` compares a push.
    pub(super) before: Option<Text>,
    /// The branch that a pull request comes from.
    pub(super) source: Option<Text>,
    /// Whether the message of a push asks for no run.
    pub(super) skips_ci: bool,
    /// Whether it is the head of a pull request from an agent's branch of the repository itself.
    pub(super) is_of_agent: bool,
}

impl Commit {
    pub(super) fn new(git: GitOrigin) -> Commit {
        Commit { git, before: None, source: None, skips_ci: false, is_of_agent: false }
    }
}

impl Turn<'_> {
    pub(super) async fn resolve(&mut self, pending: &PendingDelivery) -> Result<Resolved, RepositoryError> {
        if pending.default_branch.is_some() {
            self.heads(Vec::new()).await?;
        }
        let reference = pending.delivery.reference.clone().unwrap_or_default();
        let head = self.head(&reference).await?;
        match (&pending.change, reference::pull_request_number(&reference)) {
            (RefChange::Pushed { .. }, None) if is_repeated(pending, head.as_ref(), None) => {
                Ok(Resolved::Ignored(REPEATED))
            }
            (RefChange::Issue(number), _) => Box::pin(self.resolve_issue(pending, *number)).await,
            (RefChange::Failed(run), _) => self.resolve_failure(*run).await,
            (RefChange::FailedOnHost, _) => {
                self.resolve_host_failure(&reference, pending.delivery.sha.clone()).await
            }
            (RefChange::Unreviewed(number), _) => self.resolve_review(pending, *number).await,
            (RefChange::Commented(number), _) => Box::pin(self.resolve_command(pending, *number)).await,
            (_, Some(number)) => self.resolve_pull_request(pending, number, head).await,
            (RefChange::Due { schedule, occurrence, .. }, None) => {
                self.resolve_occurrence(pending, schedule, *occurrence).await
            }
            (RefChange::Pushed { before, commit }, None) => {
                self.resolve_push(pending, head, before.as_ref(), commit.clone()).await
            }
            (RefChange::Requested, None) => self.resolve_request(pending, &reference).await,
            (RefChange::Removed | RefChange::Proposed { .. } | RefChange::Approved { .. }, None) => {
                Ok(match self.current_sha(&reference).await? {
                    Some(_) => Resolved::Ignored("the ref exists again"),
                    None => self.missing(pending, DELETED).await?,
                })
            }
        }
    }

    async fn resolve_push(
        &mut self,
        pending: &PendingDelivery,
        head: Option<Head>,
        before: Option<&Text>,
        described: Option<(Text, Text)>,
    ) -> Result<Resolved, RepositoryError> {
        let sha = pending.delivery.sha.clone().unwrap_or_default();
        let reference = &pending.delivery.reference.clone().unwrap_or_default();
        let handled = head.map(|head| head.sha);
        let continues =
            before.is_some() && before == handled.as_ref() && !self.may_be_old(pending, before).await?;
        if !continues && self.is_unsettled(pending, handled.as_ref()).await? {
            return Ok(Resolved::Waits);
        }
        if !continues
            && pending.started.is_empty()
            && self.current_sha(reference).await?.as_ref() != Some(&sha)
        {
            self.pace.is_in_doubt = true;
            return Ok(Resolved::Ignored(OUTDATED));
        }
        // The handled commit is the base, because the delivery's own omits the changes of a lost push.
        let before = handled.filter(|handled| *handled != sha && reference.starts_with(reference::BRANCHES));
        let (git, has_mark) = self.describe(GitEvent::Push, reference, sha, described).await?;
        Ok(Resolved::Commit(Box::new(Commit {
            before,
            skips_ci: has_mark && git.tag.is_none(),
            ..Commit::new(git)
        })))
    }

    /// After a forced push back to `before`, an old delivery can seem to continue the head.
    async fn may_be_old(
        &self,
        pending: &PendingDelivery,
        before: Option<&Text>,
    ) -> Result<bool, RepositoryError> {
        let (source, delivery) =
            (DeliverySource::Repository(self.repository.name.clone()), pending.delivery.clone());
        let before = before.cloned();
        let search = move |state: &State| {
            let of_ref = state.deliveries_of(&source).filter(|known| {
                known.result != DeliveryResult::Pending && known.reference == delivery.reference
            });
            let mut shas: Vec<_> = of_ref.map(|known| &known.sha).collect();
            shas.dedup();
            shas.contains(&&delivery.sha) || shas.iter().filter(|sha| ***sha == before).count() > 1
        };
        Ok(self.service.cluster.inspect(search).await?)
    }

    async fn resolve_request(
        &mut self,
        pending: &PendingDelivery,
        reference: &Text,
    ) -> Result<Resolved, RepositoryError> {
        let current = self.current_sha(reference).await?;
        let Some(sha) = pending.delivery.sha.clone().or(current) else {
            return Ok(self.missing(pending, DELETED).await?);
        };
        // A run that sets the status of a push must do the work of a push.
        let event = if pending.covers_all_files() { GitEvent::Push } else { GitEvent::Manual };
        Ok(Resolved::Commit(Box::new(Commit::new(self.describe(event, reference, sha, None).await?.0))))
    }

    async fn resolve_pull_request(
        &mut self,
        pending: &PendingDelivery,
        number: u64,
        head: Option<Head>,
    ) -> Result<Resolved, RepositoryError> {
        if matches!(pending.change, RefChange::Proposed { .. })
            && self.is_unsettled(pending, head.as_ref().map(|head| &head.sha)).await?
        {
            return Ok(Resolved::Waits);
        }
        let Some(PullRequest { sha, branch, base, is_fork, .. }) =
            self.hosts.pull_request(&self.remote, number).await?
        else {
            return Ok(self.missing(pending, CLOSED).await?);
        };
        if pending.change == RefChange::Removed {
            return Ok(Resolved::Ignored("the pull request is open again"));
        }
        if pending.delivery.sha.as_deref().is_some_and(|delivered| delivered != sha) {
            self.pace.is_in_doubt = true;
            return Ok(Resolved::Ignored(OUTDATED));
        }
        if matches!(&pending.change, RefChange::Approved { base: approved, .. } if approved.as_deref() != Some(&base))
        {
            return Ok(Resolved::Ignored("the pull request has another target branch now"));
        }
        if is_repeated(pending, head.as_ref(), Some(base.as_str())) {
            let waits = self.awaits_new_target(pending, &base).await?;
            return Ok(if waits { Resolved::Waits } else { Resolved::Ignored(REPEATED) });
        }
        let event = if pending.inputs.is_some() { GitEvent::Manual } else { GitEvent::PullRequest };
        let (mut git, _) =
            self.describe(event, &reference::of_pull_request(number), sha.into(), None).await?;
        if self.service.cluster.rules() >= Rules::V6 {
            git.target = self.current_sha(&reference::of_branch(&base)).await?;
        }
        git.base = Some(base.into());
        // The sender of an agent's commit is the account of the token, which has not read it.
        let is_of_agent = branch.starts_with(GitOrigin::AGENT_BRANCHES);
        git.trust =
            self.repository.settings.trust_of(self.service.cluster.rules(), &git, is_fork || is_of_agent);
        git.needs_approval = is_fork
            && !matches!(pending.change, RefChange::Approved { .. })
            && (is_of_agent || !self.may_sender_write(&pending.change).await?);
        // Any reader can open pull requests, so their files stay unread. A manual run has a caller with rights.
        git.is_approval_run = git.needs_approval
            && pending.change != RefChange::Requested
            && self.service.cluster.rules().has(RuleChange::ForksAreReadAfterApproval);
        Ok(Resolved::Commit(Box::new(Commit {
            source: Some(branch.into()),
            is_of_agent: is_of_agent && !is_fork,
            ..Commit::new(git)
        })))
    }

    async fn may_sender_write(&self, change: &RefChange) -> Result<bool, HostError> {
        let RefChange::Proposed { sender: Some(sender) } = change else { return Ok(false) };
        match self.hosts.may_write(&self.remote, sender).await {
            Err(error @ HostError::Unavailable { .. }) => Err(error),
            answer => Ok(answer.unwrap_or(false)),
        }
    }

    /// `described` has the author and the message, if they are known. Also returns whether the message has
    /// a mark such as `[skip ci]`.
    pub(super) async fn describe(
        &self,
        event: GitEvent,
        reference: &str,
        sha: Text,
        described: Option<(Text, Text)>,
    ) -> Result<(GitOrigin, bool), HostError> {
        let (author, message, has_mark) = match described {
            Some((author, message)) => (author, message, false),
            None => {
                let commit = self.hosts.commit(&self.remote, &sha).await?;
                (commit.author.into(), commit.message.into(), commit.skips_ci)
            }
        };
        let mut git = GitOrigin {
            repo: self.repository.name.clone(),
            repo_id: self.repository.id,
            event,
            team: self.repository.settings.issue(0).team.filter(|_| matches!(event, GitEvent::Issue(_))),
            sha,
            branch: reference.strip_prefix(reference::BRANCHES).map(Text::from),
            tag: reference.strip_prefix(reference::TAGS).map(Text::from),
            pr: reference::pull_request_number(reference),
            author: author.chars().take(AUTHOR_CHARS_MAX).collect::<String>().into(),
            message,
            ..GitOrigin::default()
        };
        git.trust = self.repository.settings.trust_of(self.service.cluster.rules(), &git, false);
        if git.pr.is_none() && self.service.cluster.rules().has(RuleChange::DeploymentsFollowHistory) {
            git.order = DeploymentOrder::ByHistory;
        }
        Ok((git, has_mark))
    }
}

fn is_repeated(pending: &PendingDelivery, head: Option<&Head>, base: Option<&str>) -> bool {
    !matches!(pending.change, RefChange::Requested | RefChange::Approved { .. })
        && head.is_some_and(|head| {
            head.is_handled
                && pending.delivery.sha.as_ref() == Some(&head.sha)
                && head.base.as_deref() == base
        })
}
