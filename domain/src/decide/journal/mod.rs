//! Decisions about the journal of a task, which make its handler a durable function. This is law 15. See decision 123.
//!
//! # Entries
//!
//! A journal is a numbered list. A worker writes results and the beginnings of waits (`write.rs`), and the rules write the
//! ends of waits. The rules never read an entry again, and never interpret its key: replay is the work of the libraries.
//!
//! # The life of a wait
//!
//! 1. A `Waiting` entry **opens** it. A call also starts a child run, and a question becomes an approval.
//! 2. Its timer, signal, child or answer **ends** it with a further entry, which returns a parked task to its queue.
//! 3. A lost race or a restart **drops** it without an entry, and so does the end of the step. A call stays listed until its
//!    child has stopped, and the run does not end before that.
//!
//! # Invariants
//!
//! - A write counts only with the current token, and only if its worker has read all entries that workers have written.
//!   A repeated or delayed write therefore changes nothing.
//! - A parked task has read its whole journal, and has an open wait.
//! - A task that parks with an older `seen` returns to its queue at once. It must then read further to park again.
//!
//! A worker may repeat any request, lose any answer, and die between a step and its entry.
//!
//! # Example
//!
//! A worker writes entry 1, a wait for `paid`, and reports that it parks after entry 1. The signal arrives first, and becomes
//! entry 2. The report finds the journal longer than `seen`, so the task returns to its queue. The next worker reads both entries.

mod write;

use alloc::{boxed::Box, format, vec, vec::Vec};

use crate::{
    Awaited, EntryState, Event, Failure, FailureReport, Item, JournalChange, JournalCommand, JournalEvent,
    Json, OpenWait, QuestionChange, QuestionStatus, Rejection, Run, RunId, RunStatus, State, Step, StepIx,
    StepOutcome, StepStatus, Stopping, Task, TaskId, TaskJournal, Text,
    decide::{Decided, begin::StepContext, child, lost_work, no_verdict, run, task},
};

pub(super) fn decide(state: &State, command: &JournalCommand) -> Decided {
    match command {
        JournalCommand::Write(request) => write::decide(state, request),
        JournalCommand::Release(spans) => match spans.iter().find_map(|(run, _)| state.runs.get(run)) {
            Some(run) => Err(Rejection::RunNotEnded { run: run.id, status: run.status }),
            None => Ok(vec![Event::Journal(Box::new(JournalEvent::Released(spans.clone())))]),
        },
    }
}

/// Frees the slot of a task until its journal has an entry behind `seen`.
pub(super) fn park(state: &State, task: &Task, seen: u32) -> Vec<Event> {
    let will_wake = state.journal_of(task.id).is_some_and(|journal| {
        (journal.seen_min..=journal.length).contains(&seen)
            && (seen < journal.length || journal.open_waits().next().is_some())
    });
    if will_wake && !task.is_stopping() && task.id.step().is_some() {
        return vec![JournalChange::Parked { seen }.of(task.id)];
    }
    let message = format!(
        "the worker has parked the task after entry {seen}, but no wait of its journal would wake it"
    );
    task::fail(state, task, FailureReport::permanent(Failure::new("FLOW_MISUSED", message)))
}

/// Pauses the run of a task whose journal fits the code of no worker. A task that cannot pause fails.
pub(super) fn diverge(state: &State, task: &Task, failure: &Failure) -> Vec<Event> {
    let diverged = JournalChange::Diverged(failure.clone().cut(Failure::HISTORY_BYTES_MAX)).of(task.id);
    if let Some(events) = no_verdict::pass_on(state, task, diverged.clone()) {
        return events;
    }
    let run = task.id.step().and_then(|(run, _)| state.runs.get(&run)).filter(|run| {
        !task.is_stopping()
            && (run.may_pause() || run.status == RunStatus::Paused)
            && state.journal_of(task.id).is_some_and(|journal| journal.stopping.is_none())
    });
    let Some(run) = run else { return task::fail(state, task, FailureReport::permanent(failure.clone())) };
    let mut events = lost_work::pause_with_ancestors(state, [run].into_iter());
    events.push(diverged);
    events
}

