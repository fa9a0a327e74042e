//! Decisions about ending a run: determines its conclusion and runs its handlers.

use alloc::{format, string::String, vec, vec::Vec};

use crate::{
    command::request::CreateRun,
    decide::{begin::StepContext, block::StartedBlock, child, groups, join, legacy, partial, truncate},
    event::Event,
    model::{
        child::{Handling, Job, Role},
        control::FlowEvent,
        definition::{Definition, Handlers, StepDef, StepKind},
        evaluation::Evaluation,
        flow::Block,
        ids::{Json, RunId, StepIx},
        run::{Conclusion, Failure, Run, RunStatus},
        step::{EvalPoint, Step, StepStatus},
    },
    rules::Rules,
    state::State,
};

/// Returns the next event for a run whose steps have all ended.
pub(super) fn finish(state: &State, run: &Run, definition: &Definition) -> Event {
    let conclusion = match () {
        () if run.timing_out => Conclusion::TimedOut,
        () if run.cancelling.is_some() && !completed_despite_cancel(state, run, definition) => {
            Conclusion::Cancelled
        }
        () => of_steps(run),
    };
    if awaits_outputs(state, run, definition, conclusion) {
        // Evaluate the run's outputs before choosing the handlers, because a failed evaluation fails the run.
        return Event::EvaluationAwaited { run: run.id, point: EvalPoint::Outputs };
    }
    let jobs = jobs(state, run, definition, conclusion, run.error.as_ref());
    if jobs.is_empty() && !partial::has_run_outputs(state, run, definition, conclusion) {
        return conclude(state, run, definition, conclusion);
    }
    Event::RunConcluding { run: run.id, conclusion, jobs }
}

/// Whether the leader must evaluate the run's outputs, or the `until` of its loop.
fn awaits_outputs(state: &State, run: &Run, definition: &Definition, conclusion: Conclusion) -> bool {
    if matches!(conclusion, Conclusion::Cancelled | Conclusion::TimedOut) || given_outputs(run).is_some() {
        return false;
    }
    match StartedBlock::around(state, run) {
        Some(around) => conclusion != Conclusion::Failure && around.block.has_final_expressions(),
        None => run.block == 0 && !definition.outputs.is_empty() && state.rules() >= Rules::V1,
    }
}

/// The outputs of a run that does not compute them from its steps.
fn given_outputs(run: &Run) -> Option<Json> {
    if run.undoes() { Some(Json::null()) } else { run.stopped()?.outputs.clone() }
}

/// Determines the conclusion of a run from its steps. Not used if the run was cancelled or timed out.
fn of_steps(run: &Run) -> Conclusion {
    match (run.error.as_ref().or(run.inherited_failure()), run.gated) {
        (Some(_), _) => Conclusion::Failure,
        (None, true) => Conclusion::Gated,
        (None, false) => Conclusion::Success,
    }
}

/// Whether a cancelled child run counts as completed. The child must have finished its work within the grace
/// period, and must have no handler that undoes the work. Counting the child as completed lets the parent
/// undo the work with its own compensation.
fn completed_despite_cancel(state: &State, run: &Run, definition: &Definition) -> bool {
    let is_part = run.parent.is_some() && !run.is_handler();
    let was_cut_short = |(place, step): (StepIx, &Step)| {
        step.status == StepStatus::Cancelled
            && !join::is_surplus(StepContext { state, run, definition, place })
    };
    let stopped = run.stopped().is_some() || (0..).zip(&run.steps).any(was_cut_short);
    let undoes = || {
        run.block == 0
            && jobs(state, run, definition, Conclusion::Cancelled, None)
                .iter()
                .any(|job| *job != Job::Finally)
    };
    state.rules() >= Rules::V1 && is_part && !stopped && run.error.is_none() && !undoes()
}

