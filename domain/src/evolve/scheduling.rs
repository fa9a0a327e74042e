//! Keeps the scheduler's rows in step with the events: rate windows, turns of fairness keys, and absent disks.

use alloc::{format, vec::Vec};

use crate::{
    event::Event,
    evolve::{checkpoint, claim, job, share, workspace},
    model::{
        component::{DISK_LABEL, WORKFLOWS_LABEL},
        ids::{ComponentId, TaskId, Text, Timestamp},
        run::{Failure, RunStatus},
        scheduling::{Fairness, RateLimit, RateWindow, SchedulerRow, SchedulingEvent, TurnKey},
        step::StepOutcome,
        task::Task,
        workspace::Workspace,
    },
    rules::Rules,
    state::{State, indexes::scheduling::ReadyQueue},
};

/// Handles the events that remove a task from its queue or from the state, while the task is still there.
pub(super) fn before(state: &mut State, event: &Event) {
    if !state.workspaces.is_empty() {
        job::before(state, event);
        super::attempt::date_back_absence_of_disk(state, event);
    }
    match event {
        Event::ComponentDeregistered(component) => {
            claim::release_tasks(state, component);
            claim::keep_last_report(state, component);
            end_absence_of_claim(state, component);
        }
        Event::TaskAssigned { task, component, .. } => {
            let is_plain =
                |task: &Task| task.placement.is_none() && task.share.is_none() && state.scheduler.is_empty();
            if let Some(task) = state.tasks.share(task).filter(|task| !is_plain(task)) {
                if task.repeated_step().is_none() {
                    count_start(state, &task);
                }
                if task.claim.is_none() {
                    take_turn(state, &task);
                    share::task_assigned(state, &task);
                }
                workspace::assigned(state, &task);
            }
            if state.indexes.scheduler.claims.unused.contains(component) {
                claim::release_tasks(state, component);
            }
        }
        Event::StepEnded { run, step, outcome: StepOutcome::Completed(_) }
        | Event::StepReturned { run, step, .. }
            if (!state.workspaces.is_empty() || !state.indexes.artifacts.checkpoints.is_empty())
                && state.task_of_step(*run, *step).is_some() =>
        {
            workspace::completed(state, &TaskId::Step(*run, *step));
            checkpoint::step_completed(state, TaskId::Step(*run, *step));
        }
        Event::RunEnded { run, status: RunStatus::Completed, .. } => checkpoint::release_run(state, *run),
        Event::RunsDeleted { runs, .. } => runs.iter().for_each(|run| checkpoint::release_run(state, *run)),
        _ => {}
    }
}

/// Follows every event, because many kinds of events add tasks to queues or remove them.
pub(super) fn after(state: &mut State, event: &Event) {
    match event {
        Event::StepStarted { run, step, .. } => {
            let id = TaskId::Step(*run, *step);
            super::trust::confine(state, &id);
            name_workflow(state, id);
            super::checkpoint::step_started(state, id);
            if state.tasks.get(&id).is_some_and(|task| task.placement.is_some()) {
                workspace::step_started(state, *run, *step);
                job::seal::step_started(state, id);
                super::reservation::leave_barred_worker(state, &id);
                join_windows(state, &id);
            }
        }
        Event::ComponentRegistered(info) if info.labels.contains_key(WORKFLOWS_LABEL) => {
            let unnamed =
                state.tasks.share_from(core::ops::Bound::Unbounded).filter(|task| task.workflow.is_none());
            let ids: alloc::vec::Vec<TaskId> = unnamed.map(|task| task.id).collect();
            for id in ids {
                name_workflow(state, id);
            }
        }
        Event::RunStarted { run } | Event::RunContinued { run } if !state.repositories.is_empty() => {
            share::run_admitted(state, run);
        }
        Event::TaskCreated(task) => task.rate_limits().iter().for_each(|limit| tighten(state, limit)),
        Event::SessionEnded { component, until: Some(until), .. } if state.rules() >= Rules::V5 => {
            extend_absence(state, component, *until);
        }
        Event::RunCreated(create) => {
            workspace::take_over(state, create);
            checkpoint::take_over(state, create);
            if !state.workspaces.is_empty() {
                job::retry::run_created(state, create);
                job::seal::run_created(state, create);
            }
        }
        Event::RunEnded { run, status, .. } if !state.workspaces.is_empty() => {
            workspace::release(state, *run, *status);
        }
        _ => {}
    }
    job::settle(state);
    while let Some(key) = state.indexes.scheduler.lanes.unsettled.first().cloned() {
        settle_turn(state, key);
    }
    while let Some(disk) = state.indexes.scheduler.disks.unsettled.first().cloned() {
        let begins = !state.indexes.scheduler.disks.absences.contains_key(&disk);
        let until = match has_ended_with_claim(state, &disk) {
            true => state.meta.now,
            false => state.meta.now + Workspace::absence_max(state.config()),
        };
        set_row(state, SchedulerRow::Absence(disk, until), begins);
    }
}

