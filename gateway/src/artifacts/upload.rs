//! Receives an artifact or a cache. The node records the upload, streams the body to its copies, and records
//! the hash once the copies are durable.

use std::{sync::Arc, time::Duration};

use bytes::{Bytes, BytesMut};
use futures::{StreamExt, stream};
use orc_api::{UploadQuery, codes, paths};
use orc_domain::{
    Artifact, ArtifactCommand, ArtifactContent, ArtifactId, ArtifactKind, ArtifactPlace, ArtifactRejection,
    ArtifactUpload, Rules, Token, Unavailable,
};
use sha2::{Digest, Sha256};
use tokio::time::{Instant, sleep, timeout};
use uuid::Uuid;

use super::{
    bucket::UPLOAD_WEIGHT,
    copies::{Blocks, Writer, candidates},
    disk::{BLOCK, CHECKSUM, seal},
    error::unavailable,
    inspect, propose, view,
};
use crate::{
    Gateway,
    access::Caller,
    http::{
        body::{Body, BodyStream, header_number},
        call::Call,
        problem::Refusal,
        reply::{Answered, Reply},
    },
};

/// The maximum length of a name or a cache key, in bytes.
const NAME_MAX: usize = 512;
/// The time limit for receiving one block.
const BLOCK_TIMEOUT: Duration = Duration::from_secs(60);
/// How long the rest of a refused body is read. Without this, the client would see only a connection reset.
const DRAIN_FOR: Duration = Duration::from_secs(2);
/// How long a complete upload waits for a leader, so that an election does not waste the transfer.
const FINISH_WITHIN: Duration = Duration::from_secs(15);

/// `POST /tasks/{id}/artifacts`
pub async fn artifact(gateway: Arc<Gateway>, call: Call) -> Answered {
    receive(gateway, call, ArtifactKind::Artifact).await
}

/// `POST /tasks/{id}/caches`
pub async fn cache(gateway: Arc<Gateway>, call: Call) -> Answered {
    receive(gateway, call, ArtifactKind::Cache).await
}

async fn receive(gateway: Arc<Gateway>, mut call: Call, kind: ArtifactKind) -> Answered {
    let Some(Body::Stream(body)) = call.unread.get_mut().take() else {
        return Err(Refusal::bad_request("a channel carries no files").hint("send the file by plain HTTP"));
    };
    // A separate task cleans up even if the client disconnects.
    let task = tokio::spawn(async move {
        let mut body: BodyStream = Box::pin(body.fuse());
        let stored = store(&gateway, &call, kind, &mut body).await;
        if stored.is_err() {
            tokio::spawn(timeout(DRAIN_FOR, async move { while let Some(Ok(_)) = body.next().await {} }));
        }
        stored
    });
    let failed = |_| Refusal::new(codes::INTERNAL, "the upload ended unexpectedly").maybe_executed();
    let file = view::artifact(&task.await.map_err(failed)??);
    Ok(Reply::json(&file).created(&paths::fill(paths::ARTIFACT, &file.id)))
}

async fn store(
    gateway: &Gateway,
    call: &Call,
    kind: ArtifactKind,
    body: &mut BodyStream,
) -> Result<Artifact, Refusal> {
    let (task, mut query): (_, UploadQuery) = (call.task_id()?, call.query()?);
    if query.name.is_empty() || query.name.len() > NAME_MAX || query.name.contains(char::is_control) {
        let detail = format!("a name or key must have 1 to {NAME_MAX} bytes and no control characters");
        return Err(Refusal::bad_request(detail));
    }
    query.bytes = header_number(&call.headers).map(|length| length as u64).or(query.bytes);
    gateway.cluster.read_barrier().await?;
    gateway.confirm(&call.caller)?;
    if gateway.cluster.rules() < Rules::V3 {
        return Err(ArtifactRejection::OldRules.into());
    }
    gateway.check_attempt(&call.caller, task, Some(Token(query.token)))?;
    let _turn =
        gateway.artifacts.turn(if gateway.artifacts.bucket.is_some() { UPLOAD_WEIGHT } else { 1 }).await?;
    let (id, step) = (ArtifactId(Uuid::now_v7()), view::step_path(&gateway.cluster, task).into());
    let upload =
        ArtifactUpload { id, kind, name: query.name.as_str().into(), task, token: Token(query.token), step };
    propose(gateway, ArtifactCommand::Begin(Box::new(upload))).await?;
    let stored = transfer(gateway, &call.caller, id, &query, body).await;
    if stored.is_err() {
        // If this fails too, the leader collects the upload when the attempt ends.
        let _ = propose(gateway, ArtifactCommand::Abort(id)).await;
    }
    stored
}

