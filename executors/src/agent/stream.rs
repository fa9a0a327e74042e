//! Parses `stream-json` output, which has one JSON object per line, into the events of a transcript and the
//! final result.

use std::collections::BTreeSet;

use orc_client::TaskError;
use orc_internal::{json_text, transcript::Event};
use serde_json::{Map, Value};

use crate::cut;

/// The fields that are copied from the agent's final `result` message to the task's output. Each pair holds
/// the field's name in the message and its name in the output.
const METADATA_FIELDS: [(&str, &str); 4] =
    [("total_cost_usd", "costUsd"), ("num_turns", "turns"), ("usage", "usage"), ("session_id", "sessionId")];
/// An error message quotes at most this many bytes of the agent's answer.
pub(super) const MESSAGE_BYTES_MAX: usize = 2048;
const LOGIN_ADVICE: &str = ". A stored login does not reach a sandbox: give the worker ANTHROPIC_API_KEY, or \
    CLAUDE_CODE_OAUTH_TOKEN from `claude setup-token`";

/// Converts a message to events. Returns `None` if it is no message of `stream-json`.
pub(super) fn events(message: &Value) -> Option<Vec<Event>> {
    let content = &message["message"]["content"];
    let blocks = content.as_array().into_iter().flatten();
    Some(match message["type"].as_str()? {
        "assistant" if content.is_string() => vec![Event::Text { text: content_text(content) }],
        "assistant" => blocks.filter_map(event).collect(),
        "user" => blocks.filter(|block| block["type"] == "tool_result").filter_map(event).collect(),
        "system" => Vec::from_iter(notice(message).map(|text| Event::Notice { text })),
        kind if kind == "result" || kind.starts_with("control_") || message["uuid"].is_string() => Vec::new(),
        _ => return None,
    })
}

/// Whether the model has answered. Claude Code reports errors of the API as answers of a synthetic model.
pub(super) fn is_answer(message: &Value) -> bool {
    message["type"] == "assistant" && message["message"]["model"] != "<synthetic>"
}

fn event(block: &Value) -> Option<Event> {
    let field = |name: &str| crate::text(block[name].clone());
    Some(match block["type"].as_str()? {
        "text" => Event::Text { text: field("text") },
        "tool_use" | "server_tool_use" => {
            Event::ToolCall { id: field("id"), name: field("name"), input: block["input"].clone() }
        }
        "tool_result" => Event::ToolResult {
            id: field("tool_use_id"),
            text: content_text(&block["content"]),
            is_error: block["is_error"] == true,
        },
        _ => return None,
    })
}

/// Blocks without text, such as images, appear as their type.
fn content_text(content: &Value) -> String {
    let Some(blocks) = content.as_array() else { return crate::text(content.clone()) };
    let text = |block: &Value| match block["text"].as_str() {
        Some(text) => text.to_owned(),
        None => format!("[{}]", block["type"].as_str().unwrap_or("data")),
    };
    Vec::from_iter(blocks.iter().map(text)).join("\n")
}

fn notice(message: &Value) -> Option<String> {
    match message["subtype"].as_str()? {
        "api_retry" => Some(format!("the agent repeats a request that failed: {}", message["error"])),
        "compact_boundary" => Some("the agent has replaced its conversation with a summary".to_owned()),
        _ => None,
    }
}

/// Joins the texts of the agent's messages. Returns `None` if the output is not `stream-json`.
pub(super) fn text_so_far(output: &str) -> Option<String> {
    let kinds = ["system", "assistant", "user", "control_response"];
    output.lines().find(|line| kinds.iter().any(|kind| message(line, kind).is_some()))?;
    let mut texts = Vec::new();
    for said in output.lines().filter_map(|line| message(line, "assistant")).map(Value::Object) {
        let content = &said["message"]["content"];
        let blocks = content.as_array().into_iter().flatten().map(|block| &block["text"]);
        texts.extend(blocks.chain([content]).filter_map(Value::as_str).map(str::to_owned));
    }
    Some(texts.join("\n"))
}

