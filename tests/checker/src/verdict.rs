//! Collects the results of all checks in one report. Each violation identifies the broken promise and quotes
//! the lines that prove it.

use std::{collections::BTreeMap, fmt};

use serde::Serialize;

use crate::lines::Quote;

/// The maximum number of violations that a report shows for each rule. Further violations are only counted.
const EXAMPLES_MAX: usize = 10;

/// The effect of a violation on users.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Harm {
    /// An acknowledged effect was lost.
    Lost,
    /// Something happened more often than it should.
    Duplicated,
    /// Outdated data was returned as current.
    Stale,
    /// Anything else.
    Wrong,
}

/// A rule that histories and logs must satisfy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rule {
    /// The number of the promise, such as 1 for P1.
    pub promise: u8,
    /// A short description of the violation.
    pub name: &'static str,
    pub harm: Harm,
}

impl Rule {
    /// A rule with [`Harm::Wrong`].
    pub const fn new(promise: u8, name: &'static str) -> Rule {
        Rule { promise, name, harm: Harm::Wrong }
    }

    pub const fn harms(self, harm: Harm) -> Rule {
        Rule { harm, ..self }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Violation {
    /// The broken promise, such as `P1`.
    pub promise: String,
    pub rule: &'static str,
    /// What happened, in a sentence.
    pub what: String,
    /// The recorded lines that prove the violation.
    pub lines: Vec<Quote>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Broken {
    /// The broken promise, such as `P1`.
    pub promise: String,
    pub rule: &'static str,
    pub count: u64,
}

/// The numbers of operations, results, messages and violations.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Counts {
    pub operations: u64,
    /// Operations that succeeded.
    pub ok: u64,
    /// Operations that certainly had no effect.
    pub rejected: u64,
    /// Operations whose outcome is unknown.
    pub unknown: u64,
    /// Events in the longest log.
    pub events: u64,
    /// Events delivered to watches.
    pub watched: u64,
    /// Acknowledged effects that are missing.
    pub lost: u64,
    /// Effects that happened more than once.
    pub duplicated: u64,
    /// Outdated answers, and results that were accepted too late.
    pub stale: u64,
    /// Acknowledged results of attempts.
    pub results: u64,
    /// Additional results for attempts whose result had already been reported.
    pub repeated: u64,
    /// Results reported for attempts that had certainly ended or never existed.
    pub stale_offered: u64,
    /// Stale results that the cluster rejected.
    pub stale_refused: u64,
    /// Results that were accepted although their attempt was not running.
    pub stale_accepted: u64,
    /// Acknowledged durable messages.
    pub messages: u64,
    /// Durable messages that were delivered again.
    pub redelivered: u64,
}

impl Counts {
    /// Writes one summary line for results and one for messages. A line is omitted if there is nothing to
    /// report.
    fn write_work(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Counts { results, repeated, stale_offered, stale_refused, stale_accepted, .. } = self;
        if results + repeated + stale_offered > 0 {
            write!(formatter, "{results} results acknowledged, {repeated} repeated; ")?;
            writeln!(
                formatter,
                "{stale_offered} stale ones offered, {stale_refused} refused, {stale_accepted} accepted"
            )?;
        }
        if self.messages > 0 {
            let Counts { messages, redelivered, .. } = self;
            writeln!(formatter, "{messages} durable messages acknowledged, {redelivered} redelivered")?;
        }
        Ok(())
    }
}

/// Collects the results of all checks.
#[derive(Debug, Default)]
pub struct Findings {
    violations: Vec<Violation>,
    broken: BTreeMap<(u8, &'static str), u64>,
    pub counts: Counts,
    /// Reasons why the recording proves nothing.
    pub void: Vec<String>,
    /// Checks that gave up at their time or memory limit.
    pub undecided: Vec<String>,
    /// Further information for the reader.
    pub notes: Vec<String>,
}

impl Findings {
    /// Reports a violation.
    pub fn violated(&mut self, rule: Rule, what: String, lines: Vec<Quote>) {
        let count = self.broken.entry((rule.promise, rule.name)).or_default();
        *count += 1;
        match rule.harm {
            Harm::Lost => self.counts.lost += 1,
            Harm::Duplicated => self.counts.duplicated += 1,
            Harm::Stale => self.counts.stale += 1,
            Harm::Wrong => {}
        }
        if *count <= EXAMPLES_MAX as u64 {
            let promise = format!("P{}", rule.promise);
            self.violations.push(Violation { promise, rule: rule.name, what, lines });
        }
    }

    /// The promise number and name of each broken rule.
    pub fn broken(&self) -> Vec<(u8, &'static str)> {
        self.broken.keys().copied().collect()
    }

    pub fn report(self) -> Report {
        let verdict = if !self.violations.is_empty() {
            Verdict::Violated
        } else if !self.void.is_empty() {
            Verdict::Void
        } else if !self.undecided.is_empty() {
            Verdict::Undecided
        } else {
            Verdict::Valid
        };
        let broken = self.broken.into_iter();
        let broken =
            broken.map(|((promise, rule), count)| Broken { promise: format!("P{promise}"), rule, count });
        Report {
            verdict,
            counts: self.counts,
            broken: broken.collect(),
            violations: self.violations,
            void: self.void,
            undecided: self.undecided,
            notes: self.notes,
        }
    }
}

/// The combined result. `Void` and `Undecided` do not count as a pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Verdict {
    /// Every promise that was checked was kept.
    Valid,
    /// At least one promise was broken.
    Violated,
    /// The recording proves nothing, for example because too few operations succeeded.
    Void,
    /// A check gave up at its time or memory limit.
    Undecided,
}

impl Verdict {
    /// The exit code of the program. Exit code 2 is reserved for input that cannot be read.
    pub fn exit_code(self) -> u8 {
        match self {
            Verdict::Valid => 0,
            Verdict::Violated => 1,
            Verdict::Void | Verdict::Undecided => 3,
        }
    }
}

/// The combined report, which can be printed as text or JSON.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    pub verdict: Verdict,
    pub counts: Counts,
    pub broken: Vec<Broken>,
    /// The first violations of each rule.
    pub violations: Vec<Violation>,
    /// Reasons why the recording proves nothing.
    pub void: Vec<String>,
    /// Checks that gave up at their time or memory limit.
    pub undecided: Vec<String>,
    /// Further information for the reader.
    pub notes: Vec<String>,
}

impl fmt::Display for Report {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verdict = match self.verdict {
            Verdict::Valid => "valid",
            Verdict::Violated => "VIOLATED",
            Verdict::Void => "VOID: the recording proves nothing",
            Verdict::Undecided => "UNDECIDED",
        };
        let Counts { operations, ok, rejected, unknown, events, watched, lost, duplicated, stale, .. } =
            self.counts;
        writeln!(formatter, "{verdict}")?;
        writeln!(formatter, "{operations} operations: {ok} ok, {rejected} rejected, {unknown} unknown")?;
        writeln!(formatter, "{events} events in the log, {watched} delivered to watchers")?;
        writeln!(formatter, "{lost} lost, {duplicated} duplicated, {stale} stale")?;
        self.counts.write_work(formatter)?;
        for Broken { promise, rule, count } in &self.broken {
            writeln!(formatter, "{promise} {rule}: {count} times")?;
        }
        for Violation { promise, rule, what, lines } in &self.violations {
            writeln!(formatter, "\n{promise} {rule}: {what}")?;
            for Quote { at, text } in lines {
                writeln!(formatter, "  {at}: {text}")?;
            }
        }
        for (word, list) in [("void", &self.void), ("undecided", &self.undecided), ("note", &self.notes)] {
            for text in list {
                writeln!(formatter, "{word}: {text}")?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOST: Rule = Rule::new(1, "lost").harms(Harm::Lost);

    #[test]
    fn many_violations_are_counted_and_few_are_shown() {
        let mut findings = Findings::default();
        for number in 0..100 {
            findings.violated(LOST, format!("write {number}"), Vec::new());
        }
        let report = findings.report();
        assert_eq!(
            (report.violations.len(), report.broken[0].count, report.counts.lost),
            (EXAMPLES_MAX, 100, 100)
        );
        assert!(report.to_string().contains("P1 lost: 100 times"), "{report}");
    }

    #[test]
    fn a_violation_outweighs_void_and_void_is_no_pass() {
        let void = || Findings { void: vec!["nothing happened".to_owned()], ..Findings::default() };
        assert_eq!(void().report().verdict.exit_code(), 3);
        let mut both = void();
        both.violated(LOST, String::new(), Vec::new());
        assert_eq!(both.report().verdict.exit_code(), 1);
        let undecided = Findings { undecided: vec!["k".to_owned()], ..Findings::default() };
        assert_eq!(undecided.report().verdict.exit_code(), 3);
        assert_eq!(Findings::default().report().verdict.exit_code(), 0);
    }
}
