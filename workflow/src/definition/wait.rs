//! Parses steps that wait. A step can wait for a duration, a point in time, a signal, an event or an
//! approval.

use std::time::Duration;

use orc_domain::{Json, OnTimeout, StepKind, Text};
use serde_json::{Map, Value as JsonValue, json};

use super::{
    error::code,
    form::config_of,
    read::Reader,
    step::Options,
    template,
    tree::{Entry, Node, Value},
    triggers::event_pattern,
};

/// The mutually exclusive fields of `wait`.
const WAIT_FIELDS: [&str; 4] = ["duration", "until", "signal", "event"];

pub(super) fn wait(reader: &mut Reader<'_>, node: &Node, options: &mut Options) -> StepKind {
    let config = config_of(reader, node);
    let Some(given) = node.get("delay").or_else(|| node.get("wait")).or(config) else {
        reader.report.at(
            node,
            code::MISSING_FIELD,
            "a wait needs `delay: 5s`, `wait: { until: … }`, `wait: { signal: … }` or `wait: { event: … }`",
        );
        return StepKind::Delay { duration: Duration::ZERO };
    };
    let Value::Map(entries) = &given.value else {
        return StepKind::Delay { duration: reader.duration_at(given, "a delay").unwrap_or_default() };
    };
    let known = ["duration", "until", "signal", "event", "filter", "timeout", "since"];
    reader.fields(given, "`wait`", &known, &["onTimeout"]);
    let ways: Vec<&Entry> =
        entries.iter().filter(|entry| WAIT_FIELDS.contains(&entry.key.as_str())).collect();
    if let [first, second, ..] = ways.as_slice() {
        let message = format!("`{}` and `{}` exclude each other", first.key, second.key);
        reader.report.at_key(second, code::CONFLICT, message);
    }
    let Some(way) = ways.first() else {
        let message = "a wait needs `duration`, `until`, `signal` or `event`";
        reader.report.at(given, code::MISSING_FIELD, message);
        return StepKind::Delay { duration: Duration::ZERO };
    };
    if way.key == "event" {
        reader.uses_pipeline_forms |= given.get("since").is_some();
        options.extra.since_run =
            reader.choice(given, "since", [("step", false), ("run", true)]) == Some(true);
        inner_limit(reader, node, given, options);
        return event(reader, given, &way.value);
    }
    for field in ["filter", "since"] {
        if let Some(node) = given.get(field) {
            reader.report.at(node, code::CONFLICT, format!("`{field}` applies to a wait for an event"));
        }
    }
    if way.key == "signal" {
        inner_limit(reader, node, given, options);
        let name = reader.word(&way.value, "`signal`").unwrap_or_default();
        return StepKind::Signal { name: Text::from(name) };
    }
    if let Some(timeout) = given.get("timeout") {
        reader.report.at(timeout, code::CONFLICT, "`timeout` applies to a wait for a signal or an event");
    }
    if way.key == "until" {
        return StepKind::Until { expression: until(reader, &way.value).unwrap_or_else(|| Text::from("0")) };
    }
    StepKind::Delay { duration: reader.duration(given, "duration").unwrap_or_default() }
}

/// Parses a step that waits for an event. The filter can use `event` in addition to the step's usual
/// variables.
fn event(reader: &mut Reader<'_>, wait: &Node, kind: &Node) -> StepKind {
    let pattern = event_pattern(reader, kind, "`event`");
    let filter = wait.get("filter").and_then(|filter| {
        let bound = [Text::from("event")];
        let text = reader.inside(reader.within, &bound, |reader| reader.expression(filter, "`filter`"))?;
        for path in (reader.check)(&text).unwrap_or_default().iter().filter(|path| path[0] == "event") {
            super::name_warnings::check_fields(&mut reader.report, filter, path);
        }
        Some(text)
    });
    StepKind::Event { kind: pattern.map_or_else(|| Text::from("**"), |(kind, _)| kind), filter }
}

/// Reads `until`: a timestamp, or an expression that returns one.
fn until(reader: &mut Reader<'_>, node: &Node) -> Option<Text> {
    if let Value::Number(number) = &node.value {
        return Some(Text::from(number.to_string()));
    }
    let text = node.text().map(str::trim).filter(|text| begins_with_date(text));
    let Some(text) = text else { return reader.expression(node, "`until`") };
    if !is_time(text) {
        let message =
            format!("`{text}` is not a time: write 2026-11-22T04:11:08Z, or with an offset such as +01:00");
        reader.report.at(node, code::BAD_VALUE, message);
        return None;
    }
    Some(Text::from(JsonValue::from(text).to_string()))
}

