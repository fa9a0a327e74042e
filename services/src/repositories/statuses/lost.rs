//! Ends the statuses, comments and landings that a restore has left pending. Their runs began after the backup, so only
//! the host knows them.

use std::collections::HashMap;

use orc_api::repo_actions::LAND;
use orc_domain::{Head, HostKind, IntakeCommand, Mark, Repository, RunId, State, Text, Timestamp};
use orc_internal::{
    commit_status::{Phase, Status},
    git_host::{GitHosts, HostError, Remote, SentState, SentStatus, StatusPlace, Thread},
};
use tokio::time::sleep;

use super::{LATE_MAX, Reporter, comments, marks, place, send::Unsent};
use crate::{
    notifications::news::NO_VERDICT,
    repositories::{RepositoryError, intake_command, place::Place, reference, restore::or_empty},
};

/// The limit for one repository. A head without a pending status costs one request.
const HEADS_PER_ROUND: usize = 20;
/// The limit for all repositories together, since they may share a token. It is a quarter of GitHub's quota.
const OLD_TAGS_PER_ROUND: usize = 10;
const THREADS_PER_ROUND: usize = 10;
/// Covers the host's clock, and the minute in which GitLab does not date an issue again.
const SKEW_MS: u64 = 180_000;

/// The place of a head in the order of the check.
#[derive(Clone, Default)]
struct Position {
    /// Such a tag precedes the connection. It has a status only if a person has started it.
    is_old_tag: bool,
    reference: Text,
}

#[derive(Default)]
struct Progress {
    /// The last checked head.
    last: Position,
    old_tag_count: usize,
    /// The repository's path on the host in the last round.
    path: Option<String>,
    /// The unchecked issues and pull requests, once they are listed.
    threads: Option<Vec<Thread>>,
}

impl Reporter {
    /// Returns once no repository needs the check.
    pub(super) async fn end_lost_statuses(&self) {
        let (cluster, mut checked) = (&self.service.cluster, HashMap::<u64, Progress>::new());
        let due = |state: &State| -> Vec<_> {
            let marked = state.intakes.iter().filter(|(_, intake)| intake.may_have_lost_runs);
            let rows = marked.filter_map(|(name, _)| state.repositories.share(name));
            rows.filter(|row| row.settings.host != HostKind::Git).collect()
        };
        loop {
            // The last requests of the old cluster may still arrive.
            sleep(LATE_MAX).await;
            if cluster.read_barrier().await.is_err() {
                continue;
            }
            let Ok(mut repositories) = cluster.inspect(due).await else { continue };
            if repositories.is_empty() {
                return;
            }
            // A repository with many old tags does not hold up those of the others.
            repositories.sort_by_key(|row| checked.get(&row.id).map_or(0, |progress| progress.old_tag_count));
            let mut old_tags_left = OLD_TAGS_PER_ROUND;
            for repository in repositories {
                let progress = checked.entry(repository.id).or_default();
                let ended = self.check_heads(&repository, progress, &mut old_tags_left).await;
                if let Err(Unsent::Host(error)) = ended {
                    tracing::warn!(repo = %repository.name, %error, "cannot look for the statuses of lost runs");
                }
            }
        }
    }

    async fn check_heads(
        &self,
        repository: &Repository,
        progress: &mut Progress,
        old_tags_left: &mut usize,
    ) -> Result<(), Unsent> {
        let (name, last) = (repository.name.clone(), progress.last.clone());
        let next = move |state: &State| next_heads(state.heads_of(&name, "refs/"), &last);
        let heads = self.service.cluster.inspect(next).await?;
        if *old_tags_left == 0 && heads.first().is_some_and(|(position, _)| position.is_old_tag) {
            return Ok(());
        }
        let hosts = &**self.service.hosts().map_err(|_| Unsent::Unready)?;
        let remote = self.service.confirmed_remote(repository).await.map_err(|_| Unsent::Unready)?;
        // After a rename, the last answers may have come from another repository.
        if progress.path.replace(remote.path.clone()).is_some_and(|earlier| earlier != remote.path) {
            (progress.last, progress.threads) = (Position::default(), None);
            return Ok(());
        }
        let are_threads_checked = !repository.settings.grants.names_action(LAND)
            || self.check_threads(hosts, &remote, repository.id, progress).await?;
        if heads.is_empty() && are_threads_checked {
            self.service.note_restore(&self.proposer).await.map_err(|_| Unsent::Unready)?;
            let end = intake_command(repository, IntakeCommand::EndStatusCheck);
            self.proposer.propose(end).await.map_err(|_| Unsent::Unready)?;
        }
        for (position, sha) in heads {
            if position.is_old_tag && *old_tags_left == 0 || !hosts.may_poll(&remote).await? {
                break;
            }
            match self.check_head(hosts, &remote, &position.reference, &sha).await {
                // The host no longer has the commit.
                Ok(()) | Err(Unsent::Host(HostError::NotFound(_) | HostError::Invalid(_))) => {}
                Err(error) => return Err(error),
            }
            if position.is_old_tag {
                *old_tags_left -= 1;
                progress.old_tag_count += 1;
            }
            progress.last = position;
        }
        Ok(())
    }

