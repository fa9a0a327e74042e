//! Decides on a change of the workers that an environment has for itself. See decision 105.

use alloc::{boxed::Box, format, vec, vec::Vec};

use crate::{AccessRole, Environment, Event, Rejection, RepositoryEvent, State, Text, decide::Decided};

const RESERVED_TOKENS_MAX: usize = 10_000;

/// `asked` is [`ProtectionChange::workers`](crate::ProtectionChange::workers).
pub(super) fn set_workers(state: &State, repo: &Text, row: &Environment, asked: Option<&Text>) -> Decided {
    let workers = asked.filter(|name| !name.is_empty()).cloned();
    if asked.is_none() || workers == row.workers {
        return Ok(Vec::new());
    }
    if let Some(name) = &workers {
        check_token(state, repo, name)?;
        check_unshared(state, repo, name)?;
    }
    check_idle(state, repo, &row.name)?;
    let set =
        RepositoryEvent::EnvironmentWorkersSet { name: repo.clone(), environment: row.name.clone(), workers };
    Ok(vec![Event::Repository(Box::new(set))])
}

/// The messages do not quote the name, because a caller may have sent a whole token in its place.
fn check_token(state: &State, repo: &Text, name: &Text) -> Result<(), Rejection> {
    let repository = super::repository::known(state, repo)?;
    let mut roles =
        (state.valid_tokens().filter(|token| token.name == *name && token.worker_limit().is_none()))
            .flat_map(|token| token.roles.iter().copied().chain(token.roles_in(repository)));
    if !roles.any(|role| role == AccessRole::Worker) {
        return Err(Rejection::Invalid(format!(
            "no valid token with this name has the role `worker` for the files of {repo}: run `orc token create NAME --role worker`"
        )));
    }
    let reserved = &state.indexes.scheduler.reserved_tokens;
    if reserved.len() >= RESERVED_TOKENS_MAX && !reserved.contains(name) {
        return Err(Rejection::Invalid(format!(
            "{RESERVED_TOKENS_MAX} names of tokens are reserved for environments: use one of them again"
        )));
    }
    Ok(())
}

/// Any other work on the workers could read the secrets of a deployment.
fn check_unshared(state: &State, repo: &Text, name: &Text) -> Result<(), Rejection> {
    let mut naming = state.environments.iter().filter(|(_, row)| row.workers.as_ref() == Some(name));
    if naming.any(|(key, row)| *key != Environment::key(repo, &row.name)) {
        return Err(Rejection::Invalid(format!(
            "an environment of another repository has the workers of `{name}`: create a token with another name"
        )));
    }
    let owned = state
        .running()
        .iter()
        .filter(|(id, _)| state.components.get(id).is_some_and(|worker| worker.owner() == Some(name)));
    let mut tasks = owned.flat_map(|(_, tasks)| tasks).filter_map(|id| state.tasks.get(id));
    let Some(other) = tasks.find(|task| !task.is_reserved) else { return Ok(()) };
    Err(Rejection::Invalid(format!(
        "a worker of `{name}` is executing {}, which is no deployment: stop these workers first",
        other.id
    )))
}

/// The later steps of a started deployment would go to other workers, without its files.
pub(super) fn check_idle(state: &State, repo: &Text, environment: &Text) -> Result<(), Rejection> {
    let started = state.runs_with_commit().find(|run| {
        run.environment() == Some(environment) && run.origin.git.as_ref().is_some_and(|git| git.repo == *repo)
    });
    let Some(run) = started else { return Ok(()) };
    Err(Rejection::Invalid(format!(
        "the workers of `{environment}` cannot change while {} deploys to it: wait for that run, or cancel it",
        state.top_level(run).id
    )))
}
