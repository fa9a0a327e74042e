//! A repository on a host: requests, pages, permissions, and the messages that say how to fix a refusal.

use std::borrow::Cow;

use orc_internal::git_host::{HostError, PullRequest, Remote};
use reqwest::{StatusCode, Url};
use serde_json::{Value, json};

use super::{
    answers::{Malformed, field},
    first_line,
    pages::Polled,
    unavailable,
};
use crate::git_hosts::{
    account::Account,
    commit::{Service, is_sha},
    host::{Failure, optional},
};

/// Takes a constant from the module of a host, or calls one of its functions. All three must have the item.
macro_rules! by_host {
    ($service:expr, $($item:tt)+) => {
        match $service {
            $crate::git_hosts::commit::Service::Gitea => $crate::git_hosts::repositories::gitea::$($item)+,
            $crate::git_hosts::commit::Service::GitHub => $crate::git_hosts::repositories::github::$($item)+,
            $crate::git_hosts::commit::Service::GitLab => $crate::git_hosts::repositories::gitlab::$($item)+,
        }
    };
}
pub(super) use by_host;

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
        let url = self.url(&[self.requests_path()], by_host!(self.service, OPEN_REQUESTS));
        let read = |request: &Value| by_host!(self.service, pull_request(request, "")).ok().flatten();
        let failure = match self.poll(url.clone(), polled, read).await {
            Ok(requests) => return Ok(requests),
            Err(failure) => failure,
        };
        if let Failure::Denied { .. } = failure {
            let about = self.describe().await?;
            if self.well_formed(by_host!(self.service, has_no_requests(&about)))? {
                return Ok(Vec::new());
            }
            // Gitea handles the first push in the background, so the repository may have been empty a moment ago.
            if self.service == Service::Gitea {
                let requests = self.poll(url, polled, read).await;
                return requests.map_err(|failure| self.explain(Need::PullRequests, failure));
            }
        }
        Err(self.explain(Need::PullRequests, failure))
    }

    pub(super) async fn pull_request(&self, number: u64) -> Result<Option<PullRequest>, HostError> {
        let answer = optional(self.get(&[self.requests_path(), &number.to_string()], &[]).await);
        let Some(request) = answer.map_err(|failure| self.explain(Need::PullRequests, failure))? else {
            return self.describe().await.map(|_| None);
        };
        match self.well_formed(field::<String>(&request, "state"))?.as_str() {
            "closed" | "merged" => Ok(None),
            _ => self.read_request(&request, number).map(Some),
        }
    }

    pub(super) fn requests_path(&self) -> &'static str {
        by_host!(self.service, REQUESTS)
    }

    pub(super) fn read_request(&self, answer: &Value, number: u64) -> Result<PullRequest, HostError> {
        let early = || unavailable(format!("{} shows no head of pull request {number} yet", self.service));
        self.well_formed(by_host!(self.service, pull_request(answer, "")))?
            .map(|request| self.with_own_fork(request))
            .ok_or_else(early)
    }

    pub(super) async fn may_write(&self, login: &str) -> Result<bool, HostError> {
        match by_host!(self.service, may_write(self, login).await) {
            // An account that the token cannot look up needs an approval.
            Err(Failure::Denied { status: StatusCode::FORBIDDEN | StatusCode::NOT_FOUND, .. }) => Ok(false),
            answer => answer.map_err(|failure| self.explain(Need::Code, failure)),
        }
    }

    pub(super) fn well_formed<T>(&self, answer: Result<T, Malformed>) -> Result<T, HostError> {
        answer.map_err(|malformed| self.explain(Need::Code, malformed.into()))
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
                by_host!(service, permission(need))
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

pub(super) fn token_advice(service: Service) -> &'static str {
    by_host!(service, TOKEN_ADVICE)
}

/// Normalizes a pull request. `None` if it lacks its commit or one of its branches.
pub(super) fn with_head(request: PullRequest) -> Option<PullRequest> {
    let (sha, title) = (request.sha.to_ascii_lowercase(), first_line(&request.title));
    let is_complete = is_sha(&sha) && !request.branch.is_empty() && !request.base.is_empty();
    is_complete.then_some(PullRequest { sha, title, ..request })
}
