//! Parses `stream-json` output, which has one JSON object per line. The parser produces readable log lines
//! and the final result. Lines in other formats are passed through unchanged.

use std::collections::BTreeSet;

use orc_client::TaskError;
use serde_json::{Map, Value};

use crate::cut;

/// The fields that are copied from the agent's final `result` message to the task's output. Each pair holds
/// the field's name in the message and its name in the output.
const METADATA_FIELDS: [(&str, &str); 4] =
    [("total_cost_usd", "costUsd"), ("num_turns", "turns"), ("usage", "usage"), ("session_id", "sessionId")];
/// An error message quotes at most this many bytes of the agent's answer.
const MESSAGE_BYTES_MAX: usize = 2048;

/// Formats the agent's messages and tool calls as readable text. Other lines are returned unchanged.
pub(super) fn readable(line: &str) -> String {
    assistant_text(line).unwrap_or_else(|| line.to_owned())
}

fn assistant_text(line: &str) -> Option<String> {
    let message = message(line, "assistant")?;
    match message.get("message")?.get("content")? {
        Value::String(text) => Some(text.clone()),
        Value::Array(blocks) if !blocks.is_empty() => {
            Some(blocks.iter().map(block).collect::<Vec<String>>().join("\n"))
        }
        _ => None,
    }
}

fn block(block: &Value) -> String {
    let field = |name: &str| block.get(name).and_then(Value::as_str);
    let text = match field("type") {
        Some("text") => field("text").map(str::to_owned),
        Some("tool_use") => field("name").map(|name| format!("tool {name}")),
        Some(_) | None => None,
    };
    text.unwrap_or_else(|| block.to_string())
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
    let message: Map<String, Value> = serde_json::from_str(line).ok()?;
    (message.get("type")?.as_str()? == kind).then_some(message)
}

/// The `result` message that ends an agent's `stream-json` output.
pub(super) struct ResultMessage(Map<String, Value>);

impl ResultMessage {
    /// Finds the last `result` message in the output, if any.
    pub(super) fn of(output: &str) -> Option<Self> {
        output.lines().rev().find_map(|line| message(line, "result")).map(Self)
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

    /// Returns an error if the agent failed. An agent that reached its `maxTurns` limit may report the
    /// failure only in the message's `subtype` field.
    pub(super) fn failure(&self) -> Option<TaskError> {
        let subtype = self.0.get("subtype").and_then(Value::as_str).unwrap_or_default();
        let failed = self.0.get("is_error") == Some(&Value::Bool(true)) || subtype.starts_with("error");
        failed.then(|| {
            let text = self.text();
            let text = if text.trim().is_empty() { subtype } else { text.trim() };
            let message = format!("the agent failed: {}", cut::head(text, MESSAGE_BYTES_MAX));
            let status = self.0.get("api_error_status").and_then(Value::as_u64);
            let is_rejected =
                matches!(status, Some(400..=404 | 413 | 422)) || text.starts_with("Not logged in");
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
        let tools = self.denied_tools().join(", ");
        let hint = "extend `allowedTools`, or set `allowDenials: true`";
        (!tools.is_empty())
            .then(|| TaskError::permanent("AGENT_DENIED", format!("the agent was denied {tools}: {hint}")))
    }

    fn denied_tools(&self) -> Vec<&str> {
        let denials = self.0.get("permission_denials").and_then(Value::as_array).into_iter().flatten();
        let names: BTreeSet<&str> =
            denials.map(|denial| denial["tool_name"].as_str().unwrap_or("a tool")).collect();
        names.into_iter().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn agent_messages_are_formatted_and_other_lines_are_unchanged() {
        let blocks = r#"{"type":"assistant","message":{"content":[{"type":"text","text":"I look.\nYes."},
            {"type":"tool_use","name":"Read","input":{}},{"type":"thinking"}]}}"#;
        for (line, expected) in [
            (blocks, "I look.\nYes.\ntool Read\n{\"type\":\"thinking\"}"),
            (r#"{"type":"assistant","message":{"content":"Hi"}}"#, "Hi"),
            (
                r#"{"type":"assistant","message":{"content":[]}}"#,
                r#"{"type":"assistant","message":{"content":[]}}"#,
            ),
            (r#"{"type":"system","subtype":"init"}"#, r#"{"type":"system","subtype":"init"}"#),
            (r#"{"type": "user"}"#, r#"{"type": "user"}"#),
            (r#"{"type":"assistant","#, r#"{"type":"assistant","#),
            ("[1]", "[1]"),
            ("  plain", "  plain"),
            ("", ""),
        ] {
            assert_eq!(readable(line), expected);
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
}
