//! Opens, edits and merges a pull request. See decision 079.

use orc_internal::git_host::{Draft, HostError, Merge, MergeResult, Proposal, PullRequest, Push};
use reqwest::{Client, Method, StatusCode};
use serde_json::{Value, json};

use super::{
    answers::field,
    pushes::empty_pack,
    rest::{Need, Repository, by_host},
};
use crate::git_hosts::{
    commit::Service,
    host::{Failure, optional},
};

const ANSWER_BYTES_MAX: usize = 64 * 1024;
/// The states of GitHub and GitLab that a status or a reviewer can end.
const PENDING_STATES: [&str; 7] = [
    "blocked",
    "unstable",
    "ci_must_pass",
    "ci_still_running",
    "status_checks_must_pass",
    "not_approved",
    "discussions_not_resolved",
];
/// A refused merge has no code for its reason.
const PENDING_WORDS: [&str; 3] = ["status check", "approv", "review"];

impl Repository<'_> {
    pub(super) async fn proposal(&self, number: u64) -> Result<Proposal, HostError> {
        let answer = self.get(&[self.requests_path(), &number.to_string()], &[]).await;
        let found = optional(answer).map_err(|failure| self.explain(Need::PullRequests, failure))?;
        let found = found.ok_or_else(|| {
            HostError::NotFound(format!(
                "{} has no pull request #{number} that the token can see",
                self.remote.path
            ))
        })?;
        let request = self.read_request(&found, number)?;
        self.well_formed(by_host!(self.service, proposal(&found, request)))
    }

    /// `source` is the repository itself, or the fork of its agents.
    pub(super) async fn find_proposal(
        &self,
        source: &Repository<'_>,
        branch: &str,
        base: &str,
    ) -> Result<Option<u64>, HostError> {
        let head = source.head_label(branch);
        let filter = match self.service {
            // Its list has no filter, and forgets the name of a deleted branch.
            Service::Gitea => {
                let head = if source.remote.path == self.remote.path { branch } else { &head };
                let answer = optional(self.get(&[self.requests_path(), base, head], &[]).await);
                let found = answer.map_err(|failure| self.explain(Need::PullRequests, failure))?;
                return self.well_formed(found.map(|found| field::<u64>(&found, "number")).transpose());
            }
            Service::GitHub => ("head", head.as_str()),
            Service::GitLab => ("source_branch", branch),
        };
        let url = self.url(&[self.requests_path()], &[("state", "all"), filter]);
        let read = |request: &Value| by_host!(self.service, pull_request(request, "")).ok().flatten();
        let listed =
            self.list(url, read).await.map_err(|failure| self.explain(Need::PullRequests, failure))?;
        let all = listed.into_iter().flatten().map(|request| self.with_own_fork(request));
        let own = all.filter(|request| !request.is_fork && request.branch == branch && request.base == base);
        Ok(own.map(|request| request.number).min())
    }

    /// `source` has the fields that name the branch of a fork.
    pub(super) async fn propose(
        &self,
        draft: Draft<'_>,
        source: serde_json::Map<String, Value>,
    ) -> Result<(u64, String), HostError> {
        let edit = by_host!(self.service, EDIT_METHOD);
        let [text, head, base] = by_host!(self.service, DRAFT_FIELDS);
        let mut body = json!({"title": draft.title});
        body[text] = Value::String(by_host!(self.service, inert(draft.body)));
        let request = match draft.number {
            Some(number) => {
                self.account.request(edit, self.url(&[self.requests_path(), &number.to_string()], &[]))
            }
            None => {
                body[head] = draft.branch.into();
                body[base] = draft.base.into();
                source.into_iter().for_each(|(name, value)| body[name] = value);
                self.account.request(Method::POST, self.url(&[self.requests_path()], &[]))
            }
        };
        let answer = self.account.api.send(&self.account.budget, request.json(&body)).await;
        let saved = answer.map_err(|failure| self.explain(Need::Changes, failure))?;
        let [number, link] = by_host!(self.service, SAVED_DRAFT_FIELDS);
        let number = field::<u64>(&saved, number)
            .map_err(|_| HostError::Invalid(format!("{} gave the pull request no number", self.service)))?;
        Ok((number, field::<String>(&saved, link).unwrap_or_default()))
    }

    pub(super) async fn update_branch(&self, number: u64, head: &str) -> Result<(), HostError> {
        let number = number.to_string();
        let request = match self.service {
            Service::Gitea => self
                .account
                .request(Method::POST, self.url(&["pulls", &number, "update"], &[("style", "merge")])),
            Service::GitHub => {
                let url = self.url(&["pulls", &number, "update-branch"], &[]);
                self.account.request(Method::PUT, url).json(&json!({"expected_head_sha": head}))
            }
            Service::GitLab => {
                return Err(HostError::Invalid(
                    "GitLab can only rebase a branch, which replaces its commits".to_owned(),
                ));
            }
        };
        match self.account.api.download(&self.account.budget, request, ANSWER_BYTES_MAX).await {
            Ok(_) => Ok(()),
            Err(Failure::Outage(message)) if message.starts_with("409") => {
                Err(self.explain(Need::Changes, Failure::Refused(message)))
            }
            Err(failure) => Err(self.explain(Need::Changes, failure)),
        }
    }

    pub(super) async fn merge(&self, http: &Client, merge: Merge<'_>) -> Result<MergeResult, HostError> {
        let (request, sha) = (&merge.proposal.request, merge.commit);
        // The token of an administrator could otherwise pass the host's own rules.
        if let Some(obstacle) = &merge.proposal.obstacle {
            let cause = format!("{} reports the state `{obstacle}`", self.service);
            let is_pending = PENDING_STATES.contains(&obstacle.as_str());
            return Ok(if is_pending { MergeResult::Pending(cause) } else { MergeResult::Refused(cause) });
        }
        let Some((method, body)) = by_host!(self.service, merge_call(merge.method, sha)) else {
            // The host has no call that compares the base. It marks the pull request as merged after a push.
            let push =
                Push { branch: &request.base, old: Some(merge.parent), new: sha, pack: empty_pack(sha) };
            return match self.push(http, push).await {
                Ok(()) => Ok(MergeResult::Merged),
                Err(HostError::Invalid(cause) | HostError::Permission(cause)) => {
                    Ok(MergeResult::MethodRefused(cause))
                }
                Err(error) => Err(error),
            };
        };
        self.request_merge(method, request, &body).await
    }

    async fn request_merge(
        &self,
        method: Method,
        pull: &PullRequest,
        body: &Value,
    ) -> Result<MergeResult, HostError> {
        let url = self.url(&[self.requests_path(), &pull.number.to_string(), "merge"], &[]);
        let request = self.account.request(method, url).json(body);
        let quoted = |message: &str| {
            format!("{} answered `{}`", self.service, message.replace(&self.remote.token, "***"))
        };
        match self.account.api.download(&self.account.budget, request, ANSWER_BYTES_MAX).await {
            Ok(_) => Ok(MergeResult::Merged),
            Err(Failure::Denied { status, message }) if matches!(status.as_u16(), 405 | 406) => {
                Ok(refusal(quoted(&message)))
            }
            // GitLab also gives this answer to a valid token.
            Err(Failure::Denied { status: StatusCode::UNAUTHORIZED, .. })
                if self.describe().await.is_ok() =>
            {
                Err(HostError::Permission(format!(
                    "the token's role may not merge into {}: raise the role, or change the protection of the branch",
                    pull.base
                )))
            }
            Err(Failure::Outage(message)) if message.starts_with("409") => {
                Ok(MergeResult::Refused(quoted(&message)))
            }
            // Gitea answers so for an open dependency, and tells the cause only to an administrator.
            Err(Failure::Outage(message)) if self.service == Service::Gitea && message.starts_with("500") => {
                let blockers = self.blockers(pull.number).await.unwrap_or_default();
                match blockers.into_iter().find(|blocker| blocker.is_open) {
                    Some(open) => {
                        Ok(MergeResult::Pending(format!("it depends on {}, which is open", open.name)))
                    }
                    None => Err(self.explain(Need::Changes, Failure::Outage(message))),
                }
            }
            // An older Gitea does not know every method.
            Err(Failure::Refused(message)) => Ok(MergeResult::MethodRefused(quoted(&message))),
            Err(failure) => Err(self.explain(Need::Changes, failure)),
        }
    }
}

