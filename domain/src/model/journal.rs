//! The journal in which a task records its steps and waits. `decide/journal.rs` has the rules.

use alloc::{boxed::Box, collections::BTreeSet, vec::Vec};
use core::time::Duration;
use serde::{Deserialize, Serialize};

use crate::{
    Event, Failure, Json, Role, RunId, State, Step, StepIx, TaskId, Text, Timestamp, Token,
    model::child::child_id, stored::layout,
};

/// The task that has written an entry, and the entry's number.
pub type EntryKey = (TaskId, u32);

/// What the rules keep in memory of a journal. The entries themselves go straight to the archive.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TaskJournal {
    /// The stored entries, oldest first. Each retry of the run adds a span.
    pub spans: Vec<JournalSpan>,
    /// The number of the last entry. The first one has the number 1.
    pub length: u32,
    /// The entries up to this number precede a restart, and no longer count.
    pub discarded: u32,
    /// The size of the entries that count.
    pub bytes: u64,
    /// The number of the last entry that a worker has written.
    pub written: u32,
    /// The length when the task last left its parked state. A worker must have read this far to park again.
    pub seen_min: u32,
    /// Oldest first.
    pub waits: Vec<OpenWait>,
    pub calls: Option<Calls>,
    pub is_parked: bool,
    /// Whether a step with effects has begun.
    pub has_effects: bool,
    pub stopping: Option<Box<Stopping>>,
    /// Why the last worker could not replay the journal.
    pub divergence: Option<Failure>,
    /// The waits that have ended without a signal since the last write. The next write may drop them as if they were
    /// open, and the mailbox would take them for waits whose signals it has forgotten.
    pub ended_without_signal: Vec<u32>,
}

layout! {
    TaskJournal;
    fixed: spans length discarded bytes written seen_min waits calls [is_parked] has_effects stopping divergence;
    4 since V7: ended_without_signal;
}

/// Consecutive entries that one task has written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct JournalSpan {
    pub task: TaskId,
    pub first: u32,
    pub last: u32,
}

/// The runs that use the entries of a task. Only a journal that a retry has taken over has this row.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JournalUsers(pub BTreeSet<RunId>);

/// The child runs of a function. Their ids are derived, so that the row does not grow with their number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Calls {
    /// The parent of the children. This is an earlier run until a retry makes a call of its own.
    pub owner: RunId,
    pub since: Timestamp,
    /// The indexes go on in a retry, so that a call never continues the conversation or branch of another one.
    pub first: u32,
    pub end: u32,
}

/// A function that may clean up before its step is cancelled.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stopping {
    pub reason: Text,
    /// The journal's length at that time. A step that has begun with no later entry read is not part of the cleanup.
    pub length: u32,
    /// `None` once the time for the cleanup is over.
    pub until: Option<Timestamp>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JournalEntry {
    pub name: EntryName,
    pub state: EntryState,
    pub at: Timestamp,
    /// When a wait ends at the latest.
    pub until: Option<Timestamp>,
}

layout! {
    JournalEntry;
    fixed: name state at [until];
}

/// The parts of an entry that only workers interpret. The end of a wait repeats those of its beginning.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EntryName {
    pub key: Text,
    pub kind: EntryKind,
    pub digest: Text,
    pub begun_after: u32,
}

