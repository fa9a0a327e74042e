//! The requests that read and write the copies of a node, whether it is this node or another one. A request
//! is JSON, and a block travels beside it.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use orc_domain::{ArtifactId, NodeId, Unavailable};
use orc_raft::transport::message::Bulk;
use serde::{Deserialize, Serialize};
use tokio::{runtime::Handle, task::JoinSet};

use super::{
    ArtifactStore,
    disk::{BLOCK, Disk},
    error::CopyError,
    eviction::{self, Need},
    upkeep,
    verify::verify,
};

/// The time limits only catch a stuck disk. The connection detects a dead node within seconds.
const TIMEOUT: Duration = Duration::from_secs(30);
const REPAIR_TIMEOUT: Duration = Duration::from_secs(3_600);
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// How often one operation evicts caches. Other uploads may take the freed space first.
const EVICTIONS_MAX: usize = 16;

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) enum Operation {
    Create {
        announced: u64,
    },
    Write {
        index: u64,
        /// An estimate for the later blocks. Older releases neither send nor read it.
        #[serde(default)]
        bytes_to_come: u64,
    },
    Commit {
        bytes: u64,
    },
    Discard,
    Read {
        index: u64,
        length: usize,
    },
    /// Succeeds if the node has a copy without known damage.
    Check,
    /// Starts a copy if `bytes` are free without an eviction, but reserves nothing.
    CreateIfFree {
        bytes: u64,
    },
    /// Returns the bytes that a copy could take after all permitted evictions.
    Capacity,
}

#[derive(Debug, Serialize, Deserialize)]
enum Request {
    Disk(ArtifactId, Operation),
    /// The node fetches a copy, which replaces the copies of the given nodes.
    Repair(ArtifactId, Vec<NodeId>),
    /// The node compares its copy with the recorded hash.
    Verify(ArtifactId),
    /// Succeeds on each node that knows `Verify` and conditional removals.
    Probe,
}

/// Lets other nodes use this node's copies.
pub(super) fn listen(store: &Arc<ArtifactStore>) {
    // The store holds the replica, so a strong reference would form a cycle.
    let weak = Arc::downgrade(store);
    let runtime = Handle::current();
    store.cluster.replica().set_bulk_handler(Arc::new(move |Bulk { head, data }| {
        let (store, runtime) = (weak.upgrade(), runtime.clone());
        Box::pin(async move {
            let result = match (store, serde_json::from_slice(&head)) {
                (Some(store), Ok(Request::Disk(id, operation))) => execute(&store, id, operation, data).await,
                (Some(store), Ok(Request::Repair(id, absent))) => {
                    // A repair hashes a whole file, which must not delay the consensus thread.
                    let mut task = JoinSet::new();
                    let node = store.cluster.node();
                    task.spawn_on(async move { repair(&store, node, id, absent).await }, &runtime);
                    let repaired = task.join_next().await.and_then(Result::ok);
                    repaired.unwrap_or(Err(CopyError::Unreachable)).map(|()| Bytes::new())
                }
                (Some(store), Ok(Request::Verify(id))) => {
                    verify(&store, id, None).await.map(|()| Bytes::new())
                }
                (_, Ok(Request::Probe)) => Ok(Bytes::new()),
                (None, _) | (_, Err(_)) => Err(CopyError::Unreachable),
            };
            Bulk { head: json(&result.as_ref().err()), data: result.unwrap_or_default() }
        })
    }));
}

/// Executes an operation on a node. Only `Write` takes a block. `id` names a blob.
pub(super) async fn ask(
    store: &ArtifactStore,
    node: NodeId,
    id: ArtifactId,
    operation: Operation,
    block: Bytes,
) -> Result<Bytes, CopyError> {
    if node == store.cluster.node() {
        return execute(store, id, operation, block).await;
    }
    send(store, node, Bulk { head: json(&Request::Disk(id, operation)), data: block }, TIMEOUT).await
}

pub(super) async fn capacity(store: &ArtifactStore, node: NodeId, id: ArtifactId) -> Option<i64> {
    serde_json::from_slice(&ask(store, node, id, Operation::Capacity, Bytes::new()).await.ok()?).ok()
}

/// Makes a node fetch a copy, and waits until the copy is recorded.
pub(super) async fn repair(
    store: &ArtifactStore,
    node: NodeId,
    id: ArtifactId,
    absent: Vec<NodeId>,
) -> Result<(), CopyError> {
    if node == store.cluster.node() {
        let fetched = upkeep::fetch(store, id, absent).await;
        return fetched.map_err(|error| CopyError::Failed(error.to_string()));
    }
    let request = Bulk { head: json(&Request::Repair(id, absent)), data: Bytes::new() };
    send(store, node, request, REPAIR_TIMEOUT).await.map(drop)
}

