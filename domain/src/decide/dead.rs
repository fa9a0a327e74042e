//! Decisions about removing tasks from the dead-letter list. Requeueing is handled by `task::create`.

use alloc::{vec, vec::Vec};

use crate::{
    command::{rejection::Rejection, request::DeadSelection},
    decide::Decided,
    event::Event,
    model::ids::TaskId,
    state::State,
};

pub(super) fn drop_dead(state: &State, which: &DeadSelection) -> Decided {
    let tasks: Vec<TaskId> = match which {
        DeadSelection::Tasks(tasks) => match tasks.iter().find(|task| !state.dead.contains(task)) {
            Some(absent) => return Err(Rejection::TaskNotDead { task: *absent }),
            None => tasks.clone(),
        },
        DeadSelection::Action(action) => {
            state.dead.iter().filter(|(_, dead)| dead.action == *action).map(|(task, _)| *task).collect()
        }
        DeadSelection::All => state.dead.iter().map(|(task, _)| *task).collect(),
    };
    Ok(dropped(tasks, false))
}

/// Trims the dead-letter list to its limit. The action with the most entries loses its oldest entry first.
pub(super) fn trim(state: &State) -> Vec<Event> {
    let over = state.dead.len().saturating_sub(state.config().tasks_dead_max as usize);
    dropped(state.indexes.excess_dead_tasks(over), true)
}

fn dropped(tasks: Vec<TaskId>, overflow: bool) -> Vec<Event> {
    if tasks.is_empty() {
        return Vec::new();
    }
    vec![Event::DeadTasksDropped { tasks, overflow }]
}
