//! Connects checkouts and other nodes to this node's copies of the repositories. See decision 077.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::future::BoxFuture;
use orc_api::ReadRepository;
use orc_domain::{GitOrigin, NodeId, TaskId};
use orc_internal::git_host::{Answer, Remote, Transfer};
use orc_raft::error::ReadError;
use serde::{Deserialize, Serialize};

use super::Repositories;
use crate::{peers::PeerRequest, replica::Cluster};

/// Git may count objects for long before it writes a pack.
const PIECE_TIMEOUT: Duration = Duration::from_secs(60);
/// Begins each piece of a bundle. An older node answers with JSON instead.
const PIECE_MARK: &[u8] = b"\0";

/// The simulation has no copies, and reads only its host.
pub trait Copies: Send + Sync {
    /// Answers a request of the task's checkout.
    fn read<'a>(
        self: Arc<Self>,
        task: TaskId,
        remote: &'a Remote,
        git: &'a GitOrigin,
        request: &'a ReadRepository,
    ) -> Answer<'a, Box<dyn Transfer>>;

    /// Returns `None` at the end of the bundle.
    fn bundle_piece(self: Arc<Self>, request: BundleRequest) -> BoxFuture<'static, Option<Vec<u8>>>;

    /// Returns those of the commits that this node keeps.
    fn keep_for_peer(self: Arc<Self>, request: KeepRequest) -> BoxFuture<'static, Option<BTreeSet<String>>>;

    /// Whether the checkpoints of the task's job may rely on the nodes for its commit.
    fn confirm(self: Arc<Self>, task: TaskId, git: &GitOrigin) -> BoxFuture<'_, bool>;

    /// Returns a commit that the removal of this node could lose.
    fn stranded(self: Arc<Self>, leaving: NodeId) -> BoxFuture<'static, Result<Option<String>, ReadError>>;
}

#[derive(Clone, Serialize, Deserialize)]
pub struct KeepRequest {
    pub repo_id: u64,
    pub commits: BTreeSet<String>,
    /// A longer fetch continues after the answer.
    pub wait: Duration,
}

#[derive(Serialize, Deserialize)]
pub struct BundleRequest {
    /// A random name for the transfer.
    pub transfer: String,
    /// Only the first request has this.
    pub wanted: Option<WantedCommit>,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct WantedCommit {
    pub repo_id: u64,
    pub sha: String,
    /// Commits that the asking node has.
    pub tips: BTreeSet<String>,
}

/// Reads a bundle from another node. A failure ends it early, which git detects.
pub struct PeerBundle {
    cluster: Cluster,
    node: NodeId,
    next: BundleRequest,
}

impl PeerBundle {
    pub fn new(cluster: Cluster, node: NodeId, wanted: WantedCommit) -> PeerBundle {
        let next = BundleRequest { transfer: uuid::Uuid::new_v4().to_string(), wanted: Some(wanted) };
        PeerBundle { cluster, node, next }
    }
}

impl Transfer for PeerBundle {
    fn next_piece(&mut self) -> Answer<'_, Option<Bytes>> {
        let (transfer, wanted) = (self.next.transfer.clone(), self.next.wanted.take());
        let request = PeerRequest::ReadBundle(BundleRequest { transfer, wanted });
        Box::pin(async move {
            let answer = self.cluster.ask(self.node, &request, PIECE_TIMEOUT).await.unwrap_or_default();
            Ok(answer.strip_prefix(PIECE_MARK).map(Bytes::copy_from_slice))
        })
    }
}

impl Repositories {
    pub fn use_copies(&self, copies: Arc<dyn Copies>) {
        self.copies.get_or_init(|| copies);
    }

    pub async fn confirm_commit(&self, task: TaskId, git: &GitOrigin) -> bool {
        let Some(copies) = self.copies.get().cloned() else { return false };
        copies.confirm(task, git).await
    }

    pub async fn stranded_commit(&self, leaving: NodeId) -> Result<Option<String>, ReadError> {
        let Some(copies) = self.copies.get().cloned() else { return Ok(None) };
        copies.stranded(leaving).await
    }

    pub(crate) async fn keep_for_peer(&self, request: KeepRequest) -> Option<BTreeSet<String>> {
        self.copies.get().cloned()?.keep_for_peer(request).await
    }

    pub(crate) async fn bundle_piece(&self, request: BundleRequest) -> Vec<u8> {
        let Some(copies) = self.copies.get().cloned() else { return Vec::new() };
        let piece = copies.bundle_piece(request).await;
        piece.map(|piece| [PIECE_MARK, &piece[..]].concat()).unwrap_or_default()
    }
}
