//! Task handlers, their context and their errors. A handler can be run and tested without a connection to a
//! cluster.

use std::collections::BTreeMap;
use std::future::Future;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::{mpsc, watch};

use super::acknowledgement::Acknowledgement;
use super::deadline::Deadline;
use super::logs::Logs;
use super::time::ClusterTime;
use super::values::MemoryValues;
use crate::Client;
use crate::wire::session::{AttemptRef, Logged, TaskOrder};
use crate::wire::setup::{Grace, Setup, TaskCredential, TaskSecrets};
use crate::wire::trace::TraceContext;
use crate::wire::{Ending, ErrorBody, LogStream, Raw, Unfit, codes};

/// The maximum length of an error message in bytes. Longer messages are truncated.
const MESSAGE_MAX: usize = 64 * 1024;

/// The value of [`TaskCtx::grace`] if the node sends none.
const GRACE: Duration = Duration::from_secs(2);

/// Executes the tasks of one action. [`super::Worker::task_fn`] creates a handler from a function.
pub trait TaskHandler: Send + Sync + 'static {
    /// Executes one attempt. The future is dropped if the attempt is cancelled or superseded, so the future
    /// must release its resources on drop.
    fn run(&self, ctx: TaskCtx, payload: Raw) -> BoxFuture<'static, Result<Raw, TaskError>>;

    /// The labels that this handler adds to its worker. The worker's own labels take precedence.
    fn worker_labels(&self) -> Vec<(String, String)> {
        Vec::new()
    }
}

/// The reason why an attempt failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{code}: {message}")]
pub struct TaskError {
    /// A stable upper-case error code. A task can list such codes in `nonRetryable` to prevent retries.
    pub code: String,
    /// A human-readable explanation.
    pub message: String,
    /// Whether another attempt may succeed.
    pub retryable: bool,
    /// The delay before the next attempt. If this is `None`, the task's retry policy determines the delay.
    pub retry_after: Option<Duration>,
}

impl TaskError {
    /// Creates a retryable error. The task is retried if its retry policy allows another attempt.
    pub fn new(code: impl Into<String>, message: impl Into<String>) -> Self {
        Self { code: code.into(), message: message.into(), retryable: true, retry_after: None }
    }

    /// Creates a permanent error. The task is not retried.
    pub fn permanent(code: impl Into<String>, message: impl Into<String>) -> Self {
        Self { retryable: false, ..Self::new(code, message) }
    }

    /// Sets the delay before the next attempt, or before the next delivery of a durable message.
    #[must_use]
    pub fn retry_after(mut self, pause: Duration) -> Self {
        self.retry_after = Some(pause);
        self
    }

    /// Creates the error that a handler should return after [`TaskCtx::cancelled`] has completed.
    pub fn cancelled(reason: impl Into<String>) -> Self {
        Self::permanent(codes::CANCELLED, reason)
    }

    pub(crate) fn into_body(mut self) -> ErrorBody {
        self.message.truncate(self.message.floor_char_boundary(MESSAGE_MAX));
        ErrorBody { code: self.code, message: self.message, retryable: Some(self.retryable) }
    }
}

/// The reason with which a node cancels the lost attempts of a worker that has reconnected.
const REASON_LOST: &str = "the attempt is no longer assigned to this component";

/// The reason why an attempt should stop.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum StopReason {
    /// The node cancelled the attempt for the given reason.
    Cancelled(String),
    /// The attempt has exceeded its deadline.
    Deadline,
}

/// Asks an attempt to stop.
#[derive(Clone, Debug)]
pub struct StopHandle(Arc<watch::Sender<Option<StopReason>>>);

impl StopHandle {
    /// Cancels the attempt, which makes [`TaskCtx::cancelled`] return. If the attempt is cancelled more than
    /// once, the first reason is kept.
    pub fn cancel(&self, reason: impl Into<String>) {
        self.stop(StopReason::Cancelled(reason.into()));
    }

    pub(super) fn stop(&self, reason: StopReason) {
        self.0.send_if_modified(|slot| {
            let first = slot.is_none();
            if first {
                *slot = Some(reason);
            }
            first
        });
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.0.borrow().is_some()
    }

