//! Translates stored statuses into the terms of the hosts' client.

use orc_domain::{CommitStatus, Mark, StatusRun};
use orc_internal::git_host::{self, StatusPlace};

/// The place of a status that has a mark.
pub fn place_of_mark(status: &CommitStatus) -> Option<StatusPlace> {
    let marked = status.mark.as_ref()?;
    Some(place(&status.sha, &status.path, marked.reference.as_deref(), marked.pr))
}

pub fn place_of_run(status: &CommitStatus, run: &StatusRun) -> StatusPlace {
    place(&status.sha, &status.path, run.branch.as_deref().or(run.tag.as_deref()), run.pr)
}

pub(super) fn place(
    sha: &str,
    file: &str,
    reference: Option<&str>,
    pull_request: Option<u64>,
) -> StatusPlace {
    StatusPlace {
        sha: sha.to_owned(),
        file: file.to_owned(),
        reference: reference.map(str::to_owned),
        pull_request,
    }
}

pub fn client_mark(mark: Mark) -> git_host::Mark {
    match mark {
        Mark::Skipped => git_host::Mark::Skipped,
        Mark::AwaitingApproval => git_host::Mark::AwaitingApproval,
        Mark::SkippedAfterApproval => git_host::Mark::SkippedAfterApproval,
        Mark::MissingFile => git_host::Mark::MissingFile,
    }
}
