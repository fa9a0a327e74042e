//! Evaluates the `outputs` of a step, template or called workflow that did not complete. An expression that
//! fails yields null, so that cleanup still gets the other values.

use orc_domain::{Conclusion, EvalPoint, Json};
use serde_json::{Map, Value};

use super::{
    RESULT_BYTES_MAX,
    scope::{RunAncestry, Scope, parsed},
};

/// Returns `None` unless `point` stands for the outputs of unsuccessful work.
pub(super) fn outputs(family: &RunAncestry, point: EvalPoint) -> Option<Json> {
    let (run, definition) = (&family.runs[0], &family.definition);
    let (named, raw) = match point {
        EvalPoint::Step(_) => return None,
        EvalPoint::StepOutputs(place) => {
            let step = run.steps.get(usize::from(place)).filter(|step| step.ends_as.is_some())?;
            (&definition.block(run.block)[usize::from(place)].outputs, step.output.as_ref())
        }
        EvalPoint::Outputs => {
            let conclusion = run.handling.as_ref()?.conclusion;
            if matches!(conclusion, Conclusion::Success | Conclusion::Gated) && run.stopped().is_none() {
                return None;
            }
            let template = family.block(0).and_then(|block| block.template.as_ref());
            (template.map_or(&definition.outputs, |used| &used.outputs), None)
        }
    };
    // The raw fields of a step, such as `stderr`, explain its failure.
    let mut outputs = if let Some(Value::Object(fields)) = raw.map(parsed) { fields } else { Map::new() };
    let (scope, mut room) = (Scope::new(family, point), RESULT_BYTES_MAX);
    for (name, expression) in named {
        let value = scope.evaluate(expression).and_then(|found| found.json()).unwrap_or_default();
        let rest = room.checked_sub(value.to_string().len());
        room = rest.unwrap_or(room);
        outputs.insert(name.to_string(), rest.map_or(Value::Null, |_| value));
    }
    Some(Json::from(Value::Object(outputs).to_string()))
}