fn begins_with_date(text: &str) -> bool {
    let digits_alike = text.chars().take(8).map(|c| if c.is_ascii_digit() { '0' } else { c });
    digits_alike.eq("0000-00-".chars())
}

/// Whether the text is an RFC 3339 timestamp, with `Z` or an offset.
fn is_time(text: &str) -> bool {
    text.contains('T') && chrono::DateTime::parse_from_rfc3339(text).is_ok()
}

pub(super) fn approval(reader: &mut Reader<'_>, node: &Node, options: &mut Options) -> StepKind {
    let (mut request, mut templated) = (Map::new(), false);
    let (mut approvers, mut on_timeout) = (Vec::new(), OnTimeout::default());
    let known = ["prompt", "subject", "approvers", "selfApproval", "form", "timeout", "onTimeout"];
    if let Some(approval) = reader.required(node, "approval", "an approval step")
        && reader.fields(approval, "`approval`", &known, &[])
    {
        if let Some(prompt) = reader.required(approval, "prompt", "`approval`") {
            reader.text(prompt, "`prompt`");
        }
        if let Some(form) = approval.get("form").filter(|form| form.entries().is_none()) {
            reader.wrong_type(form, "`form`", "a JSON Schema, a map");
        }
        if let Some(form) = approval.get("form") {
            super::agent_warnings::check_schema(&mut reader.report, form, "form");
        }
        for key in ["prompt", "form", "subject"] {
            let Some(given) = approval.get(key) else { continue };
            templated |= reader.templates(given);
            request.insert(key.to_owned(), given.to_json());
        }
        approvers = read_approvers(reader, approval);
        if !approvers.is_empty() {
            let names: Vec<&str> = approvers.iter().map(|name| &**name).collect();
            request.insert("approvers".to_owned(), json!(names));
        }
        options.extra.self_approval = reader.boolean(approval, "selfApproval");
        if let Some(is_allowed) = options.extra.self_approval {
            reader.uses_pipeline_forms = true;
            request.insert("selfApproval".to_owned(), is_allowed.into());
        }
        inner_limit(reader, node, approval, options);
        on_timeout = read_on_timeout(reader, approval, options);
        if let Some(subject) = approval.get("subject") {
            (options.extra.has_subject, reader.uses_pipeline_forms) = (true, true);
            if on_timeout == OnTimeout::Approve {
                let message = "a person must see the `subject`, so `onTimeout` cannot be `approve`";
                reader.report.at(subject, code::CONFLICT, message);
            }
        }
    }
    let request = Json::from(JsonValue::Object(request).to_string());
    StepKind::Approval { request, templated, approvers, on_timeout }
}

/// Reads the names of the approvers. The names cannot contain expressions.
pub(super) fn read_approvers(reader: &mut Reader<'_>, approval: &Node) -> Vec<Text> {
    let mut approvers = Vec::new();
    for (node, name) in reader.text_list(approval, "approvers") {
        if template::has_any(name) {
            reader.report.at(node, code::BAD_VALUE, "`approvers` are names, without expressions");
        }
        approvers.push(Text::from(name));
    }
    approvers
}

fn read_on_timeout(reader: &mut Reader<'_>, approval: &Node, options: &Options) -> OnTimeout {
    if let Some(node) = approval.get("onTimeout").filter(|_| options.limit.is_none()) {
        reader.report.at(node, code::CONFLICT, "`onTimeout` needs a `timeout`");
    }
    let words = [("reject", OnTimeout::Reject), ("approve", OnTimeout::Approve), ("fail", OnTimeout::Fail)];
    reader.choice(approval, "onTimeout", words).unwrap_or_default()
}

/// Reads a `timeout` inside `wait`, `approval` or `message`. It is an alternative to the `timeout` of the
/// step.
pub(super) fn inner_limit(reader: &mut Reader<'_>, step: &Node, inner: &Node, options: &mut Options) {
    let Some(given) = inner.get("timeout") else { return };
    if step.get("timeout").is_some() {
        let message = "the time limit is given twice: as the step's `timeout` and here";
        reader.report.at(given, code::CONFLICT, message);
        return;
    }
    options.limit = reader.time_limit(inner, "timeout");
}
