//! Applies the events that suspend, pause and wake runs. A suspended or paused run releases its run slot.
//! This module is not used under `Rules::V0`.

use alloc::vec::Vec;

use crate::{
    evolve::run::{hold_tasks, set_run_status},
    model::{
        child::Role,
        ids::{RunId, TaskId},
        run::{Run, RunStatus},
        task::Task,
    },
    rules::Rules,
    state::State,
};

/// Suspends an idle run. If the run uses the default time limit, its timeout clock stops. However, the clock
/// keeps running while a child is queued in a full concurrency group. The runs in that group may be waiting
/// for the suspended run, and only a timeout could break such a deadlock.
pub(super) fn waits(state: &mut State, id: RunId) {
    if state.rules() >= Rules::V5 && has_cleanup(state, id) {
        return state.change_run(id, |run| run.has_released_slot = true);
    }
    let now = state.meta.now;
    let stops = has_default_timeout(state, id) && !has_queued_child(state, id) && !lacks_worker(state, id);
    // The clock of a fork never stops. Its run gets the longest time limit instead.
    let latest = state
        .runs
        .get(&id)
        .and_then(|run| Some(run.started_at? + state.limits_of_fork(&run.origin)?.fork_timeout_max()));
    state.change_run(id, |run| {
        set_run_status(run, RunStatus::Waiting);
        match latest {
            _ if !stops => {}
            Some(latest) => run.deadline = run.deadline.map(|deadline| deadline.max(latest)),
            None => run.stop_clock(now),
        }
    });
}

/// Whether a run that gives up its slot is stopping, or has a child that is stopping and so still executes.
fn has_cleanup(state: &State, id: RunId) -> bool {
    let mut children = state.indexes.children(&id).filter_map(|child| state.runs.get(&child));
    state.runs.get(&id).is_some_and(Run::is_winding_down) || children.any(|child| child.status.is_executing())
}

/// Holds the tasks of a run that was woken and got no slot, so that they do not block their queues.
pub(super) fn woken(state: &mut State, id: RunId) {
    if state.runs.get(&id).is_some_and(|run| run.status == RunStatus::Woken) {
        hold_tasks(state, id, true);
    }
}

/// Continues a run that has regained a run slot.
pub(super) fn continued(state: &mut State, id: RunId) {
    let now = state.meta.now;
    state.change_run(id, |run| {
        set_run_status(run, RunStatus::Running);
        run.start_clock(now);
        run.has_released_slot = false;
    });
    hold_tasks(state, id, false);
}

/// Pauses a run and stops its timeout clock, even if the workflow sets an explicit time limit.
pub(super) fn paused(state: &mut State, id: RunId) {
    let now = state.meta.now;
    state.change_run(id, |run| {
        set_run_status(run, RunStatus::Paused);
        run.stop_clock(now);
    });
    hold_tasks(state, id, true);
}

/// Resumes a paused run. The run continues once it gets a run slot. If the workflow sets its own time limit,
/// the timeout clock restarts immediately.
pub(super) fn resumed(state: &mut State, id: RunId) {
    let now = state.meta.now;
    let stands = has_default_timeout(state, id);
    state.change_run(id, |run| {
        set_run_status(run, RunStatus::Woken);
        if !stands {
            run.start_clock(now);
        }
    });
}

/// When the rules are upgraded, stops the timeout clock of every paused run.
pub(super) fn begin(state: &mut State) {
    let now = state.meta.now;
    let awake = state.indexes.subsets.awake.iter().filter_map(|id| state.runs.share(id));
    let paused: Vec<RunId> = awake.filter(|run| run.status == RunStatus::Paused).map(|run| run.id).collect();
    for id in paused {
        state.change_run(id, |run| run.stop_clock(now));
    }
}

/// Wakes all suspended runs after parallel execution has been enabled. The new setting may allow more steps
/// to start.
pub(super) fn wake_all(state: &mut State) {
    let waits = |(id, run): (&RunId, &Run)| (run.status == RunStatus::Waiting).then_some(*id);
    let waiting: Vec<RunId> = state.runs.iter().filter_map(waits).collect();
    for id in waiting {
        state.change_run(id, |run| set_run_status(run, RunStatus::Woken));
    }
}

/// Wakes a run and its ancestors, if they were waiting.
pub(super) fn wake_with_ancestors(state: &mut State, id: RunId) {
    if state.rules() == Rules::V0 {
        return;
    }
    let mut next = Some(id);
    while let Some(run) = next.take().and_then(|id| state.runs.get(&id)) {
        let (at, waits) = (run.id, run.status == RunStatus::Waiting);
        if waits || at == id {
            next = run.parent.as_ref().map(|parent| parent.run);
        }
        if waits {
            state.change_run(at, |run| set_run_status(run, RunStatus::Woken));
        }
    }
}

/// Whether the run has a queued child. The children of items and blocks count too, because these have no time
/// limit of their own.
fn has_queued_child(state: &State, id: RunId) -> bool {
    let mut children = state.indexes.children(&id).filter_map(|child| state.runs.get(&child));
    children.any(|child| match child.parent.as_ref().map(|parent| parent.role) {
        Some(Role::Item { .. } | Role::Round { .. } | Role::Call { .. })
            if child.status != RunStatus::Queued =>
        {
            has_queued_child(state, child.id)
        }
        _ => child.status == RunStatus::Queued && child.held_step().is_none(),
    })
}

/// Whether the run or a descendant has a task that no connected worker fits. Only the time limit ends that wait.
/// A backlog behind a rate limit or a busy worker moves, and must not time out just because its runs have started.
fn lacks_worker(state: &State, id: RunId) -> bool {
    let Some(run) =
        state.runs.get(&id).filter(|run| state.rules() >= Rules::V5 && run.status != RunStatus::Paused)
    else {
        return false;
    };
    let has_worker = |task: &Task| {
        state
            .workers_for(&task.action, &task.labels)
            .any(|worker| worker.session.is_some() && worker.accepts(task))
    };
    let mut tasks = (0..).take(run.steps.len()).filter_map(|place| state.tasks.get(&TaskId::Step(id, place)));
    !tasks.all(|task| task.is_parked() || has_worker(task))
        || state.indexes.children(&id).any(|child| lacks_worker(state, child))
}

fn has_default_timeout(state: &State, id: RunId) -> bool {
    let run = state.runs.get(&id);
    let definition = run.and_then(|run| state.definitions.get(&run.definition));
    definition.is_some_and(|definition| definition.has_default_timeout())
}
