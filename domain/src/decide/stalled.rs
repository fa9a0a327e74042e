//! Takes the run slot from a run whose work cannot start, if other runs need slots. See decisions 024 and 105.

use alloc::{vec, vec::Vec};

use crate::{
    decide::assign::has_free_worker,
    event::Event,
    model::{
        control::FlowEvent,
        ids::{Labels, RunId, StepIx, TaskId},
        run::{Run, RunStatus},
        step::{Step, StepStatus, Work},
        task::{Task, TaskStatus},
    },
    rules::Rules,
    state::State,
};

/// How many of the oldest slot holders are examined. This bounds the cost of each command.
const EXAMINED_MAX: usize = 64;

/// Suspends one stalled run, unless the `next` event makes progress without a further slot.
pub(crate) fn release_slot(state: &State, next: Option<&Event>) -> Vec<Event> {
    let needs_slot = |next: &Event| matches!(next, Event::Flow { event, .. } if **event == FlowEvent::Woken);
    if state.rules() < Rules::V5 || !next.is_none_or(needs_slot) {
        return Vec::new();
    }
    let found = stalled_holder(state).or_else(|| holder_beyond_share(state));
    let Some(top) = found else { return Vec::new() };
    let mut runs = executing_inside(state, top);
    if runs.iter().any(|run| run.is_winding_down()) {
        runs = vec![top]; // cleanup is never suspended, so the run only gives up its slot
    }
    runs.iter().map(|run| Event::RunWaits { run: run.id }).collect()
}

/// Finds a stalled run whose slot the cluster or its own share lacks.
fn stalled_holder(state: &State) -> Option<&Run> {
    let admission = &state.indexes.admission;
    let is_short = admission.demand() > state.config().runs_active_max as usize
        || admission.waiting_shares().any(|share| state.keeps_last_slot_from(share));
    let of_cluster = is_short.then(|| admission.executing());
    let full = admission.waiting_shares().filter(|share| state.run_turn(share).is_none());
    let of_shares = full.filter_map(|share| admission.executing_by_share().get(share));
    first_stalled(state, of_cluster.into_iter().flatten(), cannot_start)
        .or_else(|| first_stalled(state, of_shares.flatten(), cannot_start))
}

/// Finds a run that only waits for workers, while a share with fewer slots waits for one. That share could
/// otherwise not compete for the workers. With a difference of one, the two would pass the slot back and forth.
fn holder_beyond_share(state: &State) -> Option<&Run> {
    let admission = &state.indexes.admission;
    let (fewest, _) = admission.waiting_shares().filter_map(|share| state.run_turn(share)).min()?;
    let larger = admission.executing_by_share().values().filter(|runs| runs.len() as u64 > fewest + 1);
    first_stalled(state, larger.flat_map(|runs| runs.iter().rev()), |_, task| task.assignment.is_none())
}

fn first_stalled<'a>(
    state: &'a State,
    holders: impl Iterator<Item = &'a RunId>,
    is_waiting: fn(&State, &Task) -> bool,
) -> Option<&'a Run> {
    holders
        .take(EXAMINED_MAX)
        .filter_map(|id| state.runs.get(id))
        .find(|run| is_stalled(state, run, is_waiting))
}

/// Wakes the run of a task that could start now, if that run has no slot.
pub(super) fn wake(state: &State, task: TaskId) -> Option<Event> {
    let run = state.runs.get(&task.step()?.0).filter(|_| state.rules() >= Rules::V5)?;
    matches!(run.status, RunStatus::Waiting | RunStatus::Woken).then(|| FlowEvent::Woken.of(run.id))
}

fn is_stalled(state: &State, run: &Run, is_waiting: fn(&State, &Task) -> bool) -> bool {
    if !run.status.is_executing() {
        return run.status != RunStatus::Woken;
    }
    let waits = |(place, step): (StepIx, &Step)| match (step.status, step.work.as_deref()) {
        (StepStatus::Running, None) => {
            state.tasks.get(&TaskId::Step(run.id, place)).is_some_and(|task| is_waiting(state, task))
        }
        (StepStatus::Running, Some(Work::Message(_))) | (StepStatus::Evaluating, _) => false,
        _ => true,
    };
    !run.finishing
        && (0..).zip(&run.steps).all(waits)
        && children(state, run).all(|child| is_stalled(state, child, is_waiting))
}

/// A task that only waits for the busy workers of its action does not count. More runs would lengthen its queue.
fn cannot_start(state: &State, task: &Task) -> bool {
    if task.status != TaskStatus::Queued {
        return task.status == TaskStatus::Retrying || task.is_parked() || task.absence.is_some();
    }
    if task.claim.is_some() {
        return false;
    }
    let (workers, action) = (&state.indexes.workers, &task.action);
    if task.rate_limits().iter().any(|limit| state.indexes.scheduler.lanes.is_reached(limit)) {
        return true;
    }
    if workers.has_free(action) {
        return !has_free_worker(state, task);
    }
    workers.has_any_free()
        && !state.workers_for(action, &Labels::new()).any(|worker| state.running().contains_key(&worker.id))
}

/// The run and its executing descendants, children first.
fn executing_inside<'a>(state: &'a State, run: &'a Run) -> Vec<&'a Run> {
    let executing = children(state, run).filter(|child| child.status.is_executing());
    executing.flat_map(|child| executing_inside(state, child)).chain([run]).collect()
}

fn children<'a>(state: &'a State, run: &'a Run) -> impl Iterator<Item = &'a Run> {
    state.indexes.children(&run.id).filter_map(|child| state.runs.get(&child))
}