    /// Returns once the attempt has been asked to stop.
    pub(super) async fn stopped(&self) -> StopReason {
        stopped(self.0.subscribe()).await
    }
}

async fn stopped(mut receiver: watch::Receiver<Option<StopReason>>) -> StopReason {
    let reason = match receiver.wait_for(Option::is_some).await {
        Ok(reason) => reason.clone(),
        Err(_closed) => None,
    };
    reason.unwrap_or_else(|| StopReason::Cancelled("the worker is gone".to_owned()))
}

/// The context of an attempt. It gives the handler access to the task's data, cancellation, heartbeats and
/// logging.
#[derive(Clone, Debug)]
pub struct TaskCtx {
    order: Arc<TaskOrder>,
    deadline: Option<Deadline>,
    stop: watch::Receiver<Option<StopReason>>,
    logs: Logs,
    /// The channel for the attempt's heartbeats. `None` if the context was created by `TaskCtx::detached`.
    heartbeats: Option<mpsc::Sender<AttemptRef>>,
    client: Option<Client>,
    setup: Option<Arc<Setup>>,
    credential: Option<TaskCredential>,
    secrets: Option<Arc<TaskSecrets>>,
    trace: Option<TraceContext>,
    grace: Option<Grace>,
    journal_length: u32,
    /// Stands for the cluster's artifacts in the test of a function.
    pub(crate) values: Option<MemoryValues>,
    report: Arc<Mutex<Report>>,
    acknowledgement: Acknowledgement,
    /// Each receiver is a value of [`TaskCtx::delay_result`].
    delays: watch::Sender<()>,
}

/// The values that a handler reports in addition to its result.
#[derive(Debug, Default)]
struct Report {
    /// The output to report if the attempt fails.
    left: Option<Raw>,
    vars: BTreeMap<String, Raw>,
    ending: Ending,
}

impl TaskCtx {
    /// Creates a context for testing a handler without a cluster. Use the returned handle to cancel the
    /// attempt.
    #[must_use]
    pub fn detached(order: TaskOrder) -> (Self, StopHandle) {
        Self::attached(order, ClusterTime::new(None), Logs::default(), None)
    }

    /// Creates a context that writes its log to `logs` and its heartbeats to `heartbeats`.
    pub(super) fn attached(
        order: TaskOrder,
        time: ClusterTime,
        logs: Logs,
        heartbeats: Option<mpsc::Sender<AttemptRef>>,
    ) -> (Self, StopHandle) {
        let (sender, stop) = watch::channel(None);
        let deadline = order.deadline.map(|deadline| Deadline::new(time.instant(deadline)));
        let (order, report) = (Arc::new(order), Arc::default());
        (
            Self {
                order,
                deadline,
                stop,
                logs,
                heartbeats,
                client: None,
                setup: None,
                credential: None,
                secrets: None,
                trace: None,
                grace: None,
                journal_length: 0,
                values: None,
                report,
                acknowledgement: Acknowledgement::default(),
                delays: watch::Sender::new(()),
            },
            StopHandle(Arc::new(sender)),
        )
    }

    pub(super) fn in_cluster(
        self,
        client: Client,
        setup: Option<Box<Setup>>,
        credential: Option<TaskCredential>,
        secrets: Option<TaskSecrets>,
    ) -> Self {
        let secrets = secrets.map(Arc::new);
        Self { client: Some(client), setup: setup.map(Arc::from), credential, secrets, ..self }
    }

    /// Makes the attempt part of a trace. A test can use this method on a [`TaskCtx::detached`] context.
    #[must_use]
    pub fn with_trace(self, trace: Option<TraceContext>) -> Self {
        Self { trace, ..self }
    }

    /// Sets the attempt's grace. A test can use this method on a [`TaskCtx::detached`] context.
    #[must_use]
    pub fn with_grace(self, grace: Option<Grace>) -> Self {
        Self { grace, ..self }
    }

    pub(super) fn with_journal(self, length: Option<u32>) -> Self {
        Self { journal_length: length.unwrap_or(0), ..self }
    }

