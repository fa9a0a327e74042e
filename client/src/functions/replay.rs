//! What one execution knows of its journal, what it has yet to write, and which of its branches wait.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::task::Waker;

use super::engine::Exit;
use super::retry::EarlierWork;
use super::signals::Signals;
use super::spend;
use crate::wire::journal::{EntryKind, EntryState, JournalEntry, JournalPage, NewEntry, WRITTEN_MAX};
use crate::wire::{Raw, Timestamp, raw};

/// The most bytes in one write.
pub(super) const WRITE_BYTES_MAX: usize = 1 << 20;

#[derive(Default)]
pub(super) struct Replay {
    /// The number of the last entry that was read.
    pub(super) read: u32,
    /// The highest length that the cluster has named.
    pub(super) length: u32,
    /// How many entries a further replay would read.
    pub(super) entry_count: u32,
    /// The time of the last entry. The cluster's clock is no earlier.
    pub(super) read_at: Timestamp,
    pub(super) stopping: Option<String>,
    /// The number and the input of a `restart` that no execution has begun with.
    pub(super) restart: Option<(u32, Raw)>,
    /// A key of the last write, until its entry is read.
    pub(super) unconfirmed: Option<String>,
    /// How the execution ends once its running steps have ended. No new work begins.
    pub(super) halt: Option<Exit>,
    /// The highest total of a `spend`, in millionths of a dollar.
    pub(super) spend_total: u64,
    /// The branches that exist besides the first. A branch that has forked counts as one of its own branches.
    pub(super) extra_branch_count: usize,
    /// The branches that will not continue in this execution.
    pub(super) held_count: usize,
    pub(super) signals: Signals,
    /// The last entry of each key, until its call takes it.
    entries: HashMap<String, JournalEntry>,
    /// The keys and numbers of the `waiting` entries that no race has dropped.
    waits: BTreeSet<(String, u32)>,
    earlier: EarlierWork,
    outbox: VecDeque<NewEntry>,
    waiters: HashMap<String, Waiter>,
    /// The waiters that wait for the end of a wait.
    open_count: usize,
}

pub(super) struct Waiter {
    pub(super) waker: Waker,
    pub(super) awaited: Awaited,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Awaited {
    /// The entry that the branch has written.
    Write,
    Timer(Timestamp),
    /// A signal, a call or an answer.
    Event,
}

impl Replay {
    /// Adds the entries that are new, and wakes their calls. A read and a write may return the same entries.
    pub(super) fn absorb(&mut self, page: JournalPage) {
        self.length = self.length.max(page.length);
        self.stopping = self.stopping.take().or(page.stopping);
        for entry in page.entries {
            if entry.number > self.read {
                self.add(entry);
            }
        }
    }

    fn add(&mut self, entry: JournalEntry) {
        (self.read, self.read_at, self.entry_count) = (entry.number, entry.at, self.entry_count + 1);
        self.unconfirmed.take_if(|key| *key == entry.key);
        match (&entry.kind, &entry.state) {
            (EntryKind::Restart, EntryState::Completed) => return self.begin_anew(entry),
            (EntryKind::Race, EntryState::Completed) => {
                for wait in self.lost_waits(&entry.key, entry.value.as_ref()) {
                    self.signals.forget(&wait.0);
                    self.waits.remove(&wait);
                }
            }
            (_, EntryState::Waiting) => _ = self.waits.insert((entry.key.clone(), entry.number)),
            _ => self.spend_total = self.spend_total.max(spend::total_in(&entry)),
        }
        self.earlier.add(&entry);
        self.signals.add(&entry);
        if let Some(waiter) = self.remove_waiter(&entry.key) {
            waiter.waker.wake();
        }
        self.entries.insert(entry.key.clone(), entry);
    }

    fn begin_anew(&mut self, restart: JournalEntry) {
        (self.entries, self.waits, self.earlier, self.signals, self.entry_count) = Default::default();
        let input = restart.value.unwrap_or_default();
        self.restart = Some((restart.number, input));
    }

