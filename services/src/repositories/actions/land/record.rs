//! Notes the rounds, the pull request and the wait of a landing in the row of its work.

use orc_domain::{RoundCause, RoundNote, StepNote, Text, WorkChange, WorkKey, WorkPull, WorkWait};

use super::{super::Failed, Landing, facts::Request, talk};

/// What an attempt adds to the facts of its round.
#[derive(Default)]
pub(super) struct News<'a> {
    pub(super) wait: Option<WorkWait>,
    pub(super) next: Option<RoundCause>,
    /// The pull request, if this attempt has opened it.
    pub(super) opened: Option<u64>,
    pub(super) merged_as: Option<&'a str>,
}

impl Landing<'_> {
    /// The command for a person's pull request has paid for nothing, and has no row.
    pub(super) async fn record(&self, news: News<'_>) -> Result<(), Failed> {
        let (facts, action) = (&self.facts, self.action);
        let (Request::Round(round), Some(run)) = (&facts.request, facts.top) else { return Ok(()) };
        let change = &round.change;
        let result = if change.files.is_empty() {
            ""
        } else {
            change.patch.as_ref().map_or(&change.tree, |patch| &patch.sha256)
        };
        let is_on_target =
            facts.proposal.as_ref().is_none_or(|proposal| proposal.request.base == facts.target);
        let is_sole = action.is_only_change().await?;
        let pull =
            news.opened.or(facts.proposal.as_ref().map(|proposal| proposal.request.number)).map(|number| {
                WorkPull {
                    number,
                    target: facts.target.as_str().into(),
                    is_sole,
                    has_persons_commit: self.ledger.is_adopted,
                    is_closed: news.merged_as.is_some()
                        || facts.proposal.as_ref().is_some_and(|proposal| !proposal.is_open),
                    merged_as: news.merged_as.filter(|_| is_on_target).map(Text::from),
                }
            });
        let advice = self.item.iter().flat_map(|item| &item.ticket.advice);
        let given = advice.take_while(|advice| self.ledger.seen.contains(&talk::key_of_advice(advice)));
        let note = StepNote {
            run,
            round: RoundNote {
                id: facts.round.as_str().into(),
                branch: facts.branch.as_str().into(),
                result: result.into(),
                next: news.next,
            },
            pull,
            wait: news.wait,
            advised_until: given.last().map_or(0, |advice| advice.id),
        };
        action.report(WorkKey::of(action.git), WorkChange::Step(Box::new(note))).await
    }
}
