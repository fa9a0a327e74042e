//! Counters and histograms of events in the cluster. Every node counts the same events.

use std::time::Duration;

use orc_domain::{BudgetEvent, RunStatus, StepOutcome};
use parking_lot::Mutex;
use prometheus::{CounterVec, Histogram, HistogramVec, IntCounter, IntCounterVec};

use crate::metrics::{
    activity::ActivityCounts, ended_runs::EndedRuns, factory::MetricFactory, label_values::LabelValues,
};

pub(super) struct EventCounters {
    pub(super) activity: Mutex<ActivityCounts>,
    actions: LabelValues,
    runs: EndedRuns,
    run_duration: Histogram,
    step_duration: HistogramVec,
    tasks: IntCounterVec,
    queue_wait: HistogramVec,
    attempt_duration: HistogramVec,
    retries: IntCounter,
    recoveries: IntCounterVec,
    state_writes: IntCounter,
    cost: CounterVec,
    guessed_cost: CounterVec,
    paying_workflows: LabelValues,
    models: LabelValues,
    missed: IntCounter,
}

impl EventCounters {
    pub(super) fn new(make: &MetricFactory, actions: LabelValues) -> Self {
        EventCounters {
            activity: Mutex::default(),
            actions,
            runs: EndedRuns::new(make),
            run_duration: make
                .work("orc_workflow_run_duration_seconds", "Time from a run's start to its end."),
            step_duration: make.work_by(
                "orc_step_duration_seconds",
                "Time from a step's start to its end, by the type of the step.",
                "type",
            ),
            tasks: make.counters("orc_tasks_total", "Ended tasks without a workflow.", &["status"]),
            queue_wait: make.work_by(
                "orc_task_queue_wait_seconds",
                "Time that a task waited for a component.",
                "action",
            ),
            attempt_duration: make.work_by(
                "orc_task_duration_seconds",
                "Time from an attempt's start to its end.",
                "action",
            ),
            retries: make.counter("orc_task_retries_total", "Attempts that failed and were tried again."),
            recoveries: make.counters(
                "orc_error_recoveries_total",
                "Ended tasks and task steps with a failed attempt.",
                &["result"],
            ),
            state_writes: make.counter("orc_state_writes_total", "State keys written or deleted."),
            cost: make.fractional_counters(
                "orc_agent_cost_usd_total",
                "US dollars that coding agents have spent.",
                &["workflow", "model"],
            ),
            guessed_cost: make.fractional_counters(
                "orc_agent_guessed_cost_usd_total",
                "The part of the agents' cost that is a guess: an answer broke off, or `orc worker --model-prices` lacks a price.",
                &["workflow", "model"],
            ),
            paying_workflows: LabelValues::default(),
            models: LabelValues::default(),
            missed: make.counter(
                "orc_metrics_entries_missed_total",
                "Log entries whose events were not counted because this node was too busy.",
            ),
        }
    }

    pub(super) fn run_created(&self, workflow: &str) {
        self.runs.create_series(workflow);
    }

    pub(super) fn run_ended(&self, workflow: Option<&str>, status: RunStatus, took: Option<Duration>) {
        self.runs.count(workflow.unwrap_or("unknown"), status);
        if let Some(took) = took {
            self.run_duration.observe(took.as_secs_f64());
        }
    }

    pub(super) fn step_ended(&self, kind: &str, took: Duration) {
        self.step_duration.with_label_values(&[kind]).observe(took.as_secs_f64());
    }

    pub(super) fn task_ended(&self, outcome: &StepOutcome) {
        self.tasks.with_label_values(&[outcome.status().name()]).inc();
    }

    pub(super) fn assigned(&self, action: &str, waited: Duration) {
        let action = self.actions.label(action);
        self.queue_wait.with_label_values(&[action]).observe(waited.as_secs_f64());
    }

    pub(super) fn attempt_ended(&self, action: &str, took: Duration) {
        let action = self.actions.label(action);
        self.attempt_duration.with_label_values(&[action]).observe(took.as_secs_f64());
    }

    pub(super) fn retried(&self) {
        self.retries.inc();
    }

    /// Counts a task that ended after at least one failed attempt.
    pub(super) fn recovery(&self, recovered: bool) {
        let result = if recovered { "recovered" } else { "failed" };
        self.recoveries.with_label_values(&[result]).inc();
    }

    pub(super) fn state_written(&self) {
        self.state_writes.inc();
    }

    pub(super) fn budget_changed(&self, event: &BudgetEvent) {
        let (BudgetEvent::Spent { amount, workflow, model, .. }
        | BudgetEvent::SpentGuess { amount, workflow, model, .. }) = event
        else {
            return;
        };
        let workflow = self.paying_workflows.label(workflow.as_deref().unwrap_or_default());
        let model = self.models.label(model.as_deref().unwrap_or("unknown"));
        self.cost.with_label_values(&[workflow, model]).inc_by(orc_api::to_usd(*amount));
        if matches!(event, BudgetEvent::SpentGuess { .. }) {
            self.guessed_cost.with_label_values(&[workflow, model]).inc_by(orc_api::to_usd(*amount));
        }
    }

    pub(super) fn missed(&self, entries: u64) {
        self.missed.inc_by(entries);
    }
}
