//! Maintains the mailboxes of runs, and gives back the signals of steps that are repeated or have lost a join.

use alloc::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    vec::Vec,
};

use crate::{
    Awaited, CreateRun, Definition, Event, FlowEvent, Parent, Repeat, Role, RuleChange, Run, RunId,
    RunStatus, Signal, SignalEvent, State, Step, StepIx, StepOutcome, TaskId, TaskJournal,
    decide::{begin::StepContext, join},
    evolve::following::{is_repeated, may_repeat_steps, path_of},
    model::following::StepPath,
};

pub(super) fn changed(state: &mut State, event: &SignalEvent) {
    match event {
        SignalEvent::SentToKey { run, name, data } => {
            add(state, *run, Signal::new(name.clone(), data.clone(), true))
        }
        SignalEvent::Taken { owner, name, run, step } => {
            let Some((_, mut path)) = state.runs.get(run).map(|run| path_of(state, run)) else { return };
            let journal = state.journal_of(TaskId::Step(*run, *step));
            match journal.and_then(|journal| journal.wait_for(&Awaited::Signal(name.clone()))) {
                Some(wait) => path.extend([(*step, TaskJournal::OWN_WAITS), (0, wait.number)]),
                None => path.push((*step, 0)),
            }
            let definition = definition_of(state, *owner);
            state.change_run(*owner, |run| {
                let mailbox = run.mailbox_mut();
                let oldest =
                    mailbox.signals.iter_mut().find(|signal| signal.is_waiting() && signal.name == *name);
                oldest.expect("only a waiting signal is taken").taken_by = Some(path.into());
                mailbox.trim(definition.as_deref());
            });
        }
        SignalEvent::PassedOn { run, signal } => state.change_run(*run, |run| {
            let signals = &mut run.mailbox_mut().signals;
            signals.remove(
                signals.iter().position(|own| own == signal).expect("only a waiting signal is passed on"),
            );
        }),
        SignalEvent::KeyPassed { run, to } => {
            let key = state.runs.get(run).and_then(|run| run.dedupe.clone());
            state.change_run(*run, |run| run.mailbox_mut().has_passed_key = true);
            state.change_run(*to, |run| run.dedupe = key);
        }
        SignalEvent::NotTaken { .. } => {} // the signal stays for a retry
    }
}

fn definition_of(state: &State, run: RunId) -> Option<Arc<Definition>> {
    state.definitions.share(&state.runs.get(&run)?.definition)
}

pub(super) fn add(state: &mut State, run: RunId, signal: Signal) {
    state.change_run(run, |run| run.mailbox_mut().signals.push(signal));
}

/// Runs while the steps and runs that an event ends are still as they were.
pub(super) fn before(state: &mut State, event: &Event) {
    match event {
        _ if !state.has(RuleChange::SignalsAreKept) => {}
        Event::Flow { run, event } => {
            if let FlowEvent::Joined { step } = **event
                && let Some(run) = state.runs.get(run)
            {
                let losers = join::losers(StepContext::new(state, run, step));
                give_back(state, run.id, |(member, _)| losers.contains(member));
            }
        }
        Event::ItemEnded { run, step, index, outcome } if !matches!(outcome, StepOutcome::Completed(_)) => {
            let join =
                state.runs.get(run).and_then(|run| StepContext::new(state, run, *step).step().options.join);
            if join.is_some_and(|join| join.cancel) {
                give_back(state, *run, |item| *item == (*step, *index));
            }
        }
        Event::RunEnded { run, parent: Some(parent), status, .. } if *status != RunStatus::Completed => {
            if let Parent { run: caller, role: Role::Call { step, index }, .. } = **parent {
                give_back(state, caller, |call| *call == (step, index));
            }
            hold_for_next_try(state, *run);
        }
        _ => {}
    }
}

