//! A call channel multiplexes many calls over one WebSocket to a node. The first call opens the channel. The
//! channel closes when it is idle or when the node stops answering. Queued calls are written in batches.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{SplitSink, SplitStream};
use futures::{SinkExt, StreamExt};
use parking_lot::Mutex;
use reqwest::Method;
use tokio::net::TcpStream;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;

use crate::http::read_problem;
use crate::socket::{self, OpenError};
use crate::wire::calls::{AnswerHead, CallHead, Headers, join, split};
use crate::wire::{Problem, headers, paths};

/// The maximum number of calls waiting to be written to the WebSocket. Callers wait while the queue is full.
const QUEUED_CALLS_MAX: usize = 1_024;
/// The maximum number of calls that are written together.
const CALLS_PER_WRITE_MAX: usize = 256;
const TICK: Duration = Duration::from_millis(500);
/// A ping is sent if calls are pending and the node has sent nothing for this long.
const PING_AFTER: Duration = Duration::from_secs(1);
/// The connection is considered lost if the node has sent nothing for this long, not even a pong.
const SILENCE_MAX: Duration = Duration::from_millis(3_500);
/// How long a write may take before the connection is considered lost.
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long the client keeps an idle channel open. This time is much shorter than the node's idle timeout, so
/// the client always closes the channel first. Otherwise, the node could close it just as the client sends a
/// call.
const IDLE_MAX: Duration = Duration::from_secs(30);

/// A call in the form in which it is written to a channel.
pub(crate) struct Request {
    pub(crate) method: Method,
    pub(crate) target: String,
    pub(crate) headers: Vec<(&'static str, String)>,
    pub(crate) body: Option<Bytes>,
}

/// The answer of a node.
pub(crate) struct Answer {
    pub(crate) status: u16,
    pub(crate) index: Option<u64>,
    pub(crate) retry_after: Option<Duration>,
    pub(crate) body: Bytes,
}

/// The reason why a call received no answer.
#[derive(Clone, Debug)]
pub(crate) enum NoAnswer {
    /// The connection failed, so the node did not receive the call.
    Unreachable {
        /// The reason for the failure.
        reason: Arc<str>,
        /// Whether the error indicates that no server is listening at the address.
        is_refused: bool,
    },
    /// The node temporarily refused to open a channel.
    Refused(Box<Problem>, Option<Duration>),
    /// The node, or a proxy in front of it, does not support channels.
    ChannelsUnsupported,
    /// The connection broke before the answer arrived. The node may have executed the call.
    Lost,
}

type Reply = oneshot::Sender<Result<Answer, NoAnswer>>;

struct QueuedCall {
    request: Request,
    reply: Reply,
}

/// The channel to one node.
#[derive(Debug, Default)]
pub(crate) struct Channel {
    /// Passes calls to the background task that owns the connection. That task runs on the async runtime of
    /// the first caller. If that runtime has shut down, the next call spawns a new task.
    driver: Mutex<Option<mpsc::Sender<QueuedCall>>>,
    channels_unsupported: AtomicBool,
}

impl Channel {
    /// Whether the node lacks support for channels. Calls to such a node use plain HTTP requests.
    pub(crate) fn is_unsupported(&self) -> bool {
        self.channels_unsupported.load(Ordering::Relaxed)
    }

    /// Sends a call and waits for the answer. If the future is dropped, the answer is ignored.
    pub(crate) async fn call(&self, base: &str, request: Request) -> Result<Answer, NoAnswer> {
        let (reply, answered) = oneshot::channel();
        let sent = self.queue(base).send(QueuedCall { request, reply }).await;
        let answer = match sent {
            Ok(()) => answered.await.unwrap_or(Err(NoAnswer::Lost)),
            Err(_) => Err(unreachable("the runtime of the connection has ended")),
        };
        if let Err(NoAnswer::ChannelsUnsupported) = &answer {
            self.channels_unsupported.store(true, Ordering::Relaxed);
        }
        answer
    }

    fn queue(&self, base: &str) -> mpsc::Sender<QueuedCall> {
        let mut driver = self.driver.lock();
        match &*driver {
            Some(queue) if !queue.is_closed() => queue.clone(),
            Some(_) | None => {
                let (queue, waiting) = mpsc::channel(QUEUED_CALLS_MAX);
                tokio::spawn(drive(base.to_owned(), waiting));
                driver.insert(queue).clone()
            }
        }
    }
}

async fn drive(base: String, mut waiting: mpsc::Receiver<QueuedCall>) {
    while let Some(first) = waiting.recv().await {
        match socket::open(&base, paths::CALLS).await {
            Ok(socket) => {
                let (sink, stream) = socket.split();
                OpenChannel::new(sink, stream).run(first, &mut waiting).await;
            }
            Err(error) => {
                let why = classify_open_error(&error);
                let _ = first.reply.send(Err(why.clone()));
                while let Ok(next) = waiting.try_recv() {
                    let _ = next.reply.send(Err(why.clone()));
                }
            }
        }
    }
}

/// Classifies a failure to open a channel. An HTTP status of 429 or above is a temporary refusal. Any other
/// status means that the server does not support channels.
fn classify_open_error(error: &OpenError) -> NoAnswer {
    match error.answer() {
        Some(response) if response.status().as_u16() >= 429 => {
            let retry_after = response.headers().get(headers::RETRY_AFTER);
            let seconds = retry_after.and_then(|value| value.to_str().ok()?.trim().parse().ok());
            let body = response.body().as_deref().unwrap_or_default();
            let problem = read_problem(response.status().as_u16(), body);
            NoAnswer::Refused(Box::new(problem), seconds.map(Duration::from_secs))
        }
        Some(_) => NoAnswer::ChannelsUnsupported,
        None => NoAnswer::Unreachable { reason: error.to_string().into(), is_refused: error.is_refused() },
    }
}

fn unreachable(reason: &str) -> NoAnswer {
    NoAnswer::Unreachable { reason: reason.into(), is_refused: false }
}

type Socket = WebSocketStream<TcpStream>;

/// The state shared by the reader task and the writer task.
struct Shared {
    pending: Mutex<HashMap<u64, Reply>>,
    last_received: Mutex<Instant>,
}

impl Shared {
    fn register_call(&self, id: u64, reply: Reply) {
        let mut pending = self.pending.lock();
        if pending.is_empty() {
            // No call was pending, so the node had no reason to send anything. Reset `last_received` so that
            // this idle time is not mistaken for an unresponsive node.
            *self.last_received.lock() = Instant::now();
        }
        pending.insert(id, reply);
    }
}

/// An open connection with its unanswered calls.
struct OpenChannel {
    sink: SplitSink<Socket, Message>,
    answers: JoinHandle<()>,
    shared: Arc<Shared>,
    next_id: u64,
    last_write: Instant,
}

impl OpenChannel {
    fn new(sink: SplitSink<Socket, Message>, stream: SplitStream<Socket>) -> Self {
        let shared = Shared { pending: Mutex::default(), last_received: Mutex::new(Instant::now()) };
        let shared = Arc::new(shared);
        let answers = tokio::spawn(read_answers(stream, shared.clone()));
        Self { sink, answers, shared, next_id: 0, last_write: Instant::now() }
    }

