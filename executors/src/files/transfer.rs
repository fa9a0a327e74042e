//! Connects the blocking tar code to uploads and downloads. A short queue bounds the memory of a transfer.
//! When a transfer is dropped, its queue closes and its thread ends.

use std::fs::File;
use std::io::{self, BufReader, BufWriter, Cursor, Read, Seek, Write};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures::StreamExt;
use futures::stream::BoxStream;
use orc_client::ArtifactDownload;
use orc_client::wire::Artifact;
use rustix::fs::{Mode, OFlags, openat};
use tokio::sync::{mpsc, oneshot};
use tokio::task::spawn_blocking;

use super::{
    Journal, PIECE_BYTES, QUEUED_PIECES_MAX, Selection, about,
    compression::{compress, decompressed},
    kept::Draft,
    pack::Survey,
    read_ahead::read_ahead,
    unpack::{Restoring, Unpacked, check_conflicts, unpack},
};
use crate::workspaces::copies::Copies;

/// The reason why an artifact could not be unpacked.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum UnpackError {
    /// The download failed, or its hash is wrong.
    #[error(transparent)]
    Download(#[from] orc_client::Error),
    /// The archive is invalid, or a file cannot be written.
    #[error(transparent)]
    Files(#[from] io::Error),
}

/// Downloads an artifact into a folder, and returns the number of its files, folders and links. The folder is
/// created if necessary, and existing files are replaced. Nothing is written outside the folder.
///
/// # Errors
/// Returns an [`UnpackError`]. The files that were complete before the error remain.
pub async fn unpack_artifact(download: ArtifactDownload, into: &Path) -> Result<u64, UnpackError> {
    let target = std::fs::create_dir_all(into).and_then(|()| File::open(into)).map_err(about(into))?;
    let content = Content {
        source: Source::Download(Box::new(download)),
        is_compressed: false,
        bytes_max: u64::MAX,
        floor: None,
    };
    Ok(receive(content, target, None, &AtomicU64::new(0), std::future::pending()).await?.entries)
}

/// The bytes of a stored archive.
pub(crate) struct Content {
    pub(crate) source: Source,
    pub(crate) is_compressed: bool,
    /// The stated length of the plain archive.
    pub(crate) bytes_max: u64,
    /// No file of an artifact gets an earlier time.
    pub(crate) floor: Option<std::time::SystemTime>,
}

pub(crate) enum Source {
    Download(Box<ArtifactDownload>),
    Verified(File),
}

/// Unpacks an archive and counts the downloaded bytes in `progress`. For a cache, the target stays unchanged
/// until the whole download has been verified and has no conflict with the target. Writing has stopped when
/// this function returns.
pub(crate) async fn receive(
    Content { source, is_compressed, bytes_max, floor }: Content,
    target: File,
    cache: Option<Restoring>,
    progress: &AtomicU64,
    cancelled: impl Future<Output = ()>,
) -> Result<Unpacked, UnpackError> {
    let (sender, pieces) = mpsc::channel(QUEUED_PIECES_MAX);
    let (mut download, piece, spooled) = match source {
        Source::Download(download) => (Some(download), Some(Cursor::default()), None),
        Source::Verified(file) => (None, None, Some(file)),
    };
    let mut input = Incoming { pieces, piece, spooled, ignores_abort: false };
    let writer = spawn_blocking(move || {
        if cache.is_some() && input.spooled.is_none() {
            input.spool(&target)?;
        }
        if let Some(cache) = cache.as_ref().filter(|cache| !cache.is_absent) {
            check_conflicts(plain(&mut input, is_compressed)?, bytes_max, &target, cache)?;
            input.spooled.as_mut().map_or(Ok(()), Seek::rewind)?;
        }
        let mut journal = None;
        if let Some((cache, archive)) =
            cache.as_ref().filter(|cache| cache.is_shared).zip(input.spooled.as_ref())
        {
            journal = Journal::begin(&target, archive, is_compressed, cache)?;
            input.ignores_abort = true;
        }
        // A thread that waits for a download would delay the report of an invalid archive.
        let unpack = |archive: &mut dyn Read| match floor {
            Some(floor) => super::unpack::unpack_after(archive, bytes_max, target, floor),
            None => unpack(archive, bytes_max, target, cache),
        };
        let unpacked = if is_compressed && input.spooled.is_some() {
            read_ahead(decompressed(&mut input)?, |mut archive| unpack(&mut archive))
        } else {
            let unpacked = unpack(&mut plain(&mut input, is_compressed)?)?;
            // The hash is known only after the last byte, which may follow the archive's end marker.
            io::copy(&mut input, &mut io::sink()).map(|_| unpacked)
        };
        if let Some(journal) =
            journal.filter(|_| !unpacked.as_ref().is_err_and(super::PartlyUnpacked::caused))
        {
            journal.remove();
        }
        unpacked
    });
    let forward = async {
        while let Some(download) = &mut download
            && let Some(piece) = download.next_piece().await?
        {
            progress.fetch_add(piece.len() as u64, Ordering::Relaxed);
            if sender.send(Some(piece)).await.is_err() {
                return Ok(());
            }
        }
        // Sending fails only if the writer has failed, and its error is returned below.
        sender.send(None).await.ok();
        sender.closed().await;
        Ok::<(), orc_client::Error>(())
    };
    let forwarded = tokio::select! {
        forwarded = forward => forwarded,
        () = cancelled => Ok(()),
    };
    drop(sender);
    let written = writer.await.map_err(io::Error::other)?;
    forwarded?;
    Ok(written?)
}

pub(super) fn plain<'a>(
    input: impl Read + 'a,
    is_compressed: bool,
) -> io::Result<BufReader<Box<dyn Read + 'a>>> {
    let input: Box<dyn Read + 'a> =
        if is_compressed { Box::new(decompressed(input)?) } else { Box::new(input) };
    Ok(BufReader::with_capacity(PIECE_BYTES, input))
}

