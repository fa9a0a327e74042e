//! Recognizes the lines where a test runner reports a failed test.
//!
//! A heading opens a `Report`, which gets the following lines until another heading or a summary closes it.
//! Headings that ordinary text could resemble count only inside their `Section`, or after a certain line.
//! For example, Jest's `FAIL a.test.js` starts a section, `  ● adds` opens a report, and `Test Suites:` ends
//! both.

use super::FailedTest;
use super::evidence::QUOTE_BYTES_MAX;
use super::failures::{Failures, Format, Report, go_log};
use super::lines::{Line, clipped};

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum Section {
    #[default]
    None,
    Jest,
    Vitest,
    /// Holds the number of the next failure and of the last one.
    Mocha(u32, u32),
    PytestDetails,
    PytestSummary,
    CargoDetails,
    /// nextest quotes Cargo's lines for each try, also for a test that passes later.
    Nextest,
    Rspec,
    Phpunit,
}

#[derive(Debug, Default)]
pub(super) struct Runners {
    failures: Failures,
    open: Option<Report>,
    section: Section,
    /// TAP is no section, because the output of the tests, in any format, can stand between its lines.
    has_tap: bool,
    /// The same holds for Bun.
    has_bun: bool,
    /// The Go test that prints the current output.
    go_test: String,
    /// The latest line `test at FILE` of Node, or line of `=` of unittest.
    lead_number: u64,
    /// The latest line `Failure:` or `Error:` of Minitest.
    minitest_lead_number: u64,
    /// The error that Bun has printed since the last result.
    bun_error: Option<Line>,
}

#[derive(Clone, Copy)]
struct Input<'a> {
    number: u64,
    line: &'a str,
    /// The line without its indentation.
    text: &'a str,
    indent: usize,
}

impl Runners {
    pub fn read(&mut self, number: u64, line: &str) {
        // GitHub adds this prefix to lines that a problem matcher recognizes.
        let bare = line.strip_prefix("##[error]").unwrap_or(line).trim_ascii_end();
        let text = bare.trim_ascii_start();
        let input = Input { number, line, text, indent: bare.len() - text.len() };
        if line.starts_with("##[group]Run ") || line.starts_with("##[error]Process completed") {
            self.enter(Section::None);
            self.go_test.clear();
        }
        // Each function returns `Some` if it has used the line.
        let used = self
            .tap(input)
            .or_else(|| self.after_lead(input))
            .or_else(|| self.go(input))
            .or_else(|| self.nextest(input))
            .or_else(|| self.jest_or_vitest(input))
            .or_else(|| self.mocha(input))
            .or_else(|| self.pytest(input))
            .or_else(|| self.cargo(input))
            .or_else(|| self.ctest(input))
            .or_else(|| self.bun(input))
            .or_else(|| self.rspec_or_phpunit(input))
            .or_else(|| self.minitest(input));
        if let (None, Some(report)) = (used, &mut self.open) {
            report.read(number, line);
        }
    }

    pub fn finish(mut self) -> (Vec<FailedTest>, Vec<Vec<Line>>) {
        self.close();
        self.failures.finish()
    }

    fn tap(&mut self, input @ Input { text, indent, .. }: Input) -> Option<()> {
        if let Some(report) = &mut self.open
            && let Format::Tap(heading) = report.format
        {
            if indent <= heading && !text.is_empty() {
                self.close();
            } else if matches!(text, "failureType: 'subtestsFailed'" | "failureType: 'cancelledByParent'") {
                self.open = None;
            } else {
                report.read(input.number, input.line);
                return Some(());
            }
        }
        if indent == 0 && text.starts_with("TAP version ") {
            self.has_tap = true;
        }
        let (_, name) = after_number(text.strip_prefix("not ok ").filter(|_| self.has_tap)?)?;
        let (name, directive) = name.split_once(" # ").unwrap_or((name, ""));
        let start = directive.get(..4).unwrap_or("");
        if start.eq_ignore_ascii_case("TODO") || start.eq_ignore_ascii_case("SKIP") {
            return None;
        }
        let name = name.strip_prefix(" - ").unwrap_or(name).replace("\\#", "#").replace("\\\\", "\\");
        self.begin(Format::Tap(indent), &name, input)
    }

