//! Parses and formats single values of the command line: durations, `key=value`, JSON, times, files.

use std::{
    path::Path,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use clap::Args;
use orc_client::wire::{ItemCounts, Raw, Timestamp};
use orc_internal::json_text;
use serde_json::{
    Value,
    value::{RawValue, to_raw_value},
};

use crate::{Failure, Out};
use orc_workflow::{
    definition::duration::{format_duration, parse_duration},
    text,
};

/// Filters shared by `orc runs list` and `orc task list`.
#[derive(Debug, Default, PartialEq, Eq, Args)]
pub struct SearchArgs {
    /// Only results with any of these comma-separated labels; if repeated, every --label must match
    #[arg(short, long, value_name = "NAME=VALUE")]
    label: Vec<String>,
    /// Only results created since this time; 24h means 24 hours ago
    #[arg(long, value_name = "WHEN")]
    pub since: Option<String>,
    /// Only results created before this time; 24h means 24 hours ago
    #[arg(long, value_name = "WHEN")]
    pub until: Option<String>,
    /// Only results with this text in their id, title, workflow, name or action, or runs of this short commit
    #[arg(long, value_name = "TEXT")]
    pub search: Option<String>,
}

impl SearchArgs {
    /// Formats the labels as the value of the `label` query parameter.
    pub fn labels(&self) -> Option<String> {
        let one_of = |list: &String| list.split(',').map(label_query).collect::<Vec<_>>().join(",");
        let all = self.label.iter().map(one_of).collect::<Vec<_>>();
        Some(all.join(";")).filter(|text| !text.is_empty())
    }
}

/// Converts `name=value` to the query syntax `name:value`. The first `=` or `:` is the separator.
fn label_query(label: &str) -> String {
    match label.split_once(['=', ':']) {
        Some((name, value)) => format!("{name}:{value}"),
        None => label.to_owned(),
    }
}

pub(crate) fn duration(text: &str) -> Result<Duration, String> {
    parse_duration(text)
}

pub(crate) fn pair(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
        Some(_) | None => Err("write KEY=VALUE".to_owned()),
    }
}

/// Parses a label written as `name=value` or in the API's query syntax, `name:value`.
pub(crate) fn label(text: &str) -> Result<(String, String), String> {
    match text.split_once('=').or_else(|| text.split_once(':')) {
        Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), value.to_owned())),
        Some(_) | None => Err("write NAME=VALUE".to_owned()),
    }
}

/// Parses an untyped value as JSON, and falls back to plain text. A number is also kept as text if parsing
/// would change how it is written. For example, `3.10` may be a version, and `1234e56` may be a commit id.
pub(crate) fn json_or_text(text: &str) -> Value {
    let is_whole = |value: &Value| match value {
        Value::Number(number) => number.to_string() == text.trim(),
        _ => true,
    };
    json_text::parse(text).ok().filter(is_whole).unwrap_or_else(|| Value::from(text))
}

/// Like [`json_or_text`], but for the input of a run. Integers that do not fit in 64 bits become strings, as
/// they do in workflow expressions.
pub(crate) fn input_or_text(text: &str) -> Value {
    match json_or_text(text) {
        value @ (Value::Array(_) | Value::Object(_)) => orc_workflow::json::parse(text).unwrap_or(value),
        value => value,
    }
}

/// Like [`json_or_text`], but preserves large integers inside lists and objects. Integers that do not fit in
/// 64 bits would otherwise be rounded.
pub(crate) fn exact_json_or_text(text: &str) -> Box<RawValue> {
    let value = json_or_text(text);
    let raw = match value == input_or_text(text) {
        true => to_raw_value(&value),
        false => RawValue::from_string(text.replace(['\n', '\r'], "")),
    };
    raw.expect("the value is valid JSON")
}

/// Reads a JSON file; `-` is stdin.
pub(crate) fn read_json(path: &Path) -> Result<Value, Failure> {
    let text = read_text(path)?;
    orc_workflow::json::parse(&text).map_err(|error| Failure::Usage(format!("{}: {error}", path.display())))
}

/// Reads a text file; `-` is stdin.
pub(crate) fn read_text(path: &Path) -> Result<String, Failure> {
    let bytes = read_bytes(path)?;
    let text =
        text::decode(&bytes).map_err(|error| Failure::Usage(format!("{}: {error}", path.display())))?;
    Ok(text.into_owned())
}

/// Reads a file unchanged; `-` is stdin.
pub(crate) fn read_bytes(path: &Path) -> Result<Vec<u8>, Failure> {
    text::read_bytes(path).map_err(|error| Failure::file(path, &error))
}

/// Formats a count with the singular or the plural: `1 task is`, `2 tasks are`.
pub(crate) fn counted(count: impl ToString, one: &str, many: &str) -> String {
    let count = count.to_string();
    format!("{count} {}", if count == "1" { one } else { many })
}

