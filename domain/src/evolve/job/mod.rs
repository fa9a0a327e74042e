//! Keeps the record of a job, and tells each of its tasks whether it works, waits or repeats an earlier step.

pub(super) mod restart;
pub(super) mod retry;
pub(super) mod seal;

use alloc::vec::Vec;
use core::time::Duration;

use crate::{
    Event, FlowEvent, JobEvent, JobRecord, JobStep, JobTurn, Json, Role, RunId, State, StepFiles,
    StepOutcome, Task, TaskId, TaskStatus, Text, Timestamp, WorkspaceKey,
    decide::job::shortened,
    evolve::{scheduling::refuse, workspace},
};

/// How an attempt has ended.
#[derive(Clone, Copy, PartialEq)]
enum Ending<'a> {
    Completed(&'a Json),
    /// The program has run to its end.
    Failed {
        is_last: bool,
    },
    Lost,
    /// The attempt was stopped, or did not start its program.
    Other,
}

/// Runs while the task of an ending attempt is still assigned.
pub(super) fn before(state: &mut State, event: &Event) {
    seal::note_spent_work(state, event);
    let (id, ending) = match event {
        Event::StepEnded { run, step, outcome: StepOutcome::Completed(output) }
        | Event::StepReturned { run, step, output } => (TaskId::Step(*run, *step), Ending::Completed(output)),
        Event::StepEnded { run, step, .. } => (TaskId::Step(*run, *step), Ending::Other),
        Event::Flow { run, event } => match **event {
            FlowEvent::StepEnding { step, .. } => (TaskId::Step(*run, step), Ending::Other),
            _ => return,
        },
        Event::AttemptFailed { task, lost: true, .. } => (*task, Ending::Lost),
        Event::AttemptFailed { task, failure, retry_at, .. } if failure.is_of_program() => {
            (*task, Ending::Failed { is_last: retry_at.is_none() })
        }
        Event::AttemptFailed { task, .. } => (*task, Ending::Other),
        Event::RunEnded { run, status, .. } => {
            seal::run_ended(state, *run);
            return workspace::keep_records(state, *run, *status);
        }
        _ => return,
    };
    if let Some(task) = state
        .tasks
        .share(&id)
        .filter(|task| task.job.is_some() && task.assignment.is_some() && !task.is_seal())
    {
        attempt_ended(state, &task, ending);
    }
}

/// A repetition gets its whole timeout in advance. [`credit_time`] takes back the rest.
pub(super) fn assigned(state: &mut State, task: &Task) {
    let Some(row) = state.workspace_of(task).filter(|row| row.job.is_some()) else { return };
    let is_pure = task.repeated_step().is_some() || state.is_repeatable(task);
    let (is_repeatable, has_seals) = (is_pure && state.can_rebuild(row), row.seals().is_some());
    if has_seals {
        seal::assigned(state, task);
    }
    state.change_task(&task.id, |task| {
        let job = task.job.get_or_insert_default();
        (job.is_repeatable, job.stores_files) = (is_repeatable, job.records_steps && !is_pure && !has_seals);
    });
    change(state, task, |job| job.reserved_on = None);
    if task.repeated_step().is_some() {
        move_deadlines(state, task, task.timeout, Duration::ZERO);
    }
}

fn attempt_ended(state: &mut State, task: &Task, ending: Ending<'_>) {
    if ending == Ending::Lost || task.repeated_step().is_some() {
        credit_time(state, task);
    }
    if ending != Ending::Lost {
        keep_slot(state, task);
    }
    if task.repeated_step().is_some() {
        return change(state, task, |job| job.is_interrupted = true);
    }
    if state.job_of(task).is_some_and(|job| job.seals.is_some()) {
        return seal::attempt_ended(state, task, ending);
    }
    let output = if let Ending::Completed(output) = ending { Some(output) } else { None };
    note_files(state, task, output.is_some());
    if state.is_agent(task) {
        return change(state, task, |job| job.has_agent_work |= output.is_some());
    }
    if matches!(ending, Ending::Failed { .. }) && state.job_of(task).is_some_and(|job| job.has_checkout) {
        workspace::completed(state, &task.id);
    }
    change(state, task, |job| job.has_leftovers |= output.is_none());
    if (output.is_some() || ending == Ending::Failed { is_last: true })
        && let Some(step) = finished_step(state, task, output)
    {
        change(state, task, |job| append(job, step));
    }
}

