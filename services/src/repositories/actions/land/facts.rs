//! What an attempt knows. A decision that looks at a fact which is not read yet gets the step that reads it.

use std::collections::BTreeMap;

use orc_api::ArtifactRef;
use orc_domain::{RunId, Text, WaitsOn};
use orc_internal::git_host::{
    CommitStatus, HostKind, MergeMethod, MergeResult, MergeRules, Proposal, QueueState, QueueTests, Review,
};
use serde::{Deserialize, de::IgnoredAny};

use super::{
    super::HOST_REFUSED,
    failures::Failures,
    reviewers::Progress,
    step::{Chore, Decided, Discussion, Query, Queue, Step, fail},
    talk::Talk,
};
use crate::repositories::host_ci::checks::{Checks, HostWorkflow};

pub(super) struct Facts {
    pub(super) request: Request,
    /// All attempts of a round, or of a command, have this id.
    pub(super) round: String,
    /// The top-level run.
    pub(super) top: Option<RunId>,
    /// The run of the step, which holds the place in the queue.
    pub(super) run: Option<RunId>,
    pub(super) method: Option<MergeMethod>,
    pub(super) patterns: CheckPatterns,
    pub(super) host: HostKind,
    /// In milliseconds since 1970.
    pub(super) now: u64,
    /// The branch of the pull request, which may be a fork's.
    pub(super) branch: String,
    /// The head of that branch, or empty without one. The host's answer about the pull request may be older.
    pub(super) head: String,
    pub(super) target: String,
    /// The head of the target when the attempt began.
    pub(super) tip: String,
    pub(super) proposal: Option<Proposal>,
    /// An open pull request of an agent from `branch`, whatever its target.
    pub(super) listed: Option<u64>,
    /// Whether the comment with the ledger is deleted or void. It may have recorded a hand-over.
    pub(super) has_lost_note: bool,
    pub(super) report: Report,
    pub(super) known: Known,
    pub(super) answers: Answers,
}

#[expect(clippy::large_enum_variant, reason = "an attempt has one")]
pub(super) enum Request {
    Round(Round),
    Command(Command),
}

/// One round of an agent.
#[derive(Default)]
pub(super) struct Round {
    pub(super) change: Change,
    /// Counts from 0.
    pub(super) index: u32,
    pub(super) title: String,
    /// The issue that has started the run.
    pub(super) issue: Option<u64>,
    /// Tells the step from other landings of its run.
    pub(super) step: String,
    /// Whether a failure of the target has started the run, so that the target's red checks excuse nothing.
    pub(super) is_repair: bool,
    /// False once that issue is closed.
    pub(super) is_wanted: bool,
    /// Describes the blockers that the issue has got since the run began.
    pub(super) obstacle: Option<(WaitsOn, String)>,
    /// The time of the first commit. The retries of a run share it, and so build the same commit.
    pub(super) first_seconds: u64,
    /// The time of a later commit.
    pub(super) seconds: u64,
}

/// A writer's comment that asks for the merge of a pull request.
#[derive(Default)]
pub(super) struct Command {
    pub(super) id: u64,
    pub(super) author: String,
    /// The head that the command approves.
    pub(super) commit: String,
    /// The target at the time of the command.
    pub(super) base: Option<String>,
}

/// The fields of an agent's change that the node reads. The worker checks the others.
#[derive(Default, Deserialize)]
pub(super) struct Change {
    pub(super) base: String,
    pub(super) tree: String,
    pub(super) files: Vec<IgnoredAny>,
    pub(super) patch: Option<ArtifactRef>,
    /// The commits that the agent's workspace has taken in.
    #[serde(default)]
    pub(super) parents: Vec<String>,
    /// The commit that the first parent has replaced in the workspace.
    #[serde(skip)]
    pub(super) dropped: Option<String>,
}

/// The argument `checks`.
#[derive(Clone, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct CheckPatterns {
    pub(super) require: Vec<String>,
    pub(super) ignore: Vec<String>,
}

/// The worker's answer to the last order.
#[derive(Default)]
pub(super) struct Report {
    /// See [`CommitOrder::inputs`](orc_internal::commit_order::CommitOrder::inputs).
    pub(super) parents: Vec<String>,
    /// `None` if the parents have a conflict.
    pub(super) commit: Option<String>,
    pub(super) conflicts: Vec<String>,
}

