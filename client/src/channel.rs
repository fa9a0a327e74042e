//! A call channel multiplexes many calls over one WebSocket to a node. The first call opens the channel. The
//! channel closes when it is idle or when the node stops answering. Queued calls are written in batches.

use std::collections::HashMap;
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::poll_immediate;
use futures::stream::{SplitSink, SplitStream};
use futures::{SinkExt, StreamExt};
use parking_lot::Mutex;
use reqwest::Method;
use reqwest::header::{CONTENT_TYPE, HeaderMap};
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};
use tokio_tungstenite::tungstenite::{Message, protocol::frame::coding::CloseCode};

use crate::http::read_problem;
use crate::leader::LeaderSearch;
use crate::ping::{CHECK_EVERY, Pings, every};
use crate::progress::Progress;
use crate::socket::{Endpoint, OpenError, Socket};
use crate::wire::calls::{AnswerHead, CallHead, CancelCall, Headers, join, split};
use crate::wire::{Problem, codes, headers, paths};

/// The maximum number of calls waiting to be written to the WebSocket. Callers wait while the queue is full.
const QUEUED_CALLS_MAX: usize = 1_024;
/// The maximum number of calls that are written together.
const CALLS_PER_WRITE_MAX: usize = 256;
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
    /// Whether the call is a long poll. A long poll is cancelled when its caller stops waiting.
    pub(crate) is_long_poll: bool,
}

/// The answer of a node.
pub(crate) struct Answer {
    pub(crate) status: u16,
    pub(crate) index: Option<u64>,
    pub(crate) retry_after: Option<Duration>,
    /// The name of the leader, if a follower has answered.
    pub(crate) leader: Option<String>,
    /// The id of the cluster, on a page of events.
    pub(crate) cluster: Option<String>,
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
    /// The node's certificate was rejected. The value is the reason.
    #[cfg(feature = "tls")]
    Untrusted(String),
    /// The node temporarily refused to open a channel.
    Refused(Box<Problem>, Option<Duration>),
    /// The node, or a proxy in front of it, does not support channels.
    ChannelsUnsupported,
    /// The node refused or ended the channel because of its credential, and did not execute the call. The call
    /// is sent as an HTTP request, which the node judges by the call's own route.
    Unauthorized,
    /// The connection broke before the answer arrived. The node may have executed the call.
    Lost,
}

type Reply = oneshot::Sender<Result<Answer, NoAnswer>>;

struct QueuedCall {
    request: Request,
    reply: Reply,
}

/// A call that has been written and has no answer yet.
struct PendingCall {
    reply: Reply,
    is_long_poll: bool,
}

/// Receives the answer to one call. If `on_drop` is set, dropping this value wakes the writer task.
struct AnswerWait<'a> {
    answered: oneshot::Receiver<Result<Answer, NoAnswer>>,
    on_drop: Option<&'a Notify>,
}

impl Drop for AnswerWait<'_> {
    fn drop(&mut self) {
        if let Some(abandoned) = self.on_drop {
            self.answered.close();
            abandoned.notify_one();
        }
    }
}

/// The place of a channel's node in the client's search for the leader.
#[derive(Clone, Debug)]
struct Place {
    leader: Arc<LeaderSearch>,
    position: usize,
}

/// The channel to one node.
#[derive(Debug)]
pub(crate) struct Channel {
    endpoint: Endpoint,
    place: Place,
    progress: Progress,
    /// Signals that the caller of a long poll has stopped waiting.
    abandoned: Arc<Notify>,
    /// Passes calls to the background task that owns the connection. That task runs on the async runtime of
    /// the first caller. If that runtime has shut down, the next call spawns a new task.
    driver: Mutex<Option<mpsc::Sender<QueuedCall>>>,
    channels_unsupported: AtomicBool,
}

impl Channel {
    pub(crate) fn new(endpoint: Endpoint, leader: Arc<LeaderSearch>, position: usize) -> Self {
        Self {
            endpoint,
            place: Place { leader, position },
            progress: Progress::default(),
            abandoned: Arc::default(),
            driver: Mutex::default(),
            channels_unsupported: AtomicBool::new(false),
        }
    }

    pub(crate) fn progress(&self) -> &Progress {
        &self.progress
    }

