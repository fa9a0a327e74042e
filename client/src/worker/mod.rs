//! The worker runtime connects to a node, receives tasks and runs their handlers (see
//! `docs/reference/worker-protocol.md`). The worker resends each result until the cluster accepts or rejects
//! it, and switches to another node if necessary.

mod acknowledgement;
mod attempt;
mod deadline;
mod durable;
mod fitness;
mod follow;
mod freeze;
mod handler;
mod held;
mod link;
mod logs;
mod messages;
mod outage;
mod questions;
mod reach;
mod running;
mod runtime;
mod session;
mod time;
mod turns;
mod values;
pub(crate) mod wait_reports;

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use uuid::Uuid;

pub(crate) use attempt::panicked;
pub use handler::{StopHandle, TaskCtx, TaskError, TaskHandler};
pub(crate) use handler::{decode, encode};
pub use running::RunningWorker;
pub use session::Session;
pub(crate) use values::MemoryValues;

use crate::Client;
use crate::functions::{Function, FunctionHandler};
use crate::wire::abilities::{EXIT_LABEL, UNFIT_LABEL};
use crate::wire::session::{AttemptRef, Hello};
use crate::wire::{Problem, RegisterComponent};
use handler::FnHandler;
use messages::MessageHandlers;
use runtime::Runtime;

const CANCEL_GRACE: Duration = Duration::from_secs(5);
/// How long a worker with a generated id stays registered after its last session. A generated id is never
/// reused, so old registrations would otherwise accumulate.
const TTL: Duration = Duration::from_secs(3600);
const DRAIN_TIMEOUT: Duration = Duration::from_secs(30);

/// The reason why a worker stopped with an error.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum WorkerError {
    /// A newer session with the same component id has replaced this worker's session.
    #[error("another worker with the same id took over")]
    Superseded,
    /// The node refused the session, for example because the component id or the token is not valid.
    #[error("the node refuses the session: {0}")]
    Refused(Box<Problem>),
    /// The drain timeout expired before all attempts had finished and all results had been accepted.
    #[error("{held} attempts were not done or not reported when the drain time was over")]
    DrainTimeout {
        /// The number of unfinished attempts.
        held: usize,
    },
    /// The process cannot install its signal handlers.
    #[error("the signal handlers cannot be installed")]
    Signal(#[source] std::io::Error),
}

/// A program that offers actions and executes the tasks that the cluster assigns to it.
///
/// ```no_run
/// # async fn example(orc: orc_client::Client) -> Result<(), orc_client::WorkerError> {
/// use orc_client::{TaskCtx, TaskError, Worker};
/// use serde_json::{Value, json};
///
/// Worker::new(orc)
///     .slots(8)
///     .task_fn("prepare_data", |ctx: TaskCtx, input: Value| async move {
///         let rows = input["rows"].as_u64().ok_or_else(|| TaskError::permanent("NO_ROWS", "rows is missing"))?;
///         ctx.log(format!("preparing {rows} rows"));
///         tokio::select! {
///             () = ctx.cancelled() => Err(TaskError::cancelled("stopped early")),
///             () = tokio::time::sleep(std::time::Duration::from_millis(rows)) => Ok(json!({ "rows": rows })),
///         }
///     })
///     .run_until_signal()
///     .await
/// # }
/// ```
#[must_use = "a worker does nothing until it is started"]
pub struct Worker {
    client: Client,
    id: String,
    name: Option<String>,
    kind: String,
    version: String,
    labels: BTreeMap<String, String>,
    slots: u32,
    handlers: BTreeMap<String, Arc<dyn TaskHandler>>,
    messages: MessageHandlers,
    cancel_grace: Duration,
    drain_timeout: Duration,
    ttl: Option<Duration>,
    idle_timeout: Option<Duration>,
    takes_one_job: bool,
    fault: watch::Receiver<Option<String>>,
    /// Tells functions that only wait to give up their slots.
    is_draining: watch::Sender<bool>,
    /// Tells functions that the drain has a time limit, which could interrupt a step with effects.
    is_leaving: watch::Sender<bool>,
    on_connected: Box<dyn Fn(&str) + Send + Sync>,
}

