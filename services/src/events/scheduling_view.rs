//! The public names and data of the events about workspaces, claims and rate limits.

use orc_api::Millis;
use orc_domain::{ClaimEvent, JobEvent, SchedulingEvent, TaskId, WorkspaceKey};
use serde_json::{Value, json};

use crate::render::{data::Data, labels};

pub fn kind(event: &SchedulingEvent) -> &'static str {
    match event {
        SchedulingEvent::TaskScheduled { .. } => "task.placementEvaluated",
        SchedulingEvent::ActionLimited { .. } => "action.limitChanged",
        SchedulingEvent::WindowMoved { .. } => "task.rateLimitFreed",
        SchedulingEvent::WorkspaceBound { .. } => "workflow.workspaceBound",
        SchedulingEvent::WorkspaceLost(_) => "workflow.workspaceLost",
        SchedulingEvent::WorkspaceRemoved(_) => "workflow.workspaceRemoved",
        SchedulingEvent::WorkspaceMoved(_) => "workflow.workspaceMoved",
        SchedulingEvent::Claim(event) => match **event {
            ClaimEvent::Created { .. } | ClaimEvent::Joined { .. } => "task.claimed",
            ClaimEvent::Reported { .. } => "component.claimReported",
            ClaimEvent::StartFailed { .. } => "task.claimFailed",
        },
        SchedulingEvent::Job(event) => match **event {
            JobEvent::Interrupted { .. } => "workflow.workspaceMoved",
            JobEvent::Lost { .. } => "workflow.workspaceLost",
            JobEvent::StepRepeated { .. } => "task.stepRepeated",
            JobEvent::AttemptWithdrawn { .. } => "task.attemptWithdrawn",
            JobEvent::SealBegun(_) => "workflow.sealBegun",
            JobEvent::SealAssigned { .. } => "workflow.sealAssigned",
            JobEvent::SealEnded { .. } => "workflow.sealEnded",
            JobEvent::SealLost { .. } => "workflow.sealLost",
            JobEvent::ResultsShared(_) => "workflow.jobResultsShared",
            JobEvent::Restarted { .. } => "workflow.jobRestarted",
            JobEvent::SlotReleased(_) => "workflow.jobIdle",
            JobEvent::FolderExpired(_) => "workflow.workspaceExpired",
        },
    }
}

/// Returns the subject and the data of an event.
pub fn describe(event: &SchedulingEvent) -> (String, Data) {
    let data = Data::default();
    match event {
        SchedulingEvent::TaskScheduled { task, scheduling } => {
            let limits = scheduling.rate_limits.iter();
            let limits = limits
                .map(|rate| json!({"key": &*rate.key, "limit": rate.limit, "per": Millis::from(rate.per)}));
            let fairness =
                scheduling.fairness.as_ref().map(|fair| json!({"key": &*fair.key, "weight": fair.weight}));
            let data = data.with("labels", json!(labels(&scheduling.labels))).maybe("fairness", fairness);
            of_task(*task, data.with("rateLimits", limits.collect::<Value>()))
        }
        SchedulingEvent::ActionLimited { action, limit } => {
            let (limit, per) = limit.as_ref().map(|rate| (rate.limit, Millis::from(rate.per).0)).unzip();
            (action.to_string(), data.text("action", action).with("limit", limit).with("per", per))
        }
        SchedulingEvent::WindowMoved { key, per } => {
            (key.to_string(), data.text("key", key).with("per", Millis::from(*per).0))
        }
        SchedulingEvent::WorkspaceBound { workspace, disk, worker } => {
            of_workspace(workspace, data.text("disk", disk).text("componentId", worker))
        }
        SchedulingEvent::WorkspaceLost(key)
        | SchedulingEvent::WorkspaceRemoved(key)
        | SchedulingEvent::WorkspaceMoved(key) => of_workspace(key, data),
        SchedulingEvent::Claim(event) => match &**event {
            ClaimEvent::Created { id, pool, task } => {
                of_task(*task, data.text("componentId", id.component()).text("poolId", pool))
            }
            ClaimEvent::Joined { claim, task } => of_task(*task, data.text("componentId", claim)),
            ClaimEvent::Reported { claim, report } => {
                (claim.to_string(), data.text("componentId", claim).text("message", &report.message))
            }
            ClaimEvent::StartFailed { claim, task, reason, .. } => {
                of_task(*task, data.text("componentId", claim).text("reason", reason))
            }
        },
        SchedulingEvent::Job(event) => match &**event {
            JobEvent::Interrupted { workspace, cause }
            | JobEvent::Lost { workspace, cause }
            | JobEvent::SealLost { workspace, cause, .. } => {
                of_workspace(workspace, data.text("reason", cause))
            }
            JobEvent::StepRepeated { task, output, .. } => {
                of_task(*task, data.with("passed", output.is_some()))
            }
            JobEvent::AttemptWithdrawn { task, reason, .. } => of_task(*task, data.text("reason", reason)),
            JobEvent::SealEnded { workspace, failure, .. } => {
                of_workspace(workspace, data.maybe("reason", failure.as_deref()))
            }
            JobEvent::Restarted { workspace, restart } => {
                let steps =
                    restart.steps.iter().map(|(run, step)| json!({"runId": run.to_string(), "step": step}));
                of_workspace(workspace, data.with("steps", steps.collect::<Value>()))
            }
            JobEvent::SealAssigned { workspace, component, .. } => {
                of_workspace(workspace, data.text("componentId", component))
            }
            JobEvent::SlotReleased(key)
            | JobEvent::FolderExpired(key)
            | JobEvent::SealBegun(key)
            | JobEvent::ResultsShared(key) => of_workspace(key, data),
        },
    }
}

fn of_task(task: TaskId, data: Data) -> (String, Data) {
    (task.to_string(), data.text("taskId", task).maybe("runId", task.step().map(|(run, _)| run.to_string())))
}

fn of_workspace(key: &WorkspaceKey, data: Data) -> (String, Data) {
    (key.run.to_string(), data.text("runId", key.run).text("workspace", &key.name))
}