    /// Returns whether all open pull requests are checked, and all issues that have changed since the backup.
    async fn check_threads(
        &self,
        hosts: &dyn GitHosts,
        remote: &Remote,
        repo_id: u64,
        progress: &mut Progress,
    ) -> Result<bool, Unsent> {
        if !hosts.may_poll(remote).await? {
            return Ok(false);
        }
        if progress.threads.is_none() {
            let since = orc_api::Timestamp(self.backup_time().await?.0.saturating_sub(SKEW_MS));
            let changed = or_empty(hosts.changed_issues(remote, since).await)?;
            let open = or_empty(hosts.pull_requests(remote).await)?;
            let pulls = open.iter().map(|pull| Thread::PullRequest(pull.number));
            progress.threads =
                Some(pulls.chain(changed.iter().map(|issue| Thread::Issue(issue.number))).collect());
        }
        let threads = progress.threads.get_or_insert_default();
        for _ in 0..THREADS_PER_ROUND.min(threads.len()) {
            let Some(thread) = threads.last().copied() else { break };
            let is_checked = match thread {
                Thread::Issue(_) => self.end_comments(hosts, remote, thread).await.map(|()| true)?,
                Thread::PullRequest(number) => match self.service.mark_lost(repo_id, remote, number).await {
                    Err(RepositoryError::Host(error)) => or_empty::<()>(Err(error)).map(|()| true)?,
                    marked => marked.map_err(unsent)?,
                },
            };
            if is_checked {
                threads.pop();
            } else {
                threads.rotate_right(1);
            }
        }
        Ok(threads.is_empty())
    }

    async fn end_comments(
        &self,
        hosts: &dyn GitHosts,
        remote: &Remote,
        thread: Thread,
    ) -> Result<(), Unsent> {
        for comment in or_empty(hosts.comments(remote, thread, comments::MARKER_START).await)? {
            if let Some(run) = comments::unfinished_run(&comment.body)
                && self.service.cluster.find_run(run).await?.is_none()
                && or_empty(Place { hosts, remote, thread }.is_insider(&comment.author).await)?
            {
                let text = comments::text_of_lost(run);
                or_empty(hosts.edit_comment(remote, thread, comment.id, &text).await)?;
            }
        }
        Ok(())
    }

