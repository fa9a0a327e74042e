//! The transcript of a coding agent, in the same form for all providers. Each attempt stores it as an artifact:
//! a tar archive with one file, which has one [`Entry`] on each line.

use std::fmt;
use std::mem::take;

use orc_api::Timestamp;
pub use orc_api::transcript::{NAME_PREFIX, attempt_of};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::json_text;

/// The size limit of a transcript's artifact.
pub const BYTES_MAX: usize = 8 << 20;
const TAR_HEADER_BYTES: usize = 512;

/// Reads the content of a transcript's artifact. Entries of unknown types are left out.
#[must_use]
pub fn entries(archive: &[u8]) -> Vec<Entry> {
    let lines = archive.get(TAR_HEADER_BYTES..).unwrap_or_default().split(|byte| *byte == b'\n');
    lines.filter_map(|line| json_text::parse_as(line).ok()).collect()
}

/// Packs the results of [`Entry::to_line`] as the artifact `name`.
#[must_use]
pub fn archive(name: &str, lines: &str) -> Vec<u8> {
    let file = String::from_iter(name.chars().filter(|c| c.is_ascii_alphanumeric() || *c == '.').take(90));
    // The fields are the path, mode, owner, group, size, time, checksum and type.
    let (path, size) = (file + ".jsonl", lines.len());
    let header = |checksum: &str| {
        format!(
            "{path:\0<100}{:07o}\0{zero:07}\0{zero:07}\0{size:011o}\0{zero:011}\0{checksum:8}0",
            0o644,
            zero = 0
        )
    };
    let checksum: u32 = header("").bytes().map(u32::from).sum();
    let mut archive = header(&format!("{checksum:06o}\0")).into_bytes();
    archive.resize(TAR_HEADER_BYTES, 0);
    archive.extend_from_slice(lines.as_bytes());
    archive.resize(archive.len().next_multiple_of(TAR_HEADER_BYTES) + 2 * TAR_HEADER_BYTES, 0);
    archive
}

/// One line of a transcript.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Entry {
    /// The time on the worker's clock.
    pub at: Timestamp,
    /// For the work of a subagent, the id of the tool call that started it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parent: Option<String>,
    /// The event, whose fields are part of the same JSON object.
    #[serde(flatten)]
    pub event: Event,
}

impl Entry {
    /// Creates an entry of the main agent.
    #[must_use]
    pub fn new(at: Timestamp, event: Event) -> Self {
        Self { at, parent: None, event }
    }

    /// The entry as JSON, with a line break.
    #[must_use]
    pub fn to_line(&self) -> String {
        serde_json::to_string(self).expect("an entry serializes") + "\n"
    }
}

/// An event of a conversation. `Display` gives the text for people, which can contain control characters.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "camelCase", rename_all_fields = "camelCase")]
#[non_exhaustive]
#[allow(missing_docs, reason = "each variant describes its fields")]
pub enum Event {
    /// The worker has sent `text` to the agent.
    Prompt { text: String },
    /// The agent has said `text`.
    Text { text: String },
    /// The agent calls the tool `name`.
    ToolCall { id: String, name: String, input: Value },
    /// The call with this `id` has ended.
    ToolResult { id: String, text: String, is_error: bool },
    /// A person is asked for an answer, a permission or more money.
    Question { text: String },
    /// The decision about the last question, with the person's comment.
    Answer {
        text: String,
        approved: bool,
        #[serde(skip_serializing_if = "Option::is_none")]
        by: Option<String>,
    },
    /// The step's `check` has run. `text` is the end of its output.
    Check { command: String, exit_code: i32, text: String },
    /// The agent's process has ended. The figures cover only that process.
    Usage {
        #[serde(skip_serializing_if = "Option::is_none")]
        cost_usd: Option<f64>,
        #[serde(skip_serializing_if = "Option::is_none")]
        turns: Option<u64>,
        #[serde(skip_serializing_if = "Option::is_none")]
        input_tokens: Option<u64>,
        #[serde(skip_serializing_if = "Option::is_none")]
        output_tokens: Option<u64>,
    },
    /// A remark of the worker, such as the reason for a stop.
    Notice { text: String },
}

