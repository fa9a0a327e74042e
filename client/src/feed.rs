//! An event stream that survives broken connections. It reconnects to another node and resumes after the last
//! event that it received.

use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::BoxStream;
use tokio::time::timeout;

use crate::error::is_retryable;
use crate::http::{cluster_of, is_refused, read_problem};
use crate::sse::{SseEvent, SseParser};
use crate::untrusted::RejectedCertificate;
use crate::wire::{Problem, headers};
use crate::{Client, Error, backoff};

/// The client closes a connection that sends a longer line or event.
const EVENT_BYTES_MAX: usize = 4 * 1024 * 1024;
/// A node sends a keep-alive comment line on the event stream every 15 s. The connection is considered lost
/// if nothing arrives for three such intervals.
const SILENCE_MAX: Duration = Duration::from_secs(45);

/// An event stream with its current connection, if there is one.
pub(crate) struct Feed {
    client: Client,
    target: String,
    position: usize,
    /// The id of the cluster in which the event ids of this stream are valid.
    cluster: Option<String>,
    /// The number of consecutive connections that delivered nothing.
    failures: u32,
    rejected: RejectedCertificate,
    connection: Option<Connection>,
}

struct Connection {
    body: BoxStream<'static, reqwest::Result<Bytes>>,
    parser: SseParser<EVENT_BYTES_MAX>,
}

impl Feed {
    /// Creates a stream for `target`, which is a path with a query. The connection is opened when the stream
    /// is first read.
    pub(crate) fn new(client: Client, target: String) -> Self {
        let position = client.preferred();
        Self {
            client,
            target,
            position,
            cluster: None,
            failures: 0,
            rejected: RejectedCertificate::default(),
            connection: None,
        }
    }

    /// Creates a stream whose start the client has just read, and ties it to the cluster that answered.
    pub(crate) fn pinned(client: Client, target: String) -> Self {
        let cluster = client.cluster_seen();
        Self { cluster, ..Self::new(client, target) }
    }

    /// Reads the next chunk from the connection and returns the events in it. If there is no connection, this
    /// method only tries to connect and returns no events. A new connection resumes after the event id
    /// `last`. An error ends the stream.
    pub(crate) async fn read(&mut self, last: &str) -> Result<Vec<SseEvent>, Error> {
        let mut events = Vec::new();
        let Some(connection) = &mut self.connection else {
            self.connect(last).await?;
            return Ok(events);
        };
        let continues = match timeout(SILENCE_MAX, connection.body.next()).await {
            Ok(Some(Ok(chunk))) => connection.parser.push(&chunk, &mut events).is_ok(),
            Ok(Some(Err(_)) | None) | Err(_) => false,
        };
        if continues {
            self.failures = 0;
        } else {
            tracing::debug!(target = %self.target, last, "event stream broke");
            self.connection = None;
            self.position += 1;
        }
        Ok(events)
    }

    /// Tries to connect to one node. If earlier attempts failed, this method backs off first.
    async fn connect(&mut self, last: &str) -> Result<(), Error> {
        if self.failures > 0 {
            tokio::time::sleep(backoff::pause(self.failures - 1)).await;
        }
        self.failures = self.failures.saturating_add(1);
        let url = format!("{}{}", self.client.node(self.position), self.target);
        let mut request = self.client.http().get(url);
        if !last.is_empty() {
            request = request.header(headers::LAST_EVENT_ID, last);
        }
        let response =
            match timeout(self.client.attempt_timeout(), self.client.send_http(self.position, request)).await
            {
                Ok(Ok(response)) => response,
                Ok(Err(error)) if self.is_refused_by_all(&error) => {
                    let (attempts, last) = (self.failures, error.into());
                    let error = Error::Unreachable { attempts, executed: Some(false), last };
                    return Err(self.rejected.explain(error));
                }
                failed => {
                    if let Ok(Err(error)) = failed {
                        self.rejected.record(error.into());
                    }
                    self.position += 1;
                    return Ok(());
                }
            };
        self.client.record_answer();
        let status = response.status();
        if status.is_success() {
            if let Some(cluster) = cluster_of(response.headers()) {
                if *self.cluster.get_or_insert_with(|| cluster.clone()) != cluster {
                    return Err(cluster_replaced());
                }
                self.client.record_cluster(cluster);
            }
            let body = response.bytes_stream().boxed();
            self.connection = Some(Connection { body, parser: SseParser::default() });
            return Ok(());
        }
        let body = timeout(self.client.attempt_timeout(), response.bytes()).await;
        let problem = read_problem(status.as_u16(), &body.ok().and_then(Result::ok).unwrap_or_default());
        if status.is_client_error() && !is_retryable(&problem) {
            return Err(Error::Problem(Box::new(problem)));
        }
        self.position += 1;
        Ok(())
    }

    /// Whether every node has refused the connection, and the client gives up in that case.
    fn is_refused_by_all(&self, error: &reqwest::Error) -> bool {
        let all_tried = self.failures as usize >= self.client.nodes().len();
        all_tried && is_refused(error) && self.client.fails_when_refused(error)
    }
}

fn cluster_replaced() -> Error {
    let detail = "the stream cannot resume, because its cluster was replaced or restored from a backup";
    let hint = Some("read the current state again, then open a new stream".to_owned());
    Error::Problem(Box::new(Problem { status: 410, hint, ..Problem::new("CLUSTER_REPLACED", detail) }))
}
