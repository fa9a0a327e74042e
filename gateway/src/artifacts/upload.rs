//! Receives an artifact or a cache, and streams it to the store.

use std::{io, sync::Arc, time::Duration};

use futures::{StreamExt, TryStreamExt};
use orc_api::{UploadQuery, codes, paths};
use orc_domain::{Artifact, ArtifactKind, ArtifactRejection, Rules, Token};
use orc_services::artifacts::{Content, view};
use tokio::time::timeout;

use crate::{
    Gateway,
    components::path_name::would_misplace_cache,
    http::{
        body::{Body, header_number},
        call::Call,
        problem::Refusal,
        reply::{Answered, Reply},
    },
};

/// The maximum length of a name or a cache key, in bytes.
const NAME_MAX: usize = 512;
/// How long the rest of a refused body is read. Without this, the client would see only a connection reset.
const DRAIN_FOR: Duration = Duration::from_secs(2);

/// `POST /tasks/{id}/artifacts`
pub async fn artifact(gateway: Arc<Gateway>, call: Call) -> Answered {
    receive(gateway, call, ArtifactKind::Artifact).await
}

/// `POST /tasks/{id}/caches`
pub async fn cache(gateway: Arc<Gateway>, call: Call) -> Answered {
    receive(gateway, call, ArtifactKind::Cache).await
}

/// `POST /tasks/{id}/checkpoints`
pub async fn checkpoint(gateway: Arc<Gateway>, call: Call) -> Answered {
    receive(gateway, call, ArtifactKind::Checkpoint).await
}

async fn receive(gateway: Arc<Gateway>, mut call: Call, kind: ArtifactKind) -> Answered {
    let Some(Body::Stream(body)) = call.unread.get_mut().take() else {
        return Err(Refusal::bad_request("a channel carries no files").hint("send the file by plain HTTP"));
    };
    let mut body = body.map_err(io::Error::other).fuse().boxed();
    // A separate task cleans up even if the client disconnects.
    let task = tokio::spawn(async move {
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
    body: &mut Content,
) -> Result<Artifact, Refusal> {
    let (task, mut query): (_, UploadQuery) = (call.task_id()?, call.query()?);
    if query.name.is_empty() || query.name.len() > NAME_MAX || query.name.contains(char::is_control) {
        let detail = format!("a name or key must have 1 to {NAME_MAX} bytes and no control characters");
        return Err(Refusal::bad_request(detail));
    }
    let length = header_number(&call.headers).filter(|_| query.encoding.is_none());
    query.bytes = length.map(|length| length as u64).or(query.bytes);
    gateway.cluster.read_barrier().await?;
    gateway.confirm(&call.caller)?;
    if gateway.cluster.rules() < Rules::V3 {
        return Err(ArtifactRejection::OldRules.into());
    }
    gateway.check_attempt(&call.caller, task, Some(Token(query.token)))?;
    let is_transcript =
        kind == ArtifactKind::Artifact && orc_internal::transcript::attempt_of(&query.name).is_some();
    let is_change = kind == ArtifactKind::Artifact && query.name == orc_api::Change::ARTIFACT;
    // The search for secrets needs plain content. Older releases refuse `encoding` with the same code.
    if query.encoding.is_some() && (is_transcript || is_change || !gateway.artifacts.compresses()) {
        return Err(Refusal::bad_request("this file cannot be sent compressed").hint("omit `encoding`"));
    }
    if is_transcript {
        super::secrets::redact_transcript(gateway, task, &query.name, body).await?;
        query.bytes = None;
    }
    if is_change {
        super::secrets::check_change(gateway, task, body).await?;
    }
    if kind == ArtifactKind::Checkpoint {
        super::checkpoints::check_rules(gateway)?;
    }
    if kind == ArtifactKind::Cache
        && gateway.cluster.inspect(move |state| would_misplace_cache(state, task)).await?
    {
        return Err(Refusal::bad_request("this worker cannot tie a cache to the path of its workspace")
            .hint("upgrade the worker, or set `relocatable: true` if the path does not matter"));
    }
    let confirm = async {
        if gateway.enforces() {
            // An upload can take long, and its attempt outlasts a revocation of the worker's token.
            gateway.cluster.read_barrier().await?;
            gateway.confirm(&call.caller)?;
        }
        Ok(())
    };
    gateway.artifacts.upload(task, kind, &query, body, confirm).await
}
