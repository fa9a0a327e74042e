//! The event fields that the rules need. One type covers all events, so a field is empty if an event lacks
//! it.

use serde::Deserialize;
use serde_json::value::RawValue;

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct EventData {
    pub(crate) run_id: Option<String>,
    pub(crate) parent_run_id: Option<String>,
    /// The kind of handler, if the event creates a handler run or ends a handler.
    pub(crate) handler: Option<String>,
    pub(crate) workflow: Option<String>,
    /// The index of a step within its run.
    pub(crate) step: Option<u64>,
    pub(crate) step_id: Option<String>,
    /// Why a step was skipped.
    pub(crate) why: Option<String>,
    pub(crate) task_id: Option<String>,
    pub(crate) dependencies: Vec<String>,
    pub(crate) dependency: Option<String>,
    pub(crate) component_id: Option<String>,
    pub(crate) slots: Option<u64>,
    pub(crate) token: Option<u64>,
    pub(crate) lost: bool,
    pub(crate) attempts: Option<u64>,
    pub(crate) error: Option<Error>,
    pub(crate) deadline: Option<String>,
    pub(crate) retry_at: Option<String>,
    pub(crate) until: Option<String>,
    pub(crate) schedule: Option<String>,
    pub(crate) instant: Option<String>,
    pub(crate) manual: bool,
    pub(crate) work: Option<String>,
    pub(crate) config: Option<Box<RawValue>>,
    /// The rules version that takes effect with this event.
    pub(crate) rules: Option<u64>,
    steps: Option<Box<RawValue>>,
}

#[derive(Deserialize)]
pub(crate) struct Error {
    pub(crate) code: String,
}

/// The cluster settings that limit concurrent work.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct Settings {
    pub(crate) max_concurrent_tasks: Option<u64>,
    pub(crate) max_concurrent_workflows: Option<u64>,
}

/// Whether the rules apply to events of this type. Custom events have other prefixes and are ignored.
pub(crate) fn concerns(kind: &str) -> bool {
    let family = kind.split('.').next().unwrap_or(kind);
    matches!(family, "workflow" | "step" | "task" | "component" | "schedule" | "error" | "deadlock")
        || matches!(kind, "cluster.configured" | "cluster.rulesRaised")
}

impl EventData {
    /// The cluster settings that take effect with this event.
    pub(crate) fn settings(&self, kind: &str) -> Option<Settings> {
        let config = self.config.as_ref().filter(|_| kind == "cluster.configured")?;
        serde_json::from_str(config.get()).ok()
    }

    /// The steps that a job executes again.
    pub(crate) fn restarted(&self, kind: &str) -> Vec<EventData> {
        let steps = self.steps.as_ref().filter(|_| kind == "workflow.jobRestarted");
        steps.and_then(|steps| serde_json::from_str(steps.get()).ok()).unwrap_or_default()
    }

    /// The run id and the index of the step within that run.
    pub(crate) fn step(&self) -> Option<(&str, u64)> {
        Some((self.run_id.as_deref()?, self.step?))
    }

    /// The task that the event refers to. A step's task is identified by the run id and the step index.
    pub(crate) fn task(&self) -> Option<String> {
        if let Some(task) = &self.task_id {
            return Some(task.clone());
        }
        let (run, step) = self.step()?;
        let run = run.strip_prefix("run_").unwrap_or(run);
        Some(format!("task_{run}-{step}"))
    }
}

/// How a run, step or task ended, according to the type of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ending {
    Completed,
    Skipped,
    Other,
}

/// Returns the ending that an event of this type reports, if any.
pub(crate) fn ending(kind: &str) -> Option<Ending> {
    let (family, word) = kind.split_once('.')?;
    match (family, word) {
        ("workflow", "completed" | "childCompleted") | ("step" | "task", "completed") => {
            Some(Ending::Completed)
        }
        ("step", "skipped") => Some(Ending::Skipped),
        ("workflow", "childFailed" | "childCancelled" | "childTimedOut") => Some(Ending::Other),
        ("workflow" | "step" | "task", "failed" | "cancelled" | "timedOut") => Some(Ending::Other),
        _ => None,
    }
}
