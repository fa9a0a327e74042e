//! `repo.land` keeps a pull request until it is merged or closed, or until its agent gets feedback. See decision 101.
//!
//! # One attempt
//!
//! An attempt knows nothing of earlier ones but the signed [`Ledger`] on the pull request. It repeats three things:
//!
//! 1. `read` adds an answer of the host to the [`Facts`](facts::Facts).
//! 2. [`decide`](decide::decide) derives the next ledger and one [`Step`] from the ledger and the facts. It is pure.
//! 3. `perform` carries the step out. A read, a chore or the host's answer to a request adds a fact, so the next
//!    decision gets further. Any other step ends the attempt.
//!
//! A fact is read only when a decision asks for it, and only once. The exception is `last_reads`, just before a merge.
//!
//! # Phases
//!
//! | [`Phase`](decide::Phase) | the landing | then |
//! |---|---|---|
//! | `Opening` | pushes the first commit, and opens the pull request | `Reviewing` |
//! | `Publishing` | pushes the commit of a later round, or makes the agent take in the branch first | `Reviewing` |
//! | `Adopting` | finds a head that it has not made | `Reviewing`. A person's pull request leaves the queue |
//! | `Reviewing` | waits for a writer's approval | `Queued` |
//! | `Queued` | merges the target into the branch, waits for the tests, and asks for the merge | `HandedOver`, `Merged` |
//! | `HandedOver` | waits for the host's own queue | `Merged` |
//! | `Merged` | looks for objections that arrived during the merge | the end |
//! | `Closed` | finds the pull request or its issue closed | the end |
//!
//! From `Reviewing` on, each attempt examines the reviews and the statuses anew. A conflict, a writer's request or a
//! red status that has no other cause (`decide::failed`) ends the step with feedback, and the agent's next round begins
//! in `Publishing`. A person's pull request has no agent, so it leaves the queue with a comment.
//!
//! # Invariants
//!
//! - The ledger lists a commit before that commit is pushed, so no attempt takes its own push for a person's.
//! - An approval counts for [`Ledger::heads`]: the reviewed commit, and its clean merges with the target.
//! - The target gets no history that the host's own button could not write.
//! - Only a head that has passed each expected check is merged. It contains the tip, unless the host's queue tests that.
//! - An attempt may be lost after any request, so each step can be repeated.
//!
//! The host may answer from a server that lags, lose the answer to a write, and accept a person's action between any
//! two requests. It must compare the head in a merge, and the old commit in a push.
//!
//! # Example
//!
//! A writer has approved the head `c`, and the target has moved to `t`. The first attempt records the approval, and
//! orders the merge of `t` and `c`. The worker builds it as `m`, and calls again. That attempt lists `m`, pushes it and
//! waits. The status of `m` wakes a third attempt, which finds `m` green and asks the host to merge it.

mod abandoned;
pub(super) mod commands;
mod decide;
mod facts;
mod failures;
mod last_reads;
mod ledger;
mod notes;
mod perform;
mod read;
mod record;
pub(super) mod reviewers;
mod start;
mod step;
mod talk;

use std::{fmt::Display, ops::ControlFlow, sync::Arc};

use futures::FutureExt;
use orc_api::repo_actions::{HOST_UNAVAILABLE, LAND};
use orc_domain::{GitEvent, Rights, WorkItem};
use orc_internal::git_host::{HostError, MergeMethod, Proposal, PullRequest};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::OnceCell;

use super::{Action, BuiltCommit, Failed, LOGS, WorkerReport};
use crate::repositories::{intake::files::WorkflowFile, is_insider, reference};
use facts::{Change, CheckPatterns, Facts};
use ledger::{Ledger, Signer};
use notes::Note;
use step::Step;

/// Most steps are reads. The longest attempt has one for each commit of a full ledger.
const STEPS_MAX: usize = 1_000;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Arguments {
    change: Option<Change>,
    title: Option<String>,
    #[serde(default)]
    body: String,
    branch: Option<String>,
    method: Option<MergeMethod>,
    #[serde(default)]
    checks: CheckPatterns,
}

/// One attempt.
struct Landing<'a> {
    action: &'a Action<'a>,
    facts: Facts,
    ledger: Ledger,
    signer: Signer,
    /// The row of the work, which has the advice and the blockers of its issue.
    item: Option<WorkItem>,
    /// The comment that has the ledger.
    note: Option<Note>,
    /// The open pull requests from the branches of agents.
    open: Vec<PullRequest>,
    /// The commit that the worker has built for this call.
    built: Option<BuiltCommit>,
    /// The agent's answer, ready to be posted.
    answer: String,
    tip_files: OnceCell<Arc<[WorkflowFile]>>,
}

impl Action<'_> {
    /// Returns the output of the step, or an order for the worker. Workers expect a wait as an error that frees the slot.
    pub(super) async fn land(&self, report: WorkerReport) -> Result<Value, Failed> {
        let repository = self.cluster.repository(&self.git.repo);
        let granted = Rights::of(self.git, repository.as_deref()).check_named_action(LAND);
        granted.map_err(|failure| Failed::new(&failure.code, failure.message.to_string()))?;
        let mut arguments: Arguments = self.arguments()?;
        if self.task.withdrawn_count > 0 && !self.hosts.may_poll(&self.remote).await? {
            return Err(self.paused("the rest of the token's quota is kept for deliveries and statuses"));
        }
        let landing = match (arguments.change.take(), self.git.event == GitEvent::Comment) {
            (Some(change), _) => {
                self.start_round(change.with_plain_parents(), arguments, report).boxed().await?
            }
            (None, true) => match self.start_command(arguments, report).await? {
                Some(landing) => landing,
                None => return Ok(ended(self.git.pr, None)),
            },
            (None, false) => {
                return Err(Failed::invalid(
                    "`repo.land` needs either an agent's `change`, or the trigger `comment`",
                ));
            }
        };
        landing.run().boxed().await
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
    async fn run(mut self) -> Result<Value, Failed> {
        for _ in 0..STEPS_MAX {
            let decision = decide::decide(&self.ledger, &self.facts);
            match decision.step {
                Step::Read(query) => self.read(query, &decision.ledger).await?,
                Step::Chore(chore) => self.do_chore(chore).await?,
                Step::Act(act) => {
                    let number = self.facts.proposal.as_ref().map(|proposal| proposal.request.number);
                    tracing::debug!(number, phase = ?decision.phase, "a landing acts");
                    self.ledger = decision.ledger;
                    if let ControlFlow::Break(output) = self.perform(act).await? {
                        return Ok(output);
                    }
                }
            }
        }
        Err(Failed::new(
            "LIMIT_EXCEEDED",
            "the landing needs too many requests: finish the pull request by hand",
        ))
    }

    fn proposal(&self) -> &Proposal {
        self.facts.proposal.as_ref().expect("only the steps that open a pull request lack one")
    }

    fn number(&self) -> u64 {
        self.proposal().request.number
    }
}

pub(super) fn unreadable(error: impl Display) -> Failed {
    Failed::new(HOST_UNAVAILABLE, format!("the node cannot read: {error}"))
}

fn ended(number: Option<u64>, commit: Option<&str>) -> Value {
    json!({"done": true, "merged": commit.is_some(), "commit": commit, "number": number, "feedback": "", "onto": null, LOGS: null})
}
