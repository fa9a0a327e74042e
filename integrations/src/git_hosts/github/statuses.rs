//! Commit statuses on GitHub, which any token with access to the repository can write.

use reqwest::{Method, StatusCode};
use serde_json::json;

use super::repository_url;
use crate::{
    Error,
    credential::Credential,
    git_hosts::{
        host::{self, Api, Failure, Host, Shown},
        selection::Target,
        status::{Phase, Status, one_line},
    },
};

const DESCRIPTION_LENGTH_MAX: usize = 140;
const BUDGET: &str = "token";

pub(in crate::git_hosts) struct Statuses {
    api: Api,
    token: Credential,
}

impl Statuses {
    pub(in crate::git_hosts) fn new(api: Api) -> Result<Statuses, Error> {
        let missing = "create a token that may write commit statuses, or use a GitHub App with --app-id";
        Ok(Statuses { api, token: host::token("GITHUB_TOKEN", missing)? })
    }
}

impl Host for Statuses {
    fn api(&self) -> &Api {
        &self.api
    }

    async fn verify(&self) -> Result<(), Failure> {
        let request = self.api.request(Method::GET, self.api.url_of(["rate_limit"]), self.token.expose());
        match self.api.send(BUDGET, request).await {
            // This is the answer of an Enterprise Server that has no rate limits.
            Err(Failure::Denied { status: StatusCode::NOT_FOUND, message })
                if message.starts_with("Rate limiting is not enabled") =>
            {
                Ok(())
            }
            answer => answer.map(drop),
        }
    }

    async fn show(&self, target: &Target, status: &Status, shown: Option<Shown>) -> Result<Shown, Failure> {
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
        let url = repository_url(&self.api, &target.commit.repository, &["statuses", &target.commit.sha]);
        self.api.send(BUDGET, self.api.request(Method::POST, url, self.token.expose()).json(&body)).await?;
        Ok(wanted)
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
