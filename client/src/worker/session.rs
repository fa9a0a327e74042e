//! A component's session for a program that answers the messages of the worker protocol itself, such as a
//! bridge to another system. A background task connects, sends heartbeats and reconnects.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::link::{Link, LinkError};
use super::outage::Outage;
use super::runtime::{SESSION_MIN, SILENCE_MIN};
use super::time::ClusterTime;
use super::{Worker, WorkerError};
use crate::backoff;
use crate::ping::every;
use crate::wire::paths;
use crate::wire::session::{ByeReason, ComponentMessage, Heartbeat, NodeMessage, Welcome, encode_frame};

/// The maximum number of messages that wait in each direction.
const WAITING_MAX: usize = 256;
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// The connection of a component. See [`Worker::into_session`]. Dropping it breaks the connection.
pub struct Session {
    inbox: mpsc::Receiver<NodeMessage>,
    outbox: mpsc::Sender<ComponentMessage>,
    time: ClusterTime,
    /// Holds one task, and aborts it when dropped.
    connection: JoinSet<Result<(), WorkerError>>,
}

impl Session {
    pub(super) fn start(worker: Worker) -> Self {
        let ((received, inbox), (outbox, to_send)) = (mpsc::channel(WAITING_MAX), mpsc::channel(WAITING_MAX));
        let mut connection = JoinSet::new();
        connection.spawn(Connection { worker, received, to_send }.run());
        Self { inbox, outbox, time: ClusterTime::new(None), connection }
    }

    /// Returns the next message from the node, or `None` once the component is drained. Every connection
    /// begins with [`NodeMessage::Welcome`], which voids all earlier deliveries. This method is cancel safe.
    ///
    /// # Errors
    /// Returns a [`WorkerError`] if the cluster refuses the component, or if a newer session replaces it.
    pub async fn next(&mut self) -> Result<Option<NodeMessage>, WorkerError> {
        let message = self.inbox.recv().await;
        match &message {
            Some(NodeMessage::Welcome(welcome)) => self.time = ClusterTime::new(welcome.time),
            Some(_) => {}
            None => {
                if let Some(ended) = self.connection.join_next().await {
                    ended.expect("the task of a session does not panic")?;
                }
            }
        }
        Ok(message)
    }

    /// Sends a message to the node. The message is dropped if the connection is lost.
    pub async fn send(&self, message: ComponentMessage) {
        self.outbox.send(message).await.ok();
    }

    /// Converts a time of the cluster, such as `replyBefore`, to a local instant.
    #[must_use]
    pub fn instant(&self, cluster_ms: u64) -> Instant {
        self.time.instant(cluster_ms)
    }

    /// Writes the messages that are waiting, then disconnects.
    pub async fn close(mut self) {
        drop(self.outbox);
        timeout(CLOSE_TIMEOUT, self.connection.join_next()).await.ok();
    }
}

struct Connection {
    worker: Worker,
    received: mpsc::Sender<NodeMessage>,
    to_send: mpsc::Receiver<ComponentMessage>,
}

impl Connection {
    async fn run(mut self) -> Result<(), WorkerError> {
        let client = self.worker.client.clone();
        let path = paths::fill(paths::COMPONENT_CONNECT, &self.worker.id);
        let hello = encode_frame([&ComponentMessage::Hello(self.worker.hello(Vec::new()))]);
        let (mut position, mut failures, mut outage) = (client.preferred(), 0_u32, Outage::begin());
        let mut is_first = true;
        loop {
            let open = async {
                if let Some(retries) = failures.checked_sub(1) {
                    sleep(backoff::pause(retries)).await;
                }
                Link::open(&client.endpoint(position), &path, hello.clone()).await
            };
            let opened = tokio::select! {
                opened = open => opened,
                () = async { while self.to_send.recv().await.is_some() {} } => return Ok(()),
            };
            failures = failures.saturating_add(1);
            match opened {
                Ok((link, welcome, first)) => {
                    is_first = false;
                    let begun = Instant::now();
                    let first = first.into_iter().map(|received| received.message).collect();
                    if let Some(end) = self.serve(link, welcome, first).await {
                        return end;
                    }
                    if begun.elapsed() > SESSION_MIN {
                        failures = 0;
                    }
                    outage = Outage::begin();
                }
                Err(LinkError::Refused(problem)) => return Err(WorkerError::Refused(problem)),
                Err(LinkError::Blocked(problem)) if is_first => return Err(WorkerError::Refused(problem)),
                Err(LinkError::Bye(ByeReason::Superseded)) => return Err(WorkerError::Superseded),
                Err(error) => {
                    let address = client.node(position);
                    if outage.record_failure(address) {
                        tracing::warn!(address, %error, "the component cannot connect and keeps trying");
                    }
                }
            }
            position += 1;
        }
    }

    /// Passes messages in both directions. Returns `None` if the component must connect again.
    async fn serve(
        &mut self,
        Link { mut incoming, outgoing }: Link,
        welcome: Welcome,
        mut unread: VecDeque<NodeMessage>,
    ) -> Option<Result<(), WorkerError>> {
        let period = Duration::from_millis(welcome.heartbeat_interval / 3).max(Duration::from_millis(10));
        let mut heartbeat = every(period);
        let mut unwritten = VecDeque::<Arc<str>>::new();
        unread.push_front(welcome.into());
        loop {
            tokio::select! {
                messages = incoming.read(), if unread.is_empty() => {
                    unread.extend(messages?.into_iter().map(|received| received.message));
                }
                Ok(place) = self.received.reserve(), if !unread.is_empty() => match unread.pop_front()? {
                    NodeMessage::Bye(bye) => {
                        outgoing.close().await;
                        return match bye.reason {
                            ByeReason::Superseded => Some(Err(WorkerError::Superseded)),
                            ByeReason::Drained => Some(Ok(())),
                            ByeReason::Shutdown | ByeReason::Protocol | ByeReason::Unknown(_) => None,
                        };
                    }
                    message => place.send(message),
                },
                message = self.to_send.recv(), if unwritten.len() < WAITING_MAX => {
                    let Some(message) = message else { break };
                    unwritten.push_back(encode_frame([&message]).into());
                }
                written = outgoing.write(&mut unwritten), if !unwritten.is_empty() => written?,
                _ = heartbeat.tick() => {
                    if unread.is_empty() && incoming.silence() > (period * 3 / 2).max(SILENCE_MIN) {
                        return None;
                    }
                    outgoing.ping();
                    unwritten.push_back(encode_frame([&ComponentMessage::from(Heartbeat::default())]).into());
                }
            }
        }
        while !unwritten.is_empty() && outgoing.write(&mut unwritten).await.is_some() {}
        outgoing.close().await;
        Some(Ok(()))
    }
}
