//! Sends one status. As in a bridge, its runs are read only now, so a late turn never carries an old state.

use orc_api::Timestamp;
use orc_domain::{Command, CommitStatus, DeliveryCommand, Mark, RunId, State, StatusMark, StatusRun, Trust};
use orc_internal::{
    commit_status::{Phase, Status},
    git_host::{GitHosts, HostError, HostKind, Remote, StatusPlace, Thread},
};
use orc_raft::error::ReadError;
use tokio::time::Instant;
use tracing::warn;

use super::{APPROVAL_PATH, Key, Reporter, Tracked, choice::decisive, marks, place, place_of_run};

pub(super) enum Unsent {
    Host(HostError),
    /// The cluster cannot answer now.
    Unready,
}

impl From<HostError> for Unsent {
    fn from(error: HostError) -> Unsent {
        Unsent::Host(error)
    }
}

impl From<ReadError> for Unsent {
    fn from(_: ReadError) -> Unsent {
        Unsent::Unready
    }
}

impl Reporter {
    pub(super) async fn send(&self, key: &Key, one: &mut Tracked) -> Result<(), Unsent> {
        let (cluster, open) = (&self.service.cluster, one.open.status.clone());
        // A replaced leader must send nothing old.
        cluster.read_barrier().await.map_err(|_| Unsent::Unready)?;
        let repository = cluster.repository(&open.repo).ok_or(Unsent::Unready)?;
        let hosts = &**self.service.hosts().map_err(|_| Unsent::Unready)?;
        let mut remote = self
            .service
            .remote(&repository)
            .map_err(|error| HostError::Unavailable { message: error.to_string(), retry_after: None })?;
        let confirmed = confirm_path(hosts, one, &mut remote, repository.settings.id_on_host).await;
        let sent = match (confirmed, &open.mark) {
            (Ok(()), None) => Ok(self.send_runs(hosts, &remote, one).await?),
            (Ok(()), Some(marked)) => self.send_mark(&remote, one, marked).await,
            (Err(error), _) => Err(error),
        };
        let without_run = Status::without_run(Phase::Deleted, "");
        if sent.or_else(|error| unless_hopeless(error, &open, &without_run).map(|()| true))? {
            let close = DeliveryCommand::CloseStatus { key: key.row.clone(), seq: open.seq };
            let closed = self.proposer.propose(Command::from(close)).await;
            closed.ok().and_then(|outcome| outcome.result.ok()).ok_or(Unsent::Unready)?;
        }
        Ok(())
    }

    /// Returns whether no late request can overwrite the mark.
    async fn send_mark(
        &self,
        remote: &Remote,
        one: &mut Tracked,
        marked: &StatusMark,
    ) -> Result<bool, HostError> {
        let open = &one.open.status;
        let place = place(&open.sha, &open.path, marked.reference.as_deref(), marked.pr);
        let is_sure = one.unsure_until.is_none_or(|until| until <= Instant::now());
        let sent = match (one.is_marked, is_sure) {
            (false, _) => self.service.mark(remote, &place, marked.mark).await,
            (true, true) => self.service.replace_late_mark(remote, &place, marked.mark).await,
            (true, false) => Ok(()),
        };
        sent.inspect_err(|error| one.note_failure(error))?;
        one.is_marked = true;
        Ok(is_sure)
    }

    /// Returns whether the host has the final results.
    async fn send_runs(
        &self,
        hosts: &dyn GitHosts,
        remote: &Remote,
        one: &mut Tracked,
    ) -> Result<bool, Unsent> {
        let (open, mut runs) = (one.open.status.clone(), Vec::new());
        for run in &open.runs {
            runs.push((self.status_of(run.run).await?, run.clone()));
        }
        let is_approved = runs.iter().all(|(status, _)| status.phase == Phase::Completed);
        if one.history.is_none()
            && remote.kind != HostKind::GitLab
            && let Some((status, run)) = runs.last()
        {
            match hosts.statuses(remote, &place_of_run(&open, run)).await {
                Ok(history) => one.history = Some(history),
                Err(error) => unless_hopeless(error, &open, status)?,
            }
        }
        let stays_red =
            self.add_earlier(&open, one.history.as_deref().unwrap_or_default(), &mut runs).await?;
        let is_void = remote.kind != HostKind::GitLab && self.drop_removed(&open, &mut runs).await?;
        for (status, run) in &mut runs {
            self.keep_lost_success(remote, &place_of_run(&open, run), run.run, status).await?;
        }
        let ranks: Vec<_> = runs.iter().map(|(status, run)| (run.trust, status.phase)).collect();
        if one.unsure_until.take_if(|until| *until <= Instant::now()).is_some() {
            one.shown.clear();
        }
        let mut result = Ok(());
        for (index, (status, run)) in runs.into_iter().enumerate() {
            let is_due = if remote.kind == HostKind::GitLab {
                !run.is_reported
            } else {
                Some(index) == decisive(&ranks)
            };
            if is_due && !stays_red {
                // A cancelled run says nothing about a commit that another branch has skipped. A pull request may
                // have been skipped for another target.
                let history = one.history.as_deref().filter(|_| !open.is_of_pull_request).unwrap_or_default();
                let is_skipped = (status.phase == Phase::Cancelled && marks::was_skipped(history))
                    || (is_void && history.iter().any(marks::is_skip));
                let status = if is_skipped { marks::status_of(Mark::Skipped) } else { status };
                if one.has_reported(&status) {
                    continue;
                }
                result = result.and(self.show(hosts, remote, one, place_of_run(&open, &run), &status).await);
                result = result.and(comment_on_fork(hosts, remote, &open, &run, &status).await);
            }
        }
        result?;
        let has_ended = ranks.iter().all(|(_, phase)| phase.is_final())
            && (&*open.path != APPROVAL_PATH || is_approved || self.end_unapproved(remote, one).await?);
        Ok(has_ended && one.unsure_until.is_none())
    }

