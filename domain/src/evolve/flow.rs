//! Applies the events of control flow to the state: blocks, stops, manual steps and variables.

use alloc::{boxed::Box, vec::Vec};

use crate::{
    decide::{stop, truncate},
    evolve::run::{set_run_status, step_def, step_held, work_ended},
    model::{
        child::{Parent, Role},
        control::{FlowEvent, Manual, Stopped},
        flow::StopAs,
        ids::{Json, RunId, StepIx},
        round::{BlockProgress, Round},
        run::{Failure, Group, Run, RunStatus},
        step::{StepStatus, Work},
    },
    rules::Rules,
    state::State,
};

pub(super) fn changed(state: &mut State, id: RunId, event: &FlowEvent) {
    match event {
        FlowEvent::BlockStarted { step, inputs, group } => {
            block_started(state, id, *step, inputs.clone(), group.clone())
        }
        FlowEvent::RoundScheduled { step, next, at } => {
            state.change_step(id, *step, |step| step.has_recorded_effects = false);
            change_block(state, id, *step, |block| {
                (block.current, block.next_at, block.is_done) = (None, Some(*at), false);
                block.round = next.clone();
            });
        }
        FlowEvent::RoundDue { step } => change_block(state, id, *step, |block| block.next_at = None),
        FlowEvent::LoopEnded { step } => change_block(state, id, *step, |block| block.is_done = true),
        FlowEvent::Woken => super::idle::woken(state, id),
        FlowEvent::Joined { .. } => {} // `StepEnded` follows
        FlowEvent::StepEnding { step, outcome } => work_ended(state, id, *step, Some(outcome)),
        FlowEvent::Stopped(how) => stopped(state, id, how),
        FlowEvent::Offered { step } => offered(state, id, *step),
        FlowEvent::Played { step } => {
            state.change_step(id, *step, |step| step.manual = Some(Manual::Played));
        }
        FlowEvent::VarsSet(vars) => {
            state.change_run(id, |run| run.flow_mut().vars.extend(vars.iter().cloned()))
        }
        FlowEvent::MasksAdded { masks } => state.change_run(id, |run| run.masks.extend_from_slice(masks)),
    }
}

fn block_started(state: &mut State, owner: RunId, place: StepIx, inputs: Option<Json>, group: Option<Group>) {
    let since = state.meta.now;
    state.change_step(owner, place, |step| {
        step.work = Some(Box::new(Work::Block(Box::new(BlockProgress {
            owner,
            since,
            started: 0,
            current: None,
            round: Round::default(),
            next_at: None,
            deadline: step.wakes_at,
            is_done: false,
            inputs,
            group,
            to_undo: Vec::new(),
        }))));
    });
}

/// Changes the progress of a block, and keeps the step's timer and attempts consistent with it.
pub(super) fn change_block(
    state: &mut State,
    id: RunId,
    place: StepIx,
    change: impl FnOnce(&mut BlockProgress),
) {
    state.change_step(id, place, |step| {
        let Some(block) = step.block_progress_mut() else { return };
        change(block);
        let wakes_at = block.next_at.into_iter().chain(block.running_deadline()).min();
        let attempts = block.round.failures + u32::from(block.current.is_some());
        if step.status == StepStatus::Running && step.stopping.is_none() {
            (step.wakes_at, step.attempts) = (wakes_at, attempts);
        }
    });
}

/// Copies the results that the parent still needs out of an ended child run, before that run is archived.
pub(super) fn round_ended(state: &mut State, id: RunId, parent: RunId, place: StepIx) {
    let Some(run) = state.runs.get(&id).filter(|run| !run.undoes()) else { return };
    if run.status != RunStatus::Completed {
        if state.rules() < Rules::V5 {
            let output = run.wrapped_output(state).or_else(|| run.partial_output(state));
            state.change_step(parent, place, |step| step.output = output);
        }
    } else if (0..).zip(&run.steps).any(|(inner, step)| step_def(state, run, inner).compensations(step) > 0) {
        let steps = run.steps.clone();
        change_block(state, parent, place, |block| block.to_undo = steps);
    }
}

