//! Decisions about tasks and their attempts: create, complete, fail, lose, retry, time out, cancel.

use alloc::{borrow::Cow, boxed::Box, format, vec, vec::Vec};
use core::time::Duration;

use crate::{
    command::{
        rejection::{Limited, Rejection},
        request::{Dependency, NewTask},
    },
    decide::job::seal,
    decide::{
        Decided, absence, claim, health, job, journal, legacy, no_verdict, scheduling, step, vars, workspace,
    },
    event::Event,
    model::{
        attempt::{AttemptEnd, AttemptResult, FailureReport, Interruption, NoVerdict, Unfit},
        cache::CacheEvent,
        child::mix,
        definition::Retry,
        ids::{ComponentId, Json, TaskId, Text, Timestamp, Token},
        run::Failure,
        step::{StepCache, StepOutcome},
        task::{Overdue, Task, TaskStatus},
    },
    rules::Rules,
    state::State,
};

/// An attempt exceeded its time limit.
pub(super) const TASK_TIMEOUT: &str = "TASK_TIMEOUT";
/// A task exceeded its total time limit, which covers all attempts.
const TOTAL_TIMEOUT: &str = "TOTAL_TIMEOUT";
/// An attempt missed its heartbeat deadline.
const HEARTBEAT_TIMEOUT: &str = "HEARTBEAT_TIMEOUT";
/// An attempt was still running at the drain deadline of its component.
const DRAIN_TIMEOUT: &str = "DRAIN_TIMEOUT";
/// The codes of the failures that the cluster detects by itself. The worker does not know about such a
/// failure, so the cluster must ask it to stop the attempt.
pub(crate) const TIMEOUT_CODES: [&str; 4] = [TASK_TIMEOUT, TOTAL_TIMEOUT, HEARTBEAT_TIMEOUT, DRAIN_TIMEOUT];

pub(super) fn create(state: &State, tasks: &[NewTask]) -> Decided {
    if !state.config().switches.dependencies && tasks.iter().any(|task| !task.dependencies.is_empty()) {
        return Err(Rejection::SwitchedOff { setting: "tasks.enableDependencyResolution".into() });
    }
    let limit = state.config().tasks_live_max;
    if state.tasks.len() + tasks.len() > limit as usize {
        return Err(Rejection::LimitExceeded { what: Limited::Tasks, limit });
    }
    let mut events = Vec::new();
    for (place, new) in tasks.iter().enumerate() {
        let earlier = &tasks[..place];
        if state.tasks.contains(&new.id) || earlier.iter().any(|task| task.id == new.id) {
            return Err(Rejection::TaskExists { task: new.id });
        }
        let mut task = blank(state, new);
        if let Some(settings) = &new.scheduling {
            scheduling::check(state, settings)?;
            task.schedule(settings);
        }
        let mut failed = None;
        for dependency in &new.dependencies {
            match dependency_status(state, dependency, earlier)? {
                TaskStatus::Completed => {}
                status if status.is_terminal() => failed = Some((dependency.task, status)),
                _ => {
                    task.waits_for.insert(dependency.task);
                }
            }
        }
        if !task.waits_for.is_empty() || task.run_at.is_some_and(|at| at > state.meta.now) {
            task.status = TaskStatus::Blocked;
        }
        events.push(Event::TaskCreated(Box::new(task)));
        if let Some(dead) = new.requeued_from {
            let taken = earlier.iter().any(|task| task.requeued_from == Some(dead));
            if taken || !state.dead.contains(&dead) {
                return Err(Rejection::TaskNotDead { task: dead });
            }
            events.push(Event::DeadTaskRequeued { task: dead, requeued_as: new.id });
        }
        if let Some((dependency, status)) = failed {
            events.push(ended(new.id, dependency_failed(dependency, status.name())));
        }
    }
    Ok(events)
}

