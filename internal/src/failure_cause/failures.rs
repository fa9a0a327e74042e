//! Collects the report of each failed test, and merges the reports that a runner prints for the same test.

use super::FailedTest;
use super::evidence::{QUOTE_BYTES_MAX, looks_like_error};
use super::lines::{Line, clipped};

const TESTS_MAX: usize = 20;
/// Higher than `TESTS_MAX`, because a retry or a subtest can still remove a report.
const REPORTS_MAX: usize = 64;
const REPORT_LINES_MAX: usize = 24;
const NAME_BYTES_MAX: usize = 200;
const MESSAGE_BYTES_MAX: usize = 300;

/// The format of the lines after a heading.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    /// The heading is the whole report.
    OneLine,
    /// The first line with text is the message.
    Plain,
    /// Holds the indentation of the heading.
    Tap(usize),
    Mocha,
    Pytest,
    Unittest,
    Rust,
    Go,
    /// The output of a Go test that is still running, and may pass.
    GoRunning,
    Ctest,
    /// Like `Plain`, but a quote of the source comes first.
    Rspec,
}

#[derive(Debug)]
pub(super) struct Report {
    pub format: Format,
    name: String,
    message: String,
    message_line: Option<Line>,
    /// Starts with the heading.
    lines: Vec<Line>,
    /// Whether the next line with text belongs to the message.
    awaits_message: bool,
}

impl Report {
    pub fn new(format: Format, name: &str, number: u64, heading: &str) -> Self {
        Self {
            format,
            name: clipped(name.trim(), NAME_BYTES_MAX).into(),
            message: String::new(),
            message_line: None,
            lines: vec![quote(number, heading)],
            awaits_message: matches!(format, Format::Plain | Format::Mocha | Format::Ctest | Format::Rspec),
        }
    }

    pub fn with_message(mut self, message: &str) -> Self {
        self.message = clipped(message.trim(), MESSAGE_BYTES_MAX).into();
        self
    }

    /// Reads a line after the heading.
    pub fn read(&mut self, number: u64, line: &str) {
        let text = line.trim_ascii();
        let indent = line.len() - line.trim_ascii_start().len();
        if self.lines.len() < REPORT_LINES_MAX {
            self.lines.push(quote(number, line));
        }
        if text.is_empty() || (self.format == Format::Rspec && text.starts_with("Failure/Error:")) {
            return;
        }
        // Mocha prints each suite and the test on a line of its own, each time two columns deeper.
        if self.format == Format::Mocha && self.message.is_empty() && indent == 3 + 2 * self.lines.len() {
            self.name = clipped(&format!("{} {text}", self.name), NAME_BYTES_MAX).into();
        } else if let Some(message) = self.message_start(text, indent) {
            self.message.clear();
            self.extend_message(message, number, line);
        } else if self.awaits_message && (self.format != Format::Unittest || indent == 0) {
            let text = if self.format == Format::Pytest { text.trim_start_matches("E ") } else { text };
            self.extend_message(text, number, line);
        }
    }

    /// The start of the message on this line. It is empty if the message starts on a later line.
    fn message_start<'a>(&self, text: &'a str, indent: usize) -> Option<&'a str> {
        let is_first = self.message.is_empty();
        match self.format {
            Format::Tap(heading) if indent == heading + 2 => {
                let value = text.strip_prefix("error: ")?;
                let unquoted = ['\'', '"', '`'].iter().find_map(|&c| value.strip_prefix(c)?.strip_suffix(c));
                Some(if value == "|-" { "" } else { unquoted.unwrap_or(value) })
            }
            Format::Pytest if is_first => text.strip_prefix("E  "),
            // The last traceback of a chain belongs to the exception that failed the test.
            Format::Unittest => (indent == 0 && text.starts_with("Traceback (")).then_some(""),
            Format::Rust if is_first && text.starts_with("Error: ") => Some(text),
            Format::Rust if is_first => {
                (text.starts_with("thread '") && text.contains(" panicked at ")).then_some("")
            }
            // Go prints logs and errors alike, and the last one is more often the error.
            Format::Go | Format::GoRunning => go_log(text)
                .or_else(|| text.strip_prefix("Error: "))
                .or_else(|| text.starts_with("panic: ").then_some(text)),
            Format::Ctest => (!looks_like_error(&self.message) && looks_like_error(text)).then_some(text),
            _ => None,
        }
    }

    fn extend_message(&mut self, text: &str, number: u64, line: &str) {
        if self.message.is_empty() {
            self.message_line = Some(quote(number, line));
        }
        let message = format!("{} {}", self.message, text.trim());
        self.message = clipped(message.trim(), MESSAGE_BYTES_MAX).into();
        self.awaits_message = self.message.is_empty() || self.message.ends_with(':');
    }

    /// The headings of pytest say `Class.test` for the test `file.py::Class::test`.
    fn is_same_test(&self, other: &Self) -> bool {
        let is_heading_of = |short: &Self, long: &Self| {
            short.format == Format::Pytest
                && long.name.split_once("::").is_some_and(|(_, test)| test.replace("::", ".") == short.name)
        };
        self.name == other.name || is_heading_of(self, other) || is_heading_of(other, self)
    }
}

