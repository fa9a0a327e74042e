//! Keeps the record of a job with seals: the work of its steps, its links, and the task that stores a seal.

use alloc::{boxed::Box, vec::Vec};
use core::{mem::take, time::Duration};

use super::{Ending, change, keep_slot};
use crate::{
    CHUNK_ITEMS, CheckpointPart, CreateRun, Event, Failure, FilesAt, Job, JobTurn, Placement, Role, RunId,
    RunStatus, Seals, State, StepDef, StepOutcome, StepWork, Task, TaskId, TaskJob, Text, WorkspaceKey,
    evolve::{idle::wake_with_ancestors, run::step_def, scheduling::refuse, workspace},
    model::checkpoint::Checkpoint,
};

const TRIES_MAX: u8 = 2;
const TIMEOUT: Duration = Duration::from_mins(30);
const QUEUE_TIMEOUT: Duration = Duration::from_mins(2);

/// Gives the new task of a step that runs again the counts of its earlier attempts.
pub(crate) fn step_started(state: &mut State, id: TaskId) {
    let Some(task) = state.tasks.share(&id) else { return };
    let Some((row, seals)) = state.workspace_of(&task).and_then(|row| Some(row).zip(row.seals())) else {
        return;
    };
    let losses = key_of(state, &task).and_then(|key| seals.losses.get(&key).cloned());
    let step = id.step().and_then(|(run, place)| state.runs.get(&run)?.steps.get(usize::from(place)));
    let (attempts, history) = step.map(|step| (step.attempts, step.history.clone())).unwrap_or_default();
    state.indexes.scheduler.jobs.unsettled.insert(row.key.clone());
    state.change_task(&id, |task| {
        (task.attempts, task.history) = (attempts, history);
        if let Some(losses) = losses {
            (task.lost, task.interruptions) = (losses.lost, losses.interruptions);
        }
    });
}

pub(super) fn assigned(state: &mut State, task: &Task) {
    let Some(key) = key_of(state, task) else { return };
    let is_agent = state.is_agent(task);
    let has_effects = !is_agent && !state.is_repeatable(task);
    change_seals(state, task, |seals| {
        let first = seals.work.get(&key).map_or(FilesAt::Folder, |work| work.first.min(FilesAt::Folder));
        let work = StepWork {
            first,
            last: FilesAt::Folder,
            is_done: false,
            is_spent: false,
            is_agent,
            has_effects,
            is_inherited: false,
        };
        seals.work.insert(key, work);
        seals.is_due = false;
    });
}

pub(super) fn attempt_ended(state: &mut State, task: &Task, ending: Ending<'_>) {
    let (Some(key), Some(step), Some(row)) = (key_of(state, task), task.id.step(), state.workspace_of(task))
    else {
        return;
    };
    let (is_agent, is_completed) = (state.is_agent(task), matches!(ending, Ending::Completed(_)));
    let is_tolerated = state.definition_of(task, None).is_some_and(|step| step.continue_on_error);
    let mut finished = row.checkpoint.iter().flat_map(|checkpoint| &checkpoint.finished);
    let is_stored = finished.any(|(_, token)| task.is_current(*token));
    let (carrier, seq) = (carrier_like(state, task, &row.key), state.meta.seq);
    if matches!(ending, Ending::Failed { .. }) {
        workspace::completed(state, &task.id);
    }
    change_seals(state, task, |seals| {
        let is_sealed = is_agent && is_stored && !seals.is_mixed;
        if let Some(work) = seals.work.get_mut(&key) {
            work.is_done = is_completed || (is_tolerated && ending != Ending::Lost);
            work.last =
                seals.link_count.checked_sub(1).filter(|_| is_sealed).map_or(FilesAt::Folder, FilesAt::Link);
        }
        if is_completed {
            seals.losses.remove(&key);
        }
        // An agent that has not completed continues from its own checkpoint.
        if !is_agent || (is_completed && !is_sealed) {
            seals.unsealed.insert(step);
            (seals.is_due, seals.tries_left, seals.carrier) = (true, TRIES_MAX, carrier);
        }
        if !is_agent {
            seals.changed_seq = seq;
        }
    });
}

