//! Decisions about steps: starting, skipping and ending them, and applying the results of their expressions.

use alloc::{format, vec, vec::Vec};

use crate::{
    command::rejection::Rejection,
    decide::{
        Decided,
        begin::{StepContext, StepInput},
        block::StartedBlock,
        child, handler, join, journal, legacy, manual,
        needs::Needs,
        partial,
        truncate::shorten_printed,
    },
    event::Event,
    model::{
        definition::{Definition, OnFalse, OnTimeout, StepDef, StepKind},
        evaluation::Evaluation,
        ids::{Json, RunId, StateKey, StepIx, Text},
        run::{Failure, Run, RunStatus},
        step::{Decision, EvalPoint, Skip, Step, StepOutcome, StepStatus, Work},
    },
    rules::Rules,
    state::State,
};

/// The maximum total size of a run's step outputs, in bytes of JSON. The limit is needed because a run is
/// stored as one row, which is rewritten on every change.
const RUN_OUTPUT_BYTES_MAX: usize = 64 << 20;

pub(super) fn start_all(state: &State, id: RunId) -> Vec<Event> {
    let Some(run) = state.runs.get(&id) else { return Vec::new() };
    if !may_start_steps(run) {
        return Vec::new();
    }
    if is_parent_paused(state, run) {
        return vec![Event::RunPaused { run: id }];
    }
    let definition = definition(state, run);
    if run.open_steps == 0 {
        return if run.finishing || run.handling.is_some() {
            Vec::new()
        } else {
            finish(state, run, definition)
        };
    }
    let started =
        start_each((0..).zip(&run.steps).map(|(place, _)| StepContext { state, run, definition, place }));
    if started.is_empty() { manual::withdraw_offers(run) } else { started }
}

/// Starts the steps that are ready. Steps of kind `state` are started one at a time, because each must see
/// what the previous step wrote. If `enableParallelExecution` is off, all steps are started one at a time.
fn start_each<'a>(steps: impl Iterator<Item = StepContext<'a>>) -> Vec<Event> {
    let (mut events, mut has_written, mut is_busy) = (Vec::new(), false, None);
    for context in steps {
        let is_busy = is_busy.get_or_insert_with(|| {
            is_serial(context.state) && context.run.steps.iter().any(Step::is_executing)
        });
        let writes = matches!(context.step().kind, StepKind::State { .. });
        if !(*is_busy || writes && has_written) {
            let started = start(context);
            has_written |= writes && !started.is_empty();
            *is_busy = is_serial(context.state) && !started.is_empty();
            events.extend(started);
        }
    }
    events
}

/// Whether parallel execution of steps is switched off.
fn is_serial(state: &State) -> bool {
    !state.config().switches.parallel_steps
}

/// Whether the run may start steps.
fn may_start_steps(run: &Run) -> bool {
    run.status == RunStatus::Running && !run.is_winding_down()
}

/// Whether the run must be paused because its parent is paused.
fn is_parent_paused(state: &State, run: &Run) -> bool {
    let parent = run.parent.as_ref().and_then(|parent| state.runs.get(&parent.run));
    parent.is_some_and(|parent| parent.status == RunStatus::Paused)
}

pub(super) fn definition<'a>(state: &'a State, run: &Run) -> &'a Definition {
    state.definitions.get(&run.definition).expect("a live run's definition is in memory")
}

/// The step definitions that a run executes.
pub(super) fn steps_of<'a>(state: &'a State, run: &Run) -> &'a [StepDef] {
    definition(state, run).block(run.block)
}

