//! API methods for starting, inspecting, controlling and retrying runs.

use std::collections::BTreeMap;
use std::future::IntoFuture;
use std::time::Duration;

use reqwest::Method;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::Instant;

use crate::http::{BoxedCall, Call};
use crate::logs::{self, LogFollower};
use crate::wait::{LONG_POLL_MAX, start_and_wait, wait_until};
use crate::wire::trace::TraceContext;
use crate::wire::{
    self, ChildView, Explanation, ItemView, ItemsQuery, ListedRun, LogPage, LogsQuery, Page, PageQuery,
    Priority, Raw, Reason, RepeatQuery, RerunRun, RetryRun, RunCauseQuery, RunChanged, RunGraph, RunReport,
    RunStarted, RunStatus, RunSummary, RunView, RunsQuery, StartRun, StepView, headers, paths,
};
use crate::worker::wait_reports::{FIRST_REPORT, is_in_handler, reported};
use crate::{Client, Error};

/// The workflow that a run executes.
#[derive(Debug)]
pub struct Workflow {
    source: WorkflowSource,
}

#[derive(Debug)]
enum WorkflowSource {
    Definition(Result<Raw, serde_json::Error>),
    Named(String, Option<u64>),
}

impl Workflow {
    /// A workflow whose definition is sent with the request. The definition is an object with the workflow's
    /// name and steps.
    #[must_use]
    pub fn definition<D: Serialize>(definition: D) -> Self {
        Self { source: WorkflowSource::Definition(crate::json::raw(&definition)) }
    }

    /// The latest version of a stored workflow.
    #[must_use]
    pub fn named(name: impl Into<String>) -> Self {
        Self { source: WorkflowSource::Named(name.into(), None) }
    }

    /// A given version of a stored workflow.
    #[must_use]
    pub fn version(name: impl Into<String>, version: u64) -> Self {
        Self { source: WorkflowSource::Named(name.into(), Some(version)) }
    }
}

/// API methods that manage runs. See [`Client::runs`].
#[derive(Clone, Debug)]
pub struct Runs {
    client: Client,
}

impl Runs {
    pub(crate) fn new(client: Client) -> Self {
        Self { client }
    }

    /// Prepares a request to start a run. Send the request with [`Start::send`] or [`Start::wait`].
    pub fn start(&self, workflow: Workflow) -> Start {
        Start {
            client: self.client.clone(),
            workflow,
            inputs: BTreeMap::new(),
            labels: BTreeMap::new(),
            priority: None,
            key: None,
            started_by: None,
            dedupe: None,
            concurrency_key: None,
            trigger: None,
            trace: None,
        }
    }

    /// Returns a handle for an existing run, without sending a request.
    #[must_use]
    pub fn handle(&self, id: impl Into<String>) -> RunHandle {
        RunHandle { client: self.client.clone(), id: id.into(), repeat: RepeatQuery::default() }
    }

    /// Reads a run with its steps.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn get(&self, id: &str) -> Result<RunView, Error> {
        self.client.call(Call::get(paths::fill(paths::RUN, id))).await
    }

    /// Reads a run like [`Self::get`], and adds its variables, its workspaces and the steps in its blocks.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn report(&self, id: &str) -> Result<RunReport, Error> {
        self.client.call(Call::get(paths::fill(paths::RUN, id))).await
    }

    /// Reads the workflow that a run executes.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn definition(&self, id: &str) -> Result<Raw, Error> {
        self.client.call(Call::get(paths::fill(paths::RUN_DEFINITION, id))).await
    }

    /// Explains why a run is waiting or how it ended.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn explain(&self, id: &str) -> Result<Explanation, Error> {
        self.client.call(Call::get(paths::fill(paths::RUN_EXPLAIN, id))).await
    }

    /// Lists runs, newest first by default.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn list(&self, query: &RunsQuery) -> Result<Page<RunSummary>, Error> {
        self.client.call(Call::get(paths::RUNS).query(query)).await
    }

    /// Like [`Runs::list`], but also selects runs by their cause, and returns their commits.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn search(&self, query: &RunsQuery, cause: &RunCauseQuery) -> Result<Page<ListedRun>, Error> {
        self.client.call(Call::get(paths::RUNS).query(query).query(cause)).await
    }
}

