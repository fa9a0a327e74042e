//! The merge queue. The first approved pull request gets the target merged into its branch, where its tests run again.
//! Only a green head that contains the tip is merged, so the order of the queue saves tests but decides nothing else.

use std::slice;

use orc_internal::{
    commit_order::CommitOrder,
    git_host::{MergeMethod, MergeResult, MergeRules, QueueState, SentState},
};

use super::{
    super::{
        super::readiness::names_in,
        facts::{Facts, need},
        ledger::PLACE_MS,
        step::{Act, Chore, Decided, Ending, Query, Queue, order},
    },
    Decider, TIP_MOVED, UPDATING,
    checks::Missing,
    host_queue::Route,
    publish::check_base,
};
use crate::repositories::up_to_date_advice;

/// After this time, a request to update a fork counts as lost.
const UPDATE_MS: u64 = 120_000;
const METHODS: [MergeMethod; 3] = [MergeMethod::FastForward, MergeMethod::Merge, MergeMethod::Squash];
const LAGGING: &str = "the host has not read its newest commit yet";
const TRAIN_BUSY: &str = "the merge train has other merge requests, and runs no `pullRequest` file";

impl Decider<'_> {
    /// The pull request is approved, and has no red status.
    pub(super) fn queue(&mut self) -> Decided {
        let facts @ Facts { head, tip, .. } = self.facts;
        let place = need(facts.known.place.as_ref(), Query::Queue(Queue::Place))?;
        let route = self.route(place)?;
        match (place, &route) {
            (QueueState::Inside, _) => return self.stay_inside(&route),
            (QueueState::Outside, _) if self.ledger.is_handed_over => return self.ejected(),
            (_, Route::Unguarded(cause)) => return Ok(self.leave(cause)),
            (_, Route::Train { is_clear: false }) => return Ok(Act::Wait(TRAIN_BUSY.to_owned())),
            (_, Route::Own | Route::Host | Route::Train { .. }) => {}
        }
        let statuses = facts.statuses(head)?;
        if let Some(names) = names_in(statuses, &[SentState::Cancelled]) {
            return Ok(self.leave(format!("{names} has ended without a verdict: run it again, or give it the approval or action that it asks for")));
        }
        if let Some(names) = names_in(statuses, &[SentState::Pending]) {
            return Ok(Act::Wait(format!("it has no result of {names} yet")));
        }
        if self.proposal.request.sha != *head {
            return Ok(Act::Wait(LAGGING.to_owned()));
        }
        if !self.ledger.base.is_empty() {
            check_base(facts, &self.ledger.base)?;
        }
        let is_current = facts.contains(head, tip)?;
        if !is_current && route != Route::Host {
            return self.update();
        }
        match self.missing_result(is_current)? {
            // The workflow may be newer than the head, or a conflict may keep it from starting.
            Some(Missing::Workflow(_)) if !is_current => return self.update(),
            Some(missing) => return Ok(Act::Wait(missing.describe(&facts.target))),
            None => {}
        }
        if route == Route::Own { self.merge() } else { self.hand_over(&route) }
    }

    /// Merges the tip into the branch, once no older pull request is in the queue.
    fn update(&mut self) -> Decided {
        let facts @ Facts { branch, head, target, tip, now, .. } = self.facts;
        if facts.answers.is_update_refused {
            self.ledger.update = None;
            return self.stop(&format!(
                "its fork lacks the newest commit of {target}, and the host does not update it. Merge {target} into \
                 the branch"
            ));
        }
        if let Some(rules) = self.ledger.unguarded_under.take()
            && rules == facts.rules()?
        {
            return Ok(self.await_rule(rules));
        }
        let entry = facts.run.map(|run| self.ledger.next_entry(run, *now));
        if !self.has_fresh_place()? {
            self.ledger.entry = entry;
        }
        if self.ledger.update.as_ref().is_some_and(|(_, asked_at)| *now < asked_at + UPDATE_MS) {
            return Ok(Act::Wait(UPDATING.to_owned()));
        }
        // With the tip first, a fast-forward keeps the first parents of the target.
        let parents = vec![tip.clone(), head.clone()];
        if facts.report.parents != parents {
            if need(facts.known.is_behind, Query::Queue(Queue::Behind))? {
                return Ok(Act::Wait("an older pull request is ahead of it in the merge queue".to_owned()));
            }
            let (seconds, message) = (now / 1000, format!("Merge {branch} into {target}"));
            return Ok(order(CommitOrder {
                parents,
                is_merge: true,
                seconds,
                message,
                ..CommitOrder::default()
            }));
        }
        let Some(commit) = facts.built(&parents) else { return self.conflict(&facts.report.conflicts) };
        self.ledger.entry = entry;
        // The token cannot push to a fork, so the host makes the same merge.
        if self.proposal.request.is_fork {
            self.ledger.update = Some((tip.clone(), *now));
            return Ok(Act::UpdateFork);
        }
        self.ledger.heads.push(commit.to_owned());
        self.ledger.base.clone_from(tip);
        Ok(Act::Push)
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
        let for_agent = format!(
            "The pull request conflicts with {target}{}. That branch is now merged into your folder. Resolve the \
             conflict markers, and keep the intent of both sides.",
            place(paths)
        );
        self.reject(&for_person, for_agent)
    }

    /// Returns an approved pull request to its author.
    pub(super) fn reject(&mut self, for_person: &str, for_agent: String) -> Decided {
        match &self.facts.known.talk {
            Some(Ok(talk)) => self.give_back(talk, Some(for_agent)),
            _ => self.stop(for_person),
        }
    }

    /// The head contains the tip, so each method gives the tested tree if the host compares the tip.
    fn merge(&mut self) -> Decided {
        let facts = self.facts;
        facts.after(Chore::AwaitTurn)?;
        let mut causes = Vec::new();
        for refusal in &facts.answers.refusals {
            match refusal {
                MergeResult::Pending(cause) => return Ok(self.leave(cause)),
                MergeResult::Refused(cause) => return Ok(Act::Wait(cause.clone())),
                MergeResult::MethodRefused(cause) => causes.push(cause.as_str()),
                MergeResult::Merged => {}
            }
        }
        let methods = facts.method.as_ref().map_or(&METHODS[..], slice::from_ref);
        let Some(&method) = methods.get(causes.len()) else {
            self.check_tip()?;
            let (number, causes) = (self.number(), causes.join("; "));
            let message = format!("#{number} cannot be merged ({causes}): allow a `method` on the host");
            return Ok(Act::End(Ending::Refused(message)));
        };
        if method != MergeMethod::FastForward {
            let rules = facts.rules()?;
            // A hidden rule counts as set, because no setting could end that wait.
            if rules.requires_up_to_date == Some(false) {
                self.check_tip()?;
                return Ok(self.await_rule(rules));
            }
            self.expect_merge()?;
        }
        // GitHub uses this word for any check that is neither green nor required.
        let is_waived = self.proposal.obstacle.as_deref() == Some("unstable")
            && facts.checks(&facts.head)?.has_waiver
            && !self.hides_checks()?;
        Ok(Act::Merge { method, is_waived })
    }

    /// A fast-forward is also refused if it loses a race.
    fn check_tip(&self) -> Decided<()> {
        let tip = need(self.facts.known.tip_now.as_ref(), Query::Queue(Queue::TipNow))?;
        if tip.as_ref() == Some(&self.facts.tip) {
            Ok(())
        } else {
            Err(Act::Pause(TIP_MOVED.to_owned()).into())
        }
    }

    fn await_rule(&mut self, rules: MergeRules) -> Act {
        self.ledger.unguarded_under = Some(rules);
        let (target, advice) = (&self.facts.target, up_to_date_advice(self.facts.host));
        self.leave(format!(
            "without a fast-forward, the host could merge an untested push to {target}: {advice}"
        ))
    }

    /// Continues once the ledger has the tip that the host's commit must follow.
    pub(super) fn expect_merge(&mut self) -> Decided<()> {
        if self.ledger.merged_onto.is_some() {
            return Ok(());
        }
        self.ledger.merged_onto = Some(self.facts.tip.clone());
        Err(Act::Save("The host is merging this pull request.".to_owned()).into())
    }
}
