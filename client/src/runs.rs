//! Calls for starting, inspecting, controlling and retrying runs.

use std::collections::BTreeMap;

use reqwest::Method;
use serde::Serialize;

use crate::http::Call;
use crate::logs::{self, LogFollower};
use crate::run_wait::{RunWait, WaitTarget};
use crate::wire::{
    self, Explanation, LogPage, LogsQuery, Page, Priority, Raw, Reason, RunChanged, RunStarted, RunStatus,
    RunSummary, RunView, RunsQuery, StartRun, paths,
};
use crate::{Client, Error};

/// The workflow that a run executes.
#[derive(Debug)]
pub struct Workflow {
    what: What,
}

#[derive(Debug)]
enum What {
    Definition(Result<Raw, serde_json::Error>),
    Named(String, Option<u64>),
}

impl Workflow {
    /// A definition that is sent with the request: an object with the workflow's name and steps.
    #[must_use]
    pub fn definition<D: Serialize>(definition: D) -> Self {
        Self { what: What::Definition(wire::raw(&definition)) }
    }

    /// The latest version of a stored workflow.
    #[must_use]
    pub fn named(name: impl Into<String>) -> Self {
        Self { what: What::Named(name.into(), None) }
    }

    /// A given version of a stored workflow.
    #[must_use]
    pub fn version(name: impl Into<String>, version: u64) -> Self {
        Self { what: What::Named(name.into(), Some(version)) }
    }
}

/// Calls for runs, see [`Client::runs`].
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
        }
    }

    /// Returns a handle for an existing run, without sending a request.
    #[must_use]
    pub fn handle(&self, id: impl Into<String>) -> RunHandle {
        RunHandle { client: self.client.clone(), id: id.into() }
    }

    /// Reads a run with its steps.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn get(&self, id: &str) -> Result<RunView, Error> {
        self.client.call(Call::get(paths::fill(paths::RUN, id))).await
    }

    /// Explains why a run waits, or how it ended.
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
}

impl Start {
    /// Sets an input of the run.
    pub fn input<V: Serialize>(mut self, name: impl Into<String>, value: V) -> Self {
        self.inputs.insert(name.into(), wire::raw(&value));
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

    /// Sets an idempotency key. Requests with the same key and content start one run, however often they are
    /// sent.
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

    /// Sets the value of `trigger` in the run's expressions, such as `{"body": …}`. Use it to test a workflow
    /// that is normally started by a webhook or an event.
    pub fn trigger<V: Serialize>(mut self, trigger: V) -> Self {
        self.trigger = Some(wire::raw(&trigger));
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
        Ok((RunHandle { client, id: started.run_id.clone() }, started))
    }

    /// Starts the run and waits for it to end: `orc.runs().start(workflow).wait().timeout(limit).await?`.
    /// Only one request is needed if the run ends within 20 s.
    pub fn wait(self) -> RunWait {
        RunWait { client: self.client.clone(), of: WaitTarget::Start(Box::new(self)), timeout: None }
    }

    pub(crate) fn call(self) -> Result<Call, Error> {
        let (definition, workflow, version) = match self.workflow.what {
            What::Definition(definition) => {
                let definition =
                    definition.map_err(|error| Error::not_serializable("the definition", &error))?;
                (Some(definition), None, None)
            }
            What::Named(name, version) => (None, Some(name), version),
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
        Ok(Call::post(paths::RUNS, &body)?.key(self.key))
    }
}

/// A handle for an existing run.
#[derive(Clone, Debug)]
pub struct RunHandle {
    pub(crate) client: Client,
    pub(crate) id: String,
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

    /// Reads a page of the lines that the run's tasks have logged, from all nodes.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn logs(&self, query: &LogsQuery) -> Result<LogPage, Error> {
        logs::page(&self.client, paths::RUN_LOGS, &self.id, query).await
    }

    /// Follows the lines that the run's tasks log, until the run ends.
    #[must_use]
    pub fn follow_logs(&self, query: &LogsQuery) -> LogFollower {
        logs::follow(self.client.clone(), paths::RUN_LOGS_STREAM, &self.id, query)
    }

    /// Waits for the end of the run: `run.wait().timeout(limit).await?`.
    pub fn wait(&self) -> RunWait {
        RunWait { client: self.client.clone(), of: WaitTarget::Run(self.id.clone()), timeout: None }
    }

    /// Cancels the run. Running attempts get time to stop, and the workflow's handlers are executed.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn cancel(&self, reason: Option<&str>) -> Result<RunStatus, Error> {
        self.steer(paths::RUN_CANCEL, reason).await
    }

    /// Pauses the run. Running attempts may finish, but no further steps start.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn pause(&self, reason: Option<&str>) -> Result<RunStatus, Error> {
        self.steer(paths::RUN_PAUSE, reason).await
    }

    /// Resumes a paused run.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn resume(&self, reason: Option<&str>) -> Result<RunStatus, Error> {
        self.steer(paths::RUN_RESUME, reason).await
    }

    /// Deletes the run, which must have ended.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn delete(&self) -> Result<(), Error> {
        self.client.call_unit(Call::mutation(Method::DELETE, paths::fill(paths::RUN, &self.id))).await
    }

    /// Ends the run and its children at once. Running attempts get no time to stop, and no handlers are
    /// executed.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn terminate(&self, reason: Option<&str>) -> Result<RunStatus, Error> {
        self.steer(paths::RUN_TERMINATE, reason).await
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

    async fn steer(&self, template: &str, reason: Option<&str>) -> Result<RunStatus, Error> {
        let body = Reason { reason: reason.map(str::to_owned) };
        let changed: RunChanged =
            self.client.call(Call::post(paths::fill(template, &self.id), &body)?).await?;
        Ok(changed.status)
    }
}
