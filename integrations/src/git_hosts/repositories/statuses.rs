//! Writes the statuses of a connected repository.

use orc_client::wire::git_host::{Mark, StatusPlace};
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
        let is_same = |status: &Value| {
            let is_of_ref = place.reference.as_ref().is_none_or(|name| {
                status["ref"].as_str().is_none_or(|other| other == name || other.starts_with(REQUEST_REFS))
            });
            let stays =
                mark == Mark::Skipped || status["target_url"].as_str().is_some_and(|url| !url.is_empty());
            stays && is_of_ref && (status["context"] == target.context || status["name"] == target.context)
        };
        if self.list(url, is_same).await?.contains(&true) {
            return Ok(());
        }
        let (phase, description) = match mark {
            Mark::Skipped => (Phase::Gated, "Skipped"),
            Mark::AwaitingApproval => (Phase::AwaitingApproval, "Waiting for approval"),
        };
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