/// A task that the same workers accept. It has the id of the step in the job's run that contains `task`.
fn carrier_like(state: &State, task: &Task, key: &WorkspaceKey) -> Option<Box<Task>> {
    let parents = state.runs_around(task).filter_map(|run| run.parent.as_deref());
    let outer = parents.filter(|parent| parent.run == key.run).map(|parent| parent.role.step()).next();
    let place = outer.unwrap_or(task.id.step().map(|(_, place)| place))?;
    let action =
        if state.is_agent(task) { task.action.clone() } else { crate::model::job::SEAL_ACTION.into() };
    Some(Box::new(Task {
        priority: task.priority,
        labels: task.labels.clone(),
        timeout: TIMEOUT,
        queue_timeout: Some(QUEUE_TIMEOUT),
        // Its lines continue the log of that attempt.
        attempts: task.attempts.saturating_sub(1),
        workflow: task.workflow.clone(),
        share: task.share.clone(),
        is_reserved: task.is_reserved,
        ..Task::queued(TaskId::Step(key.run, place), action, task.retry.clone(), state.meta.now)
    }))
}

pub(super) fn begun(state: &mut State, key: &WorkspaceKey) {
    let (Some(row), now) = (state.workspaces.share(key), state.meta.now) else { return };
    state.change_seals(key, |seals| {
        (seals.is_due, seals.tries_left) = (false, seals.tries_left.saturating_sub(1))
    });
    let model = row.seals().and_then(|seals| seals.carrier.as_deref().cloned());
    let Some((model, place)) = model.zip(state.place_for_seal(&row)) else { return };
    let id = TaskId::Step(key.run, place);
    let job = Some(Box::new(TaskJob { turn: JobTurn::Seals, ..TaskJob::default() }));
    let placement = Some(Box::new(Placement::default()));
    let mut task = Task { id, job, placement, created_at: now, ready_at: now, queued_at: now, ..model };
    workspace::attach(&mut task, &row);
    state.add_task(task);
    state.indexes.scheduler.jobs.unsettled.insert(key.clone());
}

pub(super) fn ended(state: &mut State, key: &WorkspaceKey, id: &TaskId, failure: Option<&Text>) {
    let Some(task) = state.tasks.share(id) else { return };
    let worker = task.assignment.as_ref().and_then(|running| state.components.get(&running.component));
    if worker.is_some_and(|worker| worker.live_session().is_some()) {
        keep_slot(state, &task);
    }
    state.drop_task(id);
    state.change_seals(key, |seals| {
        if let Some(failure) = failure.filter(|_| seals.has_unsealed_work()) {
            seals.failure =
                Some(Failure::of_lost_files(failure.clone()).cut(Failure::HISTORY_BYTES_MAX).message);
        }
        seals.is_due = seals.tries_left > 0 && seals.has_unsealed_work();
    });
    state.indexes.scheduler.jobs.unsettled.insert(key.clone());
    if state.runs.get(&key.run).is_some_and(|run| run.open_steps == 0) {
        wake_with_ancestors(state, key.run);
    }
}

/// A link replaces all later ones, and has the work of every step so far.
pub(crate) fn link_stored(state: &mut State, key: &WorkspaceKey, file: &Checkpoint) {
    let (CheckpointPart::Link(link), Some(row)) = (file.part, state.workspaces.get(key)) else { return };
    let (at, has_open_script) = (FilesAt::Link(link.position), state.has_open_script(row));
    state.change_seals(key, |seals| {
        if take(&mut seals.is_unusable) {
            seals
                .work
                .values_mut()
                .filter(|work| work.last < FilesAt::Folder)
                .for_each(|work| work.lose_after(0));
        }
        seals.link_count = link.position + 1;
        seals.is_mixed = has_open_script || file.begun_seq <= seals.changed_seq;
        for work in seals.work.values_mut().filter(|work| work.first != FilesAt::Gone) {
            work.first = work.first.min(at);
            if work.last < FilesAt::Folder || (work.last == FilesAt::Folder && !seals.is_mixed) {
                work.last = work.last.min(at);
            }
        }
        if !seals.is_mixed {
            (seals.unsealed, seals.item_runs, seals.is_fixed, seals.failure) = Default::default();
        }
    });
}

/// Notes the items that a restart may abandon, so that they are deleted with their run.
pub(crate) fn run_created(state: &mut State, create: &CreateRun) {
    let Some(parent) = create.parent.as_deref() else { return };
    let (Role::Item { step, index: ..CHUNK_ITEMS }, Some(run)) = (parent.role, state.runs.get(&parent.run))
    else {
        return;
    };
    let rows = state.runs_within_workflow(run).flat_map(|run| state.workspace_rows(run.id));
    let rows = rows.filter(|row| state.is_inside_job(row, step_def(state, run, step)));
    for key in Vec::from_iter(rows.map(|row| row.key.clone())) {
        state.change_seals(&key, |seals| seals.item_runs.push((parent.run, step, create.id)));
    }
}

