//! The merge queue. The first approved pull request gets the target merged into its branch, where its tests run again.
//! Only a green head that contains the tip is merged, so the order of the queue saves tests but decides nothing else.

use orc_domain::{RoundCause, WaitsOn};
use orc_internal::{
    commit_order::CommitOrder,
    git_host::{QueueState, SentState},
};

use super::{
    super::{
        super::readiness::names_in,
        facts::{Facts, Request, need},
        ledger::PLACE_MS,
        step::{Act, Decided, Query, Queue, order},
    },
    Decider, UPDATING,
    checks::Missing,
    host_queue::Route,
    publish::{RESOLVE, check_base},
};
use crate::repositories::comment_text::COMMAND;

/// After this time, a request to update a fork counts as lost.
const UPDATE_MS: u64 = 120_000;
const LAGGING: &str = "the host has not read its newest commit yet";
const TRAIN_BUSY: &str = "the merge train has other merge requests, and runs no `pullRequest` file";

impl<'a> Decider<'a> {
    /// The pull request is approved, and has no red status.
    pub(super) fn queue(&mut self) -> Decided {
        let facts @ Facts { head, tip, .. } = self.facts;
        let place = need(facts.known.place.as_ref(), Query::Queue(Queue::Place))?;
        let route = self.route(place)?;
        match (place, &route) {
            (QueueState::Inside, _) => return self.stay_inside(&route),
            (QueueState::Outside, _) if self.ledger.is_handed_over => return self.ejected(),
            (_, Route::Unguarded(cause)) => return Ok(self.leave(cause)),
            (_, Route::Train { is_clear: false }) => return Ok(Act::wait(TRAIN_BUSY)),
            (_, Route::Own | Route::Host | Route::Train { .. }) => {}
        }
        let statuses = facts.statuses(head)?;
        if let Some(names) = names_in(statuses, &[SentState::Cancelled]) {
            return Ok(self.leave(format!(
                "{names} has ended without a verdict: run it again, or give it the approval or action that it asks for. \
                 If a job that it needs has failed, push a new commit"
            )));
        }
        if let Some(names) = names_in(statuses, &[SentState::Pending]) {
            return Ok(Act::wait(format!("it has no result of {names} yet")));
        }
        if self.proposal.request.sha != *head {
            return Ok(Act::wait(LAGGING));
        }
        self.check_own_base()?;
        let is_current = facts.contains(head, tip)?;
        if !is_current && route != Route::Host {
            return self.update(route == Route::Own && self.only_rebases()?);
        }
        match self.missing_result(is_current)? {
            // The workflow may be newer than the head, or a conflict may keep it from starting.
            Some(Missing::Workflow(_)) if !is_current => return self.update(false),
            Some(missing @ Missing::Namesake(_)) => return Ok(self.leave(missing.describe(&facts.target))),
            Some(missing @ Missing::AnyPass) => {
                return Ok(Act::Wait(missing.describe(&facts.target), WaitsOn::Writer));
            }
            Some(missing) => return Ok(Act::wait(missing.describe(&facts.target))),
            None => {}
        }
        if route == Route::Own { self.merge() } else { self.hand_over(&route) }
    }

