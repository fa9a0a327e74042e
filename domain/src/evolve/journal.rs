//! Applies events about journals: stores entries, keeps the open waits, and parks and wakes tasks.

use alloc::{boxed::Box, vec::Vec};

use crate::{
    Awaited, Calls, CreateRun, EntryKind, EntryState, Interruption, JournalChange, JournalEntry,
    JournalEvent, JournalSpan, JournalUsers, NoVerdict, OpenWait, Run, RunId, RunStatus, State, Step, StepIx,
    StepStatus, Task, TaskId, TaskJournal, TaskStatus, Wait,
};

pub(super) fn changed(state: &mut State, event: &JournalEvent) {
    let (id, change) = match event {
        JournalEvent::Changed { task, change } => (*task, change),
        JournalEvent::Released(spans) => {
            return spans.iter().for_each(|(run, span)| release(state, *run, span));
        }
    };
    match change {
        JournalChange::Written(entries) => written(state, id, entries),
        JournalChange::WaitEnded { number, end } => {
            let has_signal =
                matches!(end, Some((name, EntryState::Completed(_))) if name.kind == EntryKind::Signal);
            change_journal(state, id, |journal| {
                journal.waits.retain(|wait| wait.number != *number);
                journal.ended_without_signal.extend((!has_signal).then_some(*number));
            });
            if let Some((name, end)) = end {
                let entry =
                    JournalEntry { name: name.clone(), state: end.clone(), at: state.meta.now, until: None };
                append(state, id, &[entry]);
                wake(state, id);
            }
        }
        JournalChange::Dropped(numbers) => {
            let has_signal = |number: &u32| {
                state.journal_of(id).is_none_or(|journal| {
                    journal.waits.binary_search_by_key(number, |wait| wait.number).is_err()
                        && !journal.ended_without_signal.contains(number)
                })
            };
            let with_signal = Vec::from_iter(numbers.iter().copied().filter(has_signal));
            change_journal(state, id, |journal| {
                drop_waits(journal, |wait| numbers.binary_search(&wait.number).is_ok())
            });
            super::mailbox::give_back_of_waits(state, id, &with_signal);
        }
        JournalChange::Parked { seen } => {
            change_journal(state, id, |journal| (journal.is_parked, journal.divergence) = (true, None));
            state.change_task(&id, park);
            if state.journal_of(id).is_some_and(|journal| *seen < journal.length) {
                wake(state, id);
            }
        }
        JournalChange::Diverged(failure) => {
            change_journal(state, id, |journal| journal.divergence = Some(failure.clone()));
            requeue(state, id);
        }
        JournalChange::HeldBack => requeue(state, id),
        JournalChange::Stopping(stopping) => {
            change_journal(state, id, |journal| journal.stopping = Some(Box::new(stopping.clone())));
            // A cancel ends the pause of a run without releasing its tasks.
            let run = id.step().and_then(|(run, _)| state.runs.get(&run));
            let is_paused = run.is_some_and(|run| run.status == RunStatus::Paused);
            state.change_task(&id, |task| task.held &= is_paused);
        }
    }
}

/// Progress renews the attempt's time, and forgives the workers that it has lost.
fn written(state: &mut State, id: TaskId, entries: &[JournalEntry]) {
    let now = state.meta.now;
    if let [JournalEntry { name, state: EntryState::Completed(_), .. }] = entries
        && name.kind == EntryKind::Restart
    {
        discard(state, id);
    }
    append(state, id, entries);
    change_journal(state, id, |journal| {
        (journal.written, journal.divergence) = (journal.length, None);
        journal.ended_without_signal.clear();
    });
    state.change_task(&id, |task| {
        (task.lost, task.interruptions) = (0, None);
        match (&mut task.time_left, &mut task.assignment) {
            (Some(left), _) => *left = task.timeout,
            (None, Some(assignment)) if task.overdue.is_none() => assignment.deadline = now + task.timeout,
            (None, _) => {}
        }
    });
    renew_default_timeout(state, id);
    forbid_restart_of_job(state, id);
    if let Some((run, _)) =
        id.step().filter(|_| entries.iter().any(|entry| entry.state == EntryState::Started))
    {
        forbid_retry_of_blocks(state, run);
    }
}

