//! Sends an artifact or a cache, or a range of it. Any node can send any file.

use std::{io, ops::Range, sync::Arc};

use futures::{StreamExt, stream};
use orc_api::{DownloadQuery, codes};
use orc_domain::Artifact;
use orc_services::artifacts::view;
use warp::{
    Reply as _,
    http::{StatusCode, header},
};

use super::id_of;
use crate::{
    Gateway,
    access::{Caller, Need},
    http::{
        call::Call,
        problem::Refusal,
        reply::{Answered, Reply},
    },
};

/// `GET /artifacts/{id}`
pub async fn get(gateway: Arc<Gateway>, call: Call) -> Answered {
    let file = find(&gateway, &call).await?;
    Ok(Reply::json(&view::artifact(&file)))
}

/// `GET /artifacts/{id}/content`: after an error, the body is shorter than its `Content-Length`.
pub async fn content(gateway: Arc<Gateway>, call: Call) -> Answered {
    gateway.actors()?;
    let file = find(&gateway, &call).await?;
    let (id, shown, encoding) =
        (file.id(), view::artifact(&file), call.added_query::<DownloadQuery>()?.encoding);
    let (bytes, hash, extension) = match (encoding, shown.stored_sha256) {
        (Some(_), Some(hash)) => (file.blob_bytes(), hash, "tar.zst"),
        (Some(_), None) => return Err(Refusal::not_found(format!("{id} has no compressed content"))),
        (None, _) => (shown.bytes, shown.sha256, "tar"),
    };
    let asked = call.text_header(header::RANGE.as_str())?.and_then(|text| parse_range(text, bytes));
    if asked.as_ref().is_some_and(Range::is_empty) {
        let refusal = Refusal::bad_request(format!("the range is outside of the file's {bytes} bytes"));
        return Err(refusal.status(416).header(header::CONTENT_RANGE, &format!("bytes */{bytes}")));
    }
    let range = asked.clone().unwrap_or(0..bytes);
    let mut pieces =
        parking_lot::Mutex::new(gateway.artifacts.download(&file, range.clone(), encoding).await?);
    let body =
        stream::poll_fn(move |context| pieces.get_mut().poll_next_unpin(context).map_err(io::Error::other));
    let reply = Reply::ready(warp::reply::stream(body).into_response())
        .header(header::CONTENT_TYPE, "application/octet-stream")
        .header(header::CONTENT_DISPOSITION, &format!("attachment; filename=\"{id}.{extension}\""))
        .header(header::CONTENT_LENGTH, &(range.end - range.start).to_string())
        .header(header::ACCEPT_RANGES, "bytes")
        .header(header::ETAG, &format!("\"{hash}\""));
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
    let file = gateway.cluster.artifact(id).await?.filter(|file| file.logs.is_none()).ok_or_else(|| {
        Refusal::not_found(format!("there is no artifact or cache {id}"))
            .hint("artifacts are deleted with their run, and old caches are evicted: run the step again")
    })?;
    if file.checkpoint.is_some() {
        super::checkpoints::check_reader(gateway, &call.caller, file.clone()).await?;
    } else {
        check_worker(gateway, &call.caller, file.clone()).await?;
    }
    Ok(file)
}

/// A worker may read only the files that its running attempts need.
async fn check_worker(gateway: &Gateway, caller: &Caller, file: Arc<Artifact>) -> Result<(), Refusal> {
    let is_reader = caller.has(Need::Read) || caller.is_limited_to_repositories();
    let Some(name) = gateway.claimant(caller).filter(|_| !is_reader) else { return Ok(()) };
    let (owner, id) = (name.to_owned(), file.id());
    if gateway.cluster.inspect(move |state| state.worker_needs_artifact(&owner, &file)).await? {
        return Ok(());
    }
    let refusal = Refusal::new(codes::FORBIDDEN, format!("no running task of {name} needs {id}"));
    gateway.deny(
        caller,
        refusal.hint("name the artifact in the step's `files`, or use a token with the role `viewer`"),
    )
}

/// Parses a header with one range. Other forms are ignored, as RFC 9110 allows.
fn parse_range(text: &str, bytes: u64) -> Option<Range<u64>> {
    Some(match text.strip_prefix("bytes=")?.split_once('-')? {
        ("", suffix) => bytes.saturating_sub(suffix.parse().ok()?)..bytes,
        (first, "") => first.parse().ok()?..bytes,
        (first, last) => first.parse().ok()?..bytes.min(last.parse::<u64>().ok()?.saturating_add(1)),
    })
}
