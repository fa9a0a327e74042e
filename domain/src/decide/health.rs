//! Creates the events that report errors and recoveries, such as a failed run, a component that did not
//! reconnect, or a successful retry.

use alloc::{vec, vec::Vec};

use crate::{
    event::Event,
    model::{
        health::{ErrorContext, HealthEvent, HealthReport},
        ids::{ComponentId, RunId, Text},
        run::Failure,
        task::Task,
    },
    state::State,
};

fn raised(code: &str, message: Text, concerned: ErrorContext) -> Event {
    Event::Health(HealthEvent::Raised { code: code.into(), message, concerned, count: 1 })
}

pub(super) fn run_failed(run: RunId, failure: &Failure) -> Vec<Event> {
    let message = alloc::format!("{}: {}", failure.code, failure.message);
    vec![raised(
        "WORKFLOW_FAILED",
        message.into(),
        ErrorContext { run: Some(run), ..ErrorContext::default() },
    )]
}

/// Reports a component that did not reconnect within its grace period.
pub(super) fn component_not_reconnected(state: &State, id: &ComponentId) -> Vec<Event> {
    let grace = state.config().disconnect_grace.as_millis();
    let message = alloc::format!("component {id} did not come back within {grace} ms");
    let concerned = ErrorContext { component: Some(id.clone()), ..ErrorContext::default() };
    vec![raised("COMPONENT_TIMEOUT", message.into(), concerned)]
}

/// The failures in the task's history, oldest first.
fn failures(task: &Task) -> impl DoubleEndedIterator<Item = &Failure> {
    task.history.iter().filter_map(|attempt| attempt.failure.as_ref())
}

/// Reports a task that completed after a failed attempt.
pub(super) fn recovered(task: &Task) -> Option<Event> {
    let failure = failures(task).next_back()?.clone();
    Some(Event::Health(HealthEvent::Recovered { task: task.id, failure, attempts: task.attempts }))
}

/// Reports a task that failed permanently.
pub(super) fn task_failed(task: &Task, failure: &Failure) -> Vec<Event> {
    let concerned = ErrorContext {
        run: task.id.step().map(|(run, _)| run),
        task: Some(task.id),
        component: task.assignment.as_ref().map(|assignment| assignment.component.clone()),
    };
    let message = alloc::format!("{}: {}", failure.code, failure.message);
    let mut events = vec![raised("TASK_FAILED", message.into(), concerned)];
    if let Some(original) = failures(task).next().cloned() {
        let (failure, attempts) = (failure.clone(), task.attempts);
        events.push(Event::Health(HealthEvent::RecoveryFailed {
            task: task.id,
            original,
            failure,
            attempts,
        }));
    }
    events
}

/// Records an error or a health check that a node has reported. A health check is recorded even if its result
/// is unchanged.
pub(super) fn report(state: &State, report: &HealthEvent) -> Vec<Event> {
    let wanted = match report {
        HealthEvent::HealthChecked(HealthReport { .. }) => state.config().switches.monitoring,
        HealthEvent::Raised { .. } | HealthEvent::Recovered { .. } | HealthEvent::RecoveryFailed { .. } => {
            true
        }
    };
    if wanted { vec![Event::Health(report.clone())] } else { Vec::new() }
}
