//! Decisions about blocks: starting their child runs, and repeating or retrying them. Every further round
//! starts from a timer, even without a pause, so a loop cannot keep one log entry busy.

use alloc::{boxed::Box, format, vec, vec::Vec};

use crate::{
    command::request::CreateRun,
    decide::{begin::StepContext, child, environment, groups, step, task, workspace},
    event::Event,
    model::{
        child::{Earlier, Repeat, Role, child_id},
        control::{FlowEvent, RunFlow},
        flow::Block,
        ids::Json,
        round::{BlockProgress, BlockStart, ContinuedBlock, Round},
        run::{Failure, Run, RunStatus},
        step::{StepOutcome, StepStatus},
    },
    state::State,
};

/// A block with this many child runs is not retried again. Otherwise, a loop would multiply its attempts.
const CHILDREN_MAX: u32 = 20_000;

/// A block step that has started.
#[derive(Clone, Copy)]
pub(super) struct StartedBlock<'a> {
    context: StepContext<'a>,
    pub(super) block: &'a Block,
    progress: &'a BlockProgress,
}

/// Starts a block and its first child run.
pub(super) fn start(
    context: StepContext<'_>,
    block: &Block,
    start: &BlockStart,
) -> Result<Vec<Event>, Failure> {
    let StepContext { state, run, place: step, .. } = context;
    if let Some(skipped) = environment::skip_local(context) {
        return Ok(vec![skipped]);
    }
    child::check_room(state, run, false)?;
    let mut create = child_run(context, block, 0, start.inputs.as_ref(), Round::default());
    if let Some((_, continued)) = context.progress().continued.first() {
        create.carried.clone_from(&continued.carried);
    }
    if let Some(ContinuedBlock { earlier, carried, kept, extension }) = &start.continued {
        create.earlier = Some(Earlier { run: *earlier, how: Repeat::Retry });
        (create.carried, create.kept) = (carried.clone(), kept.clone());
        create.inbox.clone_from(&extension.inbox);
    }
    create.group.clone_from(&start.group);
    let cancels = match block.is_deployment {
        true => environment::enter(context, &mut create)?,
        false => groups::enter(state, &mut create, Some(context))
            .map_err(|busy| Failure::new("CONCURRENCY_CONFLICT", format!("{busy}")))?,
    };
    let started = FlowEvent::BlockStarted { step, inputs: start.inputs.clone(), group: create.group.clone() };
    Ok([vec![started.of(run.id)], child::launch(create), cancels].concat())
}

fn child_run(
    context: StepContext<'_>,
    block: &Block,
    index: u32,
    inputs: Option<&Json>,
    round: Round,
) -> CreateRun {
    let mut create = child::blank(context.state, context.run, Role::Round { step: context.place, index });
    create.block = block.body;
    create.inputs = inputs.cloned().unwrap_or(create.inputs);
    create.flow = Some(Box::new(RunFlow { round: Some(round), ..RunFlow::default() }));
    create
}

impl<'a> StartedBlock<'a> {
    pub(super) fn at(context: StepContext<'a>) -> Option<Self> {
        let progress = context.progress().block_progress()?;
        Some(StartedBlock { context, block: context.step().as_block()?, progress })
    }

    /// Returns the block that `child` executes, if any.
    pub(super) fn around(state: &'a State, child: &Run) -> Option<Self> {
        let (parent, place) = child.block_step()?;
        StartedBlock::at(StepContext::new(state, state.runs.get(&parent)?, place))
    }

    /// Starts the next child run after a pause, or ends a block that was stopped during the pause.
    pub(super) fn feed(self) -> Vec<Event> {
        let StartedBlock { context, progress, .. } = self;
        let StepContext { state, run, place, .. } = context;
        if context.progress().status != StepStatus::Running || progress.current.is_some() {
            return Vec::new();
        }
        if let Some(outcome) = context.progress().stopping.as_deref() {
            return vec![context.ended(outcome.clone())];
        }
        if progress.next_at.is_some() || run.status != RunStatus::Running || run.is_winding_down() {
            return Vec::new();
        }
        let create = CreateRun { group: progress.group.clone(), ..self.next_child() };
        let is_retry = progress.round.failures > 0;
        let renewed = if is_retry { workspace::renew(state, run, place) } else { Vec::new() };
        [renewed, child::launch(create)].concat()
    }

    fn next_child(self) -> CreateRun {
        let StartedBlock { context, block, progress } = self;
        let create =
            child_run(context, block, progress.started, progress.inputs.as_ref(), progress.round.clone());
        CreateRun { id: progress.child(context.place, progress.started), ..create }
    }

    /// Handles the end of a pause, or of the block's time limit.
    pub(super) fn due(self) -> Vec<Event> {
        let StepContext { state, run, place, .. } = self.context;
        if self.progress.deadline.is_none_or(|deadline| deadline > state.meta.now) {
            return vec![FlowEvent::RoundDue { step: place }.of(run.id)];
        }
        // An active child run times out instead of being cancelled, because `onFailure` must run.
        let is_active = |child: &&Run| child.status.is_under_way() && !child.is_cleaning_up();
        match self.progress.current.and_then(|child| state.runs.get(&child)).filter(is_active) {
            Some(child) => vec![child::timing_out(self.context), Event::RunTimedOut { run: child.id }],
            None if self.progress.current.is_none() && self.block.on_failure.is_some() => {
                // The handler needs a parent. This child run times out before it starts any step.
                let create = self.next_child();
                let timed_out = Event::RunTimedOut { run: create.id };
                [child::launch(create), vec![child::timing_out(self.context), timed_out]].concat()
            }
            None => child::stop_at_time_limit(self.context),
        }
    }

