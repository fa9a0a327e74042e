//! Downloads an artifact or cache, resumes at another node after a failure, and verifies the hash.

use bytes::Bytes;
use reqwest::{Response, StatusCode, header::RANGE};
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::time::timeout;

use super::failover::{Failover, SILENCE_MAX};
use super::hash::Sha256;
use crate::wire::{self, ArtifactRef, DownloadQuery, FileEncoding, Problem, codes, paths};
use crate::{Client, Error, TransportError};

/// An artifact or cache that is being downloaded. Dropping it ends the download.
pub struct ArtifactDownload {
    file: ArtifactRef,
    query: DownloadQuery,
    failover: Failover,
    response: Option<Response>,
    received: u64,
    hash: Sha256,
}

impl ArtifactDownload {
    pub(super) fn new(client: Client, file: ArtifactRef, encoding: Option<FileEncoding>) -> Self {
        let mut query = DownloadQuery::default();
        query.encoding = encoding;
        Self {
            file,
            query,
            failover: Failover::new(client),
            response: None,
            received: 0,
            hash: Sha256::new(),
        }
    }

    /// Receives the next part of the file. Returns `None` once the whole file has arrived with the right hash.
    ///
    /// # Errors
    /// Returns an [`Error`] if no node can send the file. The code is `ARTIFACT_LOST` if the content does
    /// not match the reference. The parts received so far must then be discarded.
    pub async fn next_piece(&mut self) -> Result<Option<Bytes>, Error> {
        while self.received < self.file.bytes {
            match timeout(SILENCE_MAX, self.receive()).await.unwrap_or_else(|_| Err(self.failover.silent())) {
                Ok(piece) => {
                    self.failover.record_progress();
                    self.received += piece.len() as u64;
                    self.hash.update(&piece);
                    return Ok(Some(piece));
                }
                Err(error) => self.failover.retry(error).await?,
            }
        }
        let hash = self.hash.digits();
        if self.received != self.file.bytes || !hash.eq_ignore_ascii_case(&self.file.sha256) {
            return Err(self.mismatch(&format!("its SHA-256 hash is {hash}, not {}", self.file.sha256)));
        }
        Ok(None)
    }

    /// Writes the rest of the file to `writer`. Returns the length of the file.
    ///
    /// # Errors
    /// Returns the same errors as [`ArtifactDownload::next_piece`], or [`Error::Usage`] if the writer fails.
    pub async fn write_to(&mut self, writer: &mut (impl AsyncWrite + Unpin)) -> Result<u64, Error> {
        let failed = |error: std::io::Error| Error::Usage(format!("the file cannot be written: {error}"));
        while let Some(piece) = self.next_piece().await? {
            writer.write_all(&piece).await.map_err(failed)?;
        }
        writer.flush().await.map_err(failed)?;
        Ok(self.received)
    }

    async fn receive(&mut self) -> Result<Bytes, Error> {
        let mut response = match self.response.take() {
            Some(response) => response,
            None => self.request().await?,
        };
        let piece = response.chunk().await.map_err(|error| self.failover.broken(error.into()))?;
        let piece = piece.ok_or_else(|| {
            self.failover.broken(TransportError::Lost { node: self.failover.node().to_owned() })
        })?;
        self.response = Some(response);
        Ok(piece)
    }

    async fn request(&self) -> Result<Response, Error> {
        let path = paths::fill(paths::ARTIFACT_CONTENT, &self.file.id);
        let url = format!("{}{path}{}", self.failover.node(), wire::write_query(&self.query));
        let request = self.failover.client.http().get(url).header(RANGE, format!("bytes={}-", self.received));
        let response = self.failover.send(request).await?;
        if self.received > 0 && response.status() != StatusCode::PARTIAL_CONTENT {
            let reason = "a proxy ignores the Range header, so the download cannot resume".to_owned();
            return Err(self
                .failover
                .broken(TransportError::Unreachable { node: self.failover.node().to_owned(), reason }));
        }
        if response.content_length().is_some_and(|rest| rest != self.file.bytes - self.received) {
            return Err(self.mismatch(&format!("its length is not {} bytes", self.file.bytes)));
        }
        Ok(response)
    }

    fn mismatch(&self, reason: &str) -> Error {
        let detail = format!("{} does not match its reference: {reason}", self.file.id);
        let hint = Some(
            "make the file again: orc runs retry RUN, or orc runs rerun RUN --from-step STEP".to_owned(),
        );
        Error::Problem(Box::new(Problem { hint, ..Problem::new(codes::ARTIFACT_LOST, detail) }))
    }
}
