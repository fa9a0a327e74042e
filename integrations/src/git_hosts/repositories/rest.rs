//! A repository on a host: requests, pages, permissions, and the messages that say how to fix a refusal.

use std::borrow::Cow;

use orc_internal::git_host::{HostError, PullRequest, Remote};
use reqwest::{StatusCode, Url};
use serde_json::{Value, json};

use super::{deliveries, pages::Polled, unavailable};
use crate::git_hosts::{
    account::Account,
    commit::Service,
    host::{Failure, items, optional},
};

/// The lowest role that may push.
const GITLAB_DEVELOPER: u64 = 30;

pub(super) struct Repository<'a> {
    pub(super) service: Service,
    pub(super) account: Account,
    pub(super) remote: Cow<'a, Remote>,
}

/// The purpose of a call, which names the permission that it needs.
#[derive(Clone, Copy)]
pub(super) enum Need {
    Code,
    PullRequests,
    Statuses,
    Hooks,
    Issues,
    Changes,
}

impl Repository<'_> {
    pub(super) fn url(&self, path: &[&str], query: &[(&str, &str)]) -> Url {
        self.account.url(&self.remote.path, path, query)
    }

    pub(super) async fn get(&self, path: &[&str], query: &[(&str, &str)]) -> Result<Value, Failure> {
        self.account.get(self.url(path, query)).await
    }

    pub(super) async fn check(&self) -> Result<(), HostError> {
        self.describe().await?;
        // No host lists what a token may do. Each checks the permission before it refuses this status. Gitea gets a
        // wrong state, because it answers 500 for the missing commit.
        let state = if self.service == Service::Gitea { json!(0) } else { json!("pending") };
        match self.account.post(self.url(&["statuses", &"0".repeat(40)], &[]), &json!({"state": state})).await
        {
            Ok(_) | Err(Failure::Refused(_)) => {}
            Err(Failure::Denied { message, .. }) if message.to_lowercase().contains("commit not found") => {}
            Err(failure) => return Err(self.explain(Need::Statuses, failure)),
        }
        self.pull_requests(&Polled::default()).await.map(drop)
    }

    pub(super) async fn describe(&self) -> Result<Value, HostError> {
        self.get(&[], &[]).await.map_err(|failure| self.explain(Need::Code, failure))
    }

    pub(super) async fn pull_requests(
        &self,
        polled: &Polled<PullRequest>,
    ) -> Result<Vec<PullRequest>, HostError> {
        let url = match self.service {
            Service::Gitea => self.url(&["pulls"], &[("state", "open"), ("sort", "recentupdate")]),
            Service::GitHub => {
                self.url(&["pulls"], &[("state", "open"), ("sort", "updated"), ("direction", "desc")])
            }
            Service::GitLab => {
                self.url(&["merge_requests"], &[("state", "opened"), ("order_by", "updated_at")])
            }
        };
        let failure = match self.poll(url, polled, |request| self.read_request(request)).await {
            Ok(requests) => return Ok(requests),
            Err(failure) => failure,
        };
        if let Failure::Denied { .. } = failure {
            let about = self.describe().await?;
            let is_off = about["has_pull_requests"] == false || about["merge_requests_enabled"] == false;
            if is_off || about["empty"] == true || (self.service == Service::Gitea && about["mirror"] == true)
            {
                return Ok(Vec::new());
            }
        }
        Err(self.explain(Need::PullRequests, failure))
    }

    pub(super) async fn pull_request(&self, number: u64) -> Result<Option<PullRequest>, HostError> {
        let answer = optional(self.get(&[self.requests_path(), &number.to_string()], &[]).await);
        match answer.map_err(|failure| self.explain(Need::PullRequests, failure))? {
            Some(request) if request["state"] == "closed" || request["state"] == "merged" => Ok(None),
            Some(request) => {
                let early =
                    || unavailable(format!("{} shows no head of pull request {number} yet", self.service));
                self.read_request(&request).map(Some).ok_or_else(early)
            }
            None => self.describe().await.map(|_| None),
        }
    }

    pub(super) fn requests_path(&self) -> &'static str {
        if self.service == Service::GitLab { "merge_requests" } else { "pulls" }
    }

    pub(super) fn read_request(&self, request: &Value) -> Option<PullRequest> {
        match self.service {
            Service::GitLab => deliveries::merge_request(request, &request["sha"], &request["author"]),
            Service::Gitea | Service::GitHub => deliveries::pull_request(request),
        }
    }

    pub(super) async fn may_write(&self, login: &str) -> Result<bool, HostError> {
        let answer = if self.service == Service::GitLab {
            let is_writer = |member: &Value| {
                member["username"] == login
                    && member["state"] == "active"
                    && member["access_level"].as_u64() >= Some(GITLAB_DEVELOPER)
            };
            self.list(self.url(&["members", "all"], &[("query", login)]), is_writer)
                .await
                .map(|found| found.contains(&true))
        } else {
            match self.get(&["collaborators", login, "permission"], &[]).await {
                Ok(answer) if allows_writing(&answer["permission"]) => Ok(true),
                Ok(_) if self.service == Service::Gitea => self.is_in_writing_team(login).await,
                answer => answer.map(|_| false),
            }
        };
        match answer {
            // An account that the token cannot look up needs an approval.
            Err(Failure::Denied { status: StatusCode::FORBIDDEN | StatusCode::NOT_FOUND, .. }) => Ok(false),
            answer => answer.map_err(|failure| self.explain(Need::Code, failure)),
        }
    }

    /// Gitea's answer about a collaborator leaves out the teams that have a permission for each unit.
    async fn is_in_writing_team(&self, login: &str) -> Result<bool, Failure> {
        let teams = match self.get(&["teams"], &[]).await {
            // The repository belongs to no organization.
            Err(Failure::Denied { status: StatusCode::METHOD_NOT_ALLOWED, .. }) => return Ok(false),
            teams => teams?,
        };
        for team in items(&teams).iter().filter(|team| allows_writing(&team["units_map"]["repo.code"])) {
            let url = self.account.api.url_of(["teams", &team["id"].to_string(), "members", login]);
            let member = optional(self.account.get(url).await).inspect_err(|failure| {
                tracing::warn!(repo = self.remote.path, %failure, "cannot read a team: the token needs `read:organization`");
            });
            if member?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    pub(super) fn explain(&self, need: Need, failure: Failure) -> HostError {
        let (service, path, url) = (self.service, &self.remote.path, &self.remote.api_url);
        let cause = failure.to_string().replace(&self.remote.token, "***");
        let action = match need {
            Need::Code => "read the code",
            Need::PullRequests => "read the pull requests",
            Need::Statuses => "write the commit statuses",
            Need::Hooks => "manage the hooks",
            Need::Issues => "read or comment on the issues",
            Need::Changes => "write the branches and pull requests",
        };
        let status = match failure {
            Failure::Denied { status, .. } => status.as_u16(),
            Failure::Outage(_) => {
                return unavailable(format!(
                    "{service} at {url} is unavailable ({cause}): check that the nodes can reach it"
                ));
            }
            Failure::Limited(pause) => {
                return HostError::Unavailable {
                    message: format!("{service}: {cause}"),
                    retry_after: Some(pause),
                };
            }
            Failure::Refused(_) => {
                return HostError::Invalid(format!("{service} refused to {action} of {path}: {cause}"));
            }
        };
        match (status, need) {
            (401, _) => {
                HostError::Token(format!("{service} rejected the token ({cause}): {}", token_advice(service)))
            }
            (404, Need::Code) => HostError::NotFound(format!(
                "{service} has no repository {path} that the token can see: check the address, and give the \
                 token access to the repository"
            )),
            (403 | 404, _) => HostError::Permission(format!(
                "the token has no permission to {action} of {path} ({cause}): it needs {}",
                permission(service, need)
            )),
            (300..=399, _) => {
                HostError::Invalid(format!("{path} has moved ({cause}): add it with its current address"))
            }
            // A proxy in front of the host may show a page of its own for a while.
            _ => unavailable(format!(
                "{url} does not answer like the API of {service} ({cause}): check the address"
            )),
        }
    }
}

fn allows_writing(permission: &Value) -> bool {
    matches!(permission.as_str(), Some("write" | "admin" | "owner"))
}

pub(super) fn token_advice(service: Service) -> &'static str {
    match service {
        Service::Gitea => "create a token with the scope `write:repository` under Settings > Applications",
        Service::GitHub => {
            "create a token that may read Contents and Pull requests, and write Commit statuses and Webhooks"
        }
        Service::GitLab => "create a token with the scope `api` and the role Maintainer",
    }
}

fn permission(service: Service, need: Need) -> &'static str {
    match (service, need) {
        (Service::Gitea, Need::Hooks) => {
            "the scope `write:repository` and an administrator of the repository. --poll needs no hook"
        }
        (Service::Gitea, Need::Issues) => "the scope `write:issue`",
        (Service::Gitea, _) => "the scope `write:repository` and an account with write access",
        (Service::GitHub, Need::Code) => "read access to Contents, or the scope `repo`",
        (Service::GitHub, Need::PullRequests) => "read access to Pull requests, or the scope `repo`",
        (Service::GitHub, Need::Statuses) => "write access to Commit statuses, or the scope `repo`",
        (Service::GitHub, Need::Issues) => "write access to Issues and Pull requests, or the scope `repo`",
        (Service::GitHub, Need::Changes) => "write access to Contents and Pull requests, or the scope `repo`",
        (Service::GitHub, Need::Hooks) => {
            "write access to Webhooks and an administrator of the repository. --poll needs no hook"
        }
        (Service::GitLab, Need::Hooks) => "the scope `api` and the role Maintainer. --poll needs no hook",
        (Service::GitLab, _) => "the scope `api` and the role Developer",
    }
}
