//! Reads an artifact or a cache, or a range of it. Any node can read any file.

use std::{ops::Range, sync::Arc};

use bytes::Bytes;
use futures::{
    StreamExt, TryStreamExt,
    stream::{self, BoxStream},
};
use orc_api::FileEncoding;
use orc_domain::{Artifact, ArtifactCommand, ArtifactId, ArtifactPlace, Rules, Unavailable};

use super::{
    ArtifactError, ArtifactStore,
    codec::Decoder,
    copies::{Reader, WINDOW},
    disk::{self, BLOCK},
    error::lost,
    peer::compute,
};
use crate::secrets::FileKey;

type Pieces = BoxStream<'static, Result<Bytes, ArtifactError>>;

impl ArtifactStore {
    /// With an `encoding`, the range and the bytes are those of the blob. The stream ends early at a shutdown.
    pub async fn download(
        self: &Arc<Self>,
        file: &Artifact,
        range: Range<u64>,
        encoding: Option<FileEncoding>,
    ) -> Result<Pieces, ArtifactError> {
        if file.is_expired {
            return Err(lost(file.id(), "it has expired (artifacts.age)"));
        }
        let turn = self.turn(1).await?;
        let reads_lost_object = file.is_lost() && file.nodes().is_none() && !range.is_empty();
        let opened = open(self, file, range, encoding).await;
        if !file.is_lost() && opened.as_ref().is_err_and(ArtifactError::is_loss) {
            record_loss(self, file).await?;
        } else if reads_lost_object && opened.is_ok() && self.cluster.rules() >= Rules::V5 {
            // If this fails, the next download clears the mark.
            let _ = self.propose(ArtifactCommand::MarkFound(file.blob())).await;
        }
        let pieces = opened?.take_until(self.draining()).inspect(move |_| {
            let _held = &turn;
        });
        Ok(pieces.boxed())
    }

    /// Reads a part of a bundle of logs. Returns `None` if the file is lost.
    pub(crate) async fn read_logs(
        self: &Arc<Self>,
        file: &Artifact,
        range: Range<u64>,
    ) -> Result<Option<Vec<u8>>, ArtifactError> {
        let length = range.end - range.start;
        let read = async { self.download(file, range, None).await?.try_collect::<Vec<Bytes>>().await };
        match read.await.map(|pieces| pieces.concat()) {
            Ok(bytes) if bytes.len() as u64 == length => Ok(Some(bytes)),
            Ok(_) => Err(Unavailable::ShuttingDown.into()),
            Err(error) if error.is_loss() => Ok(None),
            Err(error) => Err(error),
        }
    }
}

/// Reads the first piece at once. A client that resumes at an unreadable block then receives the reason
/// instead of another broken body.
async fn open(
    store: &Arc<ArtifactStore>,
    file: &Artifact,
    range: Range<u64>,
    encoding: Option<FileEncoding>,
) -> Result<Pieces, ArtifactError> {
    let pieces = match file.compressed.as_ref().filter(|_| encoding.is_none() && !range.is_empty()) {
        Some(compressed) => {
            let frames = &compressed.stream.frames;
            let first = frames.iter().rfind(|frame| frame.plain <= range.start).copied().unwrap_or_default();
            let end = frames
                .iter()
                .find(|frame| frame.plain >= range.end)
                .map_or(file.blob_bytes(), |frame| frame.stored);
            let input = decrypted(store, file, first.stored..end).await?;
            let decoder = Decoder::new().map_err(ArtifactError::Encoding)?;
            let reader = PlainReader {
                store: store.clone(),
                id: file.id(),
                input,
                decoder,
                offset: first.plain,
                range,
            };
            stream::try_unfold(reader, PlainReader::next_piece).boxed()
        }
        None => decrypted(store, file, range).await?,
    };
    let mut pieces = pieces.fuse();
    let first = pieces.try_next().await?;
    Ok(stream::iter(first.map(Ok)).chain(pieces).boxed())
}

