//! A journal in memory with the cluster's rules, the waits and signals of its run, and a virtual clock.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use crate::TaskError;
use crate::functions::replay::WRITE_BYTES_MAX;
use crate::wire::journal::{
    EntryKind, EntryState, JournalEntry, JournalPage, KEY_BYTES_MAX, NewEntry, SyncJournal, VALUE_BYTES_MAX,
    WRITTEN_MAX,
};
use crate::wire::questions::{Question, QuestionAnswer};
use crate::wire::{Millis, Raw, Timestamp, codes, raw};

const ENTRIES_MAX: usize = 100_000;
const BYTES_MAX: usize = 64 << 20;
const PAGE_ENTRIES_MAX: usize = 1_000;
const OPEN_MAX: usize = 2_000;
const OPEN_QUESTIONS_MAX: usize = 32;
const QUESTIONS_MAX: usize = 500;
const QUESTION_BYTES_MAX: usize = 64 << 10;
const QUESTION_TIMEOUT: Millis = Millis(86_400_000);
const QUESTION_TIMEOUT_MAX: u64 = 30 * QUESTION_TIMEOUT.0;
const CALLS_MAX: usize = 100_000;

/// Computes the output of a call from its input.
pub(super) type Stub = Box<dyn FnMut(&Raw) -> Result<Raw, TaskError> + Send>;

#[derive(Default)]
pub(in crate::functions) struct Memory {
    pub(in crate::functions) now: Timestamp,
    /// Every entry that was ever written, so that an entry's number is its index plus 1.
    pub(in crate::functions) entries: Vec<JournalEntry>,
    pub(super) spent_micro_usd: u64,
    pub(super) stopping: Option<String>,
    /// The declared calls, with their stubs and how long those take.
    pub(super) calls: HashMap<String, Option<(Duration, Stub)>>,
    /// A declared call that the function has made, and that has no stub.
    pub(super) missing_stub: Option<String>,
    /// The open waits, by the number of their `waiting` entry.
    open: BTreeMap<u32, Wait>,
    /// The signals that no wait has taken, by order of arrival.
    mailbox: BTreeMap<u32, Signal>,
    /// The signal that each wait has taken, with its place in the mailbox.
    taken: HashMap<u32, (u32, Signal)>,
    signal_count: u32,
    call_count: usize,
    question_count: usize,
    /// The number of the last entry that a worker has written.
    last_written: u32,
    usage: Usage,
}

/// What the journal has used since its last `restart`.
#[derive(Default)]
struct Usage {
    /// The index of the first entry that has not been deleted.
    first: usize,
    bytes: usize,
}

#[derive(Clone)]
struct Signal {
    name: String,
    data: Raw,
}

enum Wait {
    Sleep,
    Signal(String),
    Call(Result<Raw, TaskError>),
    Ask(Box<Question>),
}

impl Memory {
    pub(in crate::functions) fn length(&self) -> u32 {
        u32::try_from(self.entries.len()).expect("a test has fewer entries")
    }

    /// The entries that have not been deleted.
    pub(super) fn journal(&self) -> &[JournalEntry] {
        &self.entries[self.usage.first..]
    }

    /// The journal as it was when it had this length.
    pub(super) fn journal_at(&self, length: u32) -> JournalPage {
        let entries = &self.entries[..length as usize];
        let is_restart = |entry: &JournalEntry| is_restart(&entry.kind, &entry.state);
        let mut page = JournalPage::default();
        (page.entries, page.length) =
            (entries[entries.iter().rposition(is_restart).unwrap_or(0)..].to_vec(), length);
        page
    }

    pub(in crate::functions) fn sync(&mut self, request: &SyncJournal) -> Result<JournalPage, TaskError> {
        if !request.entries.is_empty() && request.after >= self.last_written {
            self.write(request)?;
        }
        let unread = self.entries.iter().skip(self.usage.first.max(request.after as usize));
        let mut page = JournalPage::default();
        page.entries = unread.take(PAGE_ENTRIES_MAX).cloned().collect();
        (page.length, page.stopping) = (self.length(), self.stopping.clone());
        Ok(page)
    }