    /// Whether the node lacks support for channels. Calls to such a node use plain HTTP requests.
    pub(crate) fn is_unsupported(&self) -> bool {
        self.channels_unsupported.load(Ordering::Relaxed)
    }

    /// Sends a call and waits for the answer. If the future is dropped, the answer is ignored.
    pub(crate) async fn call(&self, request: Request) -> Result<Answer, NoAnswer> {
        let (reply, answered) = oneshot::channel();
        let mut wait = AnswerWait { answered, on_drop: request.is_long_poll.then_some(&*self.abandoned) };
        let queue = self.queue();
        let sent = queue.send(QueuedCall { request, reply }).await;
        let answer = match sent {
            Ok(()) => (&mut wait.answered).await.unwrap_or(Err(NoAnswer::Lost)),
            Err(_) => Err(unreachable("the runtime of the connection has ended")),
        };
        wait.on_drop = None;
        if let Err(NoAnswer::ChannelsUnsupported) = &answer {
            self.channels_unsupported.store(true, Ordering::Relaxed);
        }
        if answer.as_ref().is_ok_and(|answer| self.should_leave(answer)) {
            // The old connection closes when its last call has ended.
            self.driver.lock().take_if(|current| current.same_channel(&queue));
        }
        answer
    }

    /// Whether the node cannot serve calls, and a new connection would reach another node of the same name.
    fn should_leave(&self, answer: &Answer) -> bool {
        answer.status == 503
            && self.endpoint.names.is_shared(&self.endpoint.base)
            && [codes::NO_LEADER, codes::NOT_READY, codes::OUTCOME_UNKNOWN, codes::SHUTTING_DOWN]
                .contains(&read_problem(answer.status, &answer.body).code.as_str())
    }

    fn queue(&self) -> mpsc::Sender<QueuedCall> {
        let mut driver = self.driver.lock();
        match &*driver {
            Some(queue) if !queue.is_closed() => queue.clone(),
            Some(_) | None => {
                let (queue, waiting) = mpsc::channel(QUEUED_CALLS_MAX);
                tokio::spawn(drive(
                    self.endpoint.clone(),
                    self.place.clone(),
                    self.progress.clone(),
                    self.abandoned.clone(),
                    waiting,
                ));
                driver.insert(queue).clone()
            }
        }
    }
}

async fn drive(
    endpoint: Endpoint,
    place: Place,
    progress: Progress,
    abandoned: Arc<Notify>,
    mut waiting: mpsc::Receiver<QueuedCall>,
) {
    while let Some(first) = waiting.recv().await {
        match endpoint.open(paths::CALLS, &progress).await {
            Ok(socket) => {
                OpenChannel::new(socket, place.clone(), progress.clone())
                    .run(first, &mut waiting, &abandoned)
                    .await;
            }
            Err(error) => {
                let why = classify_open_error(&error);
                // The queue is emptied before any reply, so that a caller's next call gets a new connection.
                let mut failed = vec![first];
                failed.extend(std::iter::from_fn(|| waiting.try_recv().ok()));
                for call in failed {
                    let _ = call.reply.send(Err(why.clone()));
                }
            }
        }
    }
}

/// Classifies a failure to open a channel. An HTTP status of 429 or above is a temporary refusal. Any other
/// status means that the server does not support channels, unless a node has refused the credential.
fn classify_open_error(error: &OpenError) -> NoAnswer {
    match error.answer() {
        Some(response) if response.status().as_u16() >= 429 => {
            let retry_after = response.headers().get(headers::RETRY_AFTER);
            let seconds = retry_after.and_then(|value| value.to_str().ok()?.trim().parse().ok());
            let body = response.body().as_deref().unwrap_or_default();
            let problem = read_problem(response.status().as_u16(), body);
            NoAnswer::Refused(Box::new(problem), seconds.map(Duration::from_secs))
        }
        Some(response)
            if matches!(response.status().as_u16(), 401 | 403) && is_from_node(response.headers()) =>
        {
            NoAnswer::Unauthorized
        }
        Some(_) => NoAnswer::ChannelsUnsupported,
        #[cfg(feature = "tls")]
        None if crate::tls::is_untrusted(error) => NoAnswer::Untrusted(error.to_string()),
        None => NoAnswer::Unreachable { reason: error.to_string().into(), is_refused: error.is_refused() },
    }
}

