//! Writes the statuses of a connected repository.

use orc_internal::git_host::{Mark, StatusPlace};
use serde_json::Value;

use super::rest::Repository;
use crate::git_hosts::{
    commit::{Commit, Service},
    gitlab::REQUEST_REFS,
    host::{Failure, Host},
    selection::Target,
    status::{Phase, Status},
};

impl Repository<'_> {
    pub(super) async fn mark(&self, place: &StatusPlace, mark: Mark) -> Result<(), Failure> {
        let target = target(&self.remote.path, place);
        let url = match self.service {
            Service::GitLab => self.url(&["repository", "commits", &place.sha, "statuses"], &[]),
            Service::Gitea | Service::GitHub => self.url(&["commits", &place.sha, "statuses"], &[]),
        };
        // GitLab has separate statuses for each branch.
        let read = |status: &Value| {
            let is_of_ref = place.reference.as_ref().is_none_or(|name| {
                status["ref"].as_str().is_none_or(|other| other == name || other.starts_with(REQUEST_REFS))
            });
            (is_of_ref && (status["context"] == target.context || status["name"] == target.context))
                .then(|| status.clone())
        };
        let shown: Vec<Value> = self.list(url, read).await?.into_iter().flatten().collect();
        let has_run =
            shown.iter().any(|status| status["target_url"].as_str().is_some_and(|url| !url.is_empty()));
        let is_final = shown.iter().max_by_key(|status| status["id"].as_u64()).is_some_and(|newest| {
            !matches!(newest["state"].as_str().or(newest["status"].as_str()), Some("pending" | "running"))
        });
        let (is_kept, phase, description) = match mark {
            Mark::Skipped => (!shown.is_empty(), Phase::Gated, "Skipped"),
            Mark::SkippedAfterApproval => (has_run || is_final, Phase::Gated, "Skipped"),
            Mark::AwaitingApproval => (has_run, Phase::AwaitingApproval, "Waiting for approval"),
            Mark::MissingFile => (has_run, Phase::Failed, "The commit lacks this check: update this branch"),
            Mark::Cancelled => (is_final, Phase::Cancelled, "Cancelled"),
        };
        if is_kept {
            return Ok(());
        }
        let status =
            Status { run_id: "none".to_owned(), phase, description: description.to_owned(), report: None };
        self.account.show(&target, &status, None).await.map(drop)
    }
}

pub(super) fn target(repository: &str, place: &StatusPlace) -> Target {
    let of_request = place.pull_request.map(|number| format!("{REQUEST_REFS}{number}/head"));
    let reference = of_request.or_else(|| place.reference.clone());
    Target {
        commit: Commit { repository: repository.to_owned(), sha: place.sha.clone(), reference },
        context: place.context(),
    }
}