    fn write(&mut self, request: &SyncJournal) -> Result<(), TaskError> {
        let (entries, bytes) = (&request.entries, raw(request).expect("a write is JSON").get().len());
        let restarts = entries.iter().any(|entry| is_restart(&entry.kind, &entry.state));
        if entries.len() > if restarts { 1 } else { WRITTEN_MAX }
            || bytes > WRITE_BYTES_MAX
            || entries.iter().any(|entry| entry.key.len() > KEY_BYTES_MAX)
        {
            return Err(TaskError::permanent(codes::BAD_REQUEST, "the write exceeds a limit"));
        }
        let stored: usize = entries.iter().map(|entry| size(&entry.key, entry.value.as_ref())).sum();
        if restarts {
            self.usage = Usage { first: self.entries.len(), bytes: 0 };
            self.open.clear();
            self.taken.clear();
        } else if self.journal().len() + entries.len() > ENTRIES_MAX || self.usage.bytes + stored > BYTES_MAX
        {
            let message = format!("the journal is full at {}: call `restart` earlier", entries[0].key);
            return Err(TaskError::permanent(codes::JOURNAL_FULL, message));
        }
        for number in &request.drop {
            self.open.remove(number);
            self.mailbox.extend(self.taken.remove(number));
        }
        entries.iter().for_each(|entry| self.store(entry));
        self.last_written = self.length();
        self.deliver_signals();
        self.advance_to(self.now);
        Ok(())
    }

    fn store(&mut self, new: &NewEntry) {
        let mut entry =
            JournalEntry::new(self.length() + 1, &new.key, new.kind.clone(), new.state.clone(), self.now);
        (entry.digest, entry.begun_after, entry.error) =
            (new.digest.clone(), new.begun_after, new.error.clone());
        let accepted = if new.value.as_ref().is_some_and(|value| value.get().len() > VALUE_BYTES_MAX) {
            Err(TaskError::permanent(
                codes::PAYLOAD_TOO_LARGE,
                format!("the value of {} is too large", new.key),
            ))
        } else if new.state == EntryState::Waiting {
            self.begin_wait(new).map(|(wait, length)| {
                entry.until = length.map(|length| Timestamp(self.now.0.saturating_add(length.0)));
                self.open.insert(entry.number, wait);
            })
        } else {
            entry.value.clone_from(&new.value);
            Ok(())
        };
        if let Err(error) = accepted {
            (entry.state, entry.error) = (EntryState::Failed, Some(error.into_body()));
        }
        self.push(entry);
    }

    fn push(&mut self, entry: JournalEntry) {
        self.usage.bytes += size(&entry.key, entry.value.as_ref());
        self.entries.push(entry);
    }

    /// Returns the wait, and how long it takes at most.
    fn begin_wait(&mut self, new: &NewEntry) -> Result<(Wait, Option<Millis>), TaskError> {
        let within = |count: usize, limit: usize, what: &str| {
            let message = format!("{} exceeds the limit of {limit} {what}", new.key);
            if count < limit { Ok(()) } else { Err(TaskError::permanent(codes::LIMIT_EXCEEDED, message)) }
        };
        within(self.open.len(), OPEN_MAX, "open waits")?;
        let name = new.name.clone().unwrap_or_default();
        match (&new.kind, &new.question) {
            (EntryKind::Signal, _) => Ok((Wait::Signal(name), new.duration)),
            (EntryKind::Ask, Some(question)) => {
                within(self.questions().count(), OPEN_QUESTIONS_MAX, "open questions")?;
                within(self.question_count, QUESTIONS_MAX, "questions")?;
                within(raw(question).map_or(0, |json| json.get().len() - 1), QUESTION_BYTES_MAX, "bytes")?;
                self.question_count += 1;
                let timeout = question.timeout.unwrap_or(QUESTION_TIMEOUT).0.min(QUESTION_TIMEOUT_MAX);
                Ok((Wait::Ask(Box::new(question.clone())), Some(Millis(timeout))))
            }
            (EntryKind::Call, _) => {
                within(self.call_count, CALLS_MAX, "calls")?;
                self.call_count += 1;
                match self.calls.get_mut(&name) {
                    Some(Some((length, stub))) => {
                        Ok((Wait::Call(stub(&new.value.clone().unwrap_or_default())), Some((*length).into())))
                    }
                    Some(None) => {
                        self.missing_stub = Some(name);
                        Ok((Wait::Sleep, None))
                    }
                    None => {
                        Err(TaskError::permanent("CALL_UNKNOWN", format!("`calls` does not declare {name}")))
                    }
                }
            }
            _ => Ok((Wait::Sleep, new.duration)),
        }
    }

