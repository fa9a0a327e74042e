//! Decisions about the leader's event processing: delivering events to waiting steps, and recording triggers
//! that could not start a run.

use alloc::{format, string::ToString, vec, vec::Vec};

use crate::{
    command::rejection::Rejection,
    decide::{Decided, run::live, step},
    event::Event,
    model::{
        following::{EventCursor, SkippedStarts},
        ids::{Json, RunId, StepIx},
        run::Failure,
        step::{Step, StepOutcome, StepStatus, Work},
        workflow::WorkflowEvent,
    },
    state::State,
};

/// Delivers an event to a step, but only if the step was already waiting when the event happened.
pub(super) fn deliver_event(
    state: &State,
    id: RunId,
    step: StepIx,
    seq: u64,
    given: &Result<Json, Failure>,
) -> Decided {
    let run = live(state, id)?;
    let waits = |step: &&Step| {
        step.status == StepStatus::Waiting
            && matches!(step.work.as_deref(), Some(Work::Event(wait)) if wait.since < seq)
    };
    if seq > state.meta.seq || run.steps.get(usize::from(step)).filter(waits).is_none() {
        return Err(Rejection::EventNotAwaited { run: id, step });
    }
    Ok(match given {
        Ok(event) => step::complete(state, run, step, event.clone()),
        Err(failure) => {
            vec![Event::StepEnded { run: id, step, outcome: StepOutcome::Failed(failure.clone()) }]
        }
    })
}

/// Validates the new position of the leader's event cursor, and records the triggers that could not start a
/// run. Late reports from a previous leader are ignored. The cursor itself is written by `apply`.
pub(super) fn follow(state: &State, upto: EventCursor, skipped: &[SkippedStarts]) -> Decided {
    if upto.seq > state.meta.seq || upto.rev > state.meta.rev {
        return Err(Rejection::Invalid("events that have not happened cannot be followed".to_string()));
    }
    if skipped.len() > SkippedStarts::MAX {
        return Err(Rejection::Invalid(format!("at most {} reports fit one command", SkippedStarts::MAX)));
    }
    if upto <= state.meta.followed {
        return Ok(Vec::new());
    }
    let to_event = |skipped: &SkippedStarts| Event::Workflow(WorkflowEvent::StartsSkipped(skipped.clone()));
    Ok(skipped.iter().map(to_event).collect())
}