/// Applies the leader's result after the run's last step. Returns `None` if the result does not fit the run.
pub(super) fn evaluated(state: &State, run: &Run, evaluation: &Evaluation) -> Option<Vec<Event>> {
    let definition = state.definitions.get(&run.definition)?;
    if let Some(Handling { conclusion, .. }) = run.handling.as_deref()
        && partial::has_run_outputs(state, run, definition, *conclusion)
    {
        let outputs =
            if let Evaluation::Outputs(outputs) = evaluation { outputs.clone() } else { Json::null() };
        return Some(vec![end_event(run, *conclusion, outputs, reported_failure(state, run, definition))]);
    }
    match (evaluation, run.block_step()) {
        (Evaluation::Failed(failure), _) => Some(returned(state, run, Err(failure))),
        (Evaluation::Outputs(outputs), None) => Some(returned(state, run, Ok(outputs))),
        (Evaluation::Round { outputs, until }, Some((parent, step))) => {
            let around = StartedBlock::around(state, run)?;
            let outputs =
                outputs.clone().unwrap_or_else(|| run.block_output(definition, around.block, state.rules()));
            let last = until.then(|| FlowEvent::LoopEnded { step }.of(parent));
            Some(last.into_iter().chain(returned(state, run, Ok(&outputs))).collect())
        }
        _ => None,
    }
}

/// Ends a run or starts its handlers, once the run's outputs have been evaluated.
fn returned(state: &State, run: &Run, found: Result<&Json, &Failure>) -> Vec<Event> {
    let (outputs, failure) = (found.cloned().map_err(Clone::clone), found.err().cloned());
    if state.rules() == Rules::V0 || run.handling.is_some() {
        let conclusion = if failure.is_some() { Conclusion::Failure } else { Conclusion::Success };
        return vec![end_event(run, conclusion, outputs.unwrap_or_else(|_| Json::null()), failure)];
    }
    let definition = state.definitions.get(&run.definition).expect("a live run's definition is in memory");
    // Ignore any cancellation or timeout that occurred while the outputs were being evaluated, because all
    // steps had already ended by that time.
    let conclusion = if failure.is_some() { Conclusion::Failure } else { of_steps(run) };
    let jobs = jobs(state, run, definition, conclusion, run.error.as_ref().or(failure.as_ref()));
    let lacks_outputs = failure.is_some() && partial::has_run_outputs(state, run, definition, conclusion);
    if jobs.is_empty() && !lacks_outputs {
        let failure = failure.filter(|_| run.error.is_none());
        return vec![end_event(run, conclusion, outputs.unwrap_or_else(|_| Json::null()), failure)];
    }
    vec![Event::RunReturned { run: run.id, outputs }, Event::RunConcluding { run: run.id, conclusion, jobs }]
}

fn conclude(state: &State, run: &Run, definition: &Definition, conclusion: Conclusion) -> Event {
    let given = given_outputs(run).filter(|_| !partial::is_left_by_stop(state, run));
    let known = run.outputs.clone().or(given);
    let has_outputs = conclusion == Conclusion::Success && run.block == 0 && !definition.outputs.is_empty();
    if known.is_none() && (has_outputs || partial::has_run_outputs(state, run, definition, conclusion)) {
        return Event::EvaluationAwaited { run: run.id, point: EvalPoint::Outputs };
    }
    if state.rules() == Rules::V0 {
        return legacy::end_run(run, definition.block(run.block), conclusion);
    }
    let outputs = known.unwrap_or_else(|| match conclusion {
        Conclusion::Success | Conclusion::Gated => match StartedBlock::around(state, run) {
            Some(around) => run.block_output(definition, around.block, state.rules()),
            None => last_output(run, definition.block(run.block), state.rules()),
        },
        Conclusion::Failure | Conclusion::Cancelled | Conclusion::TimedOut => Json::null(),
    });
    end_event(run, conclusion, outputs, reported_failure(state, run, definition))
}

/// Returns the error to report with the run's conclusion, including the failures of its handlers. If the run
/// is itself a handler that timed out, the error describes the timeout.
fn reported_failure(state: &State, run: &Run, definition: &Definition) -> Option<Failure> {
    let late = || {
        let limit = state.allowed_timeout(&run.origin, definition.timeout).as_millis();
        let message = format!("it took longer than the workflow's `timeout`, {limit} ms, and was stopped");
        Failure::new("WORKFLOW_TIMEOUT", message)
    };
    match &run.handling {
        Some(_) => run.error.clone(),
        None => (run.is_handler() && run.timing_out).then(late),
    }
}