/// Starts or skips a step once its dependencies have ended.
pub(super) fn start(context: StepContext<'_>) -> Vec<Event> {
    let (run, step) = (context.run, context.step());
    if run.steps[usize::from(context.place)].status != StepStatus::Pending {
        return Vec::new();
    }
    if let Some(events) = join::intercept(context) {
        return events;
    }
    let begin = || manual::hold(context).unwrap_or_else(|| context.begin());
    let is_group = matches!(step.kind, StepKind::Parallel { .. });
    let (why, reason) = match context.needs() {
        Needs::Open => return Vec::new(),
        _ if step.runs_after_failure() => return begin(),
        Needs::Met if run.error.is_none() || ignores_run_failure(context) => return begin(),
        Needs::Met => (Skip::Failure, Text::from(RUN_FAILED)),
        Needs::Failed(reason)
            if is_group && (context.state.rules() == Rules::V0 || context.has_failed_member()) =>
        {
            return vec![context.ended(StepOutcome::Failed(Failure::new("CHILD_FAILED", reason)))];
        }
        // In a handler, a failure skips only the steps that list the failed step in `needs`. The compiled
        // definition does not distinguish those steps from steps that merely come later. Ask the leader to
        // check the workflow file.
        Needs::Failed(_) if !is_group && ignores_run_failure(context) => {
            return vec![context.await_evaluation()];
        }
        Needs::Failed(reason) => (Skip::Failure, reason),
        Needs::Gated(reason) => (Skip::Gated, reason),
        Needs::Unplayed(reason) => (Skip::Manual, reason),
    };
    vec![context.ended(StepOutcome::Skipped { why, reason })]
}

/// Whether the step may start although the run has failed. This is true for the steps of a handler. It is
/// also true for a `parallel` group, whose outcome depends only on its members.
fn ignores_run_failure(context: StepContext<'_>) -> bool {
    let is_group = matches!(context.step().kind, StepKind::Parallel { .. });
    context.state.rules() >= Rules::V1 && (is_group || context.run.is_handler())
}

pub(super) const RUN_FAILED: &str = "the run failed";

/// Completes a step with the result of its work. If the step declares `outputs`, they are evaluated first.
pub(super) fn complete(state: &State, run: &Run, step: StepIx, output: Json) -> Vec<Event> {
    match super::masks::keep(state, run.id, step, &output) {
        Ok(None) => store_output(state, run, step, output),
        Ok(masks) => masks.into_iter().chain(store_output(state, run, step, output)).collect(),
        Err(failure) => vec![Event::StepEnded { run: run.id, step, outcome: StepOutcome::Failed(failure) }],
    }
}

fn store_output(state: &State, run: &Run, step: StepIx, mut output: Json) -> Vec<Event> {
    let room = output_room(run);
    if output.as_str().len() > room && state.rules() >= Rules::V1 {
        shorten_printed(&mut [&mut output], room);
    }
    if output.as_str().len() > room {
        return vec![Event::StepEnded { run: run.id, step, outcome: too_large("run", RUN_OUTPUT_BYTES_MAX) }];
    }
    if steps_of(state, run)[usize::from(step)].outputs.is_empty() {
        return vec![Event::StepEnded { run: run.id, step, outcome: StepOutcome::Completed(output) }];
    }
    vec![Event::StepReturned { run: run.id, step, output }]
}

/// How many more bytes of step outputs the run can store.
pub(super) fn output_room(run: &Run) -> usize {
    RUN_OUTPUT_BYTES_MAX.saturating_sub(run.steps.iter().map(Step::json_bytes).sum())
}

pub(super) fn too_large(owner: &str, bytes_max: usize) -> StepOutcome {
    let message = format!("the outputs of its {owner} are more than {bytes_max} bytes together");
    StepOutcome::Failed(Failure::new("RESULT_TOO_LARGE", message))
}

pub(super) fn after(state: &State, id: RunId, step: StepIx) -> Vec<Event> {
    let Some(run) = state.runs.get(&id) else { return Vec::new() };
    let definition = definition(state, run);
    if run.open_steps == 0 {
        return finish_if_due(state, id);
    }
    if !may_start_steps(run) {
        return Vec::new();
    }
    let context = |place| StepContext { state, run, definition, place };
    let ended = &run.steps[usize::from(step)];
    let fails = matches!(ended.status, StepStatus::Failed | StepStatus::TimedOut);
    if fails && run.error.is_some() && state.rules() == Rules::V0 {
        return (0..).zip(&run.steps).flat_map(|(place, _)| legacy::start_or_skip(context(place))).collect();
    }
    let def = &definition.block(run.block)[usize::from(step)];
    if matches!(def.kind, StepKind::State { .. }) || is_serial(state) || manual::has_offered(run) {
        return start_all(state, id); // other steps may have waited for this one
    }
    start_each(def.followers.iter().map(|place| context(*place)))
}

