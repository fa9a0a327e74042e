//! Converts the outcome of a tool to its result. A failure is a result too, so that the agent can react to it.

use rmcp::model::CallToolResult;
use serde_json::{Value, json};

use super::shorten::shorten;

/// About ten thousand tokens. Hosts warn about larger results, or refuse them.
const RESULT_BYTES_MAX: usize = 40_000;

pub(super) type Outcome = Result<Value, ToolError>;

#[derive(Debug, thiserror::Error)]
pub(super) enum ToolError {
    #[error("the arguments do not match the tool's input schema: {0}")]
    Arguments(#[from] serde_json::Error),
    #[error("too many calls are in progress")]
    TooManyCalls,
    #[error(transparent)]
    Cluster(#[from] orc_client::Error),
}

pub(super) fn result(outcome: Outcome) -> CallToolResult {
    let compact = |value| shorten(without_empty_fields(value), RESULT_BYTES_MAX);
    match outcome {
        Ok(value) => CallToolResult::structured(compact(value)),
        Err(error) => CallToolResult::structured_error(compact(describe(&error))),
    }
}

/// Removes the fields of an object that say nothing. Nested values belong to users, and stay as they are.
pub(super) fn without_empty_fields(mut value: Value) -> Value {
    if let Value::Object(fields) = &mut value {
        fields.retain(|_, field| !field.is_null() && *field != json!({}));
    }
    value
}

fn describe(error: &ToolError) -> Value {
    let message = error.to_string();
    let error = match error {
        ToolError::Arguments(_) => return json!({ "code": "INVALID_ARGUMENTS", "message": message }),
        ToolError::TooManyCalls => {
            return json!({ "code": "OVERLOADED", "message": message, "retryable": true });
        }
        ToolError::Cluster(error) => error,
    };
    let (code, retryable) = (error.code(), error.is_retryable());
    if let Some(problem) = error.problem() {
        let errors = Some(&problem.errors).filter(|errors| !errors.is_empty());
        return json!({
            "code": code,
            "message": problem.detail,
            "hint": problem.hint,
            "errors": errors,
            "retryable": retryable,
        });
    }
    let cause = std::error::Error::source(error).map(|cause| format!(": {cause}")).unwrap_or_default();
    let hint = retryable.then_some(match error.executed() {
        Some(false) => "ask the user whether the cluster is running at this address",
        _ => "if the call was a change, it may have taken effect: repeat it only with the same arguments and key",
    });
    json!({ "code": code, "message": message + &cause, "hint": hint, "retryable": retryable })
}

/// Replaces `json!` for a value with raw JSON, which an earlier release may have stored.
pub(super) fn stored(value: &impl serde::Serialize) -> Value {
    orc_internal::json_text::stored_to_value(value).unwrap_or_default()
}
