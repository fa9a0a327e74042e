//! The main loop of a worker. The loop handles messages from the node and reconnects until the worker is
//! drained, superseded or refused. [`HeldAttempts`] stores the attempts, and [`Link`] owns the socket.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, sleep_until};

use super::durable::Durable;
use super::handler::{TaskCtx, TaskError};
use super::held::HeldAttempts;
use super::link::{Link, LinkError};
use super::logs::Logs;
use super::outage::Outage;
use super::time::ClusterTime;
use super::{Worker, WorkerError, attempt};
use crate::backoff;
use crate::wire::paths;
use crate::wire::session::{
    AttemptRef, Bye, ByeReason, CancelOrder, ComponentMessage, Drain, Heartbeat, NodeMessage, Reply,
    TaskOrder, encode_frame,
};
use crate::wire::setup::{Setup, TaskCredential, WithSetup, WithVars};
use crate::wire::trace::TraceContext;

/// How long a drained worker waits for the node's `bye` message.
const BYE_TIMEOUT: Duration = Duration::from_secs(2);
/// A session that ends sooner than this counts as a failed connection attempt. If a node keeps closing
/// sessions, the worker therefore backs off and avoids a busy loop.
pub(super) const SESSION_MIN: Duration = Duration::from_secs(1);
/// A connection is considered lost when the node has sent nothing, not even a pong, for 1.5 heartbeat
/// intervals. This constant is the minimum for that timeout.
pub(super) const SILENCE_MIN: Duration = Duration::from_secs(2);
/// The capacity of the channels that carry results and replies to the main loop. Senders wait while a channel
/// is full.
const WAITING_MAX: usize = 64;

pub(super) type Shutdown<'a> = Pin<&'a mut (dyn Future<Output = ()> + Send)>;

/// The result of an attempt, encoded as a protocol message.
struct AttemptResult {
    task_id: String,
    token: u64,
    line: Arc<str>,
}

/// The reason why a session ended.
enum SessionEnd {
    Broken,
    Drained,
    Superseded,
    DrainTimeout,
}

pub(super) struct Runtime {
    worker: Worker,
    held: HeldAttempts,
    ended: (mpsc::Sender<AttemptResult>, mpsc::Receiver<AttemptResult>),
    replies: (mpsc::Sender<Reply>, mpsc::Receiver<Reply>),
    heartbeats: (mpsc::Sender<AttemptRef>, mpsc::Receiver<AttemptRef>),
    outbox: VecDeque<Arc<str>>,
    logs: Logs,
    durable: Durable,
    time: ClusterTime,
    /// Whether the worker has ever opened a session.
    connected: watch::Sender<bool>,
    /// The time by which active attempts must finish. This deadline is set when the worker is asked to stop.
    drain_until: Option<Instant>,
}

impl Runtime {
    pub(super) fn new(worker: Worker) -> Self {
        let (ended, replies) = (mpsc::channel(WAITING_MAX), mpsc::channel(WAITING_MAX));
        let heartbeats = mpsc::channel(WAITING_MAX.max(worker.slots as usize));
        let (outbox, logs) = (VecDeque::new(), Logs::default());
        let (held, durable) = (HeldAttempts::default(), Durable::new(worker.messages.clone()));
        let (time, connected) = (ClusterTime::new(None), watch::Sender::new(false));
        Self {
            worker,
            held,
            ended,
            replies,
            heartbeats,
            outbox,
            logs,
            durable,
            time,
            connected,
            drain_until: None,
        }
    }

    /// Whether the worker has finished handling all attempts and messages.
    fn is_idle(&self) -> bool {
        self.held.is_empty() && !self.durable.is_busy() && !self.worker.messages.is_busy()
    }

    /// Returns a flag that becomes true when the first session opens.
    pub(super) fn connected(&self) -> watch::Receiver<bool> {
        self.connected.subscribe()
    }

