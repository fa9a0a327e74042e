//! Finds the failed tests of a run. They are stored once, in the output of the step that ran them.

use orc_actors::plan::reuse::last_round;
use orc_api::{TestReport, abilities::REPORTS};
use orc_domain::{Definition, FailedStep, Role, Run, Step, StepDef, StepKind, StepStatus};
use orc_raft::error::ReadError;
use serde::Deserialize;

use super::Cluster;

/// A count of failed tests reads at most this many runs and child runs.
const RUNS_MAX: usize = 1_000;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Output {
    test_report: TestReport,
}

impl Cluster {
    /// Returns `None` unless the step has reported a failed test. Hides masked values.
    pub async fn failed_tests(&self, failed: &FailedStep) -> Result<Option<TestReport>, ReadError> {
        let Some(run) = self.find_run(failed.run).await? else { return Ok(None) };
        let Some(definition) = self.find_definition(run.definition).await? else { return Ok(None) };
        let index = definition.block(run.block).iter().position(|step| step.id == failed.step);
        let report = index.and_then(|index| report_of(run.steps.get(index)?));
        let Some(mut report) = report.filter(|report| !report.failures.is_empty()) else { return Ok(None) };
        let masks = self.masks_of(&run).await?;
        for test in &mut report.failures {
            masks.hide_in_texts([&mut test.name, &mut test.message]);
        }
        Ok(Some(report))
    }

    /// Counts the failed tests of the steps that passed, also in items and in the last round of each block.
    pub async fn failed_test_count(&self, run: &Run, definition: &Definition) -> Result<u32, ReadError> {
        let may_report = |step: &StepDef| {
            step.labels.contains_key(REPORTS.label)
                || (run.origin.git.is_some() && matches!(step.kind, StepKind::Workflow { .. }))
        };
        if !definition.all_steps().any(may_report) {
            return Ok(0);
        }
        let (mut open, mut count) = (vec![run.id], 0_u32);
        for _ in 0..RUNS_MAX {
            let Some(id) = open.pop() else { break };
            let Some(run) = self.find_run(id).await? else { continue };
            let Some(definition) = self.find_definition(run.definition).await? else { continue };
            for (step, defined) in run.steps.iter().zip(definition.block(run.block)) {
                // A block may repeat the output of its inner step.
                if step.status == StepStatus::Completed && matches!(defined.kind, StepKind::Task { .. }) {
                    count = count.saturating_add(report_of(step).map_or(0, |report| report.failed));
                }
            }
            for (child, role) in self.children_of(&run).await? {
                if !matches!(role, Role::Round { step, .. } if last_round(&run, step) != Some(child)) {
                    open.push(child);
                }
            }
        }
        Ok(count)
    }
}

fn report_of(step: &Step) -> Option<TestReport> {
    serde_json::from_str::<Output>(step.output.as_ref()?.as_str()).ok().map(|output| output.test_report)
}
