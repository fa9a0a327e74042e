//! Applies events about stored workflows to the state.

use crate::{
    model::{
        ids::{DefinitionId, Labels},
        names::WorkflowName,
        workflow::{RunLabels, Workflow, WorkflowVersion},
    },
    state::State,
};

pub(super) fn applied(state: &mut State, name: &WorkflowName, version: u64, definition: DefinitionId) {
    let (rev, now) = (state.meta.rev, state.meta.now);
    let known = state.workflows.get(name);
    let workflow = Workflow {
        name: name.clone(),
        version,
        definition,
        paused: known.is_some_and(|known| known.paused),
        created_at: known.map_or(now, |known| known.created_at),
        applied_at: now,
        retired_through: known.map_or(0, |known| known.retired_through),
        rev,
    };
    state.put_workflow(workflow);
    let row = WorkflowVersion { version, definition, created_at: now, rev };
    state.workflow_versions.insert_archived((name.clone(), version), row);
}

pub(super) fn labelled(state: &mut State, name: &WorkflowName, labels: &Labels) {
    if labels.is_empty() {
        state.run_labels.remove(name);
    } else {
        state.run_labels.insert(name.clone(), RunLabels(labels.clone()));
    }
}

pub(super) fn paused(state: &mut State, name: &WorkflowName, paused: bool) {
    let rev = state.meta.rev;
    state.workflows.update(name, |workflow| (workflow.paused, workflow.rev) = (paused, rev));
}

pub(super) fn retired(state: &mut State, name: &WorkflowName, version: u64) {
    let rev = state.meta.rev;
    state.workflows.update(name, |workflow| (workflow.retired_through, workflow.rev) = (version, rev));
}
