//! Applies events about tasks and attempts to the state.

use crate::{
    model::{
        ids::{ComponentId, TaskId, Text, Timestamp, Token},
        run::Failure,
        step::StepOutcome,
        task::{Assignment, CancelRequest, TaskStatus},
    },
    state::State,
};

pub(super) fn dependency_completed(state: &mut State, id: &TaskId, dependency: &TaskId) {
    let now = state.meta.now;
    state.change_task(id, |task| {
        task.waits_for.remove(dependency);
        if task.waits_for.is_empty() && task.run_at.is_none_or(|at| at <= now) {
            task.status = TaskStatus::Queued;
            task.ready_at = now;
            task.queued_at = now;
        }
    });
}

pub(super) fn requeued(state: &mut State, id: &TaskId) {
    let now = state.meta.now;
    state.change_task(id, |task| {
        task.status = TaskStatus::Queued;
        task.ready_at = now;
        task.queued_at = now;
        task.retry_at = None;
    });
}

pub(super) fn assigned(
    state: &mut State,
    id: &TaskId,
    component: &ComponentId,
    token: Token,
    deadline: Timestamp,
) {
    let now = state.meta.now;
    state.meta.token = token;
    state.change_task(id, |task| {
        task.status = TaskStatus::Running;
        // A parked task continues its attempt.
        task.attempts += u32::from(task.repeated_step().is_none() && task.time_left.take().is_none());
        task.due_min = None;
        task.interruptions.iter_mut().for_each(|all| all.latest = None);
        task.started_at = task.started_at.or(Some(now));
        task.assignment =
            Some(Assignment { component: component.clone(), token, assigned_at: now, deadline });
    });
}

pub(super) fn attempt_failed(
    state: &mut State,
    id: &TaskId,
    failure: &Failure,
    lost: bool,
    retry_at: Option<Timestamp>,
) {
    let now = state.meta.now;
    state.change_task(id, |task| {
        task.history = task.history_at(now, Some(failure.clone()), lost);
        // A task that any worker could have taken has been waiting for one since its absence began.
        let waited_since =
            task.absence.as_ref().filter(|_| task.is_reassignable()).map(|absence| absence.since);
        task.end_attempt();
        task.time_left = None;
        task.error = Some(failure.clone());
        if lost {
            task.lost += 1;
        } else {
            task.failures += 1;
        }
        // After a lost attempt, the task keeps its position in the queue. After a failed attempt, the task
        // re-enters the queue when the retry delay ends.
        task.status = TaskStatus::Queued;
        task.queued_at = waited_since.unwrap_or(now);
        if let Some(at) = retry_at.filter(|at| *at > now) {
            task.status = TaskStatus::Retrying;
            task.retry_at = Some(at);
        }
    });
}

pub(super) fn cancel_requested(state: &mut State, id: &TaskId, reason: &Text, deadline: Timestamp) {
    state.change_task(id, |task| {
        (task.cancel, task.due_min) = (Some(CancelRequest { reason: reason.clone(), deadline }), None)
    });
}

/// Ends a standalone task and removes it from memory. The task of a step is removed when its step ends.
pub(super) fn ended(state: &mut State, id: &TaskId, outcome: &StepOutcome) {
    let now = state.meta.now;
    super::journal::discard(state, *id);
    state.end_task(id, |task| {
        task.journal = None;
        task.history = task.history_at(now, outcome.of_attempt(), false);
        task.end_attempt();
        task.retry_at = None;
        task.cancel = None;
        task.ended_at = Some(now);
        task.waits_for.clear();
        match outcome {
            StepOutcome::Completed(output) => {
                task.status = TaskStatus::Completed;
                task.output = Some(output.clone());
                task.error = None;
            }
            StepOutcome::Failed(failure) => {
                task.status = TaskStatus::Failed;
                task.error = Some(failure.clone());
            }
            StepOutcome::TimedOut(failure) => {
                task.status = TaskStatus::TimedOut;
                task.error = Some(failure.clone());
            }
            StepOutcome::Cancelled(reason) | StepOutcome::Skipped { reason, .. } => {
                task.status = TaskStatus::Cancelled;
                task.error = Some(Failure::new("CANCELLED", reason.clone()));
            }
        }
    });
}
