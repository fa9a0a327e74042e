//! Finds out whether an agent's work has ended on a failed request. Agents also call models for titles and
//! summaries, so the work is recognized by its largest request, which carries the conversation and the tools.

use std::time::Duration;

use hyper::StatusCode;
use serde_json::Value;

/// The names of overloads and rate limits in the errors of Anthropic and OpenAI.
const BUSY_ERRORS: [&str; 5] =
    ["overloaded_error", "rate_limit_error", "rate_limit_exceeded", "server_is_overloaded", "slow_down"];

/// Why a request got no answer from the model.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Setback {
    /// The API is overloaded or down. `pause` is its `Retry-After`.
    Busy { reason: String, pause: Option<Duration> },
    /// The message with which the proxy has refused the request.
    Refused(String),
    /// The API has answered with another error.
    Failed(StatusCode),
}

/// Whether a status says that the same request may pass later. Anthropic's 529 means an overload.
pub(crate) fn is_busy(status: u64) -> bool {
    matches!(status, 429 | 502..=504 | 529)
}

/// Whether an event says the same inside an answer that has begun with 200. Gemini's `code` is a status.
pub(super) fn is_busy_event(event: &Value) -> bool {
    let places = ["/error/type", "/error/code", "/response/error/code", "/code"];
    places.iter().filter_map(|place| event.pointer(place)).any(|code| {
        code.as_u64().is_some_and(is_busy) || code.as_str().is_some_and(|name| BUSY_ERRORS.contains(&name))
    })
}

/// The requests of one process.
#[derive(Default)]
pub(super) struct Work {
    model: Option<String>,
    request_bytes: usize,
    pub(super) setback: Option<Setback>,
}

impl Work {
    pub(super) fn note(&mut self, model: Option<&str>, request_bytes: usize, setback: Option<Setback>) {
        // A fallback model gets a request of almost the same size, and a compaction keeps the model.
        let is_large = request_bytes > self.request_bytes - self.request_bytes / 10;
        if is_large || (model.is_some() && model == self.model.as_deref()) {
            let request_bytes = request_bytes.max(self.request_bytes);
            *self = Self { model: model.map(str::to_owned), request_bytes, setback };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_overload_is_recognized_in_the_events_of_each_api() {
        for (event, expected) in [
            (r#"{"type":"error","error":{"type":"overloaded_error"}}"#, true),
            (r#"{"type":"response.failed","response":{"error":{"code":"server_is_overloaded"}}}"#, true),
            (r#"{"type":"error","code":"rate_limit_exceeded"}"#, true),
            (r#"{"error":{"code":503,"status":"UNAVAILABLE"}}"#, true),
            (r#"{"type":"error","error":{"type":"invalid_request_error"}}"#, false),
            (r#"{"delta":{"text":"overloaded_error"},"response":{"error":null}}"#, false),
        ] {
            let event: Value = serde_json::from_str(event).unwrap();
            assert_eq!(is_busy_event(&event), expected, "{event}");
        }
    }

    #[test]
    fn only_the_last_request_of_the_work_decides() {
        for (requests, has_failed) in [
            ([("title", 900, true), ("main", 60_000, false), ("title", 900, true)], true),
            ([("title", 900, false), ("main", 60_000, true), ("title", 900, false)], false),
            ([("main", 60_000, true), ("main", 70_000, false), ("main", 70_000, true)], false),
            ([("main", 60_000, true), ("main", 70_000, false), ("fallback", 69_990, true)], false),
            ([("main", 60_000, true), ("main", 900_000, true), ("main", 40_000, false)], true),
        ] {
            let mut work = Work::default();
            for (model, bytes, passes) in requests {
                work.note(Some(model), bytes, (!passes).then_some(Setback::Failed(StatusCode::FORBIDDEN)));
            }
            assert_eq!(work.setback.is_some(), has_failed, "{requests:?}");
        }
    }
}
