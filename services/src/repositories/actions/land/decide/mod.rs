//! The pure part of a landing. It finds the phase, and leaves the choice of the step to that phase's file.

mod checks;
mod command;
mod failed;
mod host_queue;
mod merge;
mod merged;
mod publish;
mod queue;
mod review;
#[cfg(test)]
mod tests;

use orc_api::codes::INVALID_PAYLOAD;
use orc_domain::WaitsOn;
use orc_internal::git_host::{Proposal, Thread};

use super::{
    facts::{Facts, Request, Round},
    ledger::Ledger,
    step::{Act, Chore, Decided, Ending, Step, fail},
};

pub(super) const NEW_COMMIT: &str = "it has a new commit";
pub(super) const TIP_MOVED: &str = "its target has just moved";
pub(super) const UPDATING: &str = "the host is merging the target into its branch";

pub(super) struct Decision {
    /// `None` if a step must precede the answer.
    pub(super) phase: Option<Phase>,
    pub(super) ledger: Ledger,
    pub(super) step: Step,
}

/// The module above explains each phase.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Phase {
    Opening,
    Publishing,
    Adopting,
    Reviewing,
    Queued,
    HandedOver,
    /// Has the commit of the target.
    Merged(String),
    Closed,
}

/// A decision in the making about an existing pull request.
struct Decider<'a> {
    facts: &'a Facts,
    proposal: &'a Proposal,
    ledger: Ledger,
}

pub(super) fn decide(ledger: &Ledger, facts: &Facts) -> Decision {
    let mut ledger = ledger.clone();
    let (phase, decided) = match (&facts.proposal, &facts.request) {
        (None, Request::Round(round)) => (Some(Phase::Opening), publish::open(facts, round, &mut ledger)),
        (None, Request::Command(_)) => unreachable!("a command is a comment on a pull request"),
        (Some(proposal), request) => {
            let mut decider = Decider { facts, proposal, ledger };
            let found = match request {
                Request::Round(round) => decider.phase_of_round(round),
                Request::Command(command) => decider.phase_of_command(command),
            };
            let phase = found.as_ref().ok().cloned();
            let decided = found.and_then(|phase| decider.step_in(phase));
            ledger = decider.ledger;
            (phase, decided)
        }
    };
    let step = match (decided.map_or_else(|first| first, Step::Act), &facts.request) {
        // No round is paid while the issue is blocked, whatever its cause is.
        (Step::Act(Act::GiveBack { .. }), Request::Round(Round { obstacle: Some((_, cause)), .. })) => {
            Act::Pause(cause.clone()).into()
        }
        (step, _) => step,
    };
    Decision { phase, ledger, step }
}

impl Decider<'_> {
    fn phase_of_round(&mut self, round: &Round) -> Decided<Phase> {
        let Facts { head, target, .. } = self.facts;
        self.check_not_ended(round)?;
        if let Some(commit) = self.merged_as()? {
            return Ok(Phase::Merged(commit));
        }
        self.doubt_hand_over()?;
        if !self.proposal.is_open || !round.is_wanted {
            return Ok(Phase::Closed);
        }
        // The list of pull requests may be older than this answer.
        if self.proposal.request.base != *target {
            return Err(Act::Pause(format!("#{} no longer targets {target}", self.number())).into());
        }
        if head.is_empty() {
            return Err(self.leave("its branch is deleted: restore it, or close the pull request").into());
        }
        if self.ledger.past_heads.is_empty() && !self.ledger.commit.is_empty() {
            self.ledger.past_heads.push(self.ledger.commit.clone());
        }
        self.ledger.remember(head);
        self.notice_forced_push(round)?;
        if self.ledger.needs_reset() || !self.ledger.has_pushed(&self.facts.round, head) {
            return Ok(Phase::Publishing);
        }
        Ok(self.phase_of_head(self.ledger.heads.contains(head)))
    }

    /// The end of this pull request says nothing about a further change of the same run.
    fn check_not_ended(&self, round: &Round) -> Decided<()> {
        let Ledger { run, is_final, ended_in, .. } = &self.ledger;
        // A retry may reach the same end in another round.
        let is_other = |(step, index): &(String, u32)| {
            *step != round.step || (*index < round.index && *run == self.facts.top)
        };
        if !(*is_final && ended_in.as_ref().is_some_and(is_other)) {
            return Ok(());
        }
        let message = format!(
            "this run has already ended #{} with an earlier change of the same branch: give each change its own `branch`",
            self.number()
        );
        Err(fail(INVALID_PAYLOAD, message).into())
    }

    /// Continues once a pull request whose ledger may be outdated is out of the host's queue.
    fn doubt_hand_over(&mut self) -> Decided<()> {
        if self.facts.has_lost_note && self.proposal.is_open {
            self.facts.after(Chore::TakeBack)?;
            self.ledger.is_handed_over = false;
        }
        Ok(())
    }

    fn phase_of_head(&self, is_listed: bool) -> Phase {
        match self.ledger {
            _ if !is_listed => Phase::Adopting,
            Ledger { is_handed_over: true, .. } => Phase::HandedOver,
            Ledger { is_audited: true, .. } => Phase::Queued,
            _ => Phase::Reviewing,
        }
    }

    fn step_in(&mut self, phase: Phase) -> Decided {
        match (phase, &self.facts.request) {
            (Phase::Merged(commit), _) => self.merged(commit),
            (Phase::Closed, Request::Round(_)) => self.give_up(),
            (Phase::Closed, Request::Command(_)) => {
                Ok(Act::End(Ending::Closed("The pull request is closed, so it has left the queue.")))
            }
            (Phase::Opening | Phase::Publishing, Request::Round(round)) => self.add_round(round),
            (Phase::Adopting, Request::Round(round)) => self.adopt(round),
            (Phase::Opening | Phase::Publishing | Phase::Adopting, Request::Command(_)) => {
                self.examine_push()
            }
            (Phase::Reviewing | Phase::Queued | Phase::HandedOver, Request::Round(round)) => {
                self.follow(round)
            }
            (Phase::Reviewing | Phase::Queued | Phase::HandedOver, Request::Command(command)) => {
                self.obey(command)
            }
        }
    }

    fn give_up(&mut self) -> Decided {
        self.take_back()?;
        if self.ledger.round != self.facts.round {
            self.answer()?;
        }
        Ok(Act::End(Ending::Closed("The pull request or its issue is closed, so the run has ended.")))
    }

    /// Waits for a writer, without a place in the queue.
    fn leave(&mut self, cause: impl Into<String>) -> Act {
        self.leave_for(WaitsOn::Writer, cause)
    }

    fn leave_for(&mut self, on: WaitsOn, cause: impl Into<String>) -> Act {
        self.ledger.entry = None;
        Act::Wait(cause.into(), on)
    }

    fn answer(&self) -> Decided<()> {
        self.facts.after(Chore::Answer(Thread::PullRequest(self.number())))
    }

    fn number(&self) -> u64 {
        self.proposal.request.number
    }
}
