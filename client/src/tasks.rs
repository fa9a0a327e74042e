//! API methods that manage standalone tasks, task queues and the dead-letter list. Polling components also
//! use these methods to report results. [`crate::worker`] reports results automatically.

use std::future::IntoFuture;
use std::time::Duration;

use reqwest::Method;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::Instant;

use crate::http::{BoxedCall, Call};
use crate::logs::{self, LogFollower};
use crate::wait::wait_until;
use crate::wire::{
    self, ActionBacklog, ActionChanged, ActionLimit, AttemptHeartbeat, AttemptPulse, ChangeTask,
    CompleteAttempt, DeadQuery, Explanation, FailAttempt, FailAttemptLeaving, Fairness, LogEntry, LogPage,
    LogToken, LogsQuery, Millis, PacedTask, Page, Priority, RateLimit, Reason, Retry, ScheduleTask,
    SelectDead, TaskChanged, TaskRequeued, TaskScheduled, TaskStatus, TaskView, TasksDropped, TasksQuery,
    TasksRequeued, TasksScheduled, When, paths,
};
use crate::worker::wait_reports::reported;
use crate::{Client, Error};

/// API methods that manage tasks. See [`Client::tasks`].
#[derive(Clone, Debug)]
pub struct Tasks {
    client: Client,
}

impl Tasks {
    pub(crate) fn new(client: Client) -> Self {
        Self { client }
    }

