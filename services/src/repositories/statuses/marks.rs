//! Shows the statuses that stand for no run. A mark never replaces the result of a run.

use orc_domain::{CommitStatus, Mark, RuleChange, State, Text};
use orc_internal::{
    commit_status::{Phase, Status},
    git_host::{HostError, Remote, SentState, SentStatus, StatusPlace},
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
        let waits_for_runs = self.cluster.rules().has(RuleChange::StatusesStandForPushes);
        let is_kept = |sent: &[SentStatus]| is_kept(mark, place, sent, waits_for_runs);
        self.show_unless(remote, place, &status_of(mark), is_kept).await
    }

    /// Sends a mark again if another mark has overwritten it.
    pub(super) async fn replace_late_mark(
        &self,
        remote: &Remote,
        place: &StatusPlace,
        mark: Mark,
    ) -> Result<(), HostError> {
        let own = match mark {
            Mark::Skipped | Mark::SkippedAfterApproval => SentState::Green,
            Mark::AwaitingApproval => SentState::Pending,
            Mark::MissingFile => SentState::Red,
        };
        self.show_unless(remote, place, &status_of(mark), |sent| {
            sent.first().is_some_and(|newest| newest.run_id.is_some() || newest.state == own)
                || is_kept(mark, place, sent, true)
        })
        .await
    }

    /// Shows `status` for the files that still wait for the approval at `approval`.
    pub(super) async fn end_waiting_marks(
        &self,
        remote: &Remote,
        approval: &StatusPlace,
        status: &Status,
    ) -> Result<(), HostError> {
        let Some(hosts) = &self.hosts else { return Ok(()) };
        for file in hosts.pending_files(remote, &approval.sha, approval.pull_request).await? {
            let place = StatusPlace { file, ..approval.clone() };
            self.show_unless(remote, &place, status, |sent| is_final(sent) || !is_unapproved(sent)).await?;
        }
        Ok(())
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

/// Whether the newest status stays. If a skip waits for the runs of its place, a pending run is one that a restore
/// has lost.
fn is_kept(mark: Mark, place: &StatusPlace, sent: &[SentStatus], waits_for_runs: bool) -> bool {
    let Some(SentStatus { run_id, state }) = sent.first() else { return false };
    match (mark, state) {
        (Mark::Skipped, _) if place.pull_request.is_some() && is_unapproved(sent) => true,
        (_, SentState::Cancelled) => false,
        // The commit may have been skipped for another target branch.
        (Mark::AwaitingApproval | Mark::MissingFile, _) => run_id.is_some(),
        (_, SentState::Green | SentState::Red) => true,
        (_, SentState::Pending) if run_id.is_some() => !waits_for_runs,
        (_, SentState::Pending) => mark == Mark::Skipped,
    }
}

pub(super) fn status_of(mark: Mark) -> Status {
    let (phase, description) = match mark {
        Mark::Skipped | Mark::SkippedAfterApproval => (Phase::Gated, "Skipped"),
        Mark::AwaitingApproval => (Phase::AwaitingApproval, "Waiting for approval"),
        Mark::MissingFile => (Phase::Failed, "The commit lacks this check: update this branch"),
    };
    Status::without_run(phase, description)
}

/// Whether the last mark among the statuses is "Skipped", and no run has failed since.
pub(super) fn was_skipped(sent: &[SentStatus]) -> bool {
    let decides = |status: &&SentStatus| status.run_id.is_none() || status.state == SentState::Red;
    sent.iter().find(decides).is_some_and(|status| status.state == SentState::Green)
}

pub(super) fn is_skip(sent: &SentStatus) -> bool {
    sent.run_id.is_none() && sent.state == SentState::Green
}

/// Whether the file of a pull request waits for an approval, or has not received it.
pub(in crate::repositories) fn is_unapproved(sent: &[SentStatus]) -> bool {
    matches!(
        sent.first(),
        Some(SentStatus { run_id: None, state: SentState::Pending | SentState::Cancelled })
    )
}

fn is_final(sent: &[SentStatus]) -> bool {
    sent.first().is_some_and(|newest| newest.state != SentState::Pending)
}

#[cfg(test)]
mod tests {
    use super::{SentState::*, *};

    fn run(state: SentState) -> SentStatus {
        SentStatus { run_id: Some("run".to_owned()), state }
    }

    fn mark(state: SentState) -> SentStatus {
        SentStatus { run_id: None, state }
    }

    #[test]
    fn a_mark_replaces_no_verdict_and_a_skip_ends_no_request() {
        let place = super::super::place("sha", "file", None, Some(1));
        for (new, sent, expected) in [
            (Mark::Skipped, vec![mark(Cancelled)], true),
            (Mark::Skipped, vec![run(Red)], true),
            (Mark::Skipped, vec![run(Cancelled)], false),
            (Mark::Skipped, vec![run(Pending)], false),
            (Mark::Skipped, vec![mark(Pending)], true),
            (Mark::SkippedAfterApproval, vec![mark(Pending)], false),
            (Mark::AwaitingApproval, vec![run(Green)], true),
            (Mark::AwaitingApproval, vec![mark(Green), run(Cancelled)], false),
        ] {
            assert_eq!(is_kept(new, &place, &sent, true), expected, "{new:?} {sent:?}");
        }
        assert!(is_kept(Mark::Skipped, &place, &[run(Pending)], false));
    }

    #[test]
    fn a_cancel_does_not_hide_a_failure_behind_an_earlier_skip() {
        assert!(was_skipped(&[run(Pending), mark(Green)]));
        assert!(!was_skipped(&[run(Pending), run(Red), mark(Green)]));
        assert!(!was_skipped(&[run(Green)]));
    }
}
