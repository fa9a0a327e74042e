//! The leader's job behind `orc repo add --notify`. Events only say which repository to look at. The job then
//! compares its runs with the earlier announcements, so a failover or an outage loses nothing. See decision 070.

pub(crate) mod news;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures::{StreamExt, future::BoxFuture, stream::FuturesUnordered};
use orc_domain::{
    Command, Event, Expect, Json, Repository, RepositoryEvent, RunId, State, StateKey, Unavailable,
};
use orc_internal::{
    git_host::{HostError, Notice, NoticeKind},
    outside::{Health, times},
};
use orc_raft::error::ReadError;
use tokio::sync::{Semaphore, broadcast::error::RecvError};

use crate::{Proposer, replica::Cluster, secrets::RepositoryCredentials};
use news::Announced;

/// With a repository's id, this names the state key that holds its announcements.
pub const KEY_PREFIX: &str = "orc.notified.";
const PAUSE_MIN: Duration = Duration::from_millis(500);
/// How many repositories may search their runs at once.
const SEARCHES_MAX: usize = 2;

/// Sends a notice to an address.
pub type Post = Arc<dyn Fn(String, Notice) -> BoxFuture<'static, Result<(), HostError>> + Send + Sync>;

#[derive(Clone)]
pub struct Notifier {
    pub cluster: Cluster,
    pub proposer: Proposer,
    pub post: Post,
}

#[derive(Debug, thiserror::Error)]
enum NotifyError {
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Receiver(#[from] HostError),
    #[error("this node cannot decrypt the address")]
    Unreadable,
}

/// Repositories appear as their ids.
#[derive(Default)]
struct Backlog {
    changed: BTreeSet<u64>,
    /// The live runs of repositories. The end of any other run costs no read.
    runs: BTreeMap<RunId, u64>,
}

impl Notifier {
    pub async fn run(self) {
        orc_actors::while_leader(self.cluster.replica().leadership(), |_| self.lead()).await;
    }

    /// Returns only when the node stops.
    async fn lead(&self) -> Option<()> {
        let mut access = self.cluster.watch_access();
        while self.notifying().is_empty() && self.with_keys().is_empty() {
            access.changed().await.ok()?;
        }
        let mut events = self.cluster.events();
        let mut backlog = self.whole_backlog().await;
        let searches = Semaphore::new(SEARCHES_MAX);
        let (mut busy, mut work) = (BTreeSet::new(), FuturesUnordered::new());
        let mut listed: BTreeMap<u64, Health> = BTreeMap::new();
        loop {
            for id in &backlog.changed - &busy {
                backlog.changed.remove(&id);
                busy.insert(id);
                let health = self.health(id).unwrap_or_default();
                listed.insert(id, health.clone());
                work.push(self.catch_up(id, health, &searches));
            }
            tokio::select! {
                Some(id) = work.next() => {
                    busy.remove(&id);
                    if self.health(id).is_none() {
                        listed.remove(&id);
                    }
                }
                batch = events.recv() => match batch {
                    Ok(batch) if !batch.is_empty() => {
                        batch.iter().for_each(|recorded| self.observe(&mut backlog, &recorded.event));
                    }
                    Ok(_) | Err(RecvError::Lagged(_)) => backlog = self.whole_backlog().await,
                    Err(RecvError::Closed) => return None,
                },
            }
        }
    }

    async fn whole_backlog(&self) -> Backlog {
        let live = |state: &State| -> BTreeMap<RunId, u64> {
            let top_level = state.runs_with_commit().filter(|run| run.parent.is_none());
            top_level.filter_map(|run| Some((run.id, run.origin.repository_file()?.repo_id))).collect()
        };
        loop {
            match self.cluster.inspect(live).await {
                Ok(runs) => return Backlog { changed: &self.notifying() | &self.with_keys(), runs },
                Err(_) => tokio::time::sleep(PAUSE_MIN).await,
            }
        }
    }