    /// Prepares a task. Call [`Schedule::send`] to schedule it.
    ///
    /// ```no_run
    /// # async fn example(orc: orc_client::Client) -> Result<(), orc_client::Error> {
    /// use orc_client::Priority;
    ///
    /// let first = orc.tasks().schedule("Fetch").action("fetch").payload("https://example.test").send().await?;
    /// let then = orc.tasks().schedule("Parse").action("parse").priority(Priority::High).depends_on(first.id());
    /// let parsed: serde_json::Value = then.send().await?.wait().await?.output()?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn schedule(&self, name: impl Into<String>) -> Schedule {
        let task = ScheduleTask { name: name.into(), ..ScheduleTask::default() };
        Schedule {
            client: self.client.clone(),
            task,
            rate_limit: None,
            fairness: None,
            payload_error: None,
            key: None,
        }
    }

    /// Schedules several tasks atomically. To make a task depend on another task in the list, use the other
    /// task's `ref`. The handles are returned in the order of `tasks`.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn schedule_batch(&self, tasks: Vec<ScheduleTask>) -> Result<Vec<TaskHandle>, Error> {
        self.schedule_paced_batch(tasks.into_iter().map(PacedTask::from).collect()).await
    }

    /// Like [`Tasks::schedule_batch`], for tasks with rate limits or fairness keys.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn schedule_paced_batch(&self, tasks: Vec<PacedTask>) -> Result<Vec<TaskHandle>, Error> {
        let answer: TasksScheduled = self.client.call(Call::post(paths::TASKS, &tasks)?).await?;
        Ok(answer.tasks.into_iter().map(|task| self.handle(task.task_id)).collect())
    }

    /// Returns a handle for an existing task, without sending a request.
    #[must_use]
    pub fn handle(&self, id: impl Into<String>) -> TaskHandle {
        TaskHandle { client: self.client.clone(), id: id.into() }
    }

    /// Reads a task.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn get(&self, id: &str) -> Result<TaskView, Error> {
        self.client.call(Call::get(paths::fill(paths::TASK, id))).await
    }

    /// Lists tasks, newest first by default.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn list(&self, query: &TasksQuery) -> Result<Page<TaskView>, Error> {
        self.client.call(Call::get(paths::TASKS).query(query)).await
    }

    /// Reports the output of an attempt.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails. The error code is `STALE_ATTEMPT` if a newer attempt has
    /// started or the task has ended.
    pub async fn complete<O: Serialize>(
        &self,
        id: &str,
        token: u64,
        output: &O,
    ) -> Result<TaskChanged, Error> {
        let output =
            crate::json::raw(output).map_err(|error| Error::not_serializable("the output", &error))?;
        let body = CompleteAttempt { token, output: Some(output) };
        self.client.call(Call::post(paths::fill(paths::TASK_COMPLETE, id), &body)?).await
    }

    /// Reports the failure of an attempt.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails. The error code is `STALE_ATTEMPT` if a newer attempt has
    /// started or the task has ended.
    pub async fn fail(&self, id: &str, failure: &FailAttempt) -> Result<TaskChanged, Error> {
        self.client.call(Call::post(paths::fill(paths::TASK_FAIL, id), failure)?).await
    }

    /// Reports the failure of an attempt together with its output. If the task is not retried, this output
    /// becomes the output of its step.
    ///
    /// # Errors
    /// Returns the same errors as [`Tasks::fail`]. Nodes that run the first release of `orc` reject a failure
    /// report that includes an output.
    pub async fn fail_leaving<O: Serialize>(
        &self,
        id: &str,
        failure: &FailAttempt,
        output: &O,
    ) -> Result<TaskChanged, Error> {
        let output =
            crate::json::raw(output).map_err(|error| Error::not_serializable("the output", &error))?;
        let FailAttempt { token, error, retry_after } = failure.clone();
        let body = FailAttemptLeaving { token, error, retry_after, output: Some(output) };
        self.client.call(Call::post(paths::fill(paths::TASK_FAIL, id), &body)?).await
    }

    /// Reports that an attempt is alive. The answer says whether the attempt should stop.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails. The error code is `STALE_ATTEMPT` if a newer attempt has
    /// started or the task has ended.
    pub async fn heartbeat(&self, id: &str, heartbeat: &AttemptHeartbeat) -> Result<AttemptPulse, Error> {
        self.client.call(Call::post(paths::fill(paths::TASK_HEARTBEAT, id), heartbeat)?).await
    }

    /// Reports what an attempt has spent so far, in US dollars. The answer lists the attempt's budgets.
    ///
    /// # Errors
    /// Returns the same errors as [`Tasks::heartbeat`]. Nodes of a release without budgets answer `NOT_FOUND`.
    pub async fn report_spending(&self, id: &str, token: u64, usd: f64) -> Result<wire::Spending, Error> {
        let mut report = wire::ReportSpending::default();
        (report.token, report.cost_usd) = (token, usd);
        self.client.budgets().report(id, &report).await
    }

    /// Sends lines that an attempt has logged.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails. The error code is `STALE_ATTEMPT` if a newer attempt has
    /// started or the task has ended.
    pub async fn log(&self, id: &str, token: u64, lines: &[LogEntry]) -> Result<(), Error> {
        let call = Call::post_lines(paths::fill(paths::TASK_LOGS, id), lines)?;
        self.client.call_unit(call.query(&LogToken { token })).await
    }

    /// Explains why a task is waiting or how it ended.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn explain(&self, id: &str) -> Result<Explanation, Error> {
        self.client.call(Call::get(paths::fill(paths::TASK_EXPLAIN, id))).await
    }

    /// Changes the priority of a task that is not running.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails. The error code is `INVALID_TRANSITION` if the task is running
    /// or has ended.
    pub async fn set_priority(&self, id: &str, priority: Priority) -> Result<TaskStatus, Error> {
        let call =
            Call::mutation(Method::PATCH, paths::fill(paths::TASK, id)).json(&ChangeTask { priority })?;
        let changed: TaskChanged = self.client.call(call).await?;
        Ok(changed.status)
    }

    /// Counts the waiting and running tasks of each action.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn backlog(&self) -> Result<Page<ActionBacklog>, Error> {
        self.client.call(Call::get(paths::TASKS_BACKLOG)).await
    }

    /// Counts the jobs that wait for a worker, by the labels that they need.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn backlog_by_labels(&self) -> Result<Page<crate::wire::LabelBacklog>, Error> {
        self.client.call(Call::get(paths::TASKS_BACKLOG_LABELS)).await
    }

    /// Pauses an action, so that its tasks are no longer assigned to workers. Attempts that are already
    /// running continue.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn pause_action(&self, action: &str) -> Result<ActionChanged, Error> {
        let path = paths::fill(paths::ACTION_PAUSE, action);
        self.client.call(Call::post(path, &Reason::default())?).await
    }

    /// Resumes a paused action.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn resume_action(&self, action: &str) -> Result<ActionChanged, Error> {
        let path = paths::fill(paths::ACTION_RESUME, action);
        self.client.call(Call::post(path, &Reason::default())?).await
    }

    /// Sets the rate limit for all tasks of an action. `None` removes the limit.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn limit_action(&self, action: &str, limit: Option<RateLimit>) -> Result<ActionLimit, Error> {
        let path = paths::fill(paths::ACTION_LIMIT, action);
        let call = match limit {
            Some(limit) => Call::mutation(Method::PUT, path).json(&limit)?,
            None => Call::mutation(Method::DELETE, path),
        };
        self.client.call(call).await
    }

    /// Lists the actions that have a rate limit.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn action_limits(&self) -> Result<Page<ActionLimit>, Error> {
        self.client.call(Call::get(paths::ACTION_LIMITS)).await
    }

    /// Lists the dead-lettered tasks, newest first. A standalone task is dead-lettered when all its attempts
    /// have failed.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn dead(&self, query: &DeadQuery) -> Result<Page<TaskView>, Error> {
        self.client.call(Call::get(paths::TASKS_DEAD).query(query)).await
    }

    /// Replaces a dead-lettered task with a new one.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails. The error code is `INVALID_TRANSITION` if the task is not on
    /// the dead-letter list.
    pub async fn retry(&self, id: &str) -> Result<TaskRequeued, Error> {
        self.client.call(Call::post(paths::fill(paths::TASK_RETRY, id), &Reason::default())?).await
    }

    /// Replaces several dead-lettered tasks with new tasks. One call handles a limited number of tasks, so
    /// repeat the call until [`TasksRequeued::remaining`] is 0.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn requeue_dead(&self, which: &SelectDead) -> Result<TasksRequeued, Error> {
        self.client.call(Call::post(paths::TASKS_DEAD_REQUEUE, which)?).await
    }

    /// Removes tasks from the dead-letter list. The tasks themselves can still be read.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn drop_dead(&self, which: &SelectDead) -> Result<TasksDropped, Error> {
        self.client.call(Call::post(paths::TASKS_DEAD_DROP, which)?).await
    }
}