/// Notes the files that a checkpoint may hold although `steps` does not list their step.
fn note_files(state: &mut State, task: &Task, is_completed: bool) {
    let files = match (state.is_agent(task), is_completed) {
        (true, true) => StepFiles::OfAgent,
        (false, false) => StepFiles::InFolder,
        (true, false) | (false, true) => return,
    };
    if let Ok(path) = state.path_of_task(task)
        && state.job_of(task).is_some_and(JobRecord::records_steps)
    {
        change(state, task, |job| _ = job.checkpointed.entry(path.into()).or_insert(files));
    }
}

/// Returns `None` if a rebuild needs nothing of the step.
fn finished_step(state: &State, task: &Task, output: Option<&Json>) -> Option<JobStep> {
    let has_effects = !state.is_repeatable(task);
    if !state.job_of(task)?.records_steps() || (has_effects && !state.facts_of(task).is_script) {
        return None;
    }
    let (run, place) = task.id.step()?;
    Some(JobStep {
        path: state.path_of_task(task).ok()?.into(),
        run,
        block: state.runs.get(&run)?.block,
        place,
        attempt: task.attempts,
        payload: task.payload.clone(),
        output: output.map(shortened),
        repeated_output: None,
        has_effects,
        effect_files: state.job_of(task)?.effect_files.get(&task.assignment.as_ref()?.token).copied(),
        follows_checkpoint: state.workspace_of(task)?.checkpoint.is_some(),
    })
}

/// A parallel step may end while earlier steps are still being repeated. The record must keep those.
fn append(job: &mut JobRecord, step: JobStep) {
    job.steps.insert(job.done_count as usize, step);
    job.done_count += 1;
    let is_complete = job.next().is_none() && job.inherited.is_empty();
    if is_complete && job.steps.iter().map(JobStep::bytes).sum::<usize>() > JobRecord::BYTES_MAX {
        (job.steps, job.done_count, job.is_too_long) = (Vec::new(), 0, true);
    }
}

/// The last running attempt of a job leaves its slot to the next step.
fn keep_slot(state: &mut State, task: &Task) {
    let (Some(used), Some(running)) = (task.workspace(), &task.assignment) else { return };
    if state.tasks_in(&used.key).all(|other| other.id == task.id || other.assignment.is_none())
        && !super::share::ends_turn(state, task)
    {
        change(state, task, |job| job.reserved_on = Some(running.component.clone()));
    }
}

/// A lost or repeated attempt does not count towards the time limits around it.
fn credit_time(state: &mut State, task: &Task) {
    let has_checkout = state.job_of(task).is_some_and(|job| job.has_checkout);
    let Some(running) = task.assignment.as_ref().filter(|_| has_checkout) else { return };
    let advance = task.repeated_step().map_or(Duration::ZERO, |_| task.timeout);
    move_deadlines(state, task, state.meta.now.since(running.assigned_at), advance);
}

fn move_deadlines(state: &mut State, task: &Task, later: Duration, earlier: Duration) {
    state.change_task(&task.id, |task| {
        task.total_timeout = task.total_timeout.map(|limit| (limit + later).saturating_sub(earlier))
    });
    if let Some((run, _)) = task.id.step() {
        move_deadlines_around(state, run, later, earlier);
    }
}

fn move_deadlines_around(state: &mut State, run: RunId, later: Duration, earlier: Duration) {
    let postpone = |deadline: &mut Option<Timestamp>| {
        *deadline = deadline.map(|at| Timestamp(0) + (at + later).since(Timestamp(0) + earlier))
    };
    let around = state.runs.get(&run).into_iter().flat_map(|run| state.with_ancestors(run));
    for (id, parent) in Vec::from_iter(around.map(|run| (run.id, run.parent.clone()))) {
        state.change_run(id, |run| postpone(&mut run.deadline));
        if let Some(parent) = parent
            && let Role::Step(place) | Role::Item { step: place, .. } | Role::Round { step: place, .. } =
                parent.role
        {
            state.change_step(parent.run, place, |step| {
                postpone(&mut step.wakes_at);
                step.block_progress_mut().into_iter().for_each(|block| postpone(&mut block.deadline));
            });
        }
    }
}