fn blank(state: &State, new: &NewTask) -> Task {
    let config = state.config();
    let retry = new.retry.clone().unwrap_or_else(|| config.task_retry.clone());
    Task {
        name: new.name.clone(),
        payload: new.payload.clone(),
        priority: new.priority,
        labels: new.labels.clone(),
        dependencies: new.dependencies.iter().map(|dependency| dependency.task).collect(),
        timeout: new.timeout.unwrap_or(config.task_timeout),
        queue_timeout: new.queue_timeout,
        run_at: new.run_at,
        total_timeout: new.total_timeout,
        heartbeat_timeout: new.heartbeat_timeout,
        requeued_from: new.requeued_from,
        ..Task::queued(new.id, new.action.clone(), retry, state.meta.now)
    }
}

/// Returns the status of a dependency. If the task is not live, uses the status that the gateway found in the
/// archive.
fn dependency_status(
    state: &State,
    dependency: &Dependency,
    earlier: &[NewTask],
) -> Result<TaskStatus, Rejection> {
    if let Some(task) = state.tasks.get(&dependency.task) {
        return Ok(task.status);
    }
    if earlier.iter().any(|task| task.id == dependency.task) {
        return Ok(TaskStatus::Queued);
    }
    dependency.ended.ok_or(Rejection::DependencyUnknown { task: dependency.task })
}

fn dependency_failed(dependency: TaskId, how: &str) -> StepOutcome {
    StepOutcome::Failed(Failure::new("DEPENDENCY_FAILED", format!("it depends on {dependency}, which {how}")))
}

pub(super) fn cancel(state: &State, id: TaskId, reason: &Text) -> Decided {
    if id.step().is_some() {
        return Err(Rejection::TaskOfRun { task: id });
    }
    let task = state.tasks.get(&id).ok_or(Rejection::TaskNotLive { task: id })?;
    if task.status.is_terminal() {
        return Err(Rejection::TaskTransition { task: id, status: task.status });
    }
    Ok(wind_down(state, id, reason))
}

/// Cancels a task, or asks its running attempt to stop.
pub(super) fn wind_down(state: &State, id: TaskId, reason: &Text) -> Vec<Event> {
    let Some(task) = state.tasks.get(&id).filter(|task| !task.is_seal()) else { return Vec::new() };
    if task.assignment.is_none() || task.absence.as_ref().is_some_and(|absence| !absence.is_exclusive) {
        return vec![ended(id, StepOutcome::Cancelled(reason.clone()))];
    }
    if task.cancel.is_some() {
        return Vec::new();
    }
    let deadline = grace_end(state, task);
    vec![Event::TaskCancelRequested { task: id, reason: reason.clone(), deadline }]
}

/// When the cluster stops waiting for an attempt that must stop. A second reason to stop adds no time.
fn grace_end(state: &State, task: &Task) -> Timestamp {
    task.stop_request().map_or_else(|| full_grace_end(state, task), |(_, deadline)| deadline)
}

fn full_grace_end(state: &State, task: &Task) -> Timestamp {
    state.meta.now + stop_grace(state, task)
}

/// How long an attempt may take to stop and to report.
pub(super) fn stop_grace(state: &State, task: &Task) -> Duration {
    // A function that has cleaned up has used the step's grace already.
    let is_unused = state.journal_of(task.id).is_none_or(|journal| journal.stopping.is_none());
    let of_step = task.id.step().filter(|_| is_unused).and_then(|(run, place)| {
        step::steps_of(state, state.runs.get(&run)?)[usize::from(place)].options.cancel_grace
    });
    of_step.unwrap_or_default() + state.config().cancel_grace
}

/// Starts the grace of the stopping steps on a component again. Without a leader, their worker could not report,
/// and may not even have received the request.
pub(super) fn renew_grace(state: &State, component: &ComponentId) -> Vec<Event> {
    let attempts = state.attempts_on(component).filter(|task| task.is_at_work());
    let mut events = Vec::new();
    for task in attempts.filter(|task| task.id.step().is_some() && task.is_stopping()) {
        let deadline = full_grace_end(state, task);
        if let Some(cancel) = &task.cancel {
            events.push(Event::TaskCancelRequested {
                task: task.id,
                reason: cancel.reason.clone(),
                deadline,
            });
        }
        if let Some(overdue) = &task.overdue {
            let deadline =
                deadline.max(absence::report_deadline(state, task, &overdue.failure).unwrap_or_default());
            let overdue = Box::new(Overdue { failure: overdue.failure.clone(), deadline });
            events.push(Event::AttemptStopping { task: task.id, overdue });
        }
    }
    events
}