fn refusal(cause: String) -> MergeResult {
    if PENDING_WORDS.iter().any(|words| cause.contains(*words)) {
        MergeResult::Pending(cause)
    } else if cause.contains("User not allowed") {
        // No other method helps, but a person can merge it or change the rule.
        MergeResult::Refused(format!("{cause}: let the token's account merge, or merge by hand"))
    } else if cause.contains("not allowed") || cause.contains("linear") {
        MergeResult::MethodRefused(cause)
    } else {
        MergeResult::Refused(cause)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_tells_whether_to_wait_or_to_try_another_method() {
        for text in [
            "Not all required status checks successful",
            "Does not have enough approvals",
            "At least 1 approving review is required.",
        ] {
            assert_eq!(refusal(text.to_owned()), MergeResult::Pending(text.to_owned()));
        }
        for text in [
            "fast-forward-only is not allowed an allowed merge style for this repository",
            "Merge commits are not allowed on this repository.",
            "The history has to be linear.",
        ] {
            assert_eq!(refusal(text.to_owned()), MergeResult::MethodRefused(text.to_owned()));
        }
        for text in ["Please try again later", "405 Method Not Allowed"] {
            assert_eq!(refusal(text.to_owned()), MergeResult::Refused(text.to_owned()));
        }
    }

    #[test]
    fn an_account_that_may_not_merge_is_not_told_to_allow_a_method() {
        let result = refusal("Gitea answered `User not allowed to merge PR`".to_owned());
        assert!(matches!(result, MergeResult::Refused(cause) if cause.ends_with("merge by hand")));
    }
}
