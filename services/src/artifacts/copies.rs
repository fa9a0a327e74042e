//! Writes a file to the disks of several nodes, and reads it from whichever copy works.

use std::{
    cmp::Reverse,
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
};

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, future::join_all, stream::BoxStream};
use orc_domain::{Artifact, ArtifactId, NodeId};

use super::{
    ArtifactError, ArtifactStore,
    disk::{BLOCK, block_length},
    error::{CopyError, unreadable, unwritable},
    peer::{Operation, ask, capacity},
};

/// The number of copies of a file, if the cluster has that many nodes.
pub(super) const COPIES: usize = 2;
/// The number of blocks that one transfer has in flight.
pub(super) const WINDOW: usize = 6;

/// The blocks of a file in order, each with its checksum.
pub(super) type Blocks<'a> = BoxStream<'a, Result<Bytes, ArtifactError>>;

/// Returns the members in an order that depends on the id, so that copies are spread evenly.
pub(super) fn candidates(store: &ArtifactStore, id: ArtifactId) -> Vec<NodeId> {
    let mut nodes = store.cluster.members();
    let random = id.0.as_u64_pair().1;
    nodes.sort_by_key(|node| (random ^ node.0).wrapping_mul(0x9E37_79B9_7F4A_7C15));
    nodes
}

/// The nodes that a row lists although they are no longer members.
pub(super) fn removed_holders(store: &ArtifactStore, file: &Artifact) -> Vec<NodeId> {
    let listed = file.nodes().unwrap_or_default().iter().copied();
    listed.filter(|node| !store.cluster.replica().is_member(*node)).collect()
}

/// The bytes that a new copy needs.
#[derive(Clone, Copy)]
pub(super) enum Space {
    Reserved(u64),
    /// The length before compression. It only guides the choice of nodes.
    Estimated(u64),
}

/// The partial copies of a file.
pub(super) struct Writer<'a> {
    store: &'a ArtifactStore,
    id: ArtifactId,
    pub(super) nodes: Vec<NodeId>,
    /// An estimate that the source of the blocks keeps up to date.
    pub(super) bytes_to_come: Arc<AtomicU64>,
}

impl<'a> Writer<'a> {
    /// Starts copies on the first candidates that have room, or else on those that can free the most.
    pub(super) async fn create(
        store: &'a ArtifactStore,
        id: ArtifactId,
        candidates: &[NodeId],
        space: Space,
    ) -> Result<Writer<'a>, ArtifactError> {
        let mut writer = Writer { store, id, nodes: Vec::new(), bytes_to_come: Arc::default() };
        let count = COPIES.min(candidates.len());
        let create = match space {
            Space::Reserved(announced) => Operation::Create { announced },
            Space::Estimated(bytes) => Operation::CreateIfFree { bytes: bytes.max(BLOCK as u64) },
        };
        let mut errors = writer.add(candidates, count, create).await;
        if writer.nodes.len() < count && matches!(space, Space::Estimated(_)) {
            let mut full = Vec::new();
            for (node, error) in std::mem::take(&mut errors) {
                match error.is_full() {
                    true => full.push((Reverse(capacity(store, node, id).await), node)),
                    false => errors.push((node, error)),
                }
            }
            full.sort_unstable();
            let full: Vec<NodeId> = full.into_iter().map(|(_, node)| node).collect();
            errors.extend(writer.add(&full, count, Operation::Create { announced: 1 }).await);
        }
        if count > 0 && writer.nodes.len() == count {
            return Ok(writer);
        }
        // A learner that is down must not stop a cluster with one voter. The upkeep adds the second copy.
        if !writer.nodes.is_empty() && writer.nodes == store.cluster.replica().voters() {
            return Ok(writer);
        }
        writer.discard().await;
        Err(unwritable(&errors))
    }

    /// Asks the candidates in turn until there are `count` copies, and returns the refusals.
    async fn add(
        &mut self,
        candidates: &[NodeId],
        count: usize,
        create: Operation,
    ) -> Vec<(NodeId, CopyError)> {
        let mut errors = Vec::new();
        for &node in candidates {
            match ask(self.store, node, self.id, create, Bytes::new()).await {
                Ok(_) => self.nodes.push(node),
                Err(error) => errors.push((node, error)),
            }
            if self.nodes.len() == count {
                break;
            }
        }
        errors
    }

    pub(super) async fn write(&self, blocks: Blocks<'_>) -> Result<(), ArtifactError> {
        let numbered =
            blocks.enumerate().map(|(index, block)| block.map(|block| (index as u64, block))).boxed();
        numbered
            .try_for_each_concurrent(WINDOW, |(index, block)| {
                let bytes_to_come = self.bytes_to_come.load(Ordering::Relaxed);
                self.on_all(Operation::Write { index, bytes_to_come }, block)
            })
            .await
    }

    /// Makes the copies durable if `written` holds their length. After any error, the copies are discarded.
    pub(super) async fn end(&self, written: Result<u64, ArtifactError>) -> Result<(), ArtifactError> {
        let result = async { self.on_all(Operation::Commit { bytes: written? }, Bytes::new()).await }.await;
        if result.is_err() {
            self.discard().await;
        }
        result
    }

    async fn discard(&self) {
        // A node that misses this request removes its partial copy later.
        let _ = self.on_all(Operation::Discard, Bytes::new()).await;
    }

    async fn on_all(&self, operation: Operation, block: Bytes) -> Result<(), ArtifactError> {
        let mut asked = Vec::new();
        for &node in &self.nodes {
            asked.push(ask(self.store, node, self.id, operation, block.clone()));
        }
        let answers = join_all(asked).await.into_iter().zip(&self.nodes);
        let errors: Vec<_> = answers.filter_map(|(answer, node)| Some((*node, answer.err()?))).collect();
        if errors.is_empty() { Ok(()) } else { Err(unwritable(&errors)) }
    }
}

/// Reads the blocks of a finished file.
pub(super) struct Reader {
    id: ArtifactId,
    blob: ArtifactId,
    bytes: u64,
    nodes: Vec<NodeId>,
    /// The position of the node that last delivered a block after another node had failed.
    preferred: AtomicUsize,
}

impl Reader {
    pub(super) fn new(store: &ArtifactStore, file: &Artifact) -> Reader {
        let (me, members) = (store.cluster.node(), store.cluster.members());
        let listed = file.nodes().unwrap_or_default().iter().copied();
        let others = listed.filter(|node| *node != me && members.contains(node));
        let nodes = store.disk.has(file.blob()).then_some(me).into_iter().chain(others).collect();
        Reader {
            id: file.id(),
            blob: file.blob(),
            bytes: file.blob_bytes(),
            nodes,
            preferred: AtomicUsize::new(0),
        }
    }

    pub(super) async fn block(&self, store: &ArtifactStore, index: u64) -> Result<Bytes, ArtifactError> {
        let length = block_length(self.bytes, index);
        let (first, mut errors) = (self.preferred.load(Ordering::Relaxed), Vec::new());
        for turn in 0..self.nodes.len() {
            let position = (first + turn) % self.nodes.len();
            let node = self.nodes[position];
            match ask(store, node, self.blob, Operation::Read { index, length }, Bytes::new()).await {
                Ok(block) => {
                    if turn > 0 {
                        self.preferred.store(position, Ordering::Relaxed);
                    }
                    return Ok(block);
                }
                Err(error) => errors.push((node, error)),
            }
        }
        Err(unreadable(self.id, &errors))
    }
}