pub(super) fn current(state: &State, id: TaskId, token: Token) -> Result<&Task, Rejection> {
    let task = state.tasks.get(&id).filter(|task| task.is_current(token));
    task.ok_or(Rejection::StaleAttempt { task: id, token })
}

pub(super) fn end_attempt(state: &State, end: &AttemptEnd) -> Decided {
    let mut task = Cow::Borrowed(current(state, end.task, end.token)?);
    let is_past = task.assignment.as_ref().is_some_and(|own| own.deadline <= state.meta.now);
    match (end.was_in_time, &end.result) {
        (Some(true), _) if task.overdue.is_some() => task.to_mut().overdue = None,
        // A worker that returns may answer a request to stop that `AttemptEvent::Extended` has since withdrawn.
        (
            Some(false),
            AttemptResult::Completed { .. } | AttemptResult::Failed(FailureReport { no_verdict: None, .. }),
        ) if is_past
            && !task.is_stopping()
            && (task.due_min.is_some() || matches!(end.result, AttemptResult::Completed { .. })) =>
        {
            let overdue = Overdue { failure: took_too_long(&task), deadline: state.meta.now };
            task.to_mut().overdue = Some(Box::new(overdue));
        }
        _ => {}
    }
    Ok(match &end.result {
        AttemptResult::Completed { output, vars } if vars.is_empty() => complete(state, &task, output),
        AttemptResult::Completed { output, vars } => vars::complete_task(state, &task, output, vars),
        AttemptResult::Failed(report) => fail(state, &task, report.clone()),
        AttemptResult::Parked { seen } => journal::park(state, &task, *seen),
        AttemptResult::Diverged(failure) => journal::diverge(state, &task, failure),
    })
}

pub(super) fn complete(state: &State, task: &Task, output: &Json) -> Vec<Event> {
    let id = task.id;
    if let Some(events) = seal::ended(task, None).or_else(|| seal::without_verdict(state, task)) {
        return events;
    }
    if let Some(overdue) = &task.overdue {
        return with_output(state, id, Some(output), timed_out(state, task, &overdue.failure));
    }
    if let Some(repeated) = job::repeated(state, task, Ok(output)) {
        return repeated;
    }
    // Accept a step's result even after a cancellation. The finished work may need to be undone, and
    // compensations are executed only for completed steps.
    let counts = id.step().is_some() && state.rules() >= Rules::V1;
    let cancel = task.cancel.as_ref().filter(|_| !counts);
    match (cancel, id.step().and_then(|(run, step)| Some((state.runs.get(&run)?, step)))) {
        (None, Some((run, step))) => {
            let mut events: Vec<Event> = health::recovered(task).into_iter().collect();
            events.extend(step::complete(state, run, step, output.clone()));
            if let Some(StepCache::Missed(key) | StepCache::Anew(Some(key))) =
                run.steps[usize::from(step)].cache.as_deref()
                && state.cache_scope(run.id).is_none()
                && !run.origin.is_guest()
                && !super::masks::are_in(state, run.id, output)
            {
                events.push(Event::Cache(CacheEvent::Kept { run: run.id, step, key: *key }));
            }
            events
        }
        (None, None) => {
            let done = ended(id, StepOutcome::Completed(output.clone()));
            health::recovered(task).into_iter().chain([done]).collect()
        }
        (Some(cancel), _) => vec![ended(id, StepOutcome::Cancelled(cancel.reason.clone()))],
    }
}

