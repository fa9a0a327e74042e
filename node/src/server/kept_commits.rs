//! Keeps the commits that checkpoints build on in this node's copies of the repositories. See decision 077.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use orc_domain::{GitOrigin, Repository, RunId, State, WorkspaceKey};
use orc_integrations::git_hosts::RepositoryCopy;
use orc_raft::error::ReadError;
use orc_services::repositories::RepositoryError;
use tokio::time::{Instant, sleep};

use super::repository_copies::{Commits, Keeping, NodeCopies, WAIT_MAX, commits_of, has_agent};

const INTERVAL: Duration = Duration::from_secs(5);
/// A copy that a killed git has left locked is deleted, and then needs its commits again.
const RECHECK_INTERVAL: Duration = Duration::from_secs(60);
const PAUSE_MAX: Duration = Duration::from_hours(1);

struct Keeper {
    copies: Arc<NodeCopies>,
    /// The runs with agents or checkpoints. Those that have ended would otherwise be read from the disk in each round.
    origins: BTreeMap<RunId, Option<GitOrigin>>,
    /// By the id of the repository.
    updates: BTreeMap<u64, Update>,
}

/// The last update of a copy.
#[derive(Default)]
struct Update {
    commits: Commits,
    due_at: Option<Instant>,
    pause: Duration,
}

pub(super) async fn run(copies: Arc<NodeCopies>) {
    let mut keeper = Keeper::new(copies.clone());
    loop {
        sleep(INTERVAL).await;
        copies.close_idle_bundles().await;
        // A job may keep its commit and end between two rounds.
        let grown = std::mem::take(&mut *copies.grown.lock().await);
        for id in grown {
            keeper.updates.entry(id).or_default().due_at = Some(Instant::now());
        }
        if copies.cluster.access().repositories.is_empty() {
            keeper.updates.clear();
        } else if keeper.read_origins().await.is_ok() {
            keeper.update_all().await;
        }
    }
}

/// The commits that jobs need, by the id of the repository.
pub(super) async fn wanted(copies: Arc<NodeCopies>) -> Result<BTreeMap<u64, Commits>, ReadError> {
    let mut keeper = Keeper::new(copies);
    keeper.read_origins().await.map(|()| keeper.wanted())
}

impl Keeper {
    fn new(copies: Arc<NodeCopies>) -> Keeper {
        Keeper { copies, origins: BTreeMap::new(), updates: BTreeMap::new() }
    }

    async fn read_origins(&mut self) -> Result<(), ReadError> {
        let of_jobs = |state: &State| {
            let rows = state.workspaces.iter().filter(|(_, row)| row.job.is_some());
            Vec::from_iter(rows.map(|(key, row)| {
                let name = row.declared_name.as_ref().unwrap_or(&key.name).clone();
                (WorkspaceKey { run: key.run, owner: key.owner, name }, row.checkpoint.is_some())
            }))
        };
        let mut jobs = self.copies.cluster.inspect(of_jobs).await?;
        jobs.retain(|(key, has_checkpoint)| *has_checkpoint || self.expects_checkpoint(key));
        let runs = BTreeSet::from_iter(jobs.iter().map(|(key, _)| key.run));
        self.origins.retain(|id, _| runs.contains(id));
        for id in runs {
            if !self.origins.contains_key(&id)
                && let Some(run) = self.copies.cluster.find_run(id).await?
            {
                self.origins.insert(id, run.origin.repository_file().cloned());
            }
        }
        Ok(())
    }

    fn expects_checkpoint(&self, key: &WorkspaceKey) -> bool {
        let cluster = &self.copies.cluster;
        let run = cluster.run(&key.run).filter(|run| run.ended_at.is_none());
        run.and_then(|run| cluster.definition(&run.definition))
            .is_some_and(|definition| has_agent(&definition, key.owner, &key.name))
    }

    fn wanted(&self) -> BTreeMap<u64, Commits> {
        let mut wanted: BTreeMap<u64, Commits> = BTreeMap::new();
        for git in self.origins.values().flatten() {
            wanted.entry(git.repo_id).or_default().extend(commits_of(git));
        }
        let rows = self.copies.cluster.access();
        wanted.retain(|id, _| rows.repositories.values().any(|row| row.id == *id));
        wanted
    }

    async fn update_all(&mut self) {
        let mut wanted = self.wanted();
        let (rows, mut earlier) = (self.copies.cluster.access(), std::mem::take(&mut self.updates));
        for row in rows.repositories.values() {
            let commits = wanted.remove(&row.id).unwrap_or_default();
            // Jobs may have ended while this node was down.
            let first = || Update { due_at: Some(Instant::now()), ..Update::default() };
            let update = self.update(row, commits, earlier.remove(&row.id).unwrap_or_else(first)).await;
            self.updates.insert(row.id, update);
        }
    }

    async fn update(&self, repository: &Repository, commits: Commits, last: Update) -> Update {
        if commits == last.commits && last.due_at.is_none_or(|at| at > Instant::now()) {
            return last;
        }
        match self.keep_only(repository, &commits).await {
            Ok(Keeping::Done) => {
                let due_at = (!commits.is_empty()).then(|| Instant::now() + RECHECK_INTERVAL);
                return Update { commits, due_at, pause: Duration::ZERO };
            }
            Ok(Keeping::Arriving | Keeping::Failed) => {}
            Err(error) => tracing::warn!(repo = %repository.name, %error, "the kept commits are not updated"),
        }
        let pause = (last.pause * 2).clamp(INTERVAL, PAUSE_MAX);
        Update { commits, due_at: Some(Instant::now() + pause), pause }
    }

    async fn keep_only(
        &self,
        repository: &Repository,
        commits: &Commits,
    ) -> Result<Keeping, RepositoryError> {
        let remote = self.copies.repositories.remote(repository)?;
        let copy = RepositoryCopy::new(&self.copies.hosts, repository.id, &remote);
        let kept = copy.kept().await;
        let outcome = self.copies.keep(repository.id, &remote, commits, WAIT_MAX).await;
        for sha in kept.difference(commits) {
            copy.release(sha).await?;
        }
        Ok(outcome)
    }
}