    /// Node's spec reporter and unittest. Their final lists have no suites, and put a fixed line before each
    /// test.
    fn after_lead(&mut self, input @ Input { text, number, .. }: Input) -> Option<()> {
        if input.indent > 0 {
            return None;
        }
        if text.starts_with("test at ") && !text.contains(" ... ")
            || text.len() == 70 && text.bytes().all(|b| b == b'=')
        {
            self.lead_number = number;
            return self.close();
        }
        if text.starts_with("Ran ") && text.contains(" in ") {
            return self.close();
        }
        if self.lead_number == 0 || self.lead_number + 1 != number {
            return None;
        }
        if let Some(name) = text.strip_prefix("FAIL: ").or_else(|| text.strip_prefix("ERROR: ")) {
            return self.begin(Format::Unittest, name, input);
        }
        // A directive after the duration marks a TODO.
        let timed = text.strip_prefix("✖ ").filter(|_| !text.contains("ms) # "))?.strip_suffix("ms)")?;
        self.begin(Format::Plain, timed.rsplit_once(" (")?.0, input)
    }

    fn go(&mut self, input @ Input { text, indent, .. }: Input) -> Option<()> {
        if let Some(rest) = text.strip_prefix("=== ") {
            let name =
                ["RUN ", "CONT ", "NAME ", "PAUSE "].iter().find_map(|word| rest.strip_prefix(word))?;
            self.go_test.clear();
            self.go_test.push_str(&clipped(name.trim_ascii(), 500));
            return self.close();
        }
        if let Some(rest) = text.strip_prefix("--- ") {
            let (result, rest) = rest.strip_suffix("s)")?.split_once(": ")?;
            let (name, _) = rest.split_once(" (").filter(|(name, _)| indent == 0 || name.contains('/'))?;
            self.go_test.clear();
            if result == "FAIL" {
                return self.begin(Format::Go, name, input);
            }
            self.close();
            self.failures.forget_output(name);
            return Some(());
        }
        if self.is_open(Format::Go) && (text == "FAIL" || text.starts_with("FAIL\t")) {
            return self.close();
        }
        if self.open.is_none() && !self.go_test.is_empty() && go_log(text).is_some() {
            self.open = Some(Report::new(Format::GoRunning, &self.go_test, input.number, input.line));
        }
        None
    }

    fn nextest(&mut self, input @ Input { text, .. }: Input) -> Option<()> {
        if text.starts_with("Starting ") && text.contains(" across ") && text.contains(" binar") {
            self.failures.settle();
            return self.enter(Section::Nextest);
        }
        if self.section != Section::Nextest {
            return None;
        }
        let (status, rest) = text.split_once(" [")?;
        let (_, name) = rest.split_once("s] ")?;
        let name =
            name.strip_prefix('(').and_then(|rest| rest.split_once(") ")).map_or(name, |(_, name)| name);
        match status.rsplit(' ').next()? {
            "Summary" => self.enter(Section::None),
            "PASS" | "LEAK" => {
                self.close();
                if status.starts_with("TRY ") {
                    self.failures.pass_on_retry(name);
                }
                Some(())
            }
            "FAIL" | "TIMEOUT" | "TMT" | "ABORT" | "SIGABRT" | "ABRT" | "SIGSEGV" | "SEGV" | "SIGKILL" => {
                self.begin(Format::Rust, name, input)
            }
            _ => None,
        }
    }

    fn jest_or_vitest(&mut self, input @ Input { text, indent, .. }: Input) -> Option<()> {
        if text.starts_with('⎯') {
            let is_list = text.contains(" Failed Tests ") || text.contains(" Failed Suites ");
            return if is_list { self.enter(Section::Vitest) } else { self.close() };
        }
        if indent <= 1 && ["PASS ", "Test Suites: ", "Test Files "].iter().any(|end| text.starts_with(end)) {
            return matches!(self.section, Section::Jest | Section::Vitest)
                .then(|| self.enter(Section::None))?;
        }
        if let Some(name) = text.strip_prefix("FAIL ").filter(|_| indent <= 1) {
            return match self.section {
                Section::Vitest => self.begin(Format::Plain, name, input),
                Section::None | Section::Jest => self.enter(Section::Jest),
                _ => None,
            };
        }
        let name = text.strip_prefix("● ").filter(|_| indent == 2 && self.section == Section::Jest)?;
        if matches!(name, "Console" | "Test suite failed to run") || name.starts_with(' ') {
            return self.close();
        }
        self.begin(Format::Plain, name, input)
    }

