//! Decisions about attempts that end without a verdict on their task: the task waits, or its worker was unfit or went
//! away. Such an attempt does not count towards `retry.limit`. Each cause has its own count and limit.

use alloc::{format, vec, vec::Vec};
use core::time::Duration;

use crate::{
    AttemptEvent, Event, Failure, FailureReport, Interruption, JobEvent, NoVerdict, RuleChange, State, Task,
    Unfit, Wait,
    decide::{
        assign,
        job::{self, interrupt, worker_fault},
        legacy, question, task,
    },
    state::indexes::scheduling::ReadyQueue,
};

/// An attempt with effects outside its workspace was interrupted.
const OUTCOME_UNKNOWN: &str = "OUTCOME_UNKNOWN";
/// How many attempts may be taken back for one cause.
const WITHDRAWN_MAX: u32 = 20;
/// How many workers may refuse a task. A rolling deployment begins with one new worker among the old ones.
const REFUSALS_MAX: u32 = 200;
/// A step that is broken off this often probably causes that itself, for example by filling the disk.
const UNFIT_HALFWAY_MAX: u32 = 5;
/// The time in which a worker reports that it is unfit, so that another worker gets the next attempt.
const UNFIT_PAUSE: Duration = Duration::from_secs(1);
/// The pause of a wait for a time doubles from the first of these to the second.
const TIME_PAUSES: (Duration, Duration) = (Duration::from_secs(5), Duration::from_secs(300));
const RETRY_AFTER_MAX: Duration = Duration::from_hours(1);
/// The pause of a wait for a wake is a fifth of the time that the task has waited, within these bounds.
const WAKE_PAUSES: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(60));

pub(super) const UNFIT_HALFWAY: Interruption = Interruption::Reported(NoVerdict::Unfit(Unfit::Halfway));
pub(crate) const UNFIT_CODE: Interruption = Interruption::Reported(NoVerdict::Unfit(Unfit::Code));

/// Returns `None` if the report is an ordinary failure, or if its cause does not apply to the task.
pub(super) fn reported(state: &State, task: &Task, report: &FailureReport) -> Option<Vec<Event>> {
    let is_excusable = task.overdue.is_none() && state.has(RuleChange::WorkerFaultsAreNoVerdict);
    let wait = match report.no_verdict {
        Some(NoVerdict::Unfit(when)) => {
            return unfit(state, task, report, when).filter(|_| is_excusable);
        }
        Some(NoVerdict::Wait(wait)) => Some(wait),
        None => None,
    };
    if is_excusable && let Some(repeated) = job::repeated(state, task, Err(&report.failure)) {
        return Some(repeated);
    }
    let with_output = |events| task::with_output(state, task.id, report.output.as_ref(), events);
    match wait? {
        Wait::Answer => question::park(state, task).map(|parked| with_output(vec![parked])),
        Wait::Time => wait_for_time(state, task, report).map(with_output),
        // The output is not kept. It would deny the merge of a later attempt that is lost.
        Wait::Wake => wait_for_wake(state, task, report),
        Wait::Journal => None,
    }
}

fn unfit(state: &State, task: &Task, report: &FailureReport, when: Unfit) -> Option<Vec<Event>> {
    let (failure, cause) = (&report.failure, Interruption::Reported(NoVerdict::Unfit(when)));
    match when {
        Unfit::Halfway => Some(broken_off(state, task, failure, cause, "")),
        Unfit::BeforeStart => {
            let pause = UNFIT_PAUSE * (withdrawn_count(state, task, cause) + 1);
            let withdrawn = withdraw(state, task, failure, cause, pause);
            Some(counted(state, task, cause, job::leave_unfit_worker(state, task, withdrawn)))
        }
        Unfit::Code => pass_on(state, task, withdrawal(state, task, failure, Duration::ZERO)),
        Unfit::FolderLost => {
            let interrupted = interrupt(state, task, &worker_fault(task, "no longer had its folder"))?;
            let withdrawn = withdraw(state, task, failure, cause, Duration::ZERO);
            let has_seal = task.job.as_ref().is_some_and(|job| job.has_seals);
            let lost = task.workspace().filter(|used| has_seal && used.has_checkpoint).map(|used| {
                JobEvent::SealLost {
                    workspace: used.key.clone(),
                    cause: failure.message.clone(),
                    is_final: !report.is_retryable,
                }
                .into()
            });
            Some(counted(
                state,
                task,
                cause,
                lost.into_iter().chain([interrupted]).chain(withdrawn).collect(),
            ))
        }
    }
}

/// Ends the assignment with `ending`, and leaves the task to the other workers, as in a rolling deployment. Returns
/// `None` if each of them has refused it too.
pub(super) fn pass_on(state: &State, task: &Task, ending: Event) -> Option<Vec<Event>> {
    let own = &task.assignment.as_ref()?.component;
    let has_other = assign::untried_workers(state, &ReadyQueue::of(task)).any(|worker| worker.id != *own);
    (has_other && may_wait(task) && task.interruption_count(UNFIT_CODE) < REFUSALS_MAX)
        .then(|| counted(state, task, UNFIT_CODE, vec![ending]))
}