    pub(super) async fn run(mut self, mut shutdown: Shutdown<'_>) -> Result<(), WorkerError> {
        let nodes = u32::try_from(self.worker.client.nodes().len()).unwrap_or(u32::MAX);
        let (mut position, mut failures) = (self.worker.client.preferred(), 0_u32);
        let mut outage = Outage::begin();
        loop {
            while let Ok(ended) = self.ended.1.try_recv() {
                self.held.end(&ended.task_id, ended.token, ended.line);
            }
            if self.drain_until.is_some() && self.is_idle() {
                return Ok(());
            }
            // Back off each time the worker has tried all nodes without success.
            let rounds = (failures > 0 && failures.is_multiple_of(nodes)).then_some(failures / nodes);
            let opened = tokio::select! {
                opened = self.open(position, rounds) => opened,
                () = shutdown.as_mut(), if self.drain_until.is_none() => {
                    self.drain_until = Some(Instant::now() + self.worker.drain_timeout);
                    continue;
                }
                () = until(self.drain_until) => return Err(WorkerError::DrainTimeout { held: self.held.len() }),
            };
            match opened {
                Ok(session) => {
                    let begun = Instant::now();
                    let is_first = !self.connected.send_replace(true);
                    if is_first || outage.was_reported() {
                        (self.worker.on_connected)(self.worker.client.node(position));
                    }
                    self.time = session.time;
                    match self.session(session, shutdown.as_mut()).await {
                        SessionEnd::Broken if begun.elapsed() > SESSION_MIN => failures = 0,
                        SessionEnd::Broken => failures = failures.saturating_add(1),
                        SessionEnd::Drained => return Ok(()),
                        SessionEnd::Superseded => return Err(WorkerError::Superseded),
                        SessionEnd::DrainTimeout => {
                            return Err(WorkerError::DrainTimeout { held: self.held.len() });
                        }
                    }
                    outage = Outage::begin();
                }
                Err(LinkError::Refused(problem)) => {
                    return Err(WorkerError::Refused(problem));
                }
                Err(LinkError::Bye(ByeReason::Superseded)) => return Err(WorkerError::Superseded),
                Err(error) => {
                    failures = failures.saturating_add(1);
                    let address = self.worker.client.node(position);
                    match outage.record_failure(address) {
                        true => tracing::warn!(address, %error, "the worker cannot connect and keeps trying"),
                        false => tracing::debug!(address, %error, "no session"),
                    }
                }
            }
            position += 1;
        }
    }

    /// Opens a session with the node at `position`. If `rounds` is set, the worker backs off first. `rounds`
    /// counts how often it has tried all nodes without success.
    async fn open(&self, position: usize, rounds: Option<u32>) -> Result<Session, LinkError> {
        if let Some(rounds) = rounds {
            sleep(backoff::pause(rounds - 1)).await;
        }
        let path = paths::fill(paths::COMPONENT_CONNECT, &self.worker.id);
        let hello = encode_frame([&ComponentMessage::Hello(self.worker.hello(self.held.refs()))]);
        let (link, welcome, first) = Link::open(&self.worker.client.endpoint(position), &path, hello).await?;
        tracing::info!(component = %welcome.component_id, node = %welcome.node, held = self.held.len(), "session open");
        let heartbeat_interval =
            Duration::from_millis(welcome.heartbeat_interval / 3).max(Duration::from_millis(10));
        Ok(Session { link, heartbeat_interval, time: ClusterTime::new(welcome.time), first })
    }