/// Lists the compensations and handlers to execute after the run's last step, in execution order.
fn jobs(
    state: &State,
    run: &Run,
    definition: &Definition,
    conclusion: Conclusion,
    failure: Option<&Failure>,
) -> Vec<Job> {
    let Some(handlers) = handlers(state, run, definition) else { return Vec::new() };
    let is_retried = || StartedBlock::around(state, run).and_then(|block| block.retry(failure?)).is_some();
    let (undoes, handler) = match conclusion {
        Conclusion::Success | Conclusion::Gated => (run.undoes(), None),
        // The earlier run has handled this failure.
        Conclusion::Failure if failure.is_none() && run.inherited_failure().is_some() => (false, None),
        Conclusion::Failure if is_retried() => (true, None),
        Conclusion::Failure | Conclusion::TimedOut => (true, handlers.on_failure.map(|_| Job::OnFailure)),
        Conclusion::Cancelled => (true, handlers.on_cancel.map(|_| Job::OnCancel)),
    };
    let mut undone = Vec::new();
    if undoes {
        for ((place, def), step) in (0..).zip(definition.block(run.block)).zip(&run.steps) {
            undone.extend(core::iter::repeat_n((step.ended_at, place), def.compensations(step)));
        }
    }
    undone.sort_unstable();
    let compensations = undone.into_iter().rev().map(|(_, place)| Job::Compensate(place));
    let finally = handlers.finally.map(|_| Job::Finally);
    compensations.chain(handler).chain(finally).collect()
}

/// The handlers of a workflow or a block. Items and handlers have neither handlers nor compensations.
fn handlers(state: &State, run: &Run, definition: &Definition) -> Option<Handlers> {
    if run.block == 0 {
        return Some(definition.handlers.clone());
    }
    let block = StartedBlock::around(state, run)?.block;
    // Some child runs exist only to undo the block, or to handle a timeout between its attempts.
    let is_attempt =
        !run.undoes() && (!run.timing_out || run.steps.iter().any(|step| step.started_at.is_some()));
    Some(Handlers {
        on_failure: block.on_failure,
        on_cancel: None,
        finally: block.finally.filter(|_| is_attempt),
    })
}

impl StepDef {
    /// How many jobs undo the step: one for its own `compensate`, then one for the steps inside it.
    pub(crate) fn compensations(&self, step: &Step) -> usize {
        usize::from(self.compensate.is_some() && step.status == StepStatus::Completed)
            + usize::from(step.has_steps_to_undo())
    }
}

/// Starts the next handler, or ends the run after the last one.
pub(super) fn next(state: &State, id: RunId) -> Vec<Event> {
    let Some(run) = state.runs.get(&id) else { return Vec::new() };
    let definition = state.definitions.get(&run.definition).expect("a live run's definition is in memory");
    let Some(Handling { conclusion, waiting, current: None, .. }) = run.handling.as_deref() else {
        return Vec::new();
    };
    if !run.status.is_executing() || run.finishing {
        return Vec::new();
    }
    let Some(job) = waiting.first() else {
        let handled = after_failed_finally(state, run, definition);
        return vec![handled.unwrap_or_else(|| conclude(state, run, definition, *conclusion))];
    };
    let handlers = handlers(state, run, definition).unwrap_or_default();
    let block = match *job {
        Job::Compensate(place) => {
            let context = StepContext { state, run, definition, place };
            let is_inside = context.progress().has_steps_to_undo() && waiting.get(1) != Some(job);
            if let Some(block) = StartedBlock::at(context).filter(|_| is_inside) {
                return block.undo();
            }
            context.step().compensate
        }
        Job::OnFailure => handlers.on_failure,
        Job::OnCancel => handlers.on_cancel,
        Job::Finally => handlers.finally,
    };
    let block = block.expect("a job exists only if its block does");
    let create = CreateRun { block, ..child::blank(state, run, Role::Handler(*job)) };
    let Job::Compensate(place) = *job else { return child::launch(create) };
    child::launch(groups::compensating(StepContext { state, run, definition, place }, create))
}

