//! Pushes a commit with git's own protocol, and opens, edits and merges its pull request. See decision 079.

use orc_internal::git_host::{Draft, HostError, Merge, Proposal, PullRequest, Push};
use reqwest::{Client, Method, StatusCode};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::{
    answers::field,
    checked,
    checkout::git_request,
    first_line,
    rest::{Need, Repository, by_host},
    unavailable,
};
use crate::git_hosts::host::{Failure, optional};

const ANSWER_BYTES_MAX: usize = 64 * 1024;
const EMPTY_PACK: &[u8] = b"PACK\0\0\0\x02\0\0\0\0";
const EMPTY_PACK_SHA1: &str = "029d08823bd8a8eab510ad6ac75c823cfd3ed31e";

impl Repository<'_> {
    pub(super) async fn push(&self, http: &Client, push: Push<'_>) -> Result<(), HostError> {
        let (remote, branch, new) = (&self.remote, push.branch, checked(push.new)?);
        let absent = "0".repeat(new.len());
        let old = push.old.map(checked).transpose()?.unwrap_or(&absent);
        let format = if new.len() == 64 { " object-format=sha256" } else { "" };
        let command = format!("{old} {new} refs/heads/{branch}\0 report-status{format}");
        let mut body = format!("{:04x}{command}0000", command.len() + 4).into_bytes();
        body.extend(push.pack);
        let request = git_request(http, remote, "receive-pack").body(body);
        let answer = self.account.api.download(&remote.clone_url, request, ANSWER_BYTES_MAX).await;
        let (_, _, report) = answer.map_err(|failure| self.explain(Need::Changes, failure))?;
        let (report, service) = (String::from_utf8_lossy(&report), self.service);
        match report.split_once(&format!("ng refs/heads/{branch} ")) {
            Some((_, reason)) => Err(HostError::Invalid(format!(
                "{service} refused the push to {branch} ({}): check the rules that protect this branch",
                first_line(reason)
            ))),
            None if report.contains(&format!("ok refs/heads/{branch}")) => Ok(()),
            None => Err(unavailable(format!("{service} did not confirm the push to {branch}"))),
        }
    }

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

    pub(super) async fn propose(&self, draft: Draft<'_>) -> Result<(u64, String), HostError> {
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

    pub(super) async fn merge(&self, http: &Client, merge: Merge<'_>) -> Result<(), HostError> {
        let (request, sha) = (&merge.proposal.request, merge.commit);
        // The token of an administrator could otherwise pass the host's own rules.
        if let Some(obstacle) = &merge.proposal.obstacle {
            return Err(HostError::Invalid(format!("{} reports the state `{obstacle}`", self.service)));
        }
        let Some((method, body)) = by_host!(self.service, merge_call(merge.method, sha)) else {
            // The host has no call that compares the base. It marks the pull request as merged after a push.
            let push =
                Push { branch: &request.base, old: Some(merge.parent), new: sha, pack: empty_pack(sha) };
            return self.push(http, push).await;
        };
        self.request_merge(method, request, &body).await
    }

    async fn request_merge(&self, method: Method, pull: &PullRequest, body: &Value) -> Result<(), HostError> {
        let url = self.url(&[self.requests_path(), &pull.number.to_string(), "merge"], &[]);
        let request = self.account.request(method, url).json(body);
        let cause = match self.account.api.download(&self.account.budget, request, ANSWER_BYTES_MAX).await {
            Ok(_) => return Ok(()),
            Err(Failure::Denied { status, message }) if matches!(status.as_u16(), 405 | 406) => message,
            // GitLab also gives this answer to a valid token.
            Err(Failure::Denied { status: StatusCode::UNAUTHORIZED, .. })
                if self.describe().await.is_ok() =>
            {
                return Err(HostError::Permission(format!(
                    "the token's role may not merge into {}: raise the role, or change the protection of the branch",
                    pull.base
                )));
            }
            Err(Failure::Outage(message)) if message.starts_with("409") => message,
            Err(failure) => return Err(self.explain(Need::Changes, failure)),
        };
        Err(HostError::Invalid(format!(
            "{} answered `{}`",
            self.service,
            cause.replace(&self.remote.token, "***")
        )))
    }
}

/// `sha` is any id of the repository. Its length tells the hash function.
fn empty_pack(sha: &str) -> Vec<u8> {
    let checksum = match sha.len() {
        64 => Sha256::digest(EMPTY_PACK).to_vec(),
        _ => hex::decode(EMPTY_PACK_SHA1).expect("the constant is hexadecimal"),
    };
    [EMPTY_PACK, checksum.as_slice()].concat()
}