    fn observe(&self, backlog: &mut Backlog, event: &Event) {
        match event {
            Event::RunCreated(run) if run.parent.is_none() => {
                backlog.runs.extend(run.origin.repository_file().map(|git| (run.id, git.repo_id)));
            }
            Event::RunEnded { run, .. } => backlog.changed.extend(backlog.runs.remove(run)),
            Event::ApprovalAwaited { .. } | Event::Question(_) => {
                let run = event.run().and_then(|run| self.cluster.run(&run));
                backlog.changed.extend(run.and_then(|run| Some(run.origin.git.as_ref()?.repo_id)));
            }
            Event::Repository(event) => match &**event {
                RepositoryEvent::Put { name, .. } => {
                    backlog.changed.extend(self.cluster.repository(name).map(|row| row.id))
                }
                RepositoryEvent::Removed { .. } => {
                    backlog.changed.extend(&self.with_keys() - &self.notifying())
                }
                RepositoryEvent::EnvironmentSet { .. }
                | RepositoryEvent::EnvironmentRemoved { .. }
                | RepositoryEvent::EnvironmentHeld { .. }
                | RepositoryEvent::EnvironmentAudienceSet { .. }
                | RepositoryEvent::EnvironmentWorkflowsSet { .. }
                | RepositoryEvent::EnvironmentWorkersSet { .. }
                | RepositoryEvent::EnvironmentReleased { .. } => {}
            },
            _ => {}
        }
    }

    fn notifying(&self) -> BTreeSet<u64> {
        self.cluster
            .access()
            .repositories
            .values()
            .filter(|row| row.settings.notifies)
            .map(|row| row.id)
            .collect()
    }

    fn with_keys(&self) -> BTreeSet<u64> {
        let records = self.cluster.keys(KEY_PREFIX, None, usize::MAX, |record| record.value.is_some());
        records
            .iter()
            .filter_map(|record| record.key.as_str().strip_prefix(KEY_PREFIX)?.parse().ok())
            .collect()
    }

    /// `None` for a repository without a chat.
    fn health(&self, id: u64) -> Option<Health> {
        let row = self.repository(id).filter(|row| row.settings.notifies)?;
        Some(self.proposer.metrics.integrations.track(&format!("notify/{}", row.name)))
    }

    async fn catch_up(&self, id: u64, health: Health, searches: &Semaphore) -> u64 {
        let mut pause = PAUSE_MIN;
        while let Err(error) = self.announce(id, searches).await {
            if let NotifyError::Receiver(_) | NotifyError::Unreadable = &error {
                health.failed(&error);
            }
            if pause == PAUSE_MIN {
                let repository = self.repository(id).map(|row| row.name.to_string());
                tracing::warn!(repository, %error, "a notification failed, and is tried again");
            }
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(times().pause_max);
        }
        health.succeeded();
        id
    }

    fn repository(&self, id: u64) -> Option<Arc<Repository>> {
        self.cluster.access().repositories.values().find(|row| row.id == id).cloned()
    }

    async fn announce(&self, id: u64, searches: &Semaphore) -> Result<(), NotifyError> {
        self.cluster.read_barrier().await?;
        let key: StateKey = format!("{KEY_PREFIX}{id}").parse().expect("a number is a valid part of a key");
        let Some(row) = self.repository(id).filter(|row| row.settings.notifies) else {
            return self.save(&key, None).await;
        };
        let url =
            RepositoryCredentials::read(&self.cluster, &row).and_then(|credentials| credentials.notify_url);
        let url = url.ok_or(NotifyError::Unreadable)?;
        let stored = self.cluster.key(&key).and_then(|record| record.value.clone());
        let mut announced: Announced =
            stored.and_then(|json| serde_json::from_str(json.as_str()).ok()).unwrap_or_default();
        let mut news = {
            let _permit = searches.acquire().await;
            news::read(&self.cluster, &row).await?
        };
        while let Some(notice) = news.next_notice(&self.cluster, &mut announced).await? {
            // The answer may be lost, and the verdict may change back before the next attempt.
            if notice.kind != NoticeKind::Approval {
                self.save(&key, Some(&announced)).await?;
            }
            match (self.post)(url.clone(), notice).await {
                Err(HostError::Invalid(error)) => {
                    tracing::warn!(repository = %row.name, error, "a notification is dropped");
                }
                sent => sent?,
            }
            announced.confirm();
            self.save(&key, Some(&announced)).await?;
        }
        self.save(&key, Some(&announced)).await
    }

    async fn save(&self, key: &StateKey, announced: Option<&Announced>) -> Result<(), NotifyError> {
        let value: Option<Json> =
            announced.map(|announced| serde_json::to_string(announced).expect("the keys are texts").into());
        if self.cluster.key(key).and_then(|record| record.value.clone()) == value {
            return Ok(());
        }
        let command = Command::SetState { key: key.clone(), value, expect: Expect::Any };
        if let Err(rejection) = self.proposer.propose(command).await?.result {
            // Another try would send the message again.
            tracing::warn!(%key, %rejection, "notifications may be repeated");
        }
        Ok(())
    }
}