/// A checkpoint contains the files of the steps since the previous one. The steps before the first checkpoint
/// stay, because they usually install tools outside the folder.
pub(super) fn checkpoint_stored(state: &mut State, key: &WorkspaceKey) {
    state.change_job(key, |job| {
        let open = job.steps.split_off(job.done_count as usize);
        for files in job.checkpointed.values_mut().filter(|files| **files == StepFiles::InFolder) {
            *files = StepFiles::InCheckpoint;
        }
        job.checkpointed.extend(job.steps.iter().map(|step| {
            (
                step.path.clone(),
                if step.follows_checkpoint { StepFiles::InCheckpoint } else { StepFiles::InRecord },
            )
        }));
        job.steps.retain(|step| !step.follows_checkpoint);
        job.done_count = job.steps.len() as u32;
        job.steps.extend(open);
    });
}

pub(super) fn changed(state: &mut State, event: &JobEvent) {
    let has_seals = |key| state.workspaces.get(key).is_some_and(|row| row.seals().is_some());
    match event {
        JobEvent::Interrupted { workspace, cause } => interrupt(state, workspace, cause),
        JobEvent::SealBegun(key) => seal::begun(state, key),
        JobEvent::SealAssigned { workspace, task, component, token, deadline } => {
            state.change_job(workspace, |job| job.reserved_on = None);
            super::task::assigned(state, task, component, *token, *deadline);
        }
        JobEvent::SealEnded { workspace, task, failure } => {
            seal::ended(state, workspace, task, failure.as_ref())
        }
        JobEvent::SealLost { workspace, cause, is_final } => {
            restart::seal_lost(state, workspace, cause, *is_final)
        }
        JobEvent::ResultsShared(key) => state.change_seals(key, |seals| seals.is_fixed = true),
        JobEvent::Restarted { workspace, restart } => restart::restarted(state, workspace, restart),
        JobEvent::Lost { workspace, cause } if has_seals(workspace) => restart::lost(state, workspace, cause),
        JobEvent::Lost { workspace, cause } => {
            state.change_workspace(workspace, |row| row.is_lost = true);
            interrupt(state, workspace, cause);
        }
        JobEvent::StepRepeated { task, output, retry_at } => {
            let Some(task) = state.tasks.share(task) else { return };
            change(state, &task, |job| {
                match job.steps.get_mut(job.done_count as usize).filter(|_| retry_at.is_none()) {
                    Some(step) => {
                        step.repeated_output.clone_from(output);
                        (job.done_count, job.failure_count) = (job.done_count + 1, 0);
                    }
                    None => job.failure_count += 1,
                }
            });
            workspace::completed(state, &task.id);
            keep_slot(state, &task);
            requeue(state, &task, *retry_at);
        }
        JobEvent::AttemptWithdrawn { task: id, retry_at, .. } => {
            let Some(task) = state.tasks.share(id) else { return };
            state.change_task(id, |task| {
                task.attempts -= u32::from(task.repeated_step().is_none());
                task.withdrawn_count += 1;
            });
            requeue(state, &task, Some(*retry_at));
        }
        JobEvent::SlotReleased(key) => {
            let is_decided = state.workspaces.get(key).is_some_and(|row| state.place_for_seal(row).is_some());
            state.change_job(key, |job| {
                job.reserved_on = None;
                job.seals.iter_mut().for_each(|seals| seals.is_due &= !is_decided);
            });
        }
        JobEvent::FolderExpired(key) => {
            let has_seals = has_seals(key);
            let until = state.meta.now + JobRecord::KEEP_WITHOUT_FOLDER;
            state.change_workspace(key, |row| row.expires_at = Some(until));
            state.change_job(key, |job| job.outlives_folder = false);
            match has_seals {
                true => restart::folder_expired(state, key),
                false => interrupt(state, key, "its folder had expired"),
            }
        }
    }
}

pub(super) fn interrupt(state: &mut State, key: &WorkspaceKey, cause: &str) {
    state.change_job(key, |job| (job.is_interrupted, job.cause) = (true, Some(cause.into())));
    state.indexes.scheduler.jobs.unsettled.insert(key.clone());
}

fn requeue(state: &mut State, task: &Task, retry_at: Option<Timestamp>) {
    credit_time(state, task);
    let now = state.meta.now;
    state.change_task(&task.id, |task| {
        task.end_attempt();
        task.queued_at = now;
        task.retry_at = retry_at.filter(|at| *at > now);
        task.status = if task.retry_at.is_some() { TaskStatus::Retrying } else { TaskStatus::Queued };
    });
}

