//! Request and answer types for stored workflows.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{ProblemError, Raw, Timestamp};

/// The answer to `POST /workflows` and `PUT /workflows/{name}`. The HTTP status is 201 for a new version, and
/// 200 if the latest version has the same content.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct WorkflowApplied {
    /// The name under which the workflow is stored.
    pub name: String,
    /// The version whose content matches the submitted definition.
    pub version: u64,
    /// Whether the request created a new version.
    pub created: bool,
    /// A hash of the version's content.
    pub digest: String,
    /// Hints about parts of the definition that are valid but may not do what the author wants.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// The answer to `POST /workflows/validate`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct WorkflowValidated {
    /// Whether the workflow can be stored and run.
    pub valid: bool,
    /// All validation errors, each with its location in the definition.
    #[serde(default)]
    pub errors: Vec<ProblemError>,
    /// Hints about parts of the definition that are valid but may not do what the author wants.
    #[serde(default)]
    pub warnings: Vec<String>,
    /// The secrets that the workflow declares but no node has. The workflow cannot start without these
    /// secrets.
    #[serde(default)]
    pub missing_secrets: Vec<String>,
}

/// The answer to `POST /workflows/validate`, including the graph of a valid workflow.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "camelCase")]
#[non_exhaustive]
pub struct ValidationReport {
    /// Whether the workflow can be stored and run.
    pub valid: bool,
    /// All validation errors, each with its location in the definition.
    pub errors: Vec<ProblemError>,
    /// Hints about parts of the definition that are valid but may not do what the author wants.
    pub warnings: Vec<String>,
    /// Those of the `warnings` that have a location in the definition.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warning_details: Vec<ProblemError>,
    /// The declared secrets that no node has. Runs are refused until these secrets are set.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub missing_secrets: Vec<String>,
    /// The name under which the workflow would be stored.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub workflow: Option<String>,
    /// How the steps are ordered: `sequence` or `graph`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mode: Option<String>,
    /// The steps, in the order of the definition.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub graph: Option<Vec<ValidatedStep>>,
    /// The steps of the handlers, keyed by the kind of handler: `onFailure`, `onCancel` or `finally`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub handlers: BTreeMap<String, Vec<ValidatedStep>>,
}

/// A step of a [`ValidationReport`], including its nested steps.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "camelCase")]
#[non_exhaustive]
pub struct ValidatedStep {
    /// The name by which expressions refer to the step.
    pub id: String,
    /// The display name of the step.
    pub name: String,
    /// The value of `type` in the workflow file.
    #[serde(rename = "type")]
    pub kind: String,
    /// The ids of the steps that must end first.
    pub needs: Vec<String>,
    /// The id of the step to jump to if the condition is false.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub goto: Option<String>,
    /// The steps that a `foreach` executes for each item.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub each: Vec<ValidatedStep>,
    /// The steps that undo this step if the run fails later.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub compensate: Vec<ValidatedStep>,
    /// The steps of a block or template.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<ValidatedStep>,
    /// The steps that run if the block fails.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub on_failure: Vec<ValidatedStep>,
    /// The steps that run last in the block, however it ends.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub finally: Vec<ValidatedStep>,
    /// The settings that affect the flow, in a few words each, such as `manual` or `join 2`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
}

/// A stored workflow, as returned by `GET /workflows/{name}` and by the list of workflows.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct WorkflowView {
    /// The name under which the workflow is stored.
    pub name: String,
    /// The display name, taken from the `name` field of the definition.
    #[serde(default)]
    pub title: String,
    /// The latest version.
    pub version: u64,
    /// A hash of the latest version's content.
    pub digest: String,
    /// Whether the workflow is paused. A paused workflow cannot be started by name, schedule, webhook or
    /// event.
    pub paused: bool,
    /// The number of steps in the latest version.
    #[serde(default)]
    pub steps: u32,
    /// The time at which the first version was stored.
    pub created_at: Timestamp,
    /// The time at which the latest version was stored.
    pub applied_at: Timestamp,
    /// The log index of the last change.
    #[serde(default)]
    pub rev: u64,
    /// The paths of the workflow's webhooks. Absent in lists.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub hooks: Vec<String>,
    /// The latest version of the definition. Absent in lists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Option<crate::openapi::WorkflowDefinition>"))]
    pub definition: Option<Raw>,
}

/// One version of a stored workflow, as returned by `GET /workflows/{name}/versions/{version}` and by the
/// list of versions.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct WorkflowVersionView {
    /// The number of the version, starting at 1.
    pub version: u64,
    /// A hash of the version's content.
    pub digest: String,
    /// The time at which the version was stored.
    pub created_at: Timestamp,
    /// The log index at which the version was stored.
    #[serde(default)]
    pub rev: u64,
    /// The definition in this version. Absent in lists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Option<crate::openapi::WorkflowDefinition>"))]
    pub definition: Option<Raw>,
}

/// The difference between two versions, as returned by
/// `GET /workflows/{name}/versions/{version}/diff/{other}`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct WorkflowDiff {
    /// The name of the workflow.
    pub name: String,
    /// The version on the left side of the comparison.
    pub from: u64,
    /// The version on the right side of the comparison.
    pub to: u64,
    /// Whether both versions have the same content.
    pub same: bool,
    /// A unified diff of the two definitions, formatted as YAML with sorted fields. Empty if the definitions
    /// are identical.
    pub diff: String,
}

/// The steps of a stored workflow and their dependencies, as returned by `GET /workflows/{name}/graph`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct WorkflowGraph {
    /// The name of the workflow.
    pub name: String,
    /// The version that the graph shows.
    pub version: u64,
    /// The steps, in the order of the definition.
    pub nodes: Vec<WorkflowStep>,
    /// The steps of the handlers, keyed by the kind of handler: `onFailure`, `onCancel` or `finally`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub handlers: BTreeMap<String, Vec<WorkflowStep>>,
}

/// A step of a [`WorkflowGraph`], including its nested steps.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct WorkflowStep {
    /// The id of the step.
    pub id: String,
    /// The display name of the step.
    pub name: String,
    /// The type of the step: `task`, `condition`, `parallel`, `delay`, ...
    #[serde(rename = "type")]
    pub kind: String,
    /// The ids of the steps that must end first.
    #[serde(default)]
    pub needs: Vec<String>,
    /// The steps that a `foreach` executes for each item.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub each: Vec<WorkflowStep>,
    /// The steps that undo this step if the run fails later.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub compensate: Vec<WorkflowStep>,
}