/// Reads a download. A piece of `None` marks its verified end, and a closed queue marks an abort.
struct Incoming<P> {
    pieces: mpsc::Receiver<Option<P>>,
    piece: Option<Cursor<P>>,
    spooled: Option<File>,
    ignores_abort: bool,
}

impl<P: AsRef<[u8]>> Incoming<P> {
    /// Reads the whole download into a file without a name, preferably on the disk of `folder`.
    fn spool(&mut self, folder: &File) -> io::Result<()> {
        let file = openat(folder, ".", OFlags::TMPFILE | OFlags::RDWR | OFlags::CLOEXEC, Mode::RUSR);
        let file = file.map(File::from).or_else(|_| tempfile::tempfile())?;
        let mut writer = BufWriter::with_capacity(PIECE_BYTES, file);
        io::copy(self, &mut writer)?;
        self.spooled.insert(writer.into_inner()?).rewind()
    }
}

impl<P: AsRef<[u8]>> Read for Incoming<P> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.pieces.is_closed() && !self.ignores_abort {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        while let Some(piece) = &mut self.piece {
            let length = piece.read(buffer)?;
            if length > 0 || buffer.is_empty() {
                return Ok(length);
            }
            self.piece = self.pieces.blocking_recv().ok_or(io::ErrorKind::BrokenPipe)?.map(Cursor::new);
        }
        self.spooled.as_mut().map_or(Ok(0), |file| file.read(buffer))
    }
}

/// Counts the selected files and their bytes.
pub(crate) async fn measure(selection: Selection) -> io::Result<(Selection, Survey)> {
    until_dropped(move |is_cancelled| selection.measure(is_cancelled).map(|survey| (selection, survey))).await
}

/// Hashes the names and contents of the selected files.
pub(crate) async fn hash(selection: Selection) -> io::Result<[u8; 32]> {
    until_dropped(move |is_cancelled| selection.hash(is_cancelled)).await
}

/// Runs `work` on another thread. Its argument returns true once the future has been dropped.
pub(crate) async fn until_dropped<T: Send + 'static>(
    work: impl FnOnce(&dyn Fn() -> bool) -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let (sender, answer) = oneshot::channel();
    spawn_blocking(move || {
        let result = work(&|| sender.is_closed());
        sender.send(result).ok();
    });
    answer.await.map_err(io::Error::other)?
}

/// Packs a selection for each try of an upload, and keeps the bytes of the last try.
pub(crate) struct Packing {
    selection: Arc<Selection>,
    copies: Option<Copies>,
    /// Counts the plain bytes.
    progress: Arc<AtomicU64>,
    draft: Option<oneshot::Receiver<Option<Draft>>>,
}

impl Packing {
    pub(crate) fn new(selection: Selection, copies: Option<Copies>, progress: Arc<AtomicU64>) -> Self {
        Self { selection: Arc::new(selection), copies, progress, draft: None }
    }

