//! Reads the body of an upload within its limits, and cuts its blob into blocks.

use std::{io, mem, time::Duration};

use bytes::{Bytes, BytesMut};
use futures::{StreamExt, stream};
use orc_domain::{ArtifactRejection, Unavailable};
use tokio::time::timeout;

use super::{
    ArtifactError, ArtifactStore,
    codec::Transcoder,
    copies::Blocks,
    disk::{BLOCK, CHECKSUM, seal},
    peer::compute,
};
use crate::secrets::FileKey;

/// The time limit for receiving one block.
const BLOCK_TIMEOUT: Duration = Duration::from_secs(60);

/// The bytes of a file as they arrive. The stream must be fused.
pub type Content = stream::BoxStream<'static, io::Result<Bytes>>;

/// A number of bytes, and the rejection for a larger number.
type Limit = Option<(u64, ArtifactRejection)>;

pub(super) struct Incoming<'a> {
    body: &'a mut Content,
    /// Received bytes that belong to the next piece.
    rest: Bytes,
    has_ended: bool,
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
        let content = self.transcoder.output.split_to(length).freeze();
        let mut block = BytesMut::with_capacity(length + CHECKSUM);
        block.extend_from_slice(&self.key.as_ref().map(|key| key.apply(offset, &content)).unwrap_or(content));
        Ok(Some(seal(offset / BLOCK as u64, block)))
    }

    async fn transcode(&mut self, store: &ArtifactStore) -> Result<(), ArtifactError> {
        let piece = match self.transcoder.needs_input() {
            true => {
                Some(timeout(BLOCK_TIMEOUT, self.piece()).await.map_err(|_| ArtifactError::SlowContent)??)
            }
            false => None,
        };
        self.has_ended = piece.as_ref().is_some_and(Bytes::is_empty);
        let mut transcoder = mem::take(&mut self.transcoder);
        let stepped = compute(store, move || transcoder.step(piece).map(|()| transcoder)).await?;
        self.transcoder = stepped.map_err(ArtifactError::Encoding)?;
        check(&self.plain_limit, self.transcoder.plain_bytes())
    }

    /// All pieces but the last have one length, so equal bodies give equal frames.
    async fn piece(&mut self) -> Result<Bytes, ArtifactError> {
        let mut piece = BytesMut::with_capacity(BLOCK);
        while piece.len() < BLOCK {
            if self.rest.is_empty() {
                let Some(received) = self.body.next().await else { break };
                self.rest = received.map_err(ArtifactError::BrokenContent)?;
            }
            piece.extend_from_slice(&self.rest.split_to(self.rest.len().min(BLOCK - piece.len())));
        }
        Ok(piece.freeze())
    }
}

pub(super) fn check(limit: &Limit, bytes: u64) -> Result<(), ArtifactError> {
    match limit {
        Some((bytes_max, rejection)) if bytes > *bytes_max => Err(rejection.clone().into()),
        Some(_) | None => Ok(()),
    }
}
