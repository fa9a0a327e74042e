//! Decisions about interrupted jobs, and about the attempts that rebuild them. See decision 090.

pub(crate) mod slots;

use alloc::{collections::BTreeSet, format, vec, vec::Vec};
use core::time::Duration;

use crate::{
    Event, Failure, JobEvent, Json, RuleChange, State, StepOutcome, Task, TaskId, WORKSPACE_LOST,
    decide::task,
    model::job::{DISK_FULL, MERGE_ACTIONS, MODEL_BUSY, OUTCOME_UNKNOWN, WORKER_UNFIT},
    shorten_printed,
};

/// How many attempts of a task may end without counting.
const WITHDRAWN_MAX: u32 = 20;
/// A step that meets a full disk this often probably fills the disk itself.
const FULL_DISKS_MAX: usize = 5;
/// The time in which a worker reports that it is unfit, so that another worker gets the next attempt.
const FAULT_PAUSE: Duration = Duration::from_secs(1);
/// The pause for a busy model doubles from the first of these to the second.
const MODEL_PAUSES: (Duration, Duration) = (Duration::from_secs(5), Duration::from_secs(300));
const MODEL_RETRY_AFTER_MAX: Duration = Duration::from_hours(1);
/// The error code of a merge that the host does not allow yet.
const MERGE_REFUSED: &str = "MERGE_REFUSED";
/// The pause of a merge is a fifth of the time that it has waited, within these bounds.
const MERGE_PAUSES: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(60));

/// Gives up the folder of the task's job. Returns `None` unless the job has a checkout.
pub(super) fn interrupt(state: &State, task: &Task, cause: &str) -> Option<Event> {
    let row = state.workspace_of(task).filter(|row| row.checkout_job().is_some() && !row.is_lost)?;
    let workspace = row.key.clone();
    Some(Event::from(match state.obstacle_to_rebuild(row) {
        None => JobEvent::Interrupted { workspace, cause: cause.into() },
        Some(obstacle) => JobEvent::Lost { workspace, cause: format!("{cause}, and {obstacle}").into() },
    }))
}

/// Ends an attempt that was stopped halfway, through no fault of its own.
pub(super) fn attempt_lost(state: &State, task: &Task, why: &Failure) -> Vec<Event> {
    let is_full = |failure: &Failure| &*failure.code == DISK_FULL;
    let (pause, fault) =
        if is_full(why) { (FAULT_PAUSE, "ran out of disk space") } else { (Duration::ZERO, "went away") };
    let cause = worker_fault(task, fault);
    let is_unknown = state.has(RuleChange::EffectsAreNotRepeated)
        && task.repeated_step().is_none()
        && state.has_effects(task)
        && !allows_repeat(state, task);
    // A rollback may need what the interrupted deployment has written.
    let keeps_folder = task.is_agent() || is_unknown;
    let mut events = Vec::from_iter(interrupt(state, task, &cause).filter(|_| !keeps_folder || is_full(why)));
    events.extend(if task.repeated_step().is_some() {
        withdraw(state, task, why, pause)
    } else if is_unknown {
        let message = format!(
            "outcome unknown: {cause} during the step, which has effects outside. Check its target, and then \
             use `orc runs retry`. `retry: {{ maxLost: 1 }}` allows an automatic repeat"
        );
        task::record_loss(state, task, &Failure::new(OUTCOME_UNKNOWN, message), None)
    } else {
        let failures = task.history.iter().filter_map(|attempt| attempt.failure.as_ref()).chain([why]);
        let is_hopeless = failures.filter(|failure| is_full(failure)).count() >= FULL_DISKS_MAX;
        task::record_loss(
            state,
            task,
            why,
            (task.lost < task.retry.lost_max && !is_hopeless).then_some(pause),
        )
    });
    events
}

/// Whether the step's file sets a `retry` that allows a further attempt.
pub(super) fn allows_repeat(state: &State, task: &Task) -> bool {
    state.definition_of(task, None).is_some_and(|step| step.options.allows_repeat)
}

