//! The WebSocket connection of a component session. Queued messages are batched into one frame.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::{SplitSink, SplitStream};
use futures::{SinkExt, StreamExt};
use tokio::sync::{Notify, mpsc};
use tokio::task::AbortHandle;
use tokio::time::timeout;
use tokio_tungstenite::tungstenite::{self, Bytes, Message};

use crate::http::{node_problem, read_problem};
use crate::progress::Progress;
use crate::socket::{Endpoint, OpenError, Socket};
use crate::wire::Problem;
use crate::wire::session::{ByeReason, NodeMessage, Welcome, frame_lines};
use crate::wire::setup::WithSetup;

const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a node may take to read the log lines that precede a close.
const BACKLOG_TIMEOUT: Duration = Duration::from_secs(5);
/// How long to wait for the node's `welcome` message. The node sends it after the new session has been
/// committed to the Raft log.
const WELCOME_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum size of a batched frame in bytes. A frame with a single message may be larger.
const FRAME_BYTES_MAX: usize = 256 * 1024;

const UPGRADE_HINT: &str = "let the proxy forward the headers Upgrade and Connection (nginx: proxy_http_version 1.1; \
    proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection upgrade;), or connect to the node directly";

/// The reason why a session could not be opened.
#[derive(Debug, thiserror::Error)]
pub(super) enum LinkError {
    #[error(transparent)]
    Open(OpenError),
    #[error("the WebSocket failed: {0}")]
    Socket(#[from] tungstenite::Error),
    #[error("the node refuses the session: {0}")]
    Refused(Box<Problem>),
    /// Final only before the first session. Later, it is an outage of a proxy that has worked.
    #[error("a proxy refuses the session: {0}")]
    Blocked(Box<Problem>),
    #[error("the address answers {0}")]
    Unavailable(Box<Problem>),
    #[error("the node ended the session: {0}")]
    Bye(ByeReason),
    #[error("the node did not answer in time")]
    Silent,
    #[error("the node does not speak the protocol: {0}")]
    Protocol(String),
}

impl From<OpenError> for LinkError {
    fn from(error: OpenError) -> Self {
        let Some(response) = error.answer() else { return Self::Open(error) };
        let (status, body) = (response.status().as_u16(), response.body().as_deref().unwrap_or_default());
        let mut problem = Box::new(read_problem(status, body));
        let is_final = match status {
            // 426 means "Upgrade Required". The worker did request an upgrade, so a proxy must have changed
            // the request.
            426 => {
                problem.detail =
                    "a proxy between this worker and the node does not forward WebSockets".to_owned();
                problem.hint = Some(UPGRADE_HINT.to_owned());
                true
            }
            401 | 403 => true,
            408 | 429 => false,
            // Give up only if the error comes from a node. A proxy's error may be temporary, such as a 404
            // while it has no backend.
            400..500 => node_problem(body).is_some(),
            _ => false,
        };
        if !is_final || problem.retryable {
            Self::Unavailable(problem)
        } else if status == 426 || node_problem(body).is_none() {
            Self::Blocked(problem)
        } else {
            Self::Refused(problem)
        }
    }
}

/// The WebSocket of an open session. It is split into two halves so that a blocked write does not delay
/// reads.
pub(super) struct Link {
    pub(super) incoming: Incoming,
    pub(super) outgoing: Outgoing,
}

/// Receives messages from the node.
pub(super) struct Incoming {
    frames: SplitStream<Socket>,
    progress: Progress,
}

/// Sends messages to the node. Dropping this value closes the connection.
pub(super) struct Outgoing {
    frames: mpsc::Sender<Message>,
    ping: Arc<Notify>,
    writer: AbortHandle,
}

impl Link {
    /// Connects, sends `hello` and waits for `welcome`. Also returns any messages that followed `welcome` in
    /// the same frame.
    pub(super) async fn open(
        endpoint: &Endpoint,
        path: &str,
        hello: String,
    ) -> Result<(Self, Welcome, Vec<WithSetup<NodeMessage>>), LinkError> {
        let progress = Progress::default();
        let (mut sink, frames) = endpoint.open(path, &progress).await?.split();
        sink.send(Message::text(hello)).await?;
        let mut incoming = Incoming { frames, progress };
        let (welcome, rest) =
            timeout(WELCOME_TIMEOUT, incoming.welcome()).await.map_err(|_| LinkError::Silent)??;
        let ((frames, receiver), ping) = (mpsc::channel(1), Arc::new(Notify::new()));
        let writer = tokio::spawn(write(sink, receiver, ping.clone())).abort_handle();
        Ok((Self { incoming, outgoing: Outgoing { frames, ping, writer } }, welcome, rest))
    }
}

impl Incoming {
    /// The time since bytes last arrived from the node.
    pub(super) fn silence(&self) -> Duration {
        self.progress.silence()
    }