/// A task that has not been scheduled yet.
#[derive(Debug)]
#[must_use = "the request is only sent by `send`"]
pub struct Schedule {
    client: Client,
    task: ScheduleTask,
    rate_limit: Option<RateLimit>,
    fairness: Option<Fairness>,
    payload_error: Option<serde_json::Error>,
    key: Option<String>,
}

impl Schedule {
    /// Sets the action that a worker must offer. Defaults to `echo`, which returns the payload.
    pub fn action(mut self, action: impl Into<String>) -> Self {
        self.task.action = Some(action.into());
        self
    }

    /// Sets the input of the handler. Defaults to `null`.
    pub fn payload<P: Serialize>(mut self, payload: P) -> Self {
        match crate::json::raw(&payload) {
            Ok(raw) => self.task.payload = Some(raw),
            Err(error) => self.payload_error = Some(error),
        }
        self
    }

    /// Sets the priority of the task.
    pub fn priority(mut self, priority: Priority) -> Self {
        self.task.priority = Some(priority);
        self
    }

    /// Adds a dependency. The task with the given id must complete before the new task starts.
    pub fn depends_on(mut self, id: impl Into<String>) -> Self {
        self.task.dependencies.push(id.into());
        self
    }

    /// Sets the time limit of one attempt.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.task.timeout = Some(Millis::from(timeout));
        self
    }

    /// Sets how long the task may wait for a worker.
    pub fn queue_timeout(mut self, timeout: Duration) -> Self {
        self.task.queue_timeout = Some(Millis::from(timeout));
        self
    }

    /// Sets the earliest time at which the task may start.
    pub fn run_at(mut self, when: When) -> Self {
        self.task.run_at = Some(when);
        self
    }

    /// Sets the time limit for the whole task, measured from its creation and covering all attempts.
    pub fn total_timeout(mut self, timeout: Duration) -> Self {
        self.task.total_timeout = Some(Millis::from(timeout));
        self
    }

    /// Sets the maximum time between two heartbeats of an attempt. See
    /// [`TaskCtx::heartbeat`](crate::TaskCtx::heartbeat).
    pub fn heartbeat_timeout(mut self, timeout: Duration) -> Self {
        self.task.heartbeat_timeout = Some(Millis::from(timeout));
        self
    }

    /// Sets the retry policy.
    pub fn retry(mut self, retry: Retry) -> Self {
        self.task.retry = Some(retry);
        self
    }

    /// Adds a label that a worker must have to receive the task.
    pub fn label(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.task.labels.insert(name.into(), value.into());
        self
    }

    /// Makes the task wait while a rate limit is reached.
    pub fn rate_limit(mut self, limit: RateLimit) -> Self {
        self.rate_limit = Some(limit);
        self
    }

    /// Sets the key under which the task takes turns with the other tasks of its action.
    pub fn fairness(mut self, fairness: Fairness) -> Self {
        self.fairness = Some(fairness);
        self
    }

    /// Sets an idempotency key. Repeating a request with the same key and content does not create a second
    /// task.
    pub fn idempotency_key(mut self, key: impl Into<String>) -> Self {
        self.key = Some(key.into());
        self
    }

    /// Schedules the task.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn send(self) -> Result<TaskHandle, Error> {
        if let Some(error) = self.payload_error {
            return Err(Error::not_serializable("the payload", &error));
        }
        let mut task = PacedTask::from(self.task);
        (task.rate_limit, task.fairness) = (self.rate_limit, self.fairness);
        let call = Call::post(paths::TASKS, &task)?.key(self.key);
        let scheduled: TaskScheduled = self.client.call(call).await?;
        Ok(TaskHandle { client: self.client, id: scheduled.task_id })
    }
}

