//! Adds the tests in a script's `reports` to its output, its log and its error.

use std::io;

use orc_api::TestReport;
use orc_client::TaskError;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::{Prepared, text_list};
use crate::files::{Selection, until_dropped};
use crate::redaction::Redaction;
use crate::reports::{OldReports, Summary};

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct ReportsSetup {
    #[serde(deserialize_with = "text_list")]
    junit: Vec<String>,
}

/// The reports of a script that has not ended yet.
pub(crate) struct ExpectedReports {
    old: OldReports,
    redaction: Redaction,
}

impl Prepared<'_> {
    /// Returns `None` if the step has no reports.
    pub(crate) async fn expect_reports(&self, redaction: &Redaction) -> Option<ExpectedReports> {
        self.setup.reports.junit.first()?;
        // A mistake in a pattern is reported after the script.
        let old = self.with_reports(OldReports::find).await.unwrap_or_default();
        Some(ExpectedReports { old, redaction: redaction.clone() })
    }

    pub(crate) async fn add_reports(
        &self,
        ExpectedReports { old, redaction }: ExpectedReports,
        output: &mut Map<String, Value>,
        failure: &mut Option<TaskError>,
    ) {
        let read = self
            .with_reports(move |files, is_cancelled| Summary::read(files, &old, &redaction, is_cancelled));
        let (report, mut warnings) = match read.await {
            Ok(summary) => (summary.report, summary.warnings),
            Err(error) => (None, vec![format!("the test reports cannot be read: {error}")]),
        };
        if report.is_none() && warnings.is_empty() {
            let patterns = self.setup.reports.junit.join("`, `");
            warnings.push(format!("the script wrote no test report that matches `{patterns}`"));
        }
        if let Some(tests) = report.as_ref().and_then(TestReport::headline) {
            warnings.extend(apply_failed_tests(&tests, self.setup.strict_reports, failure));
        }
        for warning in warnings {
            self.log(format!("Warning: {warning}"));
        }
        output.insert(TestReport::OUTPUT.to_owned(), json!(report));
    }

    /// Runs `work` on another thread. Large reports must not make a step exceed its time limit.
    async fn with_reports<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Selection, &dyn Fn() -> bool) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let selection = Selection::new(self.open("", false)?, &self.setup.reports.junit)?;
        let selection = selection.following_links(self.seen_at(&self.dir.path));
        let limit = match self.ctx.is_cancelled() {
            true => self.ctx.grace() / 10,
            false => self.ctx.time_left().map_or(std::time::Duration::MAX, |left| left / 2),
        };
        let work = until_dropped(move |is_cancelled| work(&selection, is_cancelled));
        self.ctx.alive_while(Box::pin(tokio::time::timeout(limit, work))).await?
    }
}

/// Names the failed tests in the step's error. Returns a warning if the step passes all the same.
fn apply_failed_tests(tests: &str, is_strict: bool, failure: &mut Option<TaskError>) -> Option<String> {
    match failure {
        Some(error) => error.message = format!("test {tests} failed; {}", error.message),
        None if is_strict => {
            let message = format!("test {tests} failed, although the script's exit code is 0");
            *failure = Some(TaskError::new("TESTS_FAILED", message));
        }
        None => return Some(format!("test {tests} failed, but the step passes because its exit code is 0")),
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_test_fails_only_a_strict_step_and_keeps_the_error_of_the_script() {
        for (is_strict, before, after) in [
            (false, None, None),
            (true, None, Some("TESTS_FAILED")),
            (false, Some("EXIT_1"), Some("EXIT_1")),
            (true, Some("EXIT_1"), Some("EXIT_1")),
        ] {
            let mut failure = before.map(|code: &str| TaskError::new(code, "exit code 1"));
            let warning = apply_failed_tests("adds", is_strict, &mut failure);
            assert_eq!(failure.as_ref().map(|error| error.code.as_str()), after);
            assert_eq!(warning.is_some(), after.is_none());
            assert!(failure.is_none_or(|error| error.message.starts_with("test adds failed")));
        }
    }
}
