//! Lands a person's pull request. A writer's command is the approval of the run's commit. With no agent to repair it,
//! an obstacle ends the landing with a comment.

use orc_domain::WaitsOn;
use orc_internal::{commit_order::CommitOrder, git_host::SentState};

use super::{
    super::{
        super::readiness::names_in,
        commands::NOT_MERGED,
        facts::{Command, Facts, need},
        step::{Act, Chore, Decided, Discussion, Ending, Query, order},
    },
    Decider, NEW_COMMIT, Phase,
    review::UNANSWERED,
};

const PUSHED: &str = "its branch has changed since the command. Read the new commits";

impl Decider<'_> {
    pub(super) fn phase_of_command(&mut self, command: &Command) -> Decided<Phase> {
        let (Facts { round, head, target, .. }, base) = (self.facts, &self.proposal.request.base);
        let ledger = &mut self.ledger;
        if ledger.round != *round {
            ledger.round.clone_from(round);
            (ledger.entry, ledger.is_audited, ledger.is_handed_over) = (None, false, false);
        }
        self.doubt_hand_over()?;
        // A merged pull request keeps the name that its target had.
        if command.base.as_ref() == Some(base)
            && let Some(commit) = &self.proposal.merged_as
        {
            return Ok(Phase::Merged(commit.clone()));
        }
        if base != target {
            return Err(self.stop(&format!("the queue takes only pull requests for {target}"))?.into());
        }
        if command.base.as_ref() != Some(target) {
            return Err(self.stop("its target has changed since the command")?.into());
        }
        if let Some(commit) = self.merged_as()? {
            return Ok(Phase::Merged(commit));
        }
        if !self.proposal.is_open {
            return Ok(Phase::Closed);
        }
        let mut approved = self.ledger.heads.iter().skip_while(|sha| **sha != command.commit);
        Ok(self.phase_of_head(approved.any(|sha| sha == head)))
    }

    pub(super) fn obey(&mut self, Command { author, .. }: &Command) -> Decided {
        let facts @ Facts { known, head, target, .. } = self.facts;
        let ask = Query::Discussion;
        if !self.ledger.is_audited && need(known.is_command_edited, ask(Discussion::CommandEdited))? {
            return self.stop("the comment with the command is edited");
        }
        if !need(known.may_commander_write, ask(Discussion::CommanderWrites))? {
            return self.stop(&format!("{author} has no write access"));
        }
        let progress = self.progress()?;
        if let Some(login) = need(known.objector.as_ref(), ask(Discussion::Objector))? {
            return self
                .stop(&format!("{login} has requested changes. Get their approval, or dismiss the review"));
        }
        if let Some(names) = names_in(facts.statuses(head)?, &[SentState::Red]) {
            let is_merge = self.ledger.heads.first() != Some(head);
            let subject = if is_merge { format!("its merge with {target}") } else { "it".to_owned() };
            return self.stop(&format!("{subject} fails {names}. Fix the cause"));
        }
        if self.awaits_review(progress)? {
            return self.step_aside(WaitsOn::Machines, UNANSWERED);
        }
        if let Some(cause) = need(known.block.as_ref(), ask(Discussion::Block))? {
            return self.stop(cause);
        }
        self.ledger.merged_onto.take_if(|tip| *tip != facts.tip);
        self.audit(author)?;
        self.queue()
    }

    /// The head is not in the ledger. It keeps the command only if it is the merge that the host was asked to make in a
    /// fork. A worker compares it with its own merge, because the fork's owner could push any commit at that moment.
    pub(super) fn examine_push(&mut self) -> Decided {
        let facts @ Facts { head, report, .. } = self.facts;
        let (Some((tip, _)), Some(old)) = (self.ledger.update.take(), self.ledger.heads.last().cloned())
        else {
            return self.stop(PUSHED);
        };
        let Some(follows) = facts.may_contain(head, &old)? else {
            return Ok(Act::Pause("the host lacks the fork's commit so far".to_owned()));
        };
        let parents = vec![old, tip.clone()];
        let has_conflict = report.parents == parents && report.commit.is_none();
        if !follows || has_conflict {
            return self.stop(PUSHED);
        }
        if facts.built(&parents) != Some(head) {
            let existing = Some(head.clone());
            return Ok(order(CommitOrder { parents, is_merge: true, existing, ..CommitOrder::default() }));
        }
        self.ledger.heads.push(head.clone());
        self.ledger.base = tip;
        Ok(Act::wait(NEW_COMMIT))
    }

    /// Ends the landing without a merge. `cause` follows "because".
    pub(super) fn stop(&mut self, cause: &str) -> Decided {
        self.take_back()?;
        let text = format!("{NOT_MERGED} {cause}. A new command queues it again.");
        self.facts.after(Chore::Reply(text.clone()))?;
        Ok(Act::End(Ending::Dropped(text)))
    }
}