/// Each attempt of a block begins with empty journals, so it would repeat the effects.
fn forbid_retry_of_blocks(state: &mut State, id: RunId) {
    let around = state.runs.get(&id).into_iter().flat_map(|run| state.with_ancestors(run));
    // Each attempt has a cleanup of its own.
    let around = around.take_while(|run| !run.is_handler() && !run.undoes());
    let is_marked = |(run, place): &(RunId, StepIx)| {
        state.runs.get(run).is_none_or(|run| run.steps[usize::from(*place)].has_recorded_effects)
    };
    for (run, place) in Vec::from_iter(around.filter_map(Run::block_step).filter(|block| !is_marked(block))) {
        state.change_step(run, place, |step| step.has_recorded_effects = true);
    }
}

/// A job that starts again would not make the files of recorded steps again.
fn forbid_restart_of_job(state: &mut State, id: TaskId) {
    let row = state.tasks.get(&id).and_then(|task| state.workspaces.get(&task.workspace()?.key));
    if let Some(row) = row.filter(|row| row.seals().is_some_and(|seals| !seals.is_fixed)) {
        state.change_seals(&row.key.clone(), |seals| seals.is_fixed = true);
    }
}

/// The default time limit of a run would end a function that works for a long time, or for ever.
fn renew_default_timeout(state: &mut State, id: TaskId) {
    let run = id.step().and_then(|(run, _)| state.runs.get(&run));
    let around = run.into_iter().flat_map(|run| state.with_ancestors(run));
    let renewed = around.filter(|run| run.origin.git.is_none()).filter_map(|run| {
        let definition =
            state.definitions.get(&run.definition).filter(|found| found.has_default_timeout())?;
        // Only after half the time, so that most entries move no timer.
        let is_due = run.running_deadline()? < state.meta.now + definition.timeout / 2;
        is_due.then(|| (run.id, state.meta.now + definition.timeout))
    });
    for (run, deadline) in Vec::from_iter(renewed) {
        state.change_run(run, |run| run.deadline = Some(deadline));
    }
}

fn append(state: &mut State, id: TaskId, entries: &[JournalEntry]) {
    let (now, first) = (state.meta.now, state.journal_of(id).map_or(0, |journal| journal.length) + 1);
    for (number, entry) in (first..).zip(entries) {
        state.journal_entries.insert_archived((id, number), entry.clone());
    }
    change_journal(state, id, |journal| {
        for (number, entry) in (first..).zip(entries) {
            journal.length = number;
            journal.bytes += entry.bytes() as u64;
            journal.has_effects |= entry.state == EntryState::Started;
            let EntryState::Waiting(awaited) = &entry.state else { continue };
            if let (Awaited::Call { index, .. }, Some((run, _))) = (awaited, id.step()) {
                journal.calls = Some(Calls { end: index + 1, ..Calls::of_run(journal.calls, run, now) });
            }
            let (name, awaited) = (entry.name.clone(), awaited.clone());
            journal.waits.push(OpenWait { number, name, awaited, until: entry.until, is_dropped: false });
        }
        match journal.spans.last_mut().filter(|span| span.task == id) {
            Some(span) => span.last = journal.length,
            None => journal.spans.push(JournalSpan { task: id, first, last: journal.length }),
        }
    });
}

/// Deletes the task's own entries. Those of earlier runs stay with their users.
pub(super) fn discard(state: &mut State, id: TaskId) {
    let Some(journal) = state.journal_of(id) else { return };
    if let Some(own) = journal.spans.last().copied().filter(|span| span.task == id) {
        forget(state, &own);
    }
    change_journal(state, id, |journal| {
        journal.spans.retain(|span| span.task != id);
        (journal.discarded, journal.bytes) = (journal.length, 0);
    });
}