pub(super) fn fail(state: &State, task: &Task, mut report: FailureReport) -> Vec<Event> {
    report.no_verdict = report.no_verdict.or_else(|| legacy::no_verdict(state, task, &report));
    if let Some(events) = seal::ended(task, Some(&report.failure))
        .or_else(|| no_verdict::reported(state, task, &report))
        .or_else(|| seal::without_verdict(state, task))
    {
        return events;
    }
    let is_loss =
        task.workspace().is_some() && report.no_verdict == Some(NoVerdict::Unfit(Unfit::FolderLost));
    let retries = report.is_retryable && !is_loss && may_retry(state, task, &report.failure.code);
    let pause = report.retry_after.unwrap_or_else(|| pause(task));
    let mut events = Vec::from_iter(workspace::lose(state, task).filter(|_| is_loss));
    events.extend(match task.overdue.as_ref().filter(|_| !is_loss) {
        Some(overdue) => timed_out(state, task, &overdue.failure),
        None => attempt_failed(state, task, &report.failure, retries.then_some(pause)),
    });
    with_output(state, task.id, report.output.as_ref(), events)
}

/// Adds the output of an unsuccessful attempt to the events of its end. The output of an attempt that is
/// retried is kept too, because the step may be cancelled before another attempt reports one.
pub(super) fn with_output(
    state: &State,
    id: TaskId,
    output: Option<&Json>,
    mut events: Vec<Event>,
) -> Vec<Event> {
    let end = events.iter().position(|event| matches!(event, Event::StepEnded { .. }));
    let end = end.or((state.rules() >= Rules::V5).then_some(events.len()));
    if let (Some(end), Some(output), Some((run, step))) = (end, output, id.step())
        && state.rules() >= Rules::V1
        && state.tasks.get(&id).is_none_or(|task| task.repeated_step().is_none())
        && state.runs.get(&run).is_some_and(|run| output.as_str().len() <= step::output_room(run))
        && let Ok(masks) = super::masks::keep(state, run, step, output)
    {
        events.insert(end, Event::FailedAttemptOutput { run, step, output: output.clone() });
        if let Some(masks) = masks {
            events.insert(end, masks);
        }
    }
    events
}

/// Whether an attempt that failed with this code is retried.
fn may_retry(state: &State, task: &Task, code: &str) -> bool {
    let switches = &state.config().switches;
    let on = switches.recovery && (switches.step_retries || task.id.step().is_none());
    on && (!state.declares_effects(task) || job::allows_repeat(state, task))
        && task.retry.follows(code, task.failures + 1)
}

/// Records a failed attempt. `pause` is the delay before the next attempt. If it is `None`, the task ends.
fn attempt_failed(state: &State, task: &Task, failure: &Failure, pause: Option<Duration>) -> Vec<Event> {
    if let Some(cancelled) = cancelled(task) {
        return cancelled;
    }
    let token = task.assignment.as_ref().map(|assignment| assignment.token).unwrap_or_default();
    let retry_at = pause.map(|pause| state.meta.now + pause);
    let attempt =
        Event::AttemptFailed { task: task.id, token, failure: failure.clone(), lost: false, retry_at };
    if retry_at.is_some() {
        return vec![attempt];
    }
    let outcome = match &*failure.code {
        TASK_TIMEOUT | TOTAL_TIMEOUT => StepOutcome::TimedOut(failure.clone()),
        _ => StepOutcome::Failed(failure.clone()),
    };
    [vec![attempt], gave_up(state, task, outcome)].concat()
}

/// Ends a task whose attempt was asked to stop by a cancellation.
pub(super) fn cancelled(task: &Task) -> Option<Vec<Event>> {
    Some(vec![ended(task.id, StepOutcome::Cancelled(task.cancel.as_ref()?.reason.clone()))])
}