/// A run that has not been started yet.
#[derive(Debug)]
#[must_use = "the request is only sent by `send`"]
pub struct Start {
    client: Client,
    workflow: Workflow,
    inputs: BTreeMap<String, Result<Raw, serde_json::Error>>,
    labels: BTreeMap<String, String>,
    priority: Option<Priority>,
    key: Option<String>,
    started_by: Option<String>,
    dedupe: Option<String>,
    concurrency_key: Option<String>,
    trigger: Option<Result<Raw, serde_json::Error>>,
    trace: Option<TraceContext>,
}

impl Start {
    /// Sets an input of the run.
    pub fn input<V: Serialize>(mut self, name: impl Into<String>, value: V) -> Self {
        self.inputs.insert(name.into(), crate::json::raw(&value));
        self
    }

    /// Sets an input for each field of an object. `()` has no fields.
    pub fn inputs<V: Serialize>(self, object: V) -> Self {
        self.with_fields(crate::json::raw(&object))
    }

    fn with_fields(mut self, object: Result<Raw, serde_json::Error>) -> Self {
        match object.and_then(|object| serde_json::from_str::<Option<BTreeMap<String, Raw>>>(object.get())) {
            Ok(fields) => {
                self.inputs.extend(fields.into_iter().flatten().map(|(name, value)| (name, Ok(value))))
            }
            Err(error) => _ = self.inputs.insert("object".to_owned(), Err(error)),
        }
        self
    }

    /// Sets a label on the run. Lists of runs can be filtered by label.
    pub fn label(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.labels.insert(name.into(), value.into());
        self
    }

    /// Sets the priority of the run. Defaults to the priority of the workflow.
    pub fn priority(mut self, priority: Priority) -> Self {
        self.priority = Some(priority);
        self
    }

    /// Sets the kind of client that starts the run: `api` (the default) or `cli`.
    pub fn started_by(mut self, who: impl Into<String>) -> Self {
        self.started_by = Some(who.into());
        self
    }

    /// Sets an idempotency key. Repeating a request with the same key and content does not start a second
    /// run.
    pub fn idempotency_key(mut self, key: impl Into<String>) -> Self {
        self.key = Some(key.into());
        self
    }

    /// Sets a deduplication key. If the workflow already has an active run with this key, [`Self::send`]
    /// returns that run and does not start another.
    pub fn dedupe(mut self, word: impl Into<String>) -> Self {
        self.dedupe = Some(word.into());
        self
    }

    /// Sets the name of the run's concurrency group. Overrides the workflow's `concurrency.group`.
    pub fn concurrency_key(mut self, name: impl Into<String>) -> Self {
        self.concurrency_key = Some(name.into());
        self
    }

    /// Sets the value of the `trigger` variable in the run's expressions, such as `{"body": …}`. Use it to
    /// test a workflow that is normally started by a webhook or an event.
    pub fn trigger<V: Serialize>(mut self, trigger: V) -> Self {
        self.trigger = Some(crate::json::raw(&trigger));
        self
    }

    /// Makes the run continue a trace, such as that of [`TraceContext::from_env`].
    pub fn trace(mut self, context: impl Into<Option<TraceContext>>) -> Self {
        self.trace = context.into();
        self
    }