    async fn session(&mut self, session: Session, mut shutdown: Shutdown<'_>) -> SessionEnd {
        let Session { link: Link { mut incoming, outgoing }, heartbeat_interval, first, .. } = session;
        self.outbox.clear();
        self.logs.lost();
        self.held.make_results_due();
        self.durable.begin_session();
        if self.drain_until.is_some() {
            self.enqueue(&Drain {}.into());
        }
        for message in first {
            if let Some(end) = self.handle_message(message) {
                return end;
            }
        }
        let mut heartbeat = interval(heartbeat_interval);
        heartbeat.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut bye_due = None;
        loop {
            self.fill_outbox();
            let drained = self.drain_until.is_some() && self.is_idle();
            bye_due = if drained { bye_due.or_else(|| Some(Instant::now() + BYE_TIMEOUT)) } else { None };
            tokio::select! {
                messages = incoming.read() => {
                    let Some(messages) = messages else { return SessionEnd::Broken };
                    for message in messages {
                        if let Some(end) = self.handle_message(message) {
                            outgoing.close().await;
                            return end;
                        }
                    }
                }
                Some(ended) = self.ended.1.recv() => {
                    self.held.end(&ended.task_id, ended.token, ended.line);
                    // Attempts that started together often end together. Yield to let the other attempts
                    // finish, so that their results can be sent in the same frame.
                    if self.held.len() > 1 {
                        tokio::task::yield_now().await;
                    }
                    while let Ok(ended) = self.ended.1.try_recv() {
                        self.held.end(&ended.task_id, ended.token, ended.line);
                    }
                }
                Some(reply) = self.replies.1.recv() => self.enqueue(&reply.into()),
                acks = self.durable.next() => acks.iter().for_each(|message| self.enqueue(message)),
                () = self.logs.due(), if self.outbox.is_empty() => {}
                written = outgoing.write(&mut self.outbox), if !self.outbox.is_empty() => {
                    if written.is_none() {
                        return SessionEnd::Broken;
                    }
                }
                _ = heartbeat.tick() => {
                    if incoming.silence() > (heartbeat_interval * 3 / 2).max(SILENCE_MIN) {
                        return SessionEnd::Broken;
                    }
                    outgoing.ping();
                    self.enqueue(&Heartbeat::default().into());
                }
                Some(attempt) = self.heartbeats.1.recv() => self.send_heartbeats(attempt),
                () = until(self.held.next_due()) => {}
                () = shutdown.as_mut(), if self.drain_until.is_none() => {
                    self.drain_until = Some(Instant::now() + self.worker.drain_timeout);
                    self.enqueue(&Drain {}.into());
                }
                () = until(bye_due) => {
                    outgoing.close().await;
                    return SessionEnd::Drained;
                }
                () = until(self.drain_until) => return SessionEnd::DrainTimeout,
            }
        }
    }

    /// Moves results and log lines to `outbox` when they are ready to be sent. Buffered log lines are always
    /// queued before results. If there is no result to send, the log lines stay buffered until `outbox` is
    /// empty.
    fn fill_outbox(&mut self) {
        let results = self.held.take_due_results();
        if self.outbox.is_empty() {
            self.logs.written();
        }
        if !results.is_empty() || (self.outbox.is_empty() && self.logs.is_due()) {
            self.outbox.extend(self.logs.take());
        }
        self.outbox.extend(results);
    }

    /// Sends the heartbeat of `attempt` and all other queued heartbeats in one message.
    fn send_heartbeats(&mut self, attempt: AttemptRef) {
        let mut attempts = vec![attempt];
        while let Ok(more) = self.heartbeats.1.try_recv() {
            attempts.push(more);
        }
        self.enqueue(&Heartbeat { attempts }.into());
    }

    fn enqueue(&mut self, message: &ComponentMessage) {
        self.outbox.push_back(encode_frame([message]).into());
    }