/// Keeps the output of a block's or call's child run, in case the step does not complete. That can follow a
/// completed run too, if the step has timed out or is a loop.
pub(super) fn child_ended(state: &mut State, id: RunId, parent: RunId, place: StepIx) {
    let (Some(run), Some(outer)) = (state.runs.get(&id), state.runs.get(&parent)) else { return };
    let step = &outer.steps[usize::from(place)];
    let repeats = step_def(state, outer, place).as_block().is_some_and(|block| block.repeat.is_some());
    let completes = run.status == RunStatus::Completed && step.stopping.is_none() && !repeats;
    if completes || step.status != StepStatus::Running {
        return;
    }
    let output = run.left_output(state);
    // A failed round must not show the output of the successful round before it.
    let is_first_failure =
        run.status == RunStatus::Failed && run.round().is_some_and(|round| round.failures == 0);
    if output.is_some() || is_first_failure {
        state.change_step(parent, place, |step| step.output = output);
    }
}

/// A `foreach` with a `join` counts an item that ends at a false condition as failed.
pub(super) fn has_join(state: &State, id: RunId, place: StepIx) -> bool {
    state.runs.get(&id).is_some_and(|run| step_def(state, run, place).options.join.is_some())
}

/// Keeps the output of an item that did not complete.
pub(super) fn item_failed(state: &mut State, id: RunId, parent: RunId, place: StepIx, index: u32) {
    let left = if state.rules() >= Rules::V5 { Run::left_output } else { Run::partial_output };
    let Some(output) = state.runs.get(&id).and_then(|run| left(run, state)) else { return };
    let marks_omitted = state.rules() >= Rules::V5;
    state.change_run(parent, |run| {
        let has_room = run.has_room_for_partial_item(place);
        if has_room || marks_omitted {
            let output = if has_room { output } else { truncate::within(&output, run.item_share(place)) };
            run.flow_mut().partial_items.entry(place).or_default().insert(index, output);
        }
    });
}

/// Marks a run as stopped. A paused or suspended run becomes active again, so that it can end without delay.
fn stopped(state: &mut State, id: RunId, how: &Stopped) {
    state.change_run(id, |run| {
        run.flow_mut().stopped = Some(how.clone());
        let status =
            if how.ends_as == StopAs::Cancelled { RunStatus::Cancelling } else { RunStatus::Running };
        if run.status != status {
            set_run_status(run, status);
        }
        match how.ends_as {
            StopAs::Completed => {}
            StopAs::Failed => _ = run.error.get_or_insert_with(|| stop::failure(how.reason.clone())),
            StopAs::Cancelled => run.cancelling = Some(how.reason.clone()),
        }
    });
    if how.ends_as == StopAs::Completed {
        end_loop(state, id);
    }
}

/// Fails the runs around a block whose `finally` has failed, if a `stop` would complete them. A stopped run
/// ignores the outcomes of its steps.
pub(super) fn finally_failed(state: &mut State, id: RunId, failure: &Failure) {
    let parent = state.runs.get(&id).and_then(|run| run.parent.as_deref());
    let Some(&Parent { run: outer, role: Role::Item { step, .. } | Role::Round { step, .. }, .. }) = parent
    else {
        return;
    };
    let Some(run) = state.runs.get(&outer).filter(|run| !step_def(state, run, step).continue_on_error) else {
        return;
    };
    if run.stopped().is_some_and(|stopped| stopped.ends_as == StopAs::Completed) {
        state.change_run(outer, |run| _ = run.error.get_or_insert_with(|| failure.clone()));
    }
    finally_failed(state, outer, failure);
}

/// Makes this run the last round of its block. A template's loop may belong to a wrapper around the block.
fn end_loop(state: &mut State, id: RunId) {
    let Some((parent, place)) = state.runs.get(&id).and_then(Run::block_step) else { return };
    change_block(state, parent, place, |block| block.is_done = true);
    let around = state.runs.get(&parent).filter(|run| run.steps.len() == 1).and_then(Run::block_step);
    if around.is_some_and(|(outer, place)| is_wrapper(state, outer, place)) {
        end_loop(state, parent);
    }
}

fn is_wrapper(state: &State, id: RunId, place: StepIx) -> bool {
    let block = state.runs.get(&id).and_then(|run| step_def(state, run, place).as_block());
    block.is_some_and(|block| block.is_wrapper)
}

fn offered(state: &mut State, id: RunId, place: StepIx) {
    if state.runs.get(&id).is_some_and(|run| run.steps[usize::from(place)].is_executing()) {
        step_held(state, id, place); // its `if` was evaluated
    }
    state.change_run(id, |run| {
        run.flow_mut().has_offered = true;
        run.steps[usize::from(place)].manual = Some(Manual::Offered);
    });
}
