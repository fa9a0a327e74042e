//! Receives an artifact or a cache. The node records the upload, streams the body to its copies, and records
//! the hash once the copies are durable.

use std::{io, time::Duration};

use bytes::{Bytes, BytesMut};
use futures::{StreamExt, stream};
use orc_api::UploadQuery;
use orc_domain::{
    Artifact, ArtifactCommand, ArtifactContent, ArtifactId, ArtifactKind, ArtifactPlace, ArtifactRejection,
    ArtifactUpload, CheckpointCommand, TaskId, Token, Unavailable,
};
use sha2::{Digest, Sha256};
use tokio::time::{Instant, sleep, timeout};
use uuid::Uuid;

use super::{
    ArtifactError, ArtifactStore,
    bucket::UPLOAD_WEIGHT,
    copies::{Blocks, COPIES, Writer, candidates, removed_holders},
    disk::{BLOCK, CHECKSUM, seal},
    view,
};
use crate::secrets::{Cipher, FileKey};

/// The time limit for receiving one block.
const BLOCK_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a complete upload waits for a leader, so that an election does not waste the transfer.
const FINISH_WITHIN: Duration = Duration::from_secs(15);

/// The bytes of a file as they arrive. The stream must be fused.
pub type Content = stream::BoxStream<'static, io::Result<Bytes>>;

impl ArtifactStore {
    /// Stores a file of a running attempt. `confirm` is awaited after the transfer, and can still abort it.
    pub async fn upload<E: From<ArtifactError>>(
        &self,
        task: TaskId,
        kind: ArtifactKind,
        query: &UploadQuery,
        body: &mut Content,
        confirm: impl Future<Output = Result<(), E>>,
    ) -> Result<Artifact, E> {
        let _turn = self.turn(if self.bucket.is_some() { UPLOAD_WEIGHT } else { 1 }).await?;
        let (id, step) = (ArtifactId(Uuid::now_v7()), view::step_path(&self.cluster, task).into());
        let (name, token) = (query.name.as_str().into(), Token(query.token));
        let key = (kind == ArtifactKind::Checkpoint).then(FileKey::generate);
        self.propose(begin(self, ArtifactUpload { id, kind, name, task, token, step }, query, key.as_ref()))
            .await?;
        let storing = async {
            let (file, content) = transfer(self, id, query, body, key).await?;
            confirm.await?;
            Ok(finish(self, file, content).await?)
        };
        let stored: Result<Artifact, E> = storing.await;
        if stored.is_err() {
            // If this fails too, the leader collects the upload when the attempt ends.
            let _ = self.propose(ArtifactCommand::Abort(id)).await;
        }
        stored
    }

    /// Makes the content of an open bundle of logs durable. A node writes one at a time, so it needs no turn.
    pub(crate) async fn write_logs(
        &self,
        id: ArtifactId,
        rest: Bytes,
    ) -> Result<ArtifactContent, ArtifactError> {
        let (room, mut body) = (rest.len() as u64, stream::empty().boxed());
        let too_large = ArtifactRejection::FileTooLarge(room);
        let mut incoming =
            Incoming { body: &mut body, rest, hash: Sha256::new(), bytes: 0, room, too_large, key: None };
        let place = write(self, id, room, &mut incoming).await?;
        Ok(ArtifactContent { sha256: incoming.hash.finalize().into(), bytes: room, place })
    }
}

/// Only a checkpoint has a `key`.
fn begin(
    store: &ArtifactStore,
    upload: ArtifactUpload,
    query: &UploadQuery,
    key: Option<&FileKey>,
) -> ArtifactCommand {
    let Some(key) = key else { return ArtifactCommand::Begin(Box::new(upload)) };
    let (part, session) = super::checkpoints::part_of(query);
    let key = key.seal(Cipher::current(&store.cluster).as_ref(), upload.id);
    ArtifactCommand::Checkpoint(Box::new(CheckpointCommand::Begin { upload, part, session, key }))
}

async fn transfer(
    store: &ArtifactStore,
    id: ArtifactId,
    query: &UploadQuery,
    body: &mut Content,
    key: Option<FileKey>,
) -> Result<(Artifact, ArtifactContent), ArtifactError> {
    let limits = store.settings.limits;
    let begun = store.cluster.inspect(move |state| {
        state.artifacts.get(&id).map(|file| (state.artifact_room(file, limits), file.clone()))
    });
    let ((room, too_large), file) = begun.await?.ok_or(ArtifactRejection::Superseded(id))?;
    let announced = query.bytes.unwrap_or(0);
    if announced > room {
        return Err(too_large.into());
    }
    let mut incoming =
        Incoming { body, rest: Bytes::new(), hash: Sha256::new(), bytes: 0, room, too_large, key };
    let place = write(store, id, announced, &mut incoming).await?;
    let sha256: [u8; 32] = incoming.hash.finalize().into();
    let found = hex::encode(sha256);
    if let Some(expected) = query.sha256.clone().filter(|text| !text.eq_ignore_ascii_case(&found)) {
        return Err(ArtifactError::WrongHash { found, expected });
    }
    Ok((file, ArtifactContent { sha256, bytes: incoming.bytes, place }))
}

