//! Finds the cause of a failure in a log: the names of the failed tests, and an excerpt.
//!
//! The log is read once, in bounded memory. It can come from a script or from the CI of a git host.
//!
//! 1. `lines` splits the bytes into lines, and drops timestamps, colours and overwritten text.
//! 2. `runners` recognizes the reports of test runners, and `failures` stores each failed test with its
//!    lines.
//! 3. `evidence` keeps the end of the failed step, and earlier lines that look like errors.
//! 4. `excerpt` chooses among the kept lines for a given size.
//!
//! Callers hide secrets before the reader gets a line, because a secret that was cut is no longer recognized.

mod evidence;
mod excerpt;
mod failures;
mod lines;
mod runners;
#[cfg(test)]
mod tests;

use evidence::{Collector, Evidence};
pub use lines::plain;
use lines::{Line, Splitter};
use runners::Runners;

/// Reads a log piece by piece. It allocates nothing before the first piece.
#[derive(Default)]
pub struct CauseReader {
    splitter: Splitter,
    /// Reused for each line that has colours or carriage returns.
    scratch: String,
    line_count: u64,
    runners: Runners,
    collector: Collector,
}

/// The failed tests of a log, and the lines that an excerpt can show.
#[derive(Debug, Clone, Default)]
pub struct Cause {
    /// The first 20, in the order of the log, without duplicates.
    pub tests: Vec<FailedTest>,
    /// The lines of each test: its heading, its message, and then the rest of its report.
    test_lines: Vec<Vec<Line>>,
    evidence: Evidence,
    line_count: u64,
}

/// A test that its runner reported as failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FailedTest {
    /// One line of at most 200 characters.
    pub name: String,
    /// The start of the error, in at most 300 characters. Empty if the runner shows none.
    pub message: String,
}

impl CauseReader {
    /// Any piece of the log; lines and UTF-8 characters may be split between pieces, and bytes may be
    /// invalid.
    pub fn push(&mut self, bytes: &[u8]) {
        let mut splitter = std::mem::take(&mut self.splitter);
        splitter.split(bytes, |line| self.read(line));
        self.splitter = splitter;
    }

    /// One whole line without its line end.
    pub fn push_line(&mut self, line: &str) {
        self.end_open_line();
        self.read(&lines::shortened(line));
    }

    /// Ends the log. Its last line needs no line end.
    pub fn finish(mut self) -> Cause {
        self.end_open_line();
        let (tests, test_lines) = self.runners.finish();
        Cause { tests, test_lines, evidence: self.collector.finish(), line_count: self.line_count }
    }

    fn end_open_line(&mut self) {
        if self.splitter.has_open_line() {
            self.push(b"\n");
        }
    }

    fn read(&mut self, raw: &str) {
        self.line_count += 1;
        let text = match lines::plain_in(raw, &mut self.scratch) {
            Some(text) => text,
            None => {
                if lines::ends_gitlab_script(raw) {
                    self.collector.end_step();
                }
                &self.scratch
            }
        };
        self.runners.read(self.line_count, text);
        self.collector.read(self.line_count, text);
    }
}
