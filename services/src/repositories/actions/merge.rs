//! `repo.merge`: merges the commit that an approval has shown, and no other. See decisions 079 and 116.

use std::time::Duration;

use orc_api::repo_actions::{HOST_UNAVAILABLE, MERGE_REFUSED};
use orc_domain::GitOrigin;
use orc_internal::git_host::{Heads, HostError, Merge, MergeMethod, MergeResult, Proposal, Thread};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use super::{Action, Failed, approval::Subject};
use crate::repositories::{is_of_agent, reference};

/// Together with [`COMMENT_WITHIN`], this leaves half of an action's time for the merge.
const DELETE_WITHIN: Duration = Duration::from_secs(30);
const COMMENT_WITHIN: Duration = Duration::from_secs(10);
const DELETE_PAUSE: Duration = Duration::from_secs(1);
const BRANCH_STAYS: &str =
    "This change is merged, but the deletion of its branch has failed. Delete it if it still exists.";

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct Arguments {
    #[serde(default)]
    approval: Value,
    method: Option<MergeMethod>,
    #[serde(default)]
    allow_moved_base: bool,
    #[serde(default)]
    checks: Waivers,
}

/// The argument `checks`.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Waivers {
    ignore: Vec<String>,
}

enum Tried {
    /// Has the output of the step.
    Merged(Value),
    MethodRefused(String),
}

impl Arguments {
    /// In the order in which they are tried. The pull request has one commit, so a fast-forward is a squash that
    /// also compares the base.
    fn methods(&self) -> &'static [MergeMethod] {
        match self.method {
            None => &MergeMethod::ALL,
            Some(MergeMethod::Rebase) => &[MergeMethod::Rebase],
            Some(MergeMethod::FastForward) => &[MergeMethod::FastForward],
            Some(MergeMethod::Merge) => &[MergeMethod::Merge],
            Some(MergeMethod::Squash) if self.allow_moved_base => &[MergeMethod::Squash],
            Some(MergeMethod::Squash) => &[MergeMethod::FastForward, MergeMethod::Squash],
        }
    }
}