async fn write(
    store: &ArtifactStore,
    id: ArtifactId,
    announced: u64,
    incoming: &mut Incoming<'_>,
) -> Result<ArtifactPlace, ArtifactError> {
    if let Some(bucket) = &store.bucket {
        let cluster = store.cluster.replica().cluster();
        bucket.write(cluster, id, incoming.blocks(store)).await?;
        return Ok(ArtifactPlace::Bucket { cluster, is_missing: false });
    }
    let mut nodes = candidates(store, id);
    nodes.sort_by_key(|node| *node != store.cluster.node());
    let writer = Writer::create(store, id, &nodes, announced).await?;
    let written = writer.write(incoming.blocks(store)).await;
    writer.end(written.map(|()| incoming.bytes)).await?;
    // A removal moves only finished files, and the removed node accepts blocks until it stops.
    if let Some(node) = writer.nodes.iter().find(|node| !store.cluster.replica().is_member(**node)) {
        return Err(ArtifactError::HolderRemoved(*node));
    }
    Ok(ArtifactPlace::Nodes(writer.nodes))
}

async fn finish(
    store: &ArtifactStore,
    file: Artifact,
    content: ArtifactContent,
) -> Result<Artifact, ArtifactError> {
    let (deadline, limits) = (Instant::now() + FINISH_WITHIN, store.settings.limits);
    let command = ArtifactCommand::Finish { id: file.id(), content: Box::new(content.clone()), limits };
    let mut result = store.propose(command.clone()).await;
    while result.as_ref().is_err_and(ArtifactError::is_transient) && Instant::now() < deadline {
        sleep(Duration::from_millis(200)).await;
        result = store.propose(command.clone()).await.map_err(ArtifactError::maybe_executed);
    }
    result?;
    // If the upload was a duplicate, the first id stays valid. Another run may already have replaced a cache.
    let stored = store.cluster.inspect(move |state| {
        let stored =
            state.artifact_named_like(&file).filter(|stored| stored.upload.token == file.upload.token);
        stored.cloned().unwrap_or(Artifact { content: Some(content), ..file })
    });
    check_copies(store, stored.await?)
}

/// Holders may have been removed before the upload was recorded, or before it was repeated. One remaining
/// copy is not enough, because a removal of its node may already have looked for finished files.
fn check_copies(store: &ArtifactStore, file: Artifact) -> Result<Artifact, ArtifactError> {
    let removed = removed_holders(store, &file);
    let kept = file.nodes().unwrap_or_default().len() - removed.len();
    match removed.first() {
        Some(node) if kept < COPIES.min(store.cluster.members().len()) => {
            Err(ArtifactError::HolderRemoved(*node))
        }
        _ if file.is_lost() => Err(ArtifactError::UploadLost(file.id())),
        _ => Ok(file),
    }
}

/// Cuts a body into blocks, and measures and hashes it.
struct Incoming<'a> {
    body: &'a mut Content,
    /// Received bytes that belong to the next block.
    rest: Bytes,
    hash: Sha256,
    bytes: u64,
    room: u64,
    too_large: ArtifactRejection,
    key: Option<FileKey>,
}

impl Incoming<'_> {
    fn blocks<'b>(&'b mut self, store: &'b ArtifactStore) -> Blocks<'b> {
        let blocks = stream::try_unfold(self, move |incoming| async move {
            let block = tokio::select! {
                biased;
                () = store.draining() => return Err(ArtifactError::from(Unavailable::ShuttingDown)),
                block = timeout(BLOCK_TIMEOUT, incoming.block()) => block,
            };
            Ok(block.map_err(|_| ArtifactError::SlowContent)??.map(|block| (block, incoming)))
        });
        blocks.boxed()
    }

    async fn block(&mut self) -> Result<Option<Bytes>, ArtifactError> {
        let mut block = BytesMut::with_capacity(BLOCK + CHECKSUM);
        while block.len() < BLOCK {
            if self.rest.is_empty() {
                let Some(piece) = self.body.next().await else { break };
                self.rest = piece.map_err(ArtifactError::BrokenContent)?;
            }
            block.extend_from_slice(&self.rest.split_to(self.rest.len().min(BLOCK - block.len())));
        }
        let index = self.bytes / BLOCK as u64;
        self.bytes += block.len() as u64;
        if self.bytes > self.room {
            return Err(self.too_large.clone().into());
        }
        self.hash.update(&block);
        if let Some(key) = self.key.as_ref().filter(|_| !block.is_empty()) {
            let encrypted = key.apply(index * BLOCK as u64, &block);
            block.copy_from_slice(&encrypted);
        }
        // Hashing must not keep Raft's tasks from this thread.
        tokio::task::yield_now().await;
        Ok((!block.is_empty()).then(|| seal(index, block)))
    }
}