/// Runs before the run leaves the state. From then on, its step in the parent stands for its unsealed steps.
pub(super) fn run_ended(state: &mut State, id: RunId) {
    let Some(run) = state.runs.share(&id) else { return };
    // A run with a handler is concluding, so any of its steps stands for all.
    let outer = run.parent.as_deref().map(|parent| (parent.run, parent.role.step().unwrap_or(0)));
    let rows = state.runs_within_workflow(&run).flat_map(|run| state.workspace_rows(run.id));
    for key in Vec::from_iter(rows.filter(|row| row.seals().is_some()).map(|row| row.key.clone())) {
        if let Some(seal) = state.seal_in(&key).map(|seal| seal.id).filter(|_| key.run == id) {
            state.drop_task(&seal);
        }
        state.change_seals(&key, |seals| {
            let count = seals.unsealed.len();
            seals.unsealed.retain(|(run, _)| *run != id);
            seals.item_runs.retain(|(run, ..)| *run != id);
            let has_work = seals.unsealed.len() < count;
            match outer.filter(|_| key.run != id) {
                Some(outer) => seals.unsealed.extend(has_work.then_some(outer)),
                None => (seals.is_fixed, seals.is_due) = (seals.is_fixed || has_work, false),
            }
        });
    }
}

/// Runs before each event. Notes the completed work that no retry will reuse: that of an item, a loop or a block with
/// `finally` that does not complete, and of a step that is undone.
pub(super) fn note_spent_work(state: &mut State, event: &Event) {
    let is_whole = |step: &StepDef| {
        !step.continue_on_error
            && step.as_block().is_some_and(|block| block.repeat.is_some() || block.finally.is_some())
    };
    let (run, step) = match event {
        Event::RunEnded { run, status, parent: Some(parent), .. }
            if *status != RunStatus::Completed && parent.role.is_item_or_call() =>
        {
            (state.runs.get(run), None)
        }
        Event::StepEnded {
            run,
            step,
            outcome: StepOutcome::Failed(_) | StepOutcome::TimedOut(_) | StepOutcome::Cancelled(_),
        } => (state.runs.get(run).filter(|run| is_whole(step_def(state, run, *step))), Some(*step)),
        Event::HandlerEnded { run, job: Job::Compensate(step), .. } => (state.runs.get(run), Some(*step)),
        _ => return,
    };
    let Some(run) = run else { return };
    let path = Seals::key_of(&(state.path_of_run(run) + step.map_or("", |step| state.id_of_step(run, step))));
    let is_inside = |inner: &str| {
        inner
            .strip_prefix(&*path)
            .is_some_and(|rest| step.is_none() || rest.is_empty() || rest.starts_with(['/', '[']))
    };
    let rows = state.runs_within_workflow(run).flat_map(|run| state.workspace_rows(run.id));
    for key in Vec::from_iter(rows.filter(|row| row.seals().is_some()).map(|row| row.key.clone())) {
        state.change_seals(&key, |seals| {
            seals
                .work
                .iter_mut()
                .filter(|(inner, _)| is_inside(inner))
                .for_each(|(_, work)| work.is_spent = true);
        });
    }
}

/// The tasks of a job wait during its seal and until its restart. An incomplete job refuses all but its handlers.
pub(super) fn deal_turns(state: &mut State, key: &WorkspaceKey) {
    let Some(row) = state.workspaces.share(key) else { return };
    let (Some(job), Some(seals), now) = (row.job.as_deref(), row.seals(), state.meta.now) else { return };
    let turn = if job.is_interrupted || state.seal_in(key).is_some() { JobTurn::Waits } else { JobTurn::Own };
    let waiting = state.tasks_in(key).filter(|task| !task.is_seal());
    for task in Vec::from_iter(waiting.filter_map(|task| state.tasks.share(&task.id))) {
        if task.job.as_ref().is_none_or(|own| own.turn != turn) {
            state.change_task(&task.id, |task| {
                (task.job.get_or_insert_default().turn, task.queued_at) = (turn.clone(), now);
            });
        }
        let is_refused = task.assignment.is_none() && (row.is_lost || !state.is_cleanup(&task));
        if let Some(loss) = seals.loss.as_ref().filter(|_| is_refused) {
            refuse(state, &task.id, Failure::of_lost_files(loss.clone()));
        }
    }
}

fn key_of(state: &State, task: &Task) -> Option<Text> {
    state.path_of_task(task).ok().map(|path| Seals::key_of(&path))
}

fn change_seals(state: &mut State, task: &Task, changed: impl FnOnce(&mut Seals)) {
    change(state, task, |job| _ = job.seals.as_deref_mut().map(changed));
}

impl State {
    pub(crate) fn change_seals(&mut self, key: &WorkspaceKey, change: impl FnOnce(&mut Seals)) {
        self.change_job(key, |job| _ = job.seals.as_deref_mut().map(change));
    }
}
