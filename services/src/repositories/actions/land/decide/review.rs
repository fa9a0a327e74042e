//! Decides whether the reviews and statuses of an agent's pull request call for a new round, a wait or the queue.

use orc_domain::{RoundCause, WaitsOn};
use orc_internal::git_host::SentState;

use super::{
    super::{
        super::readiness::names_in,
        facts::{Facts, Round, need},
        reviewers::Progress,
        step::{Act, Chore, Decided, Discussion, Query},
        talk::Talk,
    },
    Decider,
};

pub(super) const UNANSWERED: &str = "a review agent has not answered yet";
const MISPLACED: &str =
    "A command such as `/orc stop` has no effect in a review or on a line. Write it as a plain comment.";

impl Decider<'_> {
    /// The branch has the commit of this round.
    pub(super) fn follow(&mut self, round: &Round) -> Decided {
        let facts = self.facts;
        self.ledger.confirm_push();
        self.ledger.merged_onto.take_if(|tip| *tip != facts.tip);
        if let Some((on, cause)) = &round.obstacle {
            return self.step_aside(*on, cause);
        }
        let progress = self.progress()?;
        let talk = match facts.talk()? {
            Ok(talk) => talk,
            Err(cause) => {
                return self.step_aside(WaitsOn::Writer, format!("its discussion cannot be read ({cause})"));
            }
        };
        self.ledger.block = talk.block;
        if talk.has_misplaced_order() {
            facts.after(Chore::Comment(MISPLACED.to_owned()))?;
        }
        if let Some(names) = names_in(facts.statuses(&facts.head)?, &[SentState::Red]) {
            return self.failed(round, talk, &names);
        }
        if talk.calls_agent() {
            self.take_back()?;
            return self.give_back(talk, None, RoundCause::ReviewAgent);
        }
        if let Some(cause) = talk.objection(&facts.head) {
            self.resolve_conflict()?;
            return self.step_aside(WaitsOn::Reviewer, cause);
        }
        if self.awaits_review(progress)? {
            return self.step_aside(WaitsOn::Machines, UNANSWERED);
        }
        if let Some(login) = &talk.approver {
            self.audit(login)?;
        }
        self.queue()
    }

    /// A round ends an approval, so a conflict comes before the request for a review. A worker confirms the host's word.
    fn resolve_conflict(&mut self) -> Decided<()> {
        let facts @ Facts { head, tip, .. } = self.facts;
        let is_new = self.proposal.request.sha == *head && self.ledger.clean_with.as_ref() != Some(tip);
        if self.proposal.may_conflict && is_new && !facts.contains(head, tip)? {
            self.take_back()?;
            self.merge_of_tip(None)?;
            self.ledger.clean_with = Some(tip.clone());
        }
        Ok(())
    }

    /// A person's request replaces `kind` as the cause of the round.
    pub(super) fn give_back(&mut self, talk: &Talk, cause: Option<String>, kind: RoundCause) -> Decided {
        need(self.facts.known.authors, Query::Discussion(Discussion::Authors))?;
        let ledger = &mut self.ledger;
        ledger.may_keep_head = cause.is_none() && !talk.has_blocking_review() && talk.approver.is_none();
        let (feedback, given) = talk.feedback(cause);
        (ledger.given, ledger.entry, ledger.is_handed_over) = (given, None, false);
        let kind = if talk.has_persons_call() { RoundCause::Review } else { kind };
        Ok(self.feedback(feedback, self.ledger.is_adopted, kind))
    }

    /// Waits outside both queues.
    pub(super) fn step_aside(&mut self, on: WaitsOn, cause: impl Into<String>) -> Decided {
        self.take_back()?;
        Ok(self.leave_for(on, cause))
    }

    /// Call this before reading the discussion, which then has the answer of each review that is done.
    pub(super) fn progress(&self) -> Decided<Progress> {
        need(self.facts.known.progress, Query::Discussion(Discussion::Progress))
    }

    pub(super) fn awaits_review(&self, progress: Progress) -> Decided<bool> {
        match progress {
            Progress::Unseen => {
                need(self.facts.known.has_review_agent, Query::Discussion(Discussion::ReviewAgent))
            }
            Progress::Running => Ok(true),
            Progress::Done => Ok(false),
        }
    }

    /// Continues once the audit log and the ledger have the approval.
    pub(super) fn audit(&mut self, login: &str) -> Decided<()> {
        if self.ledger.is_audited {
            return Ok(());
        }
        self.facts.after(Chore::Audit(login.to_owned()))?;
        self.ledger.is_audited = true;
        Err(Act::Save(format!("{login} has approved this pull request.")).into())
    }
}