    /// The `waiting` entries below a race, except those of its winner.
    fn lost_waits(&self, race: &str, winner: Option<&Raw>) -> Vec<(String, u32)> {
        let below = format!("{race}/");
        let winner = format!("{below}{}/", winner.map_or("", |position| position.get()));
        let waits = self.waits.range((below.clone(), 0)..).take_while(|(key, _)| key.starts_with(&below));
        waits.filter(|(key, _)| !key.starts_with(&winner)).cloned().collect()
    }

    /// The entry with which a call begins, unless the call counts as unrecorded.
    pub(super) fn take_recorded(&mut self, key: &str) -> Option<JournalEntry> {
        self.signals.reach(key);
        self.take(key).filter(|entry| !self.earlier.repeats(entry))
    }

    pub(super) fn take(&mut self, key: &str) -> Option<JournalEntry> {
        self.entries.remove(key)
    }

    /// Halts the execution if `find` reports a lost signal. A function that cleans up may leave signals behind.
    pub(super) fn check_signals(&mut self, find: impl FnOnce(&mut Signals) -> Option<Exit>) {
        if let Some(exit) = find(&mut self.signals).filter(|_| self.stopping.is_none()) {
            self.halt_with(exit);
        }
    }

    /// Keeps the first reason that is more than a stop.
    pub(super) fn halt_with(&mut self, exit: Exit) {
        if matches!(self.halt, None | Some(Exit::Stopped)) {
            self.halt = Some(exit);
        }
    }

    pub(super) fn add_waiter(&mut self, key: &str, waiter: Waiter) {
        self.remove_waiter(key);
        self.open_count += usize::from(waiter.awaited != Awaited::Write);
        self.waiters.insert(key.to_owned(), waiter);
    }

    pub(super) fn remove_waiter(&mut self, key: &str) -> Option<Waiter> {
        let waiter = self.waiters.remove(key)?;
        self.open_count -= usize::from(waiter.awaited != Awaited::Write);
        Some(waiter)
    }

    pub(super) fn has_open_waits(&self) -> bool {
        self.open_count > 0
    }

    /// Whether only the cluster can make the function continue.
    pub(super) fn is_idle(&self) -> bool {
        self.open_count + self.held_count > self.extra_branch_count
    }

    pub(super) fn may_continue_by(&self, time: Timestamp) -> bool {
        self.waiters.values().any(|waiter| !matches!(waiter.awaited, Awaited::Timer(end) if end > time))
    }

    pub(super) fn enqueue(&mut self, entry: NewEntry) {
        self.outbox.push_back(entry);
    }

    /// Discards the unsent entries below a race. Its winner has none.
    pub(super) fn discard_below(&mut self, race: &str) {
        let below = format!("{race}/");
        self.outbox.retain(|entry| !entry.key.starts_with(&below));
    }

    /// Takes the entries of the next write, and the waits that its races drop. The journal must be read to its end.
    pub(super) fn take_write(&mut self) -> (Vec<NewEntry>, Vec<u32>) {
        let (mut entries, mut dropped, mut bytes) = (Vec::new(), Vec::new(), 0);
        while let Some(entry) = self.outbox.front() {
            let lost = match entry.kind {
                EntryKind::Race => self.lost_waits(&entry.key, entry.value.as_ref()),
                _ => Vec::new(),
            };
            bytes += size_bound(entry) + lost.len() * "4294967295,".len();
            if entries.len() == WRITTEN_MAX || (bytes > WRITE_BYTES_MAX && !entries.is_empty()) {
                break;
            }
            dropped.extend(lost.into_iter().map(|(_, number)| number));
            entries.extend(self.outbox.pop_front());
        }
        self.unconfirmed = entries.first().map(|entry| entry.key.clone());
        (entries, dropped)
    }
}

/// An upper bound for the bytes of an entry's JSON. An escaped character has up to six.
fn size_bound(entry: &NewEntry) -> usize {
    let error = entry.error.as_ref().map_or(0, |error| error.code.len() + error.message.len());
    let text = entry.key.len() + entry.name.as_ref().map_or(0, String::len) + error;
    let question = entry.question.as_ref().and_then(|question| raw(question).ok());
    let json: usize = entry.value.iter().chain(&question).map(|value| value.get().len()).sum();
    320 + 6 * text + json
}
