//! Evaluates the expressions of control flow: the start of a block, the end of its rounds, and `stop` steps.

use orc_domain::{Block, BlockStart, EvalPoint, Evaluation, Failure, Rules, StepDef, Stop, Text};

use super::{
    error::ExpressionError,
    scope::{RunAncestry, Scope, parsed},
    step::{TemplateFiller, decide, outputs_of},
    text::{NAME_MAX, evaluate_group},
};
use crate::definition::template_inputs;

/// A longer reason of a `stop` step is truncated.
const REASON_BYTES_MAX: usize = 1_024;

pub(super) fn start(
    family: &RunAncestry,
    step: &StepDef,
    block: &Block,
    filler: &mut TemplateFiller<'_>,
) -> Result<Evaluation, ExpressionError> {
    let mut start = BlockStart::default();
    if let Some(used) = &block.template {
        match template_inputs(used, &parsed(&filler.fill_inputs(&used.inputs)?)) {
            Ok(inputs) => start.inputs = Some(inputs),
            Err(errors) => {
                let message = format!("template {} does not take these inputs: {errors}", used.name);
                return Ok(Evaluation::Failed(Failure::new("INPUTS_INVALID", message)));
            }
        }
    }
    if let Some(concurrency) = &block.concurrency {
        let name = default_group(family, step);
        start.group = Some(evaluate_group(concurrency, &name, |template| filler.text(template))?);
    }
    Ok(Evaluation::Block(Box::new(start)))
}

/// Names a group after its step. The name is the same for all versions of a workflow and all uses of a
/// template.
fn default_group(family: &RunAncestry, step: &StepDef) -> String {
    let mut name = match family.templates().next() {
        Some(used) => format!("step:{}@{}", step.id, used.name),
        None => format!("step:{}", step.id),
    };
    name.truncate(name.floor_char_boundary(NAME_MAX));
    name
}

/// Evaluates the outputs of a template and the `until` of a loop, after the steps of a round have ended.
pub(super) fn after_round(family: &RunAncestry, block: &Block) -> Result<Evaluation, ExpressionError> {
    let run = &family.runs[0];
    let declared = block.template.as_ref().map(|used| &used.outputs).filter(|named| !named.is_empty());
    let outputs =
        declared.map(|named| outputs_of(&Scope::new(family, EvalPoint::Outputs), named)).transpose()?;
    let until = block.repeat.as_ref().and_then(|repeat| repeat.until.as_ref());
    let Some(until) = until.filter(|_| run.stopped().is_none() && !run.gated) else {
        return Ok(Evaluation::Round { outputs, until: false });
    };
    let output =
        outputs.clone().unwrap_or_else(|| run.block_output(&family.definition, block, Rules::LATEST));
    let scope = Scope::after_round(family, block);
    scope.bind(vec![("output".to_owned(), parsed(&output))]);
    Ok(Evaluation::Round { outputs, until: decide(&scope, until)?.value })
}

pub(super) fn stop(stop: &Stop, filler: &mut TemplateFiller<'_>) -> Result<Evaluation, ExpressionError> {
    let outputs = stop.outputs.as_ref().map(|outputs| filler.fill(outputs)).transpose()?;
    let reason = stop.reason.as_ref().map(|reason| filler.text(reason)).transpose()?;
    let reason = reason.map(|reason| Text::from(&reason[..reason.floor_char_boundary(REASON_BYTES_MAX)]));
    Ok(Evaluation::Stop { outputs, reason })
}
