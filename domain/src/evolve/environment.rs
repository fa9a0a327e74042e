//! Applies the changes of environments, and records their deployments.

use alloc::{boxed::Box, vec::Vec};

use super::run::{step_def, step_defs};
use crate::{
    Conclusion, Deployment, DeploymentOrder, DeploymentStatus, Environment, Protection, Run, RunId, State,
    StepIx, Text,
    model::{
        definition::{StepDef, StepKind},
        step::StepOutcome,
    },
    rules::RuleChange,
};

const ROLLED_BACK_MAX: usize = 16;

pub(super) fn set(state: &mut State, repo: &str, name: &Text, protection: &Protection) {
    let old = state.environment(repo, name).cloned().unwrap_or_default();
    let row = Environment { name: name.clone(), protection: protection.clone(), ..old };
    state.environments.insert(Environment::key(repo, name), row);
}

pub(super) fn removed(state: &mut State, repo: &str, name: &str) {
    super::access::delete_secrets(state, |scope| {
        &*scope.repo == repo && scope.environment.as_deref() == Some(name)
    });
    state.environments.remove(&Environment::key(repo, name));
}

pub(super) fn repository_removed(state: &mut State, repo: &str) {
    let names: Vec<Text> = state.environments_of(repo).map(|row| row.name.clone()).collect();
    for name in names {
        removed(state, repo, &name);
    }
}

/// Follows the start of a deployment's child run. If all its steps may be skipped, the first one that works records it.
pub(super) fn started(state: &mut State, id: RunId) {
    let Some(run) = state.runs.get(&id).filter(|run| run.open_steps > 0) else { return };
    let Some((_, new)) = deployment(state, run, DeploymentStatus::Running) else { return };
    let is_certain = !state.has(RuleChange::SkippedBlocksDeployNothing)
        || step_defs(state, run).iter().any(|step| step.only_if.is_none() && may_deploy(step));
    state.change_run(new.run, |top| top.is_uninterruptible = true);
    if is_certain {
        record(state, id);
    }
}

/// A step with a cached output completes without a start.
pub(super) fn step_ended(state: &mut State, id: RunId, place: StepIx, outcome: &StepOutcome) {
    if matches!(outcome, StepOutcome::Completed(_)) {
        step_works(state, id, place);
    }
}

/// Precedes the start of any step. An environment has one deployment at a time, so a running one is the step's own.
pub(super) fn step_works(state: &mut State, id: RunId, place: StepIx) {
    if state.environments.is_empty() {
        return;
    }
    let Some(run) = state.runs.get(&id).filter(|run| run.origin.git.is_some()) else { return };
    if !state.has(RuleChange::SkippedBlocksDeployNothing) || !may_deploy(step_def(state, run, place)) {
        return;
    }
    let is_unrecorded = |around: &&Run| {
        let row = around.origin.git.as_deref().zip(around.environment());
        let row = row.and_then(|(git, name)| state.environment_for(git, name));
        row.is_some_and(|row| !row.has_running_deployment())
    };
    // A run whose steps are all reused deploys nothing.
    let open = state.with_ancestors(run).filter(|around| around.open_steps > 0 && !around.is_compensation());
    let unrecorded: Vec<RunId> = open.filter(is_unrecorded).map(|around| around.id).collect();
    let acts_at_once = !only_waits(step_def(state, run, place));
    for around in unrecorded {
        record(state, around);
    }
    if acts_at_once {
        acted(state, id);
    }
}

/// The run may have changed something outside it, so the deployments around it can no longer be withdrawn.
pub(super) fn acted(state: &mut State, id: RunId) {
    if state.environments.is_empty() {
        return;
    }
    let Some(run) = state.runs.get(&id) else { return };
    let keys = state.with_ancestors(run).filter_map(|around| {
        let git = around.origin.git.as_deref()?;
        let row = state.environment_for(git, around.environment()?)?;
        row.replaced.is_some().then(|| Environment::key(&git.repo, &row.name))
    });
    for key in Vec::from_iter(keys) {
        state.environments.update(&key, |row| row.replaced = None);
    }
}

