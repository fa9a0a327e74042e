//! Keeps checkpoints in step with their owners. A retry takes them over, and they are released as soon as no
//! task can continue from them.

use alloc::{boxed::Box, vec::Vec};

use crate::{
    Artifact, ArtifactId, CreateRun, Repeat, RunId, State, TaskId, Text, WorkspaceKey,
    model::checkpoint::{
        Checkpoint, CheckpointOwner, CheckpointPart, CheckpointSlot, CheckpointSubject, WorkspaceCheckpoint,
    },
    model::job::JOB_LABEL,
};

pub(super) fn stored(state: &mut State, file: &Artifact, part: CheckpointPart) {
    if part == CheckpointPart::Behind {
        return;
    }
    let is_free = |task: &crate::Task| state.is_agent(task) && task.workspace().is_none();
    if part.is_link() && state.tasks.get(&file.upload.task).is_some_and(is_free) {
        demand_chains(state, file.upload.task);
    }
    let Some(CheckpointOwner::Workspace(name)) = file.checkpoint_owner() else { return };
    let task = state.tasks.get(&file.upload.task);
    let Some(workspace) = task.and_then(|task| state.workspace_of(task)) else { return };
    if part.subject() == CheckpointSubject::Conversation {
        return state
            .change_job(&workspace.key.clone(), |job| _ = job.effect_files.insert(file.upload.token));
    }
    let has_seals = workspace.seals().is_some();
    let first = || Box::new(WorkspaceCheckpoint { name: name.clone(), ..WorkspaceCheckpoint::default() });
    let (key, mut checkpoint) = (workspace.key.clone(), workspace.checkpoint.clone().unwrap_or_else(first));
    checkpoint.finished.retain(|(id, token)| {
        *id != file.upload.task && state.tasks.get(id).is_some_and(|task| task.is_current(*token))
    });
    if part.is_final() {
        checkpoint.finished.push((file.upload.task, file.upload.token));
    }
    state.change_workspace(&key, |workspace| workspace.checkpoint = Some(checkpoint));
    match file.checkpoint.as_deref().filter(|_| has_seals) {
        Some(link) => super::job::seal::link_stored(state, &key, link),
        None => super::job::checkpoint_stored(state, &key),
    }
}

/// Keeps an agent that continues a chain away from the workers that cannot read it.
pub(super) fn step_started(state: &mut State, id: TaskId) {
    let Some(task) = state.tasks.get(&id).filter(|task| state.is_agent(task)) else { return };
    let Some(run) = id.step().and_then(|(run, _)| state.runs.get(&run)) else { return };
    let files = of_run(state, state.top_level(run).id);
    if files.iter().filter_map(|file| state.artifacts.get(file)).any(|file| state.continues_chain(task, file))
    {
        demand_chains(state, id);
    }
}

fn demand_chains(state: &mut State, id: TaskId) {
    state.change_task(&id, |task| _ = task.labels.insert(JOB_LABEL.0.into(), JOB_LABEL.1.into()));
}

/// Runs while the task is still assigned.
pub(super) fn step_completed(state: &mut State, id: TaskId) {
    let Some(task) = state.tasks.share(&id) else { return };
    let is_recorded = state
        .job_of(&task)
        .is_some_and(|job| job.seals.is_some() || (job.records_steps() && !state.is_agent(&task)));
    if let Some(used) = task.workspace().filter(|_| !is_recorded) {
        let seq = state.meta.seq;
        state.change_workspace(&used.key, |workspace| {
            if let Some(checkpoint) = &mut workspace.checkpoint
                && !checkpoint.finished.iter().any(|(_, token)| task.is_current(*token))
            {
                checkpoint.outdated_seq = seq;
            }
        });
    }
    let Some(run) = id.step().and_then(|(run, _)| state.runs.get(&run)) else { return };
    let files = of_run(state, state.top_level(run).id);
    let path = files.first().and_then(|_| state.path_of_task(&task).ok());
    let is_own = |file: &ArtifactId| {
        let checkpoint = state.artifacts.get(file).and_then(|file| file.checkpoint.as_deref());
        checkpoint.is_some_and(|checkpoint| checkpoint.open_step.as_deref() == path.as_deref())
    };
    for file in Vec::from_iter(files.into_iter().filter(is_own)) {
        change(state, file, |checkpoint| {
            checkpoint.open_step = None;
            checkpoint.owner.take_if(|owner| matches!(owner, CheckpointOwner::Step(..)));
        });
    }
}

