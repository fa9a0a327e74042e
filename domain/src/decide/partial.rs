//! The outputs of steps and child runs that did not complete. They have the same shape as after a success, so
//! that cleanup reads them with the same expressions.

use alloc::{format, vec::Vec};

use crate::{
    Conclusion, Definition, Event, FlowEvent, Json, Role, Rules, Run, RunStatus, State, Step, StepDef,
    StepIx, StepKind, StepOutcome, StepStatus,
    decide::{
        block::StartedBlock,
        child,
        handler::{as_object, outputs_by_id},
        step,
        truncate::{fit_all, shorten_printed},
    },
};

/// Postpones the unsuccessful end of a step until its `outputs` are evaluated. Many decisions end steps, so
/// every event passes through here. `later` has the other events of the decision, which may terminate the run.
pub(crate) fn await_step_outputs(state: &State, event: Event, later: &[Event]) -> Event {
    if let Event::StepEnded { run: id, step: place, outcome } = &event
        && !matches!(outcome, StepOutcome::Completed(_))
        && state.rules() >= Rules::V5
        && let Some(run) = state.runs.get(id)
        && let Step { status: StepStatus::Running | StepStatus::Waiting, output: Some(_), .. } =
            &run.steps[usize::from(*place)]
        && !step::steps_of(state, run)[usize::from(*place)].outputs.is_empty()
        && later.iter().all(|next| next.ended_run() != Some(*id))
    {
        return FlowEvent::StepEnding { step: *place, outcome: outcome.clone() }.of(*id);
    }
    event
}

/// Whether the `outputs` of an unsuccessful template or called workflow are evaluated for its caller. This
/// happens after its handlers, and cannot change its conclusion.
pub(super) fn has_run_outputs(
    state: &State,
    run: &Run,
    definition: &Definition,
    conclusion: Conclusion,
) -> bool {
    let has_completed = matches!(conclusion, Conclusion::Success | Conclusion::Gated);
    if state.rules() < Rules::V5 || (has_completed && !is_left_by_stop(state, run)) {
        return false;
    }
    match run.parent.as_ref().map(|parent| parent.role) {
        Some(Role::Step(_)) => !definition.outputs.is_empty(),
        Some(Role::Round { .. }) => StartedBlock::around(state, run)
            .and_then(|around| around.block.template.as_ref())
            .is_some_and(|template| !template.outputs.is_empty()),
        Some(Role::Item { .. } | Role::Call { .. } | Role::Handler(_)) | None => false,
    }
}

/// Whether a `stop` without `outputs` ended the run on its way to an outer block or to the workflow.
pub(super) fn is_left_by_stop(state: &State, run: &Run) -> bool {
    state.rules() >= Rules::V5 && run.stopped().is_some_and(|stopped| stopped.outputs == Some(Json::null()))
}

/// Records the output of a step that is about to fail, if its run has room.
pub(super) fn leave(state: &State, run: &Run, place: StepIx, output: Json) -> Option<Event> {
    let is_kept = state.rules() >= Rules::V5 && output.as_str().len() <= step::output_room(run);
    is_kept.then_some(Event::FailedAttemptOutput { run: run.id, step: place, output })
}

impl Run {
    /// What an ended child run leaves to its step or item, if that does not complete.
    pub(crate) fn left_output(&self, state: &State) -> Option<Json> {
        let definition = state.definitions.get(&self.definition)?;
        let parent = state.runs.get(&self.parent.as_ref()?.run)?;
        let block = StartedBlock::around(state, self).map(|around| around.block);
        let declared = self.outputs.clone().filter(|outputs| outputs.as_str() != "null");
        let mut output = declared.or_else(|| match block.filter(|block| !block.is_wrapper) {
            Some(block) => self
                .steps
                .iter()
                .any(|step| step.output.is_some())
                .then(|| self.block_output(definition, block, state.rules())),
            None => self.last_written(definition.block(self.block)),
        })?;
        let is_passed_on =
            self.block == 0 || self.status == RunStatus::Completed || self.wrapped_output(state).is_some();
        if !is_passed_on && let Some(artifacts) = self.partial_output(state) {
            output = merged(&artifacts, &output).unwrap_or(artifacts);
        }
        let room = match self.parent.as_ref()?.role {
            Role::Item { step, .. } => parent.item_share(step),
            Role::Step(_) | Role::Round { .. } | Role::Call { .. } | Role::Handler(_) => {
                step::output_room(parent)
            }
        };
        shorten_printed(&mut [&mut output], room);
        (output.as_str().len() <= step::output_room(parent)).then_some(output)
    }

