//! The full names of branches, tags and pull requests, and the similar names of other causes of runs.

use orc_domain::Text;

pub(super) const BRANCHES: &str = "refs/heads/";
pub(super) const TAGS: &str = "refs/tags/";
pub(super) const PULL_REQUESTS: &str = "refs/pull/";
pub(super) const FAILURES: &str = "failures/";
const REVIEWS: &str = "reviews/";
pub(super) const COMMENTS: &str = "comments/";

pub(super) fn of_branch(name: &str) -> Text {
    format!("{BRANCHES}{name}").into()
}

pub(super) fn of_pull_request(number: u64) -> Text {
    format!("{PULL_REQUESTS}{number}/head").into()
}

pub(super) fn pull_request_number(reference: &str) -> Option<u64> {
    reference.strip_prefix(PULL_REQUESTS)?.strip_suffix("/head")?.parse().ok()
}

pub(super) fn of_failure(file: &str) -> Text {
    format!("{FAILURES}{file}").into()
}

pub(super) fn of_review(number: u64) -> Text {
    format!("{REVIEWS}{number}").into()
}

pub(super) fn of_comments(number: u64) -> Text {
    format!("{COMMENTS}{number}").into()
}

/// Whether the host's lists of refs and pull requests can have this name.
pub(super) fn is_of_git(name: &str) -> bool {
    name.starts_with("refs/")
}