impl Worker {
    /// Creates a worker that has a generated id, one slot per processor, and no handlers yet.
    pub fn new(client: Client) -> Self {
        let slots = std::thread::available_parallelism()
            .map_or(1, |count| u32::try_from(count.get()).unwrap_or(u32::MAX));
        Self {
            client,
            id: format!("worker-{}", Uuid::now_v7().simple()),
            name: None,
            kind: "worker".to_owned(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            labels: BTreeMap::new(),
            slots,
            handlers: BTreeMap::new(),
            messages: MessageHandlers::new(),
            cancel_grace: CANCEL_GRACE,
            drain_timeout: DRAIN_TIMEOUT,
            ttl: Some(TTL),
            idle_timeout: None,
            takes_one_job: false,
            fault: watch::channel(None).1,
            is_draining: watch::Sender::new(false),
            is_leaving: watch::Sender::new(false),
            on_connected: Box::new(|_| {}),
        }
    }

    /// Sets the component id. Each id can have only one session at a time. A worker that restarts with the
    /// same id replaces its earlier session.
    pub fn id(mut self, id: impl Into<String>) -> Self {
        self.id = id.into();
        self.ttl = None;
        self
    }

    /// Returns the component id. The id is generated unless it was set with [`Worker::id`].
    pub fn get_id(&self) -> &str {
        &self.id
    }

    /// Sets how long the worker stays registered after its last session. For a generated id, the default is
    /// one hour. For an explicit id, the default is to stay registered until the worker is removed.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.ttl = Some(ttl);
        self
    }

    /// Sets a display name. The default is the component id.
    pub fn name(mut self, name: impl Into<String>) -> Self {
        self.name = Some(name.into());
        self
    }

    /// Sets the kind of program (default `worker`).
    pub fn kind(mut self, kind: impl Into<String>) -> Self {
        self.kind = kind.into();
        self
    }

    /// Sets the version of the program. The default is the version of this library.
    pub fn version(mut self, version: impl Into<String>) -> Self {
        self.version = version.into();
        self
    }

    /// Sets the number of tasks that the worker executes at the same time.
    pub fn slots(mut self, slots: u32) -> Self {
        self.slots = slots;
        self
    }

    /// Adds a label. A task can require its worker to have certain labels.
    pub fn label(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.labels.insert(name.into(), value.into());
        self
    }

    /// Adds several labels. A task can require its worker to have certain labels.
    pub fn labels<N: Into<String>, V: Into<String>>(
        mut self,
        labels: impl IntoIterator<Item = (N, V)>,
    ) -> Self {
        self.labels.extend(labels.into_iter().map(|(name, value)| (name.into(), value.into())));
        self
    }

    /// Sets how long a cancelled attempt may keep running before it is aborted (default 5 s).
    pub fn cancel_grace(mut self, grace: Duration) -> Self {
        self.cancel_grace = grace;
        self
    }

    /// Sets how long active attempts may continue after the worker is asked to stop (default 30 s).
    pub fn drain_timeout(mut self, timeout: Duration) -> Self {
        self.drain_timeout = timeout;
        self
    }

    /// Makes the worker drain and stop once it has had no task for this long.
    pub fn idle_timeout(mut self, timeout: Duration) -> Self {
        self.idle_timeout = Some(timeout);
        self
    }

    /// Makes the worker stop after its first task, or after the job that this task begins.
    pub fn one_job(mut self) -> Self {
        self.takes_one_job = true;
        self
    }

    /// The worker gets no new tasks while `fault` holds a reason.
    #[doc(hidden)]
    pub fn unfit_while(mut self, fault: watch::Receiver<Option<String>>) -> Self {
        self.fault = fault;
        self
    }

    /// Calls `report` with the node's address when the first session opens, and again after each outage. The
    /// worker logs an outage warning after 3 s without a session.
    pub fn on_connected(mut self, report: impl Fn(&str) + Send + Sync + 'static) -> Self {
        self.on_connected = Box::new(report);
        self
    }

    /// Registers a function as the handler of an action. The function's input is deserialized from JSON, and
    /// its output is serialized to JSON.
    pub fn task_fn<F, In, Out, Work>(self, action: impl Into<String>, function: F) -> Self
    where
        F: Fn(TaskCtx, In) -> Work + Send + Sync + 'static,
        In: DeserializeOwned + 'static,
        Out: Serialize,
        Work: Future<Output = Result<Out, TaskError>> + Send + 'static,
    {
        self.handler(action, Arc::new(FnHandler::new(function)))
    }