    /// Starts the run.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn send(self) -> Result<RunHandle, Error> {
        Ok(self.send_told().await?.0)
    }

    /// Like [`Self::send`], but also returns the cluster's answer. The answer shows whether a run with the
    /// same `dedupe` key was already active.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn send_told(self) -> Result<(RunHandle, RunStarted), Error> {
        let client = self.client.clone();
        let started: RunStarted = client.call(self.call()?).await?;
        Ok((client.runs().handle(&started.run_id), started))
    }

    /// Starts the run and waits for it to end: `orc.runs().start(workflow).wait().timeout(limit).await?`. If
    /// the run ends within 20 s, a single request both starts the run and returns its result.
    pub fn wait(self) -> RunWait {
        RunWait {
            client: self.client.clone(),
            target: WaitTarget::Start(Box::new(self)),
            timeout: None,
            has_steps: true,
        }
    }

    /// Sends a signal to the live run with the [`dedupe`](Self::dedupe) key, and starts that run if there is none. If
    /// the run ends before a step has taken the signal, the next run of the key gets it.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails, or if the request has no key.
    pub async fn signal<D: Serialize>(self, name: &str, data: &D) -> Result<(RunHandle, RunStarted), Error> {
        let data =
            crate::json::raw(data).map_err(|error| Error::not_serializable("the signal's data", &error))?;
        let (client, path) = (self.client.clone(), paths::fill(paths::SIGNAL, name));
        let call = self.call_with(|run| Call::post(path, &wire::SignalOrStart::new(run, data)))?;
        let started: RunStarted = client.call(call).await?;
        Ok((client.runs().handle(&started.run_id), started))
    }

    fn call(self) -> Result<Call, Error> {
        self.call_with(|run| Call::post(paths::RUNS, &run))
    }

    fn call_with(self, post: impl FnOnce(StartRun) -> Result<Call, Error>) -> Result<Call, Error> {
        let (definition, workflow, version) = match self.workflow.source {
            WorkflowSource::Definition(definition) => {
                let definition =
                    definition.map_err(|error| Error::not_serializable("the definition", &error))?;
                (Some(definition), None, None)
            }
            WorkflowSource::Named(name, version) => (None, Some(name), version),
        };
        let mut inputs = BTreeMap::new();
        for (name, value) in self.inputs {
            let value = value.map_err(|error| Error::not_serializable(&format!("input {name}"), &error))?;
            inputs.insert(name, value);
        }
        let inputs = match inputs.is_empty() {
            true => None,
            false => Some(wire::raw(&inputs).map_err(|error| Error::not_serializable("the inputs", &error))?),
        };
        let trigger = self.trigger.transpose();
        let trigger = trigger.map_err(|error| Error::not_serializable("the trigger", &error))?;
        let body = StartRun {
            definition,
            workflow,
            version,
            inputs,
            labels: self.labels,
            priority: self.priority,
            started_by: self.started_by,
            dedupe: self.dedupe,
            concurrency_key: self.concurrency_key,
            trigger,
        };
        let call = post(body)?.key(self.key);
        let trace = self.trace.iter().flat_map(TraceContext::headers);
        Ok(trace.fold(call, |call, (name, value)| call.header(name, value)))
    }
}

/// A handle for an existing run.
#[derive(Clone, Debug)]
pub struct RunHandle {
    client: Client,
    id: String,
    repeat: RepeatQuery,
}

impl RunHandle {
    /// The run's id.
    #[must_use]
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Reads the run with its steps.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn get(&self) -> Result<RunView, Error> {
        self.client.runs().get(&self.id).await
    }

