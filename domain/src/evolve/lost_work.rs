//! Marks the runs of a backup, which the lost cluster may have continued.

use alloc::vec::Vec;

use crate::{LostWork, RunId, State, decide::lost_work::is_possible};

pub(crate) fn mark_all(state: &mut State) {
    if !is_possible(state) {
        return;
    }
    let runs: Vec<RunId> = state.runs.iter().map(|(id, _)| *id).collect();
    for id in runs {
        state.change_run(id, |run| run.lost_work = Some(LostWork::Continued));
    }
    let debounced: Vec<_> = state.debounced.iter().map(|(id, _)| id.clone()).collect();
    for id in debounced {
        state.debounced.update(&id, |held| held.last.create.lost_work = Some(LostWork::Continued));
    }
}

pub(crate) fn allow_repeat(state: &mut State, id: RunId) {
    if state.runs.get(&id).is_some_and(|run| run.lost_work.is_some()) {
        state.change_run(id, |run| run.lost_work = None);
    }
}
