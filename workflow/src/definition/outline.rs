//! A serializable summary of a definition: its steps, their dependencies, nested steps and handlers.

use std::collections::BTreeMap;

use orc_domain::{BlockIx, Definition, StepDef, StepKind};
use serde::Serialize;

#[derive(Debug, Serialize)]
pub struct StepOutline<'d> {
    /// The name by which expressions refer to the step.
    pub id: &'d str,
    /// The display name.
    pub name: &'d str,
    /// The value of `type` in the workflow file.
    #[serde(rename = "type")]
    pub kind: &'static str,
    /// The ids of the steps that this step depends on.
    pub needs: Vec<&'d str>,
    /// The id of the step to jump to if the condition is false.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub goto: Option<&'d str>,
    /// The steps that a `foreach` runs for each item.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub each: Vec<StepOutline<'d>>,
    /// The steps that undo this one.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub compensate: Vec<StepOutline<'d>>,
    /// The steps of a block or template.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<StepOutline<'d>>,
    /// The handler of a block.
    #[serde(rename = "onFailure", skip_serializing_if = "Vec::is_empty")]
    pub on_failure: Vec<StepOutline<'d>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub finally: Vec<StepOutline<'d>>,
    /// The settings that affect the flow, in a few words each, such as `manual` or `join 2`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
    #[serde(skip)]
    pub step: &'d StepDef,
}

impl StepOutline<'_> {
    /// The lists of steps inside this step, each with its heading. Most of them are empty.
    pub fn lists(&self) -> [(&'static str, &[Self]); 5] {
        [
            ("each", &self.each),
            ("steps", &self.steps),
            ("onFailure", &self.on_failure),
            ("finally", &self.finally),
            ("compensate", &self.compensate),
        ]
    }
}

pub fn steps(definition: &Definition) -> Vec<StepOutline<'_>> {
    block(definition, 0)
}

/// Returns the steps of each handler, keyed by the handler's field name in the workflow file.
pub fn handlers(definition: &Definition) -> BTreeMap<&'static str, Vec<StepOutline<'_>>> {
    let handlers = &definition.handlers;
    let all =
        [("onFailure", handlers.on_failure), ("onCancel", handlers.on_cancel), ("finally", handlers.finally)];
    all.into_iter().filter_map(|(word, place)| Some((word, block(definition, place?)))).collect()
}

fn block<'d>(definition: &'d Definition, place: BlockIx) -> Vec<StepOutline<'d>> {
    let steps = definition.block(place);
    let outline = |step: &'d StepDef| {
        let StepDef { id, name, needs, kind, compensate, .. } = step;
        let each = if let StepKind::ForEach { block, .. } = kind { Some(*block) } else { None };
        let body = if let StepKind::Block(body) = kind { Some(body) } else { None };
        let inside = |place: Option<BlockIx>| place.map(|place| block(definition, place)).unwrap_or_default();
        let goto = step.goto_target().and_then(|place| steps.get(usize::from(place))).map(|step| &*step.id);
        StepOutline {
            id,
            name,
            kind: kind.name(),
            needs: needs
                .iter()
                .filter_map(|need| steps.get(usize::from(*need)))
                .map(|step| &*step.id)
                .collect(),
            goto,
            each: inside(each),
            compensate: inside(*compensate),
            steps: inside(body.map(|block| block.body)),
            on_failure: inside(body.and_then(|block| block.on_failure)),
            finally: inside(body.and_then(|block| block.finally)),
            notes: notes(step),
            step,
        }
    };
    steps.iter().map(outline).collect()
}

fn notes(step: &StepDef) -> Vec<String> {
    let mut notes = Vec::new();
    notes.extend(step.options.manual.then(|| "manual".to_owned()));
    notes.extend(step.options.calls.iter().map(|(name, _)| format!("calls {name}")));
    notes.extend(step.options.join.map(|join| format!("join {}", join.count)));
    if let StepKind::Block(block) = &step.kind {
        notes.extend(block.template.as_ref().map(|template| format!("uses {}", template.name)));
        notes.extend(block.repeat.as_ref().map(|repeat| format!("up to {} rounds", repeat.rounds_max)));
        notes.extend(block.retry.as_ref().map(|retry| format!("up to {} attempts", retry.limit)));
        notes.extend(block.concurrency.as_ref().map(|of| match &of.group {
            Some(name) if block.is_deployment => format!("environment {name}"),
            Some(_) | None => format!("{} at a time", of.limit),
        }));
    }
    notes
}
