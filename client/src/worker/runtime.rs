//! The main loop of a worker. The loop handles messages from the node and reconnects until the worker is
//! drained, superseded or refused. [`HeldAttempts`] stores the attempts, and [`Link`] owns the socket.

use std::collections::VecDeque;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::durable::Durable;
use super::follow::Follow;
use super::handler::{TaskCtx, TaskError};
use super::held::HeldAttempts;
use super::link::{Incoming, Link, LinkError, Outgoing};
use super::logs::Logs;
use super::outage::Outage;
use super::time::ClusterTime;
use super::turns::Turns;
use super::{Worker, WorkerError, attempt, fitness};
use crate::ping::{CHECK_EVERY, every};
use crate::wire::paths;
use crate::wire::session::{
    AttemptRef, Bye, ByeReason, CancelOrder, ComponentMessage, Drain, Heartbeat, NOT_LEADER, NodeMessage,
    Reply, TaskOrder, encode_frame,
};
use crate::wire::setup::{WithSetup, WithVars};
use crate::{backoff, leader};

/// How long a drained worker waits for the node's `bye`. Until then, an order or the next step of a job may be on its way.
const BYE_TIMEOUT: Duration = Duration::from_secs(15);
/// How long a worker that moves waits for its old node to take the last messages.
const LEAVE_TIMEOUT: Duration = Duration::from_millis(500);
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
    /// An order has arrived too late. The next session gets it again.
    Delayed,
    /// The worker moves to the leader, which has this position among the addresses.
    Moved(usize),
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
    /// Whether the worker drains without a deadline, because it has its one job or was idle.
    is_retiring: bool,
    /// Since when the worker has had nothing to do.
    idle_since: Option<Instant>,
    /// Whether the latest order was delayed. On a link that delays every order, a new session does not help.
    was_delayed: bool,
    /// The random name by which the cluster recognises this worker after a break.
    process: String,
    /// The id of the latest session. Nodes of release 0.3.0 use it instead of `process`.
    resumes: Option<String>,
    /// The earliest time of a move away from a node that is ready.
    moves_after: Instant,
    follow: Follow,
    turns: Turns,
}

