//! Fills free capacity: queued runs up to the limit, ready tasks into free slots. This happens in the same
//! log entry that made the run, the task or the slot available.

use crate::{
    event::Event,
    model::{
        ids::{ComponentId, TaskId, Token},
        run::RunStatus,
    },
    state::{State, indexes::Place},
};

/// The next run that only waits and can give up its place to others.
pub(crate) fn suspend_idle(state: &State) -> Option<Event> {
    state.indexes.next_idle_run().map(|run| Event::RunWaits { run })
}

/// The next run to start or to continue, if the limit allows one.
pub(crate) fn admit(state: &State) -> Option<Event> {
    let run = state.indexes.next_run(state.config().runs_active_max)?;
    let has_waited = state.runs.get(&run).is_some_and(|run| run.status == RunStatus::Woken);
    Some(if has_waited { Event::RunContinued { run } } else { Event::RunStarted { run } })
}

/// The next attempt to start: the first task in queue order that a free component can run, on the component
/// with the most free slots.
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
