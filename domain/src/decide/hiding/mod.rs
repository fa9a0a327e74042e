//! Hides masked values where they are stored only for readers: in events, which can outlive the masks of their run,
//! and in titles. See decision 096.

mod values;

use alloc::{sync::Arc, vec::Vec};
use core::{iter::successors, slice};

use orc_secret_forms::MaskFinder;

use self::values::MaskedValues;
use crate::{
    event::Event,
    model::{
        control::FlowEvent,
        health::HealthEvent,
        ids::{Json, RunId},
        question::QuestionChange,
        run::{Failure, Run},
        step::StepOutcome,
        workflow::TITLE_LABEL,
    },
    state::State,
};

/// Hides the values in the title of a new run, which may be made from the inputs of a call.
pub(crate) fn hide_in_title(state: &State, event: &mut Event) {
    let Event::RunCreated(create) = event else { return };
    let create = &mut **create;
    let Some(title) = create.labels.get_mut(TITLE_LABEL) else { return };
    let parent = create.parent.as_ref().and_then(|parent| state.runs.get(&parent.run));
    let top = parent.and_then(|parent| state.with_ancestors(parent).last());
    MaskedValues::new(top.map_or(&create.masks, |top| &top.masks)).hide_in_text(title);
}

/// Hides the values in the events of the current entry, which begin at `first` in the journal. The rows already
/// have the real values.
pub(crate) fn hide_in_events(state: &mut State, first: usize) {
    let runs = &state.runs;
    let mut known: Option<(RunId, MaskedValues)> = None;
    let mut unmasked: Option<RunId> = None;
    for recorded in &mut state.journal.events[first..] {
        let Some(id) = recorded.event.run().filter(|id| unmasked != Some(*id)) else { continue };
        // Only events of runs that were live in this entry carry data, so all nodes find the same rows.
        let top = successors(runs.latest(&id), |run| runs.latest(&run.parent.as_ref()?.run)).last();
        let Some(top) = top.filter(|top| !top.masks.is_empty()) else {
            unmasked = Some(id);
            continue;
        };
        known = known.filter(|(run, _)| *run == top.id);
        let (_, values) = known.get_or_insert_with(|| (top.id, MaskedValues::new(&top.masks)));
        hide_in_event(values, &mut Arc::make_mut(recorded).event);
    }
}

impl Run {
    /// The [masked values](Run::masks) that a run needs if it gets only the inputs of this one.
    pub fn masks_in_inputs(&self) -> Vec<Json> {
        let is_input = |mask: &&Json| has_masked_value(slice::from_ref(*mask), &self.inputs);
        self.masks.iter().filter(is_input).cloned().collect()
    }
}

/// Like [`has_masked_value`], for plain text.
pub(crate) fn has_masked_text(masks: &[Json], text: &str) -> bool {
    MaskFinder::of_run(masks).hidden(text).is_some()
}

/// Whether an event would show less of this data.
pub(super) fn has_masked_value(masks: &[Json], data: &Json) -> bool {
    MaskFinder::of_run(masks).hidden_in_json(data.as_str()).is_some()
}

/// Covers the data and messages that the API shows. Ids, names and statuses stay as they are.
fn hide_in_event(values: &MaskedValues, event: &mut Event) {
    match event {
        Event::RunCreated(create) => values.hide_in_json(&mut create.inputs),
        Event::RunEnded { outputs, failure, .. } => {
            values.hide_in_json(outputs);
            hide_in_failure(values, failure.as_mut());
        }
        Event::StepDecided { decision, .. } => values.hide_in_json(&mut decision.inputs),
        Event::StepStarted { config: Some(json), .. }
        | Event::RunReturned { outputs: Ok(json), .. }
        | Event::ItemsCollected { output: json, .. }
        | Event::FailedAttemptOutput { output: json, .. }
        | Event::StepReturned { output: json, .. }
        | Event::ApprovalAwaited { request: json, .. }
        | Event::MessageAwaited { request: json, .. }
        | Event::RunSignalled { data: json, .. }
        | Event::Emitted { data: json, .. } => values.hide_in_json(json),
        Event::StepEnded { outcome, .. }
        | Event::StepStopping { outcome, .. }
        | Event::ItemEnded { outcome, .. }
        | Event::HandlerEnded { outcome, .. } => match outcome {
            StepOutcome::Completed(output) => values.hide_in_json(output),
            StepOutcome::Failed(Failure { message: text, .. })
            | StepOutcome::TimedOut(Failure { message: text, .. })
            | StepOutcome::Skipped { reason: text, .. }
            | StepOutcome::Cancelled(text) => values.hide_in_text(text),
        },
        Event::RunReturned { outputs: Err(failure), .. }
        | Event::AttemptFailed { failure, .. }
        | Event::Health(HealthEvent::Recovered { failure, .. }) => values.hide_in_text(&mut failure.message),
        Event::Health(HealthEvent::RecoveryFailed { original, failure, .. }) => {
            values.hide_in_text(&mut original.message);
            values.hide_in_text(&mut failure.message);
        }
        Event::RunCancelRequested { reason: text, .. }
        | Event::TaskCancelRequested { reason: text, .. }
        | Event::ApprovalDecided { comment: Some(text), .. } => values.hide_in_text(text),
        Event::Question(event) => match &mut event.change {
            QuestionChange::Asked { question, .. } => values.hide_in_json(&mut question.request),
            QuestionChange::Answered { comment: Some(text), .. } => values.hide_in_text(text),
            _ => {}
        },
        Event::Flow { event, .. } => hide_in_flow(values, event),
        _ => {}
    }
}

fn hide_in_flow(values: &MaskedValues, event: &mut FlowEvent) {
    match event {
        FlowEvent::BlockStarted { inputs: Some(inputs), .. } => values.hide_in_json(inputs),
        FlowEvent::RoundScheduled { next, .. } => hide_in_failure(values, next.failure.as_mut()),
        FlowEvent::Stopped(stopped) => {
            values.hide_in_text(&mut stopped.reason);
            if let Some(outputs) = &mut stopped.outputs {
                values.hide_in_json(outputs);
            }
        }
        FlowEvent::VarsSet(vars) => {
            for (name, value) in vars {
                values.hide_in_variable(name, value);
            }
        }
        _ => {}
    }
}

fn hide_in_failure(values: &MaskedValues, failure: Option<&mut Failure>) {
    if let Some(failure) = failure {
        values.hide_in_text(&mut failure.message);
    }
}