async fn transfer(
    gateway: &Gateway,
    caller: &Caller,
    id: ArtifactId,
    query: &UploadQuery,
    body: &mut BodyStream,
) -> Result<Artifact, Refusal> {
    let limits = gateway.artifacts.settings.limits;
    let begun = inspect(gateway, move |state| {
        state.artifacts.share(&id).map(|file| (state.artifact_room(&file, limits), file))
    });
    let ((room, too_large), file) = begun.await?.ok_or(ArtifactRejection::Superseded(id))?;
    let announced = query.bytes.unwrap_or(0);
    if announced > room {
        return Err(too_large.into());
    }
    let mut incoming = Incoming { body, rest: Bytes::new(), hash: Sha256::new(), bytes: 0, room, too_large };
    let place = write(gateway, id, announced, &mut incoming).await?;
    let sha256: [u8; 32] = incoming.hash.finalize().into();
    if let Some(expected) =
        query.sha256.as_ref().filter(|text| !text.eq_ignore_ascii_case(&hex::encode(sha256)))
    {
        let detail = format!("the body has the SHA-256 hash {}, not {expected}", hex::encode(sha256));
        return Err(Refusal::new(codes::VALIDATION_FAILED, detail).hint("send the file again"));
    }
    if gateway.enforces() {
        // An upload can take long, and its attempt outlasts a revocation of the worker's token.
        gateway.cluster.read_barrier().await?;
        gateway.confirm(caller)?;
    }
    let content = Box::new(ArtifactContent { sha256, bytes: incoming.bytes, place });
    finish(gateway, ArtifactCommand::Finish { id, content: content.clone(), limits }).await?;
    // If the upload was a duplicate, the first id stays valid. Another run may already have replaced a cache.
    inspect(gateway, move |state| {
        let stored =
            state.artifact_named_like(&file).filter(|stored| stored.upload.token == file.upload.token);
        stored.cloned().unwrap_or_else(|| Artifact { content: Some(*content), ..(*file).clone() })
    })
    .await
}

async fn write(
    gateway: &Gateway,
    id: ArtifactId,
    announced: u64,
    incoming: &mut Incoming<'_>,
) -> Result<ArtifactPlace, Refusal> {
    if let Some(bucket) = &gateway.artifacts.bucket {
        let cluster = gateway.cluster.replica().cluster();
        bucket.write(cluster, id, incoming.blocks(gateway)).await?;
        return Ok(ArtifactPlace::Bucket { cluster, is_missing: false });
    }
    let mut nodes = candidates(gateway, id);
    nodes.sort_by_key(|node| *node != gateway.cluster.node());
    let writer = Writer::create(gateway, id, &nodes, announced).await?;
    let written = writer.write(incoming.blocks(gateway)).await;
    writer.end(written.map(|()| incoming.bytes)).await?;
    // A removal moves only finished files, and the removed node accepts blocks until it stops.
    if let Some(node) = writer.nodes.iter().find(|node| !gateway.cluster.replica().is_member(**node)) {
        return Err(
            unavailable(format!("{node} was removed while it received the file")).hint("upload it again")
        );
    }
    Ok(ArtifactPlace::Nodes(writer.nodes))
}

async fn finish(gateway: &Gateway, command: ArtifactCommand) -> Result<(), Refusal> {
    let deadline = Instant::now() + FINISH_WITHIN;
    let transient = [codes::NO_LEADER, codes::OUTCOME_UNKNOWN, codes::OVERLOADED];
    let mut result = propose(gateway, command.clone()).await;
    while result.as_ref().is_err_and(|refusal| transient.contains(&refusal.code()))
        && Instant::now() < deadline
    {
        sleep(Duration::from_millis(200)).await;
        result = propose(gateway, command.clone()).await.map_err(Refusal::maybe_executed);
    }
    result
}

/// Cuts a body into blocks, and measures and hashes it.
struct Incoming<'a> {
    body: &'a mut BodyStream,
    /// Received bytes that belong to the next block.
    rest: Bytes,
    hash: Sha256,
    bytes: u64,
    room: u64,
    too_large: ArtifactRejection,
}

impl Incoming<'_> {
    fn blocks<'b>(&'b mut self, gateway: &'b Gateway) -> Blocks<'b> {
        let blocks = stream::try_unfold(self, move |incoming| async move {
            let block = tokio::select! {
                biased;
                () = gateway.draining() => return Err(Refusal::from(Unavailable::ShuttingDown)),
                block = timeout(BLOCK_TIMEOUT, incoming.block()) => block,
            };
            let slow = |_| Refusal::bad_request("the body took too long to arrive").status(408).elsewhere();
            Ok(block.map_err(slow)??.map(|block| (block, incoming)))
        });
        blocks.boxed()
    }

    async fn block(&mut self) -> Result<Option<Bytes>, Refusal> {
        let mut block = BytesMut::with_capacity(BLOCK + CHECKSUM);
        while block.len() < BLOCK {
            if self.rest.is_empty() {
                let Some(piece) = self.body.next().await else { break };
                self.rest =
                    piece.map_err(|error| Refusal::bad_request(format!("the body broke off: {error}")))?;
            }
            block.extend_from_slice(&self.rest.split_to(self.rest.len().min(BLOCK - block.len())));
        }
        let index = self.bytes / BLOCK as u64;
        self.bytes += block.len() as u64;
        if self.bytes > self.room {
            return Err(self.too_large.clone().into());
        }
        self.hash.update(&block);
        // Hashing must not keep Raft's tasks from this thread.
        tokio::task::yield_now().await;
        Ok((!block.is_empty()).then(|| seal(index, block)))
    }
}
