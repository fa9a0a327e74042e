//! Keeps the end of the failed step, and the earlier lines that look like errors.

use std::sync::LazyLock;

use aho_corasick::{AhoCorasick, AhoCorasickKind};

use super::lines::clipped;

/// A window holds at least this much, and at most twice as much. Each line also counts with its entry.
const WINDOW_BYTES: usize = 64 << 10;
const FIRST_ERRORS_BYTES: usize = 4 << 10;
/// The limit of a line that is kept apart from the end of the log.
pub(super) const QUOTE_BYTES_MAX: usize = 500;
pub(super) const CONTEXT_LINES: u64 = 3;

/// The lines that an excerpt can show besides those of failed tests.
#[derive(Debug, Clone, Default)]
pub(super) struct Evidence {
    /// The latest lines of the log.
    pub recent: Window,
    /// The lines up to the end of the last failed step, if the log marks it.
    pub last_step: Window,
    /// The same for the first failed step. Either can be the cause: a step may be allowed to fail, or be a
    /// cleanup.
    pub first_step: Window,
    /// The first and the latest errors with their context, up to the end of the last failed step.
    pub first_errors: Window,
    pub errors: Window,
}

#[derive(Default)]
pub(super) struct Collector {
    pub kept: Evidence,
    /// Includes the errors after the failed step, which count only if another step fails.
    pub errors: Window,
    context_end: u64,
    /// The end of a failed step. Its lines are copied only before a window drops them, so many marks cost
    /// little.
    step_end: Option<u64>,
}

impl Collector {
    pub fn read(&mut self, number: u64, text: &str) {
        if self.kept.recent.is_full() || self.errors.is_full() {
            self.copy_step();
            self.kept.recent.trim();
            self.errors.trim();
        }
        let is_error = looks_like_error(text);
        if is_error {
            let before = (number - 1 - self.errors.last_number()).min(CONTEXT_LINES) as usize;
            for (number, text, _) in self.kept.recent.last_lines(before) {
                self.errors.push(number, &clipped(text, QUOTE_BYTES_MAX), false);
            }
            self.context_end = number + CONTEXT_LINES;
        }
        if number <= self.context_end {
            self.errors.push(number, &clipped(text, QUOTE_BYTES_MAX), is_error);
            if self.kept.first_errors.is_empty() && self.errors.text.len() >= FIRST_ERRORS_BYTES {
                self.kept.first_errors = self.errors.clone();
            }
        }
        self.kept.recent.push(number, text, is_error);
        if is_error {
            // Gitea's runner marks a failed step with a cross.
            let is_exit = text.starts_with("##[error]Process completed with exit code")
                || text.trim_ascii_start().starts_with("❌  Failure - ");
            if is_exit || text.starts_with("##[error]") {
                self.end_step();
            }
            if is_exit && self.kept.first_step.is_empty() {
                self.kept.first_step = self.kept.recent.clone();
            }
        }
    }

    /// Marks the latest line as the end of a failed step.
    pub fn end_step(&mut self) {
        self.step_end = Some(self.kept.recent.last_number());
    }

    pub fn finish(mut self) -> Evidence {
        self.copy_step();
        if self.kept.last_step.is_empty() {
            self.kept.errors = self.errors;
        } else {
            self.kept.first_errors = self.kept.first_errors.up_to(self.kept.last_step.last_number());
        }
        self.kept
    }

    fn copy_step(&mut self) {
        if let Some(end) = self.step_end.take() {
            self.kept.last_step = self.kept.recent.up_to(end);
            self.kept.errors = self.errors.up_to(end);
        }
    }
}

/// Lines in the order of the log. They share one buffer, so a new line needs no allocation.
#[derive(Debug, Clone, Default)]
pub(super) struct Window {
    text: String,
    entries: Vec<Entry>,
}

#[derive(Debug, Clone, Copy)]
struct Entry {
    number: u64,
    start: u32,
    is_error: bool,
}

