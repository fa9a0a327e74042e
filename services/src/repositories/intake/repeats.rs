//! Finds the files that a restored cluster must not run again without an approval, because they pay for an agent or
//! open a pull request. Other files just run again.

use orc_api::repo_actions::{LAND, PULL_REQUEST};
use orc_domain::{
    DeliveryVia, GitOrigin, HostKind, IntakeCommand, PendingDelivery, RefChange, StepKind, Timestamp,
};
use orc_internal::git_host::SentState;

use super::{files::WorkflowFile, turn::Turn};
use crate::repositories::{RepositoryError, restore::or_empty, statuses};

impl Turn<'_> {
    pub(super) async fn may_repeat_work(
        &mut self,
        pending: &PendingDelivery,
        git: &GitOrigin,
        file: &WorkflowFile,
    ) -> Result<bool, RepositoryError> {
        // A fork has no grants, and so no costly steps.
        if git.is_fork()
            || !self.service.may_repeat_lost_run(pending.delivery.received_at)
            || !is_costly(file)
        {
            return Ok(false);
        }
        match &pending.change {
            // A person has asked for this run.
            RefChange::Requested => Ok(false),
            // Neither a schedule nor a plain repository has statuses.
            RefChange::Due { occurrence, .. } => {
                Ok(self.service.precedes_restore(orc_api::Timestamp(occurrence.instant.0)))
            }
            _ if self.repository.settings.host == HostKind::Git => Ok(self.intake.may_have_lost_runs),
            _ => self.has_lost_status(git, pending.delivery.via == DeliveryVia::Poll).await,
        }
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

    /// Once a plain repository has caught up with its host, all further commits are newer than the restore.
    pub(super) async fn end_catch_up(&mut self) -> Result<(), RepositoryError> {
        if !self.intake.may_have_lost_runs || self.repository.settings.host != HostKind::Git {
            return Ok(());
        }
        let is_behind = self.pace.compared_at == Timestamp(0)
            || self.pace.is_in_doubt
            || self.pace.is_cut
            || !self.pace.awaited.is_empty()
            || self.intake.pending.iter().any(|pending| pending.covers_all_files());
        if is_behind { Ok(()) } else { self.send(IntakeCommand::EndStatusCheck).await }
    }
}

/// Any called workflow may have an agent.
fn is_costly(file: &WorkflowFile) -> bool {
    file.compiled.as_ref().is_ok_and(|compiled| {
        ["agent", PULL_REQUEST, LAND].into_iter().any(|action| compiled.definition.has_action(action))
            || compiled.definition.all_steps().any(|step| matches!(step.kind, StepKind::Workflow { .. }))
    })
}
