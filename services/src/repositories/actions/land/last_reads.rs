//! Reads the conditions of a merge again, because many calls and a wait for other landings may have passed since the
//! facts were read. A difference ends the attempt, and the next one decides anew.

use std::time::Duration;

use orc_api::repo_actions::LAND;
use orc_domain::{State, TaskId, Token};
use orc_internal::git_host::{HostError, ReviewVerdict, SentState};
use tokio::time::sleep;

use super::{
    super::{Failed, readiness::in_force},
    Landing,
    decide::TIP_MOVED,
    facts::Facts,
    record::News,
    unreadable,
};

const TURN_PAUSE: Duration = Duration::from_millis(100);
const TURN_PAUSES_MAX: usize = 100;

impl Landing<'_> {
    pub(super) async fn check_before_merge(&self) -> Result<(), Failed> {
        self.check_news().await?;
        let (tip, verdicts, head) =
            tokio::join!(self.check_tip(), self.check_verdicts(), self.action.read_head(self.proposal()));
        tip.and(verdicts)?;
        if head?.as_ref() != Some(&self.facts.head) {
            return Err(self.action.paused("the branch has just moved"));
        }
        self.action.check_wanted()
    }

    pub(super) async fn check_before_hand_over(&self, is_train: bool) -> Result<(), Failed> {
        self.check_news().await?;
        if is_train {
            self.check_tip().await?;
        }
        self.check_verdicts().await?;
        self.action.check_wanted()
    }

    pub(super) async fn check_ticket(&self) -> Result<(), Failed> {
        let pull = self.facts.proposal.as_ref().map(|proposal| proposal.request.number);
        // The leader finds the row by its pull request, which an attempt may have opened without a note.
        if self
            .item
            .as_ref()
            .zip(pull)
            .is_some_and(|(item, pull)| item.pulls.iter().all(|known| known.number != pull))
        {
            self.record(News::default()).await?;
        }
        self.action.check_ticket(self.item.as_ref(), pull).await
    }

    async fn check_news(&self) -> Result<(), Failed> {
        let (action, number, Facts { head, target, .. }) = (self.action, self.number(), &self.facts);
        let changed = |part: &str| action.paused(&format!("the {part} of #{number} has just changed"));
        let proposal = action.hosts.proposal(&action.remote, number).await?;
        let is_same = proposal.request.base == *target && proposal.request.sha == *head;
        self.check_ticket().await?;
        if !proposal.is_open || !is_same || action.closed_issue().await?.is_some() {
            return Err(changed("state"));
        }
        if !self.facts.is_commanded() {
            let talk = self.read_talk(&self.ledger).await?.map_err(|cause| action.paused(&cause))?;
            if talk.calls_agent() || talk.objection(head).is_some() {
                return Err(changed("discussion"));
            }
        }
        let statuses = self.read_checks(head).await?.statuses;
        let is_green = statuses.iter().all(|status| status.state == SentState::Green);
        if is_green { Ok(()) } else { Err(changed("status")) }
    }

    async fn check_tip(&self) -> Result<(), Failed> {
        let tip = self.action.head_of(&self.facts.target).await?;
        if tip.as_ref() == Some(&self.facts.tip) { Ok(()) } else { Err(self.action.paused(TIP_MOVED)) }
    }

    /// No host compares the reviews in its merge call, so no other read may begin between this one and that call.
    async fn check_verdicts(&self) -> Result<(), Failed> {
        let reviews = match self.action.hosts.reviews(&self.action.remote, self.number()).await {
            Err(HostError::Invalid(cause)) => return Err(self.action.paused(&cause)),
            reviews => reviews?,
        };
        let known = self.facts.known.reviews.as_deref().unwrap_or_default();
        let is_same = |verdict| in_force(&reviews, verdict) == in_force(known, verdict);
        if is_same(ReviewVerdict::ChangesRequested) && is_same(ReviewVerdict::Approved) {
            return Ok(());
        }
        Err(self.action.paused(&format!("the reviews of #{} have just changed", self.number())))
    }

    /// A host that makes the commit may not compare the tip, so two landings must not merge at once. Each waits for
    /// the attempts with a lower fencing token. It then reads the tip again.
    pub(super) async fn await_turn(&self) -> Result<(), Failed> {
        let (cluster, repo_id) = (self.action.cluster, self.action.git.repo_id);
        let own = self.action.task.assignment.as_ref().map(|assignment| assignment.token).unwrap_or_default();
        let found = cluster.inspect(move |state: &State| earlier_attempts(state, repo_id, own)).await;
        let mut earlier = found.map_err(unreadable)?;
        for _ in 0..TURN_PAUSES_MAX {
            earlier.retain(|(id, token)| cluster.task(id).is_some_and(|task| task.is_current(*token)));
            if earlier.is_empty() {
                return Ok(());
            }
            sleep(TURN_PAUSE).await;
        }
        Err(self.action.paused("another landing of the repository is busy"))
    }
}

fn earlier_attempts(state: &State, repo_id: u64, own: Token) -> Vec<(TaskId, Token)> {
    let attempt = |id: &TaskId| {
        let task = state.tasks.get(id).filter(|task| &*task.action == LAND)?;
        let git = state.runs.get(&id.step()?.0)?.origin.repository_file()?;
        let token = task.assignment.as_ref()?.token;
        (git.repo_id == repo_id && token < own).then_some((*id, token))
    };
    state.running().values().flatten().filter_map(attempt).collect()
}
