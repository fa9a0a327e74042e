//! Decisions about workspaces: binding them to a disk, moving or losing them, and replacing them.

use alloc::{boxed::Box, format, vec, vec::Vec};

use crate::{
    decide::{claim, job, task},
    event::Event,
    model::{
        component::{Component, DISK_LABEL},
        ids::{StepIx, Text},
        run::Run,
        scheduling::SchedulingEvent,
        step::StepOutcome,
        task::Task,
        workspace::WorkspaceKey,
    },
    state::State,
};

/// Binds the task's workspace to the worker that is about to receive its first task.
pub(super) fn bind(task: &Task, worker: &Component) -> Option<Event> {
    let unbound = task.workspace().filter(|workspace| workspace.worker.is_none())?;
    Some(Event::Scheduling(SchedulingEvent::WorkspaceBound {
        workspace: Box::new(unbound.key.clone()),
        disk: worker.labels.get(DISK_LABEL)?.clone(),
        worker: worker.id.clone(),
    }))
}

/// Moves or fails one of the tasks that wait for a disk whose worker did not return. The deadline stays due until
/// no such task is left, which spreads the work over several log entries.
pub(super) fn give_up_disk(state: &State, disk: &Text) -> Vec<Event> {
    let first = state.indexes.scheduler.disks.queued.get(disk).and_then(|tasks| tasks.first());
    let task = first.and_then(|id| state.tasks.get(id)).expect("an absence ends with its last queued task");
    let workspace = task.workspace().expect("only a task with a workspace waits for a disk");
    if let Some(events) = job::seal::ended(task, None) {
        return events;
    }
    let worker = workspace.worker.as_ref().expect("a workspace with a disk has a worker");
    let mut cause = format!("its worker {worker} went away and did not return{}", claim::aside(state, task));
    if let Some(interrupted) = job::interrupt(state, task, &cause) {
        return vec![interrupted];
    }
    if let Some(row) = state.workspace_of(task).filter(|row| row.checkpoint.is_some()) {
        if state.can_move(row) {
            return vec![Event::Scheduling(SchedulingEvent::WorkspaceMoved(row.key.clone()))];
        }
        cause += ", and it has no current checkpoint (the log of its last step says why, for example that \
                  the folder exceeds the worker's --checkpoint-mib)";
    }
    let failure = workspace.key.loss(&cause);
    lose(state, task).into_iter().chain(task::gave_up(state, task, StepOutcome::Failed(failure))).collect()
}

/// Records the loss of the task's workspace, unless it is known.
pub(super) fn lose(state: &State, task: &Task) -> Option<Event> {
    let workspace = state.workspaces.get(&task.workspace()?.key).filter(|workspace| !workspace.is_lost)?;
    Some(Event::Scheduling(SchedulingEvent::WorkspaceLost(workspace.key.clone())))
}

pub(super) fn expire(state: &State, key: WorkspaceKey) -> Vec<Event> {
    let row = state
        .workspaces
        .get(&key)
        .filter(|row| row.seals().is_some() || (row.checkpoint.is_none() && state.can_rebuild(row)));
    match row.and_then(|row| row.job.as_ref()).is_some_and(|job| job.outlives_folder) {
        true => vec![crate::JobEvent::FolderExpired(key).into()],
        false => remove(key),
    }
}

fn remove(key: WorkspaceKey) -> Vec<Event> {
    vec![Event::Scheduling(SchedulingEvent::WorkspaceRemoved(key))]
}

/// Removes the lost workspaces that only the block at `place` has used. Its next attempt gets new ones.
pub(super) fn renew(state: &State, run: &Run, place: StepIx) -> Vec<Event> {
    let held =
        state.workspaces_of(state.workspace_holder(run).id).into_iter().map(|(workspace, _)| workspace);
    let is_lost =
        |row: &crate::Workspace| row.is_lost || row.seals().is_some_and(|seals| seals.loss.is_some());
    let lost =
        held.filter(|workspace| is_lost(workspace) && workspace.used_within.contains(&(run.block, place)));
    lost.flat_map(|workspace| remove(workspace.key)).collect()
}