impl Action<'_> {
    pub(super) async fn merge(&self) -> Result<Value, Failed> {
        let arguments: Arguments = self.arguments().map_err(unmerged)?;
        let subject = self.approved(&arguments.approval).await.map_err(|failed| {
            if failed.error.code == HOST_UNAVAILABLE { unread(failed) } else { unmerged(failed) }
        })?;
        let mut causes = Vec::new();
        for method in arguments.methods() {
            match self.check_and_merge(&arguments, *method, &subject).await? {
                Tried::MethodRefused(cause) => causes.push(cause),
                Tried::Merged(output) => {
                    self.remove_merged_branch(subject.number, &subject.commit).await;
                    return Ok(output);
                }
            }
        }
        Err(refused(&subject, &causes.join("; ")))
    }

    async fn check_and_merge(
        &self,
        arguments: &Arguments,
        method: MergeMethod,
        subject: &Subject,
    ) -> Result<Tried, Failed> {
        let of_agents = reference::of_branch(GitOrigin::AGENT_BRANCHES);
        let heads =
            self.hosts.heads(&self.remote, &[reference::BRANCHES, &of_agents]).await.map_err(unread)?;
        let mut proposal = self.hosts.proposal(&self.remote, subject.number).await.map_err(unread)?;
        // An earlier call may have merged it. After a push, a host needs a moment to mark the pull request.
        let (request, target) = (&proposal.request, self.target()?);
        if proposal.merged_as.is_some()
            && request.sha == subject.commit
            && self.is_or_was_target(&request.base)
        {
            let output = self.verify(arguments, subject, &proposal).await?;
            return self.found_merged(subject, &proposal, output).await;
        }
        let tip = head_of(&heads, target);
        if tip == subject.commit {
            return self.found_merged(subject, &proposal, merged(subject, &subject.commit)).await;
        }
        let has_approved_head = head_of(&heads, &request.branch) == subject.commit;
        if proposal.is_open && is_of_agent(request) && has_approved_head && request.base != target {
            return Err(unmerged(self.wrong_target(subject.number).await));
        }
        let method =
            choose_method(arguments, method, subject, &proposal, &heads, target).map_err(unmerged)?;
        self.check_issue().await.map_err(unmerged)?;
        let has_waiver =
            self.check_ready(subject, &proposal, tip, &arguments.checks.ignore).await.map_err(unmerged)?;
        // GitHub uses this word for any check that is neither green nor required.
        if has_waiver && proposal.obstacle.as_deref() == Some("unstable") {
            let hides_checks =
                self.hosts.hides_checks(&self.remote, &subject.commit).await.map_err(unread)?;
            proposal.obstacle.take_if(|_| !hides_checks);
        }
        self.check_wanted().map_err(unmerged)?;
        let merge = Merge { proposal: &proposal, commit: &subject.commit, parent: &subject.base, method };
        match self.hosts.merge(&self.remote, merge).await {
            Ok(MergeResult::Merged) if method == MergeMethod::FastForward => {
                self.check_late_verdicts(subject, &proposal, merged(subject, &subject.commit)).await
            }
            Ok(MergeResult::Merged) => {
                let proposal = self.hosts.proposal(&self.remote, subject.number).await?;
                let output = self.verify(arguments, subject, &proposal).await?;
                self.check_late_verdicts(subject, &proposal, output).await
            }
            Ok(MergeResult::MethodRefused(cause)) => Ok(Tried::MethodRefused(cause)),
            Ok(MergeResult::Pending(cause)) => Err(unmerged(self.pending(subject.number, &cause))),
            Ok(MergeResult::Refused(cause)) => Err(refused(subject, &cause)),
            Err(error @ HostError::Unavailable { .. }) => Err(error.into()),
            Err(error) => Err(unmerged(error.into())),
        }
    }

    /// A person may merge over a verdict, and then retry the run.
    async fn found_merged(
        &self,
        subject: &Subject,
        proposal: &Proposal,
        output: Value,
    ) -> Result<Tried, Failed> {
        let is_retry = self.runs.last().is_some_and(|top| top.id != self.original);
        if is_retry {
            Ok(Tried::Merged(output))
        } else {
            self.check_late_verdicts(subject, proposal, output).await
        }
    }

    async fn check_late_verdicts(
        &self,
        subject: &Subject,
        proposal: &Proposal,
        output: Value,
    ) -> Result<Tried, Failed> {
        let number = subject.number;
        let mut flaw = self.late_push(proposal, &subject.commit).await;
        if matches!(flaw, Ok(None)) {
            flaw = self.late_veto(number, None).await;
        }
        if matches!(flaw, Ok(None)) {
            flaw = self
                .late_failure(number, &subject.commit, &self.arguments::<Arguments>()?.checks.ignore)
                .await;
        }
        let flaw = match flaw {
            Ok(Some(flaw)) => flaw,
            Ok(None) => return Ok(Tried::Merged(output)),
            Err(failed) => return Err(Failed { output, ..failed }),
        };
        let commit = output["commit"].as_str().unwrap_or_default();
        let message = format!("#{number} is merged, but {flaw} or revert {commit:.12}");
        Err(Failed { output, ..Failed::new("MERGED_UNAPPROVED", message) })
    }

    /// The merge has succeeded, so a branch that stays only gets a comment.
    pub(super) async fn remove_merged_branch(&self, number: u64, head: &str) {
        let attempts = async {
            loop {
                match self.delete_branch(number, head).await {
                    Ok(true) => return Ok(()),
                    Ok(false) => sleep(DELETE_PAUSE).await,
                    Err(HostError::Unavailable { retry_after, .. }) => {
                        sleep(retry_after.unwrap_or_default().max(DELETE_PAUSE)).await;
                    }
                    Err(error) => return Err(error),
                }
            }
        };
        let deleted = timeout(DELETE_WITHIN, attempts).await;
        if !matches!(deleted, Ok(Ok(()))) {
            let (thread, id) = (Thread::PullRequest(number), self.fingerprint(BRANCH_STAYS));
            let posted = timeout(COMMENT_WITHIN, self.post_once(thread, BRANCH_STAYS, &id)).await;
            let has_comment = matches!(posted, Ok(Ok(())));
            tracing::warn!(repo = %self.git.repo, number, ?deleted, has_comment, "a merged branch stays");
        }
    }

    /// Returns false until the host has marked the pull request as merged. Without its branch, the host would close it.
    async fn delete_branch(&self, number: u64, head: &str) -> Result<bool, HostError> {
        let proposal = self.hosts.proposal(&self.remote, number).await?;
        let request = &proposal.request;
        if !is_of_agent(request) {
            return Ok(true);
        }
        let result = if proposal.is_open {
            Ok(false)
        } else {
            self.hosts.delete_branch(&self.remote, &request.branch, head).await.map(|()| true)
        };
        // The branch may be gone already, or have a later push that must stay.
        if matches!(result, Ok(false) | Err(HostError::Invalid(_)))
            && self.head_of(&request.branch).await?.as_deref() != Some(head)
        {
            return Ok(true);
        }
        result
    }

    /// A host that makes the commit does not compare the base, so a push can arrive after the node's check.
    async fn verify(
        &self,
        arguments: &Arguments,
        subject: &Subject,
        proposal: &Proposal,
    ) -> Result<Value, Failed> {
        let Some(commit) = &proposal.merged_as else {
            return Err(Failed::new(HOST_UNAVAILABLE, "the host has not finished the merge"));
        };
        let (Subject { base, number, .. }, branch) = (subject, proposal.request.base.as_str());
        let cause = if !self.is_or_was_target(branch) {
            "its target had changed".to_owned()
        } else if arguments.allow_moved_base
            || *commit == subject.commit
            || self.hosts.parents(&self.remote, commit).await?.first() == Some(base)
        {
            return Ok(merged(subject, commit));
        } else {
            format!("the branch had moved from {base:.12}")
        };
        let message = format!(
            "#{number} is merged into {branch}, but {cause}, so the result is not the approved one: review \
             or revert {commit:.12}"
        );
        Err(Failed { output: merged(subject, commit), ..Failed::new("MERGED_UNAPPROVED", message) })
    }

    /// The delivery that would cancel the run may be late.
    async fn check_issue(&self) -> Result<(), Failed> {
        let Some(number) = self.closed_issue().await? else { return Ok(()) };
        Err(Failed::new(
            "ISSUE_CLOSED",
            format!("issue #{number} is closed: to merge anyway, reopen it and retry the run"),
        ))
    }

    /// The number of the run's issue, if that is closed or deleted.
    pub(super) async fn closed_issue(&self) -> Result<Option<u64>, HostError> {
        let Some(number) = self.own_issue() else { return Ok(None) };
        let is_open = self.hosts.issue(&self.remote, number).await?.is_some_and(|issue| issue.open);
        Ok((!is_open).then_some(number))
    }
}

