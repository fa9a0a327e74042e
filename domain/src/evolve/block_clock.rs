//! Stops the `timeout` of a block while its jobs only wait for a worker, so that a busy pool turns no commit red.
//! The time limit of the run still ends a wait for a worker that never comes.

use alloc::vec::Vec;

use super::{flow::change_block, run::step_defs};
use crate::{
    Event, RuleChange, Run, RunId, RunStatus, SchedulingEvent, State, StepKind, StepStatus, TaskId,
    TaskStatus, model::run::CLOCK_STOPPED,
};

/// Follows every event.
pub(super) fn after(state: &mut State, event: &Event) {
    if state.workspaces.is_empty() {
        return;
    }
    let run = match event {
        Event::StepStarted { run, .. } | Event::StepEnded { run, .. } => Some(*run),
        Event::TaskAssigned { task, .. }
        | Event::TaskRequeued { task }
        | Event::AttemptFailed { task, .. } => task.step().map(|(run, _)| run),
        Event::Scheduling(SchedulingEvent::Job(event)) => event.run(),
        _ => None,
    };
    if let Some(run) = run.filter(|_| state.has(RuleChange::BlocksAwaitSlots)) {
        settle(state, run);
    }
}

fn settle(state: &mut State, id: RunId) {
    let (Some(run), now) = (state.runs.get(&id), state.meta.now) else { return };
    let moved = state.with_ancestors(run).filter_map(|inner| {
        let (outer, place) = inner.block_step()?;
        let deadline = state.runs.get(&outer)?.steps[usize::from(place)].block_progress()?.deadline?;
        match (deadline >= CLOCK_STOPPED, queued_count(state, inner).is_some_and(|count| count > 0)) {
            (false, true) if deadline > now => Some((outer, place, CLOCK_STOPPED + deadline.since(now))),
            (true, false) => Some((outer, place, now + deadline.since(CLOCK_STOPPED))),
            _ => None,
        }
    });
    for (outer, place, deadline) in Vec::from_iter(moved) {
        change_block(state, outer, place, |block| block.deadline = Some(deadline));
    }
}

/// The number of steps of jobs that wait for a worker. `None` if the run executes or awaits anything else.
fn queued_count(state: &State, run: &Run) -> Option<usize> {
    if run.status == RunStatus::Queued && run.group.is_some() {
        return None;
    }
    let mut count = 0;
    for ((place, step), definition) in (0..).zip(&run.steps).zip(step_defs(state, run)) {
        match (step.status, &definition.kind) {
            (StepStatus::Running, StepKind::Task { .. }) => {
                let task = state.tasks.get(&TaskId::Step(run.id, place))?;
                count += (task.status == TaskStatus::Queued && task.workspace().is_some()).then_some(1)?;
            }
            (StepStatus::Running, StepKind::Block(_)) => _ = step.block_progress()?.current?,
            (StepStatus::Running, StepKind::ForEach { .. } | StepKind::Parallel { .. }) => {}
            (StepStatus::Running | StepStatus::Waiting, _) => return None,
            _ => {}
        }
    }
    let mut children = state.indexes.children(&run.id).filter_map(|child| state.runs.get(&child));
    children.try_fold(count, |sum, child| Some(sum + queued_count(state, child)?))
}
