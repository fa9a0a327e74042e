//! Finds calls of `success()`, `failure()` and `always()` in the `if` of a step.

use super::{functions::ENVIRONMENT, program::Program};

const AFTER_FAILURE: [&str; 2] = ["failure()", "always()"];

/// Whether an expression depends on the status of earlier steps.
pub(crate) fn uses_status_function(expression: &str) -> bool {
    Program::compile(expression).is_ok_and(|program| program.status().next().is_some())
}

/// Whether an expression calls `failure()` or `always()`.
pub(crate) fn runs_after_failure(expression: &str) -> bool {
    // The members of a group repeat its condition, so the cache spares most of the parsing.
    super::cache::program(expression)
        .is_ok_and(|program| program.status().any(|call| AFTER_FAILURE.contains(&call)))
}

/// Rewrites an `if` for rules before version 5, which search its text for status functions. That search misses
/// `always( )` and matches the literal `'failure()'`. Returns `None` if no rewrite is needed or possible.
pub(crate) fn respell_status(expression: &str) -> Option<String> {
    let is_called = Program::compile(expression).ok()?.status().any(|call| AFTER_FAILURE.contains(&call));
    let is_found = AFTER_FAILURE.iter().any(|call| expression.contains(call));
    match (is_called, is_found) {
        // The line break keeps a trailing comment from swallowing the closing parenthesis.
        (true, false) => Some(format!("always() && ({expression}\n)")),
        (false, true) => {
            let escaped =
                expression.replace("failure()", r"failure\x28)").replace("always()", r"always\x28)");
            // Check that the meaning is unchanged, because the escape `\x28` is not decoded inside a raw
            // string.
            let tree = |text: &str| ENVIRONMENT.parser().parse(text).ok();
            (tree(&escaped) == tree(expression)).then_some(escaped)
        }
        (true, true) | (false, false) => None,
    }
}