pub(super) fn run_created(state: &mut State, create: &CreateRun) {
    let Some(run) = state.runs.share(&create.id).filter(|_| state.has(RuleChange::SignalsAreKept)) else {
        return;
    };
    take_over_from_earlier_try(state, &run);
    if may_repeat_steps(state, &run) {
        give_back_by_path(state, run.id, |path| needs_signals_again(&run, path));
    }
    note_continuation(state, &run);
}

/// A journal that continues has its signals.
fn needs_signals_again(run: &Run, path: &[(StepIx, u32)]) -> bool {
    let Some(outer) = path.first() else { return false };
    is_repeated(run, outer) && !run.steps.get(usize::from(outer.0)).is_some_and(|step| continues(step, path))
}

/// Whether the path, which begins at `step`, leads into a journal that continues.
fn continues(step: &Step, path: &[(StepIx, u32)]) -> bool {
    let [(_, index), inner @ ..] = path else { return false };
    let mut carried =
        step.continued.iter().filter(|(own, _)| own == index).flat_map(|(_, item)| &item.carried);
    step.journal.is_some()
        || carried
            .any(|(place, step)| inner.first().is_some_and(|at| at.0 == *place) && continues(step, inner))
}

/// Follows the continued items of a `foreach` to their new indexes. An item that is gone gives its signals back.
pub(super) fn move_items(state: &mut State, id: RunId, place: StepIx, moves: &BTreeMap<u32, Option<u32>>) {
    give_back(state, id, |(step, index)| *step == place && moves.get(index) == Some(&None));
    let Some(run) = state.runs.get(&id) else { return };
    let (_, prefix) = path_of(state, run);
    let moved = |path: &StepPath| {
        let (_, index) = path.strip_prefix(&prefix[..])?.first().filter(|(step, _)| *step == place)?;
        let mut path = path.to_vec();
        path[prefix.len()].1 = (*moves.get(index)?)?;
        Some(path)
    };
    for owner in mailbox_owners(state, run) {
        state.change_run(owner, |owner| {
            let signals = owner.mailbox_mut().signals.iter_mut().filter(|signal| signal.held_for.is_empty());
            for path in signals.filter_map(|signal| signal.taken_by.as_mut()) {
                *path = moved(path).map_or_else(|| path.clone(), Into::into);
            }
        });
    }
}

fn mailbox_owners(state: &State, run: &Run) -> Vec<RunId> {
    state.runs_within_workflow(run).filter(|run| run.mailbox.is_some()).map(|run| run.id).collect()
}

/// Lets the signals wait again that these steps of a run have taken, or any steps inside them.
fn give_back(state: &mut State, id: RunId, is_chosen: impl Fn(&(StepIx, u32)) -> bool) {
    give_back_by_path(state, id, |path| path.first().is_some_and(&is_chosen));
}

/// Lets the signals wait again that a function has taken with the ended waits of these numbers.
pub(super) fn give_back_of_waits(state: &mut State, task: TaskId, numbers: &[u32]) {
    let Some((run, place)) = task.step().and_then(|(run, place)| Some((state.runs.get(&run)?, place))) else {
        return;
    };
    let (owners, (_, mut prefix)) = (mailbox_owners(state, run), path_of(state, run));
    prefix.push((place, TaskJournal::OWN_WAITS));
    let number_of = |path: &StepPath| match path.strip_prefix(&prefix[..])? {
        [(_, number)] => Some(*number),
        _ => None,
    };
    if let Some(owner) = owner_with_gap(state, &owners, numbers, number_of) {
        state.change_run(owner, |owner| owner.mailbox_mut().has_gap = true);
    }
    let is_chosen =
        |path: &StepPath| number_of(path).is_some_and(|number| numbers.binary_search(&number).is_ok());
    for owner in owners {
        state.change_run(owner, |owner| owner.mailbox_mut().give_back(is_chosen));
    }
}

