//! Commit statuses on GitLab.

use reqwest::{Method, StatusCode};
use serde_json::json;

use super::{
    host::{self, Api, Failure, Host, Shown},
    selection::Target,
    status::{Phase, Status, one_line},
};
use crate::{Error, credential::Credential};

/// The limit of a description and of a link, in characters.
const LENGTH_MAX: usize = 255;
const BUDGET: &str = "token";

pub(super) struct GitLab {
    api: Api,
    token: Credential,
}

impl GitLab {
    pub(super) fn new(api: Api) -> Result<GitLab, Error> {
        Ok(GitLab { api, token: host::token("GITLAB_TOKEN", "create an access token with the scope `api`")? })
    }
}

impl Host for GitLab {
    fn api(&self) -> &Api {
        &self.api
    }

    async fn verify(&self) -> Result<(), Failure> {
        let request = self.api.request(Method::GET, self.api.url_of(["user"]), self.token.expose());
        self.api.send(BUDGET, request).await.map(drop)
    }

    async fn show(&self, target: &Target, status: &Status, shown: Option<Shown>) -> Result<Shown, Failure> {
        let wanted = Shown::new(status, "");
        if let Some(shown) = shown.filter(|shown| *shown == wanted || !can_follow(shown.phase, status.phase))
        {
            return Ok(shown);
        }
        let commit = &target.commit;
        let description = one_line(&status.description, LENGTH_MAX);
        let mut body =
            json!({"state": state(status.phase), "name": target.context, "description": description});
        if let Some(reference) = &commit.reference {
            body["ref"] = json!(reference);
        }
        if let Some(url) = status.url().filter(|url| url.len() <= LENGTH_MAX) {
            body["target_url"] = json!(url);
        }
        let url = self.api.url_of(["projects", &commit.repository, "statuses", &commit.sha]);
        let request = self.api.request(Method::POST, url, self.token.expose()).json(&body);
        match self.api.send(BUDGET, request).await {
            Ok(_) => Ok(wanted),
            // The status is open already, but the bridge missed that because of a restart or a lost response.
            Err(Failure::Refused(message))
                if !status.phase.is_final() && message.starts_with("Cannot transition status") =>
            {
                Ok(wanted)
            }
            // GitLab also answers 404 for an unknown commit, and for a commit that is on no branch.
            Err(Failure::Denied { status: StatusCode::NOT_FOUND, message })
                if message.to_lowercase().contains("commit not found") =>
            {
                Err(Failure::Refused(message))
            }
            Err(failure) => Err(failure),
        }
    }
}

fn state(phase: Phase) -> &'static str {
    match phase {
        Phase::Queued | Phase::AwaitingApproval => "pending",
        Phase::Running => "running",
        Phase::Completed | Phase::Gated => "success",
        Phase::Failed | Phase::TimedOut | Phase::Deleted => "failed",
        Phase::Cancelled => "canceled",
    }
}

/// GitLab only moves an open status forward, and refuses even a new description for it. After a final status,
/// any state starts a new one.
fn can_follow(shown: Phase, wanted: Phase) -> bool {
    shown.is_final() || wanted.is_final() || (state(shown), state(wanted)) == ("pending", "running")
}