/// Fails unless the pull request still is what the approver saw.
fn choose_method(
    arguments: &Arguments,
    method: MergeMethod,
    subject: &Subject,
    proposal: &Proposal,
    heads: &Heads,
    target: &str,
) -> Result<MergeMethod, Failed> {
    let (Subject { base, commit, number }, request) = (subject, &proposal.request);
    let (head, tip) = (head_of(heads, &request.branch), head_of(heads, target));
    let (code, message) = if !proposal.is_open {
        (
            "PULL_REQUEST_CLOSED",
            format!("#{number} is closed: reopen it and retry the run, or start a new run"),
        )
    } else if !is_of_agent(request) {
        return Err(Failed::invalid(format!("repo.pull_request has not opened #{number}: merge it by hand")));
    } else if head != commit {
        return Err(head_moved(subject, head));
    } else if tip == base {
        return Ok(method);
    } else if arguments.allow_moved_base {
        return Ok(if method == MergeMethod::FastForward { MergeMethod::Merge } else { method });
    } else {
        let fix = "start a new run, merge by hand, or set `allowMovedBase: true`";
        (
            "BASE_MOVED",
            format!("{target} has moved to {tip:.12}, so a merge would not give the approved tree: {fix}"),
        )
    };
    Err(Failed::new(code, message))
}

pub(super) fn head_moved(subject: &Subject, head: &str) -> Failed {
    let Subject { commit, number, .. } = subject;
    let message =
        format!("#{number} is at {head:.12}, but {commit:.12} was approved: review and merge it by hand");
    Failed::new("HEAD_MOVED", message)
}

fn head_of<'a>(heads: &'a Heads, branch: &str) -> &'a str {
    heads.refs.get(&*reference::of_branch(branch)).map_or("no commit", String::as_str)
}

fn merged(subject: &Subject, commit: &str) -> Value {
    json!({"merged": true, "commit": commit, "number": subject.number})
}

fn refused(subject: &Subject, cause: &str) -> Failed {
    let fix = "check its reviews, statuses and conflicts, and that the host allows this `method`";
    unmerged(Failed::new(MERGE_REFUSED, format!("#{} cannot be merged ({cause}): {fix}", subject.number)))
}

fn unmerged(failed: Failed) -> Failed {
    Failed { output: json!({"merged": false}), ..failed }
}

/// The result is unknown, but this call has sent no merge that the host could execute later.
pub(super) fn unread(failed: impl Into<Failed>) -> Failed {
    Failed { output: json!({"merged": null}), ..failed.into() }
}
