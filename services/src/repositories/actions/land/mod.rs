//! `repo.land`: keeps a pull request until it is merged or closed, or until its agent gets feedback. Each call reads
//! the host, and takes at most one step. This file follows an agent's pull request, and `commands` a person's.
//! See decision 101.

mod abandoned;
mod checks;
pub(super) mod commands;
mod forks;
mod host_queue;
mod ledger;
mod notes;
mod queue;
pub(super) mod reviewers;
mod rounds;
mod talk;

use std::{fmt::Display, sync::Arc};

use orc_api::{
    ArtifactRef,
    repo_actions::{HOST_UNAVAILABLE, LAND},
};
use orc_domain::{GitEvent, Rights};
use orc_internal::{
    commit_order::CommitOrder,
    git_host::{HostError, MergeMethod, Proposal, PullRequest, Review, SentState, StatusPlace, Thread},
};
use serde::{Deserialize, de::IgnoredAny};
use serde_json::{Value, json};
use tokio::sync::OnceCell;

use super::{
    Action, Failed, HOST_REFUSED, WorkerReport,
    readiness::{describe_request, names_in},
    texts::inert,
};
use crate::repositories::{
    comment_text::{COMMAND, cut},
    intake::files::WorkflowFile,
    is_insider, is_of_agent, reference,
};
use ledger::{Ledger, Pending, Signer};
use notes::Note;
use talk::Talk;

/// The limit of `change.onto`.
const PARENTS_MAX: usize = 10;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Arguments {
    change: Option<Change>,
    title: Option<String>,
    #[serde(default)]
    body: String,
    branch: Option<String>,
    method: Option<MergeMethod>,
}

/// The fields of an agent's change that the node reads. The worker checks the others.
#[derive(Deserialize)]
struct Change {
    base: String,
    tree: String,
    files: Vec<IgnoredAny>,
    patch: Option<ArtifactRef>,
    /// The commits that the agent's workspace has taken in.
    #[serde(default)]
    parents: Vec<String>,
    /// The commit that the first parent has replaced in the workspace.
    #[serde(skip)]
    dropped: Option<String>,
}

impl Change {
    /// Splits a first parent of the form `OLD...NEW`.
    fn with_plain_parents(mut self) -> Change {
        let first = self.parents.first().cloned().unwrap_or_default();
        if let Some((old, new)) = first.split_once("...") {
            (self.dropped, self.parents[0]) = (Some(old.to_owned()), new.to_owned());
        }
        self
    }
}

struct Landing<'a> {
    action: &'a Action<'a>,
    arguments: Arguments,
    report: WorkerReport,
    /// The branch of the pull request, which may be a fork's.
    branch: String,
    target: &'a str,
    /// The head of the target branch when the call began.
    tip: String,
    tip_files: OnceCell<Arc<[WorkflowFile]>>,
    /// All attempts of a round have this id.
    round: String,
    /// The open pull requests from the branches of agents.
    open: Vec<PullRequest>,
    signer: Signer,
}

struct Pull {
    number: u64,
    proposal: Proposal,
    /// The head of its branch. The host's answer about the pull request may be older.
    head: String,
    ledger: Ledger,
    note: Option<Note>,
    /// The reviews on which this attempt decides. Empty until it has read them.
    reviews: Vec<Review>,
}

impl Pull {
    /// The name of the status that a `pullRequest` file sets.
    fn status_of(&self, path: &str) -> String {
        let (sha, file) = (self.head.clone(), path.to_owned());
        StatusPlace { sha, file, reference: None, pull_request: Some(self.number) }.context()
    }
}