/// Sets [`Task::workflow`] if a limited worker may execute the task.
fn name_workflow(state: &mut State, id: TaskId) {
    let limited = &state.indexes.scheduler.limited_workers;
    if limited.is_empty() || state.rules() < Rules::V5 || !state.tasks.contains(&id) {
        return;
    }
    let workflow = id.step().and_then(|(run, _)| state.runs.get(&run)?.origin.trusted_workflow().cloned());
    let is_served = limited
        .values()
        .filter_map(|ids| state.components.get(ids.first()?))
        .any(|worker| worker.serves_workflow(workflow.as_ref()));
    if is_served {
        state.change_task(&id, |task| task.workflow = workflow);
    }
}

fn has_ended_with_claim(state: &State, disk: &Text) -> bool {
    let first = state.indexes.scheduler.disks.queued.get(disk).and_then(|tasks| tasks.first());
    let workspace = first.and_then(|id| state.workspace_of(state.tasks.get(id)?));
    let worker = workspace.filter(|row| row.is_on_claim).and_then(|row| row.worker.as_ref());
    worker.is_some_and(|worker| !state.components.contains(worker))
}

/// The worker of a claim never returns, so the tasks of its disk do not wait for it.
fn end_absence_of_claim(state: &mut State, component: &ComponentId) {
    let worker = state.components.get(component).filter(|worker| worker.claim.is_some());
    let disk = worker.and_then(|worker| worker.labels.get(DISK_LABEL));
    if let Some(disk) =
        disk.filter(|disk| state.indexes.scheduler.disks.absences.contains_key(*disk)).cloned()
    {
        set_row(state, SchedulerRow::Absence(disk, state.meta.now), true);
    }
}

/// Keeps the workspaces of a worker at least as long as its session, whose grace a new leader may renew.
fn extend_absence(state: &mut State, component: &ComponentId, until: Timestamp) {
    let disk = state.components.get(component).and_then(|worker| worker.labels.get(DISK_LABEL));
    let absences = &state.indexes.scheduler.disks.absences;
    if let Some(disk) = disk.filter(|disk| absences.get(*disk).is_some_and(|end| *end < until)).cloned() {
        set_row(state, SchedulerRow::Absence(disk, until), true);
    }
}

pub(super) fn changed(state: &mut State, event: &SchedulingEvent) {
    match event {
        SchedulingEvent::TaskScheduled { task, scheduling } => {
            state.change_task(task, |task| task.schedule(scheduling));
            super::trust::confine(state, task);
            join_windows(state, task);
        }
        SchedulingEvent::ActionLimited { action, limit } => {
            if let Some(rate) = limit.as_ref().or(state.action_limits().get(action)).cloned() {
                tighten(state, &rate);
                set_row(state, SchedulerRow::ActionLimit(action.clone(), rate), limit.is_some());
            }
        }
        SchedulingEvent::WindowMoved { key, per } => {
            if let Some(mut window) = state.rate_window(key, *per).cloned() {
                window.expire(state.meta.now);
                let has_starts = !window.slices.is_empty();
                set_row(state, SchedulerRow::Window(window), has_starts);
            }
        }
        SchedulingEvent::WorkspaceBound { workspace, disk, worker } => {
            workspace::bound(state, workspace, disk, worker);
        }
        SchedulingEvent::WorkspaceLost(key) => state.change_workspace(key, |row| row.is_lost = true),
        SchedulingEvent::WorkspaceRemoved(key) => workspace::removed(state, key),
        SchedulingEvent::WorkspaceMoved(key) => workspace::moved(state, key),
        SchedulingEvent::Job(event) => job::changed(state, event),
        SchedulingEvent::Claim(event) => claim::changed(state, event),
    }
}