/// Whether a node has an intact copy.
pub(super) async fn confirms_copy(store: &ArtifactStore, node: NodeId, id: ArtifactId) -> bool {
    if node == store.cluster.node() {
        return verify(store, id, None).await.is_ok();
    }
    let request = Bulk { head: json(&Request::Verify(id)), data: Bytes::new() };
    match send(store, node, request, REPAIR_TIMEOUT).await {
        Err(CopyError::Unreachable) if is_older_release(store, node).await => {
            ask(store, node, id, Operation::Check, Bytes::new()).await.is_ok()
        }
        answer => answer.is_ok(),
    }
}

/// An older release answers `Unreachable` to a request that it does not know. A silent node does not count.
pub(super) async fn is_older_release(store: &ArtifactStore, node: NodeId) -> bool {
    if node == store.cluster.node() {
        return false;
    }
    let request = Bulk { head: json(&Request::Probe), data: Bytes::new() };
    let answer = store.cluster.replica().bulk(node, request, PROBE_TIMEOUT).await;
    answer.is_some_and(|answer| answer.head == json(&CopyError::Unreachable))
}

async fn send(
    store: &ArtifactStore,
    node: NodeId,
    request: Bulk,
    limit: Duration,
) -> Result<Bytes, CopyError> {
    let answer = store.cluster.replica().bulk(node, request, limit).await.ok_or(CopyError::Unreachable)?;
    let error: Option<CopyError> =
        serde_json::from_slice(&answer.head).map_err(|_| CopyError::Unreachable)?;
    error.map_or(Ok(answer.data), Err)
}

async fn execute(
    store: &ArtifactStore,
    id: ArtifactId,
    operation: Operation,
    block: Bytes,
) -> Result<Bytes, CopyError> {
    let need = match operation {
        Operation::Create { announced } => Need { now: announced, written: 0, to_come: 0 },
        Operation::Write { index, bytes_to_come } => Need {
            now: block.len() as u64,
            written: index.saturating_mul(BLOCK as u64),
            to_come: bytes_to_come,
        },
        _ => return execute_once(store, id, operation, block).await,
    };
    for _ in 0..EVICTIONS_MAX {
        let result = execute_once(store, id, operation, block.clone()).await;
        if !result.as_ref().is_err_and(CopyError::is_full) || !eviction::make_room(store, id, need).await? {
            return result;
        }
    }
    execute_once(store, id, operation, block).await
}

async fn execute_once(
    store: &ArtifactStore,
    id: ArtifactId,
    operation: Operation,
    block: Bytes,
) -> Result<Bytes, CopyError> {
    let evictable =
        if matches!(operation, Operation::Capacity) { eviction::evictable(store, id).await.1 } else { 0 };
    on_disk(store, move |disk| {
        match operation {
            Operation::Capacity => return Ok(json(&disk.room()?.saturating_add_unsigned(evictable))),
            Operation::CreateIfFree { bytes } => disk.create_if_free(id, bytes)?,
            Operation::Read { index, length } => return disk.read(id, index, length),
            Operation::Create { announced } => disk.create(id, announced)?,
            Operation::Write { index, .. } => disk.write(id, index, &block)?,
            Operation::Commit { bytes } => disk.commit(id, bytes)?,
            Operation::Discard => disk.discard(id)?,
            Operation::Check => disk.is_intact(id).then_some(()).ok_or(CopyError::Missing)?,
        }
        Ok(Bytes::new())
    })
    .await
}

/// Compresses or hashes on a disk thread, which leaves the calling thread free for consensus.
pub(super) async fn compute<T: Send + 'static>(
    store: &ArtifactStore,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Unavailable> {
    on_disk(store, move |_| Ok(work())).await.map_err(|_| Unavailable::ShuttingDown)
}

/// Runs blocking work on one of a few threads.
pub(super) async fn on_disk<T: Send + 'static>(
    store: &ArtifactStore,
    work: impl FnOnce(&Disk) -> Result<T, CopyError> + Send + 'static,
) -> Result<T, CopyError> {
    let (disk, threads) = (store.disk.clone(), store.disk_threads.clone());
    // A separate task holds the permit, because the future of a stalled reader is not polled.
    let task = tokio::spawn(async move {
        let _permit = threads.acquire().await;
        orc_runtime::blocking(move || work(&disk)).await
    });
    task.await.ok().and_then(Result::ok).unwrap_or(Err(CopyError::Unreachable))
}

fn json(value: &impl Serialize) -> Bytes {
    serde_json::to_vec(value).expect("the messages contain no maps").into()
}
