//! Keeps the stored bytes of artifacts and caches among the worker's copies, under their hash. A problem with a
//! copy never fails a transfer.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Seek, Write};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use aws_lc_rs::digest::{Context, SHA256};
use orc_client::ArtifactDownload;
use orc_client::wire::Artifact;
use tempfile::NamedTempFile;
use tokio::io::{AsyncWriteExt, BufWriter};

use super::{PIECE_BYTES, UnpackError, until_dropped};
use crate::workspaces::copies::{ARTIFACT, Copies, HeldCopy};

const CONTENT: &str = "content";
/// Another worker may freeze during its download, so the wait for it ends after this time and that of a slow transfer.
const WAIT_MIN: Duration = Duration::from_secs(10);
const SLOW_BYTES_PER_SECOND: u64 = 2 << 20;

/// How a verified copy was obtained.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Obtained {
    Kept,
    Downloaded,
    /// Downloaded in place of a damaged copy.
    Repaired,
}

/// Returns the verified bytes that `download` would yield, or `None` if the worker cannot keep them. `file` must
/// be a node's answer, because a hash alone gives no right to read.
pub(crate) async fn open_copy(
    copies: &Copies,
    file: &Artifact,
    is_cache: bool,
    download: ArtifactDownload,
    progress: &AtomicU64,
) -> Result<Option<(File, Obtained)>, orc_client::Error> {
    let Some((hash, bytes)) = stored_as(file) else { return Ok(None) };
    let wait = WAIT_MIN + Duration::from_secs(bytes / SLOW_BYTES_PER_SECOND);
    let name = name_of(hash, is_cache);
    let hold = || tokio::time::timeout(wait, copies.hold(&name));
    let Ok(Ok(mut held)) = hold().await else { return Ok(None) };
    if let Ok(content) = open_content(&held) {
        // Parallel steps hash at the same time. Only a repair needs the lock.
        drop(held);
        if let Ok(content) = verify(Ok(content), hash.to_owned(), bytes).await {
            return Ok(Some((content, Obtained::Kept)));
        }
        let Ok(Ok(again)) = hold().await else { return Ok(None) };
        held = again;
    }
    let obtained = match verify(open_content(&held), hash.to_owned(), bytes).await {
        Ok(content) => return Ok(Some((content, Obtained::Kept))),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Obtained::Downloaded,
        Err(_) => Obtained::Repaired,
    };
    if held.clear().is_err() || bytes > copies.room() {
        return Ok(None);
    }
    match fill(&held, download, progress).await {
        Ok(content) => Ok(Some((content, obtained))),
        Err(UnpackError::Download(error)) => Err(error),
        Err(UnpackError::Files(error)) => {
            tracing::warn!(folder = %held.path().display(), %error, "a copy cannot be written");
            Ok(None)
        }
    }
}

/// The hash and the length of a file's bytes in the store.
fn stored_as(file: &Artifact) -> Option<(&str, u64)> {
    let (hash, bytes) =
        file.stored_sha256.as_deref().zip(file.stored_bytes).unwrap_or((file.sha256.as_str(), file.bytes));
    (hash.len() == 64 && hash.bytes().all(|digit| digit.is_ascii_hexdigit())).then_some((hash, bytes))
}

fn name_of(hash: &str, is_cache: bool) -> String {
    format!("{}{hash}", if is_cache { "cache-" } else { ARTIFACT })
}

fn open_content(held: &HeldCopy) -> io::Result<File> {
    super::open_file(&File::open(held.path())?, CONTENT.as_ref())
}

async fn verify(file: io::Result<File>, expected: String, bytes: u64) -> io::Result<File> {
    let mut file = file?;
    until_dropped(move |is_cancelled| {
        if file.metadata()?.len() != bytes || sha256(&file, is_cancelled)? != expected {
            return Err(io::ErrorKind::InvalidData.into());
        }
        file.rewind().map(|()| file)
    })
    .await
}

/// Hashes the rest of a file, and returns hexadecimal digits.
pub(crate) fn sha256(file: &File, is_cancelled: &dyn Fn() -> bool) -> io::Result<String> {
    let (mut input, mut hash) = (BufReader::with_capacity(PIECE_BYTES, file), Context::new(&SHA256));
    while !input.fill_buf()?.is_empty() {
        if is_cancelled() {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        hash.update(input.buffer());
        input.consume(input.buffer().len());
    }
    Ok(hex::encode(hash.finish()))
}

async fn fill(
    held: &HeldCopy,
    mut download: ArtifactDownload,
    progress: &AtomicU64,
) -> Result<File, UnpackError> {
    let draft = NamedTempFile::new_in(held.path())?;
    let mut output = BufWriter::with_capacity(PIECE_BYTES, tokio::fs::File::from_std(draft.reopen()?));
    while let Some(piece) = download.next_piece().await? {
        progress.fetch_add(piece.len() as u64, Ordering::Relaxed);
        output.write_all(&piece).await?;
    }
    output.flush().await?;
    Ok(draft.persist(held.path().join(CONTENT)).map_err(io::Error::from)?)
}

/// The bytes of an upload, whose hash is not yet known.
pub(super) struct Draft {
    file: NamedTempFile,
    bytes: u64,
    bytes_max: u64,
    copies: Copies,
    _held: HeldCopy,
}

impl Draft {
    pub(super) fn new(copies: Copies) -> Option<Self> {
        let held = copies.try_hold(&format!("draft-{}", crate::random_name())).ok()??;
        let file = NamedTempFile::new_in(held.path()).ok()?;
        Some(Self { file, bytes: 0, bytes_max: copies.room(), copies, _held: held })
    }

    /// Returns `None` if there is no room.
    pub(super) fn with(mut self, piece: &[u8]) -> Option<Self> {
        self.bytes += piece.len() as u64;
        (self.bytes <= self.bytes_max && self.file.write_all(piece).is_ok()).then_some(self)
    }

    /// Does nothing if the node has stored the upload in another encoding.
    pub(super) fn keep_as(self, stored: &Artifact, is_cache: bool) {
        if let Some((hash, _)) = stored_as(stored).filter(|(_, bytes)| *bytes == self.bytes)
            && let Ok(Some(held)) = self.copies.try_hold(&name_of(hash, is_cache))
        {
            self.file.persist(held.path().join(CONTENT)).ok();
        }
    }
}