    async fn run(mut self, first: QueuedCall, waiting: &mut mpsc::Receiver<QueuedCall>) {
        let mut batch = vec![first];
        let mut tick = interval(TICK);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            if !batch.is_empty() && self.write(&mut batch, waiting).await.is_none() {
                break;
            }
            tokio::select! {
                taken = waiting.recv_many(&mut batch, CALLS_PER_WRITE_MAX) => if taken == 0 { break },
                _ = &mut self.answers => break,
                _ = tick.tick() => if self.check_connection().await.is_none() { break },
            }
        }
        self.answers.abort();
        for unsent in batch {
            let _ = unsent.reply.send(Err(unreachable("the connection broke")));
        }
        for (_, reply) in self.shared.pending.lock().drain() {
            let _ = reply.send(Err(NoAnswer::Lost));
        }
    }

    /// Writes a batch of calls, skipping any call whose caller has stopped waiting. Answers often wake
    /// several callers at the same time. This method therefore yields to the async runtime before writing, so
    /// that those callers can add their next calls to the batch.
    async fn write(
        &mut self,
        batch: &mut Vec<QueuedCall>,
        waiting: &mut mpsc::Receiver<QueuedCall>,
    ) -> Option<()> {
        if !self.shared.pending.lock().is_empty() {
            tokio::task::yield_now().await;
        }
        while batch.len() < CALLS_PER_WRITE_MAX
            && let Ok(next) = waiting.try_recv()
        {
            batch.push(next);
        }
        self.last_write = Instant::now();
        for QueuedCall { request, reply } in batch.drain(..).filter(|call| !call.reply.is_closed()) {
            self.next_id += 1;
            let message = message(self.next_id, &request);
            self.shared.register_call(self.next_id, reply);
            timeout(WRITE_TIMEOUT, self.sink.feed(message)).await.ok()?.ok()?;
        }
        timeout(WRITE_TIMEOUT, self.sink.flush()).await.ok()?.ok()
    }

    /// Checks the connection, and sends a ping if the node is silent. Returns `None` if the connection must
    /// be closed, either because the node is unresponsive or because the connection has been idle for too
    /// long.
    async fn check_connection(&mut self) -> Option<()> {
        let quiet = {
            let mut pending = self.shared.pending.lock();
            pending.retain(|_, reply| !reply.is_closed());
            if pending.is_empty() {
                return (self.last_write.elapsed() < IDLE_MAX).then_some(());
            }
            self.shared.last_received.lock().elapsed()
        };
        if quiet > SILENCE_MAX {
            return None;
        }
        if quiet > PING_AFTER {
            timeout(WRITE_TIMEOUT, self.sink.send(Message::Ping(Bytes::new()))).await.ok()?.ok()?;
        }
        Some(())
    }
}

fn message(id: u64, request: &Request) -> Message {
    let headers = request.headers.iter().map(|(name, value)| ((*name).into(), value.as_str().into()));
    let head = CallHead {
        id,
        method: request.method.as_str().into(),
        target: request.target.as_str().into(),
        headers: headers.collect(),
    };
    Message::Binary(join(&head, request.body.as_deref().unwrap_or_default()))
}

async fn read_answers(mut stream: SplitStream<Socket>, shared: Arc<Shared>) {
    while let Some(Ok(message)) = stream.next().await {
        *shared.last_received.lock() = Instant::now();
        let Message::Binary(message) = message else { continue };
        let Ok((AnswerHead { id, status, headers }, body)) = split(&message) else {
            tracing::warn!("ignored an answer that cannot be read");
            continue;
        };
        let reply = shared.pending.lock().remove(&id);
        if let Some(reply) = reply {
            let index = number(&headers, headers::ORC_INDEX);
            let retry_after = number(&headers, headers::RETRY_AFTER).map(Duration::from_secs);
            let _ = reply.send(Ok(Answer { status, index, retry_after, body }));
        }
    }
}

fn number(headers: &Headers<'_>, name: &str) -> Option<u64> {
    headers.iter().find(|(known, _)| known == name)?.1.parse().ok()
}
