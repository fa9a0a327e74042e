//! Evaluates filter expressions, both for triggers and for steps that wait for an event.

use orc_domain::{EvalPoint, StepIx};
use serde_json::{Map, Value};

use super::{
    binding::{Bindings, listed},
    cache,
    error::ExpressionError,
    scope::{RunAncestry, Scope},
};

/// Evaluates a trigger's filter, which can use only `trigger`. An unknown name causes an error.
pub fn filter(source: &str, trigger: &Map<String, Value>) -> Result<bool, ExpressionError> {
    let program = cache::program(source)?;
    let paths = program.paths();
    if let Some(path) = paths.iter().find(|path| path.root() != "trigger" && !path.may_be_type()) {
        let have = listed(std::iter::once("trigger".to_owned()));
        return Err(ExpressionError::UnknownName { name: path.root().to_owned(), have });
    }
    let root = Value::Object(trigger.clone());
    let value =
        program.run(Bindings::of(&paths, |name| (name == "trigger").then_some(&root), |_, _| false))?;
    program.boolean(&value)
}

/// Evaluates the filter of a step that waits for an event. The filter can use `event` in addition to the
/// step's usual variables.
pub fn awaits(
    family: &RunAncestry,
    place: StepIx,
    source: &str,
    event: &Value,
) -> Result<bool, ExpressionError> {
    let scope = Scope::new(family, EvalPoint::Step(place));
    scope.bind(vec![("event".to_owned(), event.clone())]);
    let found = scope.evaluate(source)?;
    found.program.boolean(&found.value)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn check(source: &str, expected: Result<bool, &str>) {
        let trigger = json!({"event": "push", "body": {"action": "opened", "n": 3}});
        let found =
            filter(source, trigger.as_object().expect("an object")).map_err(|error| error.to_string());
        match expected {
            Ok(expected) => assert_eq!(found, Ok(expected), "{source}"),
            Err(part) => {
                assert!(found.as_ref().is_err_and(|error| error.contains(part)), "{source}: {found:?}")
            }
        }
    }

    #[test]
    fn a_filter_sees_the_trigger_and_nothing_else() {
        check("trigger.body.action in ['opened', 'synchronize']", Ok(true));
        check("trigger.event == 'push' && trigger.body.n > 3", Ok(false));
        check("has(trigger.body.missing) && trigger.body.missing == 1", Ok(false));
        check("trigger.body.missing == 1", Err("trigger.body.missing"));
        check("inputs.x", Err("unknown name `inputs`"));
        check("trigger.body.n", Err("n"));
    }
}
