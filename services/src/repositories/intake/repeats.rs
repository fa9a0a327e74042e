//! Finds the files that a restored cluster must not run again without an approval, because they pay for an agent, open
//! a pull request or have effects. Other files just run again.

use orc_domain::{
    DeliveryVia, GitOrigin, HostKind, LostWork, PendingDelivery, RefChange, RuleChange, StepKind,
};
use orc_internal::git_host::SentState;

use super::{files::WorkflowFile, turn::Turn};
use crate::repositories::{RepositoryError, reference, restore::or_empty, statuses};

impl Turn<'_> {
    pub(super) async fn may_repeat_work(
        &mut self,
        pending: &PendingDelivery,
        git: &GitOrigin,
        file: &WorkflowFile,
    ) -> Result<bool, RepositoryError> {
        if !is_costly(file) {
            return Ok(false);
        }
        match self.may_be_caught_up(pending, git) {
            Some(answer) => Ok(answer),
            None => self.has_lost_status(git, pending.delivery.via == DeliveryVia::Poll).await,
        }
    }

    /// A file that runs again unasked can trigger a costly workflow.
    pub(super) fn lost_work(
        &self,
        pending: &PendingDelivery,
        git: &GitOrigin,
        file: &WorkflowFile,
    ) -> Option<LostWork> {
        let is_caught_up = self.service.cluster.rules().has(RuleChange::RestoresPauseRepeats)
            && self.may_be_caught_up(pending, git) == Some(true);
        (is_caught_up && !is_costly(file)).then_some(LostWork::CaughtUp)
    }

    /// `None` if only the host's statuses can tell.
    fn may_be_caught_up(&self, pending: &PendingDelivery, git: &GitOrigin) -> Option<bool> {
        // A fork has no grants, and so no costly steps.
        if git.is_fork() || !self.service.may_repeat_lost_run(pending.delivery.received_at) {
            return Some(false);
        }
        let name = pending.delivery.reference.as_deref().unwrap_or_default();
        match &pending.change {
            // A person has asked for this run.
            RefChange::Requested => Some(false),
            RefChange::Due { occurrence, .. } => {
                Some(self.service.precedes_restore(orc_api::Timestamp(occurrence.instant.0)))
            }
            RefChange::Failed(_) | RefChange::FailedOnHost => {
                let branch = reference::of_branch(&self.repository.settings.default_branch);
                Some(self.may_precede_restore(pending, &branch, git))
            }
            _ if self.may_precede_restore(pending, name, git) => Some(true),
            _ => (self.repository.settings.host == HostKind::Git).then_some(false),
        }
    }

    /// A push has no reliable time, and a lost run may have posted no status. So a commit is new only if it has reached
    /// the ref `name` after the leader's first comparison.
    fn may_precede_restore(&self, pending: &PendingDelivery, name: &str, git: &GitOrigin) -> bool {
        if !self.service.precedes_restore(orc_api::Timestamp(self.repository.created_at.0)) {
            return false;
        }
        let Some((listed_at, listing)) = &self.pace.first_listing else { return true };
        let delivery = &pending.delivery;
        let was_there = match listing.shas.get(name) {
            Some(sha) => *sha == git.sha || delivery.sha.as_ref() == Some(sha),
            None => git.pr.is_some() && !listing.has_all_pull_requests && delivery.via == DeliveryVia::Poll,
        };
        was_there || delivery.received_at <= *listed_at
    }

    async fn has_lost_status(&mut self, git: &GitOrigin, is_polled: bool) -> Result<bool, RepositoryError> {
        let place =
            statuses::place(&git.sha, &git.path, git.branch.as_deref().or(git.tag.as_deref()), git.pr);
        let all = or_empty(self.hosts.statuses(&self.remote, &place).await)?;
        self.confirm_address().await?;
        for sent in all {
            let is_lost = match sent.run_id {
                Some(_) => self.service.known_run(&sent).await?.is_none(),
                // A comparison joins pushes. The last one was skipped if an earlier one had done the work.
                None => is_polled && sent.state == SentState::Green,
            };
            if is_lost {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Any called workflow may have an agent.
fn is_costly(file: &WorkflowFile) -> bool {
    file.compiled.as_ref().is_ok_and(|compiled| {
        compiled.definition.is_costly()
            || compiled.definition.all_steps().any(|step| matches!(step.kind, StepKind::Workflow { .. }))
    })
}
