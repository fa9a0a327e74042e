//! Shows the statuses that stand for no run. A mark never replaces the result of a run.

use orc_domain::{CommitStatus, Mark, State, Text};
use orc_internal::{
    commit_status::{Phase, Status},
    git_host::{HostError, Remote, SentStatus, StatusPlace},
};

use super::place_of_run;
use crate::repositories::{Repositories, RepositoryError};

impl Repositories {
    pub(in crate::repositories) async fn mark(
        &self,
        remote: &Remote,
        place: &StatusPlace,
        mark: Mark,
    ) -> Result<(), HostError> {
        let (phase, description) = match mark {
            Mark::Skipped | Mark::SkippedAfterApproval => (Phase::Gated, "Skipped"),
            Mark::AwaitingApproval => (Phase::AwaitingApproval, "Waiting for approval"),
            Mark::MissingFile => (Phase::Failed, "The commit lacks this check: update this branch"),
        };
        let is_kept = |sent: &[SentStatus]| {
            let has_run = sent.iter().any(|status| status.run_id.is_some());
            match mark {
                Mark::Skipped => !sent.is_empty(),
                Mark::SkippedAfterApproval => has_run || is_final(sent),
                // The commit may have been skipped for another target branch.
                Mark::AwaitingApproval | Mark::MissingFile => has_run,
            }
        };
        self.show_unless(remote, place, &Status::without_run(phase, description), is_kept).await
    }

    /// The statuses that are not final yet. The removal of their repository forgets them.
    pub async fn open_places(&self, name: Text) -> Result<Vec<StatusPlace>, RepositoryError> {
        let open = self.cluster.inspect(State::open_statuses).await?;
        let own = open.iter().map(|(_, status)| &**status).filter(|status| status.repo == name);
        let places =
            |status: &CommitStatus| Vec::from_iter(status.runs.iter().map(|run| place_of_run(status, run)));
        Ok(own.flat_map(places).collect())
    }

    /// Ends the open statuses of a removed repository.
    pub async fn cancel_statuses(
        &self,
        repository: &orc_domain::Repository,
        open: &[StatusPlace],
    ) -> Result<(), RepositoryError> {
        if !open.is_empty() {
            let remote = self.confirmed_remote(repository).await?;
            for place in open {
                self.show_unless(
                    &remote,
                    place,
                    &Status::without_run(Phase::Cancelled, "Cancelled"),
                    is_final,
                )
                .await?;
            }
        }
        Ok(())
    }

    async fn show_unless(
        &self,
        remote: &Remote,
        place: &StatusPlace,
        status: &Status,
        is_kept: impl Fn(&[SentStatus]) -> bool,
    ) -> Result<(), HostError> {
        let Some(hosts) = &self.hosts else { return Ok(()) };
        let _lock = self.lock_statuses(remote, place).await;
        if !is_kept(&hosts.statuses(remote, place).await?) {
            hosts.show(remote, place, status, None).await?;
        }
        Ok(())
    }

    /// Keeps a run's status from arriving between the read and the write of a mark.
    pub(super) async fn lock_statuses(&self, remote: &Remote, place: &StatusPlace) -> impl Send + use<> {
        self.status_locks.lock(&format!("{} {}", remote.clone_url, place.sha)).await
    }
}

fn is_final(sent: &[SentStatus]) -> bool {
    sent.first().is_some_and(|newest| newest.is_final)
}
