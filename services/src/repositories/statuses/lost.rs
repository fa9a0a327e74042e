//! Ends the statuses that a restore has left pending. Their runs began after the backup, so only the host knows them.

use std::collections::HashMap;

use orc_domain::{Head, IntakeCommand, Mark, Repository, RunId, State, Text};
use orc_internal::{
    commit_status::{Phase, Status},
    git_host::{GitHosts, HostError, Remote, SentState, SentStatus, StatusPlace},
};
use orc_workflow::definition::repository::{FOLDER, is_workflow_path};
use tokio::time::sleep;

use super::{LATE_MAX, Reporter, marks, place, send::Unsent};
use crate::repositories::{APPROVAL_PATH, intake_command, reference};

/// Each head costs a few requests.
const HEADS_PER_ROUND: usize = 20;
/// A commit with more files has no runs.
const FILES_MAX: usize = 200;

impl Reporter {
    /// Returns once no repository needs the check.
    pub(super) async fn end_lost_statuses(&self) {
        let (cluster, mut checked) = (&self.service.cluster, HashMap::<u64, Text>::new());
        let due = |state: &State| -> Vec<_> {
            let marked = state.intakes.iter().filter(|(_, intake)| intake.may_have_lost_runs);
            marked.filter_map(|(name, _)| state.repositories.share(name)).collect()
        };
        loop {
            // The last requests of the old cluster may still arrive.
            sleep(LATE_MAX).await;
            if cluster.read_barrier().await.is_err() {
                continue;
            }
            let Ok(repositories) = cluster.inspect(due).await else { continue };
            if repositories.is_empty() {
                return;
            }
            for repository in repositories {
                let ended = self.check_heads(&repository, checked.entry(repository.id).or_default()).await;
                if let Err(Unsent::Host(error)) = ended {
                    tracing::warn!(repo = %repository.name, %error, "cannot look for the statuses of lost runs");
                }
            }
        }
    }

    /// Continues after the ref `checked`, and advances it.
    async fn check_heads(&self, repository: &Repository, checked: &mut Text) -> Result<(), Unsent> {
        let (name, after) = (repository.name.clone(), checked.clone());
        let next = move |state: &State| -> Vec<(Text, Head)> {
            let mut heads: Vec<_> = state.heads_of(&name, "refs/").collect();
            heads.retain(|(name, head)| {
                **name > *after && (head.is_handled || !name.starts_with(reference::TAGS))
            });
            heads.sort_by_key(|(name, _)| *name);
            heads.into_iter().take(HEADS_PER_ROUND).map(|(name, head)| (name.into(), head.clone())).collect()
        };
        let heads = self.service.cluster.inspect(next).await?;
        let hosts = &**self.service.hosts().map_err(|_| Unsent::Unready)?;
        let remote = self.service.confirmed_remote(repository).await.map_err(|_| Unsent::Unready)?;
        for (name, head) in &heads {
            if !hosts.may_poll(&remote).await? {
                return Ok(());
            }
            match self.check_head(hosts, &remote, name, &head.sha).await {
                // The host no longer has the commit.
                Ok(()) | Err(Unsent::Host(HostError::NotFound(_) | HostError::Invalid(_))) => {
                    checked.clone_from(name)
                }
                Err(error) => return Err(error),
            }
        }
        if heads.len() < HEADS_PER_ROUND {
            let end = intake_command(repository, IntakeCommand::EndStatusCheck);
            self.proposer.propose(end).await.map_err(|_| Unsent::Unready)?;
        }
        Ok(())
    }

    async fn check_head(
        &self,
        hosts: &dyn GitHosts,
        remote: &Remote,
        name: &str,
        sha: &str,
    ) -> Result<(), Unsent> {
        let pull_request = reference::pull_request_number(name);
        let short_name = name.strip_prefix(reference::BRANCHES).or(name.strip_prefix(reference::TAGS));
        let paths = hosts.files(remote, sha, FOLDER).await?;
        let files = paths.iter().map(String::as_str).filter(|path| is_workflow_path(path)).take(FILES_MAX);
        let files: Vec<&str> = files.chain(pull_request.map(|_| APPROVAL_PATH)).collect();
        for file in files {
            self.check_place(hosts, remote, &place(sha, file, short_name, pull_request)).await?;
        }
        Ok(())
    }

    async fn check_place(
        &self,
        hosts: &dyn GitHosts,
        remote: &Remote,
        place: &StatusPlace,
    ) -> Result<(), Unsent> {
        let _lock = self.service.lock_statuses(remote, place).await;
        let sent = hosts.statuses(remote, place).await?;
        if let Some(newest @ SentStatus { run_id: Some(_), state: SentState::Pending }) = sent.first()
            && self.known_run(newest).await?.is_none()
        {
            hosts.show(remote, place, &self.earlier_result(place, &sent).await?, None).await?;
        }
        Ok(())
    }

    /// The status that the commit would have without the lost runs that never ended.
    async fn earlier_result(&self, place: &StatusPlace, sent: &[SentStatus]) -> Result<Status, Unsent> {
        for status in sent {
            let earlier = match (self.known_run(status).await?, status.state) {
                (Some(run), _) => self.status_of(run).await?,
                (None, SentState::Green) if status.run_id.is_none() => marks::status_of(Mark::Skipped),
                (None, SentState::Green) => Status::without_run(Phase::Completed, "Completed"),
                (None, SentState::Red) => Status::without_run(Phase::Failed, "Failed"),
                (None, SentState::Pending) if status.run_id.is_none() => {
                    marks::status_of(Mark::AwaitingApproval)
                }
                (None, SentState::Pending | SentState::Cancelled) => continue,
            };
            // A pull request may have been skipped for another target.
            if earlier.phase != Phase::Cancelled || place.pull_request.is_some() {
                return Ok(earlier);
            }
        }
        Ok(Status::without_run(Phase::Cancelled, "The run was lost in a restore: start it again"))
    }

    async fn known_run(&self, status: &SentStatus) -> Result<Option<RunId>, Unsent> {
        let Some(id) = status.run_id.as_deref().and_then(|id| id.parse().ok()) else { return Ok(None) };
        Ok(self.service.cluster.find_run(id).await?.map(|run| run.id))
    }
}
