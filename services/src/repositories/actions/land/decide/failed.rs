//! Decides whether a red head is the agent's fault. A round is paid, so the other causes are ruled out first. See
//! decision 118.
//!
//! | fact | the landing |
//! |---|---|
//! | other checks are pending | waits for them, so that one round gets all failures |
//! | the checks judge only the title, a sign-off or a commit's message | waits for a person |
//! | the target fails the same checks | waits for its repair |
//! | the target has moved | merges it, and tests again |
//! | the target's own result is pending | waits for it |
//! | the target, or an earlier head with this change, has passed what it failed | tests once more |
//! | no step of a job has failed, or the agent has changed nothing after this failure | tests once more, and then waits for a person |
//!
//! Each further test is a new merge of the target. That starts every CI system, needs no permission for one, and keeps the
//! approval.

use orc_domain::RoundCause;
use orc_internal::git_host::SentState::{self, Green, Pending, Red};

use super::{
    super::{
        super::readiness::names_in,
        facts::{Facts, Request, Round, need},
        ledger::Ledger,
        step::{Act, Decided, Expected, Query},
        talk::Talk,
    },
    Decider,
};
use crate::repositories::comment_text::COMMAND;

/// How long a red head waits for pending results.
const PATIENCE_MS: u64 = 600_000;
/// A pull request that waits for a person is tested with new commits of the target until it has this many heads.
const HEADS_MAX: usize = 10;
/// How many commits of the target are searched for a result.
const ANCESTORS_MAX: usize = 4;