    /// The length of the task's journal when the attempt was assigned.
    pub(crate) fn journal_length(&self) -> u32 {
        self.journal_length
    }

    /// How long a program that the handler has started may take to stop after [`TaskCtx::cancelled`]. This is
    /// the step's `cancelGrace`, if it has one. The handler then has some more time to save its results.
    #[must_use]
    pub fn grace(&self) -> Duration {
        self.grace.map_or(GRACE, |grace| Duration::from_millis(grace.stop))
    }

    /// When a stopped handler is dropped, if the node has set a grace. The rest of the time is for the result.
    pub(super) fn dropped_after(&self) -> Option<Duration> {
        self.grace.map(|grace| self.grace() + Duration::from_millis(grace.report) * 3 / 4)
    }

    /// A stopped handler is not dropped while the returned value exists, even after its grace. Use it for work that
    /// cannot be stopped, because the cluster takes the result as proof that the attempt has ended.
    #[must_use]
    pub fn delay_result(&self) -> impl Send + Sync + use<> {
        self.delays.subscribe()
    }

    pub(super) async fn await_delays(&self) {
        self.delays.closed().await;
    }

    /// The parent for the handler's own spans. `None` if the task is not part of a trace.
    #[must_use]
    pub fn trace(&self) -> Option<&TraceContext> {
        self.trace.as_ref()
    }

    /// The worker's client, with the worker's token. `None` if the context was created by
    /// [`TaskCtx::detached`].
    #[must_use]
    pub fn client(&self) -> Option<&Client> {
        self.client.as_ref()
    }

    /// A client that acts as this attempt. It may read and signal the task's run, and has the workflow's
    /// `permissions`, until the attempt ends. Without a [`TaskCtx::credential`], this is [`TaskCtx::client`].
    #[must_use]
    pub fn task_client(&self) -> Option<Client> {
        let client = self.client()?;
        Some(self.credential().map_or_else(|| client.clone(), |credential| client.with_token(credential)))
    }

    /// The attempt's secret token for the API, which scripts receive as `ORC_TOKEN`. `None` if access to the
    /// cluster is open.
    #[must_use]
    pub fn credential(&self) -> Option<&str> {
        self.credential.as_ref().map(TaskCredential::as_str)
    }

    /// The secrets that the node has filled into the task. The node hides them in logs, results and errors, but
    /// cannot recognize a piece that the handler has cut out. Older nodes do not send this list.
    #[must_use]
    pub fn secrets(&self) -> Option<&TaskSecrets> {
        self.secrets.as_deref()
    }

    /// The workspace, files and containers of the task, if it has any.
    #[must_use]
    pub fn setup(&self) -> Option<&Setup> {
        self.setup.as_deref()
    }

    /// Sets a variable of the run. The value is stored together with the result, and only if the attempt
    /// succeeds. The attempt fails if the workflow does not declare the variable in `vars`.
    ///
    /// # Errors
    /// Returns `INVALID_OUTPUT` if the value cannot be serialized as JSON.
    pub fn set_var<T: Serialize + ?Sized>(
        &self,
        name: impl Into<String>,
        value: &T,
    ) -> Result<(), TaskError> {
        let value = encode(value)?;
        self.report.lock().vars.insert(name.into(), value);
        Ok(())
    }

    /// The variables that were set with [`TaskCtx::set_var`], as a JSON object.
    #[must_use]
    pub fn vars(&self) -> Option<Raw> {
        let vars = &self.report.lock().vars;
        if vars.is_empty() { None } else { encode(vars).ok() }
    }

    /// Sets the output to report if the attempt fails. Later steps can read this output, for example to clean
    /// up. The output is ignored if it cannot be serialized as JSON or is larger than 256 KiB.
    pub fn leave<T: Serialize + ?Sized>(&self, output: &T) {
        self.report.lock().left = encode(output).ok();
    }

    /// Says that the error which the handler returns next is no verdict on the task: the task waits, or this worker
    /// is unfit. The attempt then does not count towards the task's `retry.limit`.
    pub fn end_without_verdict(&self, ending: Ending) {
        self.report.lock().ending = ending;
    }