impl Action<'_> {
    /// Returns the output of the step, or an order for the worker. A wait is an error that frees the slot.
    pub(super) async fn land(&self, report: WorkerReport) -> Result<Value, Failed> {
        let repository = self.cluster.repository(&self.git.repo);
        let granted = Rights::of(self.git, repository.as_deref()).check_named_action(LAND);
        granted.map_err(|failure| Failed::new(&failure.code, failure.message.to_string()))?;
        let mut arguments: Arguments = self.arguments()?;
        if self.task.withdrawn_count > 0 && !self.hosts.may_poll(&self.remote).await? {
            return Err(self.paused("the rest of the token's quota is kept for deliveries and statuses"));
        }
        match (arguments.change.take().map(Change::with_plain_parents), self.git.event == GitEvent::Comment) {
            (Some(change), false) => self.land_change(&change, arguments, report).await,
            (None, true) => self.obey(arguments, report).await,
            _ => Err(Failed::invalid(
                "`repo.land` needs either an agent's `change`, or the trigger `comment` and no `change`",
            )),
        }
    }

    async fn land_change(
        &self,
        change: &Change,
        arguments: Arguments,
        report: WorkerReport,
    ) -> Result<Value, Failed> {
        let (branch, target) = (self.branch(arguments.branch.clone())?, self.target()?);
        // A merge closes the issue, so the pull request is read after it.
        let is_wanted = self.closed_issue().await?.is_none();
        let (head, tip) = self.head_and_tip(&branch, target).await?;
        let (open, signer) = (self.agents_pull_requests().await?, self.signer()?);
        let round = self.fingerprint(&json!([self.roles, change.base, change.tree]).to_string());
        let mut landing = Landing {
            action: self,
            arguments,
            report,
            branch,
            target,
            tip,
            tip_files: OnceCell::new(),
            round,
            open,
            signer,
        };
        match landing.find().await? {
            Some(proposal) => {
                let number = proposal.request.number;
                let ledger = Ledger::read(&proposal.body, &landing.signer, &landing.branch);
                let pull = Pull {
                    number,
                    proposal,
                    head: head.unwrap_or_default(),
                    ledger,
                    note: None,
                    reviews: Vec::new(),
                };
                landing.advance(change, pull, is_wanted).await
            }
            None if is_wanted => landing.begin(change, head).await,
            None => Ok(ended(None, None)),
        }
    }

    async fn head_and_tip(&self, branch: &str, target: &str) -> Result<(Option<String>, String), Failed> {
        let names = [reference::of_branch(branch), reference::of_branch(target)];
        let heads = self.hosts.heads(&self.remote, &[&*names[0], &*names[1]]).await?;
        self.check_default_branch(&heads)?;
        let mut refs = heads.refs;
        let (head, tip) = (refs.get(&*names[0]).cloned(), refs.remove(&*names[1]));
        Ok((
            head,
            tip.ok_or_else(|| HostError::NotFound(format!("the target branch {target} does not exist")))?,
        ))
    }

    async fn agents_pull_requests(&self) -> Result<Vec<PullRequest>, HostError> {
        let mut open = self.hosts.pull_requests(&self.remote).await?;
        open.retain(is_of_agent);
        Ok(open)
    }

    fn signer(&self) -> Result<Signer, Failed> {
        Signer::of(self.cluster, self.git.repo_id).ok_or_else(|| {
            Failed::new(HOST_REFUSED, "the node has no cluster key: start it with `cluster.pem`")
        })
    }

    pub(super) async fn may_be_own(&self, login: &str) -> Result<bool, HostError> {
        is_insider(self.hosts, &self.remote, login).await
    }

    pub(super) async fn head_of(&self, branch: &str) -> Result<Option<String>, HostError> {
        let name = reference::of_branch(branch);
        Ok(self.hosts.heads(&self.remote, &[&*name]).await?.refs.remove(&*name))
    }

    /// With an output, the worker knows that the call has left nothing in doubt.
    pub(super) fn paused(&self, message: &str) -> Failed {
        let mut failed = Failed { output: json!({"done": false}), ..self.waiting(message.to_owned()) };
        if failed.error.retryable.is_none() {
            failed.error.message += ". A landing needs newer rules to wait: run `orc cluster upgrade`";
        }
        failed
    }
}

