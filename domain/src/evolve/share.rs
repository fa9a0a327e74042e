//! Puts the tasks of a commit into their share, and records the turns of shares.

use super::scheduling::set_row;
use crate::{LastTurns, Role, Run, RunId, SchedulerRow, Share, State, Task, Text};

/// The tasks of a called workflow take the turns of its caller.
pub(super) fn join(state: &State, run: &Run, task: &mut Task) {
    let origin = &run.origin;
    if origin.git.is_some()
        && let Some(share) = state.share_of(&state.top_level(run).origin)
    {
        task.workflow = origin.trusted_workflow().cloned();
        task.share = Some(share.into());
        task.priority = state.allowed_priority(origin, task.priority);
        task.timeout = state.allowed_timeout(origin, task.timeout);
    }
}

pub(super) fn task_assigned(state: &mut State, task: &Task) {
    if let Some(share) = &task.share {
        let turns = LastTurns { task: state.meta.seq, ..state.last_turns(share) };
        record(state, share, turns);
    }
}

pub(super) fn run_admitted(state: &mut State, id: &RunId) {
    let run = state.runs.get(id).filter(|run| run.parent.is_none());
    if let Some(share) = run.and_then(|run| state.share_of(&run.origin)) {
        let turns = LastTurns { run: state.meta.seq, ..state.last_turns(&share) };
        record(state, &share, turns);
    }
}

/// The cleanup of a removed repository's runs must leave no row behind.
fn record(state: &mut State, share: &Share, turns: LastTurns) {
    if state.repositories.contains(&share.repo) {
        set_row(state, SchedulerRow::LastTurns(share.clone(), turns), true);
    }
}

pub(super) fn repository_removed(state: &mut State, repo: &Text) {
    for share in [false, true].map(|is_of_forks| Share { repo: repo.clone(), is_of_forks }) {
        if state.indexes.scheduler.last_turns.contains_key(&share) {
            set_row(state, SchedulerRow::LastTurns(share, LastTurns::default()), false);
        }
    }
}

/// Whether a job gives up its slot after this task. The items that share its workspace could otherwise keep another
/// share waiting for the last of them.
pub(super) fn ends_turn(state: &State, task: &Task) -> bool {
    let (Some(own), Some(used)) = (task.share.as_deref(), task.workspace()) else { return false };
    let worker = task.assignment.as_ref().and_then(|running| state.components.get(&running.component));
    let inside = state.runs_around(task).take_while(|run| run.id != used.key.run);
    worker.is_some_and(|worker| !worker.draining)
        && inside.filter_map(|run| run.parent.as_ref()).any(|parent| matches!(parent.role, Role::Item { .. }))
        && state.indexes.shares.iter().any(|(share, usage)| share != own && usage.queued_tasks > 0)
}
