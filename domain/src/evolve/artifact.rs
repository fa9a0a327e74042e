//! Applies the events of artifacts and caches, and tracks which runs hold which artifacts.

use alloc::vec::Vec;

use crate::{
    command::request::CreateRun,
    model::{
        artifact::{Artifact, ArtifactEvent, ArtifactHold, ArtifactId, ArtifactPlace},
        child::Repeat,
        ids::RunId,
    },
    state::State,
};

pub(super) fn changed(state: &mut State, event: &ArtifactEvent) {
    match event {
        ArtifactEvent::Begun(file) => put(state, file),
        ArtifactEvent::Stored(file) => {
            put(state, file);
            if let Some(checkpoint) = &file.checkpoint {
                super::checkpoint::stored(state, file, checkpoint.part);
            } else if !file.is_cache() {
                hold(state, file);
            }
        }
        ArtifactEvent::Moved { id, nodes } => {
            state.artifacts.update(id, |file| {
                match file.content.as_mut().map(|content| &mut content.place) {
                    Some(ArtifactPlace::Nodes(listed)) => listed.clone_from(nodes),
                    Some(ArtifactPlace::Bucket { is_missing, .. }) => *is_missing = true,
                    None => {}
                }
            });
        }
        ArtifactEvent::Found(id) => {
            state.artifacts.update(id, |file| {
                let place = file.content.as_mut().map(|content| &mut content.place);
                if let Some(ArtifactPlace::Bucket { is_missing, .. }) = place {
                    *is_missing = false;
                }
            });
        }
        ArtifactEvent::Used { id, used } => change(state, id, |cache| cache.used = Some(*used)),
        ArtifactEvent::Expired(ids) => ids.iter().for_each(|id| change(state, id, expire)),
        ArtifactEvent::Deleted { ids, .. } => ids.iter().for_each(|id| remove(state, id)),
        ArtifactEvent::Rewrapped { id, key } => {
            super::checkpoint::change(state, *id, |checkpoint| checkpoint.key = (**key).clone());
        }
        ArtifactEvent::Logs(changed) => {
            changed.deleted.iter().for_each(|id| remove(state, id));
            changed.put.iter().for_each(|file| put(state, file));
        }
    }
}

/// Changes fields that the indexes depend on.
fn change(state: &mut State, id: &ArtifactId, edit: impl FnOnce(&mut Artifact)) {
    if let Some(mut file) = state.artifacts.get(id).cloned() {
        edit(&mut file);
        put(state, &file);
    }
}

fn expire(file: &mut Artifact) {
    (file.is_expired, file.compressed) = (true, None);
    if let Some(content) = &mut file.content {
        content.place = ArtifactPlace::Nodes(Vec::new());
    }
}

/// Lets a new run hold the artifacts of the earlier run, if it can have references to them.
pub(super) fn run_created(state: &mut State, create: &CreateRun) {
    let Some(earlier) = create.earlier.filter(|_| !state.artifact_holds.is_empty()) else { return };
    let reuses = earlier.how == Repeat::Retry || !create.carried.is_empty() || !create.kept.is_empty();
    if !reuses && !state.refers_to_artifact(&create.inputs) {
        return;
    }
    let holder = state.enclosing_workflow_runs(earlier.run).last().map_or(earlier.run, |top| top.id);
    let Some(ArtifactHold(runs)) = state.artifact_holds.get(&holder) else { return };
    let newest = runs[runs.len().saturating_sub(ArtifactHold::EARLIER_MAX)..].to_vec();
    put_hold(state, create.id, ArtifactHold(newest));
}

/// Releases the artifacts of a deleted run. The leader then collects them in batches.
pub(super) fn release(state: &mut State, run: &RunId) {
    if let Some(hold) = state.artifact_holds.get(run) {
        state.indexes.artifacts.remove_hold(*run, hold);
        state.artifact_holds.remove(run);
    }
}

pub(super) fn put(state: &mut State, file: &Artifact) {
    remove(state, &file.id());
    state.indexes.artifacts.add(file);
    state.artifacts.insert(file.id(), file.clone());
}

fn remove(state: &mut State, id: &ArtifactId) {
    if let Some(file) = state.artifacts.get(id) {
        state.indexes.artifacts.remove(file);
        state.artifacts.remove(id);
    }
}

/// The run of a called workflow holds the artifacts too, because it can be retried on its own.
fn hold(state: &mut State, file: &Artifact) {
    let Some((run, _)) = file.upload.task.step() else { return };
    let holders: Vec<RunId> = state.enclosing_workflow_runs(run).map(|run| run.id).collect();
    for holder in holders {
        let mut hold = state.artifact_holds.get(&holder).cloned().unwrap_or_default();
        if !hold.0.contains(&file.run) {
            hold.0.push(file.run);
            put_hold(state, holder, hold);
        }
    }
}

fn put_hold(state: &mut State, run: RunId, hold: ArtifactHold) {
    release(state, &run);
    state.indexes.artifacts.add_hold(run, &hold);
    state.artifact_holds.insert(run, hold);
}