fn count_start(state: &mut State, task: &Task) {
    let of_action = state.action_limits().get(&task.action).cloned();
    for rate in task.rate_limits().iter().chain(&of_action) {
        let known = state.rate_window(&rate.key, rate.per).cloned();
        let mut window = known.unwrap_or_else(|| RateWindow { rate: rate.clone(), slices: Vec::new() });
        window.rate.limit = window.rate.limit.min(rate.limit);
        window.record(state.meta.now);
        set_row(state, SchedulerRow::Window(window), true);
    }
}

/// Prepares the windows for the new task of a step, or refuses the task if there are too many.
fn join_windows(state: &mut State, id: &TaskId) {
    let limits = state.tasks.get(id).map_or_else(Vec::new, |task| task.rate_limits().to_vec());
    if state.lacks_windows_for(&limits) {
        let count = RateWindow::COUNT_MAX;
        let message = format!("{count} keys of rate limits are in use: use fewer keys, or a shorter `per`");
        return refuse(state, id, Failure::new("LIMIT_EXCEEDED", message));
    }
    limits.iter().for_each(|limit| tighten(state, limit));
}

pub(super) fn refuse(state: &mut State, id: &TaskId, failure: Failure) {
    state.change_task(id, |task| task.placement_mut().refusal = Some(failure));
}

/// Makes a window's timer serve a lower limit than the window has seen so far.
fn tighten(state: &mut State, rate: &RateLimit) {
    if let Some(window) = state.rate_window(&rate.key, rate.per).filter(|known| known.rate.limit > rate.limit)
    {
        let window = RateWindow { rate: rate.clone(), slices: window.slices.clone() };
        set_row(state, SchedulerRow::Window(window), true);
    }
}

/// Moves the task's key back by its stride. A key that could not use its turns does not save them up.
pub(super) fn take_turn(state: &mut State, task: &Task) {
    let scheduler = &state.indexes.scheduler;
    let Some(mut rotation) = scheduler.rotation_of(&ReadyQueue::of(task)) else { return };
    let key = task.turn_key();
    let turn = key.as_ref().and_then(|key| scheduler.lanes.turns.get(key)).unwrap_or(&rotation.unkeyed);
    rotation.served = rotation.served.max(*turn);
    let next = rotation.served + stride(task);
    match key {
        Some(key) => set_row(state, SchedulerRow::Turn(key, next), true),
        None => rotation.unkeyed = next,
    }
    set_row(state, SchedulerRow::Rotation(task.rotation_name(), task.priority, rotation), true);
}

/// Gives a key a turn when its first task is queued, and forgets the key when its last task leaves. A new key
/// joins one stride after the served turn, so a stream of new keys cannot starve an old one.
fn settle_turn(state: &mut State, key: TurnKey) {
    let (action, priority) = (key.0.clone(), key.1);
    let rotation = state.indexes.scheduler.rotation(&action, priority).unwrap_or_default();
    let task = state.indexes.scheduler.lanes.task_of(&key).and_then(|id| state.tasks.get(&id));
    let turn = task.map(|task| rotation.served + stride(task));
    set_row(state, SchedulerRow::Turn(key, turn.unwrap_or(0)), turn.is_some());
    let mut turns = state.indexes.scheduler.lanes.turns.range((action.clone(), priority, Text::default())..);
    let has_keys = turns.next().is_some_and(|(key, _)| key.0 == action && key.1 == priority);
    set_row(state, SchedulerRow::Rotation(action, priority, rotation), has_keys);
}

fn stride(task: &Task) -> u64 {
    Fairness::stride(task.fairness().map_or(1, |fairness| fairness.weight))
}

/// Stores a row if `is_in` is true. Otherwise, deletes the row with the same key.
pub(super) fn set_row(state: &mut State, row: SchedulerRow, is_in: bool) {
    let key = row.key();
    state.indexes.replace_scheduler_row(&key, state.scheduler.get(&key), is_in.then_some(&row));
    if is_in {
        state.scheduler.insert(key, row);
    } else {
        state.scheduler.remove(&key);
    }
}
