//! Reduces a run to the fields that an agent needs to decide what to do next.

use std::collections::BTreeMap;

use orc_client::StepStatus;
use orc_client::wire::{RunReport, RunSummary, StepView};
use serde_json::{Value, json};

use crate::mcp::outcome::{stored, without_empty_fields};
use crate::mcp::shorten::shorten;

const STEPS_MAX: usize = 50;
/// Large inputs must not crowd out the steps or the outputs.
const INPUTS_BYTES_MAX: usize = 4000;
const OUTPUTS_BYTES_MAX: usize = 16_000;

pub(super) fn listed_run(run: &RunSummary) -> Value {
    without_empty_fields(json!({
        "runId": run.id,
        "workflow": run.workflow,
        "title": run.title,
        "status": run.status,
        "labels": run.labels,
        "createdAt": run.created_at,
        "durationMs": run.duration_ms,
    }))
}

pub(super) fn run(report: &RunReport) -> Value {
    let run = &report.run;
    let mut shown: Vec<(usize, &StepView)> = steps(report).enumerate().collect();
    let omitted = shown.len().checked_sub(STEPS_MAX).filter(|count| *count > 0);
    shown.sort_by_key(|(_, step)| is_uneventful(step));
    shown.truncate(STEPS_MAX);
    shown.sort_by_key(|(position, _)| *position);
    let mut counts = BTreeMap::<String, usize>::new();
    for step in steps(report) {
        *counts.entry(step.status.to_string()).or_default() += 1;
    }
    json!({
        "runId": run.id,
        "workflow": run.workflow,
        "title": run.title,
        "status": run.status,
        "conclusion": run.conclusion,
        "url": report.url,
        "error": run.error,
        "waitingFor": run.waiting_for,
        "inputs": shorten(stored(&run.inputs), INPUTS_BYTES_MAX),
        "outputs": shorten(stored(&run.outputs), OUTPUTS_BYTES_MAX),
        "labels": run.labels,
        "createdAt": run.created_at,
        "durationMs": run.duration_ms,
        "steps": shown.into_iter().map(|(_, shown)| step(shown)).collect::<Value>(),
        "stepsOmitted": omitted,
        "stepsByStatus": omitted.map(|_| counts),
    })
}

/// One line for the person who watches the agent wait.
pub(super) fn progress(report: &RunReport) -> String {
    let run = &report.run;
    let ended = run.steps.iter().filter(|step| step.ended_at.is_some()).count();
    format!("{} is {}: {ended} of {} steps have ended", run.workflow, run.status, run.steps.len())
}

/// The steps of the run, followed by the steps in its blocks.
pub(super) fn steps(report: &RunReport) -> impl Iterator<Item = &StepView> {
    report.run.steps.iter().chain(report.pipeline.iter().flat_map(|pipeline| &pipeline.inner_steps))
}

pub(super) fn awaits_approval(step: &StepView) -> bool {
    step.approval_id.is_some() && matches!(step.status, StepStatus::Waiting | StepStatus::Running)
}

fn is_uneventful(step: &StepView) -> bool {
    matches!(
        step.status,
        StepStatus::Pending | StepStatus::Completed | StepStatus::Skipped | StepStatus::Cancelled
    )
}

fn step(step: &StepView) -> Value {
    let approval = awaits_approval(step).then_some(step);
    without_empty_fields(json!({
        "id": step.id,
        "status": step.status,
        "attempts": (step.attempts > 1).then_some(step.attempts),
        "error": step.error,
        "waitingFor": step.waiting_for,
        "items": step.items,
        "childRunId": step.child_run_id,
        "approvalId": approval.map(|step| &step.approval_id),
        "request": approval.map(|step| stored(&step.request)),
    }))
}
