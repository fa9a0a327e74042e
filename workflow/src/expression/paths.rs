//! Keeps the values of expressions from leading a step out of its folder. Only the workflow file can do that.

use orc_domain::{Json, StepDef};
use serde_json::Value;

use super::{
    error::{ExpressionError, truncated},
    scope::parsed,
};
use crate::definition::SETUP_FIELD;

/// Compares the config of a task before and after its expressions were filled in.
pub(super) fn check(
    step: &StepDef,
    action: &str,
    written: &Json,
    filled: &Json,
) -> Result<(), ExpressionError> {
    if !matches!(action, "run" | "agent") || !(step.options.has_setup || step.options.workspace.is_some()) {
        return Ok(());
    }
    let (written, filled) = (parsed(written), parsed(filled));
    let refuse =
        |field: &str, message| Err(ExpressionError::Failed { expression: field.to_owned(), message });
    if let Some((written, filled)) = written["workdir"].as_str().zip(filled["workdir"].as_str())
        && levels_up(filled) > levels_up(before_expression(written))
    {
        let message = format!("`{}` leaves the step's folder: give a path without `..`", truncated(filled));
        return refuse("workdir", message);
    }
    if home_paths(&filled[SETUP_FIELD]["cache"]) > home_paths(&written[SETUP_FIELD]["cache"]) {
        return refuse(
            "cache",
            "a value leads to the home folder: write `~/` in the workflow file".to_owned(),
        );
    }
    Ok(())
}

/// Whether a `workdir` leaves its folder, whatever its expressions yield.
pub(crate) fn leaves_folder(written: &str) -> bool {
    levels_up(before_expression(written)) > 0
}

fn before_expression(text: &str) -> &str {
    text.split_once("${{").map_or(text, |(before, _)| before)
}

/// How far a relative path rises above its start.
fn levels_up(path: &str) -> usize {
    let (mut up, mut down) = (0, 0);
    for name in path.split('/').filter(|_| !path.starts_with('/')) {
        match name {
            "" | "." => {}
            ".." if down == 0 => up += 1,
            ".." => down -= 1,
            _ => down += 1,
        }
    }
    up
}

fn home_paths(caches: &Value) -> usize {
    match caches {
        Value::String(path) => usize::from(path.starts_with("~/")),
        Value::Array(values) => values.iter().map(home_paths).sum(),
        Value::Object(_) => home_paths(&caches["paths"]) + home_paths(&caches["keyFiles"]),
        Value::Null | Value::Bool(_) | Value::Number(_) => 0,
    }
}
