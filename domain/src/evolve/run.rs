//! Applies events about runs and steps to the state.

use alloc::{boxed::Box, vec::Vec};

use crate::{
    command::request::CreateRun,
    decide::groups::OUTDATED,
    event::Event,
    evolve::{child, flow, groups},
    model::{
        cache::{CacheEvent, CachedOutput},
        child::{Parent, Role},
        definition::{OnFalse, StepDef, StepKind},
        flow::join_of,
        ids::{Json, RunId, StepIx, TaskId, Text},
        run::{Failure, Run, RunStatus},
        step::{EvalPoint, Skip, Step, StepCache, StepOutcome, StepStatus},
        task::{Task, TaskStatus},
    },
    rules::Rules,
    state::State,
};

pub(super) fn created(state: &mut State, create: &CreateRun) {
    let definition = state.definitions.get(&create.definition).expect("definitions are added before runs");
    let mut run = Run::created(create, definition, state.meta.now, state.meta.rev);
    run.priority = state.allowed_priority(&run.origin, run.priority);
    let around = create.parent.as_ref().and_then(|parent| state.runs.get(&parent.run));
    run.retention = run.retention.or(around.and_then(|around| around.retention));
    if state.rules() >= Rules::V1 {
        let steps = definition.block(create.block);
        run.gated = create.carried.iter().any(|(place, step)| {
            steps[usize::from(*place)].has_gated(step) && join_of(steps, *place).is_none()
        });
    }
    if state.rules() >= Rules::V5 && run.parent.is_none() {
        run.age.get_or_insert_with(|| state.new_age());
    }
    state.add_run(run);
    if let Some(parent) = &create.parent {
        child::created(state, create.id, parent);
        groups::entered(state, create.id);
    }
}

pub(super) fn set_run_status(run: &mut Run, next: RunStatus) {
    debug_assert!(run.status.may_become(next), "run {} {:?} -> {next:?}", run.id, run.status);
    run.status = next;
}

fn set_step_status(step: &mut Step, next: StepStatus) {
    debug_assert!(step.status.may_become(next), "step {:?} -> {next:?}", step.status);
    step.status = next;
}

pub(super) fn started(state: &mut State, id: RunId) {
    let now = state.meta.now;
    // Items, blocks and calls are covered by their parent's time limit. Every other run has its own limit.
    let limited = |run: &&Run| {
        !run.parent.as_ref().is_some_and(|parent| {
            matches!(parent.role, Role::Item { .. } | Role::Round { .. } | Role::Call { .. })
        })
    };
    let run = state.runs.get(&id).filter(limited);
    let timeout = run.and_then(|run| {
        Some(state.allowed_timeout(&run.origin, state.definitions.get(&run.definition)?.timeout))
    });
    state.change_run(id, |run| {
        set_run_status(run, RunStatus::Running);
        (run.started_at, run.awaits_lineage) = (Some(now), false);
        run.deadline = timeout.map(|timeout| now + timeout);
    });
    groups::taken(state, id);
}

/// Blocks or unblocks the assignment of the run's tasks. Running attempts continue.
pub(super) fn hold_tasks(state: &mut State, id: RunId, held: bool) {
    let running = |(place, step): (StepIx, &Step)| {
        state.task_of_step(id, place).filter(|_| step.status == StepStatus::Running).map(|task| task.id)
    };
    let tasks: Vec<TaskId> = match state.runs.get(&id) {
        Some(run) => (0..).zip(&run.steps).filter_map(running).collect(),
        None => Vec::new(),
    };
    let now = state.meta.now;
    for task in tasks {
        state.change_task(&task, |task| {
            task.held = held;
            if task.status == TaskStatus::Queued {
                task.queued_at = now; // a pause does not count as waiting for a component
            }
        });
    }
}

/// Marks a run as timed out. A paused or suspended run becomes active again, so that it can stop without
/// delay.
pub(super) fn timed_out(state: &mut State, id: RunId) {
    state.change_run(id, |run| {
        run.timing_out = true;
        run.has_released_slot = false;
        if run.status != RunStatus::Running {
            set_run_status(run, RunStatus::Running);
        }
    });
}

pub(super) fn cancel_requested(state: &mut State, id: RunId, reason: &Text) {
    state.change_run(id, |run| {
        set_run_status(run, RunStatus::Cancelling);
        run.cancelling = Some(reason.clone());
        run.has_released_slot = false;
    });
}

pub(super) fn evaluation_awaited(state: &mut State, id: RunId, point: EvalPoint) {
    let now = state.meta.now;
    state.change_run(id, |run| match point {
        EvalPoint::Outputs => run.finishing = true,
        EvalPoint::Step(place) | EvalPoint::StepOutputs(place) => {
            let step = &mut run.steps[place as usize];
            set_step_status(step, StepStatus::Evaluating);
            step.started_at = Some(now);
        }
    });
}