    fn mocha(&mut self, input: Input) -> Option<()> {
        let (number, rest) = after_number(input.text).filter(|_| input.indent == 2)?;
        match self.section {
            _ if rest == " failing" => self.enter(Section::Mocha(1, number)),
            Section::Mocha(next, last) if number == next => {
                let name = rest.strip_prefix(") ")?;
                self.section = if next < last { Section::Mocha(next + 1, last) } else { Section::None };
                self.begin(Format::Mocha, name, input)
            }
            _ => None,
        }
    }

    fn pytest(&mut self, input @ Input { text, indent, .. }: Input) -> Option<()> {
        if indent > 0 {
            return None;
        }
        if text.starts_with("==") && text.ends_with("==") {
            return match text.trim_matches('=') {
                " FAILURES " | " ERRORS " => self.enter(Section::PytestDetails),
                " short test summary info " => self.enter(Section::PytestSummary),
                _ if matches!(self.section, Section::PytestDetails | Section::PytestSummary) => {
                    text.contains(' ').then(|| self.enter(Section::None))?
                }
                _ => None,
            };
        }
        if self.section == Section::PytestDetails && text.starts_with('_') && !text.starts_with("_ _ ") {
            let title = text.strip_suffix('_')?.trim_matches('_').strip_prefix(' ')?.strip_suffix(' ')?;
            let prefixes = ["ERROR at setup of ", "ERROR at teardown of ", "ERROR collecting ", "[doctest] "];
            let name = prefixes.iter().find_map(|prefix| title.strip_prefix(prefix)).unwrap_or(title);
            return self.begin(Format::Pytest, name, input);
        }
        let (name, message) = if self.section == Section::PytestSummary {
            let rest = text.strip_prefix("FAILED ").or_else(|| text.strip_prefix("ERROR "))?;
            // A parameter in brackets can contain the separator.
            let is_outside = |&at: &usize| !rest[..at].contains('[') || rest[..at].ends_with(']');
            let end = rest.match_indices(" - ").map(|(at, _)| at).find(is_outside);
            end.map_or((rest, ""), |at| (&rest[..at], &rest[at + 3..]))
        } else {
            let result = text.strip_suffix("%]")?.rsplit_once('[')?.0.trim_ascii_end();
            (result.strip_suffix(" FAILED").or_else(|| result.strip_suffix(" ERROR"))?, "")
        };
        if !name.contains("::") && !name.ends_with(".py") {
            return None;
        }
        self.close();
        self.failures.add(Report::new(Format::OneLine, name, input.number, input.line).with_message(message));
        Some(())
    }

    fn cargo(&mut self, input @ Input { text, .. }: Input) -> Option<()> {
        if input.indent > 0 || self.section == Section::Nextest {
            return None;
        }
        if text == "failures:" {
            return self.enter(Section::CargoDetails);
        }
        if text.starts_with("test result: ") {
            return self.enter(Section::None);
        }
        if self.section == Section::CargoDetails {
            return self.begin(
                Format::Rust,
                text.strip_prefix("---- ")?.strip_suffix(" stdout ----")?,
                input,
            );
        }
        let name = text.strip_prefix("test ")?.strip_suffix(" ... FAILED")?;
        self.begin(
            Format::OneLine,
            name.trim_end_matches(" - should panic").trim_end_matches(" - compile fail"),
            input,
        );
        self.close()
    }