/// Ends a task that failed permanently and was not cancelled. A standalone task goes to the dead-letter list.
pub(super) fn gave_up(state: &State, task: &Task, outcome: StepOutcome) -> Vec<Event> {
    if let Some(events) =
        seal::ended(task, outcome.failure()).or_else(|| journal::cancelled(state, task, outcome.failure()))
    {
        return events;
    }
    let doubted = outcome.failure().and_then(|failure| seal::after_restart(state, task, failure));
    let outcome = doubted.map_or(outcome, StepOutcome::Failed);
    let mut events = vec![ended(task.id, outcome.clone())];
    if let StepOutcome::Failed(failure) | StepOutcome::TimedOut(failure) = &outcome {
        events.extend(health::task_failed(task, failure));
    }
    if task.id.step().is_none() && state.config().tasks_dead_max > 0 {
        events.push(Event::TaskDeadLettered { task: task.id, action: task.action.clone() });
    }
    events
}

/// Ends an attempt that missed its heartbeat deadline.
pub(super) fn expire_heartbeat(state: &State, id: TaskId, token: Token) -> Decided {
    let task = current(state, id, token)?;
    let stale = Rejection::StaleAttempt { task: id, token };
    let limit = task.heartbeat_timeout.ok_or(stale)?.as_millis();
    let message = format!("the attempt gave no sign of life for {limit} ms");
    Ok(time_out(state, task, Failure::new(HEARTBEAT_TIMEOUT, message)))
}

/// Handles an attempt that has exceeded a time limit. The attempt of a step first gets its grace period, and so does an
/// attempt whose worker may have a result that was in time.
fn time_out(state: &State, task: &Task, failure: Failure) -> Vec<Event> {
    let for_report = absence::report_deadline(state, task, &failure);
    if state.rules() < Rules::V5 || task.is_seal() || (task.id.step().is_none() && for_report.is_none()) {
        return timed_out(state, task, &failure);
    }
    if task.overdue.is_some() {
        return Vec::new();
    }
    let deadline = grace_end(state, task).max(for_report.unwrap_or_default());
    let overdue = Box::new(Overdue { failure, deadline });
    vec![Event::AttemptStopping { task: task.id, overdue }]
}

/// Ends an attempt with one of the [`TIMEOUT_CODES`].
pub(super) fn timed_out(state: &State, task: &Task, failure: &Failure) -> Vec<Event> {
    if let Some(events) = seal::ended(task, Some(failure)) {
        return events;
    }
    let is_out_of_time =
        task.overdue.is_some() && task.total_deadline().is_some_and(|at| at <= state.meta.now);
    match &*failure.code {
        code if code == TOTAL_TIMEOUT || is_out_of_time => attempt_failed(state, task, failure, None),
        DRAIN_TIMEOUT => {
            no_verdict::broken_off(state, task, failure, Interruption::WorkerLeft, &claim::aside(state, task))
        }
        code => job::repeated(state, task, Err(failure)).unwrap_or_else(|| {
            attempt_failed(state, task, failure, may_retry(state, task, code).then(|| pause(task)))
        }),
    }
}

/// Like [`attempt_failed`], but the attempt does not count towards the task's limit.
pub(super) fn record_loss(state: &State, task: &Task, why: &Failure, pause: Option<Duration>) -> Vec<Event> {
    let mut events = attempt_failed(state, task, why, pause);
    if let Some(Event::AttemptFailed { lost, .. }) = events.first_mut() {
        *lost = true;
    }
    events
}

/// Ends the attempts of a component whose drain deadline has expired.
pub(super) fn drain_timed_out(state: &State, component: &ComponentId) -> Vec<Event> {
    let stop = |task: &Task| {
        let message = format!("the component was drained and its time was up{}", claim::aside(state, task));
        time_out(state, task, Failure::new(DRAIN_TIMEOUT, message))
    };
    state.own_attempts(component).flat_map(stop).collect()
}