/// Resets a step to `Pending`, so that it is evaluated again before it begins.
pub(super) fn step_held(state: &mut State, id: RunId, place: StepIx) {
    state.change_step(id, place, |step| {
        set_step_status(step, StepStatus::Pending);
        step.started_at = None;
    });
}

pub(super) fn returned(state: &mut State, id: RunId, outputs: &Result<Json, Failure>) {
    state.change_run(id, |run| {
        run.finishing = false;
        match outputs {
            Ok(outputs) => run.outputs = Some(outputs.clone()),
            Err(failure) => run.error = run.error.take().or_else(|| Some(failure.clone())),
        }
    });
}

pub(super) fn ended(state: &mut State, event: &Event) {
    let Event::RunEnded { run: id, status, conclusion, outputs, failure, parent } = event else { return };
    let now = state.meta.now;
    state.change_run(*id, |run| {
        set_run_status(run, *status);
        run.conclusion = Some(*conclusion);
        run.outputs = Some(outputs.clone());
        run.error.clone_from(failure);
        run.ended_at = Some(now);
        run.finishing = false;
        for step in run.steps.iter_mut().filter(|step| !step.status.is_terminal()) {
            set_step_status(step, StepStatus::Cancelled);
        }
        // A terminated run does not wait for its calls, and neither may a retry that reuses their steps.
        run.steps
            .iter_mut()
            .filter_map(|step| step.journal.as_mut())
            .for_each(|journal| journal.waits.clear());
        run.open_steps = 0;
    });
    if let Some(Parent { run: parent, role: Role::Round { step, .. }, .. }) = parent.as_deref() {
        flow::round_ended(state, *id, *parent, *step);
    }
    if let Some(Parent { run: parent, role: Role::Item { step, index }, .. }) = parent.as_deref()
        && (*status != RunStatus::Completed
            || (*conclusion == crate::Conclusion::Gated && flow::has_join(state, *parent, *step)))
    {
        flow::item_failed(state, *id, *parent, *step, *index);
    }
    if let Some(Parent { run: parent, role: Role::Step(step) | Role::Round { step, .. }, .. }) =
        parent.as_deref()
        && state.rules() >= Rules::V5
    {
        flow::child_ended(state, *id, *parent, *step);
    }
    if let Some(parent) = parent.as_deref().filter(|_| state.rules() >= Rules::V5) {
        crate::evolve::highlights::child_ended(state, *id, parent);
        crate::evolve::environment::ended(state, *id, *conclusion);
    }
    crate::evolve::check::run_ended(state, *id);
    crate::evolve::work_item::run_ended(state, *id);
    crate::evolve::schedule::run_ended(state, *id);
    state.archive_run(*id);
}

/// Stores the raw result of a step whose `outputs` have yet to be evaluated.
pub(super) fn step_returned(state: &mut State, id: RunId, place: StepIx, output: &Json) {
    work_ended(state, id, place, None);
    state.change_step(id, place, |step| step.output = Some(output.clone()));
}

/// Lets a step wait for the evaluation of its `outputs`. `ends_as` is set if its work did not complete.
pub(super) fn work_ended(state: &mut State, id: RunId, place: StepIx, ends_as: Option<&StepOutcome>) {
    let task = state.task_of_step(id, place);
    let (attempts, history) = match task {
        Some(task) => {
            (task.attempts, task.history_at(state.meta.now, ends_as.and_then(StepOutcome::of_attempt), false))
        }
        None => (0, Vec::new()),
    };
    task.map(|task| task.id).iter().for_each(|task| state.drop_task(task));
    state.change_step(id, place, |step| {
        set_step_status(step, StepStatus::Evaluating);
        match step.block_progress_mut() {
            Some(block) => block.current = None,
            None => (step.attempts, step.history) = (attempts, history),
        }
        step.wakes_at = None;
        step.ends_as = ends_as.cloned().map(Box::new);
        super::journal::task_ended(step);
    });
}

pub(super) fn step_started(state: &mut State, id: RunId, place: StepIx, config: Option<&Json>) {
    let now = state.meta.now;
    let Some(run) = state.runs.get(&id) else { return };
    let step = step_def(state, run, place);
    let limit = step.limit.map(|limit| now + limit);
    let (next, wakes_at) = match &step.kind {
        StepKind::Delay { duration } => (StepStatus::Waiting, Some(now + *duration)),
        StepKind::Until { .. }
        | StepKind::Signal { .. }
        | StepKind::Approval { .. }
        | StepKind::Event { .. } => (StepStatus::Waiting, limit),
        StepKind::ForEach { .. }
        | StepKind::Workflow { .. }
        | StepKind::Message { .. }
        | StepKind::Block(_) => (StepStatus::Running, limit),
        StepKind::Task { .. }
        | StepKind::Condition { .. }
        | StepKind::Parallel { .. }
        | StepKind::State { .. }
        | StepKind::Emit { .. }
        | StepKind::Stop(_) => (StepStatus::Running, None),
    };
    let mut task = Task::of_step(run, place, step, config, now);
    if let Some(task) = &mut task {
        super::share::join(state, run, task);
    }
    state.change_run(id, |run| {
        let step = &mut run.steps[place as usize];
        set_step_status(step, next);
        step.started_at = step.started_at.or(Some(now));
        step.wakes_at = wakes_at;
    });
    if let Some(task) = task {
        state.add_task(task);
    }
    groups::protect(state, id, place);
}

