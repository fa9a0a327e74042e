//! The public form of the events about interrupted and absent attempts.

use orc_domain::{AttemptEvent, Reassign};

use super::view::{EventContent, Names, of_cluster, of_component, of_run, of_task};
use crate::render::time;

pub(super) fn kind(event: &AttemptEvent) -> &'static str {
    match event {
        AttemptEvent::Interrupted { .. } => "task.attemptInterrupted",
        AttemptEvent::Absent { .. } => "task.workerAbsent",
        AttemptEvent::Returned { .. } => "task.workerReturned",
        AttemptEvent::Postponed { .. } | AttemptEvent::Extended { .. } => "task.deadlinePostponed",
        AttemptEvent::RunPostponed { .. } => "workflow.deadlinePostponed",
        AttemptEvent::Resent { .. } => "task.assignmentResent",
        AttemptEvent::ProcessStarted { .. } => "component.processStarted",
        AttemptEvent::WorkerAwaited { .. } => "component.awaited",
        AttemptEvent::OutageEnded { .. } => "cluster.outageEnded",
        AttemptEvent::LimitsRenewed { .. } => "cluster.limitsRenewed",
    }
}

pub(super) fn describe(event: &AttemptEvent, names: &dyn Names) -> EventContent {
    let with_until = |content: EventContent, until| content.and(|data| data.text("until", time(until)));
    match event {
        AttemptEvent::Interrupted { task, cause } => {
            of_task(*task, names).and(|data| data.text("cause", cause.name()))
        }
        AttemptEvent::Absent { task, absence } => of_task(*task, names).and(|data| {
            data.with("exclusive", absence.is_exclusive)
                .with("reassignable", absence.reassign == Reassign::Now)
                .maybe("until", absence.until.map(|at| time(at).to_string()))
        }),
        AttemptEvent::Returned { task, until }
        | AttemptEvent::Postponed { task, until }
        | AttemptEvent::Extended { task, until } => with_until(of_task(*task, names), *until),
        AttemptEvent::Resent { task, deadline } => {
            of_task(*task, names).and(|data| data.text("deadline", time(*deadline)))
        }
        AttemptEvent::RunPostponed { run, until, .. } => with_until(of_run(*run, names), *until),
        AttemptEvent::ProcessStarted { component, .. } => of_component(component),
        AttemptEvent::WorkerAwaited { component, until } => with_until(of_component(component), *until),
        AttemptEvent::OutageEnded { length } => {
            of_cluster().and(|data| data.with("durationMs", orc_api::Millis::from(*length).0))
        }
        AttemptEvent::LimitsRenewed { until } => with_until(of_cluster(), *until),
    }
}
