//! Creates, tests and deletes the hook of a repository.

use orc_internal::git_host::HostError;
use reqwest::Method;
use serde::Deserialize;
use serde_json::Value;

use super::{
    answers::{field, read},
    rest::{Need, Repository, by_host},
};
use crate::git_hosts::host::{Failure, optional};

/// GitLab and Forgejo have the address of the receiver in `url`, and GitHub and Gitea in `config`.
#[derive(Deserialize)]
struct Hook {
    id: u64,
    url: Option<String>,
    config: Option<Config>,
}

#[derive(Deserialize)]
struct Config {
    url: Option<String>,
}

impl Repository<'_> {
    /// An old hook is deleted and not changed, because Gitea ignores a new secret.
    pub(super) async fn install_hook(&self, url: &str, secret: &str) -> Result<u64, HostError> {
        let old = self.list(self.url(&["hooks"], &[]), read::<Hook>).await;
        for hook in old.map_err(|failure| self.explain(Need::Hooks, failure))?.into_iter().flatten() {
            let configured = hook.config.and_then(|config| config.url);
            if configured.as_deref() == Some(url) || hook.url.as_deref() == Some(url) {
                self.remove_hook(hook.id).await?;
            }
        }
        let (service, body) = (self.service, by_host!(self.service, hook(url, secret)));
        match self.account.post(self.url(&["hooks"], &[]), &body).await {
            Ok(hook) => {
                field(&hook, "id").map_err(|_| HostError::Invalid(format!("{service} gave the hook no id")))
            }
            Err(Failure::Refused(cause)) => Err(HostError::Invalid(format!(
                "{service} refused a hook to {url} ({}): set `public-url` to an address that {service} can \
                 reach, or add --poll 1m",
                cause.replace(secret, "***")
            ))),
            Err(failure) => Err(self.explain(Need::Hooks, failure)),
        }
    }

    pub(super) async fn test_hook(&self, id: u64) -> Result<(), HostError> {
        let path = format!("hooks/{id}/{}", by_host!(self.service, HOOK_TEST));
        let url = self.url(&path.split('/').collect::<Vec<_>>(), &[]);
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

    pub(super) async fn hook_has_comments(&self, id: u64) -> Result<bool, HostError> {
        let is_wanted = |hook: &Value| {
            let mut events = hook["events"].as_array().into_iter().flatten().filter_map(Value::as_str);
            let is_comment = |event: &str| ["*", "issue_comment"].contains(&event);
            hook["id"] == id && (hook["note_events"] == true || events.any(is_comment))
        };
        let found = self.list(self.url(&["hooks"], &[]), is_wanted).await;
        Ok(found.map_err(|failure| self.explain(Need::Hooks, failure))?.contains(&true))
    }

    pub(super) async fn remove_hook(&self, id: u64) -> Result<(), HostError> {
        let answer = self.account.call(Method::DELETE, self.url(&["hooks", &id.to_string()], &[])).await;
        optional(answer).map(drop).map_err(|failure| self.explain(Need::Hooks, failure))
    }
}
