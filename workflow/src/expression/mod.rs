//! Compiles workflow expressions and evaluates them within resource limits. The language is CEL, implemented
//! by the `cel` crate.

mod analysis;
mod artifacts;
mod binding;
mod block;
mod budget;
mod cache;
mod convert;
mod declared;
mod error;
mod extensions;
mod filter;
mod foresight;
mod frame;
mod functions;
pub(crate) mod github;
mod items;
pub(crate) mod lint;
mod operators;
mod output_key;
mod partial;
mod paths;
mod pattern;
mod program;
mod prompt;
mod rewrite;
mod scope;
mod secret;
mod source;
mod status;
mod step;
pub(crate) mod template;
mod text;
mod time;
mod trigger;
mod value;
pub(crate) mod vocabulary;

use serde_json::Value;

pub use convert::{boolean_of, number_of, text_of, whole_number_of};
pub use error::ExpressionError;
pub use filter::{awaits, filter};
pub use foresight::{Foreseen, ForeseenService, containers_of_task, foresee};
pub use frame::CALL_INPUT;
pub(crate) use paths::leaves_folder;
pub use scope::{ReadKey, RunAncestry, RunUrl};
pub use secret::fill_secrets;
pub(crate) use status::{respell_status, runs_after_failure, uses_status_function};
pub use step::{Evaluated, WorkflowCall, evaluate};
pub use text::{evaluate_group, group_of, text_before_run};
pub use trigger::TRIGGER_FIELDS;

/// The maximum length of an expression.
pub const EXPRESSION_BYTES_MAX: usize = 4 * 1024;
/// The maximum size of a result as JSON. The limit applies to single values, step configs and run outputs.
pub const RESULT_BYTES_MAX: usize = 256 * 1024;

/// Stands for a `null` that a script wrote, until the type of the input that receives it is known. Scripts have no
/// types, so the value may be a word. This mark is never stored.
pub(crate) const NULL_OF_SCRIPT: &str = "\0null";

/// The maximum number of items of a `foreach`.
pub const ITEMS_MAX: usize = 10_000;

/// Checks the syntax, length, nesting depth and function names of an expression without evaluating it.
pub fn check(expression: &str) -> Result<(), ExpressionError> {
    program::Program::compile(expression).map(|_| ())
}

/// Checks every `${{ … }}` in the strings of a config. Returns true if the config contains a template. An
/// error includes the JSON pointer of the invalid string.
pub fn check_templates(config: &Value) -> Result<bool, (String, ExpressionError)> {
    let mut found = false;
    template::visit(config, &mut |pointer, text| {
        let template = template::Template::parse(text).map_err(|error| (pointer.to_owned(), error))?;
        for expression in template.expressions() {
            found = true;
            check(expression).map_err(|error| (pointer.to_owned(), error))?;
        }
        Ok(())
    })?;
    Ok(found)
}

/// Returns the paths whose values can become part of the result. An invalid expression has none.
pub(crate) fn result_names(expression: &str) -> Vec<Vec<String>> {
    program::Program::parse(expression).map(|(parsed, _)| analysis::result_names(&parsed)).unwrap_or_default()
}

/// Returns the paths that an expression uses, such as `["steps", "train", "outputs", "loss"]`. The compiler
/// uses them to reject unknown names. The last segment inside `has(…)` is left out, because it is allowed to
/// be missing.
pub fn names(expression: &str) -> Result<Vec<Vec<String>>, ExpressionError> {
    let program = program::Program::compile(expression)?;
    let paths = program.paths().into_iter().filter(|path| !path.may_be_type());
    Ok(paths.map(|path| path.names[..path.names.len() - usize::from(path.in_has)].to_vec()).collect())
}

#[cfg(test)]
mod tests;