/// Formats a time as `2m ago`, or as a full timestamp with `--utc`.
pub(crate) fn time(at: Option<Timestamp>, out: &Out) -> String {
    match at {
        None => "-".to_owned(),
        Some(at) if out.utc => at.to_string(),
        Some(at) => format!("{} ago", rough(Duration::from_millis(now_ms().saturating_sub(at.0)))),
    }
}

/// Formats a duration in milliseconds. `None` becomes `-`.
pub(crate) fn millis(duration: Option<u64>) -> String {
    duration.map_or_else(|| "-".to_owned(), |millis| format_duration(Duration::from_millis(millis)))
}

/// Formats a duration in its largest unit only: `2m`, `6h`.
pub(crate) fn rough(duration: Duration) -> String {
    let seconds = duration.as_secs();
    match seconds {
        0..=59 => format!("{seconds}s"),
        60..=3_599 => format!("{}m", seconds / 60),
        3_600..=86_399 => format!("{}h", seconds / 3_600),
        86_400.. => format!("{}d", seconds / 86_400),
    }
}

/// The current time in milliseconds since 1970.
pub(crate) fn now_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

/// Formats JSON on one line and truncates it. `null` becomes an empty string.
pub(crate) fn short_json(raw: Option<&Raw>, chars_max: usize) -> String {
    raw.filter(|raw| raw.get() != "null").map_or_else(String::new, |raw| cut(raw.get(), chars_max))
}

/// Collapses text into one line and truncates it.
pub(crate) fn cut(text: &str, chars_max: usize) -> String {
    let text = text.replace('\n', " ");
    let cut: String = text.chars().take(chars_max).collect();
    if cut.len() < text.len() { format!("{cut}…") } else { cut }
}

/// Formats the progress of a `foreach`: `3/10 items, 2 at work, 1 failed`.
pub(crate) fn items(items: &ItemCounts) -> String {
    let part = |count: u32, word: &str| if count > 0 { format!(", {count} {word}") } else { String::new() };
    let (running, failed) = (part(items.running, "at work"), part(items.failed, "failed"));
    let cancelled = part(items.cancelled, "cancelled");
    format!("{}/{} items{running}{failed}{cancelled}", items.ended, items.total)
}

/// Formats an optional value. `None` becomes `-`.
pub(crate) fn or_dash<T: ToString>(value: Option<T>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_version_stays_as_it_was_typed() {
        for text in ["3.10", "1234e56", "007", "1.0.0", "12345678901234567890123", "x y"] {
            assert_eq!(json_or_text(text), json!(text));
        }
        assert_eq!(json_or_text(r#"{"a": [3.10]}"#), json!({"a": [3.1]}));
        let others = ["3", "-1.5", "true", "null", "\"3.10\""].map(json_or_text);
        assert_eq!(others, [json!(3), json!(-1.5), json!(true), Value::Null, json!("3.10")]);
    }

    #[test]
    fn long_integers_become_text_only_in_inputs() {
        let text = "[12345678901234567890123]";
        assert_eq!(exact_json_or_text(text).get(), text);
        assert!(json_or_text(text)[0].is_number());
        assert_eq!(input_or_text(text), json!(["12345678901234567890123"]));
    }

    #[test]
    fn item_counts_of_zero_are_omitted() {
        let counts = |running, failed, cancelled| {
            items(&ItemCounts { total: 10, running, ended: 3, failed, cancelled })
        };
        assert_eq!(counts(2, 1, 2), "3/10 items, 2 at work, 1 failed, 2 cancelled");
        assert_eq!(counts(0, 0, 0), "3/10 items");
    }

    #[test]
    fn labels_accept_an_equals_sign_or_a_colon() {
        let criteria = |label: &[&str]| {
            let label = label.iter().map(ToString::to_string).collect();
            SearchArgs { label, ..SearchArgs::default() }.labels()
        };
        assert_eq!(
            criteria(&["team=ml,team:web", "url=http://x"]).as_deref(),
            Some("team:ml,team:web;url:http://x")
        );
        assert_eq!(criteria(&["team:a=b"]).as_deref(), Some("team:a=b"));
        assert_eq!(criteria(&[]), None);
        let set = |text| label(text).map(|(name, value)| format!("{name} {value}"));
        assert_eq!([set("a=b:c"), set("a:b"), set("a:b=c")].map(Result::unwrap), ["a b:c", "a b", "a:b c"]);
        assert!(set("a").is_err() && set("=b").is_err());
    }

    #[test]
    fn pairs_need_a_name() {
        assert_eq!(pair("a=b=c"), Ok(("a".to_owned(), "b=c".to_owned())));
        assert!(pair("=b").is_err() && pair("b").is_err());
    }

    #[test]
    fn json_with_the_reserved_key_stays_text() {
        let text = r#"{"$serde_json::private::RawValue": "1"}"#;
        assert_eq!(input_or_text(text), json!(text));
    }
}
