//! Decisions about `stop` steps, which end a block or the whole run early.

use alloc::{format, vec::Vec};

use crate::{
    decide::begin::StepContext,
    event::Event,
    model::{
        child::Role,
        control::{FlowEvent, Stopped},
        flow::{Stop, StopAs},
        ids::{Json, Text},
        run::Failure,
        step::{Skip, StepOutcome},
    },
};

/// Stops every run from the step's own run up to the target. They stop together, so none of them starts
/// another step. A `stop` never leaves a handler, a call or a called workflow.
pub(super) fn execute(
    context: StepContext<'_>,
    stop: &Stop,
    outputs: Option<&Json>,
    reason: Option<&Text>,
) -> Vec<Event> {
    let by = context.step().id.clone();
    let reason = reason.cloned().unwrap_or_else(|| format!("stopped by step `{by}`").into());
    let reason = failure(reason).cut(Failure::HISTORY_BYTES_MAX).message;
    let output = outputs.cloned().unwrap_or_else(Json::null);
    let (mut events, mut step) = (Vec::new(), context.place);
    for run in context.runs() {
        let above = match run.parent.as_ref().map(|parent| parent.role) {
            Some(Role::Item { step, .. } | Role::Round { step, .. }) => {
                (run.block != stop.block).then_some(step)
            }
            Some(Role::Step(_) | Role::Call { .. } | Role::Handler(_)) | None => None,
        };
        // Only the target may evaluate its own outputs.
        let outputs = if above.is_some() { Some(output.clone()) } else { outputs.cloned() };
        let stopped =
            Stopped { by: by.clone(), step, ends_as: stop.ends_as, outputs, reason: reason.clone() };
        events.push(FlowEvent::Stopped(stopped).of(run.id));
        let Some(above) = above else { break };
        step = above;
    }
    events.push(context.ended(match stop.ends_as {
        StopAs::Completed => StepOutcome::Completed(output),
        StopAs::Failed => StepOutcome::Failed(failure(reason)),
        StopAs::Cancelled => StepOutcome::Cancelled(reason),
    }));
    events
}

pub(crate) fn failure(reason: Text) -> Failure {
    Failure::new("STOPPED", reason)
}

impl Stopped {
    /// The outcome of the steps that had not started.
    pub(super) fn of_pending_step(&self) -> StepOutcome {
        let reason = self.reason.clone();
        match self.ends_as {
            StopAs::Completed => StepOutcome::Skipped { why: Skip::Gated, reason },
            StopAs::Failed => StepOutcome::Skipped { why: Skip::Failure, reason },
            StopAs::Cancelled => StepOutcome::Cancelled(reason),
        }
    }
}
