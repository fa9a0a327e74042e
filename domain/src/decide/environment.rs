//! Decisions about environments: changing them, and which steps may deploy to them. See decision 067.

use alloc::{boxed::Box, format, string::ToString, vec, vec::Vec};

use crate::{
    CreateRun, DeploymentOrder, Environment, Event, Failure, GitEvent, GitOrigin, GroupScope, Limited,
    Membership, Protection, ProtectionChange, Rejection, RepositoryEvent, RepositoryRejection, RuleChange,
    Run, Skip, State, StepOutcome, Text,
    decide::{
        Decided,
        begin::StepContext,
        hold,
        lineage::{does_same_work, drop_outdated, outdated},
        repository, reservation,
    },
};

const LIST_LENGTH_MAX: usize = 32;
const TEXT_BYTES_MAX: usize = 256;

const REFUSED: &str = "ENVIRONMENT_REFUSED";

/// Creates or changes an environment. The change also applies to deployments that have not started.
pub(super) fn set(state: &State, repo: &Text, name: &Text, change: &ProtectionChange) -> Decided {
    repository::known(state, repo)?;
    check_change(name, change)?;
    let old = state.environment(repo, name);
    if old.is_none() && state.environments_of(repo).count() >= Environment::COUNT_MAX as usize {
        return Err(Rejection::LimitExceeded { what: Limited::Environments, limit: Environment::COUNT_MAX });
    }
    let (row, ProtectionChange { branches, tags, approvers, .. }) =
        (old.cloned().unwrap_or_default(), change.clone());
    let old = row.protection.clone();
    let asks_again = approvers.as_ref().is_some_and(|new| *new != old.approvers);
    let protection = Protection {
        branches: branches.unwrap_or(old.branches),
        tags: tags.unwrap_or(old.tags),
        approvers: approvers.unwrap_or(old.approvers),
    };
    let row = Environment { name: name.clone(), protection: protection.clone(), ..row };
    let mut events = reservation::set_workers(state, repo, &row, change.workers.as_ref())?;
    events.extend(set_audience(repo, &row, change));
    events.extend(change.after.clone().filter(|after| *after != row.after).map(|after| {
        let (name, environment) = (repo.clone(), name.clone());
        Event::Repository(Box::new(RepositoryEvent::EnvironmentWorkflowsSet { name, environment, after }))
    }));
    for (run, git) in waiting(state, repo, name) {
        if !protection.allows(state.rules(), git) {
            events.push(hold::failed(run, not_allowed(git, name)));
        } else if asks_again && (run.held_step().is_some() || !protection.approvers.is_empty()) {
            events.extend(ask(state, run, git, &row));
        }
    }
    let set = RepositoryEvent::EnvironmentSet { name: repo.clone(), environment: name.clone(), protection };
    events.insert(0, Event::Repository(Box::new(set)));
    Ok(events)
}

fn set_audience(repo: &Text, row: &Environment, change: &ProtectionChange) -> Option<Event> {
    let audience = Some(change.audience.clone()?).filter(|text| !text.is_empty());
    (audience != row.audience).then(|| {
        let (name, environment) = (repo.clone(), row.name.clone());
        Event::Repository(Box::new(RepositoryEvent::EnvironmentAudienceSet { name, environment, audience }))
    })
}

fn check_change(name: &str, change: &ProtectionChange) -> Result<(), Rejection> {
    if !Environment::is_name(name) {
        return Err(Rejection::Invalid(Environment::NAME_RULE.to_string()));
    }
    let audience = change.audience.as_deref().unwrap_or_default();
    if audience.len() > TEXT_BYTES_MAX || !audience.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(Rejection::Invalid(format!(
            "the audience of an environment has at most {TEXT_BYTES_MAX} ASCII characters, and no spaces"
        )));
    }
    for list in [&change.branches, &change.tags, &change.approvers, &change.after].into_iter().flatten() {
        if list.len() > LIST_LENGTH_MAX || list.iter().any(|text| !(1..=TEXT_BYTES_MAX).contains(&text.len()))
        {
            return Err(Rejection::Invalid(format!(
                "a setting of an environment has at most {LIST_LENGTH_MAX} values of 1 to {TEXT_BYTES_MAX} bytes"
            )));
        }
    }
    Ok(())
}

pub(super) fn remove(state: &State, repo: &Text, name: &Text) -> Decided {
    known(state, repo, name)?;
    if state.environment(repo, name).is_some_and(|row| row.workers.is_some()) {
        reservation::check_idle(state, repo, name)?;
    }
    let removed = RepositoryEvent::EnvironmentRemoved { name: repo.clone(), environment: name.clone() };
    let failed =
        waiting(state, repo, name).into_iter().map(|(run, git)| hold::failed(run, unknown(git, name)));
    Ok([Event::Repository(Box::new(removed))].into_iter().chain(failed).collect())
}

/// Follows a restore. The deployments since the backup are unknown, so an older commit could replace them.
pub(super) fn hold_all(state: &State) -> Vec<Event> {
    let mut events = Vec::new();
    for (repo, _) in state.repositories.iter().filter(|_| state.has(RuleChange::RestoresHoldDeployments)) {
        for row in state.environments_of(repo) {
            let held = RepositoryEvent::EnvironmentHeld { name: repo.clone(), environment: row.name.clone() };
            events.push(Event::Repository(Box::new(held)));
            let row = Environment { is_held: true, ..row.clone() };
            // Open requests need the warning too: the lost cluster may have approved them.
            let deployments = waiting(state, repo, &row.name).into_iter();
            events.extend(deployments.filter_map(|(run, git)| ask(state, run, git, &row)));
        }
    }
    events
}

