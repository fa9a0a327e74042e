//! Gets the commit of a job with an agent into this node's copy, from the host or from another node.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures::future::BoxFuture;
use orc_api::ReadRepository;
use orc_domain::{BlockIx, Definition, GitOrigin, NodeId, TaskId};
use orc_integrations::git_hosts::{Hosts, RepositoryCopy};
use orc_internal::{
    git_host::{Answer, HostError, Remote, Transfer},
    locks::Locks,
};
use orc_raft::error::ReadError;
use orc_services::{
    replica::Cluster,
    repositories::{BundleRequest, Copies, KeepRequest, PeerBundle, Repositories, WantedCommit},
};
use tokio::{
    runtime::Handle,
    sync::Mutex,
    time::{Instant, timeout},
};

use super::commit_holders;

/// A longer fetch continues in the background. A worker gives up on a node that is silent for 45 s.
pub(super) const WAIT_MAX: Duration = Duration::from_secs(20);
const BUNDLE_IDLE_MAX: Duration = Duration::from_secs(60);
const BUNDLES_MAX: usize = 64;

pub(super) type Commits = BTreeSet<String>;

pub(super) struct NodeCopies {
    pub(super) hosts: Arc<Hosts>,
    pub(super) cluster: Cluster,
    pub(super) repositories: Arc<Repositories>,
    /// The ids of the repositories that have got a commit since the last round of the keeper.
    pub(super) grown: Mutex<BTreeSet<u64>>,
    /// The bundles that other nodes are reading, by the name of the transfer.
    bundles: Mutex<BTreeMap<String, OpenBundle>>,
    locks: Locks,
    runtime: Handle,
}

struct OpenBundle {
    rest: Box<dyn Transfer>,
    read_at: Instant,
}

#[derive(PartialEq, Eq)]
pub(super) enum Keeping {
    Done,
    Arriving,
    Failed,
}

impl Copies for NodeCopies {
    fn read<'a>(
        self: Arc<Self>,
        task: TaskId,
        remote: &'a Remote,
        git: &'a GitOrigin,
        request: &'a ReadRepository,
    ) -> Answer<'a, Box<dyn Transfer>> {
        Box::pin(async move {
            let is_arriving = request.lfs.is_none()
                && self.job_has_agent(task) == Some(true)
                && self.keep(git.repo_id, remote, &commits_of(git), WAIT_MAX).await == Keeping::Arriving;
            let copy = RepositoryCopy::new(&self.hosts, git.repo_id, remote);
            copy.read(&git.sha, request, is_arriving).await
        })
    }

    fn bundle_piece(self: Arc<Self>, request: BundleRequest) -> BoxFuture<'static, Option<Vec<u8>>> {
        self.clone().answer_peer(async move { self.next_piece(request).await })
    }

    fn keep_for_peer(self: Arc<Self>, request: KeepRequest) -> BoxFuture<'static, Option<Commits>> {
        self.clone().answer_peer(async move { self.keep_requested(request).await })
    }

    fn confirm(self: Arc<Self>, task: TaskId, git: &GitOrigin) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            self.job_has_agent(task) == Some(true) && commit_holders::confirm(&self, git).await
        })
    }

    fn stranded(self: Arc<Self>, leaving: NodeId) -> BoxFuture<'static, Result<Option<String>, ReadError>> {
        Box::pin(async move { commit_holders::stranded(&self, leaving).await })
    }
}

impl NodeCopies {
    pub(super) fn new(hosts: Arc<Hosts>, cluster: Cluster) -> Arc<NodeCopies> {
        Arc::new(NodeCopies {
            hosts,
            repositories: Repositories::new(cluster.clone(), None),
            cluster,
            grown: Mutex::default(),
            bundles: Mutex::default(),
            locks: Locks::default(),
            runtime: Handle::current(),
        })
    }