pub(super) fn cache_changed(state: &mut State, event: &CacheEvent) {
    let (id, place) = event.step();
    match event {
        CacheEvent::Missed { key, .. } => {
            state.change_step(id, place, |step| {
                let anew = matches!(step.cache.as_deref(), Some(StepCache::Anew(_)));
                let missed = if anew { StepCache::Anew(Some(*key)) } else { StepCache::Missed(*key) };
                step.cache = Some(Box::new(missed));
            });
        }
        CacheEvent::Hit { from, .. } => {
            let now = state.meta.now;
            state.change_step(id, place, |step| {
                set_step_status(step, StepStatus::Running);
                step.started_at = Some(now);
                step.cache = Some(Box::new(StepCache::Hit(*from)));
            });
        }
        CacheEvent::Kept { key, .. } => {
            let step = state.runs.get(&id).map(|run| &run.steps[usize::from(place)]);
            if let Some(output) = step.and_then(|step| step.output.clone()) {
                let is_less_trusted = state.rules() >= Rules::V5
                    && state
                        .runs
                        .get(&id)
                        .is_some_and(|run| run.origin.is_file() || run.origin.confined_to().is_some());
                let rank = if is_less_trusted { CachedOutput::RANK_LESS_TRUSTED } else { state.meta.rev };
                state.cache_output(*key, CachedOutput { output, run: id, at: state.meta.now, rank });
            }
        }
    }
}

pub(super) fn step_ended(state: &mut State, id: RunId, place: StepIx, outcome: &StepOutcome) {
    let now = state.meta.now;
    let task = state.task_of_step(id, place);
    let (attempts, history) = match task {
        Some(task) => (task.attempts, task.history_at(now, outcome.of_attempt(), false)),
        None => (0, Vec::new()),
    };
    task.map(|task| task.id).iter().for_each(|task| state.drop_task(task));
    let Some(run) = state.runs.get(&id) else { return };
    let steps = step_defs(state, run);
    let step = &steps[usize::from(place)];
    let progress = run.steps[usize::from(place)].foreach_progress().copied();
    // A join decides what the outcomes of its members mean, and a `stop` has decided how the run ends.
    let counts = run.stopped().is_none() && join_of(steps, place).is_none();
    let forgiven = step.continue_on_error || !counts;
    let gates = match state.rules() {
        Rules::V0 => matches!(step.kind, StepKind::Condition { on_false: OnFalse::Skip, .. }),
        _ => step.can_gate() && counts,
    };
    state.change_run(id, |run| {
        let step = &mut run.steps[place as usize];
        set_step_status(step, outcome.status());
        step.attempts = step.attempts.max(attempts);
        if !history.is_empty() {
            step.history = history;
        }
        step.ended_at = Some(now);
        (step.stopping, step.ends_as) = (None, None);
        if let Some(block) = step.block_progress_mut() {
            (block.current, block.next_at) = (None, None);
        }
        step.wakes_at = None;
        super::journal::task_ended(step);
        match outcome {
            StepOutcome::Completed(output) => (step.output, step.questions) = (Some(output.clone()), None),
            StepOutcome::Failed(failure) | StepOutcome::TimedOut(failure) => {
                step.error = Some(failure.clone())
            }
            StepOutcome::Skipped { why, reason } => {
                step.skip = Some(*why);
                let code = if *why == Skip::Outdated { OUTDATED } else { "SKIPPED" };
                step.error = Some(Failure::new(code, reason.clone()));
            }
            StepOutcome::Cancelled(reason) => step.error = Some(Failure::new("CANCELLED", reason.clone())),
        }
        run.gated |= gates && step.blocks_followers();
        run.open_steps -= 1;
        if let Some(flow) = &mut run.flow {
            flow.partial_items.remove(&place);
        }
        if let Some(failure) = outcome.failure().filter(|_| !forgiven && run.error.is_none()) {
            run.error = Some(failure.clone());
        }
    });
    if let Some(progress) = progress {
        child::foreach_ended(state, id, place, progress);
    }
}

pub(super) fn step_def<'a>(state: &'a State, run: &Run, place: StepIx) -> &'a StepDef {
    &step_defs(state, run)[usize::from(place)]
}

pub(super) fn step_defs<'a>(state: &'a State, run: &Run) -> &'a [StepDef] {
    let definition = state.definitions.get(&run.definition).expect("a live run's definition is in memory");
    definition.block(run.block)
}