/// The open requests still need their answers.
pub(super) fn release(state: &State, repo: &Text, name: &Text) -> Decided {
    known(state, repo, name)?;
    let released = RepositoryEvent::EnvironmentReleased { name: repo.clone(), environment: name.clone() };
    Ok(vec![Event::Repository(Box::new(released))])
}

fn known(state: &State, repo: &Text, name: &Text) -> Result<(), RepositoryRejection> {
    repository::known(state, repo)?;
    state
        .environment(repo, name)
        .map(drop)
        .ok_or_else(|| RepositoryRejection::EnvironmentUnknown(name.clone()))
}

/// The deployments that wait for an approval or for their turn.
fn waiting<'a>(state: &'a State, repo: &Text, name: &Text) -> Vec<(&'a Run, &'a GitOrigin)> {
    let runs = state.runs_with_commit();
    runs.filter(|run| {
        run.wanted_environment() == Some(name) && run.started_at.is_none() && !run.is_compensation()
    })
    .filter_map(|run| Some((run, run.origin.git.as_deref().filter(|git| git.repo == *repo)?)))
    .collect()
}

/// Skips a deployment of a file that a user runs by hand, such as a pipeline that is tried before a push.
pub(super) fn skip_local(context: StepContext<'_>) -> Option<Event> {
    let deploys = context.step().as_block().is_some_and(|block| block.is_deployment);
    let origin = &context.run.origin;
    (deploys && origin.git.is_none() && origin.workflow.is_none()).then(|| {
        let reason = Text::from("only the runs of a connected repository deploy to an environment");
        context.ended(StepOutcome::Skipped { why: Skip::Local, reason })
    })
}

/// Puts the child run of a deployment into the environment that its group names. The caller records the returned
/// events after creating the run.
pub(super) fn enter(context: StepContext<'_>, create: &mut CreateRun) -> Result<Vec<Event>, Failure> {
    let state = context.state;
    let (Some(git), Some(group)) = (context.run.origin.repository_file(), create.group.take()) else {
        let message = "only a file of a connected repository can use `environment`: see `orc repo add`";
        return Err(Failure::new(REFUSED, message));
    };
    let name = group.name.clone();
    match context.runs().filter_map(Run::environment).position(|around| *around == name) {
        None => {}
        Some(0) => return Ok(Vec::new()),
        // The step would get the secrets of the nearest environment instead.
        Some(_) => {
            let message = format!("`{name}` is entered again inside another environment: move the step out");
            return Err(Failure::new(REFUSED, message));
        }
    }
    let row = state.environment_for(git, &name).ok_or_else(|| unknown(git, &name))?;
    if !row.protection.allows(state.rules(), git) {
        return Err(not_allowed(git, &name));
    }
    let workflow = format!("environment:{}", git.repo).into();
    let membership = Membership { workflow, scope: GroupScope::Environment, arrival: state.meta.seq };
    (create.group, create.membership) = (Some(group), Some(Box::new(membership)));
    let run = &Run::created(create, context.definition, state.meta.now, state.meta.rev);
    if let Some(dropped) = drop_outdated(state, run) {
        return Ok(vec![dropped]);
    }
    let mut events = Vec::new();
    if git.order == DeploymentOrder::Forced {
        // A rollback must not wait for the host.
        let unanswered =
            waiting(state, &git.repo, &name).into_iter().filter(|(other, _)| other.awaits_lineage);
        events.extend(unanswered.map(|(other, _)| outdated(state, other, state.top_level(run).id, false)));
    }
    if row.protection.approvers.is_empty() && !row.is_held {
        return Ok(events);
    }
    events.extend(ask(state, run, git, row));
    for (held, of) in
        state.held_runs(git.repo_id).filter(|(held, _)| held.wanted_environment() == Some(&name))
    {
        if replaces(state, (held, of), (run, git)) {
            return Ok(vec![outdated(state, run, state.top_level(held).id, true)]);
        }
        if replaces(state, (run, git), (held, of)) {
            events.push(outdated(state, held, state.top_level(run).id, true));
        }
    }
    Ok(events)
}

fn ask(state: &State, run: &Run, git: &GitOrigin, row: &Environment) -> Option<Event> {
    let (step, _) = (0..).zip(&run.steps).find(|(_, step)| !step.status.is_terminal())?;
    let item = state.with_ancestors(run).find_map(|around| around.parent.as_ref()?.item.as_ref());
    let request = hold::request_of_deployment(git, row, item);
    Some(Event::ApprovalAwaited { run: run.id, step, request })
}

/// Whether one request for approval makes another one obsolete.
fn replaces(state: &State, (run, git): (&Run, &GitOrigin), (other, of): (&Run, &GitOrigin)) -> bool {
    let may_be_behind =
        git.event == GitEvent::Manual && git.order == DeploymentOrder::ByHistory && git.sha != of.sha;
    !may_be_behind
        && state.age_of(run) > state.age_of(other)
        && does_same_work(git, &of.path, &of.reference(), of.event)
}

fn unknown(git: &GitOrigin, name: &str) -> Failure {
    let repo = &git.repo;
    let remedy = match Environment::is_name(name) {
        true => format!("`orc repo env set {repo} {name}` creates it"),
        false => Environment::NAME_RULE.to_string(),
    };
    Failure::new(REFUSED, format!("{repo} has no environment `{name}`: {remedy}"))
}

fn not_allowed(git: &GitOrigin, name: &str) -> Failure {
    let message = match git.pr {
        Some(_) => format!("a pull request cannot deploy to `{name}`: give the step an `if` on `git.branch`"),
        None => format!(
            "{} may not deploy to `{name}`: give the step an `if`, or allow it with `orc repo env set {} {name}`",
            git.reference(),
            git.repo
        ),
    };
    Failure::new(REFUSED, message)
}