/// A handle for an existing task.
#[derive(Clone, Debug)]
pub struct TaskHandle {
    client: Client,
    id: String,
}

impl TaskHandle {
    /// The task's id.
    #[must_use]
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Reads the task.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn get(&self) -> Result<TaskView, Error> {
        self.client.tasks().get(&self.id).await
    }

    /// Reads one page of the task's log lines, collected from all nodes.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn logs(&self, query: &LogsQuery) -> Result<LogPage, Error> {
        logs::page(&self.client, paths::TASK_LOGS, &self.id, query).await
    }

    /// Streams the task's log lines until the task ends.
    #[must_use]
    pub fn follow_logs(&self, query: &LogsQuery) -> LogFollower {
        logs::follow(self.client.clone(), paths::TASK_LOGS_STREAM, &self.id, query)
    }

    /// Waits for the task to end: `task.wait().timeout(limit).await?`.
    pub fn wait(&self) -> TaskWait {
        TaskWait { client: self.client.clone(), id: self.id.clone(), timeout: None }
    }

    /// Cancels the task.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn cancel(&self, reason: Option<&str>) -> Result<TaskStatus, Error> {
        let body = Reason { reason: reason.map(str::to_owned) };
        let changed: TaskChanged =
            self.client.call(Call::post(paths::fill(paths::TASK_CANCEL, &self.id), &body)?).await?;
        Ok(changed.status)
    }
}

/// Waits for a task to end. Await this value to get the [`TaskResult`].
#[derive(Clone, Debug)]
#[must_use = "the wait only begins when it is awaited"]
pub struct TaskWait {
    client: Client,
    id: String,
    timeout: Option<Duration>,
}

impl TaskWait {
    /// Sets a timeout after which the wait fails with [`Error::DeadlineExceeded`]. By default, the wait
    /// continues indefinitely, provided that the cluster stays reachable.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }
}

impl IntoFuture for TaskWait {
    type Output = Result<TaskResult, Error>;
    type IntoFuture = BoxedCall<TaskResult>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let path = paths::fill(paths::TASK_WAIT, &self.id);
            let ended = |view: &TaskView| view.status.is_terminal();
            reported(
                &self.id,
                wait_until(&self.client, &self.id, Call::get(path), Instant::now(), self.timeout, ended),
            )
            .await
            .map(|view| TaskResult { view })
        })
    }
}

/// The result of a task that has ended.
#[derive(Clone, Debug)]
pub struct TaskResult {
    view: TaskView,
}

impl TaskResult {
    /// The final status of the task.
    #[must_use]
    pub fn status(&self) -> &TaskStatus {
        &self.view.status
    }

    /// The complete final state of the task.
    #[must_use]
    pub fn view(&self) -> &TaskView {
        &self.view
    }

    /// Deserializes the output of the task. A missing output is treated as `null`.
    ///
    /// # Errors
    /// Returns [`Error::NotCompleted`] if the task did not complete. Returns [`Error::Decode`] if the output
    /// does not have the shape of `T`.
    pub fn output<T: DeserializeOwned>(&self) -> Result<T, Error> {
        let view = &self.view;
        if view.status != TaskStatus::Completed {
            let (id, status, error) = (view.id.clone(), view.status.to_string(), view.error.clone());
            return Err(Error::NotCompleted { id, status, error });
        }
        serde_json::from_str(view.output.as_deref().map_or("null", |raw| raw.get())).map_err(Error::Decode)
    }
}
