//! Changes of the state that only older rules make. See `decide/legacy.rs`.

use crate::{
    Conclusion, Job, RunId, RunStatus, State,
    evolve::run::{hold_tasks, set_run_status},
};

/// Under version 0, a paused run keeps its run slot, and its clock keeps running.
pub(super) fn paused(state: &mut State, id: RunId, held: bool) {
    let next = if held { RunStatus::Paused } else { RunStatus::Running };
    state.change_run(id, |run| set_run_status(run, next));
    hold_tasks(state, id, held);
}

pub(super) fn handlers_dropped(state: &mut State, id: RunId) {
    state.change_run(id, |run| {
        if let Some(handling) = &mut run.handling {
            handling.waiting.retain(|job| *job == Job::Finally);
            handling.conclusion = Conclusion::Cancelled;
        }
    });
}