    /// Handles a message from the node. Returns `Some` if the message ends the session.
    fn handle_message(&mut self, received: WithSetup<NodeMessage>) -> Option<SessionEnd> {
        match received.message {
            NodeMessage::Task(order) => {
                self.start(order, received.setup, received.credential, received.trace)
            }
            NodeMessage::Cancel(order) => self.cancel(order),
            NodeMessage::Message(order) => {
                if let Some(reply) = self.worker.messages.handle(order, self.time, &self.replies.0) {
                    self.enqueue(&reply.into());
                }
            }
            NodeMessage::Durable(order) => {
                let acks = self.durable.receive(order);
                acks.iter().for_each(|message| self.enqueue(message));
            }
            NodeMessage::Settled(settled) => self.durable.settle(&settled),
            NodeMessage::Accepted(accepted) => self.held.forget(&accepted.task_id, accepted.token),
            NodeMessage::Refused(refused) => {
                tracing::info!(task = %refused.task_id, token = refused.token, code = %refused.code, "result refused");
                self.held.forget(&refused.task_id, refused.token);
            }
            NodeMessage::Retry(retry) => {
                self.held.postpone(&retry.task_id, retry.token, Duration::from_millis(retry.retry_after));
            }
            NodeMessage::Bye(Bye { reason }) => {
                match reason {
                    ByeReason::Protocol => tracing::warn!("the node rejected a message and ends the session"),
                    _ => tracing::info!(%reason, "the node ends the session"),
                }
                return Some(match reason {
                    ByeReason::Superseded => SessionEnd::Superseded,
                    ByeReason::Drained => SessionEnd::Drained,
                    // After `unauthorized`, the next connection rereads the token file or is refused.
                    ByeReason::Shutdown | ByeReason::Protocol | ByeReason::Unknown(_) => SessionEnd::Broken,
                });
            }
            NodeMessage::Welcome(_) | NodeMessage::Unknown(_) => {}
        }
        None
    }

    fn start(
        &mut self,
        order: TaskOrder,
        setup: Option<Box<Setup>>,
        credential: Option<TaskCredential>,
        trace: Option<TraceContext>,
    ) {
        let (task_id, token) = (order.task_id.clone(), order.token);
        if !self.held.is_newer(&task_id, token) {
            return;
        }
        tracing::debug!(task = %task_id, token, attempt = order.attempt, action = %order.action, "attempt started");
        let handler = self.worker.handlers.get(&order.action).cloned();
        let (payload, grace) = (order.payload.clone(), self.worker.cancel_grace);
        let (ctx, stop) =
            TaskCtx::attached(order, self.time, self.logs.clone(), Some(self.heartbeats.0.clone()));
        let ctx = ctx.in_cluster(self.worker.client.clone(), setup, credential).with_trace(trace);
        let (ended, name, handle) = (self.ended.0.clone(), task_id.clone(), stop.clone());
        let work = tokio::spawn(async move {
            let message = attempt::run(handler, ctx.clone(), handle, payload, grace).await;
            let line = match ctx.vars().filter(|_| matches!(message, ComponentMessage::Complete(_))) {
                None => encode_frame([&message]).into(),
                vars => encode_frame([&WithVars::new(message, vars)]).into(),
            };
            // Sending fails only if the worker has been dropped, and then the result is not needed.
            ended.send(AttemptResult { task_id: name, token, line }).await.ok();
        });
        self.held.begin(task_id, token, stop, work.abort_handle());
    }

    fn cancel(&mut self, order: CancelOrder) {
        let CancelOrder { task_id, token, reason } = order;
        if !self.held.cancel(&task_id, token, &reason) {
            let fail = attempt::failure(task_id.clone(), token, TaskError::cancelled(reason));
            self.held.add_result(task_id, token, encode_frame([&ComponentMessage::Fail(fail)]).into());
        }
    }
}

/// An open session. It holds the socket, the heartbeat interval, the cluster time, and the messages that
/// arrived together with `welcome`.
struct Session {
    link: Link,
    heartbeat_interval: Duration,
    time: ClusterTime,
    first: Vec<WithSetup<NodeMessage>>,
}

async fn until(at: Option<Instant>) {
    match at {
        Some(at) => sleep_until(at).await,
        None => std::future::pending().await,
    }
}
