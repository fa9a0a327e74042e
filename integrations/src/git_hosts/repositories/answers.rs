//! Reads the JSON of a host into types, with errors that name the field.

use reqwest::StatusCode;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::git_hosts::host::Failure;

/// The path of a field. The value is left out, because it could be a secret.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{0}` is missing or malformed")]
pub(super) struct Malformed(pub(super) String);

/// Counts like a successful response that is not JSON.
impl From<Malformed> for Failure {
    fn from(malformed: Malformed) -> Failure {
        Failure::Denied { status: StatusCode::OK, message: malformed.to_string() }
    }
}

pub(super) fn read<T: DeserializeOwned>(answer: &Value) -> Result<T, Malformed> {
    field(answer, "")
}

/// Reads the value at a path such as `issue.number`. It is required unless `T` is an `Option`.
pub(super) fn field<T: DeserializeOwned>(answer: &Value, path: &str) -> Result<T, Malformed> {
    serde_path_to_error::deserialize(at(answer, path)).map_err(|error| report(path, &error))
}

pub(super) fn has(answer: &Value, path: &str) -> bool {
    !at(answer, path).is_null()
}

pub(super) fn at<'a>(answer: &'a Value, path: &str) -> &'a Value {
    path.split_terminator('.').fold(answer, |value, name| &value[name])
}

/// Also logs the field, because the reader of a list skips a malformed item.
fn report(path: &str, error: &serde_path_to_error::Error<serde_json::Error>) -> Malformed {
    let (inner, cause) = (error.path().to_string(), error.inner().to_string());
    let missing = cause.strip_prefix("missing field `").unwrap_or_default().trim_end_matches('`');
    let mut parts = vec![path, inner.as_str(), missing];
    parts.retain(|part| !matches!(*part, "" | "."));
    let name = if parts.is_empty() { ".".to_owned() } else { parts.join(".").replace(".[", "[") };
    tracing::warn!(field = name.as_str(), "a field in the JSON of a Git host is missing or malformed");
    Malformed(name)
}
