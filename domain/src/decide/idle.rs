//! Decides when suspended runs continue. Runs are never suspended under `Rules::V0`.

use alloc::vec::Vec;

use crate::{
    event::Event,
    model::{
        ids::RunId,
        run::{Run, RunStatus},
    },
    state::State,
};

/// Continues a child run with the status `Woken`, and any ancestors with that status. They can continue only
/// if the next ancestor above them is executing. Otherwise, they wait until the top-level run gets a run
/// slot.
pub(super) fn continue_run(state: &State, id: RunId) -> Vec<Event> {
    let around = |run: &&Run| state.runs.get(&run.parent.as_ref()?.run);
    let mut woken = Vec::new();
    for run in core::iter::successors(state.runs.get(&id), around) {
        match run.status {
            RunStatus::Woken if run.parent.is_some() => woken.push(Event::RunContinued { run: run.id }),
            _ if run.id == id => {}
            status if status.is_executing() => return woken.into_iter().rev().collect(),
            _ => break,
        }
    }
    Vec::new()
}

/// Continues a run's children that have the status `Woken`.
pub(super) fn continue_children(state: &State, id: RunId) -> Vec<Event> {
    let children = state.indexes.children(&id).filter_map(|child| state.runs.get(&child));
    let woken = children.filter(|child| child.status == RunStatus::Woken);
    woken.map(|child| Event::RunContinued { run: child.id }).collect()
}