/// Parses a line of `stream-json` output. Returns `None` unless the line is a message of type `kind`.
pub(super) fn message(line: &str, kind: &str) -> Option<Map<String, Value>> {
    if !line.trim_start().starts_with('{') {
        return None;
    }
    let Ok(Value::Object(message)) = json_text::parse(line) else { return None };
    (message.get("type")?.as_str()? == kind).then_some(message)
}

/// The `result` message that ends an agent's `stream-json` output.
pub(super) struct ResultMessage(Map<String, Value>);

impl ResultMessage {
    /// Finds the last `result` message in the output, if any.
    pub(super) fn of(output: &str) -> Option<Self> {
        output.lines().rev().find_map(|line| message(line, "result")).map(Self)
    }

    /// Removes the denials that people have decided. These do not fail the step.
    pub(super) fn without_denials(mut self, calls: &BTreeSet<String>) -> Self {
        if let Some(Value::Array(denials)) = self.0.get_mut("permission_denials") {
            denials.retain(|denial| !denial["tool_use_id"].as_str().is_some_and(|id| calls.contains(id)));
        }
        self
    }

    pub(super) fn text(&self) -> String {
        match self.0.get("result") {
            Some(Value::String(text)) => text.clone(),
            Some(Value::Null) | None => String::new(),
            Some(other) => other.to_string(),
        }
    }

    /// Returns the agent's cost, number of turns, usage, session id and denied tools.
    pub(super) fn metadata(&self) -> Map<String, Value> {
        let field = |(theirs, ours): (&str, &str)| {
            let value = self.0.get(theirs).filter(|value| !value.is_null())?;
            Some((ours.to_owned(), value.clone()))
        };
        let denied = self.denied_tools();
        let denied = (!denied.is_empty()).then(|| ("deniedTools".to_owned(), denied.into()));
        METADATA_FIELDS.into_iter().filter_map(field).chain(denied).collect()
    }

    pub(super) fn cost_usd(&self) -> Option<f64> {
        self.0.get("total_cost_usd")?.as_f64()
    }

    /// Whether Claude Code stopped because it had spent the amount that it was given.
    pub(super) fn is_over_budget(&self) -> bool {
        self.0.get("subtype").is_some_and(|subtype| subtype == "error_max_budget_usd")
    }

    /// Returns an error if the agent has given up on a busy model.
    pub(super) fn outage(&self) -> Option<TaskError> {
        let status = self.0.get("api_error_status")?.as_u64()?;
        (crate::proxy::is_busy(status) && self.failure().is_some())
            .then(|| super::outage::busy(&format!("its API has answered with {status}"), None))
    }

    /// Returns an error if the agent failed. An agent that reached its `maxTurns` limit may report the
    /// failure only in the message's `subtype` field.
    pub(super) fn failure(&self) -> Option<TaskError> {
        let subtype = self.0.get("subtype").and_then(Value::as_str).unwrap_or_default();
        let failed = self.0.get("is_error") == Some(&Value::Bool(true)) || subtype.starts_with("error");
        failed.then(|| {
            let text = self.text();
            let text = if text.trim().is_empty() { subtype } else { text.trim() };
            let lacks_login = text.starts_with("Not logged in");
            let advice = if lacks_login { LOGIN_ADVICE } else { "" };
            let message = format!("the agent failed: {}{advice}", cut::head(text, MESSAGE_BYTES_MAX));
            let status = self.0.get("api_error_status").and_then(Value::as_u64);
            let is_rejected = matches!(status, Some(400..=404 | 413 | 422)) || lacks_login;
            let is_at_limit = subtype == "error_max_turns" || self.is_over_budget();
            TaskError { retryable: !is_rejected && !is_at_limit, ..TaskError::new("AGENT_FAILED", message) }
        })
    }

