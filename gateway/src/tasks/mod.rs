//! `/tasks`: read, list, wait for and cancel tasks.

pub mod awaits;
pub mod backlog;
pub mod batch;
pub mod create;
pub mod dead_letters;
mod dependencies;
pub mod journal;
pub mod limits;
pub mod questions;
pub mod workspaces;

use std::sync::Arc;

use orc_api::{TaskChanged, TaskComponentQuery, TaskView, TasksQuery, WaitQuery};
use orc_domain::{Answer, BlockIx, Command, Definition, StepIx, Task, TaskId};
use orc_services::events::waiters::Subject;
use tokio::time::{Instant, timeout_at};

use crate::{
    Gateway,
    http::{
        access::unexpected,
        call::Call,
        problem::Refusal,
        reply::{Answered, Reply},
        search::Parameters,
    },
    render::{self, task::view},
    runs::{reason, wait_time},
};

/// `GET /tasks/{id}`
pub async fn get(gateway: Arc<Gateway>, call: Call) -> Answered {
    let id = call.task_id()?;
    gateway.await_consistency(&call).await?;
    let task = gateway.task(id).await?;
    Ok(Reply::json(&gateway.show_task(&task).await?))
}

/// `GET /tasks/{id}/wait`: answers when the task has ended.
pub async fn wait(gateway: Arc<Gateway>, call: Call) -> Answered {
    let id = call.task_id()?;
    let query: WaitQuery = call.query()?;
    let deadline = Instant::now() + wait_time(query.timeout);
    gateway.await_min_index(&call).await?;
    if gateway.cluster.find_task(id).await?.is_none() {
        gateway.await_consistency(&call).await?;
    }
    let _prompt = gateway.cluster.apply_promptly();
    let mut draining = std::pin::pin!(gateway.draining());
    let mut isolated = std::pin::pin!(gateway.isolated(call.consistency()?));
    loop {
        let woken = gateway.waiters.listen(Subject::Task(id));
        let task = gateway.task(id).await?;
        let waits = async {
            tokio::select! {
                () = woken.ended() => true,
                () = &mut draining => false,
                () = &mut isolated => false,
            }
        };
        if task.status.is_terminal() {
            return Ok(Reply::json(&gateway.show_task(&task).await?));
        }
        if timeout_at(deadline, waits).await != Ok(true) {
            // This node may not have applied the task's end yet.
            gateway.await_consistency(&call).await?;
            let task = gateway.task(id).await?;
            return Ok(Reply::json(&gateway.show_task(&task).await?));
        }
    }
}

/// `GET /tasks`: newest first by default.
pub async fn list(gateway: Arc<Gateway>, call: Call) -> Answered {
    let query: (TasksQuery, TaskComponentQuery) = call.queries()?;
    let parameters = Parameters::from(&query);
    parameters.check::<Task>()?;
    let search = parameters.tasks(gateway.cluster.now())?;
    gateway.await_consistency(&call).await?;
    let (found, total) = gateway.cluster.list_tasks(search).await?;
    let wait_context = gateway.wait_context().await?;
    let masked = gateway.cluster.row_masker();
    parameters.page(&call, found, total, |task| -> TaskView {
        masked(task.id, view(task, Some(&wait_context), false))
    })
}

/// `POST /tasks/{id}/cancel`
pub async fn cancel(gateway: Arc<Gateway>, call: Call) -> Answered {
    let task = call.task_id()?;
    let reason = reason(&call, "cancelled by a user")?;
    let accepted = gateway.command(&call, Command::CancelTask { task, reason }).await?;
    let Answer::Tasks(tasks) = &accepted.answer else { return Err(unexpected(&accepted.answer)) };
    let Some((id, status)) = tasks.first() else { return Err(unexpected(&accepted.answer)) };
    let changed = TaskChanged { id: id.to_string(), status: render::task_status(*status) };
    Ok(Reply::json(&changed).rev(accepted.rev).replayed(accepted.replayed))
}

impl Gateway {
    /// Looks up a live or archived task. A step's task is deleted when it ends, and its result is stored in
    /// the step.
    pub async fn task(&self, id: TaskId) -> Result<Arc<Task>, Refusal> {
        if let Some(task) = self.cluster.find_task(id).await? {
            return Ok(task);
        }
        let refusal = Refusal::not_found(format!("there is no task {id}"));
        Err(match id.step() {
            Some((run, _)) => {
                refusal.hint(format!("a step's task ends with its step: GET /api/v1/runs/{run}"))
            }
            None => refusal.hint("GET /api/v1/tasks lists tasks"),
        })
    }

    pub async fn show_task(&self, task: &Task) -> Result<TaskView, Refusal> {
        let wait_context = if task.status.is_terminal() { None } else { Some(self.wait_context().await?) };
        let mut view = view(task, wait_context.as_ref(), true);
        view.step_id = self.step_name(task.id);
        view.dead_at = self.cluster.dead(&task.id).map(|dead| render::time(dead.at));
        if let Some((run, _)) = task.id.step() {
            self.cluster.find_masks(run).await?.hide_in_task(&mut view);
        }
        Ok(view)
    }

    /// Finds the step that a task belongs to. Returns the run's definition, the block and the step's index.
    pub fn step_of(&self, task: TaskId) -> Option<(Arc<Definition>, BlockIx, StepIx)> {
        let (run, step) = task.step()?;
        let run = self.cluster.run(&run)?;
        Some((self.cluster.definition(&run.definition)?, run.block, step))
    }

    /// The id of the task's step in the definition.
    pub fn step_name(&self, task: TaskId) -> Option<String> {
        let (definition, block, step) = self.step_of(task)?;
        definition.block(block).get(usize::from(step)).map(|step| step.id.to_string())
    }
}