fn forget(state: &mut State, span: &JournalSpan) {
    (span.first..=span.last).for_each(|number| state.journal_entries.forget_archived((span.task, number)));
}

fn drop_waits(journal: &mut TaskJournal, is_chosen: impl Fn(&OpenWait) -> bool) {
    journal.waits.retain_mut(|wait| {
        wait.is_dropped |= is_chosen(wait);
        !wait.is_dropped || matches!(wait.awaited, Awaited::Call { .. })
    });
}

/// A parked attempt continues with its whole time limit.
fn park(task: &mut Task) {
    task.end_attempt();
    task.interruptions.get_or_insert_default().latest =
        Some(Interruption::Reported(NoVerdict::Wait(Wait::Journal)));
    (task.time_left, task.status) = (Some(task.timeout), TaskStatus::Blocked);
}

/// Ends the assignment, but not the attempt. After a pause, each worker may try again.
fn requeue(state: &mut State, id: TaskId) {
    state.change_task(&id, |task| {
        park(task);
        if task.held {
            task.interruptions.iter_mut().for_each(|all| all.refusers.clear());
        }
    });
    super::task::requeued(state, &id);
}

fn wake(state: &mut State, id: TaskId) {
    let Some((run, place)) = id.step() else { return };
    state.change_step(run, place, |step| {
        step.questions.iter_mut().for_each(|questions| questions.is_parked = false);
        if let Some(journal) = step.journal.as_mut().filter(|journal| journal.is_parked) {
            (journal.is_parked, journal.seen_min) = (false, journal.length);
        }
    });
    if state.tasks.get(&id).is_some_and(Task::is_parked) {
        super::task::requeued(state, &id);
    }
}

fn change_journal(state: &mut State, id: TaskId, change: impl FnOnce(&mut TaskJournal)) {
    match id.step() {
        Some((run, place)) => state.change_step(run, place, |step| {
            change(step.journal.get_or_insert_default());
            if step.status == StepStatus::Running {
                step.wakes_at = step.next_wake_of_task();
            }
        }),
        None => state.change_task(&id, |task| change(task.journal.get_or_insert_default())),
    }
}

/// Gives the senders of signals time after an outage. Timers keep their times.
pub(super) fn postpone_signals(state: &mut State, run: RunId, place: StepIx, until: crate::Timestamp) {
    if state.journal_of(TaskId::Step(run, place)).is_some() {
        change_journal(state, TaskId::Step(run, place), |journal| {
            for wait in journal.waits.iter_mut().filter(|wait| matches!(wait.awaited, Awaited::Signal(_))) {
                wait.until = wait.until.map(|own| own.max(until));
            }
        });
    }
}

/// Ends the waits of a step whose task has ended. Its calls end with their children.
pub(super) fn task_ended(step: &mut Step) {
    if let Some(journal) = &mut step.journal {
        journal.waits.retain(|wait| matches!(wait.awaited, Awaited::Call { .. }));
        (journal.is_parked, journal.divergence) = (false, None);
    }
}

/// Keeps the entries that a new run takes over, even if the earlier run is deleted.
pub(super) fn run_created(state: &mut State, create: &CreateRun) {
    let journals = || create.carried.iter().flat_map(|(_, step)| step.journals());
    if journals().any(|journal| journal.has_effects) {
        forbid_retry_of_blocks(state, create.id);
    }
    for span in journals().flat_map(|journal| &journal.spans) {
        let first_user = || JournalUsers(span.task.step().map(|(run, _)| run).into_iter().collect());
        let mut users = state.journal_users.get(&span.task).cloned().unwrap_or_else(first_user);
        users.0.insert(create.id);
        state.journal_users.insert(span.task, users);
    }
}

pub(super) fn release(state: &mut State, run: RunId, span: &JournalSpan) {
    let has_users = state.journal_users.update(&span.task, |users| {
        users.0.remove(&run);
        !users.0.is_empty()
    });
    if has_users != Some(true) {
        state.journal_users.remove(&span.task);
        forget(state, span);
    }
}
