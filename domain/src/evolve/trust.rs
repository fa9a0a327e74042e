//! Keeps the tasks of a commit on the workers, and within the rate limits, of its repository or environment.

use alloc::format;

use super::scheduling::refuse;
use crate::{
    ActionFacts, FORKS_LABEL, Failure, GitOrigin, Labels, NOT_GRANTED, Placement, Rights, State, TaskId,
    Text, USER_LABEL,
    model::{
        component::{AGENT_COMMITS_LABEL, REVIEW_LABEL},
        job::CHECKOUT_LABEL,
    },
};

/// Call this whenever a task has received scheduling settings from its step.
pub(super) fn confine(state: &mut State, id: &TaskId) {
    let Some(run) = id.step().and_then(|(run, _)| state.runs.get(&run)) else { return };
    // A stored workflow that a deployment calls can get the environment's secrets, so it needs the same workers.
    let token = state.reservation(run).map(|(_, token)| token);
    let is_reserved = token.is_some();
    let Some(git) = run.origin.git.clone().filter(|_| is_reserved || run.origin.trusted_workflow().is_none())
    else {
        return;
    };
    let Some(task) = state.tasks.get(id) else { return };
    let has_own_keys = run.origin.repository_file().is_some() && task.is_paced();
    let demanded = match demanded_labels(state, &git, token, state.facts_of(task), &task.labels) {
        Ok(labels) => labels,
        Err(failure) => return refuse(state, id, failure),
    };
    state.change_task(id, |task| {
        task.labels.extend(demanded);
        task.is_reserved = is_reserved;
        if has_own_keys {
            let forks = if git.is_fork() { " (forks)" } else { "" };
            let Placement { rate_limits, fairness, .. } = task.placement_mut();
            let rates = rate_limits.iter_mut().map(|limit| &mut limit.key);
            for key in rates.chain(fairness.as_mut().map(|fairness| &mut fairness.key)) {
                *key = format!("{}{forks}:{key}", git.repo).into();
            }
        }
    });
}

fn demanded_labels(
    state: &State,
    git: &GitOrigin,
    token: Option<&Text>,
    facts: ActionFacts,
    own: &Labels,
) -> Result<Labels, Failure> {
    let mut labels = Rights::of(git, state.repositories.get(&git.repo)).grants()?.workers.clone();
    if let Some(token) = token {
        labels = Labels::from([(USER_LABEL.into(), token.clone())]);
    }
    // The other actions of a review execute nothing of its commit.
    if git.is_fork() && (!git.event.is_review() || facts.executes_commit()) {
        let consent = if git.tests_agent_commit { AGENT_COMMITS_LABEL } else { FORKS_LABEL };
        // An older worker could have the first label, but would not confine the script.
        labels.extend([(consent, "true"), CHECKOUT_LABEL].map(|(name, value)| (name.into(), value.into())));
        labels.extend(git.event.is_review().then(|| (REVIEW_LABEL.0.into(), REVIEW_LABEL.1.into())));
    }
    let conflict = labels.iter().find(|(name, value)| own.get(*name).is_some_and(|own| own != *value));
    let Some((name, value)) = conflict else { return Ok(labels) };
    let message =
        format!("this run may use only workers with `{name}={value}`: remove `{name}` from `labels`");
    Err(Failure::new(NOT_GRANTED, message))
}
