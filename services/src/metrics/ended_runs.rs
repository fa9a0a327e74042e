//! Counts ended runs by workflow and status. All series of a workflow begin at 0 when its first run is
//! created, because `rate()` in Prometheus ignores the value with which a series appears.

use std::collections::BTreeMap;

use orc_domain::RunStatus;
use parking_lot::Mutex;
use prometheus::{IntCounter, IntCounterVec};

use crate::metrics::{factory::MetricFactory, label_values::LabelValues};

const STATUSES: [RunStatus; 4] =
    [RunStatus::Completed, RunStatus::Failed, RunStatus::Cancelled, RunStatus::TimedOut];

type Series = [(RunStatus, IntCounter); STATUSES.len()];

pub(super) struct EndedRuns {
    metric: IntCounterVec,
    workflows: LabelValues,
    /// The series of each label value. A lookup here is cheaper than one in `metric`.
    series: Mutex<BTreeMap<Box<str>, Series>>,
}

impl EndedRuns {
    pub(super) fn new(make: &MetricFactory) -> Self {
        let metric = make.counters("orc_workflow_runs_total", "Ended runs.", &["workflow", "status"]);
        EndedRuns { metric, workflows: LabelValues::default(), series: Mutex::default() }
    }

    pub(super) fn create_series(&self, workflow: &str) {
        self.with_series(workflow, |_| {});
    }

    pub(super) fn count(&self, workflow: &str, status: RunStatus) {
        self.with_series(workflow, |series| {
            series.iter().filter(|(counted, _)| *counted == status).for_each(|(_, counter)| counter.inc());
        });
    }

    fn with_series(&self, workflow: &str, update: impl FnOnce(&Series)) {
        let mut known = self.series.lock();
        if let Some(series) = known.get(workflow) {
            return update(series);
        }
        let label = self.workflows.label(workflow);
        let create = |status: RunStatus| (status, self.metric.with_label_values(&[label, status.name()]));
        update(known.entry(label.into()).or_insert_with(|| STATUSES.map(create)));
    }
}
