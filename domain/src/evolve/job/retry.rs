//! Passes the record of a job to a new run. Only the steps whose results that run reuses stay in it.

use alloc::vec::Vec;
use core::mem::take;

use super::interrupt;
use crate::{
    CreateRun, JobRecord, Reuse, State, StepFiles, WorkspaceKey, evolve::checkpoint, model::seal::Fate,
};

/// The folder stays only if it holds nothing but the files of reused steps.
pub(crate) fn taken_over(state: &mut State, key: &WorkspaceKey, create: &CreateRun) {
    let Some(row) = state.workspaces.get(key).filter(|row| row.seals().is_none() && state.can_rebuild(row))
    else {
        return;
    };
    let Some((job, reuse)) = row.checkout_job().zip(reuse_of(state, create)) else { return };
    let is_spoiled = job.has_leftovers || job.steps.iter().any(|step| reuse.fate(&step.path) != Fate::Reused);
    state.change_job(key, |job| job.checkpointed_inherited.append(&mut job.checkpointed));
    if is_spoiled {
        state.change_job(key, |job| {
            job.inherited.splice(..0, take(&mut job.steps));
            job.done_count = 0;
        });
        interrupt(state, key, "the run was retried");
    }
}

/// Decides about the inherited steps inside a new run, block or item.
pub(crate) fn run_created(state: &mut State, create: &CreateRun) {
    let runs = state.runs.get(&create.id).into_iter().flat_map(|run| state.runs_within_workflow(run));
    let rows = runs.flat_map(|run| state.workspace_rows(run.id));
    let sealed = Vec::from_iter(rows.filter(|row| row.seals().is_some()).map(|row| row.key.clone()));
    sealed.iter().for_each(|key| super::restart::resumed(state, key, create));
    let runs = state.runs.get(&create.id).into_iter().flat_map(|run| state.runs_within_workflow(run));
    let rows = runs.flat_map(|run| state.workspace_rows(run.id));
    let is_undecided = |job: &JobRecord| !job.inherited.is_empty() || !job.checkpointed_inherited.is_empty();
    let undecided = rows.filter(|row| row.job.as_deref().is_some_and(is_undecided));
    for key in Vec::from_iter(undecided.map(|row| row.key.clone())) {
        let Some(reuse) = reuse_of(state, create) else { return };
        state.change_job(&key, |job| {
            for mut step in take(&mut job.inherited) {
                if step.block == create.block {
                    step.run = create.id;
                }
                match reuse.fate(&step.path) {
                    Fate::Reused => job.steps.push(step),
                    Fate::Undecided => job.inherited.push(step),
                    Fate::Dropped | Fate::Split | Fate::Current => {}
                }
            }
        });
        let mut is_stale = false;
        state.change_job(&key, |job| is_stale = sort_checkpointed(job, &reuse));
        if is_stale {
            discard_checkpoint(state, &key);
        }
        state.indexes.scheduler.jobs.unsettled.insert(key);
    }
}

/// Returns whether the checkpoint has the files of a script that runs again. An agent continues from its own
/// files, and a loop from those of its last round.
fn sort_checkpointed(job: &mut JobRecord, reuse: &Reuse) -> bool {
    let mut is_stale = false;
    for (path, files) in take(&mut job.checkpointed_inherited) {
        match reuse.fate(&path) {
            Fate::Reused => _ = job.checkpointed.insert(path, files),
            Fate::Undecided => _ = job.checkpointed_inherited.insert(path, files),
            Fate::Dropped | Fate::Split | Fate::Current => {
                is_stale |=
                    matches!(files, StepFiles::InRecord | StepFiles::InCheckpoint) && !reuse.is_in_loop(&path)
            }
        }
    }
    is_stale
}

/// The job is lost if only the checkpoint has the files of a reused step. The next retry then repeats that step too.
fn discard_checkpoint(state: &mut State, key: &WorkspaceKey) {
    let Some(job) = state.workspaces.get(key).and_then(|row| row.job.as_deref()) else { return };
    let mut reused = job.checkpointed.values().chain(job.checkpointed_inherited.values());
    let is_needed = reused.any(|files| matches!(files, StepFiles::InCheckpoint | StepFiles::OfAgent));
    if is_needed {
        state.change_workspace(key, |row| row.is_lost = true);
        return interrupt(state, key, "its agent's checkpoint has the files of a step that runs again");
    }
    checkpoint::release_folder(state, key);
    state.change_workspace(key, |row| row.checkpoint = None);
    state.change_job(key, |job| {
        job.has_agent_work = false;
        job.checkpointed.clear();
        job.checkpointed_inherited.clear();
        job.steps.iter_mut().chain(&mut job.inherited).for_each(|step| step.follows_checkpoint = false);
    });
    interrupt(state, key, "the run was retried");
}

fn reuse_of(state: &State, create: &CreateRun) -> Option<Reuse> {
    let run = state.runs.get(&create.id)?;
    let steps = state.definitions.get(&run.definition)?.block(run.block);
    Some(Reuse::new(state.path_of_run(run), false, steps, &create.carried, &create.kept))
}