/// Decompresses a blob from the start of a frame, and returns a range of its content.
struct PlainReader {
    store: Arc<ArtifactStore>,
    id: ArtifactId,
    input: Pieces,
    decoder: Decoder,
    /// The position of the decoder in the plain content.
    offset: u64,
    range: Range<u64>,
}

impl PlainReader {
    async fn next_piece(mut self) -> Result<Option<(Bytes, Self)>, ArtifactError> {
        let id = self.id;
        while self.offset < self.range.end {
            let mut decoder = self.decoder;
            if decoder.needs_input() {
                decoder.input =
                    self.input.try_next().await?.ok_or_else(|| lost(id, "its stream ends early"))?;
            }
            let decoded = compute(&self.store, move || {
                let mut output = vec![0; BLOCK];
                decoder.decode(&mut output).map(|length| (Bytes::copy_from_slice(&output[..length]), decoder))
            });
            let (content, decoder) =
                decoded.await?.map_err(|error| lost(id, &format!("its stream is damaged: {error}")))?;
            let piece = part_in(&content, self.offset, &self.range);
            self.decoder = decoder;
            self.offset += content.len() as u64;
            if !piece.is_empty() {
                return Ok(Some((piece, self)));
            }
        }
        Ok(None)
    }
}

/// The part of `content`, which begins at `offset`, that lies in `range`.
fn part_in(content: &Bytes, offset: u64, range: &Range<u64>) -> Bytes {
    let within = |position: u64| position.saturating_sub(offset).min(content.len() as u64) as usize;
    content.slice(within(range.start)..within(range.end))
}

async fn decrypted(
    store: &Arc<ArtifactStore>,
    file: &Artifact,
    range: Range<u64>,
) -> Result<Pieces, ArtifactError> {
    let key = file.checkpoint.as_ref().map(|checkpoint| {
        FileKey::open(&store.cluster, file.id(), &checkpoint.key)
            .ok_or_else(|| lost(file.id(), "it was encrypted with another cluster.pem"))
    });
    let (key, mut offset) = (key.transpose()?, range.start);
    let decrypt = move |piece: Bytes| {
        let start = offset;
        offset += piece.len() as u64;
        key.as_ref().map(|key| key.apply(start, &piece)).unwrap_or(piece)
    };
    Ok(read(store, file, range).await?.map_ok(decrypt).boxed())
}

/// Records the loss before the client learns of it, so that an immediate retry of the run makes the file again.
async fn record_loss(store: &ArtifactStore, file: &Artifact) -> Result<(), ArtifactError> {
    let command = match file.nodes() {
        Some(nodes) => ArtifactCommand::Move { id: file.blob(), add: None, remove: nodes.to_vec() },
        None => ArtifactCommand::MarkMissing(file.blob()),
    };
    store.propose(command).await
}

async fn read(
    store: &Arc<ArtifactStore>,
    file: &Artifact,
    range: Range<u64>,
) -> Result<Pieces, ArtifactError> {
    if range.is_empty() {
        return Ok(stream::empty().boxed());
    }
    if let Some(ArtifactPlace::Bucket { cluster, .. }) = file.content.as_ref().map(|content| &content.place) {
        let bucket = store.bucket.as_ref().ok_or(ArtifactError::NoBucket(file.id()))?;
        return bucket.read(*cluster, file.blob(), range).await;
    }
    let (Range { start, end }, size) = (range, BLOCK as u64);
    let (reader, store) = (Arc::new(Reader::new(store, file)), store.clone());
    let pieces = stream::iter(start / size..end.div_ceil(size)).map(move |index| {
        let (reader, store) = (reader.clone(), store.clone());
        async move {
            let content = disk::content(&reader.block(&store, index).await?);
            Ok(part_in(&content, index * size, &(start..end)))
        }
    });
    Ok(pieces.buffered(WINDOW).boxed())
}