/// The text of a line such as `shop_test.go:12: text`.
pub(super) fn go_log(text: &str) -> Option<&str> {
    let (file, rest) = text.split_once(':')?;
    let (line, message) = rest.split_once(':').filter(|_| file.ends_with(".go"))?;
    line.parse::<u32>().is_ok().then_some(message)
}

fn quote(number: u64, text: &str) -> Line {
    Line { number, text: clipped(text, QUOTE_BYTES_MAX).into() }
}

#[derive(Debug, Default)]
pub(super) struct Failures {
    reports: Vec<Report>,
    /// The latest output of running Go tests, which `go test -v` prints before their results.
    running: Vec<Report>,
    /// The reports before this index belong to an earlier run, so no retry removes them.
    settled: usize,
}

impl Failures {
    pub fn add(&mut self, mut report: Report) {
        match report.format {
            Format::GoRunning => {
                self.forget_output(&report.name);
                self.running.truncate(REPORTS_MAX - 1);
                return self.running.insert(0, report);
            }
            Format::Go => {
                if let Some(at) = self.running.iter().position(|output| output.name == report.name) {
                    let output = self.running.remove(at);
                    report.lines.extend(output.lines);
                    if report.message.is_empty() {
                        (report.message, report.message_line) = (output.message, output.message_line);
                    }
                }
                let is_parent =
                    |old: &Report| report.name.strip_prefix(&old.name).is_some_and(|r| r.starts_with('/'));
                self.reports.retain(|old| old.format != Format::Go || !is_parent(old));
            }
            Format::Mocha => report.name.truncate(report.name.trim_end_matches(':').len()),
            _ => {}
        }
        self.merge(report);
    }

    fn merge(&mut self, mut report: Report) {
        let same = self.reports.iter_mut().filter(|old| old.is_same_test(&report));
        if let Some(old) = same.min_by_key(|old| (old.name != report.name, !old.message.is_empty())) {
            if old.name.len() < report.name.len() {
                std::mem::swap(&mut old.name, &mut report.name);
            }
            if old.message.is_empty() && (!report.message.is_empty() || report.lines.len() > old.lines.len())
            {
                (old.message, old.message_line, old.lines) =
                    (report.message, report.message_line, report.lines);
            }
        } else if self.reports.len() < REPORTS_MAX && !report.name.is_empty() {
            self.reports.push(report);
        }
    }

    pub fn forget_output(&mut self, name: &str) {
        self.running.retain(|output| output.name != name);
    }

    pub fn pass_on_retry(&mut self, name: &str) {
        let name = clipped(name, NAME_BYTES_MAX);
        if let Some(at) = self.reports.iter().skip(self.settled).position(|report| report.name == name) {
            self.reports.remove(self.settled + at);
        }
    }

    pub fn settle(&mut self) {
        self.settled = self.reports.len();
    }

    pub fn finish(self) -> (Vec<FailedTest>, Vec<Vec<Line>>) {
        let parts = |Report { name, message, message_line, mut lines, .. }| {
            lines.splice(1..1, message_line);
            (FailedTest { name, message }, lines)
        };
        self.reports.into_iter().take(TESTS_MAX).map(parts).unzip()
    }
}
