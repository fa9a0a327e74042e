//! Receives an artifact or a cache. The node records the upload, streams the body to its copies, and records
//! the hash once the copies are durable.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{StreamExt, stream};
use orc_api::UploadQuery;
use orc_domain::{
    Artifact, ArtifactCommand, ArtifactContent, ArtifactId, ArtifactKind, ArtifactPlace, ArtifactRejection,
    ArtifactUpload, BlobOwner, CheckpointCommand, Compressed, FinishCompressed, TaskId, Token, ZstdStream,
};
use tokio::time::{Instant, sleep, timeout};
use uuid::Uuid;

use super::{
    ArtifactError, ArtifactStore,
    bucket::UPLOAD_WEIGHT,
    codec::Transcoder,
    copies::{COPIES, Space, Writer, candidates, removed_holders},
    incoming::{self, Content, Incoming},
    verify::is_intact_everywhere,
    view,
};
use crate::secrets::{Cipher, FileKey};

/// If the check of an equal blob takes longer, the upload keeps its own blob. A client waits 45 s for the answer.
const VERIFY_WITHIN: Duration = Duration::from_secs(15);
/// How long a complete upload waits for a leader, so that an election does not waste the transfer.
const FINISH_WITHIN: Duration = Duration::from_secs(15);

/// An upload whose blob is durable.
struct Received {
    file: Artifact,
    content: ArtifactContent,
    stream: Option<ZstdStream>,
}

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
            let received = transfer(self, id, query, body, key).await?;
            let command = finish_command(self, &received).await?;
            confirm.await?;
            Ok(finish(self, received, command).await?)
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
        let (bytes, mut body) = (rest.len() as u64, stream::iter([Ok(rest)]).fuse().boxed());
        let mut incoming = Incoming::new(&mut body, None);
        let place = write(self, id, Space::Reserved(bytes), &mut incoming).await?;
        Ok(ArtifactContent { sha256: incoming.transcoder.finish().0, bytes, place })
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
) -> Result<Received, ArtifactError> {
    let (limits, compresses) = (store.settings.limits, store.compresses());
    let plain_limits = if compresses { limits.before_compression() } else { limits };
    let begun = store.cluster.inspect(move |state| {
        state.artifacts.get(&id).map(|file| (state.artifact_room(file, plain_limits), file.clone()))
    });
    let (room, file) = begun.await?.ok_or(ArtifactRejection::Superseded(id))?;
    let (announced, mut incoming) = (query.bytes.unwrap_or(0), Incoming::new(body, key));
    incoming.announced = announced;
    incoming.plain_limit = Some(room);
    incoming.blob_limit =
        file.is_cache().then_some((limits.caches, ArtifactRejection::CacheTooLarge(limits.caches)));
    incoming::check(&incoming.plain_limit, announced)?;
    if compresses {
        incoming.transcoder = Transcoder::compressed(query.encoding).map_err(ArtifactError::Encoding)?;
    }
    let space = if compresses { Space::Estimated(announced) } else { Space::Reserved(announced) };
    let place = write(store, id, space, &mut incoming).await?;
    let bytes = incoming.transcoder.plain_bytes();
    let (sha256, stream) = incoming.transcoder.finish();
    let found = hex::encode(sha256);
    if let Some(expected) = query.sha256.clone().filter(|text| !text.eq_ignore_ascii_case(&found)) {
        return Err(ArtifactError::WrongHash { found, expected });
    }
    Ok(Received { file, content: ArtifactContent { sha256, bytes, place }, stream })
}

async fn write(
    store: &ArtifactStore,
    id: ArtifactId,
    space: Space,
    incoming: &mut Incoming<'_>,
) -> Result<ArtifactPlace, ArtifactError> {
    if let Some(bucket) = &store.bucket {
        let cluster = store.cluster.replica().cluster();
        bucket.write(cluster, id, incoming.blocks(store)).await?;
        return Ok(ArtifactPlace::Bucket { cluster, is_missing: false });
    }
    let mut nodes = candidates(store, id);
    nodes.sort_by_key(|node| *node != store.cluster.node());
    let mut writer = Writer::create(store, id, &nodes, space).await?;
    writer.bytes_to_come = Arc::clone(&incoming.bytes_to_come);
    let written = writer.write(incoming.blocks(store)).await;
    writer.end(written.map(|()| incoming.blob_bytes)).await?;
    // A removal moves only finished files, and the removed node accepts blocks until it stops.
    if let Some(node) = writer.nodes.iter().find(|node| !store.cluster.replica().is_member(**node)) {
        return Err(ArtifactError::HolderRemoved(*node));
    }
    Ok(ArtifactPlace::Nodes(writer.nodes))
}

/// Looks for an equal blob only now, after the whole content has arrived, so a hash alone gives no access.
async fn finish_command(
    store: &ArtifactStore,
    received: &Received,
) -> Result<ArtifactCommand, ArtifactError> {
    let (id, content, limits) = (received.file.id(), received.content.clone(), store.settings.limits);
    let Some(stream) = received.stream.clone() else {
        return Ok(ArtifactCommand::Finish { id, content: Box::new(content), limits });
    };
    let (file, wanted, place) = (received.file.clone(), stream.clone(), content.place.clone());
    let search = store
        .cluster
        .inspect(move |state| (state.file_equal_to(&file, &wanted, &place).cloned(), state.meta.seq));
    let (equal, searched_seq) = search.await?;
    let mut command = FinishCompressed { id, content, stream, limits, verified: None, searched_seq };
    if let Some(equal) = equal
        && timeout(VERIFY_WITHIN, is_intact_everywhere(store, &equal)).await == Ok(true)
    {
        command.verified = Some(equal.blob());
    }
    Ok(ArtifactCommand::FinishCompressed(Box::new(command)))
}

async fn finish(
    store: &ArtifactStore,
    received: Received,
    command: ArtifactCommand,
) -> Result<Artifact, ArtifactError> {
    let (Received { file, content, stream }, deadline) = (received, Instant::now() + FINISH_WITHIN);
    let compressed =
        stream.map(|stream| Box::new(Compressed { blob: file.id(), stream, owner: BlobOwner::default() }));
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
        stored.cloned().unwrap_or(Artifact { content: Some(content), compressed, ..file })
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
