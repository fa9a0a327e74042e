//! `GET /cluster/backup`: streams the state of this node at one log index as a file. A stalled reader is
//! disconnected. The reader can tell from `Content-Length` that the file is incomplete.

use std::{io, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::StreamExt;
use orc_api::codes;
use orc_domain::Unavailable;
use orc_raft::{
    backup::{Backup, BackupError},
    error::Chain,
};
use tokio::sync::mpsc;
use warp::{
    Reply as _,
    http::{HeaderValue, header},
};

use crate::{
    Gateway,
    artifacts::id_of,
    http::{
        call::{Call, Consistency},
        problem::Refusal,
        reply::{Answered, Reply},
    },
};

/// The maximum number of pieces of the backup file that are buffered for the client.
const PIECES_MAX: usize = 2;
/// A reader that accepts no data for this long is disconnected, since an open backup occupies disk space.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
const BUSY_FOR: Duration = Duration::from_secs(5);

type Pieces = mpsc::Sender<Result<Bytes, BackupError>>;

/// `GET /cluster/backup`: the backup contains every write acknowledged before the call. With
/// `consistency=stale`, it contains the writes that this node has applied.
pub async fn backup(gateway: Arc<Gateway>, call: Call) -> Answered {
    gateway.actors()?;
    if let Err(refusal) = gateway.await_consistency(&call).await {
        return Err(match call.consistency()? {
            Consistency::Linearizable => {
                refusal.hint("`?consistency=stale` backs up the state of this node, also without a leader")
            }
            Consistency::Stale => refusal,
        });
    }
    gateway.note(&call, "cluster.backup", &gateway.cluster.node().to_string()).await?;
    let backup = gateway.cluster.replica().backup().await?;
    let (manifest, size) = (backup.manifest(), backup.size());
    let rev = manifest.rev();
    tracing::info!(rev, size, "a backup begins");
    let name = format!("attachment; filename=\"orc-{rev}.backup\"");
    let (pieces, mut body) = mpsc::channel(PIECES_MAX);
    let draining = gateway.draining();
    tokio::spawn(async move {
        tokio::select! {
            () = send(backup, pieces) => {}
            () = draining => {}
        }
    });
    let body = futures::stream::poll_fn(move |context| body.poll_recv(context));
    let mut response = warp::reply::stream(body).into_response();
    let map = response.headers_mut();
    map.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
    map.insert(header::CONTENT_LENGTH, size.into());
    map.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    Ok(Reply::ready(response).header(header::CONTENT_DISPOSITION, &name).rev(rev))
}

/// Sends the backup file. If reading the file fails or the client stalls, the response ends early. The client
/// can detect this, because the body is shorter than its `Content-Length`.
async fn send(mut backup: Backup, pieces: Pieces) {
    loop {
        let piece = match backup.next_piece().await {
            Ok(None) => return,
            Ok(Some(piece)) => Ok(piece),
            Err(error) => {
                tracing::error!(error = %Chain(&error), "a backup was cut short");
                Err(error)
            }
        };
        let is_last = piece.is_err();
        match pieces.send_timeout(piece, STALL_TIMEOUT).await {
            Ok(()) if is_last => return,
            Ok(()) => {}
            Err(mpsc::error::SendTimeoutError::Timeout(_)) => {
                tracing::warn!("the reader of a backup is too slow: closing the connection");
                return;
            }
            Err(mpsc::error::SendTimeoutError::Closed(_)) => return,
        }
    }
}

/// `GET /cluster/backup/files/{id}`: sends a file as the nodes store it.
pub async fn file(gateway: Arc<Gateway>, call: Call) -> Answered {
    gateway.actors()?;
    let id = id_of(&call)?;
    let copy = gateway.artifacts.read_copy(id).await?;
    let copy = copy.ok_or_else(|| Refusal::not_found(format!("the nodes store no file {id}")))?;
    let mut blocks = parking_lot::Mutex::new(copy.blocks);
    let body = futures::stream::poll_fn(move |context| {
        blocks.get_mut().poll_next_unpin(context).map_err(io::Error::other)
    });
    Ok(Reply::ready(warp::reply::stream(body).into_response())
        .header(header::CONTENT_TYPE, "application/octet-stream")
        .header(header::CONTENT_LENGTH, &copy.bytes.to_string()))
}

impl From<BackupError> for Refusal {
    fn from(error: BackupError) -> Self {
        match error {
            BackupError::Busy => Refusal::new(codes::LIMIT_EXCEEDED, error.to_string()).retry_after(BUSY_FOR),
            BackupError::Stopped => Unavailable::ShuttingDown.into(),
            BackupError::Nothing => Unavailable::NoLeader.into(),
            error => {
                tracing::error!(error = %Chain(&error), "a backup cannot be made");
                Refusal::new(codes::INTERNAL, "this node cannot copy its data").hint("ask another node")
            }
        }
    }
}