    /// Ends the statuses of a fork's files. Returns false while the host has yet to receive one of them.
    async fn end_unapproved(&self, remote: &Remote, one: &mut Tracked) -> Result<bool, Unsent> {
        let approval = &one.open.status.clone();
        let all = self.service.cluster.inspect(State::open_statuses).await?;
        let is_early = all.iter().any(|(_, other)| {
            (&other.repo, &other.sha) == (&approval.repo, &approval.sha)
                && other.mark.as_ref().is_some_and(|marked| marked.mark == Mark::AwaitingApproval)
        });
        if is_early {
            return Ok(false);
        }
        let status = Status::without_run(Phase::Cancelled, "Not approved");
        for run in &approval.runs {
            let ended = self.service.end_waiting_marks(remote, &place_of_run(approval, run), &status).await;
            ended
                .inspect_err(|error| one.note_failure(error))
                .or_else(|error| unless_hopeless(error, approval, &status))?;
        }
        Ok(true)
    }

    pub(super) async fn status_of(&self, id: RunId) -> Result<Status, Unsent> {
        let report = match self.service.cluster.find_run(id).await? {
            Some(run) => Some((self.render)(run).await.ok_or(Unsent::Unready)?),
            None => None,
        };
        Ok(Status::new(id.to_string(), report))
    }

    async fn show(
        &self,
        hosts: &dyn GitHosts,
        remote: &Remote,
        one: &mut Tracked,
        place: StatusPlace,
        status: &Status,
    ) -> Result<(), HostError> {
        let key = (remote.kind == HostKind::GitLab).then(|| place.clone());
        let _lock = self.service.lock_statuses(remote, &place).await;
        match hosts.show(remote, &place, status, one.shown.remove(&key)).await {
            Ok(shown) => {
                one.shown.insert(key, shown);
                Ok(())
            }
            Err(error) => {
                one.note_failure(&error);
                unless_hopeless(error, &one.open.status, status)
            }
        }
    }
}

/// After a rename, the stored path may belong to another repository.
async fn confirm_path(
    hosts: &dyn GitHosts,
    one: &mut Tracked,
    remote: &mut Remote,
    id_on_host: Option<u64>,
) -> Result<(), HostError> {
    if one.path.is_none() && id_on_host.is_some() {
        // Only a deleted repository is a reason to give up on a run that may still be active.
        let found = hosts.identify(remote, id_on_host).await.map_err(|error| match error {
            HostError::NotFound(_) | HostError::Unavailable { .. } => error,
            other => HostError::Unavailable { message: other.to_string(), retry_after: None },
        })?;
        one.path = Some(found.path);
    }
    if let Some(path) = &one.path {
        remote.path.clone_from(path);
    }
    Ok(())
}

fn unless_hopeless(failure: HostError, open: &CommitStatus, status: &Status) -> Result<(), HostError> {
    let (repository, sha, run) = (&*open.repo, &*open.sha, &status.run_id);
    if status.is_hopeless(&failure, Timestamp(open.changed_at.0)) {
        warn!(repository, sha, run, %failure, "giving up on a status");
        return Ok(());
    }
    warn!(repository, sha, run, %failure, "cannot send a status, trying again later");
    Err(failure)
}

/// GitLab does not count the status of a fork's commit for its merge request, so a failure also gets a comment.
async fn comment_on_fork(
    hosts: &dyn GitHosts,
    remote: &Remote,
    open: &CommitStatus,
    run: &StatusRun,
    status: &Status,
) -> Result<(), HostError> {
    let is_due = remote.kind == HostKind::GitLab
        && run.trust == Trust::Fork
        && matches!(status.phase, Phase::Failed | Phase::TimedOut);
    let Some(thread) = run.pr.filter(|_| is_due).map(Thread::PullRequest) else { return Ok(()) };
    let commented = async {
        if hosts.comments(remote, thread, &status.run_id).await?.is_empty() {
            let (sha, link) = (&open.sha, status.url().unwrap_or(&status.run_id));
            hosts.add_comment(remote, thread, &format!("A check of commit {sha} has failed: {link}")).await?;
        }
        Ok(())
    };
    commented.await.or_else(|error| {
        if matches!(error, HostError::Unavailable { .. }) {
            return Err(error);
        }
        warn!(repository = remote.path, %error, "cannot comment on a fork's failure");
        Ok(())
    })
}