    fn ctest(&mut self, input @ Input { text, .. }: Input) -> Option<()> {
        if text.starts_with("Test project ") {
            self.failures.settle();
        }
        if self.is_open(Format::Ctest) && (text.starts_with("Start ") || text.contains("% tests passed")) {
            return self.close();
        }
        let rest = text.strip_suffix(" sec")?.trim_start_matches(|c: char| c.is_ascii_digit() || c == '/');
        let rest = rest.trim_ascii_start().strip_prefix("Test ")?.trim_ascii_start().strip_prefix('#')?;
        let (name, result) = after_number(rest)?.1.strip_prefix(": ")?.split_once(" .")?;
        let result = result.trim_start_matches(['.', ' ']);
        self.close();
        if result.starts_with("Passed") {
            self.failures.pass_on_retry(name);
        } else if result.starts_with("***") && !result.contains("Skipped") && !result.contains("(Disabled)") {
            self.begin(Format::Ctest, name, input);
        }
        Some(())
    }

    /// Bun prints an error before the name of its test.
    fn bun(&mut self, input @ Input { text, number, .. }: Input) -> Option<()> {
        self.has_bun |= text.starts_with("bun test v");
        if !self.has_bun || input.indent > 0 {
            return None;
        }
        if let Some(name) = text.strip_prefix("(fail) ") {
            let timed = name.strip_suffix("ms]").and_then(|name| name.rsplit_once(" ["));
            let mut report =
                Report::new(Format::Plain, timed.map_or(name, |(name, _)| name), number, input.line);
            self.bun_error.take().into_iter().for_each(|error| report.read(error.number, &error.text));
            self.failures.add(report);
        } else if text.starts_with("(pass) ") {
            self.bun_error = None;
        } else if text.split_once(": ").is_some_and(|(kind, _)| kind == "error" || kind.ends_with("Error")) {
            self.bun_error = Some(Line { number, text: clipped(text, QUOTE_BYTES_MAX).into() });
        }
        None
    }

    /// Both number their failures. They list skipped and risky tests in the same way, under other headings.
    fn rspec_or_phpunit(&mut self, input @ Input { text, indent, .. }: Input) -> Option<()> {
        if indent == 0 && text == "Failures:" {
            return self.enter(Section::Rspec);
        }
        if indent == 0
            && let Some(rest) = text.strip_prefix("There was ").or_else(|| text.strip_prefix("There were "))
            && let Some((_, kind)) = after_number(rest)
            && matches!(kind, " error:" | " errors:" | " failure:" | " failures:")
        {
            return self.enter(Section::Phpunit);
        }
        let (format, heading_indent, has_ended) = match self.section {
            Section::Rspec => (Format::Rspec, 2, text.starts_with("Finished in ")),
            Section::Phpunit => (Format::Plain, 0, matches!(text, "--" | "FAILURES!" | "ERRORS!")),
            _ => return None,
        };
        if has_ended && indent == 0 {
            return self.enter(Section::None);
        }
        let (_, rest) = after_number(text).filter(|_| indent == heading_indent)?;
        self.begin(format, rest.strip_prefix(") ")?, input)
    }

    /// Rails leaves out the number before `Failure:`.
    fn minitest(&mut self, input @ Input { text, number, .. }: Input) -> Option<()> {
        if matches!(
            after_number(text).map_or(text, |(_, rest)| rest),
            ") Failure:" | ") Error:" | "Failure:" | "Error:"
        ) {
            self.minitest_lead_number = number;
            return None;
        }
        if self.minitest_lead_number == 0 || self.minitest_lead_number + 1 != number {
            return None;
        }
        let name = text.strip_suffix(':').filter(|name| input.indent == 0 && name.contains("#test_"))?;
        self.begin(Format::Plain, name.rsplit_once(" [").map_or(name, |(name, _)| name), input)
    }

    fn is_open(&self, format: Format) -> bool {
        self.open.as_ref().is_some_and(|report| report.format == format)
    }

    fn enter(&mut self, section: Section) -> Option<()> {
        self.section = section;
        self.close()
    }

    fn begin(&mut self, format: Format, name: &str, input: Input) -> Option<()> {
        self.close();
        self.open = Some(Report::new(format, name, input.number, input.line));
        Some(())
    }

    fn close(&mut self) -> Option<()> {
        if let Some(report) = self.open.take() {
            self.failures.add(report);
        }
        Some(())
    }
}

fn after_number(text: &str) -> Option<(u32, &str)> {
    let (digits, rest) = text.split_at(text.bytes().take_while(u8::is_ascii_digit).count());
    Some((digits.parse().ok()?, rest))
}