impl Runtime {
    pub(super) fn new(worker: Worker) -> Self {
        let (ended, replies) = (mpsc::channel(WAITING_MAX), mpsc::channel(WAITING_MAX));
        let heartbeats = mpsc::channel(WAITING_MAX.max(worker.slots as usize));
        let (outbox, logs) = (VecDeque::new(), Logs::default());
        let (held, durable) = (HeldAttempts::default(), Durable::new(worker.messages.clone()));
        let (time, connected) = (ClusterTime::new(None), watch::Sender::new(false));
        Self {
            follow: Follow::new(worker.client.leader().clone(), 0),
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
            is_retiring: false,
            idle_since: None,
            was_delayed: false,
            process: uuid::Uuid::now_v7().simple().to_string(),
            resumes: None,
            turns: Turns::default(),
            moves_after: Instant::now(),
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

    /// Without the box, each calling crate would compile the loop again, with that crate's settings.
    pub(super) fn run(self, shutdown: Shutdown<'_>) -> BoxFuture<'_, Result<(), WorkerError>> {
        Box::pin(self.keep_connected(shutdown))
    }

    async fn keep_connected(mut self, mut shutdown: Shutdown<'_>) -> Result<(), WorkerError> {
        let nodes = u32::try_from(self.worker.client.nodes().len()).unwrap_or(u32::MAX);
        let (mut position, mut failures) = (self.worker.client.preferred(), 0_u32);
        let (mut outage, mut is_moving) = (Outage::begin(), false);
        loop {
            while let Ok(ended) = self.ended.1.try_recv() {
                self.held.end(&ended.task_id, ended.token, ended.line);
            }
            if self.drain_until.is_some() && self.is_idle() {
                return Ok(());
            }
            // Back off each time the worker has tried all nodes without success.
            let rounds = (failures > 0 && failures.is_multiple_of(nodes)).then_some(failures / nodes);
            let drain_until = self.drain_until;
            let opened = tokio::select! {
                opened = self.open(&mut position, rounds, failures == 0 && !is_moving) => opened,
                () = shutdown.as_mut(), if drain_until.is_none() => {
                    self.begin_drain();
                    continue;
                }
                () = until(drain_until) => return Err(WorkerError::DrainTimeout { held: self.held.len() }),
            };
            // Behind load balancers, the search and the session can reach different nodes at one address.
            let is_at_leader = |session: &Session| self.worker.client.leader().has_found(&session.node);
            if std::mem::take(&mut is_moving) && !opened.as_ref().is_ok_and(is_at_leader) {
                self.moves_after = Instant::now() + leader::PAUSE_MAX;
            }
            let is_first = !*self.connected.borrow();
            match opened {
                Ok(session) => {
                    let begun = Instant::now();
                    self.connected.send_replace(true);
                    if is_first || outage.was_reported() {
                        (self.worker.on_connected)(self.worker.client.node(position));
                    }
                    self.time = session.time;
                    self.follow = Follow::new(self.worker.client.leader().clone(), position % nodes as usize);
                    match self.session(session, shutdown.as_mut()).await {
                        SessionEnd::Broken if begun.elapsed() > SESSION_MIN => failures = 0,
                        SessionEnd::Delayed => failures = 0,
                        SessionEnd::Broken => failures = failures.saturating_add(1),
                        SessionEnd::Moved(to) => {
                            (position, failures, outage, is_moving) = (to, 0, Outage::begin(), true);
                            continue;
                        }
                        SessionEnd::Drained => return Ok(()),
                        SessionEnd::Superseded => return Err(WorkerError::Superseded),
                        SessionEnd::DrainTimeout => {
                            return Err(WorkerError::DrainTimeout { held: self.held.len() });
                        }
                    }
                    outage = Outage::begin();
                }
                // The end of a token stops no attempt, and the token file may get a new one meanwhile.
                Err(LinkError::Refused(problem)) if problem.status != 401 || !self.held.has_running() => {
                    return Err(WorkerError::Refused(problem));
                }
                Err(LinkError::Blocked(problem)) if is_first => return Err(WorkerError::Refused(problem)),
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
    /// counts how often it has tried all nodes without success. With `searches`, the leader replaces `position`.
    async fn open(
        &mut self,
        position: &mut usize,
        rounds: Option<u32>,
        searches: bool,
    ) -> Result<Session, LinkError> {
        if let Some(rounds) = rounds {
            sleep(backoff::pause(rounds - 1)).await;
        }
        let mut path = paths::fill(paths::COMPONENT_CONNECT, &self.worker.id);
        path.extend(["?process=", &self.process]);
        path.extend(self.resumes.iter().flat_map(|session| ["&resume=", session]));
        let leader = self.worker.client.leader();
        if leader.is_active() {
            if searches && let Some(found) = leader.find().await {
                *position = found;
            }
            path.push_str("&follow=leader");
        }
        self.worker.fault.mark_unchanged();
        let hello = encode_frame([&ComponentMessage::Hello(self.worker.hello(self.held.refs()))]);
        let (link, welcome, first) =
            Link::open(&self.worker.client.endpoint(*position), &path, hello).await?;
        tracing::info!(component = %welcome.component_id, node = %welcome.node, held = self.held.len(), "session open");
        let is_plain = |id: &String| id.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
        self.resumes = Some(welcome.session).filter(is_plain);
        let heartbeat_interval =
            Duration::from_millis(welcome.heartbeat_interval / 3).max(Duration::from_millis(10));
        Ok(Session {
            link,
            node: welcome.node,
            heartbeat_interval,
            time: ClusterTime::new(welcome.time),
            first,
        })
    }

    async fn session(&mut self, session: Session, mut shutdown: Shutdown<'_>) -> SessionEnd {
        let Session { link: Link { mut incoming, outgoing }, heartbeat_interval, first, .. } = session;
        if let Some(end) = self.begin_session(first) {
            return end;
        }
        let (mut heartbeat, mut silence_check) = (every(heartbeat_interval), every(CHECK_EVERY));
        let follows_leader = self.worker.client.leader().is_active();
        let (mut bye_due, mut fitness) = (None, fitness::report(&self.worker));
        loop {
            self.fill_outbox();
            let idle_due = self.idle_due();
            bye_due = self.bye_due(bye_due);
            tokio::select! {
                messages = incoming.read() => {
                    let Some(messages) = messages else { return SessionEnd::Broken };
                    for message in messages {
                        match self.handle_message(message) {
                            // A close would tell the cluster that the worker has left.
                            Some(SessionEnd::Delayed) => return SessionEnd::Delayed,
                            Some(end) => {
                                outgoing.close().await;
                                return end;
                            }
                            None => {}
                        }
                    }
                }
                Some(ended) = self.ended.1.recv() => self.collect_results(ended).await,
                Some(reply) = self.replies.1.recv() => self.collect_replies(reply).await,
                acks = self.durable.next() => acks.iter().for_each(|message| self.enqueue(message)),
                () = self.logs.due(), if self.outbox.is_empty() => {}
                written = outgoing.write(&mut self.outbox), if !self.outbox.is_empty() => {
                    if written.is_none() {
                        return SessionEnd::Broken;
                    }
                }
                due = heartbeat.tick() => {
                    // A stalled worker sends no ping, so that time is not the node's silence.
                    if incoming.silence().saturating_sub(due.elapsed()) > (heartbeat_interval * 3 / 2).max(SILENCE_MIN) {
                        return SessionEnd::Broken;
                    }
                    outgoing.ping();
                    self.enqueue(&Heartbeat::default().into());
                }
                _ = silence_check.tick(), if follows_leader => self.check_silence(incoming.silence(), &outgoing),
                target = self.follow.target() => if let Some(position) = target {
                    self.leave(&mut incoming, &outgoing).await;
                    return SessionEnd::Moved(position);
                },
                Some(attempt) = self.heartbeats.1.recv() => self.send_heartbeats(attempt),
                () = until(self.held.next_due()) => {}
                () = shutdown.as_mut(), if self.drain_until.is_none() => {
                    self.begin_drain();
                    self.enqueue(&Drain {}.into());
                }
                () = &mut fitness => {}
                () = until(idle_due) => self.retire(),
                () = until(bye_due) => {
                    outgoing.close().await;
                    return SessionEnd::Drained;
                }
                () = until(self.drain_until), if bye_due.is_none() => return SessionEnd::DrainTimeout,
            }
        }
    }

    /// Notes whether the worker is idle, and returns when it should retire for that reason.
    fn idle_due(&mut self) -> Option<Instant> {
        self.idle_since = self.is_idle().then(|| self.idle_since.unwrap_or_else(Instant::now));
        self.idle_since?.checked_add(self.worker.idle_timeout.filter(|_| !self.is_retiring)?)
    }

    /// When a stopping worker exits without the node's `bye`. `earlier` is the last result.
    fn bye_due(&self, earlier: Option<Instant>) -> Option<Instant> {
        let deadline = self.drain_until.filter(|_| self.idle_since.is_some())?;
        earlier.or_else(|| Some((Instant::now() + BYE_TIMEOUT).min(deadline)))
    }

    fn begin_drain(&mut self) {
        self.drain_until = Some(Instant::now() + self.worker.drain_timeout);
        self.worker.is_draining.send_replace(true);
        self.worker.is_leaving.send_replace(true);
    }

    fn retire(&mut self) {
        self.worker.is_draining.send_replace(true);
        if !std::mem::replace(&mut self.is_retiring, true) {
            self.enqueue(&Drain {}.into());
        }
    }

    /// Prepares for a new session, and handles the messages that came with its `welcome`.
    fn begin_session(&mut self, first: Vec<WithSetup<NodeMessage>>) -> Option<SessionEnd> {
        self.outbox.clear();
        self.logs.lost();
        self.held.make_results_due();
        self.durable.begin_session();
        if self.drain_until.is_some() || self.is_retiring {
            self.enqueue(&Drain {}.into());
        }
        first.into_iter().find_map(|message| self.handle_message(message))
    }

    /// Attempts that started together often end together. This method yields to let the other attempts finish,
    /// so that their results can be sent in the same frame.
    async fn collect_results(&mut self, first: AttemptResult) {
        self.held.end(&first.task_id, first.token, first.line);
        if self.held.len() > 1 {
            tokio::task::yield_now().await;
        }
        while let Ok(ended) = self.ended.1.try_recv() {
            self.held.end(&ended.task_id, ended.token, ended.line);
        }
    }

    /// Like [`Self::collect_results`]. Without the yield, Tokio would run the writer between any two handlers, and
    /// each reply would cost a system call on both sides.
    async fn collect_replies(&mut self, first: Reply) {
        self.enqueue(&first.into());
        if self.worker.messages.is_busy() {
            tokio::task::yield_now().await;
        }
        while let Ok(reply) = self.replies.1.try_recv() {
            self.enqueue(&reply.into());
        }
    }

    /// All workers wait while their leader is frozen, so its silence is checked more often than heartbeats are.
    fn check_silence(&mut self, silence: Duration, outgoing: &Outgoing) {
        if self.follow.check_silence(silence, self.earliest_move()) {
            outgoing.ping();
        }
    }

    /// A move would fail the requests that are on their way to a message handler, and gains a draining worker
    /// nothing. Such workers leave only a node that is not ready.
    fn earliest_move(&self) -> Option<Instant> {
        let stays = self.drain_until.is_some() || self.is_retiring || self.worker.messages.has_own();
        (!stays).then_some(self.moves_after)
    }

    /// Writes the waiting log lines, which no later session repeats, and closes the connection.
    async fn leave(&mut self, incoming: &mut Incoming, outgoing: &Outgoing) {
        tracing::info!("the worker moves to the leader");
        self.outbox.extend(self.logs.take());
        let written = async {
            while !self.outbox.is_empty() && outgoing.write(&mut self.outbox).await.is_some() {}
            outgoing.close().await;
        };
        let deadline = Instant::now() + LEAVE_TIMEOUT;
        let is_written = {
            let (mut written, mut closed) = (std::pin::pin!(written), std::pin::pin!(incoming.await_close()));
            tokio::select! {
                () = &mut written => {
                    closed.await;
                    true
                }
                () = &mut closed => timeout(deadline.saturating_duration_since(Instant::now()), written).await.is_ok(),
            }
        };
        if is_written {
            self.logs.written();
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
        let WithSetup {
            message, setup, credential, trace, secrets, grace, begin_before, journal_length, ..
        } = received;
        match message {
            NodeMessage::Task(order) => {
                let is_delayed = begin_before.is_some_and(|at| self.time.instant(at) < Instant::now());
                let is_first = !std::mem::replace(&mut self.was_delayed, is_delayed);
                if is_delayed && is_first && self.drain_until.is_none() {
                    tracing::info!(task = %order.task_id, "the order was delayed: connecting again");
                    return Some(SessionEnd::Delayed);
                }
                if self.worker.takes_one_job {
                    self.retire();
                }
                let client = self.worker.client.clone();
                self.start(order, |ctx| {
                    let ctx = ctx.in_cluster(client, setup, credential, secrets);
                    ctx.with_trace(trace).with_grace(grace).with_journal(journal_length)
                });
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
                    ByeReason::Drained => {
                        // The `bye` can overtake the answer to the last result.
                        self.held.forget_all();
                        SessionEnd::Drained
                    }
                    // After `unauthorized`, the next connection rereads the token file or is refused.
                    ByeReason::Shutdown | ByeReason::Protocol | ByeReason::Unknown(_) => SessionEnd::Broken,
                });
            }
            NodeMessage::Unknown(kind) if kind == NOT_LEADER => self.follow.search(self.earliest_move()),
            NodeMessage::Welcome(_) | NodeMessage::Unknown(_) => {}
        }
        None
    }

    /// Starts an attempt. `extend` adds the optional fields of the message to its context.
    fn start(&mut self, order: TaskOrder, extend: impl FnOnce(TaskCtx) -> TaskCtx) {
        let (task_id, token) = (order.task_id.clone(), order.token);
        if !self.held.is_newer(&task_id, token) {
            return;
        }
        tracing::debug!(task = %task_id, token, attempt = order.attempt, action = %order.action, "attempt started");
        let handler = self.worker.handlers.get(&order.action).cloned();
        let (payload, grace) = (order.payload.clone(), self.worker.cancel_grace);
        let (ctx, stop) =
            TaskCtx::attached(order, self.time, self.logs.clone(), Some(self.heartbeats.0.clone()));
        let ctx = extend(ctx);
        let (ended, name, handle) = (self.ended.0.clone(), task_id.clone(), stop.clone());
        let (turns, acknowledgement) = (self.turns.clone(), ctx.acknowledgement());
        let work = tokio::spawn(async move {
            // Each `async fn` that took the future by value would double its size.
            let attempt = pin!(attempt::run(handler, &ctx, handle.clone(), payload, grace));
            let message = turns.run(attempt).await;
            let line = encode_frame([&attempt::report(message, &ctx, &handle)]).into();
            // Sending fails only if the worker has been dropped, and then the result is not needed.
            ended.send(AttemptResult { task_id: name, token, line }).await.ok();
        });
        self.held.begin(task_id, token, stop, work.abort_handle(), acknowledgement);
    }

    fn cancel(&mut self, order: CancelOrder) {
        let CancelOrder { task_id, token, reason } = order;
        if self.held.is_running(&task_id, token) {
            // The cluster need not wait for a result that was in time.
            let attempts = vec![AttemptRef { task_id: task_id.clone(), token }];
            let mut late = WithVars::new(ComponentMessage::from(Heartbeat { attempts }), None);
            late.ending.in_time = Some(false);
            self.outbox.push_back(encode_frame([&late]).into());
        }
        if !self.held.cancel(&task_id, token, &reason) {
            let fail = attempt::failure(task_id.clone(), token, TaskError::cancelled(reason));
            self.held.add_result(task_id, token, encode_frame([&ComponentMessage::Fail(fail)]).into());
        }
    }
}

/// An open session. `first` holds the messages that arrived together with `welcome`.
struct Session {
    link: Link,
    node: String,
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
