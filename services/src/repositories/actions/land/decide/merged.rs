//! Recognizes a merge, and finds out whether it is the approved and tested one.

use super::{
    super::{
        super::readiness::describe_request,
        facts::{Facts, need},
        ledger::Ledger,
        step::{Act, Aftermath, Chore, Decided, Ending, Query},
    },
    Decider,
};
use crate::repositories::is_of_agent;

impl Decider<'_> {
    /// The commit of the target that has merged the pull request.
    pub(super) fn merged_as(&self) -> Decided<Option<String>> {
        let facts @ Facts { head, tip, .. } = self.facts;
        if let Some(commit) = facts.answers.merged_as.as_ref().or(self.proposal.merged_as.as_ref()) {
            return Ok(Some(commit.clone()));
        }
        // After a push to the target, the host needs a moment to mark the pull request. It never does if the branch
        // has moved meanwhile.
        let Ledger { heads, is_audited, .. } = &self.ledger;
        let known = if heads.contains(head) { Some(head) } else { heads.first().filter(|_| *is_audited) };
        if let Some(known) = known
            && facts.contains(tip, known)?
        {
            for head in heads.iter().rev() {
                if facts.contains(tip, head)? {
                    return Ok(Some(head.clone()));
                }
            }
        }
        Ok(None)
    }

    pub(super) fn merged(&self, commit: String) -> Decided {
        let request = &self.proposal.request;
        // Any other head may be a push that the merge lacks.
        if is_of_agent(request) && self.ledger.heads.contains(&request.sha) {
            self.facts.after(Chore::RemoveBranch)?;
        }
        Ok(Act::End(match self.flaw(&commit)? {
            None => Ending::Merged(commit),
            Some(flaw) => {
                let message = format!("#{} is merged, but {flaw} or revert {commit:.12}", request.number);
                Ending::Unapproved { commit, message }
            }
        }))
    }

    /// Whether only the commits of this merge lie between `tested` and `commit`.
    fn follows(&self, commit: &str, tested: &str) -> Decided<bool> {
        let mut at = commit;
        for _ in 0..self.ledger.merged_count.max(1) {
            let Some(parent) = self.facts.parents(at)?.first() else { break };
            if parent == tested {
                return Ok(true);
            }
            at = parent;
        }
        Ok(false)
    }

    /// Describes a push or an objection that has arrived after the node's last read, and what to do about it.
    fn flaw(&self, commit: &str) -> Decided<Option<String>> {
        let (facts @ Facts { known, target, .. }, ledger, ask) = (self.facts, &self.ledger, Query::Aftermath);
        let is_own = ledger.heads.iter().any(|head| head == commit);
        if let Some(tested) = ledger.merged_onto.as_ref().filter(|_| !is_own)
            && !self.follows(commit, tested)?
        {
            return Ok(Some(format!(
                "{target} had moved from {tested:.12}, so the result is not the tested one: test"
            )));
        }
        // Without an approval, only a person can have merged it.
        if !ledger.is_audited {
            return Ok(None);
        }
        if is_own && let Some(push) = need(known.late_push.clone(), ask(Aftermath::Push(commit.to_owned())))?
        {
            return Ok(Some(push));
        }
        if let Some(veto) = need(known.late_veto.clone(), ask(Aftermath::Veto))? {
            return Ok(Some(veto));
        }
        // If a later round has begun, a person has merged over the feedback that started it.
        let is_same_round = ledger.round == facts.round;
        if !facts.is_commanded()
            && let Ok(talk) = facts.talk()?
            && let Some(login) = talk.caller(if is_same_round { &[] } else { &ledger.given })
        {
            return Ok(Some(describe_request(login)));
        }
        if is_same_round { need(known.late_failure.clone(), ask(Aftermath::Failure)) } else { Ok(None) }
    }
}
