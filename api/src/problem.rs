//! The body of every HTTP answer whose status is not 2xx: `application/problem+json` (RFC 9457).

use serde::{Deserialize, Serialize};

/// The reason why a request failed (RFC 9457, with additional members).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct Problem {
    /// The documentation page that explains the error code, such as `/docs/problems/state-version-conflict`.
    #[serde(rename = "type", default)]
    pub kind: String,
    /// The error code in human-readable form, such as `State version conflict`.
    #[serde(default)]
    pub title: String,
    /// The HTTP status.
    pub status: u16,
    /// A stable code that programs can match on.
    #[serde(default)]
    #[cfg_attr(test, schemars(with = "crate::openapi::ProblemCode"))]
    pub code: String,
    /// An explanation of this failure in one sentence.
    #[serde(default)]
    pub detail: String,
    /// The path of the request.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub instance: String,
    /// The id of the request, as it appears in the logs of the node.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub request_id: String,
    /// Whether the same request, with the same idempotency key, may succeed later.
    #[serde(default)]
    pub retryable: bool,
    /// A suggestion for what to do next.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hint: Option<String>,
    /// `false` if the request had no effect. Absent if the request may have taken effect.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub executed: Option<bool>,
    /// The validation errors in the body of the request.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub errors: Vec<ProblemError>,
}

/// A validation error in the body of a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ProblemError {
    /// The location of the error, as a JSON pointer (RFC 6901) into the body.
    pub pointer: String,
    /// The line of the error in the text of the request, starting at 1. Absent if it is not known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub line: Option<u32>,
    /// The column of the error in the text of the request, starting at 1. Absent if it is not known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub column: Option<u32>,
    /// An explanation of the error in one sentence.
    #[serde(default)]
    pub detail: String,
}

impl Problem {
    /// Creates a problem whose `type`, title and HTTP status are derived from `code`. A code that is not in
    /// [`super::codes`] gets the status 500.
    pub fn new(code: &str, detail: impl Into<String>) -> Self {
        let lower = code.to_ascii_lowercase();
        let mut title = lower.replace('_', " ");
        if let Some(first) = title.get_mut(..1) {
            first.make_ascii_uppercase();
        }
        Self {
            kind: format!("/docs/problems/{}", lower.replace('_', "-")),
            title,
            status: super::codes::status(code).unwrap_or(500),
            code: code.to_owned(),
            detail: detail.into(),
            instance: String::new(),
            request_id: String::new(),
            retryable: false,
            hint: None,
            executed: None,
            errors: Vec::new(),
        }
    }
}

impl std::fmt::Display for Problem {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let text = if self.detail.is_empty() { &self.title } else { &self.detail };
        write!(formatter, "{} ({}): {text}", self.code, self.status)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_problem_is_built_from_its_code() {
        let problem = Problem::new("STATE_VERSION_CONFLICT", "k is at version 3");
        assert_eq!((problem.status, problem.title.as_str()), (412, "State version conflict"));
        assert_eq!(problem.kind, "/docs/problems/state-version-conflict");

        let read: Problem =
            serde_json::from_str(r#"{"status":503,"code":"NO_LEADER","retryable":true,"new":1}"#)
                .expect("reads");
        assert_eq!((read.status, read.retryable, read.executed), (503, true, None));
    }
}