    /// Writes the entry that ends an open wait.
    fn end_wait(&mut self, waiting: u32, state: EntryState, result: Result<Option<Raw>, TaskError>) {
        self.open.remove(&waiting);
        let mut entry = self.entries[waiting as usize - 1].clone();
        (entry.number, entry.at, entry.state, entry.until) = (self.length() + 1, self.now, state, None);
        match result {
            Ok(value) => entry.value = value,
            Err(error) => entry.error = Some(error.into_body()),
        }
        self.push(entry);
    }

    pub(in crate::functions) fn signal(&mut self, name: &str, data: Raw) {
        self.signal_count += 1;
        self.mailbox.insert(self.signal_count, Signal { name: name.to_owned(), data });
        self.deliver_signals();
    }

    /// Gives each signal, oldest first, to the oldest wait for it.
    fn deliver_signals(&mut self) {
        for (place, signal) in std::mem::take(&mut self.mailbox) {
            let takes_it = |wait: &Wait| matches!(wait, Wait::Signal(name) if *name == signal.name);
            match self.open.iter().find(|(_, wait)| takes_it(wait)) {
                Some((&waiting, _)) => {
                    self.end_wait(waiting, EntryState::Completed, Ok(Some(signal.data.clone())));
                    self.taken.insert(waiting, (place, signal));
                }
                None => _ = self.mailbox.insert(place, signal),
            }
        }
    }

    pub(super) fn questions(&self) -> impl Iterator<Item = (u32, &Question)> {
        self.open.iter().filter_map(|(number, wait)| match wait {
            Wait::Ask(question) => Some((*number, &**question)),
            Wait::Sleep | Wait::Signal(_) | Wait::Call(_) => None,
        })
    }

    pub(super) fn answer(&mut self, waiting: u32, answer: &QuestionAnswer) {
        self.end_wait(waiting, EntryState::Completed, Ok(raw(answer).ok()));
    }

    pub(super) fn open_keys(&self) -> Vec<String> {
        self.open.keys().map(|number| self.entries[*number as usize - 1].key.clone()).collect()
    }

    /// The end of the open wait that ends first, and the number of its entry.
    pub(in crate::functions) fn next_timer(&self) -> Option<(Timestamp, u32)> {
        let timer = |number: &u32| Some((self.entries[*number as usize - 1].until?, *number));
        self.open.keys().filter_map(timer).min()
    }

    /// Ends the waits that are due by `time`, in the order of their ends.
    pub(in crate::functions) fn advance_to(&mut self, time: Timestamp) {
        while let Some((end, waiting)) = self.next_timer().filter(|(end, _)| *end <= time) {
            self.now = self.now.max(end);
            match self.open.remove(&waiting).expect("the timer belongs to an open wait") {
                Wait::Sleep => self.end_wait(waiting, EntryState::Completed, Ok(None)),
                Wait::Signal(_) => self.end_wait(waiting, EntryState::TimedOut, Ok(None)),
                Wait::Call(Ok(output)) => self.end_wait(waiting, EntryState::Completed, Ok(Some(output))),
                Wait::Call(Err(error)) => self.end_wait(waiting, EntryState::Failed, Err(error)),
                Wait::Ask(_) => {
                    let mut answer = QuestionAnswer::default();
                    answer.timed_out = true;
                    self.answer(waiting, &answer);
                }
            }
        }
        self.now = self.now.max(time);
    }

    pub(super) fn cancel(&mut self, reason: &str) {
        self.stopping = Some(reason.to_owned());
        for waiting in std::mem::take(&mut self.open).into_keys() {
            self.end_wait(waiting, EntryState::Cancelled, Err(TaskError::cancelled(reason)));
        }
    }

    /// Continues the journal in a new run.
    pub(in crate::functions) fn retry(&mut self) {
        self.stopping = None;
        self.open.clear();
        self.entries.iter_mut().for_each(|entry| entry.earlier = true);
    }
}

fn is_restart(kind: &EntryKind, state: &EntryState) -> bool {
    *kind == EntryKind::Restart && *state == EntryState::Completed
}

fn size(key: &str, value: Option<&Raw>) -> usize {
    key.len() + value.map_or(0, |value| value.get().len())
}
