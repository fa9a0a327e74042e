//! Keeps workers for the environments that name their token, or for the repositories of that token.

use alloc::{format, vec::Vec};

use super::{
    job,
    scheduling::{refuse, set_row},
};
use crate::{
    Environment, Labels, RuleChange, SchedulerRow, State, TaskId, Text, USER_LABEL,
    model::component::REPOSITORIES_LABEL,
};

/// Only clearing the setting frees the workers. A replaced or removed environment leaves its secrets on their machines.
pub(super) fn workers_set(state: &mut State, repo: &str, environment: &str, workers: Option<&Text>) {
    let old = state.environment(repo, environment).and_then(|row| row.workers.clone());
    state.environments.update(&Environment::key(repo, environment), |row| row.workers = workers.cloned());
    let Some(name) = workers.cloned().or(old) else { return };
    let is_named = state.environments.iter().any(|(_, row)| row.workers.as_ref() == Some(&name));
    set_row(state, SchedulerRow::ReservedToken(name.clone()), is_named);
    let owned = state.components.iter().filter(|(_, worker)| worker.owner() == Some(&name));
    for id in Vec::from_iter(owned.map(|(id, _)| id.clone())) {
        state.change_component(&id, |worker| worker.is_reserved = is_named);
    }
    for id in Vec::from_iter(state.indexes.scheduler.workspace_tasks.values().flatten().copied()) {
        leave_barred_worker(state, &id);
    }
}

/// Restarts or fails a job whose workspace is on a worker that may no longer take this task.
pub(super) fn leave_barred_worker(state: &mut State, id: &TaskId) {
    if state.indexes.scheduler.reserved_tokens.is_empty() {
        return;
    }
    let Some(task) = state.tasks.get(id) else { return };
    let Some(row) = state.workspace_of(task) else { return };
    let Some(worker) = row.worker.as_ref().and_then(|worker| state.components.get(worker)) else { return };
    let cause = match task.is_reserved {
        true if worker.owner() != task.labels.get(USER_LABEL) => "no longer belongs to the environment",
        false if worker.is_reserved => "was reserved for an environment",
        true | false => return,
    };
    let (key, cause) = (row.key.clone(), format!("its worker {} {cause}", worker.id));
    if row.seals().is_some() || state.can_rebuild(row) {
        job::interrupt(state, &key, &cause);
    } else if task.assignment.is_none() {
        state.change_workspace(&key, |row| row.is_lost = true);
        refuse(state, id, key.loss(&cause));
    }
}

pub(super) fn is_reserved(state: &State, worker_labels: &Labels) -> bool {
    worker_labels.get(USER_LABEL).is_some_and(|name| state.indexes.scheduler.reserved_tokens.contains(name))
}

/// Under older rules, the label has no meaning.
pub(super) fn repository_limit(state: &State, worker_labels: &Labels) -> Option<Text> {
    worker_labels.get(REPOSITORIES_LABEL).filter(|_| state.has(RuleChange::RepositoriesHaveShares)).cloned()
}