/// Fails a retried `foreach` that cannot tell which of its new items has already had effects.
pub(super) fn check_items(step: &Step, items: &[Item]) -> Result<(), Failure> {
    let lost = step.continued.iter().find(|(index, was)| {
        was.given.key.is_none()
            && items.get(*index as usize) != Some(&was.given)
            && was.journals().iter().any(|journal| journal.has_effects || journal.calls.is_some())
    });
    let Some((index, _)) = lost else { return Ok(()) };
    let message = format!(
        "the function of item {index} has begun work with effects, but the list has changed since: restore the list and \
         retry, or begin again with `orc runs rerun`. With a `key`, items are found in a changed list"
    );
    Err(Failure::new("JOURNAL_LOST", message))
}

/// Cancels a running step that has a task. With `cancelGrace`, a function first gets that time to clean up.
pub(super) fn cancel(context: StepContext<'_>, reason: &Text) -> Vec<Event> {
    let StepContext { state, run, place, .. } = context;
    let id = TaskId::Step(run.id, place);
    let Some(journal) = state.journal_of(id) else { return task::wind_down(state, id, reason) };
    if journal.stopping.is_some() {
        return Vec::new();
    }
    let mut events = child::cancel_all(state, run.id, place, reason);
    let Some(grace) = context.step().options.cancel_grace.filter(|grace| !grace.is_zero()) else {
        return [task::wind_down(state, id, reason), events].concat();
    };
    let until = Some(state.meta.now + grace);
    events.push(
        JournalChange::Stopping(Stopping { reason: reason.clone(), length: journal.length, until }).of(id),
    );
    for wait in journal.waits.iter().filter(|wait| !matches!(wait.awaited, Awaited::Call { .. })) {
        events.extend(withdraw_question(run, place, wait));
        events.push(ended(id, wait, EntryState::Cancelled(reason.clone())));
    }
    events
}

/// The outcome of a function that fails while it cleans up.
pub(super) fn cancelled(state: &State, task: &Task, failure: Option<&Failure>) -> Option<Vec<Event>> {
    let reason = &state.journal_of(task.id)?.stopping.as_ref()?.reason;
    // A function that has cleaned up ends by throwing the cancellation again.
    let reason = match failure.filter(|failure| &*failure.code != "CANCELLED") {
        Some(failure) => {
            let Failure { code, message } = failure.clone().cut(Failure::HISTORY_BYTES_MAX);
            format!("{reason}; its cleanup failed with {code}: {message}").into()
        }
        None => reason.clone(),
    };
    Some(vec![task::ended(task.id, StepOutcome::Cancelled(reason))])
}

/// Ends the timers and the waits for signals whose time has come, and a cleanup that takes too long.
pub(super) fn due(state: &State, run: &Run, place: StepIx) -> Vec<Event> {
    let (id, now) = (TaskId::Step(run.id, place), state.meta.now);
    let Some(journal) = state.journal_of(id) else { return Vec::new() };
    if let Some(stopping) =
        journal.stopping.as_ref().filter(|stop| stop.until.is_some_and(|until| until <= now))
    {
        let over = JournalChange::Stopping(Stopping { until: None, ..Stopping::clone(stopping) });
        let reason = format!("{}; its cleanup did not end within `cancelGrace`", stopping.reason).into();
        return [vec![over.of(id)], task::wind_down(state, id, &reason)].concat();
    }
    let mut late =
        Vec::from_iter(journal.waits.iter().filter(|wait| wait.until.is_some_and(|until| until <= now)));
    // The order of the entries decides a race.
    late.sort_by_key(|wait| wait.until);
    let end = |wait: &OpenWait| match wait.awaited {
        Awaited::Timer => Some(ended(id, wait, EntryState::Completed(Json::null()))),
        Awaited::Signal(_) => Some(ended(id, wait, EntryState::TimedOut)),
        Awaited::Call { .. } | Awaited::Question(_) => None,
    };
    late.into_iter().filter_map(end).collect()
}