impl Event {
    /// Replaces each text that can contain a secret.
    pub fn map_texts(&mut self, map: &dyn Fn(String) -> String) {
        match self {
            Self::Prompt { text }
            | Self::Text { text }
            | Self::ToolResult { text, .. }
            | Self::Question { text }
            | Self::Answer { text, .. }
            | Self::Notice { text } => *text = map(take(text)),
            Self::Check { command, text, .. } => (*command, *text) = (map(take(command)), map(take(text))),
            Self::ToolCall { name, input, .. } => {
                (*name, *input) = (map(take(name)), mapped(take(input), map))
            }
            Self::Usage { .. } => {}
        }
    }
}

fn mapped(value: Value, map: &dyn Fn(String) -> String) -> Value {
    match value {
        Value::String(text) => map(text).into(),
        Value::Array(items) => items.into_iter().map(|item| mapped(item, map)).collect(),
        Value::Object(fields) => {
            fields.into_iter().map(|(name, field)| (map(name), mapped(field, map))).collect()
        }
        Value::Number(number) => {
            let text = map(number.to_string());
            if text == number.to_string() { number.into() } else { text.into() }
        }
        other => other,
    }
}

impl fmt::Display for Event {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (label, text) = match self {
            Self::Text { text } => return formatter.write_str(text),
            Self::Prompt { text } => ("prompt".to_owned(), text.clone()),
            Self::ToolCall { name, input, .. } => (format!("tool {name}"), arguments(input)),
            Self::ToolResult { text, is_error, .. } => {
                (if *is_error { "  error" } else { "  result" }.to_owned(), text.clone())
            }
            Self::Question { text } => ("question".to_owned(), text.clone()),
            Self::Answer { text, approved, by } => {
                let by = by.as_ref().map(|name| format!(" by {name}")).unwrap_or_default();
                (format!("{}{by}", if *approved { "answered" } else { "refused" }), text.clone())
            }
            Self::Check { command, exit_code: 0, text } => {
                ("check passed".to_owned(), format!("{command}\n{text}"))
            }
            Self::Check { command, exit_code, text } => {
                (format!("check failed with exit code {exit_code}"), format!("{command}\n{text}"))
            }
            Self::Usage { cost_usd, turns, input_tokens, output_tokens } => {
                let counts =
                    [(turns, "turn"), (input_tokens, "input token"), (output_tokens, "output token")];
                let counts = counts.into_iter().filter_map(|(count, unit)| {
                    count.map(|count| format!("{count} {unit}{}", if count == 1 { "" } else { "s" }))
                });
                let cost = cost_usd.map(|usd| format!("{usd:.4} USD"));
                ("usage".to_owned(), Vec::from_iter(cost.into_iter().chain(counts)).join(", "))
            }
            Self::Notice { text } => ("notice".to_owned(), text.clone()),
        };
        match text.trim_end() {
            "" => formatter.write_str(&label),
            text => write!(formatter, "{label}: {}", text.replace('\n', "\n    ")),
        }
    }
}

/// Writes each argument on its own line. The command or file comes first, without its name.
fn arguments(input: &Value) -> String {
    let plain = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let Some(fields) = input.as_object() else { return plain(input) };
    let main = ["command", "file_path", "pattern", "url"].into_iter().find(|name| fields.contains_key(*name));
    let others = fields.iter().filter(|(name, _)| Some(name.as_str()) != main);
    let others = others.map(|(name, value)| format!("{name}: {}", plain(value).trim_end()));
    Vec::from_iter(main.map(|name| plain(&input[name])).into_iter().chain(others)).join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_transcript_is_readable_and_unknown_events_are_skipped() {
        let lines = [
            r#""toolCall","id":"1","name":"Bash","input":{"all":true,"command":"rm a"}"#,
            r#""later""#,
            r#""toolCall","id":"2","name":"Bash","input":{"$serde_json::private::RawValue":"1"}"#,
            r#""toolResult","id":"1","text":"no\nsuch file\n","isError":true"#,
            r#""usage","costUsd":0.06,"turns":1"#,
        ];
        let lines = lines.map(|rest| format!("{{\"at\":\"2027-01-01T00:00:00Z\",\"type\":{rest}}}\n"));
        let archive = archive("a", &lines.concat());
        let texts = Vec::from_iter(entries(&archive).iter().map(|entry| entry.event.to_string()));
        let expected =
            ["tool Bash: rm a\n    all: true", "  error: no\n    such file", "usage: 0.0600 USD, 1 turn"];
        assert_eq!(texts, expected);
        assert_eq!(["orc.transcript.2.17", "transcript"].map(attempt_of), [Some(2), None]);
    }
}
