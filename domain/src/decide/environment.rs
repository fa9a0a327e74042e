//! Decisions about environments: changing them, and which steps may deploy to them. See decision 067.

use alloc::{boxed::Box, format, string::ToString, vec, vec::Vec};

use crate::{
    Conclusion, CreateRun, Environment, Event, Failure, GitEvent, GitOrigin, GroupScope, Json, Limited,
    Membership, OUTDATED, OnConflict, Protection, ProtectionChange, Rejection, RepositoryEvent,
    RepositoryRejection, Run, RunId, Skip, State, StepOutcome, Text,
    decide::{Decided, begin::StepContext, handler::end_event, hold, repository},
};

const LIST_LENGTH_MAX: usize = 32;
const TEXT_BYTES_MAX: usize = 256;

const REFUSED: &str = "ENVIRONMENT_REFUSED";

/// Creates or changes an environment. The change also applies to deployments that have not started.
pub(super) fn set(state: &State, repo: &Text, name: &Text, change: &ProtectionChange) -> Decided {
    repository::known(state, repo)?;
    check_change(name, change)?;
    let old = state.environment(repo, name).map(|row| row.protection.clone());
    if old.is_none() && state.environments_of(repo).count() >= Environment::COUNT_MAX as usize {
        return Err(Rejection::LimitExceeded { what: Limited::Environments, limit: Environment::COUNT_MAX });
    }
    let (old, ProtectionChange { branches, tags, approvers }) = (old.unwrap_or_default(), change.clone());
    let asks_again = approvers.as_ref().is_some_and(|new| *new != old.approvers);
    let protection = Protection {
        branches: branches.unwrap_or(old.branches),
        tags: tags.unwrap_or(old.tags),
        approvers: approvers.unwrap_or(old.approvers),
    };
    let mut events = Vec::new();
    for (run, git) in waiting(state, repo, name) {
        if !protection.allows(state.rules(), git) {
            events.push(hold::failed(run, not_allowed(git, name)));
        } else if asks_again && (run.held_step().is_some() || !protection.approvers.is_empty()) {
            events.extend(ask(state, run, git, name, &protection));
        }
    }
    let set = RepositoryEvent::EnvironmentSet { name: repo.clone(), environment: name.clone(), protection };
    events.insert(0, Event::Repository(Box::new(set)));
    Ok(events)
}

fn check_change(name: &str, change: &ProtectionChange) -> Result<(), Rejection> {
    if !Environment::is_name(name) {
        return Err(Rejection::Invalid(Environment::NAME_RULE.to_string()));
    }
    for list in [&change.branches, &change.tags, &change.approvers].into_iter().flatten() {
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
    repository::known(state, repo)?;
    if state.environment(repo, name).is_none() {
        return Err(RepositoryRejection::EnvironmentUnknown(name.clone()).into());
    }
    let removed = RepositoryEvent::EnvironmentRemoved { name: repo.clone(), environment: name.clone() };
    let failed =
        waiting(state, repo, name).into_iter().map(|(run, git)| hold::failed(run, unknown(git, name)));
    Ok([Event::Repository(Box::new(removed))].into_iter().chain(failed).collect())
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
    let protection = &state.environment_for(git, &name).ok_or_else(|| unknown(git, &name))?.protection;
    if !protection.allows(state.rules(), git) {
        return Err(not_allowed(git, &name));
    }
    let workflow = format!("environment:{}", git.repo).into();
    let membership = Membership { workflow, scope: GroupScope::Environment, arrival: state.meta.seq };
    (create.group, create.membership) = (Some(group), Some(Box::new(membership)));
    let run = &Run::created(create, context.definition, state.meta.now, state.meta.rev);
    if let Some(dropped) = drop_outdated(state, run) {
        return Ok(vec![dropped]);
    }
    if protection.approvers.is_empty() {
        return Ok(Vec::new());
    }
    let mut events = Vec::from_iter(ask(state, run, git, &name, protection));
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

fn ask(state: &State, run: &Run, git: &GitOrigin, name: &str, protection: &Protection) -> Option<Event> {
    let (step, _) = (0..).zip(&run.steps).find(|(_, step)| !step.status.is_terminal())?;
    let item = state.with_ancestors(run).find_map(|around| around.parent.as_ref()?.item.as_ref());
    let request = hold::request_of_deployment(git, name, item, &protection.approvers);
    Some(Event::ApprovalAwaited { run: run.id, step, request })
}

/// Whether one request for approval makes another one obsolete.
fn replaces(state: &State, (run, git): (&Run, &GitOrigin), (other, of): (&Run, &GitOrigin)) -> bool {
    state.age_of(run) > state.age_of(other) && does_same_work(git, &of.path, &of.reference(), of.event)
}

/// Another file, ref or event may deploy something else. A manual run stands for a push.
fn does_same_work(git: &GitOrigin, path: &Text, reference: &Text, event: GitEvent) -> bool {
    git.path == *path
        && git.reference() == *reference
        && (git.event == event || git.event.judges_commit() && event.judges_commit())
}

/// Ends a queued deployment or rollback if a newer run has started in its environment.
pub(super) fn drop_outdated(state: &State, run: &Run) -> Option<Event> {
    let git = run.origin.git.as_deref()?;
    let latest = state.environment_for(git, run.wanted_environment()?)?.latest.as_ref()?;
    let is_same_work = does_same_work(git, &latest.path, &latest.reference, latest.event);
    let conflicts = match run.is_compensation() {
        // A compensation for several environments has the policy `queue`, and must run.
        true => {
            run.group.as_ref()?.on_conflict != OnConflict::Queue
                && latest.run != state.top_level(run).id
                && (is_same_work || latest.sha != git.sha)
        }
        false => latest.sha != git.sha,
    };
    (conflicts && latest.age > state.age_of(run)).then(|| outdated(state, run, latest.run, is_same_work))
}

/// Skips work that a newer run does instead. Other work fails, because a person has asked for it
/// or because it would be left undone.
fn outdated(state: &State, run: &Run, newer: RunId, is_same_work: bool) -> Event {
    let (top, name) = (state.top_level(run), run.wanted_environment().map_or("", |name| &**name));
    let reason = format!("the newer run {newer} has reached the environment `{name}`");
    if is_same_work && (top.earlier.is_none() || run.is_compensation() || run.held_step().is_some()) {
        return end_event(run, Conclusion::Cancelled, Json::null(), Some(Failure::new(OUTDATED, reason)));
    }
    let message = format!("{reason}: `orc runs retry {} --force` deploys this older commit anyway", top.id);
    hold::failed(run, Failure::new("DEPLOYMENT_OUTDATED", message))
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
