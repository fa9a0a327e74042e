//! Decides which wait takes a signal, and where the signals go that no wait takes. This is law 13.
//!
//! # The life of a signal
//!
//! 1. A signal **waits** in the mailbox of the run that it was sent to. The blocks, items and handlers of that run share it.
//! 2. The oldest signal that a step waits for is **taken**, one at a time. Everything that follows from a signal is
//!    decided before the next one is taken, so a join that has its winner takes no second signal.
//! 3. A taken signal **waits again**, at its old position, if its step is repeated by a retry or was inside a member that
//!    lost a join. `evolve/mailbox.rs` does that.
//! 4. When the run takes no more signals, those for its `dedupe` key are **passed on** to the next run of that key. The
//!    others are **reported** when the run ends. A retry of the run still gets them.
//!
//! # Example
//!
//! A loop waits for `add` or `remove` with `join: first`, and has received `remove`, `add`. Both members begin to wait.
//! `remove` is older, so its member wins, and the other is cancelled. The next round takes `add`.

use alloc::{boxed::Box, vec, vec::Vec};

use crate::{
    CreateRun, Earlier, Event, Failure, Group, Json, Limited, Mailbox, OnConflict, Rejection, Repeat, Role,
    RuleChange, Run, RunId, RunStatus, Signal, SignalEvent, State, Step, StepIx, StepOutcome, StepStatus,
    Text, Work,
    decide::{Decided, begin::StepContext, journal, lost_work, rivals, run, step},
    model::{child::child_id, run::Conclusion},
};

/// The maximum number of signals that wait in one run.
pub(super) const WAITING_MAX: u32 = 100;

/// Accepts a signal for a live run.
pub(super) fn receive(state: &State, run: &Run, signal: Signal) -> Decided {
    if run.waiting_signals().count() >= WAITING_MAX as usize && taker(state, run, &signal.name).is_none() {
        return Err(Rejection::LimitExceeded { what: Limited::Signals, limit: WAITING_MAX });
    }
    Ok(vec![received(run.id, signal)])
}

pub(super) fn received(run: RunId, Signal { name, data, is_for_key, .. }: Signal) -> Event {
    if is_for_key {
        SignalEvent::SentToKey { run, name, data }.into()
    } else {
        Event::RunSignalled { run, name, data }
    }
}

/// Takes the next step with the mail of a run. Nothing else may be left to decide.
pub(crate) fn deliver(state: &State, id: RunId) -> Vec<Event> {
    let Some(owner) = state.runs.get(&id) else { return Vec::new() };
    if !owner.is_replaceable() {
        // The key is free from here on. Its next run must get the older signals before any newer one.
        let passed = pass_on(state, owner, owner.handling.as_ref().map(|handling| handling.conclusion));
        if !passed.is_empty() {
            return passed;
        }
    }
    if owner.mailbox.as_ref().is_some_and(|mailbox| mailbox.has_gap) {
        let message = "a wait may need a signal that the run no longer has, because its steps have taken more than \
                       1,000 signals or 512 KiB since: start a new run, and send the signals again";
        let failed = || StepOutcome::Failed(Failure::new("SIGNAL_FORGOTTEN", message));
        let waiting = first_waiting(state, owner, &|_| true, &rivals::may_take_input);
        return Vec::from_iter(waiting.map(|(run, step)| StepContext::new(state, run, step).ended(failed())));
    }
    let found = owner.waiting_signals().find_map(|signal| Some((taker(state, owner, &signal.name)?, signal)));
    let Some(((run, step), Signal { name, data, .. })) = found else { return Vec::new() };
    let ended = journal::take_signal(run, step, &name, &data)
        .map_or_else(|| step::complete(state, run, step, data), |event| vec![event]);
    let taken = SignalEvent::Taken { owner: id, name, run: run.id, step };
    [vec![taken.into()], ended].concat()
}

/// Postpones the `timeout` of a wait whose signal has arrived, but must wait for a rival in a paused run.
pub(super) fn postpone_wait(state: &State, id: RunId, step: StepIx) -> Option<Event> {
    let run = state.runs.get(&id).filter(|_| state.has(RuleChange::SignalsAreKept))?;
    let Some(Work::Signal(name)) = run.steps[usize::from(step)].work.as_deref() else { return None };
    let mut waiting = state.runs_within_workflow(run).flat_map(Run::waiting_signals);
    let until = state.meta.now + core::time::Duration::from_secs(60);
    waiting
        .any(|signal| signal.name == *name)
        .then(|| crate::AttemptEvent::RunPostponed { run: id, step: Some(step), until }.into())
}

/// The first step inside a run that can take a signal with this name now.
fn taker<'a>(state: &'a State, run: &'a Run, name: &Text) -> Option<(&'a Run, StepIx)> {
    first_waiting(state, run, &|wanted| wanted == name, &rivals::may_take_input)
}

pub(super) fn first_waiting<'a>(
    state: &'a State,
    run: &'a Run,
    is_named: &dyn Fn(&Text) -> bool,
    is_able: &dyn Fn(StepContext<'a>) -> bool,
) -> Option<(&'a Run, StepIx)> {
    let awaits = |step: &Step| match &step.journal {
        Some(journal) => journal.awaits_signal(is_named),
        None => {
            step.status == StepStatus::Waiting
                && matches!(step.work.as_deref(), Some(Work::Signal(wanted)) if is_named(wanted))
        }
    };
    let mut own = (0..).zip(&run.steps).filter(|(_, step)| awaits(step)).map(|(place, _)| (run, place));
    own.find(|(run, place)| is_able(StepContext::new(state, run, *place))).or_else(|| {
        let children = state.indexes.children(&run.id).filter_map(|child| state.runs.get(&child));
        children
            .filter(|child| child.block > 0)
            .find_map(|child| first_waiting(state, child, is_named, is_able))
    })
}

