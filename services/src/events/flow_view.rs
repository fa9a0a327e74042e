//! The public names and data of the events about blocks, joins, stops, manual steps and variables.

use orc_domain::{FlowEvent, RunId};
use serde_json::{Map, Value};

use crate::{
    events::view::{EventContent, Names, of_run, of_step},
    render::{stop_result, time},
};

pub(super) fn kind(event: &FlowEvent) -> &'static str {
    match event {
        FlowEvent::BlockStarted { .. } => "step.blockStarted",
        FlowEvent::RoundScheduled { .. } => "step.roundScheduled",
        FlowEvent::RoundDue { .. } => "step.roundDue",
        FlowEvent::LoopEnded { .. } => "step.loopEnded",
        FlowEvent::Joined { .. } => "step.joined",
        FlowEvent::StepEnding { .. } => "step.ending",
        FlowEvent::Stopped(_) => "workflow.stopped",
        FlowEvent::Offered { .. } => "step.offered",
        FlowEvent::Played { .. } => "step.played",
        FlowEvent::VarsSet(_) => "workflow.varsSet",
        FlowEvent::Woken => "workflow.woken",
        FlowEvent::MasksAdded { .. } => "workflow.masksAdded",
    }
}

pub(super) fn describe(run: RunId, event: &FlowEvent, names: &dyn Names) -> EventContent {
    match event {
        FlowEvent::BlockStarted { step, inputs, group } => of_step(run, *step, names).and(|data| {
            data.carry("inputs", inputs.as_ref()).maybe("group", group.as_ref().map(|group| &*group.name))
        }),
        FlowEvent::RoundScheduled { step, next, at } => of_step(run, *step, names).and(|data| {
            let data = data.with("round", next.index + 1).with("attempt", next.failures + 1);
            data.text("until", time(*at)).error(next.failure.as_ref())
        }),
        FlowEvent::RoundDue { step }
        | FlowEvent::LoopEnded { step }
        | FlowEvent::Joined { step }
        | FlowEvent::StepEnding { step, .. }
        | FlowEvent::Offered { step }
        | FlowEvent::Played { step } => of_step(run, *step, names),
        FlowEvent::Woken => of_run(run, names),
        FlowEvent::MasksAdded { masks } => of_run(run, names).and(|data| data.with("added", masks.len())),
        FlowEvent::Stopped(stopped) => of_run(run, names).and(|data| {
            let data = data.text("stepId", &stopped.by).text("as", stop_result(stopped.ends_as));
            data.text("reason", &stopped.reason).carry("outputs", stopped.outputs.as_ref())
        }),
        FlowEvent::VarsSet(vars) => {
            let parse = |text| orc_internal::json_text::parse_stored::<Value>(text).unwrap_or_default();
            let vars: Map<_, _> =
                vars.iter().map(|(name, value)| (name.to_string(), parse(value.as_str()))).collect();
            of_run(run, names).and(|data| data.with("vars", vars))
        }
    }
}