    pub(crate) fn start<P: From<Vec<u8>> + 'static>(
        &mut self,
        is_compressed: bool,
    ) -> BoxStream<'static, io::Result<P>> {
        let (selection, copies, progress) =
            (self.selection.clone(), self.copies.clone(), self.progress.clone());
        let (finished, draft) = oneshot::channel();
        self.draft = Some(draft);
        progress.store(0, Ordering::Relaxed);
        pieces_from(move |sender| {
            let mut draft = copies.and_then(Draft::new);
            let output = in_pieces(|piece| {
                draft = draft.take().and_then(|draft| draft.with(piece));
                send_piece(sender, piece)
            });
            let pack = |output: &mut dyn Write| {
                let counted = in_pieces(|piece| {
                    progress.fetch_add(piece.len() as u64, Ordering::Relaxed);
                    if sender.is_closed() {
                        Err(io::ErrorKind::BrokenPipe.into())
                    } else {
                        output.write_all(piece)
                    }
                });
                selection.pack(counted, &|| sender.is_closed())
            };
            encode(pack, output, is_compressed)?;
            finished.send(draft).ok();
            Ok(())
        })
    }

    pub(crate) fn keep_as(self, stored: &Artifact, is_cache: bool) {
        if let Some(draft) = self.draft.and_then(|mut draft| draft.try_recv().ok()?) {
            draft.keep_as(stored, is_cache);
        }
    }
}

/// Reads a file for one try of an upload.
pub(crate) fn file_pieces<P: From<Vec<u8>> + 'static>(
    path: &Path,
    is_compressed: bool,
) -> BoxStream<'static, io::Result<P>> {
    let file = File::open(path);
    pieces_from(move |sender| {
        let copy = |output: &mut dyn Write| {
            io::copy(&mut BufReader::with_capacity(PIECE_BYTES, file?), output).map(drop)
        };
        encode(copy, in_pieces(|piece| send_piece(sender, piece)), is_compressed)
    })
}

type PieceSender = mpsc::Sender<io::Result<Vec<u8>>>;

/// Runs `produce` on another thread. Its error ends the stream.
fn pieces_from<P: From<Vec<u8>> + 'static>(
    produce: impl FnOnce(&PieceSender) -> io::Result<()> + Send + 'static,
) -> BoxStream<'static, io::Result<P>> {
    let (sender, mut pieces) = mpsc::channel::<io::Result<Vec<u8>>>(QUEUED_PIECES_MAX);
    spawn_blocking(move || {
        if let Err(error) = produce(&sender) {
            // Sending fails only if the upload has already ended.
            sender.blocking_send(Err(error)).ok();
        }
    });
    futures::stream::poll_fn(move |context| pieces.poll_recv(context).map_ok(P::from)).boxed()
}

fn send_piece(sender: &PieceSender, piece: &[u8]) -> io::Result<()> {
    sender.blocking_send(Ok(piece.to_vec())).map_err(|_| io::ErrorKind::BrokenPipe.into())
}

/// Compresses on one thread while `pack` reads files on another.
fn encode(
    pack: impl FnOnce(&mut dyn Write) -> io::Result<()> + Send,
    mut output: impl Write,
    is_compressed: bool,
) -> io::Result<()> {
    if !is_compressed {
        return pack(&mut output).and_then(|()| output.flush());
    }
    let (sender, pieces) = std::sync::mpsc::sync_channel(QUEUED_PIECES_MAX);
    std::thread::scope(|scope| {
        let packer = std::thread::Builder::new().spawn_scoped(scope, move || {
            pack(&mut Outgoing(|piece: &[u8]| {
                sender.send(piece.to_vec()).map_err(|_| io::Error::from(io::ErrorKind::BrokenPipe))
            }))
        })?;
        let compressed = compress(pieces, output);
        compressed.and(packer.join().unwrap_or_else(|_| Err(io::Error::other("packing panicked"))))
    })
}

fn in_pieces<F: FnMut(&[u8]) -> io::Result<()>>(send: F) -> BufWriter<Outgoing<F>> {
    BufWriter::with_capacity(PIECE_BYTES, Outgoing(send))
}

struct Outgoing<F>(F);

impl<F: FnMut(&[u8]) -> io::Result<()>> Write for Outgoing<F> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        (self.0)(bytes).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
