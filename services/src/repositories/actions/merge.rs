//! `repo.merge`: merges the commit that an approval has shown, and no other.

use orc_api::repo_actions::{HOST_UNAVAILABLE, MERGE_REFUSED};
use orc_domain::GitOrigin;
use orc_internal::git_host::{Heads, HostError, Merge, MergeMethod, Proposal};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Action, Failed, HOST_REFUSED};
use crate::repositories::reference;

#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct Arguments {
    #[serde(default)]
    approval: Value,
    #[serde(default)]
    method: MergeMethod,
    #[serde(default)]
    allow_moved_base: bool,
}

/// The fields of the approved change that name its commit.
struct Subject {
    base: String,
    commit: String,
    number: u64,
}

impl Action<'_> {
    pub(super) async fn merge(&self) -> Result<Value, Failed> {
        let arguments: Arguments = self.arguments().map_err(unmerged)?;
        let subject = approved(&arguments.approval).map_err(unmerged)?;
        // The pull request has one commit, so a fast-forward is a squash that also compares the base.
        if arguments.method == MergeMethod::Squash && !arguments.allow_moved_base {
            let forward = Arguments { method: MergeMethod::FastForward, ..arguments.clone() };
            match self.check_and_merge(&forward, &subject).await {
                Err(Failed { error, .. }) if matches!(error.code.as_str(), MERGE_REFUSED | HOST_REFUSED) => {}
                ended => return ended,
            }
        }
        self.check_and_merge(&arguments, &subject).await
    }

    async fn check_and_merge(&self, arguments: &Arguments, subject: &Subject) -> Result<Value, Failed> {
        let heads = self.hosts.heads(&self.remote, &[reference::BRANCHES]).await.map_err(unread)?;
        let proposal = self.hosts.proposal(&self.remote, subject.number).await.map_err(unread)?;
        // An earlier call may have merged it. After a push, a host needs a moment to mark the pull request.
        let (request, target) = (&proposal.request, self.target()?);
        if proposal.merged_as.is_some() && request.sha == subject.commit && request.base == target {
            return self.verify(arguments, subject, &proposal).await;
        }
        if head_of(&heads, target) == subject.commit {
            return Ok(merged(subject, &subject.commit));
        }
        let method = choose_method(arguments, subject, &proposal, &heads, target).map_err(unmerged)?;
        self.check_issue().await.and_then(|()| self.check_wanted()).map_err(unmerged)?;
        let merge = Merge { proposal: &proposal, commit: &subject.commit, parent: &subject.base, method };
        match self.hosts.merge(&self.remote, merge).await {
            Ok(()) if method == MergeMethod::FastForward => Ok(merged(subject, &subject.commit)),
            Ok(()) => {
                let proposal = self.hosts.proposal(&self.remote, subject.number).await?;
                self.verify(arguments, subject, &proposal).await
            }
            Err(HostError::Invalid(cause)) => {
                let fix = "check its reviews, statuses and conflicts, and that the host allows this `method`";
                Err(unmerged(Failed::new(
                    MERGE_REFUSED,
                    format!("#{} cannot be merged ({cause}): {fix}", subject.number),
                )))
            }
            Err(error @ HostError::Unavailable { .. }) => Err(error.into()),
            Err(error) => Err(unmerged(error.into())),
        }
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
        let cause = if branch != self.target()? {
            "its target had changed".to_owned()
        } else if arguments.allow_moved_base
            || *commit == subject.commit
            || self.hosts.first_parent(&self.remote, commit).await?.as_ref() == Some(base)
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
        let Some(number) = self.own_issue() else { return Ok(()) };
        if self.hosts.issue(&self.remote, number).await?.is_some_and(|issue| issue.open) {
            return Ok(());
        }
        Err(Failed::new(
            "ISSUE_CLOSED",
            format!("issue #{number} is closed: to merge anyway, reopen it and retry the run"),
        ))
    }
}

fn approved(approval: &Value) -> Result<Subject, Failed> {
    if approval["approved"] != true {
        return Err(Failed::new(
            "NOT_APPROVED",
            "the change is not approved: `approval` must be the output of an approval that a person has granted",
        ));
    }
    let change = &approval["subject"];
    let fields =
        change["base"].as_str().zip(change["commit"].as_str()).zip(change["pullRequest"]["number"].as_u64());
    let subject = fields.map(|((base, commit), number)| Subject {
        base: base.to_owned(),
        commit: commit.to_owned(),
        number,
    });
    subject.ok_or_else(|| {
        Failed::invalid(
            "the approval names no commit: its `subject` must be the `change` that repo.pull_request returns",
        )
    })
}

/// Fails unless the pull request still is what the approver saw.
fn choose_method(
    arguments: &Arguments,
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
    } else if request.is_fork || !request.branch.starts_with(GitOrigin::AGENT_BRANCHES) {
        return Err(Failed::invalid(format!("repo.pull_request has not opened #{number}: merge it by hand")));
    } else if head != commit {
        (
            "HEAD_MOVED",
            format!("#{number} is at {head:.12}, but {commit:.12} was approved: review and merge it by hand"),
        )
    } else if request.base != target {
        ("BASE_MOVED", format!("#{number} no longer targets {target}: change it back, and retry the run"))
    } else if tip == base {
        return Ok(arguments.method);
    } else if arguments.allow_moved_base {
        return Ok(if arguments.method == MergeMethod::Squash {
            MergeMethod::Squash
        } else {
            MergeMethod::Merge
        });
    } else {
        let fix = "start a new run, merge by hand, or set `allowMovedBase: true`";
        (
            "BASE_MOVED",
            format!("{target} has moved to {tip:.12}, so a merge would not give the approved tree: {fix}"),
        )
    };
    Err(Failed::new(code, message))
}

fn head_of<'a>(heads: &'a Heads, branch: &str) -> &'a str {
    heads.refs.get(&*reference::of_branch(branch)).map_or("no commit", String::as_str)
}

fn merged(subject: &Subject, commit: &str) -> Value {
    json!({"merged": true, "commit": commit, "number": subject.number})
}

fn unmerged(failed: Failed) -> Failed {
    Failed { output: json!({"merged": false}), ..failed }
}

/// The result is unknown, but this call has sent no merge that the host could execute later.
pub(super) fn unread(failed: impl Into<Failed>) -> Failed {
    Failed { output: json!({"merged": null}), ..failed.into() }
}