    /// Registers a [durable function](crate::functions) as the handler of the action with its name.
    pub fn function<In, Out>(self, function: &Function<In, Out>) -> Self {
        let handler = FunctionHandler::new(
            function.untyped(),
            self.is_draining.subscribe(),
            self.is_leaving.subscribe(),
        );
        self.handler(&function.untyped().name, Arc::new(handler))
    }

    /// Registers the handler of an action.
    pub fn handler(mut self, action: impl Into<String>, handler: Arc<dyn TaskHandler>) -> Self {
        self.handlers.insert(action.into(), handler);
        self
    }

    /// Registers a handler for one message type. A handler for `ping` is built in. Messages without a handler
    /// are rejected with `NO_HANDLER`.
    pub fn on_message<F, In, Out, Work>(mut self, kind: impl Into<String>, function: F) -> Self
    where
        F: Fn(In) -> Work + Send + Sync + 'static,
        In: DeserializeOwned,
        Out: Serialize,
        Work: Future<Output = Result<Out, TaskError>> + Send + 'static,
    {
        self.messages.add(kind.into(), function);
        self
    }

    /// Executes tasks until `shutdown` completes, then drains the worker. A draining worker accepts no new
    /// tasks and waits for its active attempts to finish.
    ///
    /// # Errors
    /// Returns a [`WorkerError`]. Lost nodes and broken connections are not errors: the worker reconnects.
    pub async fn run(self, shutdown: impl Future<Output = ()> + Send) -> Result<(), WorkerError> {
        Runtime::new(self).run(pin!(shutdown)).await
    }

    /// Starts the worker as a background task of this program. Call [`RunningWorker::stop`] to stop the
    /// worker.
    pub fn start(self) -> RunningWorker {
        RunningWorker::start(self)
    }

    /// Connects as this component, and leaves every message of the worker protocol to the caller. No handler
    /// runs.
    #[must_use]
    pub fn into_session(self) -> Session {
        Session::start(self)
    }

    /// Executes tasks until the process receives SIGINT or SIGTERM, then drains the worker.
    ///
    /// # Errors
    /// Returns a [`WorkerError`]. Lost nodes and broken connections are not errors: the worker reconnects.
    pub async fn run_until_signal(self) -> Result<(), WorkerError> {
        let mut terminate = signal(SignalKind::terminate()).map_err(WorkerError::Signal)?;
        let mut interrupt = signal(SignalKind::interrupt()).map_err(WorkerError::Signal)?;
        self.run(async move {
            tokio::select! {
                _ = terminate.recv() => {}
                _ = interrupt.recv() => {}
            }
        })
        .await
    }

    /// The registration that each session of this worker makes.
    #[doc(hidden)]
    #[must_use]
    pub fn registration(&self) -> RegisterComponent {
        let Hello { name, kind, version, capabilities, labels, slots, ttl, .. } = self.hello(Vec::new());
        let (name, kind, version) = (Some(name), Some(kind), Some(version));
        RegisterComponent { name, kind, version, capabilities, labels, slots: Some(slots), ttl }
    }

    fn hello(&self, held: Vec<AttemptRef>) -> Hello {
        let fault = self.fault.borrow().clone();
        let exit = self.takes_one_job.then_some("job").or(self.idle_timeout.map(|_| "idle"));
        Hello {
            name: self.name.clone().unwrap_or_else(|| self.id.clone()),
            kind: self.kind.clone(),
            version: self.version.clone(),
            capabilities: self.handlers.keys().cloned().collect(),
            labels: self
                .handlers
                .values()
                .flat_map(|handler| handler.worker_labels())
                .chain(self.labels.clone())
                .chain(exit.map(|exit| (EXIT_LABEL.to_owned(), exit.to_owned())))
                .chain(fault.map(|fault| (UNFIT_LABEL.to_owned(), fault)))
                .collect(),
            slots: self.slots,
            held,
            ttl: self.ttl.map(Into::into),
        }
    }
}
