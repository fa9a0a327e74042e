//! Merges a tested head in the repository's own way. The head contains the tip, so each method gives the tested tree
//! unless the target moves at the last moment. `merged` finds that out. See decision 118.

use orc_domain::WaitsOn;
use orc_internal::git_host::{MergeMethod, MergeResult};

use super::{
    super::{
        facts::{Facts, need},
        step::{Act, Chore, Decided, Ending, Query, Queue},
    },
    Decider, TIP_MOVED,
};

/// GitHub rebases no more.
const COMMITS_MAX: usize = 100;

impl Decider<'_> {
    pub(super) fn merge(&mut self) -> Decided {
        let facts = self.facts;
        let (rules, methods) = (facts.rules()?, self.methods()?);
        facts.after(Chore::AwaitTurn)?;
        let (mut causes, mut doubt) = (Vec::new(), None);
        for (refusal, method) in facts.answers.refusals.iter().zip(&methods) {
            match refusal {
                MergeResult::Pending(cause) => return Ok(self.leave_for(WaitsOn::Reviewer, cause)),
                // A rule that the token cannot read may demand a linear history.
                MergeResult::Refused(cause)
                    if *method == MergeMethod::Merge && rules.allows_merge.is_none() =>
                {
                    doubt = Some(cause)
                }
                MergeResult::Refused(cause) => return Ok(Act::Wait(cause.clone(), WaitsOn::Writer)),
                MergeResult::MethodRefused(cause) => causes.push(cause.as_str()),
                MergeResult::Merged => {}
            }
        }
        let Some(&method) = methods.get(facts.answers.refusals.len()) else {
            return doubt.map_or_else(
                || self.refused(&causes),
                |cause| Ok(Act::Wait(cause.clone(), WaitsOn::Writer)),
            );
        };
        match method {
            MergeMethod::FastForward => {}
            MergeMethod::Merge | MergeMethod::Squash => self.expect_merge(1)?,
            MergeMethod::Rebase => match self.linear_count()? {
                Some(count) => self.expect_merge(count)?,
                None => return self.update(true),
            },
        }
        // GitHub uses this word for any check that is neither green nor required.
        let is_waived = self.proposal.obstacle.as_deref() == Some("unstable")
            && facts.checks(&facts.head)?.has_waiver
            && !self.hides_checks()?;
        Ok(Act::Merge { method, is_waived })
    }

    /// The methods to try, in their order.
    fn methods(&self) -> Decided<Vec<MergeMethod>> {
        let (facts @ Facts { head, tip, .. }, rules) = (self.facts, self.facts.rules()?);
        if let Some(method) = facts.method {
            return Ok(Vec::from_iter((rules.allows(method) != Some(false)).then_some(method)));
        }
        let for_any_head = rules.methods(facts.host, false);
        if for_any_head == rules.methods(facts.host, true) {
            return Ok(for_any_head);
        }
        Ok(rules.methods(facts.host, matches!(facts.parents(head)?, [first, _] if first == tip)))
    }

    pub(super) fn only_rebases(&self) -> Decided<bool> {
        Ok(match self.facts.method {
            Some(method) => method == MergeMethod::Rebase,
            None => self.facts.rules()?.methods(self.facts.host, true) == [MergeMethod::Rebase],
        })
    }

    /// The number of commits from the tip to the head. `None` if one of them is a merge, whose edits a rebase would lose.
    fn linear_count(&self) -> Decided<Option<usize>> {
        let mut at = &self.facts.head;
        for count in 1..=COMMITS_MAX {
            let [parent] = self.facts.parents(at)? else { break };
            if *parent == self.facts.tip {
                return Ok(Some(count));
            }
            at = parent;
        }
        Ok(None)
    }

    /// A fast-forward is also refused if it loses a race.
    fn refused(&self, causes: &[&str]) -> Decided {
        let tip = need(self.facts.known.tip_now.as_ref(), Query::Queue(Queue::TipNow))?;
        if tip.as_ref() != Some(&self.facts.tip) {
            return Ok(Act::Pause(TIP_MOVED.to_owned()));
        }
        let causes =
            if causes.is_empty() { "the host's settings forbid it".to_owned() } else { causes.join("; ") };
        Ok(Act::End(Ending::Refused(format!(
            "#{} cannot be merged ({causes}): allow a `method` on the host",
            self.number()
        ))))
    }

    /// Continues once the ledger has the tip on which the host is to put `count` commits.
    pub(super) fn expect_merge(&mut self, count: usize) -> Decided<()> {
        if self.ledger.merged_onto.is_some() && self.ledger.merged_count == count {
            return Ok(());
        }
        (self.ledger.merged_onto, self.ledger.merged_count) = (Some(self.facts.tip.clone()), count);
        Err(Act::Save("The host is merging this pull request.".to_owned()).into())
    }
}