/// A block that fails only in its `finally` still gets its compensations and its `onFailure`.
fn after_failed_finally(state: &State, run: &Run, definition: &Definition) -> Option<Event> {
    let Handling { conclusion, started, .. } = run.handling.as_deref()?;
    if run.block == 0 || *conclusion != Conclusion::Failure || !matches!(started[..], [(Job::Finally, _)]) {
        return None;
    }
    let mut jobs = jobs(state, run, definition, *conclusion, run.error.as_ref());
    jobs.retain(|job| *job != Job::Finally);
    (!jobs.is_empty()).then_some(Event::RunConcluding { run: run.id, conclusion: *conclusion, jobs })
}

/// The event that ends a run.
pub(super) fn end_event(run: &Run, conclusion: Conclusion, outputs: Json, failure: Option<Failure>) -> Event {
    let status = match conclusion {
        Conclusion::Success | Conclusion::Gated => RunStatus::Completed,
        Conclusion::Failure => RunStatus::Failed,
        Conclusion::Cancelled => RunStatus::Cancelled,
        Conclusion::TimedOut => RunStatus::TimedOut,
    };
    let failure = failure.or_else(|| run.failure_as(conclusion));
    Event::RunEnded { run: run.id, status, conclusion, outputs, failure, parent: run.parent.clone() }
}

impl Run {
    /// The output of a block that declares no `outputs`. This run must be a child run of `block`.
    pub fn block_output(&self, definition: &Definition, block: &Block, rules: Rules) -> Json {
        let steps = definition.block(self.block);
        if block.is_wrapper {
            return last_output(self, steps, rules);
        }
        let has_output = |def: &StepDef| {
            def.options.join.is_some() || !matches!(def.kind, StepKind::Parallel { .. } | StepKind::Stop(_))
        };
        let places: Vec<StepIx> =
            (0..).zip(steps).filter(|(_, def)| has_output(def)).map(|(place, _)| place).collect();
        outputs_by_id(self, steps, &places)
    }
}

/// Builds an object that maps the ids of these steps to their outputs.
pub(super) fn outputs_by_id(run: &Run, steps: &[StepDef], places: &[StepIx]) -> Json {
    let mut outputs = outputs_of(run, places);
    truncate::fit_all(&mut outputs, child::OUTPUT_BYTES_MAX);
    as_object(steps, places, &outputs)
}

/// Returns the output of the last completed step that has an output. The output of a `parallel` group is an
/// object that maps the id of each member to its output.
fn last_output(run: &Run, steps: &[StepDef], rules: Rules) -> Json {
    // A false condition skips its group, but a wrapper or item must still pass on the other members' outputs.
    let is_wrapped_group =
        |def: &StepDef| rules >= Rules::V5 && run.block != 0 && matches!(def.kind, StepKind::Parallel { .. });
    let all = run.steps.iter().zip(steps).rev();
    let completed = all.filter(|(step, def)| step.status == StepStatus::Completed || is_wrapped_group(def));
    let output = |(step, def): (&Step, &StepDef)| match &def.kind {
        StepKind::Parallel { .. } if rules >= Rules::V5 && run.parent.is_some() => {
            run.passed_output(steps, step, def)
        }
        StepKind::Parallel { children } if def.options.join.is_none() => {
            Some(outputs_by_id(run, steps, children))
        }
        StepKind::Stop(_) => None,
        _ => step.output.clone(),
    };
    completed.filter_map(output).next().unwrap_or_else(Json::null)
}

pub(super) fn outputs_of(run: &Run, places: &[StepIx]) -> Vec<Json> {
    let output = |place: &StepIx| run.steps[usize::from(*place)].output.clone().unwrap_or_else(Json::null);
    places.iter().map(output).collect()
}

pub(super) fn as_object(steps: &[StepDef], children: &[StepIx], outputs: &[Json]) -> Json {
    let mut all = String::from("{");
    for (child, output) in children.iter().zip(outputs) {
        let comma = if all.len() > 1 { "," } else { "" };
        // Step ids need no JSON escaping.
        all += &format!("{comma}\"{}\":{}", steps[usize::from(*child)].id, output.as_str());
    }
    Json::from(all + "}")
}
