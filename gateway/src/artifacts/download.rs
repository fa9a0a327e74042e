//! Sends an artifact or a cache, or a range of it. Any node can send any file.

use std::{io, ops::Range, sync::Arc};

use bytes::Bytes;
use futures::{
    StreamExt, TryStreamExt,
    stream::{self, BoxStream},
};
use orc_api::codes;
use orc_domain::{Artifact, ArtifactCommand, ArtifactPlace};
use warp::{
    Reply as _,
    http::{StatusCode, header},
};

use super::{
    copies::{Reader, WINDOW},
    disk::{self, BLOCK},
    error::unavailable,
    id_of, inspect, propose, view,
};
use crate::{
    Gateway,
    access::{Caller, Need},
    http::{
        call::Call,
        problem::Refusal,
        reply::{Answered, Reply},
    },
};

type Pieces = BoxStream<'static, Result<Bytes, Refusal>>;

/// `GET /artifacts/{id}`
pub async fn get(gateway: Arc<Gateway>, call: Call) -> Answered {
    let file = find(&gateway, &call).await?;
    Ok(Reply::json(&view::artifact(&file)))
}

/// `GET /artifacts/{id}/content`: after an error, the body is shorter than its `Content-Length`.
pub async fn content(gateway: Arc<Gateway>, call: Call) -> Answered {
    gateway.actors()?;
    let file = find(&gateway, &call).await?;
    let (id, bytes) = (file.id(), file.bytes());
    let asked = call.text_header(header::RANGE.as_str())?.and_then(|text| parse_range(text, bytes));
    if asked.as_ref().is_some_and(Range::is_empty) {
        let refusal = Refusal::bad_request(format!("the range is outside of the file's {bytes} bytes"));
        return Err(refusal.status(416).header(header::CONTENT_RANGE, &format!("bytes */{bytes}")));
    }
    let range = asked.clone().unwrap_or(0..bytes);
    let turn = gateway.artifacts.turn(1).await?;
    let opened = open(&gateway, &file, range.clone()).await;
    if !file.is_lost() && opened.as_ref().is_err_and(|refusal| refusal.code() == codes::ARTIFACT_LOST) {
        record_loss(&gateway, &file).await?;
    }
    let pieces = opened?.take_until(gateway.draining());
    let mut pieces = parking_lot::Mutex::new(pieces.boxed());
    let body = stream::poll_fn(move |context| {
        let _held = &turn;
        pieces.get_mut().poll_next_unpin(context).map_err(|refusal| io::Error::other(refusal.detail()))
    });
    let reply = Reply::ready(warp::reply::stream(body).into_response())
        .header(header::CONTENT_TYPE, "application/octet-stream")
        .header(header::CONTENT_DISPOSITION, &format!("attachment; filename=\"{id}.tar\""))
        .header(header::CONTENT_LENGTH, &(range.end - range.start).to_string())
        .header(header::ACCEPT_RANGES, "bytes")
        .header(header::ETAG, &format!("\"{}\"", view::artifact(&file).sha256));
    Ok(match asked {
        Some(Range { start, end }) => reply
            .status(StatusCode::PARTIAL_CONTENT)
            .header(header::CONTENT_RANGE, &format!("bytes {start}-{}/{bytes}", end - 1)),
        None => reply,
    })
}

async fn find(gateway: &Gateway, call: &Call) -> Result<Arc<Artifact>, Refusal> {
    let id = id_of(call)?;
    gateway.await_consistency(call).await?;
    let file = gateway.cluster.artifact(id).await?.ok_or_else(|| {
        Refusal::not_found(format!("there is no artifact or cache {id}"))
            .hint("artifacts are deleted with their run, and old caches are evicted: run the step again")
    })?;
    check_worker(gateway, &call.caller, file.clone()).await?;
    Ok(file)
}

/// A worker may read only the files that its running attempts need.
async fn check_worker(gateway: &Gateway, caller: &Caller, file: Arc<Artifact>) -> Result<(), Refusal> {
    let Some(name) = gateway.claimant(caller).filter(|_| !caller.has(Need::Read)) else { return Ok(()) };
    let (owner, id) = (name.to_owned(), file.id());
    if inspect(gateway, move |state| state.worker_needs_artifact(&owner, &file)).await? {
        return Ok(());
    }
    let refusal = Refusal::new(codes::FORBIDDEN, format!("no running task of {name} needs {id}"));
    gateway.deny(
        caller,
        refusal.hint("name the artifact in the step's `files`, or use a token with the role `viewer`"),
    )
}

/// Reads the first piece at once. A client that resumes at an unreadable block then receives the reason
/// instead of another broken body.
async fn open(gateway: &Arc<Gateway>, file: &Artifact, range: Range<u64>) -> Result<Pieces, Refusal> {
    let mut pieces = read(gateway, file, range).await?.fuse();
    let first = pieces.try_next().await?;
    Ok(stream::iter(first.map(Ok)).chain(pieces).boxed())
}

/// Records the loss before the client learns of it, so that an immediate retry of the run makes the file again.
async fn record_loss(gateway: &Gateway, file: &Artifact) -> Result<(), Refusal> {
    let command = match file.nodes() {
        Some(nodes) => ArtifactCommand::Move { id: file.id(), add: None, remove: nodes.to_vec() },
        None => ArtifactCommand::MarkMissing(file.id()),
    };
    propose(gateway, command).await
}

async fn read(gateway: &Arc<Gateway>, file: &Artifact, range: Range<u64>) -> Result<Pieces, Refusal> {
    if range.is_empty() {
        return Ok(stream::empty().boxed());
    }
    if let Some(ArtifactPlace::Bucket { cluster, .. }) = file.content.as_ref().map(|content| &content.place) {
        let bucket = gateway.artifacts.bucket.as_ref().ok_or_else(|| {
            unavailable(format!("{} is in an object store, but this node has none", file.id()))
                .hint("give all nodes the same artifacts.store")
        })?;
        return bucket.read(*cluster, file.id(), range).await;
    }
    let (Range { start, end }, size) = (range, BLOCK as u64);
    let (reader, gateway) = (Arc::new(Reader::new(gateway, file)), gateway.clone());
    let pieces = stream::iter(start / size..end.div_ceil(size)).map(move |index| {
        let (reader, gateway) = (reader.clone(), gateway.clone());
        async move {
            let content = disk::content(&reader.block(&gateway, index).await?);
            let within = |offset: u64| offset.saturating_sub(index * size).min(content.len() as u64) as usize;
            Ok(content.slice(within(start)..within(end)))
        }
    });
    Ok(pieces.buffered(WINDOW).boxed())
}

/// Parses a header with one range. Other forms are ignored, as RFC 9110 allows.
fn parse_range(text: &str, bytes: u64) -> Option<Range<u64>> {
    Some(match text.strip_prefix("bytes=")?.split_once('-')? {
        ("", suffix) => bytes.saturating_sub(suffix.parse().ok()?)..bytes,
        (first, "") => first.parse().ok()?..bytes,
        (first, last) => first.parse().ok()?..bytes.min(last.parse::<u64>().ok()?.saturating_add(1)),
    })
}
