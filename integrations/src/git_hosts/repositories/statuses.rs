//! Reads and writes the statuses of a connected repository.

use orc_internal::{
    commit_status::{Shown, Status},
    git_host::{SentStatus, StatusPlace},
};
use serde_json::Value;

use super::rest::Repository;
use crate::git_hosts::{
    commit::{Commit, Service},
    gitlab::REQUEST_REFS,
    host::{Failure, Host},
    selection::Target,
};

impl Repository<'_> {
    pub(super) async fn statuses(&self, place: &StatusPlace) -> Result<Vec<SentStatus>, Failure> {
        let context = place.context();
        let url = match self.service {
            Service::GitLab => self.url(&["repository", "commits", &place.sha, "statuses"], &[]),
            Service::Gitea | Service::GitHub => self.url(&["commits", &place.sha, "statuses"], &[]),
        };
        let read = |status: &Value| {
            // GitLab has separate statuses for each branch.
            let is_of_ref = place.reference.as_ref().is_none_or(|name| {
                status["ref"].as_str().is_none_or(|other| other == name || other.starts_with(REQUEST_REFS))
            });
            let (link, state) =
                (status["target_url"].as_str(), status["state"].as_str().or(status["status"].as_str()));
            let sent = SentStatus {
                run_id: link
                    .and_then(|url| url.rsplit('/').next())
                    .filter(|id| !id.is_empty())
                    .map(str::to_owned),
                is_final: !matches!(state, Some("pending" | "running")),
                is_red: state == Some("failure"),
            };
            (is_of_ref && (status["context"] == context || status["name"] == context))
                .then(|| (status["id"].as_u64(), sent))
        };
        let mut all: Vec<_> = self.list(url, read).await?.into_iter().flatten().collect();
        all.sort_by_key(|(id, _)| std::cmp::Reverse(*id));
        Ok(all.into_iter().map(|(_, sent)| sent).collect())
    }

    pub(super) async fn show(
        &self,
        place: &StatusPlace,
        status: &Status,
        shown: Option<Shown>,
    ) -> Result<Shown, Failure> {
        let of_request = place.pull_request.map(|number| format!("{REQUEST_REFS}{number}/head"));
        let reference = of_request.or_else(|| place.reference.clone());
        let commit = Commit { repository: self.remote.path.clone(), sha: place.sha.clone(), reference };
        self.account.show(&Target { commit, context: place.context() }, status, shown).await
    }
}