/// The enums of this file are stored, so add new variants only at the end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum EntryKind {
    Step,
    Race,
    Sleep,
    Signal,
    Call,
    Ask,
    Restart,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum EntryState {
    Started,
    Waiting(Awaited),
    Completed(Json),
    Failed(Failure),
    TimedOut,
    /// With the reason.
    Cancelled(Text),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Awaited {
    Timer,
    /// With its name.
    Signal(Text),
    Call {
        index: u32,
        run: RunId,
    },
    /// With its number among the questions of the step.
    Question(u32),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenWait {
    /// The number of the entry that began the wait.
    pub number: u32,
    pub name: EntryName,
    pub awaited: Awaited,
    pub until: Option<Timestamp>,
    /// The function no longer needs this call. It stays listed until its child has stopped, and gets no entry.
    pub is_dropped: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum JournalCommand {
    Write(WriteJournal),
    /// Releases spans for an ended run, and deletes those that no other run uses.
    Release(Vec<(RunId, JournalSpan)>),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteJournal {
    pub task: TaskId,
    pub token: Token,
    /// The number of the last entry that the worker has read.
    pub after: u32,
    pub entries: Vec<(EntryName, NewEntry)>,
    /// The numbers of the waits that have lost a race, in ascending order.
    pub dropped: Vec<u32>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum NewEntry {
    /// Anything but [`EntryState::Waiting`].
    Known(EntryState),
    Sleep(Duration),
    Signal {
        name: Text,
        timeout: Option<Duration>,
    },
    Call {
        name: Text,
        input: Json,
    },
    Ask {
        request: Json,
        approvers: Vec<Text>,
        self_approval: bool,
        timeout: Duration,
    },
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum JournalEvent {
    Changed { task: TaskId, change: JournalChange },
    Released(Vec<(RunId, JournalSpan)>),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum JournalChange {
    /// A worker has written entries.
    Written(Vec<JournalEntry>),
    /// The wait with this number has ended. A dropped call has no state.
    WaitEnded {
        number: u32,
        end: Option<(EntryName, EntryState)>,
    },
    /// These waits have lost a race, or precede a restart.
    Dropped(Vec<u32>),
    /// The assignment has ended, but its attempt continues after an entry behind `seen`.
    Parked {
        seen: u32,
    },
    /// The assignment has ended, and its attempt continues when the run is resumed.
    Diverged(Failure),
    Stopping(Stopping),
    /// The assignment has ended before a step with effects, which the lost cluster may have executed. Its attempt
    /// continues when the run is resumed.
    HeldBack,
}

impl TaskJournal {
    /// The limits of the entries that count. The ends of open waits may exceed them.
    pub const ENTRIES_MAX: u32 = 100_000;
    pub const BYTES_MAX: u64 = 64 << 20;
    /// The open waits are part of the run's row, which is written again for each change.
    pub const WAITS_MAX: usize = 2_000;
    /// Ended children stay until their parent is deleted.
    pub const CALLS_MAX: u32 = 100_000;
    /// In the path of a taken signal, this index stands for the function itself, and not for one of its calls.
    pub(crate) const OWN_WAITS: u32 = u32::MAX;

    /// The keys of the entries that count, from the one behind `after`.
    pub fn keys_after(&self, after: u32) -> impl Iterator<Item = EntryKey> + '_ {
        let from = after.max(self.discarded).saturating_add(1);
        self.spans
            .iter()
            .flat_map(move |span| (span.first.max(from)..=span.last).map(|number| (span.task, number)))
    }

    /// The waits that the function needs.
    pub fn open_waits(&self) -> impl Iterator<Item = &OpenWait> {
        self.waits.iter().filter(|wait| !wait.is_dropped)
    }

    pub(crate) fn wait_for(&self, awaited: &Awaited) -> Option<&OpenWait> {
        self.waits.iter().find(|wait| wait.awaited == *awaited)
    }

    /// The child runs of the function at `step`, oldest first.
    pub fn children(&self, step: StepIx) -> impl Iterator<Item = (RunId, Role)> + '_ {
        self.calls.iter().flat_map(move |calls| {
            (calls.first..calls.end).map(move |index| (calls.child(step, index), Role::Call { step, index }))
        })
    }

    /// The journal with which a retry of the run begins.
    pub fn continued(&self) -> TaskJournal {
        let spans = self.spans.iter().copied().filter(|span| span.last > self.discarded).collect();
        TaskJournal {
            spans,
            waits: Vec::new(),
            is_parked: false,
            stopping: None,
            divergence: None,
            ended_without_signal: Vec::new(),
            ..self.clone()
        }
    }

    /// Questions have their own time limits.
    fn next_wake(&self) -> Option<Timestamp> {
        let timed = self.waits.iter().filter(|wait| !matches!(wait.awaited, Awaited::Question(_)));
        timed.filter_map(|wait| wait.until).chain(self.stopping.as_ref().and_then(|stop| stop.until)).min()
    }
}

impl Calls {
    /// The calls of a run, which continue the indexes of `earlier` if those belong to another run.
    pub(crate) fn of_run(earlier: Option<Calls>, owner: RunId, now: Timestamp) -> Calls {
        let first = earlier.map_or(0, |calls| calls.end);
        earlier.filter(|calls| calls.owner == owner).unwrap_or(Calls { owner, since: now, first, end: first })
    }

    pub(crate) fn child(&self, step: StepIx, index: u32) -> RunId {
        child_id(self.since, self.owner, Role::Call { step, index })
    }
}

impl JournalEntry {
    pub fn bytes(&self) -> usize {
        self.name.key.len() + self.name.digest.len() + self.state.bytes()
    }
}

impl EntryState {
    fn bytes(&self) -> usize {
        match self {
            EntryState::Completed(value) => value.as_str().len(),
            EntryState::Failed(Failure { message: text, .. }) | EntryState::Cancelled(text) => text.len(),
            EntryState::Started | EntryState::Waiting(_) | EntryState::TimedOut => 0,
        }
    }
}

impl Step {
    /// The step's own journal, and those that continue in its items or its block.
    pub fn journals(&self) -> impl Iterator<Item = &TaskJournal> {
        self.journal.as_deref().into_iter().chain(self.continued.iter().flat_map(|(_, item)| item.journals()))
    }

    /// When a question, a wait or the cleanup of the step's task expires.
    pub(crate) fn next_wake_of_task(&self) -> Option<Timestamp> {
        let questions = self.open_questions().map(|(_, open)| open.until);
        questions.chain(self.journal.as_ref().and_then(|journal| journal.next_wake())).min()
    }

    /// Whether a child run of the step's function is live. That may outlast the step.
    pub(crate) fn has_live_calls(&self) -> bool {
        let mut waits = self.journal.iter().flat_map(|journal| &journal.waits);
        waits.any(|wait| matches!(wait.awaited, Awaited::Call { .. }))
    }
}

impl State {
    /// The journal of a step outlives its task, so that a retry of the run can continue it.
    pub fn journal_of(&self, task: TaskId) -> Option<&TaskJournal> {
        match task.step() {
            Some((run, place)) => self.runs.get(&run)?.steps.get(usize::from(place))?.journal.as_deref(),
            None => self.tasks.get(&task)?.journal.as_deref(),
        }
    }
}

impl JournalChange {
    pub(crate) fn of(self, task: TaskId) -> Event {
        Event::Journal(Box::new(JournalEvent::Changed { task, change: self }))
    }
}

impl JournalEvent {
    pub(crate) fn run(&self) -> Option<RunId> {
        let JournalEvent::Changed { task, .. } = self else { return None };
        task.step().map(|(run, _)| run)
    }

    pub(crate) fn bytes(&self) -> usize {
        match self {
            JournalEvent::Changed { change: JournalChange::Written(entries), .. } => {
                entries.iter().map(|entry| entry.bytes() + 32).sum()
            }
            JournalEvent::Changed {
                change: JournalChange::WaitEnded { end: Some((_, state)), .. }, ..
            } => state.bytes(),
            JournalEvent::Changed { .. } => 0,
            JournalEvent::Released(spans) => size_of_val(&**spans),
        }
    }

    pub(crate) fn wakes_run(&self) -> Option<RunId> {
        use JournalChange::{Stopping, WaitEnded};
        let wakes = matches!(
            self,
            JournalEvent::Changed { change: WaitEnded { end: Some(_), .. } | Stopping(_), .. }
        );
        self.run().filter(|_| wakes)
    }
}