pub(super) fn take_over(state: &mut State, create: &CreateRun) {
    let Some(earlier) = create.earlier.filter(|earlier| earlier.how == Repeat::Retry) else { return };
    if create.parent.is_some() || create.starts_over() {
        return;
    }
    for file in of_run(state, earlier.run) {
        change(state, file, |checkpoint| {
            if let Some(CheckpointOwner::Session(run, _) | CheckpointOwner::Step(run, _)) =
                &mut checkpoint.owner
            {
                *run = create.id;
            }
        });
    }
}

/// Releases the files of a run that has completed or was deleted.
pub(super) fn release_run(state: &mut State, run: RunId) {
    for file in of_run(state, run) {
        change(state, file, |checkpoint| checkpoint.owner = None);
    }
}

pub(super) fn release_workspace(state: &mut State, key: &WorkspaceKey) {
    let Some(row) = state.workspaces.share(key) else { return };
    release_folder(state, key);
    for attempt in row.job.iter().flat_map(|job| &job.effect_files) {
        release(state, &CheckpointOwner::of_effects(*attempt), CheckpointSubject::Conversation);
    }
}

pub(super) fn release_folder(state: &mut State, key: &WorkspaceKey) {
    let Some(owner) = state.workspaces.get(key).map(crate::Workspace::checkpoint_owner) else { return };
    release(state, &owner, CheckpointSubject::Folder);
}

/// Releases the files of a folder after its first links.
pub(super) fn release_links(state: &mut State, key: &WorkspaceKey, kept_count: u8) {
    let Some(owner) = state.workspaces.get(key).map(crate::Workspace::checkpoint_owner) else { return };
    let files = state.checkpoint_files(&owner, CheckpointSubject::Folder);
    for file in Vec::from_iter(files.iter().skip(kept_count.into()).map(|(file, _)| file.id())) {
        change(state, file, |checkpoint| checkpoint.owner = None);
    }
}

fn release(state: &mut State, owner: &CheckpointOwner, subject: CheckpointSubject) {
    let files = Vec::from_iter(state.checkpoint_files(owner, subject).iter().map(|(file, _)| file.id()));
    for file in files {
        change(state, file, |checkpoint| checkpoint.owner = None);
    }
}

pub(super) fn change(state: &mut State, id: ArtifactId, change: impl FnOnce(&mut Checkpoint)) {
    let Some(mut file) = state.artifacts.get(&id).cloned() else { return };
    if let Some(checkpoint) = file.checkpoint.as_deref_mut() {
        change(checkpoint);
        super::artifact::put(state, &file);
    }
}

/// The files of the sessions and steps of a top-level run.
fn of_run(state: &State, run: RunId) -> Vec<ArtifactId> {
    let (index, mut files) = (&state.indexes.artifacts.checkpoints, Vec::new());
    if index.is_empty() {
        return files;
    }
    let from = |owner| index.range((owner, CheckpointSlot(CheckpointSubject::Conversation, 0))..);
    let sessions = from(CheckpointOwner::Session(run, Text::default()))
        .take_while(|((owner, _), _)| matches!(owner, CheckpointOwner::Session(of, _) if *of == run));
    let steps = from(CheckpointOwner::Step(run, Text::default()))
        .take_while(|((owner, _), _)| matches!(owner, CheckpointOwner::Step(of, _) if *of == run));
    files.extend(sessions.chain(steps).map(|(_, id)| *id));
    files
}
