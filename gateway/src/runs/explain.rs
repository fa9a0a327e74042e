//! Handlers for `GET /tasks/{id}/explain` and `GET /runs/{id}/explain`. They collect the facts, which
//! `explain_view` turns into sentences.

use std::sync::Arc;

use futures::{FutureExt, future::BoxFuture};
use orc_api::Explanation;
use orc_domain::{Run, Task, TaskStatus};

use crate::{
    Gateway,
    http::{
        call::Call,
        problem::Refusal,
        reply::{Answered, Reply},
    },
    render::runs::explain_view as explain,
};

/// The maximum number of dependencies that are explained for each task.
const DEPENDENCIES_MAX: usize = 10;
const DEPTH_MAX: usize = 3;
/// The maximum number of items in the explanation of a `foreach` step. Only items with a status in `ITEMS`
/// are listed, since completed items cannot be the reason for a wait or a failure.
const ITEMS_MAX: usize = 20;
const ITEMS: [&str; 4] = ["running", "failed", "timed_out", "cancelled"];

/// `GET /tasks/{id}/explain`
pub async fn task(gateway: Arc<Gateway>, call: Call) -> Answered {
    let id = call.task_id()?;
    gateway.await_consistency(&call).await?;
    let task = gateway.task(id).await?;
    Ok(Reply::json(&gateway.explain_task(task, DEPTH_MAX).await?))
}

/// `GET /runs/{id}/explain`
pub async fn run(gateway: Arc<Gateway>, call: Call) -> Answered {
    let id = call.run_id()?;
    gateway.await_consistency(&call).await?;
    let run = gateway.run(id).await?;
    let mut explanation = gateway.explain_run(&call, &run).await?;
    // A run whose steps have ended waits for the run of a handler, so that run has the cause.
    let handlers = explanation.waiting_for.iter().filter(|waiting| waiting.reason == "handlers");
    let handlers =
        handlers.flat_map(|waiting| &waiting.on).filter_map(|id| gateway.cluster.run(&id.parse().ok()?));
    for handler in Vec::from_iter(handlers) {
        let inner = gateway.explain_run(&call, &handler).await?;
        explain::add_advice(&mut explanation.unblock, &inner);
        explanation.because.push(inner);
    }
    Ok(Reply::json(&explanation))
}

impl Gateway {
    async fn explain_run(&self, call: &Call, run: &Arc<Run>) -> Result<Explanation, Refusal> {
        let (report, definition) =
            (self.show_run(call, run).await?, self.cluster.find_definition(run.definition).await?);
        let steps = definition.as_deref().map_or(&[][..], |definition| definition.block(run.block));
        let mut explanation = explain::run(&report, steps);
        for step in report.steps().filter(|step| step.items.is_some()) {
            // The lookup fails if an enclosing loop has begun its next round in the meantime.
            if let Some(part) = explanation.because.iter_mut().find(|part| part.id == step.id)
                && let Ok((run, _, step_index)) = self.find_step(run.clone(), &step.id).await
            {
                let items =
                    self.items_of(call, &run, step_index, 0, ITEMS_MAX, &ITEMS.map(str::to_owned)).await?;
                for item in &items {
                    let live = item.run_id.as_ref().and_then(|id| self.cluster.run(&id.parse().ok()?));
                    let waiting = match live {
                        Some(child) => self.show_run(call, &child).await?.run.waiting_for,
                        None => None,
                    };
                    let item = explain::item(&step.id, item, waiting);
                    explain::add_advice(&mut part.unblock, &item);
                    explain::add_advice(&mut explanation.unblock, &item);
                    part.because.push(item);
                }
            }
        }
        explanation.because = explain::nested(explanation.because);
        Ok(explanation)
    }

    /// Explains a task together with the dependencies that block it or made it fail.
    fn explain_task(&self, task: Arc<Task>, depth: usize) -> BoxFuture<'_, Result<Explanation, Refusal>> {
        async move {
            let mut because = Vec::new();
            let concerns = !matches!(task.status, TaskStatus::Completed | TaskStatus::Running);
            let asked = task.dependencies.iter().filter(|_| concerns && depth > 0);
            for dependency in asked.take(DEPENDENCIES_MAX) {
                // The dependency may be missing, because the task of a step is deleted as soon as it ends.
                let Some(other) = self.cluster.find_task(*dependency).await? else { continue };
                if other.status != TaskStatus::Completed {
                    because.push(self.explain_task(other, depth - 1).await?);
                }
            }
            Ok(explain::task(&self.show_task(&task).await?, because))
        }
        .boxed()
    }
}
