//! Downloads of backups and exports. The length of a backup is known in advance, but the length of an export
//! is not.

use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::BoxStream;
use reqwest::Response;
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::time::{Instant, timeout};

use crate::error::TransportError;
use crate::http::{number, read_problem};
use crate::untrusted::RejectedCertificate;
use crate::wire::headers;
use crate::{Client, Error, backoff};

/// Extra time for the node to copy its state before answering. This time is added to the timeout of each
/// attempt.
const PREPARATION_TIMEOUT: Duration = Duration::from_secs(60);
/// The download fails if the node sends nothing for this long.
const SILENCE_MAX: Duration = Duration::from_secs(45);

/// A file that is being downloaded. Dropping it ends the download.
pub struct Download {
    node: String,
    rev: u64,
    size: u64,
    received: u64,
    body: BoxStream<'static, reqwest::Result<Bytes>>,
}

impl Download {
    /// Tries each node in turn until a node starts sending the file.
    pub(crate) async fn begin(client: &Client, target: &str) -> Result<Self, Error> {
        let deadline = Instant::now() + client.timeout();
        let nodes = u32::try_from(client.nodes().len()).unwrap_or(u32::MAX);
        let (mut position, mut attempts, mut refused_in_a_row) = (client.preferred(), 0, 0);
        let mut rejected = RejectedCertificate::default();
        loop {
            let failure = match Self::try_node(client, position, target).await {
                Ok(download) => return Ok(download),
                Err(failure) => failure,
            };
            attempts += 1;
            refused_in_a_row = match &failure {
                Failure::Transport(error) if error.is_refused() => refused_in_a_row + 1,
                Failure::Transport(_) | Failure::Problem(_) => 0,
            };
            let last = failure.into_error(attempts);
            let all_refused = refused_in_a_row >= nodes && client.fails_when_refused(&last);
            let pause = match attempts % nodes {
                0 => backoff::pause(attempts / nodes - 1),
                _ => Duration::ZERO,
            };
            if all_refused || !last.is_retryable() || !client.retries() || Instant::now() + pause >= deadline
            {
                return Err(rejected.explain(last));
            }
            if let Error::Unreachable { last, .. } = last {
                rejected.record(last);
            }
            tokio::time::sleep(pause).await;
            position += 1;
        }
    }

    async fn try_node(client: &Client, position: usize, target: &str) -> Result<Self, Failure> {
        let within = client.attempt_timeout() + PREPARATION_TIMEOUT;
        let node = client.node(position).to_owned();
        let request = client.http().get(format!("{node}{target}"));
        let silent = || TransportError::Silent { node: node.clone(), timeout: within };
        let response = timeout(within, client.send_http(position, request))
            .await
            .map_err(|_| Failure::Transport(silent()))?;
        let response = response.map_err(|error| Failure::Transport(error.into()))?;
        client.record_answer();
        if !response.status().is_success() {
            return Err(Failure::from_response(response, client.attempt_timeout()).await);
        }
        let number = |name| number(response.headers(), name);
        let (rev, size) = (number(headers::ORC_INDEX), number(reqwest::header::CONTENT_LENGTH.as_str()));
        let (rev, size) = (rev.unwrap_or(0), size.unwrap_or(0));
        Ok(Download { node, rev, size, received: 0, body: response.bytes_stream().boxed() })
    }

    /// The log index of the state in the file.
    #[must_use]
    pub fn rev(&self) -> u64 {
        self.rev
    }

    /// The length of the file in bytes, or 0 if it is not known.
    #[must_use]
    pub fn size(&self) -> u64 {
        self.size
    }

    /// The number of bytes that have been received.
    #[must_use]
    pub fn received(&self) -> u64 {
        self.received
    }

    /// Receives the next part of the file. Returns `None` at the end of the file.
    ///
    /// # Errors
    /// Returns [`Error::Unreachable`] if the connection breaks or the node stops sending. The file is then
    /// incomplete and must be discarded.
    pub async fn next_piece(&mut self) -> Result<Option<Bytes>, Error> {
        let last = match timeout(SILENCE_MAX, self.body.next()).await {
            Ok(Some(Ok(piece))) => {
                self.received += piece.len() as u64;
                return Ok(Some(piece));
            }
            Ok(None) if self.size == 0 || self.received == self.size => return Ok(None),
            Ok(None) => TransportError::Lost { node: self.node.clone() },
            Ok(Some(Err(error))) => error.into(),
            Err(_) => TransportError::Silent { node: self.node.clone(), timeout: SILENCE_MAX },
        };
        Err(Error::Unreachable { attempts: 1, executed: Some(false), last })
    }

    /// Writes the rest of the file to `writer`. Returns the total size of the download in bytes.
    ///
    /// # Errors
    /// Returns the same errors as [`Download::next_piece`]. Also returns [`Error::Usage`] if the writer
    /// fails.
    pub async fn write_to(&mut self, writer: &mut (impl AsyncWrite + Unpin)) -> Result<u64, Error> {
        let failed = |error: std::io::Error| Error::Usage(format!("the file cannot be written: {error}"));
        while let Some(piece) = self.next_piece().await? {
            writer.write_all(&piece).await.map_err(failed)?;
        }
        writer.flush().await.map_err(failed)?;
        Ok(self.received)
    }
}

/// The reason why an attempt to start the download failed.
enum Failure {
    Problem(Box<crate::Problem>),
    Transport(TransportError),
}

impl Failure {
    fn into_error(self, attempts: u32) -> Error {
        match self {
            Self::Problem(problem) => Error::Problem(problem),
            Self::Transport(last) => Error::Unreachable { attempts, executed: Some(false), last },
        }
    }

    async fn from_response(response: Response, within: Duration) -> Self {
        let status = response.status().as_u16();
        let body = timeout(within, response.bytes()).await.ok().and_then(Result::ok);
        Self::Problem(Box::new(read_problem(status, &body.unwrap_or_default())))
    }
}
