//! Decides whether the reviews and statuses of an agent's pull request call for a new round, a wait or the queue.

use orc_internal::git_host::SentState;

use super::{
    super::{
        super::readiness::names_in,
        facts::{Round, need},
        reviewers::Progress,
        step::{Act, Chore, Decided, Discussion, Query},
        talk::Talk,
    },
    Decider,
};
use crate::repositories::comment_text::COMMAND;

pub(super) const UNANSWERED: &str = "a review agent has not answered yet";

impl Decider<'_> {
    /// The branch has the commit of this round.
    pub(super) fn follow(&mut self, round: &Round) -> Decided {
        let facts = self.facts;
        self.ledger.confirm_push();
        self.ledger.merged_onto.take_if(|tip| *tip != facts.tip);
        let progress = self.progress()?;
        let talk = match facts.talk()? {
            Ok(talk) => talk,
            Err(cause) => return self.step_aside(format!("its discussion cannot be read ({cause})")),
        };
        self.ledger.block = talk.block;
        if let Some(names) = names_in(facts.statuses(&facts.head)?, &[SentState::Red]) {
            return self.failed(round, talk, &names);
        }
        if talk.calls_agent() {
            self.take_back()?;
            return self.give_back(talk, None);
        }
        if let Some(cause) = talk.objection(&facts.head) {
            return self.step_aside(cause);
        }
        if self.awaits_review(progress)? {
            return self.step_aside(UNANSWERED);
        }
        if let Some(login) = &talk.approver {
            self.audit(login)?;
        }
        self.queue()
    }

    fn failed(&mut self, round: &Round, talk: &Talk, names: &str) -> Decided {
        let (facts, change) = (self.facts, &round.change);
        // Unlike the tree, the patch stays the same when other files of the target change.
        let patch = change.patch.as_ref().map_or(&change.tree, |patch| &patch.sha256);
        if self.ledger.repeats_failure(&facts.head, patch) && !talk.calls_agent() {
            return self.step_aside(format!(
                "the agent has changed nothing after a red test, and it fails {names}: run the test again, push a \
                 fix, or give advice in a comment that begins with `{COMMAND}`"
            ));
        }
        self.ledger.failed = Some((facts.round.clone(), patch.clone()));
        self.take_back()?;
        let subject = match self.ledger.heads.first() == Some(&facts.head) {
            true => "The pull request".to_owned(),
            false => format!("Merged with the newest commit of {}, the pull request", facts.target),
        };
        let errors = need(facts.known.errors.as_ref(), Query::Errors)?;
        self.give_back(
            talk,
            Some(format!("{subject} fails {names}. Fix the cause, and do not weaken a test.{errors}")),
        )
    }

    pub(super) fn give_back(&mut self, talk: &Talk, cause: Option<String>) -> Decided {
        need(self.facts.known.authors, Query::Discussion(Discussion::Authors))?;
        let ledger = &mut self.ledger;
        ledger.may_keep_head = cause.is_none() && !talk.has_blocking_review() && talk.approver.is_none();
        let (feedback, given) = talk.feedback(cause);
        (ledger.given, ledger.entry, ledger.is_handed_over) = (given, None, false);
        Ok(self.feedback(feedback, self.ledger.is_adopted))
    }

    /// Waits outside both queues.
    pub(super) fn step_aside(&mut self, cause: impl Into<String>) -> Decided {
        self.take_back()?;
        Ok(self.leave(cause))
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