/// Follows every event that has changed an interrupted job or one of its tasks.
pub(super) fn settle(state: &mut State) {
    while let Some(key) = state.indexes.scheduler.jobs.unsettled.first().cloned() {
        if state.workspaces.get(&key).is_some_and(|row| row.seals().is_some()) {
            seal::deal_turns(state, &key);
        } else {
            restart_if_idle(state, &key);
            deal_turns(state, &key);
        }
        state.indexes.scheduler.jobs.unsettled.remove(&key);
    }
}

fn restart_if_idle(state: &mut State, key: &WorkspaceKey) {
    let Some(row) = state.workspaces.get(key) else { return };
    if !row.checkout_job().is_some_and(|job| job.is_interrupted)
        || state.tasks_in(key).any(|task| task.assignment.is_some())
    {
        return;
    }
    if !state.can_rebuild(row) {
        return state.change_workspace(key, |row| row.is_lost = true);
    }
    state.change_job(key, |job| {
        (job.done_count, job.failure_count, job.reserved_on) = (0, 0, None);
        (job.is_interrupted, job.has_leftovers) = (false, false);
        job.checkpointed.retain(|_, files| *files != StepFiles::InFolder);
    });
    move_to_new_folder(state, key);
}

fn move_to_new_folder(state: &mut State, key: &WorkspaceKey) {
    state.change_workspace(key, |row| row.has_files = false);
    workspace::moved(state, key);
    let started_at = state.runs.get(&key.run).and_then(|run| run.started_at).unwrap_or(state.meta.now);
    for id in Vec::from_iter(state.tasks_in(key).filter(|task| !state.is_agent(task)).map(|task| task.id)) {
        // The files of failed attempts are gone, so the task gets all its attempts again.
        state.change_task(&id, |task| (task.failures, task.ready_at) = (0, started_at));
    }
}

/// One task repeats the earlier steps, and the others wait for it.
fn deal_turns(state: &mut State, key: &WorkspaceKey) {
    let Some(row) = state.workspaces.share(key) else { return };
    let Some((job, cause)) = row.job.as_ref().and_then(|job| Some((job, job.cause.as_ref()?))) else {
        return;
    };
    let tasks = state.tasks_in(key);
    let busy = tasks.clone().find(|task| task.repeated_step().is_some() && task.status != TaskStatus::Queued);
    let ready = || tasks.clone().find(|task| task.status == TaskStatus::Queued && !task.held);
    let repeater = busy.or_else(ready).map(|task| task.id);
    for task in Vec::from_iter(tasks.filter_map(|task| state.tasks.share(&task.id))) {
        let turn = match (&task.job, job.next()) {
            (Some(own), _) if task.assignment.is_some() => own.turn.clone(),
            _ if job.is_interrupted => JobTurn::Waits,
            (_, Some(step)) if repeater == Some(task.id) => JobTurn::Repeats(step.clone()),
            (_, Some(_)) => JobTurn::Waits,
            (_, None) => JobTurn::Own,
        };
        if task.job.as_ref().is_none_or(|own| own.turn != turn || own.cause.as_ref() != Some(cause)) {
            set_turn(state, &task, turn, cause);
        }
        if row.is_lost && task.assignment.is_none() {
            refuse(state, &task.id, key.loss(cause));
        }
    }
}

/// An attempt has the time limits of the step that it executes.
fn set_turn(state: &mut State, task: &Task, turn: JobTurn, cause: &Text) {
    let earlier = if let JobTurn::Repeats(step) = &turn { Some(step) } else { None };
    let Some(step) = state.definition_of(task, earlier) else { return };
    let timeout = state
        .runs_around(task)
        .next()
        .map_or(step.timeout, |run| state.allowed_timeout(&run.origin, step.timeout));
    let (limits, now) = ((timeout, step.heartbeat_timeout), state.meta.now);
    state.change_task(&task.id, |task| {
        (task.timeout, task.heartbeat_timeout) = limits;
        task.queued_at = now;
        let own = task.job.get_or_insert_default();
        (own.turn, own.cause) = (turn, Some(cause.clone()));
    });
}

fn change(state: &mut State, task: &Task, change: impl FnOnce(&mut JobRecord)) {
    if let Some(used) = task.workspace() {
        state.change_job(&used.key, change);
    }
}

impl State {
    pub(super) fn change_job(&mut self, key: &WorkspaceKey, change: impl FnOnce(&mut JobRecord)) {
        self.change_workspace(key, |row| _ = row.job.as_deref_mut().map(change));
    }
}