/// The events that precede the end of a run.
pub(crate) fn before_end(state: &State, event: &Event) -> Vec<Event> {
    let Event::RunEnded { run, conclusion, .. } = event else { return Vec::new() };
    let Some(run) = state.runs.get(run).filter(|run| run.has_mail()) else { return Vec::new() };
    let (mut events, heir) =
        (pass_on(state, run, Some(*conclusion)), Heir::of(state, run, Some(*conclusion)));
    let left = run.waiting_signals().filter(|signal| !heir.gets(signal));
    events.extend(left.map(|Signal { name, data, .. }| not_taken(run.id, name, data)));
    events
}

fn not_taken(run: RunId, name: Text, data: Json) -> Event {
    SignalEvent::NotTaken { run, name, data }.into()
}

/// The run that gets the signals which a run with a `dedupe` key leaves.
#[derive(Clone, Copy)]
enum Heir {
    /// The run has continued itself with `detach`.
    Continuation(RunId),
    /// The run that a call with the key would reach or start.
    NextOfKey,
    None,
}

impl Heir {
    /// `conclusion` is `None` while the steps of the run are being stopped.
    fn of(state: &State, run: &Run, conclusion: Option<Conclusion>) -> Heir {
        let Some(mailbox) = run.mailbox.as_deref().filter(|_| run.dedupe.is_some()) else {
            return Heir::None;
        };
        let is_cancelled = run.cancelling.is_some() || run.status == RunStatus::Queued;
        if let [only] = mailbox.continuations[..]
            && conclusion.is_some()
            && !is_cancelled
            && state.runs.contains(&only)
        {
            return Heir::Continuation(only);
        }
        // Successors that take nothing would follow each other for ever, and a cancellation must end the work.
        let has_progress =
            !mailbox.is_successor || mailbox.signals.iter().any(|signal| signal.taken_by.is_some());
        let may_continue = conclusion.is_none() && !mailbox.continuations.is_empty();
        // If the next run could not start, the signals stay where a retry finds them.
        let has_next = || {
            holder_of_key(state, run).is_some_and(|holder| holder != run.id)
                || run::create(state, &CreateRun { dedupe: None, ..*successor(state, run) }).is_ok()
        };
        if has_progress && !is_cancelled && !may_continue && has_next() {
            Heir::NextOfKey
        } else {
            Heir::None
        }
    }

    fn gets(self, signal: &Signal) -> bool {
        match self {
            Heir::Continuation(_) => true,
            Heir::NextOfKey => signal.is_for_key,
            Heir::None => false,
        }
    }
}

fn pass_on(state: &State, run: &Run, conclusion: Option<Conclusion>) -> Vec<Event> {
    let heir = Heir::of(state, run, conclusion);
    let mut events = Vec::new();
    let has_key = run.mailbox.as_ref().is_some_and(|mailbox| !mailbox.has_passed_key);
    if let Heir::Continuation(to) = heir
        && has_key
        && holder_of_key(state, run).is_none_or(|holder| holder == run.id)
    {
        events.push(SignalEvent::KeyPassed { run: run.id, to }.into());
    }
    let passed = run.waiting_signals().filter(|signal| heir.gets(signal));
    events.extend(passed.map(|signal| SignalEvent::PassedOn { run: run.id, signal }.into()));
    events
}

fn holder_of_key(state: &State, run: &Run) -> Option<RunId> {
    state.indexes.duplicate(&run.origin.concurrency_name(&run.workflow, state.rules()), run.dedupe.as_ref()?)
}

/// A request for the next run of a key, like the one that started `run`.
pub(crate) fn successor(state: &State, run: &Run) -> Box<CreateRun> {
    Box::new(CreateRun {
        body: state.definitions.share(&run.definition),
        inputs: run.inputs.clone(),
        labels: run.labels.clone(),
        priority: run.priority,
        origin: run.origin.clone(),
        earlier: Some(Earlier { run: run.id, how: Repeat::Detached }),
        // The inputs are those of the first request, so they must not replace what a newer run has done.
        age: Some(state.age_of(run)),
        group: run.group.clone().map(behind_predecessor),
        dedupe: run.dedupe.clone(),
        mailbox: Some(Box::new(Mailbox { is_successor: true, ..Mailbox::default() })),
        masks: run.masks.clone(),
        lost_work: lost_work::of(state, run),
        ..CreateRun::new(child_id(state.meta.now, run.id, Role::Step(StepIx::MAX)), run.definition)
    })
}

/// The predecessor may still hold the group during its cleanup, and must neither be cancelled nor cause a refusal.
fn behind_predecessor(group: Group) -> Group {
    let on_conflict = match group.on_conflict {
        OnConflict::Queue | OnConflict::Reject => OnConflict::Queue,
        OnConflict::CancelRunning | OnConflict::SkipOutdated => OnConflict::SkipOutdated,
    };
    Group { on_conflict, ..group }
}

/// Gives a signal that has left the run `from` to the run of its key. An accepted signal ignores [`WAITING_MAX`].
pub(super) fn arrive(state: &State, from: RunId, successor: &CreateRun, signal: &Signal) -> Vec<Event> {
    if let Some(holder) = run::live_duplicate(state, successor) {
        return vec![received(holder, signal.clone())];
    }
    match run::create(state, successor).ok().filter(|_| signal.is_for_key) {
        Some(created) => [created, vec![received(successor.id, signal.clone())]].concat(),
        None => vec![not_taken(from, signal.name.clone(), signal.data.clone())],
    }
}