    async fn welcome(&mut self) -> Result<(Welcome, Vec<WithSetup<NodeMessage>>), LinkError> {
        while let Some(messages) = self.read().await {
            let mut messages = messages.into_iter();
            while let Some(message) = messages.next() {
                match message.message {
                    NodeMessage::Welcome(welcome) => return Ok((welcome, messages.collect())),
                    NodeMessage::Bye(bye) => {
                        return Err(message.problem.map_or(LinkError::Bye(bye.reason), LinkError::Refused));
                    }
                    NodeMessage::Unknown(_) => {}
                    other => return Err(LinkError::Protocol(format!("{other:?} came before the welcome"))),
                }
            }
        }
        Err(LinkError::Silent)
    }

    /// Waits until the node has read up to the worker's close, or is silent. A new session would end this one
    /// with its log lines unread.
    pub(super) async fn await_close(&mut self) {
        let closed = async {
            while let Ok(Some(_)) = timeout(CLOSE_TIMEOUT.saturating_sub(self.silence()), self.read()).await {
            }
        };
        timeout(BACKLOG_TIMEOUT, closed).await.ok();
    }

    /// Reads the messages of the next frame. The list is empty for a frame without messages, such as a pong.
    /// `None` means that the connection is lost.
    pub(super) async fn read(&mut self) -> Option<Vec<WithSetup<NodeMessage>>> {
        match self.frames.next().await? {
            Ok(Message::Text(text)) => Some(frame_lines(&text).filter_map(read_line).collect()),
            Ok(Message::Binary(_) | Message::Ping(_) | Message::Pong(_) | Message::Frame(_)) => {
                Some(Vec::new())
            }
            Ok(Message::Close(_)) | Err(_) => None,
        }
    }
}

impl Outgoing {
    /// Waits until the connection can take another frame, then sends messages from `outbox` as one frame.
    /// Returns `None` if the connection is lost. This method is cancel safe, because it does not change
    /// `outbox` while waiting.
    pub(super) async fn write(&self, outbox: &mut VecDeque<Arc<str>>) -> Option<()> {
        let permit = self.frames.reserve().await.ok()?;
        let bytes: usize = outbox.iter().map(|line| line.len() + 1).sum();
        let mut frame = String::with_capacity(bytes.min(FRAME_BYTES_MAX));
        while let Some(line) =
            outbox.pop_front_if(|line| frame.is_empty() || frame.len() + line.len() < FRAME_BYTES_MAX)
        {
            if !frame.is_empty() {
                frame.push('\n');
            }
            frame.push_str(&line);
        }
        permit.send(Message::text(frame));
        Some(())
    }

    /// Sends a ping as soon as the current frame has been written.
    pub(super) fn ping(&self) {
        self.ping.notify_one();
    }

    /// Closes the connection after everything has been written.
    pub(super) async fn close(&self) {
        let closed = async {
            self.frames.send(Message::Close(None)).await.ok();
            self.frames.closed().await;
        };
        timeout(CLOSE_TIMEOUT, closed).await.ok();
    }
}

impl Drop for Outgoing {
    fn drop(&mut self) {
        self.writer.abort();
    }
}

fn read_line(line: &str) -> Option<WithSetup<NodeMessage>> {
    WithSetup::from_line(line)
        .inspect_err(|error| tracing::warn!(%error, "ignored a message that cannot be read"))
        .ok()
}

async fn write(mut sink: SplitSink<Socket, Message>, mut frames: mpsc::Receiver<Message>, ping: Arc<Notify>) {
    loop {
        let frame = tokio::select! {
            biased;
            () = ping.notified() => Message::Ping(Bytes::new()),
            frame = frames.recv() => match frame {
                Some(frame) => frame,
                None => return,
            },
        };
        let last = frame.is_close();
        if let Err(error) = sink.send(frame).await {
            tracing::debug!(%error, "the session's connection broke");
            return;
        }
        if last {
            return;
        }
    }
}
