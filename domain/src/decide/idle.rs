//! Decisions about runs that waited: which of them continue, and when. Not used under `Rules::V0`.

use alloc::vec::Vec;

use crate::{
    event::Event,
    model::{
        ids::RunId,
        run::{Run, RunStatus},
    },
    state::State,
};

/// Something in a run has ended or started. The run and its waiting ancestors continue if they belong to a
/// run that is at work. Otherwise, the top-level run must wait for a place first.
pub(super) fn continue_run(state: &State, id: RunId) -> Vec<Event> {
    let around = |run: &&Run| state.runs.get(&run.parent.as_ref()?.run);
    let mut woken = Vec::new();
    for run in core::iter::successors(state.runs.get(&id), around) {
        match run.status {
            RunStatus::Woken if run.parent.is_some() => woken.push(Event::RunContinued { run: run.id }),
            _ if run.id == id => {}
            status if status.is_at_work() => return woken.into_iter().rev().collect(),
            _ => break,
        }
    }
    Vec::new()
}

/// Continues the waiting children of a run.
pub(super) fn continue_children(state: &State, id: RunId) -> Vec<Event> {
    let children = state.indexes.children(&id).filter_map(|child| state.runs.get(&child));
    let woken = children.filter(|child| child.status == RunStatus::Woken);
    woken.map(|child| Event::RunContinued { run: child.id }).collect()
}