pub(super) fn finish_if_due(state: &State, id: RunId) -> Vec<Event> {
    let due =
        state.runs.get(&id).filter(|run| run.open_steps == 0 && !run.finishing && run.handling.is_none());
    due.map_or_else(Vec::new, |run| finish(state, run, definition(state, run)))
}

fn finish(state: &State, run: &Run, definition: &Definition) -> Vec<Event> {
    if run.steps.iter().any(Step::has_live_calls) {
        return Vec::new();
    }
    super::job::seal::before_end(state, run, definition)
        .unwrap_or_else(|| vec![handler::finish(state, run, definition)])
}

pub(super) fn wind_down(state: &State, id: RunId) -> Vec<Event> {
    let Some(run) = state.runs.get(&id) else { return Vec::new() };
    let definition = definition(state, run);
    let reason = run.cancelling.as_ref().or(run.stopped().map(|stopped| &stopped.reason));
    let reason = reason.cloned().unwrap_or_else(|| Text::from("the run's time was up"));
    if run.handling.is_some() {
        // The handlers may have started since the cancellation, within the same log entry.
        return legacy::skip_handlers(state, run, &reason).unwrap_or_default();
    }
    let mut events = Vec::new();
    for (place, step) in (0..).zip(&run.steps) {
        let context = StepContext { state, run, definition, place };
        match run.stopped().filter(|_| step.status == StepStatus::Pending) {
            Some(stopped) => events.push(context.ended(stopped.of_pending_step())),
            None => events.extend(cancel(context, &reason)),
        }
    }
    if run.open_steps == 0 && !run.finishing {
        events.extend(finish(state, run, definition));
    }
    events
}

/// Cancels a step, unless it has ended.
pub(super) fn cancel(context: StepContext<'_>, reason: &Text) -> Vec<Event> {
    let step = context.progress();
    match step.status {
        // Do not cancel a step that has finished its work and is only waiting for its outputs to be evaluated.
        StepStatus::Evaluating if step.output.is_some() && context.state.rules() >= Rules::V1 => Vec::new(),
        StepStatus::Pending | StepStatus::Evaluating | StepStatus::Waiting => {
            vec![context.ended(StepOutcome::Cancelled(reason.clone()))]
        }
        StepStatus::Running => stop(context, step, reason),
        StepStatus::Completed
        | StepStatus::Failed
        | StepStatus::Skipped
        | StepStatus::Cancelled
        | StepStatus::TimedOut => Vec::new(),
    }
}

/// Stops a running step by cancelling its task, its child runs, or its wait for a reply.
fn stop(context: StepContext<'_>, step: &Step, reason: &Text) -> Vec<Event> {
    let (state, run, place) = (context.state, context.run, context.place);
    let cancelled = || StepOutcome::Cancelled(reason.clone());
    match step.work.as_deref() {
        None => journal::cancel(context, reason),
        Some(Work::Child(_)) => child::cancel_all(state, run.id, place, reason),
        Some(Work::ForEach(_) | Work::Block(_)) => {
            let stopping = Event::StepStopping { run: run.id, step: place, outcome: cancelled() };
            [vec![stopping], child::cancel_all(state, run.id, place, reason)].concat()
        }
        Some(Work::Signal(_) | Work::Approval(_) | Work::Message(_) | Work::Event(_)) => {
            vec![context.ended(cancelled())]
        }
    }
}