/// The run that has forgotten the signal of one of these waits. A mailbox lists only the latest forgotten wait of a
/// function, so an earlier wait whose signal is not kept has been forgotten too.
fn owner_with_gap(
    state: &State,
    owners: &[RunId],
    numbers: &[u32],
    number_of: impl Fn(&StepPath) -> Option<u32> + Copy,
) -> Option<RunId> {
    let mailboxes = || owners.iter().filter_map(|id| Some((*id, state.runs.get(id)?.mailbox.as_deref()?)));
    let (latest, owner) = mailboxes()
        .flat_map(|(id, all)| all.forgotten.iter().filter_map(move |path| Some((number_of(path)?, id))))
        .max()?;
    let taken = mailboxes().flat_map(|(_, all)| &all.signals).filter_map(|signal| signal.taken_by.as_ref());
    let kept = BTreeSet::from_iter(taken.filter_map(number_of));
    numbers.iter().any(|number| *number <= latest && !kept.contains(number)).then_some(owner)
}

/// `is_chosen` gets the path from the run to the step that has taken a signal.
fn give_back_by_path(state: &mut State, id: RunId, is_chosen: impl Fn(&[(StepIx, u32)]) -> bool) {
    let Some(run) = state.runs.get(&id) else { return };
    let owners = mailbox_owners(state, run);
    if owners.is_empty() {
        return;
    }
    let (_, prefix) = path_of(state, run);
    let is_inside = |path: &StepPath| path.strip_prefix(&prefix[..]).is_some_and(&is_chosen);
    for owner in owners {
        state.change_run(owner, |owner| owner.mailbox_mut().give_back(is_inside));
    }
}

/// The parent of a child run, and the step with the index of its item or round. All tries of the child have the same.
fn place_in_parent(run: &Run) -> Option<(RunId, (StepIx, u32))> {
    let parent = run.parent.as_ref()?;
    let place = match parent.role {
        Role::Item { step, index } => (step, index),
        Role::Round { step, .. } => (step, run.round()?.index),
        Role::Step(step) => (step, 0),
        Role::Call { .. } | Role::Handler(_) => return None,
    };
    Some((parent.run, place))
}

fn hold_for_next_try(state: &mut State, id: RunId) {
    let found = state.runs.get(&id).and_then(|run| Some((run.mailbox_for_retry()?, place_in_parent(run)?)));
    let Some((mut own, (parent, place))) = found else { return };
    own.signals.iter_mut().for_each(|signal| signal.held_for.insert(0, place));
    let definition = definition_of(state, parent);
    state.change_run(parent, |parent| parent.mailbox_mut().take_over(*own, definition.as_deref()));
}

fn take_over_from_earlier_try(state: &mut State, run: &Run) {
    let Some((parent, place)) = place_in_parent(run) else { return };
    let is_held = |signal: &Signal| signal.held_for.first() == Some(&place);
    let mailbox = state.runs.get(&parent).and_then(|parent| parent.mailbox.as_deref());
    let mut held =
        Vec::from_iter(mailbox.iter().flat_map(|all| &all.signals).filter(|signal| is_held(signal)).cloned());
    if !held.is_empty() {
        held.iter_mut().for_each(|signal| _ = signal.held_for.remove(0));
        state.change_run(parent, |parent| parent.mailbox_mut().signals.retain(|signal| !is_held(signal)));
        state.change_run(run.id, |run| run.mailbox_mut().signals = held);
        // A new try of an item begins again, although it is not a retry itself.
        give_back_by_path(state, run.id, |path| needs_signals_again(run, path));
    }
}

fn note_continuation(state: &mut State, run: &Run) {
    let earlier = run.earlier.filter(|earlier| earlier.how == Repeat::Detached && run.dedupe.is_none());
    let Some(starter) =
        earlier.and_then(|earlier| state.runs_within_workflow(state.runs.get(&earlier.run)?).last())
    else {
        return;
    };
    let name = |run: &Run| run.origin.concurrency_name(&run.workflow, state.rules());
    let count = starter.mailbox.as_ref().map_or(0, |mailbox| mailbox.continuations.len());
    if starter.dedupe.is_some() && name(starter) == name(run) && count < 2 {
        state.change_run(starter.id, |starter| starter.mailbox_mut().continuations.push(run.id));
    }
}
