//! Decisions about interrupted jobs, and about the attempts that rebuild a job with a record.

pub(crate) mod restart;
pub(crate) mod seal;
pub(crate) mod slots;

use alloc::{collections::BTreeSet, format, vec, vec::Vec};

use crate::{Event, Failure, JobEvent, Json, State, Task, TaskId, decide::task, shorten_printed};

/// Gives up the folder of the task's job. Returns `None` unless the job has a checkout.
pub(super) fn interrupt(state: &State, task: &Task, cause: &str) -> Option<Event> {
    let row = state.workspace_of(task).filter(|row| row.checkout_job().is_some() && !row.is_lost)?;
    let workspace = row.key.clone();
    // A job with seals decides once its other attempts have ended.
    Some(Event::from(match state.obstacle_to_rebuild(row).filter(|_| row.seals().is_none()) {
        None => JobEvent::Interrupted { workspace, cause: cause.into() },
        Some(obstacle) => JobEvent::Lost { workspace, cause: format!("{cause}, and {obstacle}").into() },
    }))
}

/// Whether the step's file sets a `retry` that allows a further attempt.
pub(super) fn allows_repeat(state: &State, task: &Task) -> bool {
    state.definition_of(task, None).is_some_and(|step| step.options.allows_repeat)
}

pub(super) fn wake_merges(state: &State, tasks: &[TaskId]) -> Vec<Event> {
    let paused: BTreeSet<TaskId> =
        tasks.iter().copied().filter(|id| state.tasks.get(id).is_some_and(Task::awaits_wake)).collect();
    paused.into_iter().map(|task| Event::TaskRequeued { task }).collect()
}

/// Adds to the `events` that take an attempt back those that let another worker have its job. A folder that is neither
/// empty nor can be rebuilt stays with its worker.
pub(super) fn leave_unfit_worker(state: &State, task: &Task, mut events: Vec<Event>) -> Vec<Event> {
    let Some(row) = state.workspace_of(task) else { return events };
    if state.can_rebuild(row) {
        events.splice(..0, interrupt(state, task, &worker_fault(task, "was unfit")));
    } else if !row.has_files
        && row.checkpoint.is_none()
        && state.tasks_in(&row.key).map(|task| task.attempts).sum::<u32>() == 1
    {
        events.push(Event::Scheduling(crate::SchedulingEvent::WorkspaceMoved(row.key.clone())));
    }
    events
}

/// Ends an attempt that has repeated an earlier step. Returns `None` for an attempt of the task's own work.
pub(super) fn repeated(state: &State, task: &Task, result: Result<&Json, &Failure>) -> Option<Vec<Event>> {
    let (step, job) = (task.repeated_step()?, state.job_of(task)?);
    if let Some(cancelled) = task::cancelled(task) {
        return Some(cancelled);
    }
    let ended = |retry_at| {
        JobEvent::StepRepeated { task: task.id, output: result.ok().map(shortened), retry_at }.into()
    };
    let Some(failure) = result.err().filter(|failure| step.output.is_some() || !failure.is_of_program())
    else {
        return Some(vec![ended(None)]);
    };
    let retry = &state.definition_of(task, Some(step))?.retry;
    if retry.follows(&failure.code, job.failure_count + 1) {
        let pause = task::retry_pause(retry, job.failure_count, step.run.0.as_u128(), job.failure_count);
        return Some(vec![ended(Some(state.meta.now + pause))]);
    }
    let cause = format!("its step `{}` failed when it was repeated: {}", step.path, failure.message);
    Some(vec![
        JobEvent::Lost { workspace: task.workspace()?.key.clone(), cause: cause.into() }.into(),
        ended(None),
    ])
}

/// The record needs little of what a script has printed.
pub(crate) fn shortened(output: &Json) -> Json {
    let mut output = output.clone();
    shorten_printed(&mut [&mut output], 1_024);
    output
}

pub(super) fn worker_fault(task: &Task, fault: &str) -> alloc::string::String {
    let worker = task.assignment.as_ref().map(|running| &running.component);
    match worker.or_else(|| task.workspace()?.worker.as_ref()) {
        Some(worker) => format!("its worker {worker} {fault}"),
        None => format!("its worker {fault}"),
    }
}