    /// Ends, repeats or retries the block after its child run has ended.
    pub(super) fn after_child(self, outcome: &StepOutcome, gated: bool) -> Vec<Event> {
        let context = self.context;
        if context.progress().status != StepStatus::Running {
            return Vec::new();
        }
        match (context.progress().stopping.as_deref(), outcome) {
            (Some(late @ StepOutcome::TimedOut(_)), _) => vec![context.ended(late.clone())],
            // Work that finished within the grace period of a cancellation counts, because it may need undoing.
            (_, StepOutcome::Completed(output)) if gated || self.is_complete() => {
                let decided = gated.then(|| child::was_false(context.run, context.place, Json::from("{}")));
                let completed = step::complete(context.state, context.run, context.place, output.clone());
                decided.into_iter().chain(completed).collect()
            }
            (_, StepOutcome::Failed(failure)) => {
                vec![self.retry(failure).unwrap_or_else(|| self.failed(failure))]
            }
            (Some(stopping), _) => vec![context.ended(stopping.clone())],
            (None, StepOutcome::Completed(output)) => self.repeat(output),
            (None, _) => vec![context.ended(child::outcome_for_parent(context.run, outcome))],
        }
    }

    /// Whether the block completes with the current round.
    fn is_complete(self) -> bool {
        self.block.repeat.as_ref().is_none_or(|repeat| {
            let is_last = self.progress.round.index + 1 >= repeat.rounds_max;
            self.progress.is_done || (is_last && repeat.until.is_none())
        })
    }

    fn repeat(self, output: &Json) -> Vec<Event> {
        let StepContext { state, run, place: step, .. } = self.context;
        let repeat =
            self.block.repeat.as_ref().expect("a block without a loop completes with its first round");
        let index = self.progress.round.index + 1;
        if index < repeat.rounds_max {
            let next = Round { index, previous: Some(output.clone()), ..Round::default() };
            return vec![
                FlowEvent::RoundScheduled { step, next, at: state.meta.now + repeat.every }.of(run.id),
            ];
        }
        let until = repeat.until.as_deref().unwrap_or_default();
        let message = format!(
            "`{until}` was still false after round {index}: check the condition, or raise `repeat.max`"
        );
        let fits = output.as_str().len() <= step::output_room(run);
        let kept = fits.then(|| Event::FailedAttemptOutput { run: run.id, step, output: output.clone() });
        let failed = self.context.ended(StepOutcome::Failed(Failure::new("REPEAT_EXHAUSTED", message)));
        kept.into_iter().chain([failed]).collect()
    }

    /// Schedules another attempt of the current round. Returns `None` if the failure is final.
    pub(super) fn retry(self, failure: &Failure) -> Option<Event> {
        self.retry_by_file(failure).filter(|_| !self.context.progress().has_recorded_effects)
    }

    /// Ends the block, and explains a `retry` that it has not followed.
    fn failed(self, failure: &Failure) -> Event {
        let mut failure = failure.clone();
        if self.retry_by_file(&failure).is_some() {
            failure.message = format!(
                "{}; `{}` is not tried again, because a function in it would repeat its steps with effects: give `retry` to \
                 the failed step, or use `orc runs retry`",
                failure.message,
                self.context.step().id
            )
            .into();
        }
        self.context.ended(StepOutcome::Failed(failure))
    }

    fn retry_by_file(self, failure: &Failure) -> Option<Event> {
        let StepContext { state, run, place: step, .. } = self.context;
        let BlockProgress { round, started, .. } = self.progress;
        let (switches, failures) = (&state.config().switches, round.failures + 1);
        let is_stopping = run.is_winding_down() || self.context.progress().stopping.is_some();
        if is_stopping || !switches.recovery || !switches.step_retries || *started >= CHILDREN_MAX {
            return None;
        }
        let retry = self.block.retry.as_ref().filter(|retry| retry.follows(&failure.code, failures))?;
        let pause = task::retry_pause(retry, round.failures, run.id.0.as_u128() ^ u128::from(step), *started);
        let failure = Some(failure.clone().cut(Failure::HISTORY_BYTES_MAX));
        let next = Round { failures, failure, ..round.clone() };
        Some(FlowEvent::RoundScheduled { step, next, at: state.meta.now + pause }.of(run.id))
    }

    /// Starts a copy of the completed child run. The copy has no open steps and only executes compensations.
    pub(super) fn undo(self) -> Vec<Event> {
        let StartedBlock { context, block, progress } = self;
        let index = progress.started;
        let mut create =
            child_run(context, block, index - 1, progress.inputs.as_ref(), progress.round.clone());
        // The id uses the first free index, so it differs from the ids of the block's other child runs.
        create.id =
            child_id(context.state.meta.now, context.run.id, Role::Round { step: context.place, index });
        create.carried = (0..).zip(progress.to_undo.iter().cloned()).collect();
        create.flow.get_or_insert_default().undoes = true;
        child::launch(groups::compensating(context, create))
    }
}

impl Block {
    /// Whether the leader must evaluate expressions after a successful round.
    pub(super) fn has_final_expressions(&self) -> bool {
        self.template.as_ref().is_some_and(|template| !template.outputs.is_empty())
            || self.repeat.as_ref().is_some_and(|repeat| repeat.until.is_some())
    }
}