    /// The output of the last step or group that has one, whatever its status.
    fn last_written(&self, steps: &[StepDef]) -> Option<Json> {
        let mut all = self.steps.iter().zip(steps).rev();
        all.find_map(|(step, def)| self.passed_output(steps, step, def))
    }

    /// The output of a step for readers outside this run. They can reach the members of a group only through it.
    pub(super) fn passed_output(&self, steps: &[StepDef], step: &Step, def: &StepDef) -> Option<Json> {
        let members = match &def.kind {
            StepKind::Parallel { children } => children,
            StepKind::Stop(_) => return None,
            _ => return step.output.clone(),
        };
        if def.options.join.is_none() {
            let empty =
                || (step.status == StepStatus::Completed).then(|| outputs_by_id(self, steps, members));
            return self.passed_outputs(steps, members).or_else(empty);
        }
        let Some(joined) = &step.output else {
            let outputs = self.passed_outputs(steps, members)?;
            return Some(Json::from(format!(
                r#"{{"winner":null,"winners":[],"outputs":{}}}"#,
                outputs.as_str()
            )));
        };
        // The first list in the output of a join has the ids of its winners.
        let winners = joined.as_str().split(['[', ']']).nth(1).unwrap_or_default();
        let has_lost = |place: &StepIx| winners.split('"').all(|id| *id != *steps[usize::from(*place)].id);
        let losers: Vec<StepIx> = members.iter().copied().filter(has_lost).collect();
        match self.passed_outputs(steps, &losers) {
            Some(others) => merged(joined, &Json::from(format!(r#"{{"others":{}}}"#, others.as_str()))),
            None => Some(joined.clone()),
        }
    }

    /// Maps the ids of these steps to their outputs. Returns `None` if none of them has one.
    fn passed_outputs(&self, steps: &[StepDef], places: &[StepIx]) -> Option<Json> {
        let output = |place: usize| self.passed_output(steps, &self.steps[place], &steps[place]);
        let found: Vec<Option<Json>> = places.iter().copied().map(usize::from).map(output).collect();
        if found.iter().all(Option::is_none) {
            return None;
        }
        let mut outputs: Vec<Json> =
            found.into_iter().map(|output| output.unwrap_or_else(Json::null)).collect();
        fit_all(&mut outputs, child::OUTPUT_BYTES_MAX);
        Some(as_object(steps, places, &outputs))
    }

    /// The output of the step inside a failed wrapper.
    pub(crate) fn wrapped_output(&self, state: &State) -> Option<Json> {
        let is_wrapper = StartedBlock::around(state, self)?.block.is_wrapper;
        self.steps.last().filter(|_| is_wrapper && self.status == RunStatus::Failed)?.output.clone()
    }

    /// An object whose field `partial` has the outputs with artifacts, if there are any.
    pub(crate) fn partial_output(&self, state: &State) -> Option<Json> {
        let definition = state.definitions.get(&self.definition)?;
        let has_files = |(_, step): &(StepIx, &Step)| {
            step.output.iter().any(|output| child::has_artifacts(state, definition, output))
        };
        let places: Vec<StepIx> = (0..).zip(&self.steps).filter(has_files).map(|(place, _)| place).collect();
        if places.is_empty() {
            return None;
        }
        let mut outputs = outputs_by_id(self, definition.block(self.block), &places);
        shorten_printed(&mut [&mut outputs], 0);
        Some(Json::from(format!("{{\"partial\":{}}}", outputs.as_str())))
    }

    /// The bytes that each item of a `foreach` may use, if all items have equally large outputs.
    pub(crate) fn item_share(&self, step: StepIx) -> usize {
        let items =
            self.steps[usize::from(step)].foreach_progress().map_or(1, |progress| progress.total.max(1));
        child::OUTPUT_BYTES_MAX / items as usize
    }

    /// Whether the partial outputs of a `foreach` are within the limit of its output.
    pub(crate) fn has_room_for_partial_item(&self, step: StepIx) -> bool {
        let outputs = self.partial_items(step).into_iter().flatten();
        outputs.map(|(_, output)| output.as_str().len()).sum::<usize>() <= child::OUTPUT_BYTES_MAX
    }
}

/// Joins the fields of two objects. The first must not be empty. Returns `None` for other values.
fn merged(first: &Json, second: &Json) -> Option<Json> {
    let (first, second) =
        (first.as_str().strip_suffix('}')?, second.as_str().trim_start().strip_prefix('{')?);
    let comma = if second.trim_start().starts_with('}') { "" } else { "," };
    Some(Json::from(format!("{first}{comma}{second}")))
}
