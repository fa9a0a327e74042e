//! Converts rows and events of the domain to the bodies of the API. Does no I/O.

pub mod data;
pub mod environment;
pub mod journal;
pub mod masks;
pub mod repository;
pub mod runs;
pub mod task;
pub mod token;

use std::collections::BTreeMap;

use orc_api::{self, ErrorBody, Raw};
use orc_domain::{
    Definition, Failure, Json, Labels, Priority, RunStatus, StepDef, StepKind, StopAs, TaskStatus, Timestamp,
};
use serde_json::value::RawValue;

pub fn texts(list: &[orc_domain::Text]) -> Vec<String> {
    list.iter().map(ToString::to_string).collect()
}

/// Embeds JSON text unchanged. The domain stores only valid JSON.
pub fn raw(json: &Json) -> Raw {
    RawValue::from_string(json.as_str().to_owned()).unwrap_or_else(|_| orc_api::raw_null())
}

/// Puts JSON text on one line, as sessions and streams require. This is safe because valid JSON has no raw
/// line breaks inside strings.
pub fn one_line(json: &Json) -> Raw {
    let text = json.as_str();
    // Most texts have no line break and need no replacement. Search for `\n` and `\r` separately, because a
    // single-character search examines many bytes at a time.
    if !text.contains('\n') && !text.contains('\r') {
        return raw(json);
    }
    RawValue::from_string(text.replace(['\n', '\r'], " ")).unwrap_or_else(|_| orc_api::raw_null())
}

pub fn time(at: Timestamp) -> orc_api::Timestamp {
    orc_api::Timestamp(at.0)
}

pub fn error(failure: &Failure) -> ErrorBody {
    ErrorBody::new(&*failure.code, &*failure.message)
}

pub fn labels(labels: &Labels) -> BTreeMap<String, String> {
    labels.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect()
}

pub fn priority(priority: Priority) -> orc_api::Priority {
    orc_api::Priority::from_level(priority.level().into()).unwrap_or_default()
}

/// Converts a run's stored status to its API form. The result can differ from `Run::shown_status`.
pub fn run_status(status: RunStatus) -> orc_api::RunStatus {
    orc_api::RunStatus::from(status.name())
}

pub fn task_status(status: TaskStatus) -> orc_api::TaskStatus {
    orc_api::TaskStatus::from(status.name())
}

/// The keyword in workflow files.
pub fn stop_result(ends_as: StopAs) -> &'static str {
    match ends_as {
        StopAs::Completed => "completed",
        StopAs::Failed => "failed",
        StopAs::Cancelled => "cancelled",
    }
}

/// Milliseconds from the start to the end, or until now.
pub fn duration_ms(started: Option<Timestamp>, ended: Option<Timestamp>, now: Timestamp) -> Option<u64> {
    let passed = ended.unwrap_or(now).since(started?);
    u64::try_from(passed.as_millis()).ok()
}

/// Returns the block that the compiler nested in a step, such as the template of a `foreach` with `uses`. It
/// has the id of that step, so paths leave it out.
pub fn implied_block<'a>(definition: &'a Definition, step: &StepDef) -> Option<&'a StepDef> {
    let body = match &step.kind {
        StepKind::ForEach { block, .. } => *block,
        StepKind::Block(block) if block.is_wrapper => block.body,
        _ => return None,
    };
    let [inner] = definition.block(body) else { return None };
    (inner.id == step.id && inner.as_block().is_some()).then_some(inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn multi_line_json_is_put_on_one_line() {
        let json = Json::from("{\n  \"a\": \"x\\ny\",\r\n  \"b\": 1\n}");
        let line = one_line(&json);
        assert_eq!(line.get().lines().count(), 1);
        let value: serde_json::Value = serde_json::from_str(line.get()).expect("the line is JSON");
        assert_eq!(value, serde_json::json!({"a": "x\ny", "b": 1}));
        assert_eq!(raw(&json).get(), json.as_str(), "the other bytes are unchanged");
    }

    #[test]
    fn a_value_that_an_earlier_release_stored_with_the_reserved_key_is_served_unchanged() {
        let text = format!(r#"{{"{}": 1}}"#, orc_internal::json_text::RESERVED_KEY);
        assert_eq!(raw(&Json::from(text.as_str())).get(), text);
    }
}