/// Handles the expiry of a step's delay or time limit.
pub(super) fn due(state: &State, id: RunId, place: StepIx) -> Vec<Event> {
    let run = state.runs.get(&id).expect("a run in the index is live");
    if run.held_step().is_some() {
        return vec![super::hold::expired(run)];
    }
    let context = StepContext { state, run, definition: definition(state, run), place };
    let ended = |outcome| vec![context.ended(outcome)];
    let completed = |output: &str| complete(state, run, place, Json::from(output));
    match &context.step().kind {
        StepKind::Delay { .. } | StepKind::Until { .. } => completed("null"),
        StepKind::Signal { name } => {
            let message = format!("no signal `{name}` came in time");
            ended(StepOutcome::TimedOut(Failure::new("SIGNAL_TIMEOUT", message)))
        }
        StepKind::Event { kind, .. } => {
            let message = format!("no event `{kind}` came in time");
            ended(StepOutcome::TimedOut(Failure::new("EVENT_TIMEOUT", message)))
        }
        StepKind::Approval { on_timeout, .. } => {
            let message =
                legacy::approval_timeout(state).unwrap_or("the request was not approved or rejected in time");
            let late = Failure::new("APPROVAL_TIMEOUT", message);
            let output = Json::from(r#"{"approved":false,"by":null,"comment":null,"timedOut":true}"#);
            let left = Vec::from_iter(partial::leave(state, run, place, output));
            match on_timeout {
                OnTimeout::Reject => [left, ended(StepOutcome::Failed(late))].concat(),
                OnTimeout::Approve => completed("{\"approved\":true,\"by\":null,\"timedOut\":true}"),
                OnTimeout::Fail => [left, ended(StepOutcome::TimedOut(late))].concat(),
            }
        }
        StepKind::Message { .. } => {
            ended(StepOutcome::Failed(Failure::new("COMPONENT_TIMEOUT", "no reply came in time")))
        }
        StepKind::ForEach { .. } | StepKind::Workflow { .. } => child::stop_at_time_limit(context),
        StepKind::Block(_) => StartedBlock::at(context).map_or_else(Vec::new, StartedBlock::due),
        StepKind::Task { .. } => {
            [super::question::expire(state, run, place), journal::due(state, run, place)].concat()
        }
        StepKind::Stop(_)
        | StepKind::Condition { .. }
        | StepKind::Parallel { .. }
        | StepKind::State { .. }
        | StepKind::Emit { .. } => Vec::new(),
    }
}

pub(super) fn record_evaluation(
    state: &State,
    id: RunId,
    point: EvalPoint,
    evaluation: &Evaluation,
) -> Decided {
    let not_awaited = Rejection::EvaluationNotAwaited { run: id };
    let run = state.runs.get(&id).ok_or(Rejection::RunNotLive { run: id })?;
    match point {
        EvalPoint::Outputs if !run.finishing => Err(not_awaited),
        EvalPoint::Outputs => handler::evaluated(state, run, evaluation).ok_or(not_awaited),
        EvalPoint::Step(place) | EvalPoint::StepOutputs(place) => {
            let step = run.steps.get(usize::from(place));
            let awaits = step.is_some_and(|step| {
                let returned = matches!(point, EvalPoint::StepOutputs(_));
                step.status == StepStatus::Evaluating && step.output.is_some() == returned
            });
            if !awaits {
                return Err(not_awaited);
            }
            let context = StepContext { state, run, definition: definition(state, run), place };
            if let (EvalPoint::Step(_), Some(again)) = (point, outdated(context, evaluation)) {
                return Ok(again);
            }
            let evaluation = match evaluation {
                Evaluation::OfState { found, .. } => found,
                evaluation => evaluation,
            };
            let events = match point {
                EvalPoint::StepOutputs(_) => outputs_known(context, evaluation),
                EvalPoint::Step(_) | EvalPoint::Outputs => evaluated(context, evaluation),
            };
            events.ok_or(not_awaited)
        }
    }
}

/// Requests a new evaluation if the leader's result is outdated, because a step must start with current
/// values. A result is outdated if the run was paused or a state key changed during the evaluation.
fn outdated(context: StepContext<'_>, evaluation: &Evaluation) -> Option<Vec<Event>> {
    let StepContext { state, run, place, .. } = context;
    if state.rules() == Rules::V0 {
        return None;
    }
    if !run.status.is_executing() {
        return Some(vec![Event::StepHeld { run: run.id, step: place }]);
    }
    let Evaluation::OfState { versions, .. } = evaluation else { return None };
    let has_changed = |(key, version): &(StateKey, u64)| version_of(state, key) != *version;
    // Repeating the evaluation cannot cause a livelock: when several steps write the same key concurrently,
    // one of them succeeds.
    versions.iter().any(has_changed).then(|| vec![context.await_evaluation()])
}

fn version_of(state: &State, key: &StateKey) -> u64 {
    state.keys.get(key).map_or(0, |record| record.version)
}

fn outputs_known(context: StepContext<'_>, evaluation: &Evaluation) -> Option<Vec<Event>> {
    if let Some(outcome) = context.progress().ends_as.as_deref() {
        let outputs =
            if let Evaluation::Outputs(outputs) = evaluation { Some(outputs.clone()) } else { None };
        let left =
            outputs.and_then(|outputs| partial::leave(context.state, context.run, context.place, outputs));
        return Some(left.into_iter().chain([context.ended(outcome.clone())]).collect());
    }
    Some(vec![match evaluation {
        Evaluation::Outputs(outputs) => context.ended(StepOutcome::Completed(outputs.clone())),
        Evaluation::Failed(failure) => context.ended(StepOutcome::Failed(failure.clone())),
        Evaluation::Proceed { .. }
        | Evaluation::Skip(_)
        | Evaluation::Condition(_)
        | Evaluation::Items(_)
        | Evaluation::Until(_)
        | Evaluation::Values(_)
        | Evaluation::Child(_)
        | Evaluation::OfState { .. }
        | Evaluation::Cacheable { .. }
        | Evaluation::NeedFailed
        | Evaluation::ContinuedChild(_)
        | Evaluation::Scheduled { .. }
        | Evaluation::Block(_)
        | Evaluation::Round { .. }
        | Evaluation::Stop { .. } => return None,
    }])
}

fn evaluated(context: StepContext<'_>, evaluation: &Evaluation) -> Option<Vec<Event>> {
    let decided = |decision: &Decision| Event::StepDecided {
        run: context.run.id,
        step: context.place,
        decision: decision.clone(),
    };
    if !matches!(evaluation, Evaluation::Skip(_))
        && let Some(offer) = manual::hold(context)
    {
        return Some(offer);
    }
    let given = match (evaluation, &context.step().kind) {
        (Evaluation::Failed(failure), _) => {
            return Some(vec![context.ended(StepOutcome::Failed(failure.clone()))]);
        }
        (Evaluation::Skip(decision), _) => {
            let reason = Text::from("its `if` is false");
            let skipped = StepOutcome::Skipped { why: Skip::Chosen, reason };
            return Some(vec![decided(decision), context.ended(skipped)]);
        }
        (Evaluation::Condition(decision), StepKind::Condition { expression, on_false }) => {
            let outcome = match (decision.value, on_false) {
                (false, OnFalse::Fail) => {
                    StepOutcome::Failed(Failure::new("CONDITION_FALSE", format!("`{expression}` is false")))
                }
                (value, _) => StepOutcome::Completed(Json::from(format!("{{\"result\":{value}}}"))),
            };
            return Some(vec![decided(decision), context.ended(outcome)]);
        }
        (Evaluation::NeedFailed, _) => {
            let Needs::Failed(reason) = context.needs() else { return None };
            return Some(vec![context.ended(StepOutcome::Skipped { why: Skip::Failure, reason })]);
        }
        (
            Evaluation::Condition(_)
            | Evaluation::Outputs(_)
            | Evaluation::OfState { .. }
            | Evaluation::Scheduled { .. }
            | Evaluation::Round { .. },
            _,
        ) => return None,
        (Evaluation::Proceed { config }, _) => StepInput::Config(config.as_ref()),
        (Evaluation::Items(items), _) => StepInput::Items(items),
        (Evaluation::Until(until), _) => StepInput::Until(*until),
        (Evaluation::Values(values), _) => StepInput::Values(values),
        (Evaluation::Child(start), _) => StepInput::Child(start, None),
        (Evaluation::ContinuedChild(child), _) => StepInput::Child(&child.start, Some(child)),
        (Evaluation::Cacheable { key, config }, _) => StepInput::Cacheable(*key, config.as_ref()),
        (Evaluation::Block(start), _) => StepInput::Block(start),
        (Evaluation::Stop { outputs, reason }, _) => StepInput::Stop(outputs.as_ref(), reason.as_ref()),
    };
    if context.run.error.is_some() && !context.step().runs_after_failure() && !ignores_run_failure(context) {
        let reason = Text::from(RUN_FAILED);
        return Some(vec![context.ended(StepOutcome::Skipped { why: Skip::Failure, reason })]);
    }
    context.proceed(&given)
}