/// With an open question, the next assignment would not add the attempt that a wait takes back.
fn may_wait(task: &Task) -> bool {
    !task.is_stopping() && task.time_left.is_none()
}

fn wait_for_time(state: &State, task: &Task, report: &FailureReport) -> Option<Vec<Event>> {
    let cause = Interruption::Reported(NoVerdict::Wait(Wait::Time));
    let count = withdrawn_count(state, task, cause);
    (state.has(RuleChange::BusyModelsAreAwaited) && may_wait(task) && count < WITHDRAWN_MAX).then(|| {
        let growing = TIME_PAUSES.0.saturating_mul(1 << count).min(TIME_PAUSES.1);
        let asked = report.retry_after.unwrap_or_default().min(RETRY_AFTER_MAX);
        counted(state, task, cause, withdraw(state, task, &report.failure, cause, growing.max(asked)))
    })
}

fn wait_for_wake(state: &State, task: &Task, report: &FailureReport) -> Option<Vec<Event>> {
    let waited = state.meta.now.since(task.started_at?);
    let pause = report.retry_after.unwrap_or_default().max(waited / 5).clamp(WAKE_PAUSES.0, WAKE_PAUSES.1);
    let has_time = waited + pause < task.timeout.saturating_mul(task.failures + 1);
    (state.has(RuleChange::MergesWaitWithoutSlot) && may_wait(task) && has_time).then(|| {
        let cause = Interruption::Reported(NoVerdict::Wait(Wait::Wake));
        counted(state, task, cause, vec![withdrawal(state, task, &report.failure, pause)])
    })
}

/// Ends an attempt that was stopped halfway, through no fault of its own. `aside` follows the words about its worker.
pub(super) fn broken_off(
    state: &State,
    task: &Task,
    why: &Failure,
    cause: Interruption,
    aside: &str,
) -> Vec<Event> {
    if let Some(events) = job::seal::ended(task, Some(why)) {
        return events;
    }
    let is_unfit = cause == UNFIT_HALFWAY;
    let (pause, fault) =
        if is_unfit { (UNFIT_PAUSE, "ran out of disk space") } else { (Duration::ZERO, "went away") };
    let fault = worker_fault(task, fault) + aside;
    let is_unknown = state.has(RuleChange::EffectsAreNotRepeated)
        && task.repeated_step().is_none()
        && state.has_effects(task)
        && !job::allows_repeat(state, task);
    // A rollback may need what the interrupted deployment has written.
    let keeps_folder = state.is_agent(task) || is_unknown;
    let mut events = Vec::from_iter(interrupt(state, task, &fault).filter(|_| !keeps_folder || is_unfit));
    events.extend(if task.repeated_step().is_some() {
        withdraw(state, task, why, cause, pause)
    } else if is_unknown {
        let message = format!(
            "outcome unknown: {fault} during the step, which has effects outside. Check its target, and then \
             use `orc runs retry`. `retry: {{ maxLost: 1 }}` allows an automatic repeat"
        );
        task::record_loss(state, task, &Failure::new(OUTCOME_UNKNOWN, message), None)
    } else {
        let unfit_count = legacy::full_disks(state, task, why)
            .unwrap_or_else(|| task.interruption_count(UNFIT_HALFWAY) + u32::from(is_unfit));
        let goes_on = task.lost < task.retry.lost_max && unfit_count < UNFIT_HALFWAY_MAX;
        task::record_loss(state, task, why, goes_on.then_some(pause))
    });
    counted(state, task, cause, events)
}

/// Takes an attempt back, unless the task has reached the limit of this cause.
fn withdraw(state: &State, task: &Task, why: &Failure, cause: Interruption, pause: Duration) -> Vec<Event> {
    task::cancelled(task).unwrap_or_else(|| match withdrawn_count(state, task, cause) < WITHDRAWN_MAX {
        true => vec![withdrawal(state, task, why, pause)],
        false => task::record_loss(state, task, why, None),
    })
}

fn withdrawal(state: &State, task: &Task, why: &Failure, pause: Duration) -> Event {
    let (reason, retry_at) = (why.message.clone(), state.meta.now + pause);
    JobEvent::AttemptWithdrawn { task: task.id, reason, retry_at }.into()
}

fn withdrawn_count(state: &State, task: &Task, cause: Interruption) -> u32 {
    match state.has(RuleChange::NoVerdictIsTyped) {
        true => task.interruption_count(cause),
        false => task.withdrawn_count,
    }
}

fn counted(state: &State, task: &Task, cause: Interruption, mut events: Vec<Event>) -> Vec<Event> {
    if state.has(RuleChange::NoVerdictIsTyped) {
        events.insert(0, AttemptEvent::Interrupted { task: task.id, cause }.into());
    }
    events
}
