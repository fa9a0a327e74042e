//! Decisions about scheduling settings: their evaluation, the limits of actions, and the scheduler's timers.

use alloc::{string::ToString, vec, vec::Vec};
use core::time::Duration;

use crate::{
    command::rejection::{Limited, Rejection},
    decide::{Decided, legacy, step, workspace},
    event::Event,
    model::{
        definition::{StepDef, StepKind},
        evaluation::Evaluation,
        ids::{ActionName, RunId, TaskId, Text},
        run::Failure,
        scheduling::{RateLimit, RateWindow, SchedulerRow, Scheduling, SchedulingEvent},
        step::EvalPoint,
    },
    rules::Rules,
    state::State,
};

/// The maximum number of actions that have a limit.
const ACTION_LIMITS_MAX: u32 = 1_000;

/// Whether the leader must evaluate where or when the step's task runs. For an agent, the leader adds the
/// label of its provider.
pub(super) fn needs_evaluation(state: &State, step: &StepDef) -> bool {
    let StepKind::Task { .. } = &step.kind else { return false };
    let is_templated = step.options.scheduling.as_ref().is_some_and(|scheduling| !scheduling.is_fixed());
    is_templated || (step.facts().is_agent && state.rules() >= Rules::V3)
}

/// Records an evaluation. If it starts a task, the task receives the evaluated scheduling settings.
pub(super) fn record_evaluation(
    state: &State,
    run: RunId,
    point: EvalPoint,
    evaluation: &Evaluation,
) -> Decided {
    let (Evaluation::Scheduled { found, scheduling }, EvalPoint::Step(place)) = (evaluation, point) else {
        return step::record_evaluation(state, run, point, evaluation);
    };
    legacy::reject_scheduling(state)?;
    if let Err(error) = scheduling.check() {
        let failed = Evaluation::Failed(Failure::new("EXPRESSION_FAILED", error.to_string()));
        return step::record_evaluation(state, run, point, &failed);
    }
    let mut events = step::record_evaluation(state, run, point, found)?;
    if events.iter().any(|event| matches!(event, Event::StepStarted { .. })) {
        let (task, scheduling) = (TaskId::Step(run, place), scheduling.clone());
        events.push(Event::Scheduling(SchedulingEvent::TaskScheduled { task, scheduling }));
    }
    Ok(events)
}

/// Checks the settings of a new standalone task.
pub(super) fn check(state: &State, scheduling: &Scheduling) -> Result<(), Rejection> {
    legacy::reject_scheduling(state)?;
    scheduling.check().map_err(|error| Rejection::Invalid(error.to_string()))?;
    if state.lacks_windows_for(&scheduling.rate_limits) {
        return Err(Rejection::LimitExceeded { what: Limited::RateKeys, limit: RateWindow::COUNT_MAX });
    }
    Ok(())
}

pub(super) fn limit_action(state: &State, action: &ActionName, rate: Option<(u32, Duration)>) -> Decided {
    legacy::reject_scheduling(state)?;
    if let Some((limit, per)) = rate {
        RateLimit::check(limit, per).map_err(|error| Rejection::Invalid(error.to_string()))?;
    }
    let limit = rate.map(|(limit, per)| RateLimit::of_action(action, limit, per));
    let known = state.action_limits().get(action);
    if known == limit.as_ref() {
        return Ok(Vec::new());
    }
    if known.is_none() && state.action_limits().len() >= ACTION_LIMITS_MAX as usize {
        return Err(Rejection::LimitExceeded { what: Limited::ActionLimits, limit: ACTION_LIMITS_MAX });
    }
    Ok(vec![Event::Scheduling(SchedulingEvent::ActionLimited { action: action.clone(), limit })])
}

/// Handles the expired deadline of a row.
pub(super) fn due(state: &State, row: &Text) -> Vec<Event> {
    match state.scheduler.get(row).expect("a row in the index exists") {
        SchedulerRow::Window(RateWindow { rate, .. }) => {
            vec![Event::Scheduling(SchedulingEvent::WindowMoved { key: rate.key.clone(), per: rate.per })]
        }
        SchedulerRow::Absence(disk, _) => workspace::give_up_disk(state, disk),
        SchedulerRow::ActionLimit(..)
        | SchedulerRow::Turn(..)
        | SchedulerRow::Rotation(..)
        | SchedulerRow::LastTurns(..)
        | SchedulerRow::ReservedToken(_)
        | SchedulerRow::VersionGaps(_)
        | SchedulerRow::Retries(..)
        | SchedulerRow::Newest(_) => {
            unreachable!("this kind of row has no deadline")
        }
    }
}
