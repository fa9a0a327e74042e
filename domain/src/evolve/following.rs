//! Maintains the inbox of a run whose steps wait for events with `since: run`.

use alloc::{boxed::Box, vec::Vec};

use crate::{
    command::request::CreateRun,
    model::{following::EventInbox, ids::RunId},
    state::State,
};

/// Gives a new run an inbox if it needs one. A retry already has the inbox of the earlier run.
pub(super) fn open_inbox(state: &mut State, create: &CreateRun) {
    if create.block != 0 || create.extension.inbox.is_some() {
        return;
    }
    let is_needed = state.definitions.get(&create.definition).is_some_and(|definition| {
        let mut steps = definition.steps.iter().chain(definition.blocks.iter().flatten());
        definition.options.uses_pipeline_forms && steps.any(|step| step.options.since_run)
    });
    if is_needed {
        let since = state.meta.seq + 1; // the number of the event that creates the run
        let inbox = EventInbox { since, taken: Vec::new() };
        state.change_run(create.id, |run| run.extension.inbox = Some(Box::new(inbox)));
    }
}

pub(super) fn taken(state: &mut State, owner: RunId, seq: u64) {
    state.change_run(owner, |run| {
        if let Some(inbox) = &mut run.extension.inbox
            && let Err(place) = inbox.taken.binary_search(&seq)
        {
            inbox.taken.insert(place, seq);
        }
    });
}
