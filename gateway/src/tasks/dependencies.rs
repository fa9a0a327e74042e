//! Proposes new tasks whose dependencies may end at any moment.
//!
//! The rules know only live tasks. For an ended dependency, the command carries the status that this node has read
//! from the archive. A dependency that ends between that read and the log entry is in neither place, so the rules
//! reject the command. This node then applies that entry, reads the archive again, and repeats the proposal. Each
//! repetition adds the status of the rejected dependency, so there is at most one for each dependency. Only a
//! dependency that is still missing after the rejection does not exist.

use std::{collections::BTreeSet, time::Duration};

use orc_domain::{Command, NewTask, Outcome, Rejection, StepStatus, TaskId, TaskStatus, Unavailable};
use tokio::time::{Instant, sleep};

use crate::{
    Gateway,
    http::{call::Call, problem::Refusal},
};

/// The longest wait for the `outputs` of a step, which usually take milliseconds.
const OUTPUTS_WITHIN: Duration = Duration::from_secs(5);
const OUTPUTS_PAUSE: Duration = Duration::from_millis(5);

impl Gateway {
    pub(super) async fn propose_tasks(
        &self,
        call: &Call,
        mut tasks: Vec<NewTask>,
    ) -> Result<Outcome, Refusal> {
        let idempotency = call.idempotency()?;
        let propose = |tasks| self.propose_as(&call.caller, idempotency, Command::CreateTasks { tasks });
        if tasks.iter().all(|task| task.dependencies.is_empty()) {
            return propose(tasks).await;
        }
        self.add_ended_dependencies(&mut tasks).await?;
        loop {
            let outcome = propose(tasks.clone()).await?;
            let Err(Rejection::DependencyUnknown { task: rejected }) = outcome.result else {
                return Ok(outcome);
            };
            self.cluster.wait_applied(outcome.rev).await?;
            if !self.add_ended_dependencies(&mut tasks).await?.contains(&rejected) {
                return Ok(outcome);
            }
        }
    }

    /// Fills in the status of each dependency that has ended and has none yet. Returns these dependencies.
    async fn add_ended_dependencies(&self, tasks: &mut [NewTask]) -> Result<BTreeSet<TaskId>, Refusal> {
        let own: BTreeSet<TaskId> = tasks.iter().map(|task| task.id).collect();
        let all = tasks.iter_mut().flat_map(|task| &mut task.dependencies);
        let mut added = BTreeSet::new();
        for dependency in all.filter(|one| one.ended.is_none() && !own.contains(&one.task)) {
            dependency.ended = self.status_of(dependency.task).await?.filter(|status| status.is_terminal());
            added.extend(dependency.ended.map(|_| dependency.task));
        }
        Ok(added)
    }

    /// A step's task has no row once it has ended. It then has the status that its step ends with.
    async fn status_of(&self, task: TaskId) -> Result<Option<TaskStatus>, Refusal> {
        let Some((run, place)) = task.step() else {
            return Ok(self.cluster.find_task(task).await?.map(|task| task.status));
        };
        let deadline = Instant::now() + OUTPUTS_WITHIN;
        while Instant::now() < deadline {
            let run = self.cluster.find_run(run).await?;
            match run.as_ref().and_then(|run| run.steps.get(usize::from(place))) {
                // The task has ended, but the step's `outputs` may still fail it.
                Some(step) if step.status == StepStatus::Evaluating && step.attempts > 0 => {
                    sleep(OUTPUTS_PAUSE).await;
                }
                step => return Ok(step.and_then(|step| ended_as(step.status))),
            }
        }
        Err(Unavailable::Overloaded { retry_after: Duration::from_secs(1) }.into())
    }
}

fn ended_as(step: StepStatus) -> Option<TaskStatus> {
    match step {
        StepStatus::Completed => Some(TaskStatus::Completed),
        StepStatus::Failed => Some(TaskStatus::Failed),
        StepStatus::Skipped | StepStatus::Cancelled => Some(TaskStatus::Cancelled),
        StepStatus::TimedOut => Some(TaskStatus::TimedOut),
        StepStatus::Pending | StepStatus::Evaluating | StepStatus::Running | StepStatus::Waiting => None,
    }
}