/// Handles an expired deadline of a task.
pub(super) fn due(state: &State, id: TaskId) -> Vec<Event> {
    let task = state.tasks.get(&id).expect("a task in the index is live");
    if let Some(events) = absence::due(state, task) {
        return events;
    }
    if let Some(overdue) = &task.overdue {
        return timed_out(state, task, &overdue.failure);
    }
    if task.total_deadline().is_some_and(|at| at <= state.meta.now) {
        return total_timeout(state, task);
    }
    match task.status {
        TaskStatus::Retrying | TaskStatus::Blocked => vec![Event::TaskRequeued { task: id }],
        TaskStatus::Queued => {
            let waited = state.meta.now.since(task.queued_at);
            let message = format!("no component took it within {} ms", waited.as_millis());
            gave_up(state, task, StepOutcome::TimedOut(Failure::new("QUEUE_TIMEOUT", message)))
        }
        TaskStatus::Running => match &task.cancel {
            Some(cancel) if cancel.deadline <= state.meta.now => {
                vec![ended(id, StepOutcome::Cancelled(cancel.reason.clone()))]
            }
            Some(_) | None => time_out(state, task, took_too_long(task)),
        },
        TaskStatus::Completed | TaskStatus::Failed | TaskStatus::Cancelled | TaskStatus::TimedOut => {
            unreachable!("a {} task has no deadline", task.status.name())
        }
    }
}

fn took_too_long(task: &Task) -> Failure {
    Failure::new(TASK_TIMEOUT, format!("the attempt took longer than {} ms", task.timeout.as_millis()))
}

/// Ends a task whose total timeout has expired, regardless of its status.
fn total_timeout(state: &State, task: &Task) -> Vec<Event> {
    let total = task.total_timeout.unwrap_or_default().as_millis();
    let failure = Failure::new(TOTAL_TIMEOUT, format!("it did not end within {total} ms of its creation"));
    match task.assignment {
        Some(_) => time_out(state, task, failure),
        None => gave_up(state, task, StepOutcome::TimedOut(failure)),
    }
}

/// Unblocks or fails the tasks that depend on an ended task.
pub(super) fn after(state: &State, id: TaskId, completed: bool) -> Vec<Event> {
    let dependants = state.indexes.dependants(&id).into_iter();
    let follow = |task| match completed {
        true => Event::DependencyCompleted { task, dependency: id },
        false => ended(task, dependency_failed(id, "did not complete")),
    };
    dependants.map(follow).collect()
}

/// Returns the event that ends a task. If the task belongs to a step, that event is `StepEnded`.
pub(super) fn ended(id: TaskId, outcome: StepOutcome) -> Event {
    match id.step() {
        Some((run, step)) => Event::StepEnded { run, step, outcome },
        None => Event::TaskEnded { task: id, outcome },
    }
}

/// Computes the delay before the next attempt. With jitter, the result lies between zero and the full delay.
/// It is derived from a hash of the task id and the attempt number.
fn pause(task: &Task) -> Duration {
    let id = match task.id {
        TaskId::Single(id) => id.as_u128(),
        TaskId::Step(run, step) => run.0.as_u128() ^ u128::from(step),
    };
    retry_pause(&task.retry, task.failures, id, task.attempts)
}

/// `failures` excludes the failure that causes this pause. `id` and `attempts` seed the jitter.
pub(super) fn retry_pause(retry: &Retry, failures: u32, id: u128, attempts: u32) -> Duration {
    let Retry { delay, backoff_percent, delay_max, jitter, .. } = retry;
    let mut pause = *delay;
    for _ in 0..failures.min(64) {
        pause = (pause.saturating_mul(*backoff_percent) / 100).min(*delay_max);
    }
    let pause = pause.min(*delay_max);
    if !jitter {
        return pause;
    }
    let millis = u64::try_from(pause.as_millis()).unwrap_or(u64::MAX);
    Duration::from_millis(deterministic_random(id, attempts) % millis.saturating_add(1))
}

/// A pseudo-random number that is the same on every node.
pub(crate) fn deterministic_random(id: u128, attempt: u32) -> u64 {
    mix((id as u64) ^ ((id >> 64) as u64) ^ u64::from(attempt).wrapping_mul(0x9E37_79B9_7F4A_7C15))
}