impl Decider<'_> {
    /// `names` lists the red checks.
    pub(super) fn failed(&mut self, round: &Round, talk: &Talk, names: &str) -> Decided {
        let (facts, change) = (self.facts, &round.change);
        self.take_back()?;
        // Unlike the tree, the patch stays the same when other files of the target change.
        let patch = change.patch.as_ref().map_or(&change.tree, |patch| &patch.sha256);
        // A writer's request is worth a round in any case.
        if !talk.calls_agent()
            && let Some(act) = self.other_cause(names, self.ledger.repeats_failure(patch))?
        {
            return Ok(act);
        }
        self.ledger.failed = Some((facts.round.clone(), patch.clone()));
        let subject = match self.ledger.heads.first() == Some(&facts.head) {
            true => "The pull request".to_owned(),
            false => format!("Merged with the newest commit of {}, the pull request", facts.target),
        };
        let details = &need(facts.known.failures.as_ref(), Query::Failures)?.text;
        let cause = format!("{subject} fails {names}. Fix the cause, and do not weaken a test.{details}");
        let act = self.give_back(talk, Some(cause), RoundCause::RedTest)?;
        self.ledger.may_keep_head =
            !talk.has_blocking_review() && (talk.approver.is_none() || !talk.calls_agent());
        Ok(act)
    }

    fn other_cause(&mut self, names: &str, is_repeated: bool) -> Decided<Option<Act>> {
        let facts @ Facts { head, tip, target, now, .. } = self.facts;
        let checks = facts.checks(head)?;
        let since =
            self.ledger.red_since.take().filter(|(red, _)| red == head).map_or(*now, |(_, since)| since);
        self.ledger.red_since = Some((head.clone(), since));
        let is_patient = *now < since + PATIENCE_MS;
        if let Some(pending) = names_in(&checks.statuses, &[Pending]).filter(|_| is_patient) {
            return Ok(Some(Act::wait(format!(
                "it fails {names}, and the agent will get that with the result of {pending}"
            ))));
        }
        if checks.fails_only_formalities() {
            return Ok(Some(self.leave(format!(
                "it fails {names}, which seems to be about the title, a sign-off or a commit's message. The agent writes \
                 none of these: correct it, add that name to `checks.ignore` of `repo.land` on {target}, or give the agent \
                 a round with a comment that begins with `{COMMAND}`"
            ))));
        }
        let is_excused = self.ledger.excused.as_ref() == Some(head);
        if self.is_shared(tip, &[Red])? {
            self.ledger.excused = Some(head.clone());
            return Ok(Some(self.leave(format!(
                "it fails {names}, and so does {target}: repair {target}, add that name to `checks.ignore` of `repo.land` \
                 there, or give the agent a round with a comment that begins with `{COMMAND}`"
            ))));
        }
        let Ledger { has_retested, base, heads, rerun_at, .. } = &self.ledger;
        // The last merge has not reached the branch.
        if heads.last() != Some(head) && heads.len() < HEADS_MAX {
            return self.test_again().map(Some);
        }
        let is_due = !has_retested || (is_repeated && heads.len() < HEADS_MAX);
        let restarts = self.merge_restarts_failures()?;
        if !facts.contains(head, tip)? && ((is_due && restarts) || self.is_shared(base, &[Red])?) {
            self.ledger.has_retested = true;
            return self.test_again().map(Some);
        }
        if (is_patient || is_excused) && self.is_shared(tip, &[Red, Pending])? {
            return Ok(Some(Act::wait(format!("it fails {names}, and {target} has no result of that yet"))));
        }
        let may_be_flaky = match is_repeated {
            true => rerun_at.is_none() && !has_retested,
            false => rerun_at.as_ref() != Some(tip) && self.may_be_flaky()?,
        };
        if restarts && (is_excused || may_be_flaky) {
            self.ledger.rerun_at = Some(tip.clone());
            return self.test_again().map(Some);
        }
        if self.has_lost_runner()? {
            return Ok(Some(self.leave(format!(
                "the host has ended {names} without a failed step: run it again, or give the agent a round with a comment \
                 that begins with `{COMMAND}`"
            ))));
        }
        Ok(is_repeated.then(|| {
            self.leave(format!(
                "the agent has changed nothing after a red test, and it fails {names}: run the test again, push a fix, or \
                 give advice in a comment that begins with `{COMMAND}`"
            ))
        }))
    }

    fn may_be_flaky(&self) -> Decided<bool> {
        let facts @ Facts { head, .. } = self.facts;
        for earlier in self.ledger.heads.iter().rev().filter(|earlier| *earlier != head).take(HEADS_MAX) {
            let is_pushed = facts.may_contain(head, earlier)? == Some(true);
            if is_pushed && facts.checks(head)?.are_failures_in(facts.checks(earlier)?, &[Green]) {
                return Ok(true);
            }
        }
        self.has_lost_runner()
    }

    fn has_lost_runner(&self) -> Decided<bool> {
        Ok(need(self.facts.known.failures.as_ref(), Query::Failures)?.has_lost_runner)
    }

    /// Whether each red check has one of these states on a commit of the target. A commit that has not started them has
    /// the results of its parent.
    fn is_shared(&self, sha: &str, states: &[SentState]) -> Decided<bool> {
        let (facts, mut at) = (self.facts, sha);
        if sha.is_empty() || matches!(&facts.request, Request::Round(round) if round.is_repair) {
            return Ok(false);
        }
        let own = facts.checks(&facts.head)?;
        for _ in 0..ANCESTORS_MAX {
            let other = need(facts.known.checks.get(at), Query::TargetChecks(at.to_owned()))?;
            if own.has_failure_tested_in(other) {
                return Ok(own.are_failures_in(other, states));
            }
            let Some(parent) = facts.parents(at)?.first() else { break };
            at = parent;
        }
        Ok(false)
    }

    /// False if the triggers of a red workflow show that a further merge may not start it.
    fn merge_restarts_failures(&self) -> Decided<bool> {
        let checks = self.facts.checks(&self.facts.head)?;
        for run in checks.red().filter_map(|red| checks.run_of(red)) {
            let absent = need(self.facts.known.absent.as_ref(), Query::Expected(Expected::Absent))?;
            if absent
                .iter()
                .any(|workflow| workflow.file == run.file && workflow.triggers.recurring.is_empty())
            {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn test_again(&mut self) -> Decided {
        self.check_own_base()?;
        let commit = self.merge_of_tip(None)?;
        Ok(self.push_merge(commit))
    }
}
