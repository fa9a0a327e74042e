//! Maintains the inbox of a run whose steps wait for events with `since: run`.

use alloc::{boxed::Box, vec::Vec};

use crate::{
    command::request::CreateRun,
    model::{
        child::Role,
        following::EventInbox,
        ids::{RunId, StepIx},
        run::Run,
    },
    state::State,
};

/// Gives a new run an inbox if it needs one. A retry already has the inbox of the earlier run.
pub(super) fn open_inbox(state: &mut State, create: &CreateRun) {
    if create.block != 0 || create.inbox.is_some() {
        return release(state, create);
    }
    let definition = state.definitions.get(&create.definition);
    if definition.is_some_and(|definition| definition.all_steps().any(|step| step.options.since_run)) {
        let since = state.meta.seq + 1; // the number of the event that creates the run
        let inbox = EventInbox { since, taken: Vec::new(), releases: 0 };
        state.change_run(create.id, |run| run.inbox = Some(Box::new(inbox)));
    }
}

/// Gives back the events of the steps that a retried run or block executes again.
fn release(state: &mut State, create: &CreateRun) {
    let Some(run) = state.runs.get(&create.id).filter(|run| may_repeat_steps(state, run)) else { return };
    let (owner, prefix) = path_of(state, run);
    let Some(inbox) = &owner.inbox else { return };
    let mut taken = inbox.taken.clone();
    let is_kept = |step| !is_repeated(run, &step);
    taken.retain(|(_, path)| {
        path.strip_prefix(&prefix[..]).and_then(<[_]>::first).is_none_or(|step| is_kept(*step))
    });
    if taken.len() < inbox.taken.len() {
        let inbox = EventInbox { since: inbox.since, taken, releases: inbox.releases + 1 };
        state.change_run(owner.id, |run| run.inbox = Some(Box::new(inbox)));
    }
}

/// Whether a new run executes a step, or one item of it, instead of reusing its result.
pub(super) fn is_repeated(run: &Run, &(place, index): &(StepIx, u32)) -> bool {
    // A continued block has no items. It gives its input back when its child run is created.
    let mut kept = run.kept.iter().filter(|kept| kept.step == place).map(|kept| &kept.items);
    !run.steps.get(usize::from(place)).is_some_and(|step| step.status.is_terminal())
        && !kept.any(|items| items.is_empty() || items.binary_search_by_key(&index, |item| item.0).is_ok())
}

pub(super) fn may_repeat_steps(state: &State, run: &Run) -> bool {
    let Some((round, (parent, _))) = run.round().zip(run.block_step()) else { return run.block == 0 };
    let is_in_retry = || state.runs.get(&parent).is_some_and(|parent| parent.earlier.is_some());
    round.failures > 0 || (round.index == 0 && is_in_retry())
}

/// Returns the workflow's run, and the path from there to `run`.
pub(crate) fn path_of<'s>(state: &'s State, mut run: &'s Run) -> (&'s Run, Vec<(StepIx, u32)>) {
    let mut path = Vec::new();
    while let Some(parent) = run.parent.as_ref().filter(|_| run.block != 0)
        && let Some(outer) = state.runs.get(&parent.run)
    {
        path.push(match parent.role {
            Role::Item { step, index } | Role::Call { step, index } => (step, index),
            Role::Round { step, .. } => (step, run.round().map_or(0, |round| round.index)),
            Role::Step(_) | Role::Handler(_) => (StepIx::MAX, 0), // a handler is never reused
        });
        run = outer;
    }
    path.reverse();
    (run, path)
}

pub(super) fn taken(state: &mut State, owner: RunId, seq: u64, run: RunId, step: StepIx) {
    let Some((_, mut path)) = state.runs.get(&run).map(|run| path_of(state, run)) else { return };
    path.push((step, 0));
    state.change_run(owner, |run| {
        if let Some(inbox) = &mut run.inbox
            && let Err(place) = inbox.taken.binary_search_by_key(&seq, |(taken, _)| *taken)
        {
            inbox.taken.insert(place, (seq, path.into()));
        }
    });
}