/// Handles a reported failure that is no verdict on the task. Returns `None` for any other failure.
pub(super) fn excuse(state: &State, task: &Task, failure: &Failure) -> Option<Vec<Event>> {
    if task.overdue.is_some() || !state.has(RuleChange::WorkerFaultsAreNoVerdict) {
        return None;
    }
    match &*failure.code {
        DISK_FULL => Some(attempt_lost(state, task, failure)),
        WORKER_UNFIT => Some(leave_unfit(state, task, failure)),
        WORKSPACE_LOST => {
            let interrupted = interrupt(state, task, &worker_fault(task, "no longer had its folder"))?;
            Some([vec![interrupted], withdraw(state, task, failure, Duration::ZERO)].concat())
        }
        _ => repeated(state, task, Err(failure)),
    }
}

/// Lets a task wait for its model without a slot or an attempt. Returns `None` for an ordinary failure.
pub(super) fn await_model(state: &State, task: &Task, failed: &task::Failed<'_>) -> Option<Vec<Event>> {
    // With an open question, the next assignment would not add the attempt that is taken back here.
    let may_wait = &*failed.failure.code == MODEL_BUSY
        && state.has(RuleChange::BusyModelsAreAwaited)
        && !task.is_stopping()
        && task.time_left.is_none()
        && task.withdrawn_count < WITHDRAWN_MAX;
    may_wait.then(|| {
        let growing = MODEL_PAUSES.0.saturating_mul(1 << task.withdrawn_count).min(MODEL_PAUSES.1);
        let asked = failed.retry_after.unwrap_or_default().min(MODEL_RETRY_AFTER_MAX);
        withdraw(state, task, failed.failure, growing.max(asked))
    })
}

/// Lets a merge wait for statuses and reviews without a slot or an attempt. The worker asks for that with
/// `retry_after`. The task's `timeout` limits this wait, and [`WITHDRAWN_MAX`] does not.
pub(super) fn await_merge(state: &State, task: &Task, failed: &task::Failed<'_>) -> Option<Event> {
    let waited = state.meta.now.since(task.started_at?);
    let pause = failed.retry_after?.max(waited / 5).clamp(MERGE_PAUSES.0, MERGE_PAUSES.1);
    let may_wait = MERGE_ACTIONS.contains(&&*task.action)
        && &*failed.failure.code == MERGE_REFUSED
        && state.has(RuleChange::MergesWaitWithoutSlot)
        && !task.is_stopping()
        && task.time_left.is_none()
        && waited + pause < task.timeout.saturating_mul(task.failures + 1);
    may_wait.then(|| {
        let (reason, retry_at) = (failed.failure.message.clone(), state.meta.now + pause);
        JobEvent::AttemptWithdrawn { task: task.id, reason, retry_at }.into()
    })
}

pub(super) fn wake_merges(state: &State, tasks: &[TaskId]) -> Vec<Event> {
    let paused: BTreeSet<TaskId> =
        tasks.iter().copied().filter(|id| state.tasks.get(id).is_some_and(Task::awaits_host)).collect();
    paused.into_iter().map(|task| Event::TaskRequeued { task }).collect()
}

/// A folder that is neither empty nor can be rebuilt stays with its worker.
fn leave_unfit(state: &State, task: &Task, failure: &Failure) -> Vec<Event> {
    let mut events = withdraw(state, task, failure, FAULT_PAUSE * (task.withdrawn_count + 1));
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
    if let Some(cancelled) = cancelled(task) {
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

fn withdraw(state: &State, task: &Task, why: &Failure, pause: Duration) -> Vec<Event> {
    cancelled(task).unwrap_or_else(|| {
        if task.withdrawn_count >= WITHDRAWN_MAX {
            return task::record_loss(state, task, why, None);
        }
        let (reason, retry_at) = (why.message.clone(), state.meta.now + pause);
        vec![JobEvent::AttemptWithdrawn { task: task.id, reason, retry_at }.into()]
    })
}

fn cancelled(task: &Task) -> Option<Vec<Event>> {
    Some(vec![task::ended(task.id, StepOutcome::Cancelled(task.cancel.as_ref()?.reason.clone()))])
}

fn worker_fault(task: &Task, fault: &str) -> alloc::string::String {
    let worker = task.assignment.as_ref().map(|running| &running.component);
    match worker.or_else(|| task.workspace()?.worker.as_ref()) {
        Some(worker) => format!("its worker {worker} {fault}"),
        None => format!("its worker {fault}"),
    }
}