    /// Calls `callback` once the cluster no longer waits for this attempt, usually because it has the result. If the
    /// worker ends first, the callback is never called. It runs in the worker's main loop, so it must be quick.
    pub fn on_acknowledged(&self, callback: impl FnOnce() + Send + 'static) {
        self.acknowledgement.subscribe(Box::new(callback));
    }

    pub(super) fn acknowledgement(&self) -> Acknowledgement {
        self.acknowledgement.clone()
    }

    /// Lets the other workers try a payload that this one cannot read, because they may have newer code.
    pub(crate) fn pass_on(&self, error: TaskError) -> TaskError {
        self.end_without_verdict(Ending::unfit(Unfit::Code));
        error
    }

    pub(crate) fn ending(&self) -> Ending {
        self.report.lock().ending
    }

    /// Keeps the result of a cancelled handler as the attempt's output, unless the handler has left another.
    pub(super) fn leave_result(&self, output: Raw) {
        if output.get() != "null" {
            self.report.lock().left.get_or_insert(output);
        }
    }

    /// The output that was set with [`TaskCtx::leave`].
    #[must_use]
    pub fn left(&self) -> Option<Raw> {
        self.report.lock().left.clone()
    }

    /// Reports that the attempt is alive. If the task has a `heartbeatTimeout`, the gap between two
    /// heartbeats must stay below that timeout. This method is cheap, so call it whenever the work makes
    /// progress.
    pub fn heartbeat(&self) {
        let Some(heartbeats) = &self.heartbeats else { return };
        // The channel has capacity for one heartbeat per attempt. If the channel is full, this heartbeat is
        // dropped, because an earlier one is still waiting to be sent.
        heartbeats.try_send(AttemptRef { task_id: self.order.task_id.clone(), token: self.order.token }).ok();
    }

    /// Saves a message for each recorded step of a task without a `heartbeatTimeout`.
    pub(crate) fn heartbeat_if_required(&self) {
        if self.order.heartbeat_timeout.is_some() {
            self.heartbeat();
        }
    }

    /// Runs `work` and sends heartbeats until the work ends. Use this method for work that cannot report its
    /// own progress.
    pub async fn alive_while<T>(&self, work: impl Future<Output = T>) -> T {
        let Some(limit) = self.order.heartbeat_timeout else { return work.await };
        let heartbeats = async {
            loop {
                self.heartbeat();
                tokio::time::sleep(Duration::from_millis((limit / 3).max(1))).await;
            }
        };
        tokio::select! {
            done = work => done,
            () = heartbeats => unreachable!("the loop of heartbeats does not end"),
        }
    }

    /// The id of the task.
    #[must_use]
    pub fn task_id(&self) -> &str {
        &self.order.task_id
    }

    /// The fencing token of the attempt. A handler can attach the token to its writes to another system. That
    /// system can then reject writes from older attempts.
    #[must_use]
    pub fn token(&self) -> u64 {
        self.order.token
    }

    /// The number of the attempt, starting at 1.
    #[must_use]
    pub fn attempt(&self) -> u32 {
        self.order.attempt
    }

    /// The maximum number of attempts for the task.
    #[must_use]
    pub fn attempts_max(&self) -> u32 {
        self.order.attempts_max
    }

    /// The action to execute.
    #[must_use]
    pub fn action(&self) -> &str {
        &self.order.action
    }

