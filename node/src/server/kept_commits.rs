//! Keeps the commits that checkpoints build on in this node's copies of the repositories. See decision 077.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use orc_domain::{GitOrigin, Repository, RunId, State, Text};
use orc_integrations::git_hosts::Hosts;
use orc_raft::error::ReadError;
use orc_services::{
    replica::Cluster,
    repositories::{Repositories, RepositoryError},
};
use tokio::time::{Instant, sleep, timeout};

const INTERVAL: Duration = Duration::from_secs(5);
/// A longer fetch continues in the background, so that other repositories get their turn.
const TURN_MAX: Duration = Duration::from_secs(20);
const PAUSE_MAX: Duration = Duration::from_hours(1);

type Commits = BTreeSet<String>;

struct Keeper {
    hosts: Arc<Hosts>,
    cluster: Cluster,
    repositories: Arc<Repositories>,
    /// The runs with checkpoints. Those that have ended would otherwise be read from the disk in each round.
    origins: BTreeMap<RunId, Option<GitOrigin>>,
    /// By the address of the repository.
    updates: BTreeMap<Text, Update>,
}

/// The last update of a copy.
#[derive(Default)]
struct Update {
    commits: Commits,
    retry_at: Option<Instant>,
    pause: Duration,
}

pub(super) async fn run(hosts: Arc<Hosts>, cluster: Cluster) {
    let repositories = Repositories::new(cluster.clone(), None);
    let mut keeper =
        Keeper { hosts, cluster, repositories, origins: BTreeMap::new(), updates: BTreeMap::new() };
    loop {
        sleep(INTERVAL).await;
        if keeper.cluster.access().repositories.is_empty() {
            keeper.updates.clear();
        } else if keeper.read_origins().await.is_ok() {
            keeper.update_all().await;
        }
    }
}

impl Keeper {
    async fn read_origins(&mut self) -> Result<(), ReadError> {
        let with_checkpoints = |state: &State| {
            let rows =
                state.workspaces.iter().filter(|(_, row)| row.checkpoint.is_some() && row.job.is_some());
            BTreeSet::from_iter(rows.map(|(key, _)| key.run))
        };
        let runs = self.cluster.inspect(with_checkpoints).await?;
        self.origins.retain(|id, _| runs.contains(id));
        for id in runs {
            if !self.origins.contains_key(&id)
                && let Some(run) = self.cluster.find_run(id).await?
            {
                // A stranger must not fill the disks of the nodes.
                self.origins.insert(id, run.origin.repository_file().filter(|git| !git.is_fork()).cloned());
            }
        }
        Ok(())
    }

    async fn update_all(&mut self) {
        let rows = self.cluster.access();
        let mut wanted: BTreeMap<Text, (Arc<Repository>, Commits)> = BTreeMap::new();
        for git in self.origins.values().flatten() {
            if let Some(row) = rows.repositories.get(&git.repo).filter(|row| git.is_of(row)) {
                let (_, commits) = wanted
                    .entry(row.settings.clone_url.clone())
                    .or_insert_with(|| (row.clone(), Commits::new()));
                commits.extend(git.target.iter().chain([&git.sha]).map(ToString::to_string));
            }
        }
        for row in rows.repositories.values().filter(|row| self.updates.contains_key(&row.settings.clone_url))
        {
            wanted.entry(row.settings.clone_url.clone()).or_insert_with(|| (row.clone(), Commits::new()));
        }
        let mut earlier = std::mem::take(&mut self.updates);
        for (url, (repository, commits)) in wanted {
            let update = self.update(&repository, commits, earlier.remove(&url).unwrap_or_default()).await;
            self.updates.insert(url, update);
        }
    }

    async fn update(&self, repository: &Repository, commits: Commits, last: Update) -> Update {
        if commits == last.commits && last.retry_at.is_none_or(|at| at > Instant::now()) {
            return last;
        }
        match timeout(TURN_MAX, self.keep(repository, &commits)).await {
            Ok(Ok(())) => return Update { commits, ..Update::default() },
            Ok(Err(error)) => {
                tracing::warn!(repo = %repository.name, %error, "the commit of a checkpoint is not kept")
            }
            Err(_) => {
                tracing::info!(repo = %repository.name, "the commit of a checkpoint is still being fetched")
            }
        }
        let pause = (last.pause * 2).clamp(INTERVAL, PAUSE_MAX);
        Update { commits, retry_at: Some(Instant::now() + pause), pause }
    }

    async fn keep(&self, repository: &Repository, commits: &Commits) -> Result<(), RepositoryError> {
        let remote = self.repositories.remote(repository)?;
        Ok(self.hosts.keep_commits(&remote, commits).await?)
    }
}
