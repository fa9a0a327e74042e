//! Uploads an artifact or cache, starts over at another node after a failure, and compares the hashes.

use std::{io, path::Path, pin::pin, sync::Arc, time::Duration};

use bytes::{Bytes, BytesMut};
use futures::{Stream, StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use reqwest::{Body, header::CONTENT_TYPE};
use tokio::time::{Instant, timeout_at};
use tokio::{fs::File, io::AsyncReadExt};

use super::Artifacts;
use super::failover::{Failover, SILENCE_MAX};
use super::hash::Sha256;
use crate::Error;
use crate::wire::{self, Artifact, FileEncoding, Problem, UploadQuery, codes, paths};

const PIECE: usize = 512 << 10;
/// The speed at which a busy node decompresses and hashes content.
const UNPACKED_BYTES_PER_SECOND: u64 = 32 << 20;

/// Says which attempt stores a file, and under which name.
#[derive(Clone, Debug)]
pub struct Upload {
    path: String,
    query: UploadQuery,
}

impl Upload {
    /// See [`FileEncoding::WINDOW_LOG_MAX`].
    pub const WINDOW_LOG_MAX: u32 = FileEncoding::WINDOW_LOG_MAX;
    /// See [`FileEncoding::FRAME_BYTES`].
    pub const FRAME_BYTES: u64 = FileEncoding::FRAME_BYTES;

    /// An artifact of a step's running attempt. It replaces the task's earlier artifact of that name.
    #[must_use]
    pub fn artifact(task: &str, token: u64, name: &str) -> Self {
        let mut query = UploadQuery::default();
        (query.token, query.name) = (token, name.to_owned());
        Self { path: paths::fill(paths::TASK_ARTIFACTS, task), query }
    }

    /// A cache of the task's workflow. It replaces the workflow's earlier cache with that key.
    #[must_use]
    pub fn cache(task: &str, token: u64, key: &str) -> Self {
        Self { path: paths::fill(paths::TASK_CACHES, task), ..Self::artifact(task, token, key) }
    }

    /// A part of a checkpoint. `name` is a session, `/conversation`, `/base`, `/changes`, `/final` or `/unsaved`.
    #[must_use]
    pub fn checkpoint(task: &str, token: u64, name: &str) -> Self {
        Self { path: paths::fill(paths::TASK_CHECKPOINTS, task), ..Self::artifact(task, token, name) }
    }

    /// Makes a part of a checkpoint follow the first `position` links of the chain that was found with `chain_seq`.
    #[must_use]
    pub fn in_chain(mut self, chain_seq: u64, position: u8) -> Self {
        (self.query.chain_seq, self.query.position) = (Some(chain_seq), Some(position));
        self
    }

    /// Announces a lower bound for the plain length, so that a file beyond a limit is refused at the start.
    #[must_use]
    pub fn at_least(mut self, bytes: u64) -> Self {
        self.query.bytes = Some(bytes);
        self
    }
}

/// The progress of one attempt to send the content.
struct Sent {
    hash: Sha256,
    last_piece: Instant,
    source_error: Option<io::Error>,
}

impl Artifacts {
    /// Stores the content of a file. See [`Artifacts::upload`].
    ///
    /// # Errors
    /// Returns [`Error::Usage`] if the file cannot be read, or another [`Error`] if the call fails.
    pub async fn upload_file(&self, upload: &Upload, path: &Path) -> Result<Artifact, Error> {
        let unreadable = |error| Error::Usage(format!("{} cannot be read: {error}", path.display()));
        let length = tokio::fs::metadata(path).await.map_err(unreadable)?.len();
        let open = || stream::once(File::open(path.to_owned())).map_ok(pieces).try_flatten();
        self.upload(&upload.clone().at_least(length), open).await
    }

    /// Like [`Artifacts::upload`], but `open(true)` returns the content as a zstd stream. If the node accepts
    /// only plain content, as older releases do, `open(false)` is called and must return that.
    ///
    /// # Errors
    /// Returns the same errors as [`Artifacts::upload`].
    pub async fn upload_compressed<S>(
        &self,
        upload: &Upload,
        mut open: impl FnMut(bool) -> S,
    ) -> Result<Artifact, Error>
    where
        S: Stream<Item = io::Result<Bytes>> + Send + 'static,
    {
        let mut compressed = upload.clone();
        compressed.query.encoding = Some(FileEncoding::Zstd);
        match self.upload(&compressed, || open(true)).await {
            Err(error) if error.code() == codes::BAD_REQUEST => {}
            stored => return stored,
        }
        self.upload(upload, || open(false)).await
    }

    /// Stores a stream, and returns once its content is durable. If a node fails, `open` is called again
    /// and must return the content from its beginning.
    ///
    /// # Errors
    /// Returns [`Error::Usage`] if the stream fails, or another [`Error`] if the call fails.
    pub async fn upload<S>(&self, upload: &Upload, mut open: impl FnMut() -> S) -> Result<Artifact, Error>
    where
        S: Stream<Item = io::Result<Bytes>> + Send + 'static,
    {
        let mut failover = Failover::new(self.client.clone());
        loop {
            let sent = Sent { hash: Sha256::new(), last_piece: Instant::now(), source_error: None };
            let sent = Arc::new(Mutex::new(sent));
            let stored = send(&failover, upload, observed(open(), sent.clone()), &sent).await;
            if let Some(error) = sent.lock().source_error.take() {
                return Err(Error::Usage(format!("the content cannot be read: {error}")));
            }
            match stored {
                Ok(file) => return Ok(file),
                Err(error) => failover.retry(error).await?,
            }
        }
    }
}

fn pieces(file: File) -> impl Stream<Item = io::Result<Bytes>> {
    stream::try_unfold(file, |mut file| async {
        let mut piece = BytesMut::with_capacity(PIECE);
        Ok((file.read_buf(&mut piece).await? > 0).then(|| (piece.freeze(), file)))
    })
}

fn observed(content: impl Stream<Item = io::Result<Bytes>> + Send + 'static, sent: Arc<Mutex<Sent>>) -> Body {
    Body::wrap_stream(content.map(move |piece| {
        let mut sent = sent.lock();
        sent.last_piece = Instant::now();
        let piece = piece.map_err(|error| io::Error::from(sent.source_error.insert(error).kind()));
        piece.inspect(|piece| sent.hash.update(piece))
    }))
}

async fn send(
    failover: &Failover,
    upload: &Upload,
    body: Body,
    sent: &Mutex<Sent>,
) -> Result<Artifact, Error> {
    let url = format!("{}{}{}", failover.node(), upload.path, wire::write_query(&upload.query));
    let request =
        failover.client.http().post(url).header(CONTENT_TYPE, "application/octet-stream").body(body);
    let mut exchange = pin!(async {
        let response = failover.send(request).await?;
        response.bytes().await.map_err(|error| failover.broken(error.into()))
    });
    // The buffers of a connection can hold gigabytes of content in compressed form.
    let to_unpack = upload.query.encoding.and(upload.query.bytes).unwrap_or(0);
    let silence_max = SILENCE_MAX + Duration::from_secs(to_unpack / UNPACKED_BYTES_PER_SECOND);
    let deadline = || sent.lock().last_piece + silence_max;
    let answer = loop {
        match timeout_at(deadline(), &mut exchange).await {
            Ok(answer) => break answer?,
            Err(_) if deadline() <= Instant::now() => return Err(failover.silent()),
            Err(_) => {}
        }
    };
    let file: Artifact = serde_json::from_slice(&answer).map_err(Error::Decode)?;
    // The node changes a transcript in which it finds a secret.
    let is_transcript = wire::transcript::attempt_of(&upload.query.name).is_some();
    let received =
        if upload.query.encoding.is_some() { file.stored_sha256.as_ref() } else { Some(&file.sha256) };
    if !is_transcript && received != Some(&sent.lock().hash.digits()) {
        let detail = format!("the content was damaged on its way to {}", failover.node());
        return Err(Error::Problem(Box::new(Problem::new(codes::STORE_UNAVAILABLE, detail))));
    }
    Ok(file)
}
