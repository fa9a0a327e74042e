//! Collects the results of the checks.

use orc_api::{RepoCheck, RepoChecks};
use orc_internal::git_host::HostError;

const OK: &str = "ok";
const WARNING: &str = "warning";
const ERROR: &str = "error";
/// The limit holds for each check and status, so warnings cannot hide an error.
const ENTRIES_MAX: usize = 10;
/// A message can quote a long name from a file.
const MESSAGE_CHARS_MAX: usize = 1_000;

pub(super) struct Findings {
    /// The repository's name in commands.
    pub(super) repo: String,
    checks: Vec<RepoCheck>,
}

impl Findings {
    pub(super) fn new(repo: &str) -> Findings {
        Findings { repo: repo.to_owned(), checks: Vec::new() }
    }

    /// Adds nothing if the check has an entry already.
    pub(super) fn pass(&mut self, name: &str, message: impl AsRef<str>) {
        if self.checks.iter().all(|check| check.name != name) {
            self.add(name, OK, message.as_ref(), None);
        }
    }

    pub(super) fn warn(&mut self, name: &str, message: impl AsRef<str>, fix: impl Into<String>) {
        self.add(name, WARNING, message.as_ref(), Some(fix.into()));
    }

    pub(super) fn fail(&mut self, name: &str, message: impl AsRef<str>, fix: impl Into<String>) {
        self.add(name, ERROR, message.as_ref(), Some(fix.into()));
    }

    /// An outage counts for the check `host`, because it says nothing about the set-up.
    pub(super) fn refused(&mut self, name: &str, error: &HostError) {
        let repo = &self.repo;
        let (name, fix) = match error {
            HostError::Unavailable { .. } => ("host", format!("when it answers: orc repo check {repo}")),
            HostError::Invalid(_) => (name, format!("correct that on the host, then: orc repo check {repo}")),
            HostError::Token(_) | HostError::Permission(_) | HostError::NotFound(_) => {
                (name, format!("correct that on the host, or store another token: orc repo repair {repo}"))
            }
        };
        self.fail(name, error.to_string(), fix);
    }

    fn add(&mut self, name: &str, status: &str, message: &str, fix: Option<String>) {
        let mut check = RepoCheck::default();
        (check.name, check.status, check.fix) = (name.to_owned(), status.to_owned(), fix);
        check.message = message.chars().take(MESSAGE_CHARS_MAX).collect();
        let count = self.checks.iter().filter(|other| other.name == name && other.status == status).count();
        if count < ENTRIES_MAX && !self.checks.contains(&check) {
            self.checks.push(check);
        }
    }

    pub(super) fn into_report(self) -> RepoChecks {
        let worst = [ERROR, WARNING]
            .into_iter()
            .find(|status| self.checks.iter().any(|check| check.status == *status));
        let mut report = RepoChecks::default();
        (report.status, report.checks) = (worst.unwrap_or(OK).to_owned(), self.checks);
        report
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_hide_no_error_and_a_failed_check_does_not_pass() {
        let mut findings = Findings::new("shop");
        for number in 0..2 * ENTRIES_MAX {
            findings.warn("git", number.to_string(), "fix");
        }
        findings.fail("git", "old", "fix");
        findings.fail("git", "old", "fix");
        findings.pass("git", "new");
        let report = findings.into_report();
        assert_eq!((report.status.as_str(), report.checks.len()), (ERROR, ENTRIES_MAX + 1));
    }
}
