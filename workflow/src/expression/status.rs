//! Finds calls of `success()`, `failure()` and `always()` in the `if` of a step.

use super::{functions::ENVIRONMENT, program::Program};

/// The texts that [`orc_domain::StepDef::runs_after_failure`] searches for.
const AFTER_FAILURE: [&str; 2] = ["failure()", "always()"];

/// Whether an expression depends on the status of earlier steps.
pub(crate) fn uses_status_function(expression: &str) -> bool {
    Program::compile(expression).is_ok_and(|program| program.status().next().is_some())
}

/// The state machine has no parser and searches the text of an `if`. That search misses `always( )` and finds
/// `'failure()'` in a string. Returns an equivalent expression for which the search is right, if needed.
pub(crate) fn respell_status(expression: &str) -> Option<String> {
    let is_called = Program::compile(expression).ok()?.status().any(|call| AFTER_FAILURE.contains(&call));
    let is_found = AFTER_FAILURE.iter().any(|call| expression.contains(call));
    match (is_called, is_found) {
        // The line break ends a comment.
        (true, false) => Some(format!("always() && ({expression}\n)")),
        (false, true) => {
            let escaped =
                expression.replace("failure()", r"failure\x28)").replace("always()", r"always\x28)");
            // Raw strings have no escapes, so the replacement would change them.
            let tree = |text: &str| ENVIRONMENT.parser().parse(text).ok();
            (tree(&escaped) == tree(expression)).then_some(escaped)
        }
        (true, true) | (false, false) => None,
    }
}