/// The facts that are read on demand.
#[derive(Default)]
pub(super) struct Known {
    /// Whether the first commit contains the second. The error says that the host lacks the first.
    pub(super) ancestry: BTreeMap<(String, String), Result<bool, String>>,
    /// By commit.
    pub(super) checks: BTreeMap<String, Checks>,
    /// The workflows of the target that the pull request has not started on its head.
    pub(super) absent: Option<Vec<HostWorkflow>>,
    /// The files of the workflows whose jobs may hide each other.
    pub(super) namesakes: Option<Vec<String>>,
    /// The checks that the host requires.
    pub(super) required: Option<Vec<String>>,
    /// The patterns that the landing's file ignores at the tip, which may be newer than its run.
    pub(super) waivers: Option<Vec<String>>,
    /// By commit.
    pub(super) parents: BTreeMap<String, Vec<String>>,
    pub(super) hides_checks: Option<bool>,
    /// The workflow files of a commit that the pull request starts.
    pub(super) tests: BTreeMap<String, Vec<Text>>,
    /// The causes of the head's red statuses.
    pub(super) failures: Option<Failures>,
    /// The error says why the discussion cannot be read.
    pub(super) talk: Option<Result<Talk, String>>,
    /// Set once `talk` knows the rights of all who have written its remarks.
    pub(super) authors: Option<()>,
    /// The reviews on which the attempt decides.
    pub(super) reviews: Option<Vec<Review>>,
    /// A writer whose request for changes stands.
    pub(super) objector: Option<Option<String>>,
    pub(super) progress: Option<Progress>,
    /// Whether a file of the tip reviews the pull request.
    pub(super) has_review_agent: Option<bool>,
    /// Describes a blocking review that the author of the command may not have read.
    pub(super) block: Option<Option<String>>,
    pub(super) is_command_edited: Option<bool>,
    pub(super) may_commander_write: Option<bool>,
    /// The read fails the attempt if the issue has become confidential.
    pub(super) publishable: Option<()>,
    /// Whether the pull request and its head are the same after the time for which a server may lag.
    pub(super) is_settled: Option<bool>,
    /// Whether the worker knows the field `onto` of an order.
    pub(super) worker_moves_commits: Option<bool>,
    /// The place in the host's queue.
    pub(super) place: Option<QueueState>,
    pub(super) queue_tests: Option<QueueTests>,
    /// Whether the pull request is open after `place` was read.
    pub(super) is_still_open: Option<bool>,
    pub(super) rules: Option<MergeRules>,
    /// Whether a run has not ended.
    pub(super) live: BTreeMap<RunId, bool>,
    /// Whether an older pull request has a place in the queue.
    pub(super) is_behind: Option<bool>,
    /// The head of the target after a refused merge.
    pub(super) tip_now: Option<Option<String>>,
    /// Each of these describes an objection that has arrived during the merge.
    pub(super) late_push: Option<Option<String>>,
    pub(super) late_veto: Option<Option<String>>,
    pub(super) late_failure: Option<Option<String>>,
}

/// What the writes of this attempt have achieved.
#[derive(Default)]
pub(super) struct Answers {
    pub(super) chores: Vec<Chore>,
    pub(super) is_update_refused: bool,
    /// The host's reason for refusing the first push.
    pub(super) push_refusal: Option<String>,
    pub(super) hand_over: Option<QueueState>,
    /// One for each method that was tried.
    pub(super) refusals: Vec<MergeResult>,
    /// The commit of the target that has merged the pull request.
    pub(super) merged_as: Option<String>,
}

impl Change {
    /// Splits a first parent of the form `OLD...NEW`.
    pub(super) fn with_plain_parents(mut self) -> Change {
        let first = self.parents.first().cloned().unwrap_or_default();
        if let Some((old, new)) = first.split_once("...") {
            (self.dropped, self.parents[0]) = (Some(old.to_owned()), new.to_owned());
        }
        self
    }
}

impl Facts {
    pub(super) fn is_commanded(&self) -> bool {
        matches!(self.request, Request::Command(_))
    }

    pub(super) fn contains(&self, sha: &str, ancestor: &str) -> Decided<bool> {
        self.ancestry(sha, ancestor)?.clone().map_err(|message| fail(HOST_REFUSED, message).into())
    }

    /// `None` if the host lacks `sha`.
    pub(super) fn may_contain(&self, sha: &str, ancestor: &str) -> Decided<Option<bool>> {
        Ok(self.ancestry(sha, ancestor)?.as_ref().ok().copied())
    }

    fn ancestry(&self, sha: &str, ancestor: &str) -> Decided<&Result<bool, String>> {
        let (sha, ancestor) = (sha.to_owned(), ancestor.to_owned());
        need(self.known.ancestry.get(&(sha.clone(), ancestor.clone())), Query::Ancestry { sha, ancestor })
    }

    pub(super) fn parents(&self, sha: &str) -> Decided<&[String]> {
        Ok(need(self.known.parents.get(sha), Query::Parents(sha.to_owned()))?)
    }

    pub(super) fn statuses(&self, sha: &str) -> Decided<&[CommitStatus]> {
        Ok(&self.checks(sha)?.statuses)
    }

    pub(super) fn checks(&self, sha: &str) -> Decided<&Checks> {
        need(self.known.checks.get(sha), Query::Checks(sha.to_owned()))
    }

    pub(super) fn tests(&self, sha: &str) -> Decided<&[Text]> {
        Ok(need(self.known.tests.get(sha), Query::Tests(sha.to_owned()))?)
    }

    pub(super) fn talk(&self) -> Decided<&Result<Talk, String>> {
        need(self.known.talk.as_ref(), Query::Discussion(Discussion::Talk))
    }

    pub(super) fn rules(&self) -> Decided<MergeRules> {
        need(self.known.rules, Query::Queue(Queue::Rules))
    }

    pub(super) fn worker_moves_commits(&self) -> Decided<bool> {
        need(self.known.worker_moves_commits, Query::WorkerMovesCommits)
    }

    pub(super) fn check_publishable(&self) -> Decided<()> {
        need(self.known.publishable, Query::Publishable)
    }

    /// The worker's commit is void if a branch has moved since its order.
    pub(super) fn built(&self, parents: &[String]) -> Option<&str> {
        self.report.commit.as_deref().filter(|_| self.report.parents == parents)
    }

    /// Continues only once the chore is done.
    pub(super) fn after(&self, chore: Chore) -> Decided<()> {
        if self.answers.chores.contains(&chore) { Ok(()) } else { Err(Step::Chore(chore)) }
    }
}

pub(super) fn need<T>(fact: Option<T>, query: Query) -> Decided<T> {
    fact.ok_or(Step::Read(query))
}
