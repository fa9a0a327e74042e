//! Expression errors. Their messages are written for workflow authors.

use orc_domain::Failure;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ExpressionError {
    /// The text is not CEL, or calls an unknown function.
    #[error("{message} (line {line}, column {column})")]
    Syntax {
        message: String,
        /// The line number, starting at 1.
        line: u32,
        /// The column number, starting at 1.
        column: u32,
    },
    /// The text is longer than [`EXPRESSION_BYTES_MAX`](super::EXPRESSION_BYTES_MAX).
    #[error("the expression has {bytes} bytes, the limit is {}", super::EXPRESSION_BYTES_MAX)]
    Long { bytes: usize },
    /// The expression has so many operators or nesting levels that it could overflow the stack.
    #[error("the expression has too many operators or is nested too deeply")]
    Complex,
    /// A `${{` without its `}}`.
    #[error("`${{{{` at byte {offset} is not closed by `}}}}`")]
    Unclosed {
        /// The position of the `${{`, in bytes.
        offset: usize,
    },
    #[error("unknown name `{name}`, have: {have}{}", advice_for_output(.name, .have))]
    UnknownName {
        /// The path up to and including the unknown name.
        name: String,
        /// The names that are available instead.
        have: String,
    },
    /// Two parallel steps have an output with this name.
    #[error(
        "`{name}` is an output of `{}` and of `{}`, which stand side by side: write `steps.{}.outputs.{name}`",
        steps[0], steps[1], steps[0]
    )]
    Ambiguous {
        name: String,
        /// The ids of the two steps, in source order.
        steps: [String; 2],
    },
    /// An entry in the workflow's `env` refers to itself, directly or indirectly. This error also occurs if a
    /// chain of references is too long.
    #[error("the entry `{entry}` of `env` uses itself, or is the end of a chain of more than 16")]
    EnvCycle { entry: String },
    /// The value has the wrong type.
    #[error("`{expression}` is {got}, {wanted} is needed")]
    WrongType {
        /// The expression, truncated if it is long.
        expression: String,
        /// The type of the value.
        got: &'static str,
        /// The expected type.
        wanted: &'static str,
    },
    /// The evaluation failed, for example with a division by zero or an index out of bounds.
    #[error("`{expression}`: {message}")]
    Failed {
        /// The expression, truncated if it is long.
        expression: String,
        message: String,
    },
    /// The evaluation exceeded its limit of iterations, memory or time.
    #[error("`{expression}` needs more than {limit}")]
    Exhausted {
        /// The expression, truncated if it is long.
        expression: String,
        /// The exhausted limit.
        limit: &'static str,
    },
    /// The list has more than [`ITEMS_MAX`](super::ITEMS_MAX) items.
    #[error("the list has {count} items, the limit is {}", super::ITEMS_MAX)]
    Items { count: usize },
    /// Two items of a `foreach` have the same key.
    #[error("the items {first} and {second} have the same key `{key}`")]
    DuplicateKey {
        key: String,
        /// The index of the first item with the key.
        first: usize,
        /// The index of the second item with the key.
        second: usize,
    },
    /// The result is larger than [`RESULT_BYTES_MAX`](super::RESULT_BYTES_MAX).
    #[error("the result has {bytes} bytes, the limit is {}", super::RESULT_BYTES_MAX)]
    Large {
        /// The size of the result as JSON.
        bytes: usize,
    },
    /// The file of a commit reads a state key that is not granted to it.
    #[error("{}", .0.message)]
    Refused(Failure),
}

impl ExpressionError {
    /// The failure that is recorded for the step or run.
    pub fn failure(&self) -> Failure {
        let code = match self {
            ExpressionError::Refused(failure) => return failure.clone(),
            ExpressionError::UnknownName { .. } => "UNKNOWN_NAME",
            ExpressionError::Syntax { .. }
            | ExpressionError::Long { .. }
            | ExpressionError::Complex
            | ExpressionError::Unclosed { .. }
            | ExpressionError::Ambiguous { .. }
            | ExpressionError::EnvCycle { .. }
            | ExpressionError::WrongType { .. }
            | ExpressionError::Items { .. }
            | ExpressionError::DuplicateKey { .. }
            | ExpressionError::Failed { .. }
            | ExpressionError::Exhausted { .. }
            | ExpressionError::Large { .. } => "EXPRESSION_FAILED",
        };
        Failure::new(code, self.to_string())
    }
}

/// Error messages show at most this many characters of an expression or value.
const SHOWN_MAX: usize = 200;

/// Truncates text for use in an error message.
pub(super) fn truncated(text: &str) -> String {
    crate::text::shortened(text, SHOWN_MAX)
}

/// Only the run shows which outputs a script writes. A script is recognized by its `exitCode`.
fn advice_for_output(name: &str, have: &str) -> &'static str {
    if name.starts_with("steps.") && name.contains(".outputs.") && have.contains("exitCode") {
        "; if the script does not always write this output, test it with `has(…)`, or declare it in the step's `outputs`"
    } else {
        ""
    }
}
