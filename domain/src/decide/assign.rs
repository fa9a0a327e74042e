//! Starts queued runs up to the concurrency limit, and assigns ready tasks to free worker slots. Both happen
//! within the log entry that made the run, task or slot available.

use crate::{
    event::Event,
    model::{
        ids::{ComponentId, TaskId, Token},
        run::RunStatus,
    },
    state::{State, indexes::Place},
};

/// Suspends the next idle run, which frees its run slot.
pub(crate) fn suspend_idle(state: &State) -> Option<Event> {
    state.indexes.next_idle_run().map(|run| Event::RunWaits { run })
}

/// Starts or continues the next queued run, if the concurrency limit allows it.
pub(crate) fn admit(state: &State) -> Option<Event> {
    let run = state.indexes.next_run(state.config().runs_active_max)?;
    let has_waited = state.runs.get(&run).is_some_and(|run| run.status == RunStatus::Woken);
    Some(if has_waited { Event::RunContinued { run } } else { Event::RunStarted { run } })
}

/// Assigns the first queued task that an available worker can run. The worker with the most free slots gets
/// the task.
pub(crate) fn assign(state: &State) -> Option<Event> {
    if state.indexes.tasks_running() >= state.config().tasks_running_max {
        return None;
    }
    let mut best: Option<(Place, TaskId, &ComponentId)> = None;
    for (place, task, labels, components) in
        state.indexes.matches(&state.meta.paused_actions, state.config().head_start)
    {
        if best.is_some_and(|(best_place, best_task, _)| (best_place, best_task) <= (place, task)) {
            continue;
        }
        let fits = |id: &&ComponentId| {
            state.components.get(id).is_some_and(|component| component.has_labels(labels))
        };
        if let Some(component) = { components }.find(fits) {
            best = Some((place, task, component));
        }
    }
    let (_, id, component) = best?;
    let task = state.tasks.get(&id).expect("a queued task is live");
    let deadline = state.meta.now + task.timeout;
    Some(Event::TaskAssigned {
        task: id,
        component: component.clone(),
        token: Token(state.meta.token.0 + 1),
        deadline: task.total_deadline().map_or(deadline, |total| total.min(deadline)),
    })
}