/// A task acts only once a worker has it.
fn only_waits(step: &StepDef) -> bool {
    matches!(
        step.kind,
        StepKind::Task { .. }
            | StepKind::Delay { .. }
            | StepKind::Until { .. }
            | StepKind::Signal { .. }
            | StepKind::Approval { .. }
            | StepKind::Event { .. }
    )
}

/// The other steps only choose or contain steps.
fn may_deploy(step: &StepDef) -> bool {
    !matches!(
        step.kind,
        StepKind::Condition { .. }
            | StepKind::Parallel { .. }
            | StepKind::ForEach { .. }
            | StepKind::Block(_)
            | StepKind::Stop(_)
    )
}

/// Makes a child run the latest deployment of its environment.
fn record(state: &mut State, id: RunId) {
    let Some(run) = state.runs.get(&id) else { return };
    let Some((key, mut new)) = deployment(state, run, DeploymentStatus::Running) else { return };
    let order = run.origin.git.as_ref().map(|git| git.order).unwrap_or_default();
    let may_be_withdrawn = state.has(RuleChange::WaitingDeploymentsFollowTheirRef);
    state.environments.update(&key, |row| {
        row.replaced = may_be_withdrawn.then(|| Box::new((row.latest.clone(), row.rolled_back.clone())));
        if let Some(latest) = row.latest.take() {
            // A descendant can follow a newer run, whose age must not outdate the descendant's successors.
            if latest.sha == new.sha || order != DeploymentOrder::ByHistory {
                new.age = latest.age.max(new.age);
            }
            if latest.sha != new.sha {
                row.rolled_back.push(latest.sha);
                row.rolled_back.retain(|sha| order == DeploymentOrder::Forced && *sha != new.sha);
                row.rolled_back.drain(..row.rolled_back.len().saturating_sub(ROLLED_BACK_MAX));
            }
        }
        row.latest = Some(new);
    });
}

/// The deployment has not touched its target, so the environment forgets it.
pub(super) fn withdrawn(state: &mut State, id: RunId) {
    let own = state.runs.get(&id).and_then(|run| deployment(state, run, DeploymentStatus::Running));
    let Some((key, _)) = own else { return };
    state.environments.update(&key, |row| {
        if let Some(replaced) = row.replaced.take() {
            (row.latest, row.rolled_back) = *replaced;
        }
    });
}

pub(super) fn held(state: &mut State, repo: &str, name: &str, is_held: bool) {
    state.environments.update(&Environment::key(repo, name), |row| row.is_held = is_held);
}

/// Follows the end of any child run.
pub(super) fn ended(state: &mut State, id: RunId, conclusion: Conclusion) {
    let Some(run) = state.runs.get(&id) else { return };
    let is_rollback = run.is_compensation();
    let status = match conclusion {
        Conclusion::Success if is_rollback => DeploymentStatus::RolledBack,
        Conclusion::Gated if is_rollback => return,
        Conclusion::Success => DeploymentStatus::Completed,
        Conclusion::Gated => DeploymentStatus::Gated,
        Conclusion::Failure | Conclusion::Cancelled | Conclusion::TimedOut => DeploymentStatus::Failed,
    };
    let Some((key, own)) = deployment(state, run, status) else { return };
    state.environments.update(&key, |row| {
        row.replaced = None;
        for known in row.latest.iter_mut().chain(&mut row.deployed) {
            if known.sha == own.sha && (is_rollback || known.status == DeploymentStatus::Running) {
                (known.status, known.at) = (status, own.at);
            }
        }
        if row.latest.as_ref().is_some_and(|latest| latest.status == DeploymentStatus::Completed) {
            row.deployed.clone_from(&row.latest);
        }
    });
}

/// Returns the key of the run's environment, and the run as a deployment.
fn deployment(state: &State, run: &Run, status: DeploymentStatus) -> Option<(Text, Deployment)> {
    let git = run.origin.git.as_deref()?;
    let (row, top) = (state.environment_for(git, run.environment()?)?, state.top_level(run));
    let (sha, reference, path) = (git.sha.clone(), git.reference(), git.path.clone());
    let deployment = Deployment {
        run: top.id,
        sha,
        reference,
        path,
        event: git.event,
        age: top.age(),
        status,
        at: state.meta.now,
    };
    Some((Environment::key(&git.repo, &row.name), deployment))
}
