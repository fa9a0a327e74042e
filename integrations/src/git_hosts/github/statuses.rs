//! Commit statuses on GitHub, which any token with access to the repository can write. Gitea has the same call.

use orc_internal::commit_status::{Phase, Shown, Status, one_line};
use serde_json::json;

use crate::git_hosts::{
    account::Account,
    commit::Service,
    host::{Failure, optional},
    selection::Target,
};

const DESCRIPTION_LENGTH_MAX: usize = 140;

pub(in crate::git_hosts) async fn show(
    account: &Account,
    target: &Target,
    status: &Status,
    shown: Option<Shown>,
) -> Result<Shown, Failure> {
    let wanted = Shown::new(status, "");
    if shown.as_ref() == Some(&wanted) {
        return Ok(wanted);
    }
    // GitHub rejects a description with a character of four bytes, such as an emoji.
    let description = status.description.replace(|character: char| character.len_utf8() == 4, "\u{fffd}");
    let body = json!({
        "state": state(status.phase),
        "context": target.context,
        "description": one_line(&description, DESCRIPTION_LENGTH_MAX),
        "target_url": status.url(),
    });
    let (repository, sha) = (&target.commit.repository, target.commit.sha.as_str());
    match account.post(account.url(repository, &["statuses", sha], &[]), &body).await {
        // Gitea answers 500 for a commit that it lacks.
        Err(Failure::Outage(cause)) if account.api.service == Service::Gitea && cause.starts_with("500 ") => {
            match optional(account.get(account.url(repository, &["git", "commits", sha], &[])).await) {
                Ok(None) => Err(Failure::Refused("the commit does not exist".to_owned())),
                _ => Err(Failure::Outage(cause)),
            }
        }
        answer => answer.map(|_| wanted),
    }
}

fn state(phase: Phase) -> &'static str {
    match phase {
        Phase::Queued | Phase::Running | Phase::AwaitingApproval => "pending",
        Phase::Completed | Phase::Gated => "success",
        Phase::Failed | Phase::TimedOut => "failure",
        Phase::Cancelled | Phase::Deleted => "error",
    }
}