    /// The audit's record of a restore has the time of the backup.
    async fn backup_time(&self) -> Result<Timestamp, Unsent> {
        Ok(self.service.cluster.last_restore(0).await?.map_or(Timestamp(0), |record| record.at))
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
        for file in hosts.pending_files(remote, sha, pull_request).await? {
            self.check_place(hosts, remote, &place(sha, &file, short_name, pull_request)).await?;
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
            && self.service.known_run(newest).await?.is_none()
        {
            let target = match place.pull_request {
                Some(number) => hosts.pull_request(remote, number).await?.map(|pull| pull.base),
                None => None,
            };
            hosts
                .show(remote, place, &self.earlier_result(place, &sent, target.as_deref()).await?, None)
                .await?;
        }
        Ok(())
    }

    /// The status that the commit would have without the lost runs that never ended. A pull request is green only
    /// if a known run has tested it for its `target`.
    async fn earlier_result(
        &self,
        place: &StatusPlace,
        sent: &[SentStatus],
        target: Option<&str>,
    ) -> Result<Status, Unsent> {
        for status in sent {
            let run = self.service.known_run(status).await?;
            let may_be_green = run.is_some() || status.state == SentState::Green;
            if target.is_some() && may_be_green && self.target_of(run).await?.as_deref() != target {
                break;
            }
            let earlier = match (run, status.state) {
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

    async fn target_of(&self, run: Option<RunId>) -> Result<Option<Text>, Unsent> {
        let Some(id) = run else { return Ok(None) };
        Ok(self
            .service
            .cluster
            .find_run(id)
            .await?
            .and_then(|run| run.origin.repository_file()?.base.clone()))
    }

    /// A commit that has passed before a restore stays green if the repetition of its work is rejected.
    /// A pull request does not, because no status names the target for which it has passed.
    pub(super) async fn keep_lost_success(
        &self,
        remote: &Remote,
        place: &StatusPlace,
        run: RunId,
        status: &mut Status,
    ) -> Result<(), Unsent> {
        let Some(report) = &status.report else { return Ok(()) };
        let inner = report.failed_step.as_ref().and_then(|step| step.code.as_deref());
        let code = report.run.error.as_ref().map(|error| inner.unwrap_or(&error.code));
        if place.pull_request.is_some()
            || code.is_none_or(|code| !NO_VERDICT.contains(&code))
            || !self.service.may_repeat_lost_run(Timestamp(report.run.created_at.0))
        {
            return Ok(());
        }
        if self.has_passed_before(remote, place, run).await.map_err(unsent)? {
            (status.phase, status.description) = (Phase::Completed, "Completed before a restore".to_owned());
        }
        Ok(())
    }

    async fn has_passed_before(
        &self,
        remote: &Remote,
        place: &StatusPlace,
        id: RunId,
    ) -> Result<bool, RepositoryError> {
        let is_held = self.service.cluster.find_run(id).await?.is_some_and(|run| {
            run.origin.repository_file().is_some_and(|git| git.may_repeat_work && git.needs_approval)
        });
        if is_held {
            // The last status may also be "Skipped", which names no run.
            let (all, own) = (or_empty(self.service.hosts()?.statuses(remote, place).await)?, id.to_string());
            let last = all.iter().find(|sent| sent.run_id.as_ref() != Some(&own));
            if let Some(last) = last
                && self.service.known_run(last).await?.is_none()
            {
                return Ok(last.state == SentState::Green);
            }
        }
        Ok(self.service.lost_result(remote, place, Some(id)).await? == Some(SentState::Green))
    }
}

fn unsent(error: RepositoryError) -> Unsent {
    match error {
        RepositoryError::Host(error) => Unsent::Host(error),
        _ => Unsent::Unready,
    }
}

/// The heads of one round, with their commits.
fn next_heads<'s>(
    heads: impl Iterator<Item = (&'s str, &'s Head)>,
    last: &Position,
) -> Vec<(Position, Text)> {
    let mut rest: Vec<(bool, &str, &Text)> = heads
        .map(|(name, head)| (!head.is_handled && name.starts_with(reference::TAGS), name, &head.sha))
        .collect();
    rest.retain(|&(is_old_tag, name, _)| (is_old_tag, name) > (last.is_old_tag, &*last.reference));
    rest.sort_unstable();
    rest.into_iter()
        .take(HEADS_PER_ROUND)
        .map(|(is_old_tag, name, sha)| (Position { is_old_tag, reference: name.into() }, sha.clone()))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tags_that_precede_the_connection_are_checked_last() {
        let old_tags: Vec<String> = (10..50).map(|number| format!("refs/tags/v{number}")).collect();
        let (unhandled, handled) = (Head::default(), Head { is_handled: true, ..Head::default() });
        let mut heads =
            vec![("refs/heads/old", &unhandled), ("refs/pull/7/head", &handled), ("refs/tags/v50", &handled)];
        heads.extend(old_tags.iter().map(|name| (name.as_str(), &unhandled)));
        let (mut last, mut checked) = (Position::default(), Vec::new());
        for length in [HEADS_PER_ROUND, HEADS_PER_ROUND, 3, 0] {
            let round = next_heads(heads.iter().rev().copied(), &last);
            assert_eq!(round.len(), length);
            for (position, _) in round {
                checked.push(position.reference.to_string());
                last = position;
            }
        }
        assert_eq!(checked, Vec::from_iter(heads.iter().map(|(name, _)| *name)));
    }
}
