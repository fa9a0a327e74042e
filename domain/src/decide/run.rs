//! Decisions about whole runs: create, pause, resume, cancel, terminate.

use alloc::{boxed::Box, string::ToString, vec, vec::Vec};

use crate::{
    Signal,
    command::{
        rejection::{Limited, Rejection, RequestedTransition},
        request::CreateRun,
    },
    decide::{Decided, groups, handler, mailbox, task, workflow},
    event::Event,
    model::{
        definition::Definition,
        ids::{Json, RunId, TaskId, Text},
        run::{Conclusion, Failure, Run, RunStatus},
        step::StepOutcome,
        workflow::WorkflowRef,
    },
    rules::Rules,
    state::State,
};

pub(super) fn create(state: &State, create: &CreateRun) -> Decided {
    if create.parent.is_some() || create.block != 0 {
        return Err(Rejection::Invalid("only a run makes child runs".to_string()));
    }
    if state.runs.contains(&create.id) {
        return Err(Rejection::RunExists { run: create.id });
    }
    let signal = create.signal.as_deref().map(|(name, data)| Signal::new(name.clone(), data.clone(), true));
    if let Some(signal) = &signal {
        if create.origin.is_guest() {
            return Err(Rejection::Invalid("an untrusted commit cannot signal the run of a key".to_string()));
        }
        if let Some(holder) = live_duplicate(state, create) {
            return mailbox::receive(state, live(state, holder)?, signal.clone());
        }
    }
    let limit = state.config().runs_live_max;
    if state.runs.len() >= limit as usize {
        return Err(Rejection::LimitExceeded { what: Limited::Runs, limit });
    }
    super::trust::check_origin(state, &create.origin)?;
    if let Some(holder) = live_duplicate(state, create) {
        return match create.mailbox {
            None => Ok(Vec::new()),
            Some(_) => Err(Rejection::Invalid(alloc::format!(
                "the retry would take signals again, but {holder} has its `dedupe` key now: retry when that run has ended"
            ))),
        };
    }
    if let Some(run) = unchecked_retry(state, create) {
        return Err(Rejection::OtherRetry { run });
    }
    if let Some(WorkflowRef { name, version }) = &create.origin.workflow {
        workflow::may_start(state, name, *version)?;
    }
    let mut created = Box::new(create.clone());
    let holds = super::commit::prepare(state, &mut created)?;
    let cancels = groups::enter(state, &mut created, None)?;
    super::share::check_run(state, create, !cancels.is_empty())?;
    let mut events = Vec::new();
    if !state.definitions.contains(&create.definition) {
        let unknown = Rejection::DefinitionUnknown { definition: create.definition };
        let body = create.body.as_ref().filter(|body| body.id == create.definition).ok_or(unknown)?;
        if body.steps.is_empty() {
            return Err(Rejection::Invalid("a workflow needs at least one step".to_string()));
        }
        check_rules(state, body)?;
        events.push(Event::DefinitionAdded(body.clone()));
    }
    (created.body, created.signal) = (None, None);
    created.dedupe.take_if(|_| create.origin.is_guest());
    if create.earlier.is_none() {
        state.drop_claimed_users(&mut created.labels);
    }
    events.push(Event::RunCreated(created));
    events.extend(signal.map(|signal| mailbox::received(create.id, signal)));
    events.extend(cancels);
    events.extend(holds);
    Ok(events)
}

fn unchecked_retry(state: &State, create: &CreateRun) -> Option<RunId> {
    let checked = create.checked_runs.as_ref()?;
    checked.iter().flat_map(|run| state.retries_of(*run)).copied().find(|retry| !checked.contains(retry))
}

/// Rejects a definition that needs newer rules than the cluster has agreed on.
pub(super) fn check_rules(state: &State, definition: &Definition) -> Result<(), Rejection> {
    if state.rules() == Rules::LATEST || definition.rules_min() <= state.rules() {
        return Ok(());
    }
    let message = "the workflow uses features that this cluster has not enabled: run `orc cluster upgrade`";
    Err(Rejection::Invalid(message.to_string()))
}

