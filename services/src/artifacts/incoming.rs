//! Reads the body of an upload within its limits, and cuts its blob into blocks.

use std::{
    io, mem,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use futures::{StreamExt, stream};
use orc_domain::{ArtifactRejection, Unavailable};
use tokio::time::{Instant, timeout_at};

use super::{
    ArtifactError, ArtifactStore,
    codec::Transcoder,
    copies::Blocks,
    disk::{BLOCK, CHECKSUM, seal},
    peer::compute,
};
use crate::secrets::FileKey;

/// The time limit for receiving one block of plain content.
const BLOCK_TIMEOUT: Duration = Duration::from_secs(60);
/// How long compressed bytes wait for more. Less than one block of them can hold gigabytes of content.
const GATHER_MAX: Duration = Duration::from_secs(1);

/// The bytes of a file as they arrive. The stream must be fused.
pub type Content = stream::BoxStream<'static, io::Result<Bytes>>;

/// A number of bytes, and the rejection for a larger number.
type Limit = Option<(u64, ArtifactRejection)>;

pub(super) struct Incoming<'a> {
    body: &'a mut Content,
    /// Received bytes that belong to the next piece.
    rest: Bytes,
    has_ended: bool,
    /// The number of complete blocks of plain content, and the time spent waiting for the next one.
    plain_blocks: u64,
    waited: Duration,
    /// A lower bound for the plain length.
    pub(super) announced: u64,
    /// The bytes that the blob will still gain if the remaining content compresses equally well.
    pub(super) bytes_to_come: Arc<AtomicU64>,
    pub(super) transcoder: Transcoder,
    pub(super) blob_bytes: u64,
    pub(super) plain_limit: Limit,
    pub(super) blob_limit: Limit,
    key: Option<FileKey>,
}

impl<'a> Incoming<'a> {
    pub(super) fn new(body: &'a mut Content, key: Option<FileKey>) -> Self {
        Incoming {
            body,
            rest: Bytes::new(),
            has_ended: false,
            plain_blocks: 0,
            waited: Duration::ZERO,
            announced: 0,
            bytes_to_come: Arc::default(),
            transcoder: Transcoder::default(),
            blob_bytes: 0,
            plain_limit: None,
            blob_limit: None,
            key,
        }
    }

    pub(super) fn blocks<'b>(&'b mut self, store: &'b ArtifactStore) -> Blocks<'b> {
        let blocks = stream::try_unfold(self, move |incoming| async move {
            let block = tokio::select! {
                biased;
                () = store.draining() => return Err(ArtifactError::from(Unavailable::ShuttingDown)),
                block = incoming.block(store) => block,
            };
            Ok(block?.map(|block| (block, incoming)))
        });
        blocks.boxed()
    }

    async fn block(&mut self, store: &ArtifactStore) -> Result<Option<Bytes>, ArtifactError> {
        while self.transcoder.output.len() < BLOCK && !self.has_ended {
            self.transcode(store).await?;
        }
        let (offset, length) = (self.blob_bytes, self.transcoder.output.len().min(BLOCK));
        if length == 0 {
            return Ok(None);
        }
        self.blob_bytes += length as u64;
        check(&self.blob_limit, self.blob_bytes)?;
        let plain = self.transcoder.plain_bytes().max(1);
        let to_come =
            u128::from(self.announced.saturating_sub(plain)) * u128::from(offset) / u128::from(plain);
        self.bytes_to_come.store(u64::try_from(to_come).unwrap_or(u64::MAX), Ordering::Relaxed);
        let content = self.transcoder.output.split_to(length).freeze();
        let mut block = BytesMut::with_capacity(length + CHECKSUM);
        block.extend_from_slice(&self.key.as_ref().map(|key| key.apply(offset, &content)).unwrap_or(content));
        Ok(Some(seal(offset / BLOCK as u64, block)))
    }

    async fn transcode(&mut self, store: &ArtifactStore) -> Result<(), ArtifactError> {
        let piece = if self.transcoder.needs_input() { Some(self.piece().await?) } else { None };
        self.has_ended = piece.as_ref().is_some_and(Bytes::is_empty);
        let mut transcoder = mem::take(&mut self.transcoder);
        let stepped = compute(store, move || transcoder.step(piece).map(|()| transcoder)).await?;
        self.transcoder = stepped.map_err(ArtifactError::Encoding)?;
        check(&self.plain_limit, self.transcoder.plain_bytes())
    }

    /// All plain pieces but the last have one length, so equal bodies give equal frames.
    async fn piece(&mut self) -> Result<Bytes, ArtifactError> {
        let plain_blocks = self.transcoder.plain_bytes() / BLOCK as u64;
        if plain_blocks > self.plain_blocks {
            (self.plain_blocks, self.waited) = (plain_blocks, Duration::ZERO);
        }
        let time_left = BLOCK_TIMEOUT.checked_sub(self.waited).ok_or(ArtifactError::SlowContent)?;
        let (mut piece, start) = (BytesMut::with_capacity(BLOCK), Instant::now());
        while piece.len() < BLOCK {
            if self.rest.is_empty() {
                let may_be_short = self.transcoder.has_compressed_input() && !piece.is_empty();
                let deadline = start + if may_be_short { GATHER_MAX } else { time_left };
                match timeout_at(deadline, self.body.next()).await {
                    Ok(Some(received)) => self.rest = received.map_err(ArtifactError::BrokenContent)?,
                    Err(_) if !may_be_short => return Err(ArtifactError::SlowContent),
                    Ok(None) | Err(_) => break,
                }
            }
            piece.extend_from_slice(&self.rest.split_to(self.rest.len().min(BLOCK - piece.len())));
        }
        self.waited += start.elapsed();
        Ok(piece.freeze())
    }
}

pub(super) fn check(limit: &Limit, bytes: u64) -> Result<(), ArtifactError> {
    match limit {
        Some((bytes_max, rejection)) if bytes > *bytes_max => Err(rejection.clone().into()),
        Some(_) | None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use orc_api::FileEncoding;

    use super::*;

    /// Sends ten frames of zeros within 250 s, and returns the plain length that was received.
    async fn receive_slowly(frame_bytes: usize) -> Result<u64, ArtifactError> {
        let frame = Bytes::from(zstd::bulk::compress(&vec![0; frame_bytes], 1).unwrap());
        let frames = stream::repeat(frame).take(10).then(|frame| async move {
            tokio::time::sleep(Duration::from_secs(25)).await;
            Ok::<_, io::Error>(frame)
        });
        let mut body = frames.fuse().boxed();
        let mut incoming = Incoming::new(&mut body, None);
        incoming.transcoder = Transcoder::compressed(Some(FileEncoding::Zstd)).unwrap();
        for _ in 0..10 {
            let piece = incoming.piece().await?;
            incoming.transcoder.step(Some(piece)).unwrap();
        }
        Ok(incoming.transcoder.plain_bytes())
    }

    #[tokio::test(start_paused = true)]
    async fn a_compressed_upload_times_out_only_if_its_plain_content_is_slow() {
        assert_eq!(receive_slowly(BLOCK).await.unwrap(), 10 * BLOCK as u64);
        assert!(matches!(receive_slowly(BLOCK / 4).await, Err(ArtifactError::SlowContent)));
    }
}
