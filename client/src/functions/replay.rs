//! What one execution knows of its journal, what it has yet to write, and which of its branches wait.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::task::Waker;

use super::engine::Exit;
use super::keys::forks_above;
use super::retry::EarlierWork;
use super::spend;
use super::unreached::Unreached;
use crate::TaskError;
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
    /// Whether the run was paused when the cluster last answered.
    pub(super) is_paused: bool,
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
    /// The branches that wait for the end of a doubt.
    pub(super) doubting_count: usize,
    /// The branches that execute the code of a step.
    pub(super) step_count: usize,
    pub(super) unreached: Unreached,
    /// The forks whose limit holds back a branch with claims, by their keys.
    pub(super) limits: HashMap<String, Waker>,
    /// Whether the limits are lifted. The execution is then halted.
    pub(super) is_scouting: bool,
    /// The failures of an earlier run that the function has read, by their keys.
    pub(super) kept_failures: Vec<(String, TaskError)>,
    /// Whether this run has an entry of its own.
    has_advanced: bool,
    /// The number of the `started` or `waiting` entry of each step with effects, call and wait for a signal.
    begun: HashMap<String, u32>,
    /// The last entry of each key, until its call takes it.
    entries: HashMap<String, JournalEntry>,
    /// The keys and numbers of the `waiting` entries that are open or have taken a signal, and that no race has dropped.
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
        (self.length, self.is_paused) = (self.length.max(page.length), page.paused);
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
                    self.waits.remove(&wait);
                }
            }
            (EntryKind::Signal, EntryState::Completed) => {}
            (EntryKind::Signal | EntryKind::Sleep | EntryKind::Call | EntryKind::Ask, state) => {
                let older = (entry.key.clone(), 0)..=(entry.key.clone(), u32::MAX);
                self.waits.extract_if(older, |_| true).for_each(drop);
                // A wait of an earlier run is not open, but its signal may follow.
                if *state == EntryState::Waiting && (!entry.earlier || entry.kind == EntryKind::Signal) {
                    self.waits.insert((entry.key.clone(), entry.number));
                }
            }
            _ => self.spend_total = self.spend_total.max(spend::total_in(&entry)),
        }
        self.earlier.add(&entry);
        self.has_advanced = !entry.earlier;
        if let (_, EntryState::Started) | (EntryKind::Call | EntryKind::Signal, EntryState::Waiting) =
            (&entry.kind, &entry.state)
        {
            self.begun.insert(entry.key.clone(), entry.number);
        }
        if let Some(waiter) = self.remove_waiter(&entry.key) {
            waiter.waker.wake();
        }
        self.entries.insert(entry.key.clone(), entry);
    }

    fn begin_anew(&mut self, restart: JournalEntry) {
        (self.entries, self.waits, self.earlier, self.begun, self.entry_count) = Default::default();
        let input = restart.value.unwrap_or_default();
        self.restart = Some((restart.number, input));
    }

    /// Must be called before the first call of an execution, unless the previous one has scouted.
    pub(super) fn find_claims(&mut self) {
        let recorded = |key: &str| self.entries.get(key).filter(|entry| !self.earlier.repeats(entry));
        let lost_race = |(fork, position): (&str, &str)| {
            recorded(fork).filter(|race| race.value.as_ref().is_some_and(|winner| winner.get() != position))
        };
        let is_claim = |entry: &JournalEntry| {
            forks_above(&entry.key).find_map(lost_race).is_none()
                && (entry.kind != EntryKind::Signal
                    || matches!(entry.state, EntryState::Waiting | EntryState::Completed))
        };
        let begun = self.begun.iter().filter_map(|(key, number)| Some((*number, recorded(key)?)));
        let mut begun = Vec::from_iter(begun);
        begun.sort_unstable_by_key(|(number, _)| *number);
        let (claims, others): (Vec<_>, Vec<_>) = begun.into_iter().partition(|(_, entry)| is_claim(entry));
        let races = self.entries.values().filter(|entry| entry.kind == EntryKind::Race && !entry.earlier);
        self.unreached = Unreached::new(&claims, races.map(|race| race.key.clone()).collect());
        for (_, entry) in others.into_iter().filter(|(_, entry)| entry.kind != EntryKind::Signal) {
            let races = forks_above(&entry.key).filter_map(lost_race);
            for race in races.filter(|race| !self.earlier.may_continue(race)) {
                self.unreached.add_lost_effect(&race.key, entry);
            }
        }
        self.kept_failures.clear();
    }

    /// Must be called before an unreached claim pauses the run. Returns whether later branches may reach it.
    pub(super) fn scout(&mut self) -> bool {
        if !(self.is_scouting || self.unreached.has_scouted || self.limits.is_empty()) {
            self.is_scouting = true;
            self.halt_with(Exit::Stopped);
            self.unreached.live.clear();
            self.limits.values().for_each(Waker::wake_by_ref);
        }
        self.is_scouting
    }

    /// Gives up the claims of the early branches that have not ended, because they may wait for a lock of a held one.
    pub(super) fn trust_early_branches(&mut self) {
        for prefix in std::mem::take(&mut self.unreached.live) {
            self.unreached.forget(&prefix);
        }
    }

    /// Calls have taken their entries, so the execution after a scouting one reads the journal again.
    pub(super) fn rewind(&mut self) {
        let Self { length, stopping, mut unreached, .. } = std::mem::take(self);
        unreached.begin_again();
        *self = Self { length, stopping, unreached, ..Self::default() };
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
        self.take(key)
            .filter(|entry| !self.earlier.repeats(entry))
            .inspect(|entry| self.unreached.reach(entry))
    }

    pub(super) fn recorded_digest(&self, key: &str) -> Option<String> {
        self.entries.get(key).map(|entry| entry.digest.clone())
    }

    pub(super) fn take(&mut self, key: &str) -> Option<JournalEntry> {
        self.entries.remove(key)
    }

    /// The `begunAfter` of a new call.
    pub(super) fn begun_after(&mut self, key: &str) -> u32 {
        self.unreached.begun_after(key).filter(|_| self.stopping.is_none()).unwrap_or(self.read)
    }

    /// See [`Unreached::lost_signal`]. A function that cleans up may leave signals behind.
    pub(super) fn lost_signal(&self, is_final: bool) -> Option<Exit> {
        let has_signal =
            |key: &str| self.entries.get(key).is_some_and(|last| last.state == EntryState::Completed);
        self.unreached.lost_signal(is_final, has_signal).filter(|_| self.stopping.is_none())
    }

    /// How the execution ends after the function has returned.
    pub(super) fn exit_with(&mut self, result: Result<Raw, TaskError>) -> Exit {
        self.halt.take().unwrap_or_else(|| match result {
            Ok(value) => self.lost_signal(true).unwrap_or(Exit::Returned(Ok(value))),
            Err(error) => Exit::Returned(Err(self.explain(error))),
        })
    }

    /// Says why a retry of the run has not repeated the failure that ends the function.
    fn explain(&self, mut error: TaskError) -> TaskError {
        let same = self.kept_failures.iter().find(|(_, kept)| *kept == error);
        // The function has replaced the failure with an error of its own, unless this run has got further.
        let replaced = self.kept_failures.last().filter(|_| !self.has_advanced && !error.is_parked());
        if let Some((key, kept)) = same.or(replaced) {
            let reason = if self.earlier.has_lost_result(key, &kept.code) {
                "it has had its effects: let the function catch this error, and retry again"
            } else {
                "the function has recorded further steps after that failure: use `orc runs rerun`, which begins \
                 with an empty journal"
            };
            error.message = format!("{}. The retry has not repeated {key}, because {reason}", error.message);
        }
        error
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

    /// Whether a step runs or a write is due, so a branch will continue by itself.
    pub(super) fn is_working(&self) -> bool {
        self.step_count > 0 || self.waiters.len() > self.open_count
    }

    /// Whether a branch awaits something unrecorded, such as a lock of another branch.
    pub(super) fn strays(&self) -> bool {
        self.waiters.len() + self.step_count + self.held_count + self.doubting_count
            <= self.extra_branch_count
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
