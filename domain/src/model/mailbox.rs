//! The signals of a run, from their arrival until the run and its retries have ended. `decide/mailbox.rs` has the rules.

use alloc::{boxed::Box, vec::Vec};
use serde::{Deserialize, Serialize};

use crate::{
    Definition, Event, Json, Run, RunId, StepIx, StepKind, Text, model::following::StepPath, stored::layout,
};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Mailbox {
    /// In the order of their arrival. A taken signal stays, because a retry or a lost join gives it back.
    pub signals: Vec<Signal>,
    /// The first two runs of the same workflow that this run has started with `detach`, if it has a `dedupe` key.
    pub continuations: Vec<RunId>,
    /// The run's `dedupe` key belongs to its continuation.
    pub has_passed_key: bool,
    /// The rules have started the run for the signals that its predecessor has left.
    pub is_successor: bool,
    /// The paths of the taken signals that were too many to keep. Of the rounds of a loop and the waits of a function,
    /// which may have no end, only the latest one is listed.
    pub forgotten: Vec<StepPath>,
    /// A wait is repeated whose signal was forgotten. The later signals would reach the wrong waits.
    pub has_gap: bool,
}

layout! {
    Mailbox;
    fixed: signals continuations [has_passed_key] is_successor forgotten has_gap;
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Signal {
    pub name: Text,
    pub data: Json,
    /// The sender addressed the run's `dedupe` key, so the next run of that key may take the signal instead.
    pub is_for_key: bool,
    pub taken_by: Option<StepPath>,
    /// Unless it is empty, this leads to a child run that received the signal and failed. The next try of that child
    /// gets the signal.
    pub held_for: Vec<(StepIx, u32)>,
}

layout! {
    Signal;
    fixed: name data is_for_key [taken_by] held_for;
}

impl Signal {
    pub fn new(name: Text, data: Json, is_for_key: bool) -> Signal {
        Signal { name, data, is_for_key, taken_by: None, held_for: Vec::new() }
    }

    /// Whether a step of the run can take the signal.
    pub fn is_waiting(&self) -> bool {
        self.taken_by.is_none() && self.held_for.is_empty()
    }
}

impl Mailbox {
    /// The limits of the signals that are kept only for a retry. The run's row is written again for each step.
    pub const KEPT_MAX: usize = 1_000;
    pub const KEPT_BYTES_MAX: usize = 512 * 1024;

    pub fn bytes(&self) -> usize {
        self.signals.iter().map(|signal| signal.name.len() + signal.data.as_str().len()).sum()
    }

    /// Lets the signals wait again that were taken at the chosen paths.
    pub(crate) fn give_back(&mut self, is_chosen: impl Fn(&StepPath) -> bool) {
        self.has_gap |= self.forgotten.iter().any(&is_chosen);
        for signal in self.signals.iter_mut().filter(|signal| signal.held_for.is_empty()) {
            signal.taken_by.take_if(|path| is_chosen(path));
        }
    }

    /// Keeps the signals of a child run for its next try.
    pub(crate) fn take_over(&mut self, child: Mailbox, definition: Option<&Definition>) {
        self.signals.extend(child.signals);
        for path in &child.forgotten {
            note_forgotten(&mut self.forgotten, path, definition);
        }
        self.trim(definition);
    }

    /// Forgets the oldest signals that are kept only for a retry, until the others are within the limits.
    pub(crate) fn trim(&mut self, definition: Option<&Definition>) {
        let kept = || self.signals.iter().filter(|signal| !signal.is_waiting());
        let (mut count, mut bytes) =
            (kept().count(), kept().map(|signal| signal.data.as_str().len()).sum::<usize>());
        self.signals.retain(|signal| {
            let leaves = !signal.is_waiting() && (count > Self::KEPT_MAX || bytes > Self::KEPT_BYTES_MAX);
            if leaves {
                (count, bytes) = (count - 1, bytes - signal.data.as_str().len());
                if let Some(path) = signal.taken_by.as_ref().filter(|_| signal.held_for.is_empty()) {
                    note_forgotten(&mut self.forgotten, path, definition);
                }
            }
            !leaves
        });
    }
}

fn note_forgotten(forgotten: &mut Vec<StepPath>, path: &StepPath, definition: Option<&Definition>) {
    let mut block = Some(0);
    let is_endless = Vec::from_iter(path.iter().map(|(place, _)| {
        let step = definition.zip(block).and_then(|(all, block)| all.block(block).get(usize::from(*place)));
        block = step.and_then(|step| match &step.kind {
            StepKind::ForEach { block, .. } => Some(*block),
            StepKind::Block(inner) => Some(inner.body),
            _ => None,
        });
        step.is_none_or(|step| step.as_block().is_some())
    }));
    let is_same = |known: &&mut StepPath| {
        let mut parts = known.iter().zip(path.iter()).zip(&is_endless);
        known.len() == path.len() && parts.all(|((a, b), is_endless)| a == b || (*is_endless && a.0 == b.0))
    };
    match forgotten.iter_mut().find(is_same) {
        Some(known) => *known = path.max(known).clone(),
        None => forgotten.push(path.clone()),
    }
}

impl Run {
    /// The signals that no step has taken, oldest first.
    pub fn waiting_signals(&self) -> impl Iterator<Item = Signal> + '_ {
        let older = self.signals.iter().map(|(name, data)| Signal::new(name.clone(), data.clone(), false));
        older.chain(
            self.mailbox.iter().flat_map(|all| &all.signals).filter(|signal| signal.is_waiting()).cloned(),
        )
    }

    /// The signals for a retry of this run.
    pub fn mailbox_for_retry(&self) -> Option<Box<Mailbox>> {
        let mut signals = Vec::from_iter(self.waiting_signals().take(self.signals.len()));
        signals.extend(self.mailbox.iter().flat_map(|all| &all.signals).cloned());
        let forgotten = self.mailbox.as_ref().map(|all| all.forgotten.clone()).unwrap_or_default();
        let has_gap = self.mailbox.as_ref().is_some_and(|all| all.has_gap);
        (!signals.is_empty()).then(|| Box::new(Mailbox { signals, forgotten, has_gap, ..Mailbox::default() }))
    }

    /// Also moves the signals that arrived under older rules into the mailbox.
    pub(crate) fn mailbox_mut(&mut self) -> &mut Mailbox {
        let mailbox = self.mailbox.get_or_insert_default();
        mailbox
            .signals
            .splice(..0, self.signals.drain(..).map(|(name, data)| Signal::new(name, data, false)));
        mailbox
    }

    /// Whether the run has a signal or its key to hand to a step or to another run, or must fail its waits.
    pub(crate) fn has_mail(&self) -> bool {
        let has_heir = |all: &Mailbox| !all.continuations.is_empty() && !all.has_passed_key;
        self.waiting_signals().next().is_some()
            || self.mailbox.as_deref().is_some_and(|all| all.has_gap || has_heir(all))
    }
}

