//! Decisions about triggers with `debounce`: holding a run back, replacing it, and starting it.

use alloc::{boxed::Box, string::ToString, vec, vec::Vec};

use crate::{
    command::rejection::{Limited, Rejection},
    decide::{Decided, run, workflow},
    event::Event,
    model::{
        debounce::{DebounceId, DebounceRun, DebouncedRun},
        following::{SkippedStartCause, SkippedStarts},
        ids::RunId,
        workflow::WorkflowEvent,
    },
    state::State,
};

/// Holds a run back. It replaces the run that is held back under the same id.
pub(super) fn hold(state: &State, request: &DebounceRun) -> Decided {
    let version = request.create.origin.workflow.as_ref().map_or(0, |workflow| workflow.version);
    workflow::may_start(state, &request.id.0, version)?;
    let known = state.debounced.get(&request.id);
    match known {
        // A repeated proposal can arrive after the proposal for a later event.
        Some(known) if request.seq.is_some() && request.seq <= known.last.seq => return Ok(Vec::new()),
        Some(_) => {}
        None => within_limits(state, &request.id)?,
    }
    let (mut events, mut last) = (Vec::new(), request.clone());
    let (definition, body) = (last.create.definition, last.create.body.take());
    if !state.definitions.contains(&definition) {
        let body = body.filter(|body| body.id == definition);
        events.push(Event::DefinitionAdded(body.ok_or(Rejection::DefinitionUnknown { definition })?));
    }
    let now = state.meta.now;
    let (count, first_at) = known.map_or((1, now), |known| (known.count.saturating_add(1), known.first_at));
    let due_at = (now + last.quiet).min(first_at + last.wait_max);
    let held = DebouncedRun { last, count, first_at, due_at };
    events.push(Event::Workflow(WorkflowEvent::Debounced(Box::new(held))));
    Ok(events)
}

fn within_limits(state: &State, (workflow, _): &DebounceId) -> Result<(), Rejection> {
    let of_workflow = state.debounced.range(DebouncedRun::ids_of(workflow)).count();
    for (count, limit) in
        [(of_workflow, DebouncedRun::OF_WORKFLOW_MAX), (state.debounced.len(), DebouncedRun::COUNT_MAX)]
    {
        if count >= limit as usize {
            return Err(Rejection::LimitExceeded { what: Limited::DebouncedRuns, limit });
        }
    }
    Ok(())
}

/// Starts the run whose time has come, or reports why it cannot start.
pub(super) fn due(state: &State, id: &DebounceId) -> Vec<Event> {
    let held = state.debounced.get(id).expect("the index contains only existing rows");
    let create = held.run(state.meta.now);
    match run::create(state, &create) {
        Ok(mut events) => {
            events.push(ended(held, Some(create.id)));
            events
        }
        Err(rejection) => {
            let skipped = SkippedStarts {
                workflow: id.0.clone(),
                trigger: held.last.trigger.clone(),
                seq: held.last.seq.unwrap_or(0),
                count: held.count,
                cause: SkippedStartCause::of(&rejection),
                detail: rejection.to_string().into(),
            };
            vec![Event::Workflow(WorkflowEvent::StartsSkipped(skipped)), ended(held, None)]
        }
    }
}

pub(super) fn ended(held: &DebouncedRun, run: Option<RunId>) -> Event {
    let (id, trigger, key) = (held.last.id.clone(), held.last.trigger.clone(), held.last.key.clone());
    Event::Workflow(WorkflowEvent::DebounceEnded { id, trigger, key, run })
}
