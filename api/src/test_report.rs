//! The results of the tests that a script has reported in JUnit files, or has printed before it failed.

use serde::{Deserialize, Serialize};

/// The tests of one step. The step's output has this object as `testReport`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct TestReport {
    /// The number of tests, including failed and skipped ones. It is 0 if the failures were read from the script's
    /// output, which does not tell.
    pub total: u32,
    /// The number of tests with a failure or an error.
    pub failed: u32,
    /// The number of skipped tests.
    pub skipped: u32,
    /// The first 20 failed tests.
    pub failures: Vec<FailedTest>,
}

/// A test with a failure or an error. Both fields are plain text from the tested code.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct FailedTest {
    /// The class and name of the test, such as `tests.test_cart::test_total`.
    pub name: String,
    /// The beginning of the failure's message, which may have several lines.
    pub message: String,
}

/// The result that tests have in another run of the same file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct TestComparison {
    /// The other run.
    pub run_id: String,
    /// The target or default branch, if the other run is its newest one. Without a branch, the other run has the same
    /// commit and the opposite result, so the tests are flaky.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub branch: Option<String>,
    /// Whether the step of the tests has passed in the other run. A test that this commit adds does not exist on the
    /// branch.
    pub has_passed: bool,
    /// The names of the tests, as plain text from the tested code.
    pub tests: Vec<String>,
}

impl TestReport {
    /// The field of a step's output that has the report.
    pub const OUTPUT: &str = "testReport";

    /// Names the first failed test and counts the others, as in `cart::adds and 2 more tests`.
    #[must_use]
    pub fn headline(&self) -> Option<String> {
        let first = &self.failures.first()?.name;
        Some(match self.failed.saturating_sub(1) {
            0 => first.clone(),
            1 => format!("{first} and 1 more test"),
            others => format!("{first} and {others} more tests"),
        })
    }
}