/// Requires [`Rules::V7`](crate::Rules::V7). Add new variants only at the end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SignalEvent {
    /// The run received a signal that was sent to its `dedupe` key.
    SentToKey { run: RunId, name: Text, data: Json },
    /// A step took the oldest waiting signal with this name from the run `owner`.
    Taken { owner: RunId, name: Text, run: RunId, step: StepIx },
    /// The oldest equal signal leaves the run for the next run of its key.
    PassedOn { run: RunId, signal: Signal },
    /// The run's `dedupe` key now belongs to the run that continues it.
    KeyPassed { run: RunId, to: RunId },
    /// The run has ended, and no step has taken this signal.
    NotTaken { run: RunId, name: Text, data: Json },
}

impl SignalEvent {
    /// The run that has or had the signal.
    pub fn run(&self) -> RunId {
        match self {
            SignalEvent::SentToKey { run, .. }
            | SignalEvent::Taken { owner: run, .. }
            | SignalEvent::PassedOn { run, .. }
            | SignalEvent::KeyPassed { run, .. }
            | SignalEvent::NotTaken { run, .. } => *run,
        }
    }

    pub(crate) fn bytes(&self) -> usize {
        match self {
            SignalEvent::SentToKey { data, .. }
            | SignalEvent::NotTaken { data, .. }
            | SignalEvent::PassedOn { signal: Signal { data, .. }, .. } => data.as_str().len(),
            SignalEvent::Taken { .. } | SignalEvent::KeyPassed { .. } => 0,
        }
    }
}

impl From<SignalEvent> for Event {
    fn from(event: SignalEvent) -> Self {
        Event::Signal(Box::new(event))
    }
}
