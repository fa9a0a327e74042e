//! Enforces the table of trust when a run is created, when a step begins, and when a task calls the API.

use alloc::{format, vec::Vec};

use crate::{
    AccessFact, ArtifactId, Author, CACHE_SCOPE_LABEL, Caller, Command, Event, Failure, Json, NOT_GRANTED,
    Operation, Origin, RepositoryRejection, Rights, Rules, Run, State, StepKind, Subject, Text,
    decide::{
        Decided,
        begin::{StepContext, StepInput},
        decide, lost_work, run,
    },
};

pub(super) fn check_origin(state: &State, origin: &Origin) -> Result<(), RepositoryRejection> {
    let Some(git) = &origin.git else { return Ok(()) };
    let reason = if !git.is_of(super::repository::known(state, &git.repo)?) {
        "the repository was removed and connected again after this commit's run had started"
    } else if origin.edited_step.is_some() {
        "the steps of a commit's run cannot be edited, because its result stands for that commit"
    } else if git.is_fork() && origin.workflow.is_some() {
        "a fork may not start a stored workflow: skip the step with `if: \"!git.fork\"`"
    } else {
        return Ok(());
    };
    Err(RepositoryRejection::Untrusted(reason.into()))
}

/// The check comes when a step begins, so that one file can serve all levels by `if`.
pub(super) fn check_step(context: StepContext<'_>, given: &StepInput<'_>) -> Result<(), Failure> {
    let StepContext { state, run, definition, .. } = context;
    let Some(git) = run.origin.repository_file() else { return Ok(()) };
    let rights = Rights::of(git, state.repositories.get(&git.repo));
    rights.check_step(context.step(), definition.options.permissions.as_deref())?;
    let check = |value: &Json| check_artifacts(state, run, value);
    match (given, &context.step().kind) {
        (StepInput::Config(Some(value)) | StepInput::Cacheable(_, Some(value)), _) => check(value),
        (StepInput::Child(start, _), _) => check(&start.inputs),
        (StepInput::Values(values), _) => values.iter().try_for_each(check),
        (_, StepKind::Task { config: value, .. } | StepKind::Emit { data: value, .. }) => check(value),
        (_, StepKind::State { writes, .. }) => writes.iter().try_for_each(|(_, value)| check(value)),
        _ => Ok(()),
    }
}

fn check_artifacts(state: &State, run: &Run, value: &Json) -> Result<(), Failure> {
    let ids = value.as_str().split(['"', '\\']).filter_map(ArtifactId::parse);
    let mut files = ids.filter_map(|id| state.artifacts.get(&id));
    let Some(file) = files.find(|file| state.withholds_artifact(run.id, file)) else { return Ok(()) };
    let message =
        format!("{} belongs to another run: the file of a commit reads only its own artifacts", file.id());
    Err(Failure::new(NOT_GRANTED, message))
}

/// Like [`decide`], but the work that a task causes keeps its run's level of trust, cache scope and `lost_work`.
pub(super) fn decide_for(state: &State, command: &Command, by: &Author) -> Decided {
    let Some(own) = restricted_run(state, by) else { return decide(state, command) };
    if let Command::CreateRun(create) = command {
        let mut create = create.clone();
        // Unless access is on, a task can also repeat a run or start a file. Neither may gain its rights.
        if create.origin.git.is_none() && !create.origin.is_file() {
            create.origin.git.clone_from(&own.origin.git);
        }
        create.lost_work = lost_work::of(state, own);
        return run::create(state, &create);
    }
    let mut events = decide(state, command)?;
    let names: Vec<Text> = events.iter().map_while(triggering_name).collect();
    if !names.is_empty() {
        let cause = AccessFact::Changed(Operation::ActForRun, Subject::Run(own.id), names);
        events.insert(0, cause.by(Some(by.clone())));
    }
    Ok(events)
}

fn restricted_run<'a>(state: &'a State, by: &Author) -> Option<&'a Run> {
    let Caller::Attempt(task, _) = by.caller else { return None };
    let run = state.runs.get(&task.step()?.0).filter(|_| state.rules() >= Rules::V5)?;
    let has_scope = |run: &Run| run.labels.contains_key(CACHE_SCOPE_LABEL);
    (run.origin.git.is_some()
        || run.lost_work.is_some()
        || state.enclosing_workflow_runs(run.id).any(has_scope))
    .then_some(run)
}

fn triggering_name(event: &Event) -> Option<Text> {
    match event {
        Event::StateChanged(change) => Some(change.key.as_str().into()),
        Event::Posted(kind, _) => Some(kind.clone()),
        _ => None,
    }
}
