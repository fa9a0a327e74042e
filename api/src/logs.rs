//! Request and answer types for the logs of tasks.

use serde::{Deserialize, Serialize};

use super::{AddedQuery, Timestamp};

/// The maximum length of a stored line in bytes. Longer lines are truncated.
pub const LOG_LINE_BYTES_MAX: usize = 16 * 1024;

open_enum! {
    /// The stream that a line was written to.
    LogStream {
        /// The standard output.
        Stdout => "stdout",
        /// The standard error.
        Stderr => "stderr",
        /// A message about the log itself, such as the number of lines that were dropped at this position in
        /// the log.
        System => "system",
    }
}

/// Returns the line that follows a line which [`cut_log_line`] shortens: an ellipsis and the last 2 KiB.
#[must_use]
pub fn log_line_end(text: &str) -> Option<String> {
    let is_long = text.strip_suffix('…').unwrap_or(text).len() > LOG_LINE_BYTES_MAX;
    is_long.then(|| format!("…{}", &text[text.ceil_char_boundary(text.len() - 2048)..]))
}

/// Truncates a line that is longer than [`LOG_LINE_BYTES_MAX`] and appends an ellipsis.
pub fn cut_log_line(text: &mut String) {
    if text.len() > LOG_LINE_BYTES_MAX {
        text.truncate(text.floor_char_boundary(LOG_LINE_BYTES_MAX));
        text.push('…');
    }
}

/// Returns the notice that replaces dropped lines in a log.
#[must_use]
pub fn dropped_log_lines(count: u64, why: &str) -> String {
    let (lines, were) = if count == 1 { ("line", "was") } else { ("lines", "were") };
    format!("{count} {lines} {were} dropped here: {why}")
}

/// One line of the body of `POST /tasks/{id}/logs`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct LogEntry {
    /// The text of the line, without its line break.
    pub text: String,
    /// The stream that the line was written to. Defaults to the standard output.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stream: Option<LogStream>,
    /// The time at which the line was written. Defaults to the time of the request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at: Option<Timestamp>,
}

/// The query parameters of `POST /tasks/{id}/logs`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct LogToken {
    /// The fencing token of the attempt.
    pub token: u64,
}

/// A line that a task has logged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct LogLine {
    /// The time at which the line was written, according to the component's clock.
    pub at: Timestamp,
    /// The node that received the line, or `cluster` for a notice about a period without lines.
    pub node: String,
    /// The task that logged the line. Absent if the line is a notice about the run's log as a whole.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub task_id: Option<String>,
    /// The run that the task belongs to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run_id: Option<String>,
    /// The step that the task belongs to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step_id: Option<String>,
    /// Identifies the task within a step that has several tasks. For example, `evaluate[7]` is an item of the
    /// `foreach` step `evaluate`, and `evaluate[7].score` is a step inside that item. Absent unless the task
    /// belongs to a child run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub part: Option<String>,
    /// The number of the attempt, starting at 1. It is 0 for a line about the log itself.
    #[serde(default)]
    pub attempt: u32,
    /// The stream that the line was written to.
    pub stream: LogStream,
    /// The text of the line, without its line break.
    pub text: String,
}

/// A page of log lines from all nodes, ordered by time. `GET …/logs` returns one page, and
/// `GET …/logs/stream` sends one page per event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct LogPage {
    /// The lines of this page.
    pub items: Vec<LogLine>,
    /// The cursor for the next page. Pass it in the `from` query parameter or the `Last-Event-ID` header. The
    /// cursor is valid on every node.
    #[serde(default)]
    pub next: String,
    /// Whether more lines were available when the page was read.
    #[serde(default)]
    pub more: bool,
    /// Whether the run or task has ended and this page contains its last lines.
    #[serde(default)]
    pub ended: bool,
    /// The nodes that did not answer. Their newest lines may be missing from this page.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing: Vec<String>,
}

/// A page of log lines from all nodes, ordered by time. `GET …/logs` returns one page, and
/// `GET …/logs/stream` sends one page per event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "LogPage"))]
#[non_exhaustive]
pub struct LogReport {
    /// The lines, and the cursor for later lines.
    #[serde(flatten)]
    pub page: LogPage,
    /// The cursor for earlier lines. Pass it in the `before` query parameter. Only pages that were requested
    /// with `tail` or `before` have it, unless they reach the start of the log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous: Option<String>,
    /// The number of stored lines that match the filters, on all pages. Present if `total=true` was requested
    /// and every node has counted its lines.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub total: Option<u64>,
}

impl From<LogPage> for LogReport {
    fn from(page: LogPage) -> Self {
        Self { page, previous: None, total: None }
    }
}

/// The query parameters of `GET /runs/{id}/logs`, `GET /tasks/{id}/logs` and their streams.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct LogsQuery {
    /// Selects the lines of this step (such as `evaluate` or `tests.unit`) or `foreach` item (such as
    /// `evaluate[7]`). This filter applies only to the logs of runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step: Option<String>,
    /// Selects the lines of steps that failed. This filter applies only to the logs of runs, and streams do
    /// not support it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed: Option<bool>,
    /// Selects the lines that contain this text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub q: Option<String>,
    /// The `next` cursor of the previous page. By default, the page starts at the oldest stored line.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// Starts reading this many lines before the end of the log. Cannot be combined with `from` or `limit`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(range(min = 1, max = 5000)))]
    pub tail: Option<u32>,
    /// The number of lines per page, from 1 to 5000. Defaults to 500. Does not apply to streams.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(range(min = 1, max = 5000)))]
    pub limit: Option<u32>,
}

/// The query parameters that pages of logs accept in addition to [`LogsQuery`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct LogPagesQuery {
    /// The `previous` cursor of a page. Returns the lines before that page. Cannot be combined with `from` or
    /// `tail`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub before: Option<String>,
    /// Counts the matching lines, which reads the whole log.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub total: Option<bool>,
}

impl AddedQuery for LogPagesQuery {
    const NAMES: &[&str] = &["before", "total"];
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_line_is_cut_between_two_characters() {
        let mut text = "é".repeat(LOG_LINE_BYTES_MAX);
        assert_eq!(log_line_end(&text), Some(format!("…{}", "é".repeat(1024))));
        cut_log_line(&mut text);
        assert_eq!(log_line_end(&text), None);
        assert_eq!(text.len(), LOG_LINE_BYTES_MAX + '…'.len_utf8());
        let mut short = "x".repeat(LOG_LINE_BYTES_MAX);
        cut_log_line(&mut short);
        assert_eq!(short.len(), LOG_LINE_BYTES_MAX);
    }

    #[test]
    fn a_log_line_with_unknown_fields_is_refused() {
        let entry: LogEntry = serde_json::from_str(r#"{"text":"a"}"#).expect("reads");
        assert_eq!((entry.text.as_str(), entry.stream, entry.at), ("a", None, None));
        assert!(serde_json::from_str::<LogEntry>(r#"{"text":"a","strem":"stderr"}"#).is_err());
    }
}
