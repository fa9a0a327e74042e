//! Decisions about manual steps. A run offers such a step, but never waits for a person to start it.

use alloc::{format, vec, vec::Vec};

use crate::{
    command::rejection::Rejection,
    decide::{Decided, begin::StepContext, run::live, step::steps_of},
    event::Event,
    model::{
        control::{FlowEvent, Manual},
        ids::{RunId, StepIx},
        run::Run,
        step::{Skip, Step, StepOutcome, StepStatus},
    },
    state::State,
};

/// Holds back a ready manual step until a person starts it. Returns `None` if the step may begin.
pub(super) fn hold(context: StepContext<'_>) -> Option<Vec<Event>> {
    let (def, step) = (context.step(), context.progress());
    match step.manual {
        _ if !def.options.manual => None,
        Some(Manual::Played) => None,
        Some(Manual::Offered) => Some(Vec::new()),
        // A step is offered only if its `if` is true.
        None if def.only_if.is_some() && step.status == StepStatus::Pending => {
            Some(vec![context.await_evaluation()])
        }
        None => Some(vec![FlowEvent::Offered { step: context.place }.of(context.run.id)]),
    }
}

pub(super) fn play(state: &State, id: RunId, place: StepIx) -> Decided {
    let run = live(state, id)?;
    let Some((def, step)) = steps_of(state, run).iter().zip(&run.steps).nth(usize::from(place)) else {
        return Err(Rejection::Invalid(format!("run {id} has no step {place}")));
    };
    let why = match step.manual {
        _ if step.is_offered() => return Ok(vec![FlowEvent::Played { step: place }.of(id)]),
        _ if !def.options.manual => "it does not have `manual: true`",
        Some(Manual::Played) => "it was started already",
        _ if step.status.is_terminal() => "it was skipped or cancelled",
        _ => "it is not offered yet, so try again when the steps before it have ended",
    };
    Err(Rejection::Invalid(format!("step `{}` cannot be started: {why}", def.id)))
}

pub(super) fn has_offered(run: &Run) -> bool {
    run.flow.as_ref().is_some_and(|flow| flow.has_offered)
}

/// Skips the offered steps if no step is executing. The caller has checked that no step can start.
pub(super) fn withdraw_offers(run: &Run) -> Vec<Event> {
    if !has_offered(run) || run.steps.iter().any(Step::is_executing) {
        return Vec::new();
    }
    let outcome =
        StepOutcome::Skipped { why: Skip::Manual, reason: "it is manual and was not started".into() };
    let offered = (0..).zip(&run.steps).filter(|(_, step)| step.is_offered());
    offered.map(|(step, _)| Event::StepEnded { run: run.id, step, outcome: outcome.clone() }).collect()
}
