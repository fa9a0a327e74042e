//! Decisions about the leader's event processing: delivering events to waiting steps, and recording triggers
//! that could not start a run.

use alloc::{format, string::ToString, vec, vec::Vec};

use crate::{
    command::rejection::Rejection,
    decide::{Decided, begin::StepContext, rivals, run::live, step},
    event::Event,
    model::{
        following::{EventCursor, EventInbox, EventWait, SkippedStarts},
        ids::{Json, RunId, StepIx},
        run::{Failure, Run},
        step::{Step, StepOutcome, StepStatus, Work},
        workflow::WorkflowEvent,
    },
    state::State,
};

/// Delivers an event to a step, but only if the step was already waiting when the event happened. A step with
/// `since: run` accepts any event that is still in the inbox of its run.
pub(super) fn deliver_event(
    state: &State,
    id: RunId,
    step: StepIx,
    seq: u64,
    given: &Result<Json, Failure>,
) -> Decided {
    let run = live(state, id)?;
    let inbox = inbox_of(state, run);
    let steps = state.definitions.get(&run.definition).map(|definition| definition.block(run.block));
    let since_run =
        steps.and_then(|steps| steps.get(usize::from(step))).is_some_and(|step| step.options.since_run);
    let accepts = |wait: &EventWait| match inbox {
        Some((_, inbox)) if since_run => inbox.offers(seq),
        Some(_) | None => wait.since < seq,
    };
    let waits = |step: &&Step| {
        step.status == StepStatus::Waiting
            && matches!(step.work.as_deref(), Some(Work::Event(wait)) if accepts(wait))
    };
    // The leader offers a stored event again, but any other event only once.
    let must_wait = || {
        since_run
            && state.has(crate::RuleChange::SignalsAreKept)
            && !rivals::may_take_input(StepContext::new(state, run, step))
    };
    if seq > state.meta.seq || run.steps.get(usize::from(step)).filter(waits).is_none() || must_wait() {
        return Err(Rejection::EventNotAwaited { run: id, step });
    }
    let failed = |failure| vec![Event::StepEnded { run: id, step, outcome: StepOutcome::Failed(failure) }];
    Ok(match (given, inbox) {
        (Err(failure), _) => failed(failure.clone()),
        (Ok(event), Some((owner, inbox))) if inbox.taken.len() < EventInbox::TAKEN_MAX => {
            let mut events = vec![Event::EventTaken { run: id, step, owner, seq }];
            events.extend(step::complete(state, run, step, event.clone()));
            events
        }
        (Ok(_), Some(_)) if since_run => {
            let limit = EventInbox::TAKEN_MAX;
            let message =
                format!("the run has taken {limit} events, which is the limit: continue in a new run");
            failed(Failure::new("LIMIT_EXCEEDED", message))
        }
        (Ok(event), _) => step::complete(state, run, step, event.clone()),
    })
}

/// Finds the inbox that a run uses, and the run that owns it.
fn inbox_of<'s>(state: &'s State, mut run: &'s Run) -> Option<(RunId, &'s EventInbox)> {
    while run.block != 0 {
        run = state.runs.get(&run.parent.as_ref()?.run)?;
    }
    Some((run.id, run.inbox.as_deref()?))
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
