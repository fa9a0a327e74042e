//! Creates, tests and deletes the hook of a repository.

use orc_internal::git_host::HostError;
use reqwest::Method;
use serde_json::{Value, json};

use super::rest::{Need, Repository};
use crate::git_hosts::{
    commit::Service,
    host::{Failure, optional},
};

impl Repository<'_> {
    /// An old hook is deleted and not changed, because Gitea ignores a new secret.
    pub(super) async fn install_hook(&self, url: &str, secret: &str) -> Result<u64, HostError> {
        let same =
            |hook: &Value| hook["id"].as_u64().filter(|_| hook["config"]["url"] == url || hook["url"] == url);
        let old = self.list(self.url(&["hooks"], &[]), same).await;
        for id in old.map_err(|failure| self.explain(Need::Hooks, failure))?.into_iter().flatten() {
            self.remove_hook(id).await?;
        }
        let config = json!({"url": url, "content_type": "json", "secret": secret});
        let body = match self.service {
            Service::Gitea => {
                // `pull_request` would include labels, reviews and comments. A deleted branch sends no push.
                let events = [
                    "push",
                    "delete",
                    "pull_request_only",
                    "pull_request_sync",
                    "issues_only",
                    "issue_label",
                ];
                json!({"type": "gitea", "active": true, "events": events, "config": config})
            }
            Service::GitHub => {
                json!({"active": true, "events": ["push", "pull_request", "issues"], "config": config})
            }
            Service::GitLab => json!({
                "url": url, "token": secret,
                "push_events": true, "tag_push_events": true, "merge_requests_events": true,
                "issues_events": true, "confidential_issues_events": true,
            }),
        };
        let service = self.service;
        match self.account.post(self.url(&["hooks"], &[]), &body).await {
            Ok(hook) => hook["id"]
                .as_u64()
                .ok_or_else(|| HostError::Invalid(format!("{service} gave the hook no id"))),
            Err(Failure::Refused(cause)) => Err(HostError::Invalid(format!(
                "{service} refused a hook to {url} ({}): set `public-url` to an address that {service} can \
                 reach, or add --poll 1m",
                cause.replace(secret, "***")
            ))),
            Err(failure) => Err(self.explain(Need::Hooks, failure)),
        }
    }

    pub(super) async fn test_hook(&self, id: u64) -> Result<(), HostError> {
        let id = id.to_string();
        let url = match self.service {
            Service::Gitea => self.url(&["hooks", &id, "tests"], &[]),
            Service::GitHub => self.url(&["hooks", &id, "pings"], &[]),
            Service::GitLab => self.url(&["hooks", &id, "test", "push_events"], &[]),
        };
        match optional(self.account.call(Method::POST, url).await) {
            // GitLab answers 422 if its delivery fails. The caller sees that none arrives.
            Ok(Some(_)) | Err(Failure::Refused(_)) => Ok(()),
            Ok(None) => Err(HostError::Invalid(format!(
                "{} cannot test the hook: push a commit to test it",
                self.service
            ))),
            Err(failure) => Err(self.explain(Need::Hooks, failure)),
        }
    }

    pub(super) async fn remove_hook(&self, id: u64) -> Result<(), HostError> {
        let answer = self.account.call(Method::DELETE, self.url(&["hooks", &id.to_string()], &[])).await;
        optional(answer).map(drop).map_err(|failure| self.explain(Need::Hooks, failure))
    }
}