fn is_from_node(answer: &HeaderMap) -> bool {
    answer.get(CONTENT_TYPE).is_some_and(|kind| kind.as_bytes().starts_with(headers::PROBLEM_JSON.as_bytes()))
}

fn unreachable(reason: &str) -> NoAnswer {
    NoAnswer::Unreachable { reason: reason.into(), is_refused: false }
}

/// The state shared by the reader task and the writer task.
struct Shared {
    pending: Mutex<HashMap<u64, PendingCall>>,
    /// Whether the node has closed the channel because its credential ended.
    is_unauthorized: AtomicBool,
    progress: Progress,
}

impl Shared {
    fn register_call(&self, id: u64, call: PendingCall) {
        let mut pending = self.pending.lock();
        if pending.is_empty() {
            // No call was pending, so the node had no reason to send anything. Restart the silence timer, or
            // the idle time would make the node look unresponsive.
            self.progress.reset_silence();
        }
        pending.insert(id, call);
    }
}

/// An open connection with its unanswered calls.
struct OpenChannel {
    sink: SplitSink<Socket, Message>,
    answers: JoinHandle<()>,
    shared: Arc<Shared>,
    place: Place,
    next_id: u64,
    last_write: Instant,
    pings: Pings,
}

impl OpenChannel {
    fn new(socket: Socket, place: Place, progress: Progress) -> Self {
        let (sink, stream) = socket.split();
        let shared = Shared { pending: Mutex::default(), is_unauthorized: AtomicBool::new(false), progress };
        let shared = Arc::new(shared);
        let answers = tokio::spawn(read_answers(stream, shared.clone()));
        Self { sink, answers, shared, place, next_id: 0, last_write: Instant::now(), pings: Pings::default() }
    }

    async fn run(mut self, first: QueuedCall, waiting: &mut mpsc::Receiver<QueuedCall>, abandoned: &Notify) {
        let mut batch = vec![first];
        let mut tick = every(CHECK_EVERY);
        loop {
            if !batch.is_empty() && self.write(&mut batch, waiting).await.is_none() {
                break;
            }
            tokio::select! {
                // Check for new calls last. This way, cancellations are sent first, and a broken connection
                // is noticed before more calls are written to it.
                biased;
                _ = &mut self.answers => break,
                () = abandoned.notified() => if self.remove_abandoned().await.is_none() { break },
                _ = tick.tick() => if self.check_connection().await.is_none() { break },
                taken = waiting.recv_many(&mut batch, CALLS_PER_WRITE_MAX) => if taken == 0 { break },
            }
        }
        self.answers.abort();
        let is_unauthorized = self.shared.is_unauthorized.load(Ordering::Relaxed);
        let failed = |why| Err(if is_unauthorized { NoAnswer::Unauthorized } else { why });
        for unsent in batch {
            let _ = unsent.reply.send(failed(unreachable("the connection broke")));
        }
        for (_, PendingCall { reply, .. }) in self.shared.pending.lock().drain() {
            let _ = reply.send(failed(NoAnswer::Lost));
        }
    }

