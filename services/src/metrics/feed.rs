//! Counts the events that this node applies. Counting never delays writes. If the counting task falls behind,
//! it skips log entries and records how many it skipped.

use std::sync::Arc;

use orc_domain::{EvalPoint, Event, Recorded};
use tokio::sync::broadcast;

use crate::{
    metrics::{
        Metrics,
        counters::EventCounters,
        tracker::{Rows, Tracker},
    },
    replica::Cluster,
};

impl Metrics {
    /// Counts events until the state is closed.
    pub async fn follow_events(
        self: Arc<Self>,
        cluster: Cluster,
        mut events: broadcast::Receiver<Arc<[Arc<Recorded>]>>,
    ) {
        self.activity().begin(cluster.now());
        let mut tracker = Tracker::default();
        loop {
            match events.recv().await {
                Ok(batch) if !batch.is_empty() => {
                    batch
                        .iter()
                        .for_each(|one| count_event(one, &mut tracker, &cluster, &self.event_counters));
                }
                Ok(_replaced) => {
                    self.event_counters.missed(1);
                    tracker.forget();
                }
                Err(broadcast::error::RecvError::Lagged(entries)) => {
                    self.event_counters.missed(entries);
                    tracker.forget();
                }
                Err(broadcast::error::RecvError::Closed) => return,
            }
        }
    }
}

pub(super) fn count_event(
    recorded: &Recorded,
    tracker: &mut Tracker,
    rows: &impl Rows,
    event_counters: &EventCounters,
) {
    let at = recorded.at;
    match &recorded.event {
        Event::RunCreated(create) => tracker.created(create, rows, event_counters),
        Event::RunStarted { run } => {
            if let Some(run) = tracker.run(*run, rows) {
                run.started = run.started.or(Some(at));
            }
        }
        Event::RunWaits { run } => tracker.suspended(run),
        Event::RunEnded { run, status, parent, .. } => {
            let seen = tracker.take_run(*run, rows);
            if seen.as_ref().is_none_or(|seen| seen.counts) {
                let took = seen.as_ref().and_then(|seen| Some(at.since(seen.started?)));
                event_counters.run_ended(seen.as_ref().and_then(|seen| seen.workflow()), *status, took);
            }
            // The list of runs, which fills the activity after a restart, has no called workflows either.
            if parent.is_none() {
                event_counters.activity.lock().run_ended(at, *status);
            }
        }
        Event::EvaluationAwaited { run, point: EvalPoint::Step(step) } => {
            tracker.step_began(*run, *step, at, false, rows);
        }
        Event::StepStarted { run, step, .. } => tracker.step_began(*run, *step, at, true, rows),
        Event::StepReturned { run, step, .. } => tracker.step_returned(*run, *step, at, event_counters),
        Event::StepEnded { run, step, outcome } => {
            tracker.step_ended(*run, *step, outcome, at, event_counters);
        }
        Event::TaskCreated(task) => tracker.task_created(task),
        Event::DependencyCompleted { task, .. } | Event::TaskRequeued { task } => {
            if let Some(task) = tracker.task(*task, rows) {
                task.queue(at);
            }
        }
        Event::TaskAssigned { task, component, .. } => {
            if let Some(task) = tracker.task(*task, rows) {
                task.assign(component, at, event_counters);
            }
        }
        Event::AttemptFailed { task, retry_at, .. } => {
            if retry_at.is_some() {
                event_counters.retried();
            }
            if let Some(task) = tracker.task(*task, rows) {
                task.attempt_failed(at, event_counters);
            }
        }
        Event::Scheduling(orc_domain::SchedulingEvent::Job(event)) => {
            if let Some(task) = event.task().and_then(|task| tracker.task(task, rows)) {
                task.waits_again(true, at, event_counters);
            }
        }
        Event::Question(_) | Event::Journal(_) => {
            if let Some(task) = recorded.event.waiting_task().and_then(|task| tracker.task(task, rows)) {
                task.waits_again(recorded.event.parked_task().is_some(), at, event_counters);
            }
        }
        Event::TaskEnded { task, outcome } => {
            event_counters.task_ended(outcome);
            tracker.task_ended(task, outcome, at, event_counters);
        }
        Event::ComponentDeregistered(component) => event_counters.activity.lock().forget(component),
        Event::StateChanged(_) => event_counters.state_written(),
        Event::Budget(event) => event_counters.budget_changed(event),
        _ => {}
    }
}
