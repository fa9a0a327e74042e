//! Workflows that are stored by name, with their versions, and the origin of their runs.

use serde::{Deserialize, Serialize};

use crate::{
    model::{
        following::SkippedStarts,
        ids::{DefinitionId, Json, Labels, Text, Timestamp},
        names::{ScheduleId, WorkflowName},
    },
    rules::Rules,
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Workflow {
    pub name: WorkflowName,
    /// Number of the latest version; all versions from 1 on are stored.
    pub version: u64,
    /// Definition of the latest version; it stays in memory.
    pub definition: DefinitionId,
    /// Calls by name, schedules and hooks start no new runs.
    pub paused: bool,
    /// When its first version was applied.
    pub created_at: Timestamp,
    /// When its latest version was applied.
    pub applied_at: Timestamp,
    /// Log index of the last change.
    pub rev: u64,
}

impl Workflow {
    /// Maximum number of workflows in a cluster.
    pub const KEPT_MAX: u32 = 10_000;
    /// Maximum number of versions of one workflow.
    pub const VERSIONS_MAX: u32 = 1_000;
}

/// Labels that a stored workflow gives its runs. Schedules read them here, because no gateway creates their
/// runs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunLabels(pub Labels);

/// One version of a workflow; it never changes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkflowVersion {
    /// Starts at 1.
    pub version: u64,
    pub definition: DefinitionId,
    pub created_at: Timestamp,
    /// Log index of its command.
    pub rev: u64,
}

/// A version of a workflow, by name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkflowRef {
    pub name: WorkflowName,
    pub version: u64,
}

/// Where a run comes from.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    pub by: StartedBy,
    /// The stored workflow; none if the call contained the definition.
    pub workflow: Option<WorkflowRef>,
    /// What caused the run, a JSON object; expressions see it as `trigger`.
    pub trigger: Option<Json>,
}

impl Origin {
    /// The workflow name that concurrency groups and `dedupe` use: the name that the workflow is stored
    /// under. If it is not stored, and always under [`Rules::V0`], it is the name in the definition.
    pub(crate) fn concurrency_name(&self, title: &Text, rules: Rules) -> Text {
        match &self.workflow {
            Some(kept) if rules >= Rules::V1 => kept.name.text(),
            Some(_) | None => title.clone(),
        }
    }
}

/// What started a run. Stored: variants are only ever added at the end.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum StartedBy {
    /// A call of the API.
    #[default]
    Api,
    /// A call of the command line.
    Cli,
    /// A schedule, at an instant or because a user triggered it.
    Schedule(ScheduleId),
    /// A webhook of the workflow, by its name.
    Webhook(Text),
    /// A step of another run.
    Run,
    /// An event, by the name of the trigger.
    Event(Text),
    /// The end of a run of another workflow, by the name of the trigger.
    Ended(Text),
}

impl StartedBy {
    /// The name that users see.
    pub fn name(&self) -> &'static str {
        match self {
            StartedBy::Api => "api",
            StartedBy::Cli => "cli",
            StartedBy::Schedule(_) => "cron",
            StartedBy::Webhook(_) => "webhook",
            StartedBy::Run => "workflow",
            StartedBy::Event(_) => "event",
            StartedBy::Ended(_) => "after",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum WorkflowEvent {
    /// A workflow, or a new version of it, was stored.
    Applied { name: WorkflowName, version: u64, definition: DefinitionId },
    /// A workflow was deleted.
    Deleted { name: WorkflowName },
    /// A workflow starts no more runs.
    Paused { name: WorkflowName },
    /// A workflow starts runs again.
    Resumed { name: WorkflowName },
    /// Events matched triggers of a workflow but started no runs.
    StartsSkipped(SkippedStarts),
    /// The latest version of a workflow gives its runs these labels.
    Labelled { name: WorkflowName, labels: Labels },
}
