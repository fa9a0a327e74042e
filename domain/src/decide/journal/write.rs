//! Decides one write of a worker. An entry that cannot be accepted is stored as a failure, so that the others are kept.

use alloc::{boxed::Box, collections::BTreeSet, format, vec, vec::Vec};

use super::{cancel_call, withdraw_question};
use crate::{
    Awaited, Calls, CreateRun, EntryKind, EntryName, EntryState, Event, Failure, JournalChange, JournalEntry,
    Json, NewEntry, OpenQuestion, Parent, QuestionChange, Questions, Rejection, Role, RunStatus, State,
    Stopping, Task, TaskId, TaskJournal, Text, Timestamp, Token, WriteJournal,
    decide::{Decided, begin::StepContext, child, lost_work, task},
};

pub(super) fn decide(state: &State, request: &WriteJournal) -> Decided {
    let (id, empty) = (task::current(state, request.task, request.token)?.id, TaskJournal::default());
    let journal = state.journal_of(id).unwrap_or(&empty);
    if request.after < journal.written {
        return Ok(Vec::new());
    }
    let restarts = request.entries.iter().any(|(name, entry)| is_restart(name, entry));
    if request.after > journal.length || request.entries.is_empty() || (restarts && request.entries.len() > 1)
    {
        let message =
            "a write needs entries, a `restart` must be alone, and `after` must be a number of the journal";
        return Err(Rejection::Invalid(message.into()));
    }
    let step = id.step().and_then(|(run, place)| Some(StepContext::new(state, state.runs.get(&run)?, place)));
    // A function that had no entry in a backup shows only now that the lost cluster may have had its effects.
    let has_effects = request.entries.iter().any(|(_, entry)| *entry == NewEntry::Known(EntryState::Started));
    if let Some(StepContext { run, .. }) = step.filter(|_| has_effects)
        && lost_work::of(state, run).is_some()
        && (run.may_pause() || run.status == RunStatus::Paused)
    {
        if state.tasks.get(&id).is_some_and(Task::is_stopping) {
            return Err(Rejection::StaleAttempt { task: id, token: request.token });
        }
        let paused = lost_work::pause_with_ancestors(state, [run].into_iter());
        return Ok([paused, vec![JournalChange::HeldBack.of(id)]].concat());
    }
    let is_dropped = |number: &u32| restarts || request.dropped.binary_search(number).is_ok();
    let dropped = Vec::from_iter(journal.open_waits().filter(|wait| is_dropped(&wait.number)));
    let mut writer = Writer::new(state, step, journal);
    let entries = Vec::from_iter(request.entries.iter().map(|(name, new)| writer.entry(name, new)));
    if !restarts {
        check_room(journal, &entries)?;
    }
    let mut events = Vec::new();
    let unread = dropped.iter().map(|wait| wait.number).chain(request.dropped.iter().copied());
    let unread = Vec::from_iter(BTreeSet::from_iter(unread));
    if let Some(step) = step.filter(|_| !unread.is_empty()) {
        events.push(JournalChange::Dropped(unread).of(id));
        for wait in dropped {
            events.extend(withdraw_question(step.run, step.place, wait));
            events.extend(cancel_call(state, wait, "its function no longer needs it"));
        }
    }
    events.push(JournalChange::Written(entries).of(id));
    events.append(&mut writer.started);
    Ok(events)
}

fn is_restart(name: &EntryName, entry: &NewEntry) -> bool {
    name.kind == EntryKind::Restart && matches!(entry, NewEntry::Known(EntryState::Completed(_)))
}

fn check_room(journal: &TaskJournal, entries: &[JournalEntry]) -> Result<(), Rejection> {
    let count = (journal.length - journal.discarded) as usize + entries.len();
    let bytes = journal.bytes + entries.iter().map(|entry| entry.bytes() as u64).sum::<u64>();
    if count <= TaskJournal::ENTRIES_MAX as usize && bytes <= TaskJournal::BYTES_MAX {
        return Ok(());
    }
    Err(Rejection::JournalFull { key: entries[0].name.key.clone() })
}

/// Counts what the earlier entries of the same write have added, because the state does not have them yet.
struct Writer<'a> {
    now: Timestamp,
    step: Option<StepContext<'a>>,
    stopping: Option<&'a Stopping>,
    /// Why the step ends with its run, if it has no time left to clean up.
    ending: Option<&'a Text>,
    wait_count: usize,
    calls: Option<Calls>,
    question_count: u32,
    open_question_count: usize,
    /// The events that start child runs and ask questions.
    started: Vec<Event>,
}

type Opened = Result<(Awaited, Option<Timestamp>), Failure>;

impl<'a> Writer<'a> {
    fn new(state: &'a State, step: Option<StepContext<'a>>, journal: &'a TaskJournal) -> Self {
        let progress = step.map(|step| step.progress());
        let asked = progress.and_then(|step| step.questions.as_ref()).map_or(0, |all| all.asked.len());
        let task = step
            .filter(|step| step.run.status == RunStatus::Cancelling)
            .and_then(|step| state.tasks.get(&TaskId::Step(step.run.id, step.place)));
        Writer {
            ending: task.and_then(|task| task.cancel.as_ref()).map(|cancel| &cancel.reason),
            now: state.meta.now,
            step,
            stopping: journal.stopping.as_deref(),
            wait_count: journal.waits.len(),
            calls: journal.calls,
            question_count: u32::try_from(asked).unwrap_or(u32::MAX),
            open_question_count: progress.map_or(0, |step| step.open_questions().count()),
            started: Vec::new(),
        }
    }