impl Window {
    /// The number and the text of each line, and whether it looks like an error.
    pub fn lines(&self) -> impl DoubleEndedIterator<Item = (u64, &str, bool)> {
        self.last_lines(usize::MAX)
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub fn last_number(&self) -> u64 {
        self.entries.last().map_or(0, |entry| entry.number)
    }

    fn last_lines(&self, count: usize) -> impl DoubleEndedIterator<Item = (u64, &str, bool)> {
        (self.entries.len().saturating_sub(count)..self.entries.len()).map(|at| {
            let entry = self.entries[at];
            (entry.number, &self.text[self.start(at)..self.start(at + 1)], entry.is_error)
        })
    }

    fn start(&self, at: usize) -> usize {
        self.entries.get(at).map_or(self.text.len(), |entry| entry.start as usize)
    }

    fn push(&mut self, number: u64, text: &str, is_error: bool) {
        self.entries.push(Entry { number, start: self.text.len() as u32, is_error });
        self.text.push_str(text);
    }

    pub fn bytes_from(&self, at: usize) -> usize {
        self.text.len() - self.start(at) + (self.entries.len() - at) * size_of::<Entry>()
    }

    fn is_full(&self) -> bool {
        self.bytes_from(0) > 2 * WINDOW_BYTES
    }

    fn trim(&mut self) {
        let count = (1..self.entries.len()).take_while(|&at| self.bytes_from(at) >= WINDOW_BYTES).count();
        let bytes = self.start(count);
        self.text.drain(..bytes);
        self.entries.drain(..count);
        self.entries.iter_mut().for_each(|entry| entry.start -= bytes as u32);
    }

    fn up_to(&self, number: u64) -> Self {
        let count = self.entries.partition_point(|entry| entry.number <= number);
        Self { text: self.text[..self.start(count)].to_owned(), entries: self.entries[..count].to_vec() }
    }
}

const ERROR_WORDS: &str = "error|err!|fail|fatal|panic|exception|traceback|segmentation fault|timed out|\
    not found|no such file|denied|undefined reference|out of memory";

static ERROR_FINDER: LazyLock<AhoCorasick> = LazyLock::new(|| {
    let mut builder = AhoCorasick::builder();
    builder.ascii_case_insensitive(true).kind(Some(AhoCorasickKind::DFA)).prefilter(false);
    builder.build(ERROR_WORDS.split('|')).expect("a few short words fit in an automaton")
});

/// Whether the line has a word for an error. Parts of paths and names (`src/error.rs`, `-Werror`) do not
/// count.
pub(super) fn looks_like_error(text: &str) -> bool {
    let is_word = |found: aho_corasick::Match| {
        let (before, after) = (&text[..found.start()], &text[found.end()..]);
        let endings = ["ures", "ure", "ing", "ked", "ed", "s", "URES", "URE", "ED", "S"];
        let after = endings.iter().find_map(|ending| after.strip_prefix(ending)).unwrap_or(after);
        let joins = |c: char| c.is_ascii_alphanumeric() || "_-/\\=".contains(c);
        let is_class = text[found.start()..].starts_with('E') && after.starts_with(':');
        (is_class || !before.ends_with(|c| joins(c) || c == '.'))
            && !after.trim_start_matches('.').starts_with(joins)
            && !before.ends_with(" 0 ")
    };
    ERROR_FINDER.find_iter(text).any(is_word) && !is_passed_test(text)
}

/// Whether a runner prints the line for a test that runs, passes or is skipped, or as the frame of a TAP
/// result.
pub(super) fn is_passed_test(text: &str) -> bool {
    let text = text.trim_ascii();
    let starts =
        ["ok ", "✔ ", "✓ ", "√ ", "PASS", "--- PASS", "--- SKIP", "=== RUN", "# Subtest: ", "(pass) "];
    starts.iter().any(|start| text.starts_with(start))
        || ["---", "..."].contains(&text)
        || text.starts_with("duration_ms: ")
        || text.strip_prefix("Start ").is_some_and(|rest| rest.starts_with(|c| matches!(c, ' ' | '0'..='9')))
        || text.ends_with(" ... ok")
        || [" PASSED", " SKIPPED", " XFAIL", "   Passed "].iter().any(|word| text.contains(word))
}
