//! Links a run to its retries, because its archived row cannot change.

use alloc::vec::Vec;

use super::scheduling::set_row;
use crate::{CreateRun, RunId, SchedulerRow, State};

pub(super) fn run_created(state: &mut State, create: &CreateRun) {
    let Some(earlier) = create.earlier.filter(|_| create.checked_runs.is_some()) else { return };
    let mut retries = state.retries_of(earlier.run).to_vec();
    retries.push(create.id);
    set_row(state, SchedulerRow::Retries(earlier.run, retries), true);
}

pub(super) fn run_deleted(state: &mut State, run: RunId) {
    if !state.retries_of(run).is_empty() {
        set_row(state, SchedulerRow::Retries(run, Vec::new()), false);
    }
}
