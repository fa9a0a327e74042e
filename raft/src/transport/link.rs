//! One outgoing connection. It is opened when needed, shared by many requests, and closed when the other side
//! is silent. When better TLS keys are available, a new connection replaces it without failing a request.

use std::{
    collections::HashMap,
    io,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use orc_runtime::jobs::Jobs;
use parking_lot::{Mutex, RwLock};
use tokio::{
    sync::{mpsc, oneshot},
    task::JoinHandle,
    time::{Instant, sleep, timeout},
};

use super::{
    CallError, Class, Hello, Local, Refusal, Security,
    frame::{Frame, Kind, flush, gather},
    security::{Direction, Keys},
    socket::{self, Connection, Reader, Writer},
};
use crate::ticker;

const QUEUE: usize = 1024;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
const PAUSE_MIN: Duration = Duration::from_millis(50);
/// The longest pause between connection attempts. It is shorter than the election timeout, so the leader
/// reaches a restarted node before that node starts an election.
const PAUSE_MAX: Duration = Duration::from_millis(400);
const TICK: Duration = Duration::from_millis(500);
/// A ping is sent if a response is pending and nothing arrives for this long.
const PING_AFTER: Duration = Duration::from_secs(1);
/// If nothing arrives for this long, not even an answer to a ping, the connection is dead. TCP itself would
/// wait for minutes.
const DEAD_AFTER: Duration = Duration::from_millis(2500);
/// The slowest tolerated transfer rate for a large request. The request gets extra time based on this rate,
/// but only while other connections show that the peer is alive.
const TRANSFER_BYTES_PER_MS_MIN: usize = 100;
const COALESCE: usize = 64;
/// The first and the longest pause before an attempt to replace an outdated connection.
const RENEW_PAUSE_MIN: Duration = Duration::from_millis(100);
const RENEW_PAUSE_MAX: Duration = Duration::from_secs(3);

/// Receives the body of the answer.
pub type Reply = oneshot::Sender<Result<Bytes, CallError>>;

pub struct Outgoing {
    pub kind: Kind,
    pub body: Bytes,
    pub reply: Reply,
}

/// The state that all connections to one node share.
pub struct Target {
    pub node: u64,
    pub address: RwLock<String>,
    /// When data last arrived from the target node, in milliseconds since `epoch`. Zero means never.
    pub last_received: AtomicU64,
    pub epoch: Instant,
    pub security: Security,
}

impl Target {
    /// Milliseconds since `epoch`, never zero.
    fn now(&self) -> u64 {
        u64::try_from(self.epoch.elapsed().as_millis()).expect("the uptime fits into 64 bits").max(1)
    }

    fn mark_received(&self) {
        self.last_received.store(self.now(), Ordering::Relaxed);
    }

    fn since(&self, then: u64) -> Duration {
        Duration::from_millis(self.now().saturating_sub(then))
    }

    fn lost(&self) -> CallError {
        CallError::Lost { node: self.node }
    }
}

/// The request queue of a connection. Dropping the last clone closes the connection.
#[derive(Clone)]
pub struct Link {
    queue: mpsc::Sender<Outgoing>,
}

impl Link {
    /// The connection is opened at the first request. A panic closes it, but keeps the queued requests.
    pub fn start(target: Arc<Target>, class: Class, local: Local, jobs: &Jobs) -> Link {
        let (queue, requests) = mpsc::channel(QUEUE);
        let hello = Hello::new(local, class, Some(target.node));
        let driver = Driver { target, hello, requests, logged_refusal: None, logged_denial: false };
        let driver = Arc::new(tokio::sync::Mutex::new(driver));
        tokio::spawn(jobs.supervise(
            "peerLinks",
            driver,
            |driver| async move { driver.lock().await.run().await },
        ));
        Link { queue }
    }

    /// Queues a request without waiting. Returns `false` if the queue is full.
    pub fn send(&self, request: Outgoing) -> bool {
        self.queue.try_send(request).is_ok()
    }
}

struct Driver {
    target: Arc<Target>,
    hello: Hello,
    requests: mpsc::Receiver<Outgoing>,
    /// The last refusal that was logged. It is stored to avoid logging the same refusal repeatedly.
    logged_refusal: Option<Refusal>,
    /// Whether it was logged that the peer has another key.
    logged_denial: bool,
}

impl Driver {
    async fn run(&mut self) {
        let mut pause = PAUSE_MIN;
        while let Some(first) = self.requests.recv().await {
            match self.open().await {
                Ok(connection) => {
                    pause = PAUSE_MIN;
                    self.serve(connection, first).await;
                }
                Err(error) => {
                    let _ = first.reply.send(Err(error.clone()));
                    if self.reject_during_pause(pause, &error).await.is_none() {
                        return;
                    }
                    pause = PAUSE_MAX.min(pause * 2);
                }
            }
        }
    }

    /// Sends requests over a connection and its replacements, until one of them breaks.
    async fn serve(&mut self, mut connection: Connection, first: Outgoing) {
        let mut batch = vec![first];
        loop {
            let Connection { reader, writer, keys } = connection;
            let _counted = self.target.security.count(Direction::Outgoing, keys);
            let mut session = Session::new(self.target.clone(), reader, writer);
            let replaced = replacement(&self.target, &self.hello, keys);
            let Some(next) = session.run(&mut batch, &mut self.requests, replaced).await else { return };
            session.wait_until_received().await;
            tokio::spawn(session.drain());
            connection = next;
        }
    }

    async fn open(&mut self) -> Result<Connection, CallError> {
        let node = self.target.node;
        let address = self.target.address.read().clone();
        match socket::open(&address, &self.hello, &self.target.security, CONNECT_TIMEOUT).await {
            Ok(Ok(connection)) => {
                (self.logged_refusal, self.logged_denial) = (None, false);
                Ok(connection)
            }
            Err(error) => {
                if error.kind() == io::ErrorKind::PermissionDenied && !self.logged_denial {
                    self.logged_denial = true;
                    tracing::warn!(peer = node, %address, %error, "a peer cannot be reached");
                }
                Err(CallError::Unreachable { node, reason: format!("{address}: {error}") })
            }
            Ok(Err(refusal)) => {
                if self.logged_refusal.replace(refusal) != Some(refusal) {
                    tracing::warn!(peer = node, %address, class = ?self.hello.class, %refusal, "peer rejects the connection");
                }
                Err(CallError::Refused { node, refusal })
            }
        }
    }

    /// Rejects all requests during the pause between two connection attempts. Returns `None` if the queue is
    /// closed.
    async fn reject_during_pause(&mut self, pause: Duration, error: &CallError) -> Option<()> {
        let pause = sleep(pause);
        tokio::pin!(pause);
        loop {
            tokio::select! {
                () = &mut pause => return Some(()),
                request = self.requests.recv() => {
                    let _ = request?.reply.send(Err(error.clone()));
                }
            }
        }
    }
}

/// Opens a connection with other keys once `keys` are outdated. Returns `None` if they are revoked first.
async fn replacement(target: &Target, hello: &Hello, keys: Keys) -> Option<Connection> {
    let renewed = async {
        target.security.outdated(keys).await;
        let mut pause = RENEW_PAUSE_MIN;
        loop {
            sleep(pause).await;
            pause = RENEW_PAUSE_MAX.min(pause * 2);
            let address = target.address.read().clone();
            if let Ok(Ok(connection)) = socket::open(&address, hello, &target.security, CONNECT_TIMEOUT).await
                && connection.keys.is_some()
                && connection.keys != keys
            {
                return connection;
            }
        }
    };
    tokio::select! {
        biased;
        () = target.security.revoked(keys) => None,
        connection = renewed => Some(connection),
    }
}

struct Session {
    target: Arc<Target>,
    writer: Writer,
    pending: Arc<Pending>,
    answers: JoinHandle<()>,
    next_id: u64,
    buffer: BytesMut,
    /// The time allowed for transferring the largest pending request.
    transfer_time: Duration,
}

/// The requests that await a response. The peer is expected to respond even if the caller has given up.
#[derive(Default)]
struct Pending {
    replies: Mutex<HashMap<u64, Reply>>,
    /// When this connection started waiting for the peer, in milliseconds since [`Target::epoch`]. Zero means
    /// that it is not waiting.
    due_since: AtomicU64,
}

impl Session {
    fn new(target: Arc<Target>, reader: Reader, writer: Writer) -> Session {
        target.mark_received();
        let pending = Arc::new(Pending::default());
        let answers = tokio::spawn(read_answers(reader, target.clone(), pending.clone()));
        let (buffer, transfer_time) = Default::default();
        Session { target, writer, pending, answers, next_id: 0, buffer, transfer_time }
    }

    /// Returns the replacement of the connection, or `None` if the connection has ended.
    async fn run(
        &mut self,
        batch: &mut Vec<Outgoing>,
        requests: &mut mpsc::Receiver<Outgoing>,
        replaced: impl Future<Output = Option<Connection>>,
    ) -> Option<Connection> {
        tokio::pin!(replaced);
        let (mut tick, mut busy) = (ticker::every(TICK), false);
        loop {
            self.take(batch);
            if flush(&mut self.writer, &mut self.buffer).await.is_err() {
                break;
            }
            tokio::select! {
                taken = gather(requests, batch, COALESCE, &mut busy) => {
                    if taken == 0 {
                        break;
                    }
                }
                _ = &mut self.answers => break,
                next = &mut replaced => return next,
                _ = tick.tick() => {
                    if self.is_dead() {
                        tracing::info!(peer = self.target.node, "a peer does not respond: closing the connection");
                        break;
                    }
                }
            }
        }
        None
    }

    /// Waits until the peer has read all requests, so that those on the next connection cannot overtake them.
    async fn wait_until_received(&mut self) {
        let (reply, pong) = oneshot::channel();
        self.take(&mut vec![Outgoing { kind: Kind::Ping, body: Bytes::new(), reply }]);
        if flush(&mut self.writer, &mut self.buffer).await.is_ok() {
            let _ = timeout(DEAD_AFTER, pong).await;
        }
    }

    /// Keeps a replaced connection open while callers wait for its answers. Each caller has a time limit.
    async fn drain(self) {
        while !self.answers.is_finished() && !self.pending.replies.lock().values().all(Reply::is_closed) {
            sleep(TICK).await;
        }
    }

    /// Assigns a number to each request and appends the request to the buffer. A request is dropped if its
    /// caller has given up.
    fn take(&mut self, batch: &mut Vec<Outgoing>) {
        let mut replies = self.pending.replies.lock();
        if replies.is_empty() {
            self.transfer_time = Duration::ZERO;
        }
        for request in batch.drain(..).filter(|request| !request.reply.is_closed()) {
            self.next_id += 1;
            self.transfer_time = self
                .transfer_time
                .max(Duration::from_millis((request.body.len() / TRANSFER_BYTES_PER_MS_MIN) as u64));
            Frame { kind: request.kind, id: self.next_id, body: request.body }.put(&mut self.buffer);
            replies.insert(self.next_id, request.reply);
        }
        if !replies.is_empty() && self.pending.due_since.load(Ordering::Relaxed) == 0 {
            self.pending.due_since.store(self.target.now(), Ordering::Relaxed);
        }
    }

    /// Whether the peer has been silent for too long. After a shorter silence, this call sends a ping.
    fn is_dead(&mut self) -> bool {
        self.pending.replies.lock().retain(|_, reply| !reply.is_closed());
        let since = self.pending.due_since.load(Ordering::Relaxed);
        if since == 0 {
            return false;
        }
        let quiet = self.target.since(since);
        if quiet >= PING_AFTER {
            Frame { kind: Kind::Ping, id: 0, body: Bytes::new() }.put(&mut self.buffer);
        }
        let is_alive = self.target.since(self.target.last_received.load(Ordering::Relaxed)) < DEAD_AFTER;
        quiet >= if is_alive { DEAD_AFTER + self.transfer_time } else { DEAD_AFTER }
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.answers.abort();
        for (_, reply) in self.pending.replies.lock().drain() {
            let _ = reply.send(Err(self.target.lost()));
        }
    }
}

async fn read_answers(mut reader: Reader, target: Arc<Target>, pending: Arc<Pending>) {
    while let Ok(frame) = Frame::read(&mut reader).await {
        target.mark_received();
        let reply = {
            let mut replies = pending.replies.lock();
            let reply = replies.remove(&frame.id);
            let due = if replies.is_empty() { 0 } else { target.now() };
            pending.due_since.store(due, Ordering::Relaxed);
            reply
        };
        if let Some(reply) = reply {
            let _ = reply.send(Ok(frame.body));
        }
    }
}