impl Landing<'_> {
    async fn find(&self) -> Result<Option<Proposal>, Failed> {
        let Action { hosts, remote, git, .. } = self.action;
        let listed =
            self.open.iter().find(|request| request.branch == self.branch && request.base == self.target);
        let mut number = match listed {
            Some(request) => Some(request.number),
            None => hosts.find_proposal(remote, &self.branch, self.target).await?,
        };
        // A merged pull request keeps the name that its target had.
        if number.is_none()
            && self.open.iter().all(|request| request.branch != self.branch)
            && let Some(old_target) = git.branch.as_deref().filter(|name| *name != self.target)
        {
            number = hosts.find_proposal(remote, &self.branch, old_target).await?;
        }
        let Some(number) = number else { return Ok(None) };
        let proposal = hosts.proposal(remote, number).await?;
        // Any reader can propose the branch, and would then count as the own account.
        let author = &proposal.request.author;
        if !self.action.may_be_own(author).await? {
            let message = format!(
                "{author} has opened #{number} for this run's branch, without write access: start a new run"
            );
            return Err(Failed::new(HOST_REFUSED, message));
        }
        Ok(Some(proposal))
    }

    async fn advance(&mut self, change: &Change, mut pull: Pull, is_wanted: bool) -> Result<Value, Failed> {
        if let Some(commit) = self.merged_as(&pull).await? {
            return self.merged(pull, commit).await;
        }
        if !pull.proposal.is_open || !is_wanted {
            return self.give_up(pull).await;
        }
        // The list of pull requests may be older than this answer.
        if pull.proposal.request.base != self.target {
            return Err(self.action.paused(&format!("#{} no longer targets {}", pull.number, self.target)));
        }
        if pull.head.is_empty() {
            return Err(self
                .leave(pull, "its branch is deleted: restore it, or close the pull request")
                .await);
        }
        self.notice_forced_push(change, &mut pull).await?;
        if pull.ledger.needs_reset() || !pull.ledger.has_pushed(&self.round, &pull.head) {
            return self.add_round(change, pull).await;
        }
        if !pull.ledger.heads.contains(&pull.head) {
            // A person's push has preceded that of the agent's commit.
            if !self.contains(&pull.head, &pull.ledger.commit).await? {
                // The result with these remarks was lost, or this round would have ended.
                pull.ledger.given.clear();
                return self.take_in(pull).await;
            }
            pull.ledger.confirm_push();
            pull.ledger.adopt(pull.head.clone());
        }
        pull.ledger.confirm_push();
        pull.ledger.merged_onto.take_if(|tip| *tip != self.tip);
        self.follow(change, pull).await
    }

    /// The branch has the commit of this round.
    async fn follow(&mut self, change: &Change, mut pull: Pull) -> Result<Value, Failed> {
        let progress = self.review_progress(&pull).await?;
        let talk = Talk::read(self.action, &pull).await;
        let talk = match talk {
            // A stranger must not be able to fail the run with a flood of comments or reviews.
            Err(HostError::Invalid(cause)) => {
                self.take_back(&mut pull).await?;
                return Err(self.leave(pull, &format!("its discussion cannot be read ({cause})")).await);
            }
            talk => talk?,
        };
        pull.reviews.clone_from(&talk.reviews);
        pull.ledger.block = talk.block;
        let statuses =
            self.action.hosts.commit_statuses(&self.action.remote, &pull.head, Some(pull.number)).await?;
        if let Some(names) = names_in(&statuses, &[SentState::Red]) {
            // Unlike the tree, the patch stays the same when other files of the target change.
            let patch = change.patch.as_ref().map_or(&change.tree, |patch| &patch.sha256);
            if pull.ledger.repeats_failure(&pull.head, patch) && !talk.calls_agent() {
                self.take_back(&mut pull).await?;
                let cause = format!(
                    "the agent has changed nothing after a red test, and it fails {names}: run the test again, \
                     push a fix, or give advice in a comment that begins with `{COMMAND}`"
                );
                return Err(self.leave(pull, &cause).await);
            }
            pull.ledger.failed = Some((self.round.clone(), patch.clone()));
        }
        let failure = self.failure(&pull, &statuses).await?;
        let mut objection = talk.objection(&pull.head);
        if objection.is_none() && self.awaits_review(progress).await? {
            objection = Some(reviewers::UNANSWERED.to_owned());
        }
        if failure.is_some() || talk.calls_agent() || objection.is_some() {
            self.take_back(&mut pull).await?;
        }
        if failure.is_some() || talk.calls_agent() {
            return self.give_back(pull, talk, failure).await;
        }
        match objection {
            Some(cause) => Err(self.leave(pull, &cause).await),
            None => {
                if let Some(login) = &talk.approver {
                    self.audit(&mut pull, login).await?;
                }
                self.queue(pull, Some(talk), &statuses).await
            }
        }
    }

    async fn give_back(&self, mut pull: Pull, talk: Talk, cause: Option<String>) -> Result<Value, Failed> {
        pull.ledger.may_keep_head = cause.is_none() && !talk.has_blocking_review() && talk.approver.is_none();
        let (feedback, given) = talk.into_feedback(self.action, cause).await?;
        (pull.ledger.given, pull.ledger.entry, pull.ledger.is_handed_over) = (given, None, false);
        let has_pushes = pull.ledger.is_adopted;
        self.feedback(pull, &feedback, has_pushes).await
    }

    /// `onto` always ends with the tip, so the next change has a base that the branch's history allows.
    async fn feedback(&self, mut pull: Pull, text: &str, has_pushes: bool) -> Result<Value, Failed> {
        if has_pushes {
            pull.ledger.folder.held.clone_from(&pull.head);
            pull.ledger.folder.pending.take_if(|pending| *pending == Pending::Push);
        }
        self.save(&mut pull, rounds::WORKING).await?;
        let onto = match &pull.ledger.folder.dropped {
            Some(old) if pull.ledger.needs_reset() => json!([format!("{old}...{}", pull.head), self.tip]),
            _ if has_pushes => json!([pull.head, self.tip]),
            _ => json!([self.tip]),
        };
        let number = pull.number;
        Ok(
            json!({"done": false, "merged": false, "commit": null, "number": number, "feedback": text, "onto": onto}),
        )
    }

    async fn give_up(&self, mut pull: Pull) -> Result<Value, Failed> {
        self.take_back(&mut pull).await?;
        if pull.ledger.round != self.round {
            self.answer_on(&pull).await?;
        }
        self.finish(&mut pull, "The pull request or its issue is closed, so the run has ended.").await;
        Ok(ended(Some(pull.number), None))
    }

    async fn merged_as(&self, pull: &Pull) -> Result<Option<String>, HostError> {
        if pull.proposal.merged_as.is_some() {
            return Ok(pull.proposal.merged_as.clone());
        }
        // After a push to the target, the host needs a moment to mark the pull request. It never does if the branch
        // has moved meanwhile.
        let Ledger { heads, is_audited, .. } = &pull.ledger;
        let known =
            if heads.contains(&pull.head) { Some(&pull.head) } else { heads.first().filter(|_| *is_audited) };
        if let Some(known) = known
            && self.contains(&self.tip, known).await?
        {
            for head in heads.iter().rev() {
                if self.contains(&self.tip, head).await? {
                    return Ok(Some(head.clone()));
                }
            }
        }
        Ok(None)
    }

    async fn merged(&self, mut pull: Pull, commit: String) -> Result<Value, Failed> {
        let output = ended(Some(pull.number), Some(commit.as_str()));
        // Any other head may be a push that the merge lacks.
        if is_of_agent(&pull.proposal.request) && pull.ledger.heads.contains(&pull.proposal.request.sha) {
            self.action.remove_merged_branch(pull.number, &pull.proposal.request.sha).await;
        }
        let Some(flaw) = self.flaw_of_merge(&pull, &commit).await? else {
            self.finish(&mut pull, &format!("Merged as {commit}.")).await;
            return Ok(output);
        };
        let message = format!("#{} is merged, but {flaw} or revert {commit:.12}", pull.number);
        self.finish(&mut pull, &message).await;
        let (thread, id) = (Thread::PullRequest(pull.number), self.action.fingerprint(&commit));
        match self.action.post_once(thread, &inert(&message), &id).await {
            Err(failed) if failed.error.code != HOST_REFUSED => Err(failed),
            // A locked thread must not hide the result.
            _ => Err(Failed { output, ..Failed::new("MERGED_UNAPPROVED", message) }),
        }
    }

    /// Describes a push or an objection that has arrived after the node's last read, and what to do about it.
    async fn flaw_of_merge(&self, pull: &Pull, commit: &str) -> Result<Option<String>, Failed> {
        let Action { hosts, remote, .. } = self.action;
        if let Some(tested) = &pull.ledger.merged_onto
            && pull.ledger.heads.iter().all(|head| head != commit)
            && hosts.first_parent(remote, commit).await?.as_ref() != Some(tested)
        {
            let target = self.target;
            return Ok(Some(format!(
                "{target} had moved from {tested:.12}, so the result is not the tested one: test"
            )));
        }
        // Without an approval, only a person can have merged it.
        if !pull.ledger.is_audited {
            return Ok(None);
        }
        if pull.ledger.heads.iter().any(|head| head == commit)
            && let Some(push) = self.action.late_push(&pull.proposal, commit).await?
        {
            return Ok(Some(push));
        }
        let request = &pull.proposal.request;
        let own = (!self.is_commanded()).then_some(request.author.as_str());
        if let Some(veto) = self.action.late_veto(pull.number, own).await? {
            return Ok(Some(veto));
        }
        // If a later round has begun, a person has merged over the feedback that started it.
        let is_same_round = pull.ledger.round == self.round;
        if !self.is_commanded() {
            let talk = match Talk::read(self.action, pull).await {
                Err(HostError::Invalid(_)) => None,
                talk => Some(talk?),
            };
            let answered: &[u32] = if is_same_round { &[] } else { &pull.ledger.given };
            if let Some(login) = talk.as_ref().and_then(|talk| talk.caller(answered)) {
                return Ok(Some(describe_request(login)));
            }
        }
        if is_same_round { self.action.late_failure(pull.number, &request.sha).await } else { Ok(None) }
    }

    /// Asks the worker for a commit. Its next call has the result.
    async fn order(&self, order: CommitOrder) -> Result<Value, Failed> {
        let author = self.action.hosts.author(&self.action.remote).await?;
        let mut output = json!({});
        output[CommitOrder::OUTPUT] = json!(CommitOrder { author, ..order });
        Ok(output)
    }

    async fn tip_files(&self) -> Result<&[WorkflowFile], Failed> {
        Ok(self.tip_files.get_or_try_init(|| self.action.files_at(&self.tip)).await?)
    }

    async fn contains(&self, sha: &str, ancestor: &str) -> Result<bool, HostError> {
        self.action.hosts.contains(&self.action.remote, sha, ancestor).await
    }

    /// An output can name any commit, and a fork's commits can be fetched from the repository too. `head` is that of
    /// the pull request.
    async fn check_parents(&self, change: &Change, head: Option<&str>) -> Result<(), Failed> {
        let Change { base, parents, .. } = change;
        if parents.len() > PARENTS_MAX || parents.last().is_some_and(|last| last != base) {
            return Err(Failed::invalid("`change` must be the unedited output `change` of an agent step"));
        }
        for parent in parents {
            let is_known = self.contains(&self.tip, parent).await?
                || match head {
                    Some(head) => self.contains(head, parent).await?,
                    None => false,
                };
            if !is_known {
                return Err(Failed::invalid(format!(
                    "the change has taken in {parent:.12}, which is neither in the pull request nor in {}: give \
                     `change.onto` only the `onto` of this step. After a forced push, start a new run",
                    self.target
                )));
            }
        }
        Ok(())
    }

    /// A base that the target lacks would bring along commits that the diff does not show.
    async fn check_base(&self, base: &str) -> Result<(), Failed> {
        if self.contains(&self.tip, base).await? {
            return Ok(());
        }
        let message = format!(
            "the change builds on {base:.12}, which is not in the history of {}: check out no other commit. After a \
             forced push, start a new run",
            self.target
        );
        Err(Failed::new("BASE_MOVED", message))
    }
}

fn unreadable(error: impl Display) -> Failed {
    Failed::new(HOST_UNAVAILABLE, format!("the node cannot read: {error}"))
}

fn ended(number: Option<u64>, commit: Option<&str>) -> Value {
    json!({"done": true, "merged": commit.is_some(), "commit": commit, "number": number, "feedback": "", "onto": null})
}
