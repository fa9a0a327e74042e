//! Lets a started job go before new ones, and finish on a worker that takes no other work.

use super::{interrupt, seal, worker_fault};
use crate::{
    Component, ComponentId, Event, Failure, JobEvent, Resource, RuleChange, Run, Share, State, Step,
    StepStatus, Task, Text, WakeUp,
    decide::claim,
    model::{
        component::DISK_LABEL,
        job::{EXIT_LABEL, ONE_JOB},
    },
};

/// The next task of a job that has kept its slot, or whose worker is draining, unfit or that of a claim.
pub(crate) fn next_task(state: &State) -> Option<(&Task, &Component)> {
    let jobs = &state.indexes.scheduler.jobs;
    let reserved = jobs.reservations.iter().find_map(|(id, keys)| {
        let worker = state.components.get(id)?;
        Some((first_for(state, worker, keys.iter().flat_map(|key| state.tasks_in(key)))?, worker))
    });
    reserved.or_else(|| {
        let closed = jobs.closed_workers.iter().filter_map(|id| state.components.get(id));
        let mut free = closed.filter(|worker| state.indexes.used_slots(&worker.id) < worker.slots.max(1));
        free.find_map(|worker| Some((first_on_disk(state, worker)?, worker)))
    })
}

/// The task of a started job that takes the slot from `chosen`, if that would begin a new job.
pub(crate) fn started_instead<'a>(state: &'a State, chosen: &Task, worker: &Component) -> Option<&'a Task> {
    chosen.workspace().filter(|used| used.worker.is_none())?;
    let keeps_turns =
        |started: &&Task| started.priority >= chosen.priority && started.fairness() == chosen.fairness();
    let started = queued_on(state, worker.labels.get(DISK_LABEL)?).filter(|task| task.share == chosen.share);
    first_for(state, worker, started).filter(keeps_turns)
}

/// Frees a slot whose job does not continue at once.
pub(crate) fn release(state: &State) -> Option<Event> {
    let mut keys = state.indexes.scheduler.jobs.reservations.values().flatten();
    let idle = keys.find(|key| !state.runs.get(&key.run).is_some_and(|run| is_between_steps(state, run)))?;
    Some(JobEvent::SlotReleased(idle.clone()).into())
}

/// Restarts a job whose next step waits for a worker that has left. An agent waits longer for that worker,
/// whose folder may be newer than the checkpoint.
pub(crate) fn relocate(state: &State) -> Option<Event> {
    let scheduler = &state.indexes.scheduler;
    let closed = scheduler.jobs.closed_workers.iter().filter_map(|id| state.components.get(id));
    let expired =
        closed.filter(|worker| worker.has_drain_expired).filter_map(|worker| worker.labels.get(DISK_LABEL));
    let mut waiting = scheduler.disks.absences.keys().chain(expired).flat_map(|disk| queued_on(state, disk));
    let task = waiting.find(|task| {
        task.is_seal()
            || (!(state.is_agent(task) && task.lost > 0)
                && state.workspace_of(task).is_some_and(|row| state.can_rebuild(row)))
    })?;
    let cause = worker_fault(task, "went away") + claim::aside(state, task).as_str();
    match seal::ended(task, Some(&Failure::of_lost_files(cause.as_str()))) {
        Some(mut ended) => ended.pop(),
        None => interrupt(state, task, &cause),
    }
}

/// Whether a worker for one job must be drained, now that it has received a task.
pub(crate) fn has_its_job(state: &State, id: &ComponentId) -> bool {
    let is_due = |worker: &Component| {
        !worker.draining && worker.labels.get(EXIT_LABEL).is_some_and(|exit| &**exit == ONE_JOB)
    };
    state.has(RuleChange::WorkersFinishJobs) && state.components.get(id).is_some_and(is_due)
}

fn first_on_disk<'a>(state: &'a State, worker: &'a Component) -> Option<&'a Task> {
    first_for(
        state,
        worker,
        queued_on(state, worker.labels.get(DISK_LABEL)?).chain(state.claimed_tasks(worker)),
    )
}

fn queued_on<'a>(state: &'a State, disk: &Text) -> impl Iterator<Item = &'a Task> + use<'a> {
    state.indexes.scheduler.jobs.queued.get(disk).into_iter().flatten().filter_map(|id| state.tasks.get(id))
}

fn first_for<'a>(
    state: &State,
    worker: &Component,
    tasks: impl Iterator<Item = &'a Task>,
) -> Option<&'a Task> {
    worker.live_session().filter(|_| !worker.has_drain_expired)?;
    let scheduler = &state.indexes.scheduler;
    let has_room = |share: &Share| {
        let load = state.load(share, Resource::RunningTasks);
        load.used < load.max + state.kept_slots(share)
    };
    let can_start = |task: &&Task| {
        task.wake_up() == Some(WakeUp::Queue)
            && worker.capabilities.contains(&task.action)
            && worker.accepts(task)
            && !(task.is_suspect() && state.indexes.runs_suspect(&worker.id))
            && task.share.as_deref().is_none_or(has_room)
            && !state.meta.paused_actions.contains(&task.action)
            && !scheduler.is_limited(&task.action)
            && !task.rate_limits().iter().any(|limit| scheduler.lanes.is_reached(limit))
    };
    tasks.filter(can_start).min_by_key(|task| (core::cmp::Reverse(task.priority), task.ready_at, task.id))
}

/// Whether the leader is evaluating a step inside the run, or the next round of a loop is due.
pub(super) fn is_between_steps(state: &State, run: &Run) -> bool {
    let is_next = |step: &Step| {
        let next_round = step.block_progress().and_then(|block| block.next_at);
        step.status == StepStatus::Evaluating || next_round.is_some_and(|at| at <= state.meta.now)
    };
    let mut children = state.indexes.children(&run.id).filter_map(|child| state.runs.get(&child));
    run.finishing || run.steps.iter().any(is_next) || children.any(|child| is_between_steps(state, child))
}
