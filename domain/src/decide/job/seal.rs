//! Decides when a job stores a seal, and ends the task that does so. See decision 115.

use alloc::{format, vec, vec::Vec};

use super::slots::is_between_steps;
use crate::{
    Component, Definition, Event, Failure, FilesAt, JobEvent, Run, Seals, State, StepOutcome, Task, Text,
    Workspace, decide::task, model::seal::PATHS_LABEL, state::seal::Obstacle,
};

/// Seals the job of a task that is about to start, unless the job could start again during that task.
pub(crate) fn before_task(state: &State, task: &Task) -> Option<Event> {
    let row = state.workspace_of(task).filter(|row| can_begin(state, row))?;
    // An agent begins with a checkpoint.
    if state.is_agent(task) || state.is_cleanup(task) {
        return None;
    }
    let is_needed = match state.next_obstacle(row) {
        Some(Obstacle::ResultsLeft) => true,
        Some(Obstacle::OtherJob) if state.is_on_leaving_worker(row) => true,
        _ => !state.is_repeatable(task),
    };
    is_needed.then(|| JobEvent::SealBegun(row.key.clone()).into())
}

/// Seals a job that has begun to wait, if it has further work.
pub(crate) fn while_waiting(state: &State) -> Option<Event> {
    let row = state.indexes.scheduler.jobs.seals_due.iter().find_map(|key| {
        let is_idle = state.tasks_in(key).all(|task| task.held || task.is_parked())
            && !state.runs.get(&key.run).is_some_and(|run| is_between_steps(state, run));
        state.workspaces.get(key).filter(|row| is_idle && state.place_for_seal(row).is_some())
    })?;
    let is_needed = state.has_further_steps(row) || state.has_further_cleanup(row);
    Some(Event::from(match is_needed && can_begin(state, row) && is_of_use(row) {
        true => JobEvent::SealBegun(row.key.clone()),
        false => JobEvent::SlotReleased(row.key.clone()),
    }))
}

/// Returns `None` if a run whose steps have ended may end. It waits for the seals that a retry or a manual step needs.
pub(crate) fn before_end(state: &State, run: &Run, definition: &Definition) -> Option<Vec<Event>> {
    let has_rollback =
        || definition.steps.iter().zip(&run.steps).any(|(def, step)| def.compensations(step) > 0);
    let may_continue = || match () {
        () if run.block != 0 => false,
        // A rollback must not wait, and a retry repeats what it undoes.
        () if (run.error.is_some() || run.is_winding_down()) && has_rollback() => false,
        () if run.is_winding_down() => definition.all_steps().any(|step| step.has_effects()),
        () => run.error.is_some() || definition.all_steps().any(|step| step.options.manual),
    };
    let (mut events, mut waits) = (Vec::new(), false);
    for row in state.workspace_rows(run.id).filter(|row| row.seals().is_some()) {
        let is_needed = may_continue() && state.has_further_steps(row);
        match state.seal_in(&row.key) {
            Some(_) if is_needed => waits = true,
            Some(seal) => events.extend(end(seal, Some("the run has ended".into()))),
            None if is_needed && can_begin(state, row) && is_of_use(row) => {
                events.push(JobEvent::SealBegun(row.key.clone()).into());
            }
            None => {}
        }
    }
    (waits || !events.is_empty()).then_some(events)
}

fn can_begin(state: &State, row: &Workspace) -> bool {
    let is_open = |seals: &Seals| seals.has_unsealed_work() && seals.tries_left > 0 && seals.loss.is_none();
    row.seals().is_some_and(is_open)
        && !row.is_lost
        && row.job.as_ref().is_some_and(|job| !job.is_interrupted)
        && state.place_for_seal(row).is_some()
        && state.tasks_in(&row.key).all(|task| task.assignment.is_none() && !task.is_seal())
        && !state.has_open_script(row)
}

/// No retry can use a seal with the files of a failed script.
fn is_of_use(row: &Workspace) -> bool {
    let mut all = row.seals().into_iter().flat_map(|seals| seals.work.values());
    all.all(|work| work.is_done || work.is_agent || work.last != FilesAt::Folder)
}

/// Handles the end of an attempt that is no verdict on a step. Returns `None` for any other attempt.
pub(crate) fn ended(task: &Task, failure: Option<&Failure>) -> Option<Vec<Event>> {
    task.is_seal().then(|| end(task, failure.map(|failure| failure.message.clone())))
}

fn end(seal: &Task, failure: Option<Text>) -> Vec<Event> {
    let end = |workspace| JobEvent::SealEnded { workspace, task: seal.id, failure }.into();
    Vec::from_iter(seal.workspace().map(|used| used.key.clone()).map(end))
}

/// The `finally` of an incomplete job cleans up, but its result must not decide about a run that has not failed.
pub(crate) fn without_verdict(state: &State, task: &Task) -> Option<Vec<Event>> {
    let loss = state.workspace_of(task)?.seals()?.loss.as_ref().filter(|_| !task.is_stopping())?;
    let has_failed = |run: &Run| run.error.is_some() || run.is_winding_down() || run.undoes();
    let failure = Failure::of_lost_files(format!("{loss}. This step has run without them"));
    (!state.runs_around(task).any(has_failed))
        .then(|| vec![task::ended(task.id, StepOutcome::Failed(failure))])
}

/// A step that had passed may fail after a restart only because of what its first execution has left outside the job.
pub(crate) fn after_restart(state: &State, task: &Task, failure: &Failure) -> Option<Failure> {
    let (seals, path) = (state.workspace_of(task)?.seals()?, state.path_of_task(task).ok()?);
    seals.losses.get(&Seals::key_of(&path)).filter(|earlier| earlier.has_passed)?;
    state.definition_of(task, None).filter(|step| !step.continue_on_error)?;
    let message = format!(
        "no verdict: the step had passed, but failed when its job started again. Use `orc runs retry`. If the step \
         changes anything outside its folder, give it `effects: true`. Its error was: {}",
        failure.message
    );
    Some(Failure::of_lost_files(message))
}

/// A free worker that can restore the job at its old path, if `chosen` may not be able to.
pub(crate) fn worker_with_path<'a>(
    state: &'a State,
    task: &Task,
    chosen: &Component,
) -> Option<&'a Component> {
    let seals = state.workspace_of(task)?.seals().filter(|seals| seals.link_count > 0)?;
    let has_path = |worker: &Component| worker.labels.get(PATHS_LABEL) == seals.paths.as_ref();
    if has_path(chosen) {
        return None;
    }
    let free = state.indexes.workers.free_for(&task.action, &task.labels);
    free.filter(|id| !(task.is_suspect() && state.indexes.runs_suspect(id)))
        .filter_map(|id| state.components.get(id))
        .find(|worker| has_path(worker) && worker.accepts(task))
}