    /// Merges the tip into the branch, once no older pull request is in the queue. With `is_linear`, one commit on the
    /// tip replaces the branch.
    pub(super) fn update(&mut self, is_linear: bool) -> Decided {
        let facts @ Facts { target, tip, now, .. } = self.facts;
        if is_linear && facts.is_commanded() {
            return self.stop(&format!(
                "the host only rebases, which would leave out a tested merge. Rebase its branch onto {target}"
            ));
        }
        // The agent's folder lacks that commit, and could not tell its edits from its own in a single one.
        if is_linear && self.ledger.is_adopted {
            return Ok(self.leave(format!(
                "the host only rebases, and the branch has a person's commit: rebase it onto {target}, or give the agent a \
                 round with a comment that begins with `{COMMAND}`"
            )));
        }
        if is_linear && !facts.worker_moves_commits()? {
            return Ok(self.leave("the host only rebases, which needs a newer `orc worker`"));
        }
        if facts.answers.is_update_refused {
            self.ledger.update = None;
            return self.stop(&format!(
                "its fork lacks the newest commit of {target}, and the host does not update it. Merge {target} into \
                 the branch"
            ));
        }
        let entry = facts.run.map(|run| self.ledger.next_entry(run, *now));
        if !self.has_fresh_place()? {
            self.ledger.entry = entry;
        }
        if self.ledger.update.as_ref().is_some_and(|(_, asked_at)| *now < asked_at + UPDATE_MS) {
            return Ok(Act::wait(UPDATING));
        }
        let onto = is_linear.then(|| tip.clone());
        if facts.report.parents != self.merge_order(onto.clone()).inputs()
            && need(facts.known.is_behind, Query::Queue(Queue::Behind))?
        {
            return Ok(Act::wait("an older pull request is ahead of it in the merge queue"));
        }
        let commit = self.merge_of_tip(onto)?;
        // A later failure is that of the merge, and no repetition.
        (self.ledger.entry, self.ledger.failed) = (entry, None);
        // The token cannot push to a fork, so the host makes the same merge.
        if self.proposal.request.is_fork {
            self.ledger.update = Some((tip.clone(), *now));
            return Ok(Act::UpdateFork);
        }
        if is_linear {
            (self.ledger.commit, self.ledger.folder.held) = (commit.to_owned(), commit.to_owned());
        }
        Ok(self.push_merge(commit))
    }

    /// Continues once the worker has merged the tip and the head without a conflict.
    pub(super) fn merge_of_tip(&mut self, onto: Option<String>) -> Decided<&'a str> {
        let (facts, wanted) = (self.facts, self.merge_order(onto));
        // A round without an edit has the same parents, and the head as its result.
        if facts.report.parents != wanted.inputs() || facts.report.commit.as_ref() == Some(&facts.head) {
            return Err(order(wanted).into());
        }
        match facts.report.commit.as_deref() {
            Some(commit) => Ok(commit),
            None => Err(self.conflict(&facts.report.conflicts)?.into()),
        }
    }

    fn merge_order(&self, onto: Option<String>) -> CommitOrder {
        let Facts { branch, head, target, tip, now, .. } = self.facts;
        let message = match &self.facts.request {
            Request::Round(round) if onto.is_some() => round.title.clone(),
            Request::Round(_) | Request::Command(_) => format!("Merge {branch} into {target}"),
        };
        // With the tip first, a fast-forward keeps the first parents of the target.
        let parents = vec![tip.clone(), head.clone()];
        CommitOrder { parents, is_merge: true, seconds: now / 1000, message, onto, ..CommitOrder::default() }
    }

    pub(super) fn push_merge(&mut self, commit: &str) -> Act {
        self.ledger.heads.push(commit.to_owned());
        self.ledger.base.clone_from(&self.facts.tip);
        Act::Push
    }

    pub(super) fn check_own_base(&self) -> Decided<()> {
        if self.ledger.base.is_empty() { Ok(()) } else { check_base(self.facts, &self.ledger.base) }
    }

    /// Whether the place in the queue has more than half of its time left.
    fn has_fresh_place(&self) -> Decided<bool> {
        let Some(own) = self.ledger.entry.filter(|own| self.facts.now + PLACE_MS / 2 < own.until) else {
            return Ok(false);
        };
        need(self.facts.known.live.get(&own.run).copied(), Query::Queue(Queue::Live(own.run)))
    }

    pub(super) fn conflict(&mut self, paths: &[String]) -> Decided {
        let target = &self.facts.target;
        let place = |paths: &[String]| {
            if paths.is_empty() { String::new() } else { format!(" in {}", paths.join(", ")) }
        };
        let quoted: Vec<String> = paths.iter().map(|path| format!("`{}`", path.replace('`', "'"))).collect();
        let for_person =
            format!("it conflicts with {target}{}. Merge {target} into its branch", place(&quoted));
        let for_agent = format!("The pull request conflicts with {target}{}. {RESOLVE}", place(paths));
        self.reject(&for_person, for_agent, RoundCause::Conflict)
    }

    /// Returns an approved pull request to its author.
    pub(super) fn reject(&mut self, for_person: &str, for_agent: String, kind: RoundCause) -> Decided {
        match &self.facts.known.talk {
            Some(Ok(talk)) => self.give_back(talk, Some(for_agent), kind),
            _ => self.stop(for_person),
        }
    }
}