    /// Writes a batch of calls, skipping any call whose caller has stopped waiting. Answers often wake
    /// several callers at the same time. This method therefore yields to the async runtime before writing, so
    /// that those callers can add their next calls to the batch. Unsent calls stay in `batch`.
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
        batch.retain(|call| !call.reply.is_closed());
        batch.reverse();
        while !batch.is_empty() {
            let mut ready = poll_fn(|context| self.sink.poll_ready_unpin(context));
            // The buffer usually has room, which needs no timer.
            match poll_immediate(&mut ready).await {
                Some(result) => result.ok()?,
                None => timeout(WRITE_TIMEOUT, ready).await.ok()?.ok()?,
            }
            let QueuedCall { request, reply } = batch.pop()?;
            self.next_id += 1;
            self.shared
                .register_call(self.next_id, PendingCall { reply, is_long_poll: request.is_long_poll });
            self.sink.start_send_unpin(message(self.next_id, &request)).ok()?;
        }
        timeout(WRITE_TIMEOUT, self.sink.flush()).await.ok()?.ok()
    }

    /// Removes calls whose callers have stopped waiting. Abandoned long polls are also cancelled on the node.
    /// Otherwise, the node would send a component's next tasks to a caller that is no longer listening.
    async fn remove_abandoned(&mut self) -> Option<()> {
        let abandoned: Vec<_> =
            self.shared.pending.lock().extract_if(|_, call| call.reply.is_closed()).collect();
        for (cancel, call) in abandoned {
            if call.is_long_poll {
                let text = serde_json::to_string(&CancelCall { cancel }).expect("numbers have a JSON form");
                timeout(WRITE_TIMEOUT, self.sink.send(Message::text(text))).await.ok()?.ok()?;
            }
        }
        Some(())
    }

    /// Checks the connection, and sends a ping if the node is silent. Returns `None` if the connection must
    /// be closed. That happens when the node is unresponsive or the connection has been idle for too long.
    async fn check_connection(&mut self) -> Option<()> {
        self.remove_abandoned().await?;
        if self.shared.pending.lock().is_empty() {
            self.pings = Pings::default();
            return (self.last_write.elapsed() < IDLE_MAX).then_some(());
        }
        let quiet = self.shared.progress.silence();
        let Some(unanswered) = self.pings.due(quiet) else { return Some(()) };
        if quiet > SILENCE_MAX || self.place.leader.note_silence(self.place.position, unanswered) {
            return None;
        }
        timeout(WRITE_TIMEOUT, self.sink.send(Message::Ping(Bytes::new()))).await.ok()?.ok()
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
        shared.progress.end_message();
        if let Message::Close(frame) = &message {
            // Proxies use this close code too, so the reason must match as well.
            let is_unauthorized = frame
                .as_ref()
                .is_some_and(|frame| frame.code == CloseCode::Policy && frame.reason == "unauthorized");
            return shared.is_unauthorized.store(is_unauthorized, Ordering::Relaxed);
        }
        let Message::Binary(message) = message else { continue };
        let Ok((AnswerHead { id, status, headers }, body)) = split(&message) else {
            tracing::warn!("ignored an answer that cannot be read");
            continue;
        };
        let call = shared.pending.lock().remove(&id);
        if let Some(PendingCall { reply, .. }) = call {
            let index = number(&headers, headers::ORC_INDEX);
            let retry_after = number(&headers, headers::RETRY_AFTER).map(Duration::from_secs);
            let leader = header(&headers, headers::ORC_LEADER).map(str::to_owned);
            let cluster = header(&headers, headers::ORC_CLUSTER).map(str::to_owned);
            let _ = reply.send(Ok(Answer { status, index, retry_after, leader, cluster, body }));
        }
    }
}

fn number(headers: &Headers<'_>, name: &str) -> Option<u64> {
    header(headers, name)?.parse().ok()
}

fn header<'a>(headers: &'a Headers<'_>, name: &str) -> Option<&'a str> {
    Some(&headers.iter().find(|(known, _)| known == name)?.1)
}

#[cfg(test)]
mod tests {
    use tokio_tungstenite::tungstenite::protocol::Role;

    use super::*;

    #[tokio::test]
    async fn calls_behind_a_failed_write_are_reported_as_not_sent() {
        let (broken, _) = tokio::io::duplex(1);
        let socket = Socket::from_raw_socket(Box::new(broken), Role::Client, None).await;
        let (queue, mut waiting) = mpsc::channel(4);
        let [first, .., last] = [(); 4].map(|()| {
            let (reply, answered) = oneshot::channel();
            let (target, body) = ("/".to_owned(), Some(vec![0; 200_000].into()));
            let request =
                Request { method: Method::POST, target, headers: Vec::new(), body, is_long_poll: false };
            assert!(queue.try_send(QueuedCall { request, reply }).is_ok());
            answered
        });
        let call = waiting.recv().await.expect("a call is queued");
        let client = crate::Client::builder().nodes(["127.0.0.1:1"]).build().expect("an address");
        let place = Place { leader: client.leader().clone(), position: 0 };
        OpenChannel::new(socket, place, Progress::default()).run(call, &mut waiting, &Notify::new()).await;
        assert!(matches!(first.await, Ok(Err(NoAnswer::Lost))));
        assert!(matches!(last.await, Ok(Err(NoAnswer::Unreachable { .. }))));
    }
}
