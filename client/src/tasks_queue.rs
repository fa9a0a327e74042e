//! Calls for waiting and dead-lettered tasks: explanations, priorities, backlogs, paused actions, and the
//! dead-letter list.

use reqwest::Method;

use crate::http::Call;
use crate::wire::{
    ActionBacklog, ActionChanged, ChangeTask, DeadQuery, Explanation, Page, Priority, Reason, SelectDead,
    TaskChanged, TaskRequeued, TaskStatus, TaskView, TasksDropped, TasksRequeued, paths,
};
use crate::{Error, Tasks};

impl Tasks {
    /// Explains why a task waits, or how it ended.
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

    /// Pauses an action: its tasks are not assigned to workers. Running attempts continue.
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