/// Finds a live run with the same workflow and `dedupe` value. If such a run exists, no new run is created.
pub(crate) fn live_duplicate(state: &State, create: &CreateRun) -> Option<RunId> {
    state.indexes.duplicate(&concurrency_name(state, create)?, create.dedupe.as_ref()?)
}

/// Returns the workflow name under which the new run's concurrency group and `dedupe` key are looked up.
/// Returns `None` if the definition is unknown.
pub(super) fn concurrency_name(state: &State, create: &CreateRun) -> Option<Text> {
    let definition = state.definitions.get(&create.definition).or(create.body.as_deref())?;
    Some(create.origin.concurrency_name(&definition.name, state.rules()))
}

pub(super) fn cancel(state: &State, id: RunId, reason: &Text) -> Decided {
    let run = live(state, id)?;
    if state.rules() >= Rules::V1 && run.is_cleaning_up() {
        // A run that is cleaning up ignores the cancellation. If the run is paused, it is resumed so that the
        // cleanup can finish.
        let is_parent_paused = run.status == RunStatus::Paused && !run.is_handler();
        return Ok(is_parent_paused.then_some(Event::RunResumed { run: id }).into_iter().collect());
    }
    match run.status {
        RunStatus::Queued => Ok(vec![Event::RunEnded {
            run: id,
            status: RunStatus::Cancelled,
            conclusion: Conclusion::Cancelled,
            outputs: Json::null(),
            failure: Some(Failure::new("CANCELLED", reason.clone())),
            parent: run.parent.clone(),
        }]),
        status if status.is_under_way() && run.finishing => Ok(vec![
            Event::RunCancelRequested { run: id, reason: reason.clone() },
            handler::end_event(run, Conclusion::Cancelled, Json::null(), None),
        ]),
        RunStatus::Running | RunStatus::Paused | RunStatus::Waiting | RunStatus::Woken => {
            Ok(vec![Event::RunCancelRequested { run: id, reason: reason.clone() }])
        }
        RunStatus::Cancelling => Ok(Vec::new()),
        status @ (RunStatus::Completed | RunStatus::Failed | RunStatus::Cancelled | RunStatus::TimedOut) => {
            Err(Rejection::RunTransition { run: id, status, wish: RequestedTransition::Cancelled })
        }
    }
}

pub(super) fn pause(state: &State, id: RunId) -> Decided {
    let run = live(state, id)?;
    if run.may_pause() {
        return Ok(vec![Event::RunPaused { run: id }]);
    }
    Err(Rejection::RunTransition { run: id, status: run.status, wish: RequestedTransition::Paused })
}

pub(super) fn resume(state: &State, id: RunId) -> Decided {
    let run = live(state, id)?;
    if run.status == RunStatus::Paused {
        return Ok(vec![Event::RunResumed { run: id }]);
    }
    Err(Rejection::RunTransition { run: id, status: run.status, wish: RequestedTransition::Resumed })
}

/// Terminates a run, its children and their attempts within the current log entry.
pub(super) fn terminate(state: &State, id: RunId, reason: &Text) -> Decided {
    let run = live(state, id)?;
    let mut events = Vec::new();
    if run.status.is_under_way() {
        events.push(Event::RunCancelRequested { run: id, reason: reason.clone() });
    }
    for child in state.indexes.children(&id) {
        events.extend(terminate(state, child, reason)?);
    }
    for (place, step) in (0..).zip(&run.steps) {
        if step.is_executing() {
            let task = task::wind_down(state, TaskId::Step(id, place), reason);
            events
                .extend(task.into_iter().filter(|event| matches!(event, Event::TaskCancelRequested { .. })));
            let outcome = StepOutcome::Cancelled(reason.clone());
            events.push(Event::StepEnded { run: id, step: place, outcome });
        }
    }
    let (outputs, parent) = (Json::null(), run.parent.clone());
    let failure = Some(Failure::new("TERMINATED", reason.clone()));
    let (status, conclusion) = (RunStatus::Cancelled, Conclusion::Cancelled);
    events.push(Event::RunEnded { run: id, status, conclusion, outputs, failure, parent });
    Ok(events)
}

pub(super) fn live(state: &State, id: RunId) -> Result<&Run, Rejection> {
    state.runs.get(&id).ok_or(Rejection::RunNotLive { run: id })
}
