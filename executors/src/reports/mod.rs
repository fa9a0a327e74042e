//! Summarizes the test reports that a script has written. An unusable report gives a warning, never an error.

mod junit;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;

use orc_api::{FailedTest, TestReport};
use orc_internal::redaction::End;

use crate::files::Selection;
use crate::redaction::Redaction;

/// The limit for all reports of a step together.
const BYTES_MAX: u64 = 64 << 20;
const FAILURES_MAX: usize = 20;
const NAME_BYTES_MAX: usize = 200;
const MESSAGE_BYTES_MAX: usize = 500;
const WARNINGS_MAX: usize = 10;

/// The inode and the modification time of a file.
type Version = (u64, i64, i64);

/// The reports that exist before a script starts. They come from a cache, the commit, or an earlier attempt.
#[derive(Debug, Default)]
pub(crate) struct OldReports(BTreeSet<Version>);

impl OldReports {
    pub(crate) fn find(selection: &Selection, is_cancelled: &dyn Fn() -> bool) -> io::Result<Self> {
        let mut old = BTreeSet::new();
        selection.for_each_file(is_cancelled, |_, file| old.extend(file.and_then(|file| version(&file))))?;
        Ok(Self(old))
    }
}

fn version(file: &File) -> io::Result<Version> {
    file.metadata().map(|file| (file.ino(), file.mtime(), file.mtime_nsec()))
}

#[derive(Default)]
pub(crate) struct Summary {
    /// `None` if no report could be read.
    pub(crate) report: Option<TestReport>,
    pub(crate) warnings: Vec<String>,
    bytes: u64,
}

impl Summary {
    pub(crate) fn read(
        selection: &Selection,
        old: &OldReports,
        redaction: &Redaction,
        is_cancelled: &dyn Fn() -> bool,
    ) -> io::Result<Self> {
        let mut summary = Self::default();
        selection.for_each_file(is_cancelled, |path, file| {
            if let Err(error) = file.and_then(|file| summary.add(file, old, redaction))
                && summary.warnings.len() < WARNINGS_MAX
            {
                let warning = format!("the test report {} is ignored: {error}", path.display());
                summary.warnings.push(plain(&warning, MESSAGE_BYTES_MAX, redaction));
            }
        })?;
        Ok(summary)
    }

    fn add(&mut self, file: File, old: &OldReports, redaction: &Redaction) -> io::Result<()> {
        if old.0.contains(&version(&file)?) {
            return Ok(());
        }
        let (length, mut xml) = (file.metadata()?.len(), Vec::new());
        if length > BYTES_MAX - self.bytes {
            return Err(io::Error::other(format!(
                "the reports of a step may have {} MiB. Leave the output of the tests out of them",
                BYTES_MAX >> 20
            )));
        }
        self.bytes += length;
        file.take(length).read_to_end(&mut xml)?;
        self.report = Some(with_tests(self.report.clone().unwrap_or_default(), &xml, redaction)?);
        Ok(())
    }
}

/// Adds the tests of one file to a report.
pub(crate) fn with_tests(
    mut report: TestReport,
    xml: &[u8],
    redaction: &Redaction,
) -> io::Result<TestReport> {
    junit::parse(&String::from_utf8_lossy(xml), |case| count(&mut report, &case, redaction))
        .map_err(io::Error::other)?;
    Ok(report)
}

fn count(report: &mut TestReport, case: &junit::Case, redaction: &Redaction) {
    report.total += 1;
    let Some(failure) = &case.failure else {
        report.skipped += u32::from(case.is_skipped);
        return;
    };
    report.failed += 1;
    if report.failures.len() < FAILURES_MAX {
        let mut test = FailedTest::default();
        test.name = plain(&case.name, NAME_BYTES_MAX, redaction).replace('\n', " ");
        test.message = plain(failure.message(), MESSAGE_BYTES_MAX, redaction);
        report.failures.push(test);
    }
}

/// Hides secrets before it cuts the text, and replaces control characters other than line breaks.
fn plain(text: &str, bytes_max: usize, redaction: &Redaction) -> String {
    let text = redaction.line(text, End::Complete);
    let (kept, rest) = text.split_at(text.floor_char_boundary(bytes_max));
    kept.replace(|char: char| char.is_control() && char != '\n', " ")
        + if rest.is_empty() { "" } else { "…" }
}