    /// Reads one page of the run's log lines, collected from all nodes.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn logs(&self, query: &LogsQuery) -> Result<LogPage, Error> {
        logs::page(&self.client, paths::RUN_LOGS, &self.id, query).await
    }

    /// Streams the log lines of the run's tasks until the run ends.
    #[must_use]
    pub fn follow_logs(&self, query: &LogsQuery) -> LogFollower {
        logs::follow(self.client.clone(), paths::RUN_LOGS_STREAM, &self.id, query)
    }

    /// Waits for the run to end: `run.wait().timeout(limit).await?`.
    pub fn wait(&self) -> RunWait {
        RunWait {
            client: self.client.clone(),
            target: WaitTarget::Run(self.id.clone()),
            timeout: None,
            has_steps: true,
        }
    }

    /// Cancels the run. Active attempts are given time to stop, and the workflow's handlers (such as
    /// `onCancel`) are executed.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn cancel(&self, reason: Option<&str>) -> Result<RunStatus, Error> {
        self.change_status(paths::RUN_CANCEL, reason).await
    }

    /// Pauses the run. Active attempts are allowed to finish, but no further steps start.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn pause(&self, reason: Option<&str>) -> Result<RunStatus, Error> {
        self.change_status(paths::RUN_PAUSE, reason).await
    }

    /// Resumes a paused run.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn resume(&self, reason: Option<&str>) -> Result<RunStatus, Error> {
        self.change_status(paths::RUN_RESUME, reason).await
    }

    /// Deletes the run, which must have ended.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn delete(&self) -> Result<(), Error> {
        self.client.call_unit(Call::mutation(Method::DELETE, paths::fill(paths::RUN, &self.id))).await
    }

    /// Ends the run and its children immediately. Active attempts get no grace period, and no handlers are
    /// executed.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn terminate(&self, reason: Option<&str>) -> Result<RunStatus, Error> {
        self.change_status(paths::RUN_TERMINATE, reason).await
    }

    /// Gives up the attempts whose worker is absent, which frees the run's groups and environments. Make sure first
    /// that their work has ended.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails, or if no attempt is absent.
    pub async fn release(&self) -> Result<RunStatus, Error> {
        self.change_status(paths::RUN_RELEASE, None).await
    }

    /// Sends a signal to the run. The signal is stored until a step consumes it.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn signal<D: Serialize>(&self, name: &str, data: &D) -> Result<RunStatus, Error> {
        let path = paths::fill(&paths::fill(paths::RUN_SIGNAL, &self.id), name);
        let changed: RunChanged = self.client.call(Call::post(path, data)?).await?;
        Ok(changed.status)
    }

    async fn change_status(&self, template: &str, reason: Option<&str>) -> Result<RunStatus, Error> {
        let body = Reason { reason: reason.map(str::to_owned) };
        let changed: RunChanged =
            self.client.call(Call::post(paths::fill(template, &self.id), &body)?).await?;
        Ok(changed.status)
    }

    /// Returns a handle whose `retry`, `rerun` and `play` may replace newer runs of a concurrency group, if
    /// `force` is true.
    #[must_use]
    pub fn force(&self, force: bool) -> RunHandle {
        let mut handle = self.clone();
        handle.repeat.force = force;
        handle
    }

    /// Retries this run, which must have ended unsuccessfully. The retry is a new run that starts from the
    /// failed steps.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn retry(&self, asked: &RetryRun) -> Result<RunStarted, Error> {
        self.client
            .call(Call::post(paths::fill(paths::RUN_RETRY, &self.id), asked)?.query(&self.repeat))
            .await
    }

    /// Like [`Self::retry`], but repeating the call with the same idempotency key does not start a second run.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn retry_with_key(&self, asked: &RetryRun, key: &str) -> Result<RunStarted, Error> {
        let call = Call::post(paths::fill(paths::RUN_RETRY, &self.id), asked)?.query(&self.repeat);
        self.client.call(call.key(Some(key.to_owned()))).await
    }

    /// Repeats this run, which must have ended. The new run starts from the beginning or from a given step.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn rerun(&self, asked: &RerunRun) -> Result<RunStarted, Error> {
        self.client
            .call(Call::post(paths::fill(paths::RUN_RERUN, &self.id), asked)?.query(&self.repeat))
            .await
    }

    /// Starts a manual step, such as `deploy` or `release.deploy`. If this run has ended, a new run reuses
    /// its results and executes the step. The answer names the run that executes the step.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn play(&self, step: &str) -> Result<RunStarted, Error> {
        self.client
            .call(Call::mutation(Method::POST, self.step_path(paths::RUN_PLAY, step)).query(&self.repeat))
            .await
    }

    /// Sets variables that the workflow declares. `vars` must serialize to an object. Other variables keep
    /// their values.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn set_vars<V: Serialize>(&self, vars: &V) -> Result<RunStatus, Error> {
        let changed: RunChanged =
            self.client.call(Call::post(paths::fill(paths::RUN_VARS, &self.id), vars)?).await?;
        Ok(changed.status)
    }

    /// Reads a step of the run.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn step(&self, step: &str) -> Result<StepView, Error> {
        self.client.call(Call::get(self.step_path(paths::RUN_STEP, step))).await
    }

    /// Lists the items of a `foreach` step, ordered by position.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn items(&self, step: &str, query: &ItemsQuery) -> Result<Page<ItemView>, Error> {
        self.client.call(Call::get(self.step_path(paths::RUN_ITEMS, step)).query(query)).await
    }

    /// Lists the children of this run, newest first.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn children(&self, query: &PageQuery) -> Result<Page<ChildView>, Error> {
        self.client.call(Call::get(paths::fill(paths::RUN_CHILDREN, &self.id)).query(query)).await
    }

    /// Reads the steps of the run and their dependencies as a graph.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn graph(&self) -> Result<RunGraph, Error> {
        self.client.call(Call::get(paths::fill(paths::RUN_GRAPH, &self.id))).await
    }

    fn step_path(&self, template: &str, step: &str) -> String {
        paths::fill(&paths::fill(template, &self.id), step)
    }
}