    /// A peer's request arrives on the consensus thread, which must not wait for git to start.
    fn answer_peer<T: Send + 'static>(
        &self,
        answer: impl Future<Output = Option<T>> + Send + 'static,
    ) -> BoxFuture<'static, Option<T>> {
        let answering = self.runtime.spawn(answer);
        Box::pin(async move { answering.await.ok().flatten() })
    }

    fn job_has_agent(&self, task: TaskId) -> Option<bool> {
        let (run, step) = task.step()?;
        let run = self.cluster.run(&run)?;
        let definition = self.cluster.definition(&run.definition)?;
        let used = definition.block(run.block).get(usize::from(step))?.options.workspace.as_ref()?;
        Some(has_agent(&definition, used.owner, &used.name))
    }

    /// Returns those of the commits that this node can now send to other nodes.
    pub(super) async fn keep_requested(self: &Arc<Self>, request: KeepRequest) -> Option<Commits> {
        let remote = self.remote_of(request.repo_id)?;
        self.keep(request.repo_id, &remote, &request.commits, request.wait).await;
        let copy = RepositoryCopy::new(&self.hosts, request.repo_id, &remote);
        let kept = if copy.is_shallow() { Commits::new() } else { copy.kept().await };
        Some(&kept & &request.commits)
    }

    pub(super) async fn keep(
        self: &Arc<Self>,
        id: u64,
        remote: &Remote,
        commits: &Commits,
        wait: Duration,
    ) -> Keeping {
        let kept = RepositoryCopy::new(&self.hosts, id, remote).kept().await;
        let missing = commits - &kept;
        if missing.is_empty() {
            return Keeping::Done;
        }
        let (this, remote) = (self.clone(), remote.clone());
        let fetching = async move {
            let turn = this.locks.lock(&id.to_string()).await;
            let task = tokio::spawn(async move {
                let (_turn, mut outcome) = (turn, Keeping::Done);
                for sha in missing {
                    if let Err(error) = Box::pin(this.fetch(id, &remote, &sha)).await {
                        tracing::warn!(repo = %remote.path, %error, "the commit of a job is not kept");
                        outcome = Keeping::Failed;
                    } else {
                        this.grown.lock().await.insert(id);
                    }
                }
                outcome
            });
            task.await.unwrap_or(Keeping::Failed)
        };
        timeout(wait, fetching).await.unwrap_or(Keeping::Arriving)
    }

    /// Returns the host's error if no other node sends the commit either.
    async fn fetch(&self, id: u64, remote: &Remote, sha: &str) -> Result<(), HostError> {
        let copy = RepositoryCopy::new(&self.hosts, id, remote);
        let Err(error) = copy.keep(sha).await else { return Ok(()) };
        let wanted = WantedCommit { repo_id: id, sha: sha.to_owned(), tips: copy.tips().await };
        let mut peers = self.cluster.members();
        peers.retain(|node| *node != self.cluster.node());
        for node in peers {
            let mut bundle = PeerBundle::new(self.cluster.clone(), node, wanted.clone());
            if copy.keep_bundle(sha, &mut bundle).await.is_ok() {
                return Ok(());
            }
        }
        Err(error)
    }

    async fn next_piece(&self, request: BundleRequest) -> Option<Vec<u8>> {
        let mut rest = {
            let mut bundles = self.bundles.lock().await;
            match &request.wanted {
                Some(_) if bundles.len() >= BUNDLES_MAX => return None,
                Some(wanted) => self.open_bundle(wanted)?,
                None => bundles.remove(&request.transfer)?.rest,
            }
        };
        let piece = rest.next_piece().await.ok()??;
        self.bundles.lock().await.insert(request.transfer, OpenBundle { rest, read_at: Instant::now() });
        Some(piece.to_vec())
    }

    fn open_bundle(&self, wanted: &WantedCommit) -> Option<Box<dyn Transfer>> {
        let remote = self.remote_of(wanted.repo_id)?;
        RepositoryCopy::new(&self.hosts, wanted.repo_id, &remote).bundle(&wanted.sha, &wanted.tips).ok()
    }

    fn remote_of(&self, id: u64) -> Option<Remote> {
        let rows = self.cluster.access();
        self.repositories.remote(rows.repositories.values().find(|row| row.id == id)?).ok()
    }

    pub(super) async fn close_idle_bundles(&self) {
        self.bundles.lock().await.retain(|_, bundle| bundle.read_at.elapsed() < BUNDLE_IDLE_MAX);
    }
}

/// Whether an agent works in the workspace with this owner and name.
pub(super) fn has_agent(definition: &Definition, owner: BlockIx, name: &str) -> bool {
    definition.all_steps().any(|step| {
        step.action().is_some_and(|action| &**action == "agent")
            && step.options.workspace.as_ref().is_some_and(|used| used.owner == owner && &*used.name == name)
    })
}

/// A fork has none, because a stranger must not fill the disks of the nodes.
pub(super) fn commits_of(git: &GitOrigin) -> Commits {
    git.target.iter().chain([&git.sha]).filter(|_| !git.is_fork()).map(ToString::to_string).collect()
}