    fn entry(&mut self, name: &EntryName, new: &NewEntry) -> JournalEntry {
        let (state, until) = match new {
            NewEntry::Known(state) => (state.clone(), None),
            _ if let Some(stop) = self.stopping.filter(|stop| name.begun_after <= stop.length) => {
                (EntryState::Cancelled(stop.reason.clone()), None)
            }
            _ if let Some(reason) = self.ending => (EntryState::Cancelled(reason.clone()), None),
            wait => match self.open(&name.key, wait) {
                Ok((awaited, until)) => (EntryState::Waiting(awaited), until),
                Err(Failure { code, message }) => (
                    EntryState::Failed(Failure {
                        code,
                        message: format!("`{}`: {message}", name.key).into(),
                    }),
                    None,
                ),
            },
        };
        JournalEntry { name: name.clone(), state, at: self.now, until }
    }

    fn open(&mut self, key: &Text, wait: &NewEntry) -> Opened {
        let Some(step) = self.step else {
            return Err(Failure::new(
                "NO_RUN",
                "a task without a run cannot wait: start the function as a workflow",
            ));
        };
        if self.wait_count >= TaskJournal::WAITS_MAX {
            return Err(beyond_limit(TaskJournal::WAITS_MAX, "open waits: give `map` a lower limit"));
        }
        let opened = match wait {
            NewEntry::Sleep(duration) => (Awaited::Timer, Some(self.now + *duration)),
            NewEntry::Signal { name, timeout } => {
                (Awaited::Signal(name.clone()), timeout.map(|timeout| self.now + timeout))
            }
            NewEntry::Call { name, input } => (self.call(step, name, input)?, None),
            NewEntry::Ask { request, approvers, self_approval, timeout } => {
                let until = self.now + *timeout;
                let question = OpenQuestion {
                    request: request.clone(),
                    approvers: approvers.clone(),
                    self_approval: *self_approval,
                    // The question outlives the assignment, and does not stop its clock.
                    token: Token::default(),
                    since: self.now,
                    until,
                    budget: None,
                };
                (self.ask(step, key, question)?, Some(until))
            }
            NewEntry::Known(_) => unreachable!("a known state is no wait"),
        };
        self.wait_count += 1;
        Ok(opened)
    }

    fn call(&mut self, step: StepContext<'_>, name: &Text, input: &Json) -> Result<Awaited, Failure> {
        let (StepContext { state, run, place, .. }, declared) = (step, &step.step().options.calls);
        let Some((_, block)) = declared.iter().find(|(known, _)| known == name) else {
            let known = Vec::from_iter(declared.iter().map(|(known, _)| format!("`{known}`"))).join(", ");
            let known = if known.is_empty() { "nothing".into() } else { known };
            let message = format!(
                "the `calls` of the run's definition have {known}, but not `{name}`: add it, and start a new run"
            );
            return Err(Failure::new("CALL_UNKNOWN", message));
        };
        let calls = Calls::of_run(self.calls, run.id, self.now);
        if calls.end - calls.first >= TaskJournal::CALLS_MAX {
            return Err(beyond_limit(TaskJournal::CALLS_MAX as usize, "calls: continue in a new run"));
        }
        child::check_room(state, run, false)?;
        let (index, role) = (calls.end, Role::Call { step: place, index: calls.end });
        let (id, parent) =
            (calls.child(place, index), Parent { run: run.id, role, item: Some(input.clone()) });
        let blank = child::blank(state, run, role);
        self.started.extend(child::launch(CreateRun {
            id,
            block: *block,
            parent: Some(Box::new(parent)),
            ..blank
        }));
        self.calls = Some(Calls { end: index + 1, ..calls });
        Ok(Awaited::Call { index, run: id })
    }

    fn ask(&mut self, step: StepContext<'_>, key: &Text, question: OpenQuestion) -> Result<Awaited, Failure> {
        if self.question_count >= Questions::ASKED_MAX {
            return Err(beyond_limit(Questions::ASKED_MAX as usize, "questions: continue in a new run"));
        }
        if self.open_question_count >= Questions::OPEN_MAX as usize {
            return Err(beyond_limit(Questions::OPEN_MAX as usize, "open questions: ask fewer at once"));
        }
        self.question_count += 1;
        self.open_question_count += 1;
        let (number, question) = (self.question_count, Box::new(question));
        self.started
            .push(QuestionChange::Asked { number, key: key.clone(), question }.of(step.run.id, step.place));
        Ok(Awaited::Question(number))
    }
}

fn beyond_limit(limit: usize, what: &str) -> Failure {
    Failure::new("LIMIT_EXCEEDED", format!("a function may have {limit} {what}"))
}
