//! Stored workflows as the API shows them.

use std::sync::Arc;

use orc_api::{
    DebouncedRunView, DebouncedRuns, WorkflowGraph, WorkflowReport, WorkflowStep, WorkflowVersionView,
    WorkflowView, paths,
};
use orc_domain::{DebouncedRun, Definition, Workflow, WorkflowName, WorkflowVersion};

use crate::render::{raw, time};
use orc_workflow::definition::{
    outline::{self, StepOutline},
    triggers::Triggers,
};

/// Converts a workflow to its API form. `definition` is the latest version, which stays in memory as long as
/// the workflow exists.
pub fn view(workflow: &Workflow, definition: Option<&Definition>) -> WorkflowView {
    WorkflowView {
        name: workflow.name.to_string(),
        title: definition.map(|definition| definition.name.to_string()).unwrap_or_default(),
        version: workflow.version,
        digest: hex::encode(workflow.definition.0),
        paused: workflow.paused,
        steps: definition.map_or(0, |definition| u32::try_from(definition.steps.len()).unwrap_or(u32::MAX)),
        created_at: time(workflow.created_at),
        applied_at: time(workflow.applied_at),
        rev: workflow.rev,
        hooks: Vec::new(),
        definition: None,
    }
}

/// The paths of a workflow's webhooks.
pub fn hooks(name: &str, triggers: &Triggers) -> Vec<String> {
    let path = paths::fill(paths::HOOK, name);
    triggers.webhooks.iter().map(|hook| paths::fill(&path, &hook.id)).collect()
}

/// Converts a version to its API form. The source is included if `definition` is given.
pub fn version(version: &WorkflowVersion, definition: Option<&Definition>) -> WorkflowVersionView {
    WorkflowVersionView {
        version: version.version,
        digest: hex::encode(version.definition.0),
        created_at: time(version.created_at),
        rev: version.rev,
        definition: definition.map(|definition| raw(&definition.source)),
    }
}

/// Builds the dependency graph of a workflow's steps and handlers.
pub fn graph(name: &WorkflowName, version: u64, definition: &Definition) -> WorkflowGraph {
    let handlers = outline::handlers(definition).into_iter();
    WorkflowGraph {
        name: name.to_string(),
        version,
        nodes: outline::steps(definition).into_iter().map(step).collect(),
        handlers: handlers
            .map(|(word, steps)| (word.to_owned(), steps.into_iter().map(step).collect()))
            .collect(),
    }
}

pub fn step(outline: StepOutline<'_>) -> WorkflowStep {
    WorkflowStep {
        id: outline.id.to_owned(),
        name: outline.name.to_owned(),
        kind: outline.kind.to_owned(),
        needs: outline.needs.into_iter().map(str::to_owned).collect(),
        each: outline.each.into_iter().map(step).collect(),
        compensate: outline.compensate.into_iter().map(step).collect(),
    }
}

/// Adds the runs that `debounce` holds back to the view of a workflow.
pub fn report(workflow: WorkflowView, mut held: Vec<Arc<DebouncedRun>>) -> WorkflowReport {
    held.sort_by_key(|held| held.due_at);
    let mut runs = DebouncedRuns::default();
    runs.debounced.extend(held.iter().map(|held| {
        let (trigger, key) = (held.last.trigger.to_string(), held.last.key.to_string());
        DebouncedRunView::new(trigger, key, held.count, time(held.due_at))
    }));
    WorkflowReport::new(workflow, runs)
}