    /// The display name of the task.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.order.name
    }

    /// The run that the task belongs to. `None` for a standalone task.
    #[must_use]
    pub fn run_id(&self) -> Option<&str> {
        self.order.run_id.as_deref()
    }

    /// The step that the task belongs to. `None` for a standalone task.
    #[must_use]
    pub fn step_id(&self) -> Option<&str> {
        self.order.step_id.as_deref()
    }

    /// The time until the deadline of the attempt, or `None` if it has no deadline.
    #[must_use]
    pub fn time_left(&self) -> Option<Duration> {
        self.deadline().map(Deadline::time_left)
    }

    /// Gives the attempt its whole timeout again.
    pub(crate) fn restart_clock(&self) {
        if let Some(deadline) = &self.deadline {
            deadline.restart();
        }
    }

    pub(super) fn deadline(&self) -> Option<&Deadline> {
        self.deadline.as_ref()
    }

    /// Logs a line to the `stdout` stream without blocking. Lines are sent in batches. If the connection is
    /// too slow, the oldest lines are dropped and the log reports how many were lost. Use
    /// [`TaskCtx::log_in_turn`] to wait instead of dropping lines.
    pub fn log(&self, line: impl AsRef<str>) {
        self.log_to(&LogStream::Stdout, line);
    }

    /// Logs a line to a stream. Lines longer than [`crate::wire::LOG_LINE_BYTES_MAX`] lose their middle.
    pub fn log_to(&self, stream: &LogStream, line: impl AsRef<str>) {
        self.logs.add(&self.order, stream, line.as_ref());
    }

    /// Logs a line like [`TaskCtx::log_to`], but waits while the log buffer is full. This slows down a fast
    /// writer instead of dropping its lines. The wait ends early if the attempt is asked to stop, or if no
    /// node accepts lines for 10 s.
    pub async fn log_in_turn(&self, stream: &LogStream, line: impl AsRef<str>) {
        let line = line.as_ref();
        if self.heartbeats.is_some() {
            tokio::select! {
                biased;
                () = self.logs.add_when_room(&self.order, stream, line) => return,
                () = self.cancelled() => {}
            }
        }
        self.log_to(stream, line);
    }

    /// Returns the logged lines that have not been sent yet. A context created by `TaskCtx::detached` never
    /// sends its lines, so a test can use this method to read the most recent ones.
    #[must_use]
    pub fn logged(&self) -> Vec<Logged> {
        self.logs.waiting(self.order.token)
    }

    /// Waits until the attempt is cancelled or exceeds its deadline. The handler must then finish within the
    /// grace period set by the step or by `Worker::cancel_grace`. Otherwise, its future is dropped.
    pub async fn cancelled(&self) {
        stopped(self.stop.clone()).await;
    }

    /// Whether the attempt should stop.
    #[must_use]
    pub fn is_cancelled(&self) -> bool {
        self.stop.borrow().is_some()
    }

    /// Whether the attempt should stop because the cluster gave it up while the worker was disconnected.
    /// Another attempt may be continuing its work.
    #[must_use]
    pub fn is_lost(&self) -> bool {
        matches!(&*self.stop.borrow(), Some(StopReason::Cancelled(reason)) if reason == REASON_LOST)
    }
}

/// A handler that wraps a function. The function's input is deserialized from JSON, and its output is
/// serialized to JSON.
pub(super) struct FnHandler<F, In> {
    function: F,
    input: PhantomData<fn(In)>,
}

impl<F, In> FnHandler<F, In> {
    pub(super) fn new(function: F) -> Self {
        Self { function, input: PhantomData }
    }
}

impl<F, In, Out, Work> TaskHandler for FnHandler<F, In>
where
    F: Fn(TaskCtx, In) -> Work + Send + Sync + 'static,
    In: DeserializeOwned + 'static,
    Out: Serialize,
    Work: Future<Output = Result<Out, TaskError>> + Send + 'static,
{
    fn run(&self, ctx: TaskCtx, payload: Raw) -> BoxFuture<'static, Result<Raw, TaskError>> {
        match decode(&payload) {
            Ok(input) => (self.function)(ctx, input).map(|output| encode(&output?)).boxed(),
            Err(error) => std::future::ready(Err(ctx.pass_on(error))).boxed(),
        }
    }
}

/// Deserializes a payload into the input type of a handler.
pub(crate) fn decode<In: DeserializeOwned>(payload: &Raw) -> Result<In, TaskError> {
    serde_json::from_str(payload.get()).map_err(|error| {
        TaskError::permanent(
            codes::INVALID_PAYLOAD,
            format!("the payload does not match the type of the handler: {error}"),
        )
    })
}

/// Serializes the output of a handler.
pub(crate) fn encode<Out: Serialize + ?Sized>(output: &Out) -> Result<Raw, TaskError> {
    crate::json::raw(output).map_err(|error| {
        TaskError::permanent(codes::INVALID_OUTPUT, format!("the output has no JSON form: {error}"))
    })
}