/// Gives a signal to the oldest wait for it. Returns `None` if the step is no function.
pub(super) fn take_signal(run: &Run, place: StepIx, name: &Text, data: &Json) -> Option<Event> {
    let wait = run.steps[usize::from(place)].journal.as_ref()?.wait_for(&Awaited::Signal(name.clone()))?;
    Some(ended(TaskId::Step(run.id, place), wait, EntryState::Completed(data.clone())))
}

/// Follows the answer to a question, or its expiry.
pub(super) fn after_question(state: &State, id: RunId, place: StepIx, number: u32) -> Option<Event> {
    let step = &state.runs.get(&id)?.steps[usize::from(place)];
    let wait = step.journal.as_ref()?.wait_for(&Awaited::Question(number))?;
    let answer = match &step.questions.as_ref()?.asked.get(number as usize - 1)?.status {
        QuestionStatus::Answered(answer) => answer.clone(),
        QuestionStatus::Expired => Json::from(QuestionStatus::EXPIRED_ANSWER),
        QuestionStatus::Open(_) | QuestionStatus::Withdrawn => return None,
    };
    Some(ended(TaskId::Step(id, place), wait, EntryState::Completed(answer)))
}

/// Follows the end of a child run. Its result is recorded even after the step's end, so that a retry does not repeat it.
pub(super) fn after_call(
    run: &Run,
    place: StepIx,
    index: u32,
    outcome: &StepOutcome,
    is_gated: bool,
) -> Option<Event> {
    let (id, step) = (TaskId::Step(run.id, place), &run.steps[usize::from(place)]);
    let journal = step.journal.as_ref()?;
    let is_own = |wait: &&OpenWait| matches!(wait.awaited, Awaited::Call { index: own, .. } if own == index);
    let wait = journal.waits.iter().find(is_own)?;
    if wait.is_dropped {
        return Some(JournalChange::WaitEnded { number: wait.number, end: None }.of(id));
    }
    let is_stopping =
        journal.stopping.is_some() || run.is_winding_down() || step.status != StepStatus::Running;
    let state = match outcome {
        StepOutcome::Completed(_) if is_gated => {
            let message =
                format!("`{}`: a condition or a newer deployment has ended the call early", wait.name.key);
            EntryState::Failed(Failure::new("CALL_SKIPPED", message))
        }
        StepOutcome::Completed(output) => EntryState::Completed(output.clone()),
        StepOutcome::Failed(failure) | StepOutcome::TimedOut(failure) => EntryState::Failed(failure.clone()),
        StepOutcome::Cancelled(reason) if is_stopping => EntryState::Cancelled(reason.clone()),
        StepOutcome::Cancelled(reason) | StepOutcome::Skipped { reason, .. } => {
            EntryState::Failed(Failure::new("CHILD_CANCELLED", reason.clone()))
        }
    };
    Some(ended(id, wait, state))
}

/// Cancels the calls that a function has left behind.
pub(super) fn after_task(state: &State, id: TaskId) -> Vec<Event> {
    let waits = id.step().and_then(|_| state.journal_of(id)).into_iter().flat_map(|journal| &journal.waits);
    waits.flat_map(|wait| cancel_call(state, wait, "its function has ended")).collect()
}

fn cancel_call(state: &State, wait: &OpenWait, reason: &str) -> Vec<Event> {
    let Awaited::Call { run: child, .. } = wait.awaited else { return Vec::new() };
    run::cancel(state, child, &reason.into()).unwrap_or_default()
}

fn withdraw_question(run: &Run, place: StepIx, wait: &OpenWait) -> Option<Event> {
    let Awaited::Question(number) = wait.awaited else { return None };
    Some(QuestionChange::Withdrawn { number }.of(run.id, place))
}

fn ended(task: TaskId, wait: &OpenWait, state: EntryState) -> Event {
    JournalChange::WaitEnded { number: wait.number, end: Some((wait.name.clone(), state)) }.of(task)
}

impl TaskJournal {
    pub(crate) fn awaits_signal(&self, is_named: &dyn Fn(&Text) -> bool) -> bool {
        self.waits.iter().any(|wait| matches!(&wait.awaited, Awaited::Signal(wanted) if is_named(wanted)))
    }
}
