//! Decides whether, when and at which node a failed transfer continues. A transfer has no overall time limit.

use std::time::Duration;

use reqwest::{RequestBuilder, Response};
use tokio::time::{Instant, sleep, timeout};

use crate::http::read_problem;
use crate::untrusted::{RejectedCertificate, is_untrusted};
use crate::wire::codes;
use crate::{Client, Error, TransportError, backoff};

/// A transfer moves to the next node if it makes no progress for this long.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(45);
/// How long a transfer waits while all nodes are busy with other transfers.
const BUSY_MAX: Duration = Duration::from_secs(600);

pub(super) struct Failover {
    pub(super) client: Client,
    position: usize,
    failures: u32,
    failing_since: Option<Instant>,
    rejected: RejectedCertificate,
}

impl Failover {
    pub(super) fn new(client: Client) -> Self {
        Self {
            position: client.preferred(),
            client,
            failures: 0,
            failing_since: None,
            rejected: RejectedCertificate::default(),
        }
    }

    pub(super) fn node(&self) -> &str {
        self.client.node(self.position)
    }

    pub(super) fn record_progress(&mut self) {
        (self.failures, self.failing_since) = (0, None);
        self.rejected = RejectedCertificate::default();
    }

    /// Moves to the next node, or returns the error if the transfer must give up. Each node is tried at
    /// least once, because one attempt can take longer than the client's timeout.
    pub(super) async fn retry(&mut self, error: Error) -> Result<(), Error> {
        let nodes = u32::try_from(self.client.nodes().len()).unwrap_or(u32::MAX);
        let patience = match error.code() {
            codes::OVERLOADED => BUSY_MAX,
            codes::INSUFFICIENT_STORAGE => Duration::ZERO,
            _ if self.client.fails_when_refused(&error) => Duration::ZERO,
            _ => self.client.timeout(),
        };
        self.failures += 1;
        let is_late = self.failing_since.get_or_insert_with(Instant::now).elapsed() >= patience;
        if !self.client.retries() || !error.is_retryable() || (is_late && self.failures >= nodes) {
            return Err(self.rejected.explain(error));
        }
        if self.failures <= nodes && is_untrusted(&error) {
            tracing::warn!(node = self.node(), %error, "the node's certificate is not trusted: check ORC_CA");
        } else {
            tracing::debug!(node = self.node(), %error, "a transfer failed and is tried again");
        }
        if let Error::Unreachable { last, .. } = error {
            self.rejected.record(last);
        }
        if self.failures.is_multiple_of(nodes) {
            sleep(backoff::pause(self.failures / nodes - 1)).await;
        }
        self.position += 1;
        Ok(())
    }

    /// Sends a request to the current node, and turns an unsuccessful response into an error.
    pub(super) async fn send(&self, request: RequestBuilder) -> Result<Response, Error> {
        let response = self.client.send_http(self.position, request).await;
        let response = response.map_err(|error| self.broken(error.into()))?;
        self.client.record_answer();
        let status = response.status();
        if status.is_success() {
            self.client.prefer(self.position);
            return Ok(response);
        }
        let body = timeout(SILENCE_MAX, response.bytes()).await.ok().and_then(Result::ok);
        Err(Error::Problem(Box::new(read_problem(status.as_u16(), &body.unwrap_or_default()))))
    }

    pub(super) fn broken(&self, last: TransportError) -> Error {
        Error::Unreachable { attempts: self.failures + 1, executed: None, last }
    }

    pub(super) fn silent(&self) -> Error {
        self.broken(TransportError::Silent { node: self.node().to_owned(), timeout: SILENCE_MAX })
    }
}