    /// Returns an error if the model was never asked, as after an unknown command. A command that runs in a
    /// subagent has no turns either, but it has a cost.
    pub(super) fn idleness(&self) -> Option<TaskError> {
        let is_idle = self.0.get("num_turns")?.as_u64()? == 0 && self.cost_usd().is_none_or(|usd| usd <= 0.0);
        is_idle.then(|| {
            let message = format!(
                "the agent ended without asking the model: check the prompt's command and the agent's hooks. \
                 It said: {}",
                cut::head(self.text().trim(), MESSAGE_BYTES_MAX)
            );
            TaskError::permanent("AGENT_FAILED", message)
        })
    }

    /// Returns an error if the agent was denied a tool. Claude Code reports success even then.
    pub(super) fn denial(&self) -> Option<TaskError> {
        let first = self.0.get("permission_denials")?.get(0)?;
        Some(denial(&self.denied_tools(), &first["tool_input"]))
    }

    fn denied_tools(&self) -> Vec<&str> {
        let denials = self.0.get("permission_denials").and_then(Value::as_array).into_iter().flatten();
        let names: BTreeSet<&str> =
            denials.map(|denial| denial["tool_name"].as_str().unwrap_or("a tool")).collect();
        names.into_iter().collect()
    }
}

/// The error for denied `tools`. `input` belongs to the first denied call.
pub(super) fn denial(tools: &[&str], input: &Value) -> TaskError {
    let message = format!(
        "the agent was denied {}: extend `allowedTools`, or set `ask: true` or `allowDenials: true`. The first \
         denied call had the input {}",
        cut::head(&tools.join(", "), MESSAGE_BYTES_MAX),
        cut::head(&input.to_string(), MESSAGE_BYTES_MAX)
    );
    TaskError::permanent("AGENT_DENIED", message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_messages_of_stream_json_become_events() {
        let said = r#"{"type":"assistant","message":{"content":[{"type":"text","text":"I look."},
            {"type":"tool_use","name":"Read","input":{"file_path":"a"}},{"type":"thinking"}]}}"#;
        let read =
            r#"{"type":"user","message":{"content":[{"type":"tool_result","content":[{"type":"image"}]}]}}"#;
        for (line, expected) in [
            (said, Some("I look.|tool Read: a")),
            (read, Some("  result: [image]")),
            (r#"{"type":"assistant","message":{"content":"Hi"}}"#, Some("Hi")),
            (r#"{"type":"system","subtype":"init"}"#, Some("")),
            (r#"{"type":"bug"}"#, None),
            ("[1]", None),
        ] {
            let events = events(&serde_json::from_str(line).unwrap());
            let texts = events.map(|events| Vec::from_iter(events.iter().map(Event::to_string)).join("|"));
            assert_eq!(texts.as_deref(), expected);
        }
    }

    #[test]
    fn the_last_result_ends_a_stream() {
        let result_message = ResultMessage::of(
            "{\"type\":\"result\",\"result\":\"a\"}\n{\"type\":\"result\",\"result\":\"b\"}\nbye\n",
        );
        assert_eq!(result_message.expect("an ending").text(), "b");
        for plain in ["", "result", "{}", "{\"type\":1}", "{\"type\":\"assistant\"}", "{\"type\":\"result\""]
        {
            assert!(ResultMessage::of(plain).is_none(), "{plain}");
        }
    }

    #[test]
    fn an_agent_reports_failure_by_error_flag_or_subtype() {
        let failure = |line: &str| ResultMessage::of(line)?.failure().map(|error| error.message);
        for (line, expected) in [
            (r#"{"type":"result","is_error":true,"result":"no key\n"}"#, Some("the agent failed: no key")),
            (r#"{"type":"result","subtype":"error_max_turns"}"#, Some("the agent failed: error_max_turns")),
            (r#"{"type":"result","subtype":"success","is_error":false,"result":"ok"}"#, None),
        ] {
            assert_eq!(failure(line).as_deref(), expected);
        }
    }

    #[test]
    fn a_denial_quotes_a_limited_part_of_the_names_of_tools() {
        let error = denial(&["Bash"; 10_000], &Value::Null);
        assert!(error.message.len() < 2 * MESSAGE_BYTES_MAX, "{}", error.message.len());
    }
}