/// Waits for a run to end. Await this value to get the [`RunResult`].
#[derive(Debug)]
#[must_use = "the wait only begins when it is awaited"]
pub struct RunWait {
    client: Client,
    target: WaitTarget,
    timeout: Option<Duration>,
    has_steps: bool,
}

#[derive(Debug)]
enum WaitTarget {
    /// The id of an existing run.
    Run(String),
    /// A run that must be started before the wait begins.
    Start(Box<Start>),
}

impl RunWait {
    /// Sets a timeout after which the wait fails with [`Error::DeadlineExceeded`]. By default, the wait
    /// continues indefinitely, provided that the cluster stays reachable.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }

    /// Asks for a result without [steps](RunResult::steps), which is much shorter. Status, outputs and error are
    /// complete.
    pub fn without_steps(mut self) -> Self {
        self.has_steps = false;
        self
    }
}

impl IntoFuture for RunWait {
    type Output = Result<RunResult, Error>;
    type IntoFuture = BoxedCall<RunResult>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let begun = Instant::now();
            let shaped = |call: Call| match self.has_steps {
                true => call,
                false => call.header(headers::PREFER, headers::RETURN_MINIMAL),
            };
            let id = match self.target {
                WaitTarget::Run(id) => id,
                WaitTarget::Start(start) => {
                    // A handler needs the run's id to report its wait.
                    let longest = if is_in_handler() { FIRST_REPORT } else { LONG_POLL_MAX };
                    let wait = self.timeout.map_or(longest, |timeout| timeout.min(longest));
                    let view = start_and_wait(&self.client, shaped(start.call()?), wait).await?;
                    if view.status.is_terminal() {
                        return Ok(RunResult { view });
                    }
                    view.id
                }
            };
            let poll = shaped(Call::get(paths::fill(paths::RUN_WAIT, &id)));
            let ended = |view: &RunView| view.status.is_terminal();
            let view = reported(&id, wait_until(&self.client, &id, poll, begun, self.timeout, ended)).await?;
            Ok(RunResult { view })
        })
    }
}

/// The result of a run that has ended.
#[derive(Clone, Debug)]
pub struct RunResult {
    view: RunView,
}

impl RunResult {
    /// The final status of the run.
    #[must_use]
    pub fn status(&self) -> &RunStatus {
        &self.view.status
    }

    /// The steps of the run, in the order of the definition.
    #[must_use]
    pub fn steps(&self) -> &[StepView] {
        &self.view.steps
    }

    /// The complete final state of the run.
    #[must_use]
    pub fn view(&self) -> &RunView {
        &self.view
    }

    /// Deserializes the outputs of the run. Missing outputs are treated as `null`.
    ///
    /// # Errors
    /// Returns [`Error::NotCompleted`] if the run did not complete. Returns [`Error::Decode`] if the outputs
    /// do not have the shape of `T`.
    pub fn output<T: DeserializeOwned>(&self) -> Result<T, Error> {
        let view = &self.view;
        if view.status != RunStatus::Completed {
            let (id, status, error) = (view.id.clone(), view.status.to_string(), view.error.clone());
            return Err(Error::NotCompleted { id, status, error });
        }
        serde_json::from_str(view.outputs.as_deref().map_or("null", |raw| raw.get())).map_err(Error::Decode)
    }
}
