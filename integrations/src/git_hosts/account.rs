//! The API of a host with a token. Bridges and connected repositories send their requests and statuses through it.

use orc_internal::{
    commit_status::{Shown, Status, digest},
    outside::Credential,
};
use reqwest::{Method, RequestBuilder, StatusCode, Url};
use serde_json::Value;

use super::{
    commit::Service,
    github, gitlab,
    host::{self, Api, Failure, Host},
    selection::Target,
};
use crate::Error;

pub(super) struct Account {
    pub(super) api: Api,
    token: Credential,
    /// The name of the rate limit, which all repositories with this token share.
    pub(super) budget: String,
}

impl Account {
    pub(super) fn new(api: Api, token: Credential) -> Account {
        Account { budget: digest(&[api.url.as_str(), token.expose()]), api, token }
    }

    pub(super) fn from_env(service: Service, api_url: &str) -> Result<Account, Error> {
        let api = Api::new(service, api_url)?;
        let (name, missing) = match service {
            Service::Gitea => ("GITEA_TOKEN", "create an access token with the scope `write:repository`"),
            Service::GitHub => (
                "GITHUB_TOKEN",
                "create a token that may write commit statuses, or use a GitHub App with --app-id",
            ),
            Service::GitLab => ("GITLAB_TOKEN", "create an access token with the scope `api`"),
        };
        Ok(Account::new(api, host::token(name, missing)?))
    }

    /// The account with the token that its file holds now.
    fn current(&self) -> Result<Account, Failure> {
        let token = host::reread(&self.token)?;
        if !host::is_token(token.expose()) {
            return Err(Failure::Outage("the token's file has characters that no token has".to_owned()));
        }
        Ok(Account::new(self.api.clone(), token))
    }

    /// An address below a repository.
    pub(super) fn url(&self, repository: &str, path: &[&str], query: &[(&str, &str)]) -> Url {
        let mut url = match self.api.service {
            Service::GitLab => {
                self.api.url_of(["projects", repository].into_iter().chain(path.iter().copied()))
            }
            Service::Gitea | Service::GitHub => github::repository_url(&self.api, repository, path),
        };
        if !query.is_empty() {
            url.query_pairs_mut().extend_pairs(query);
        }
        url
    }

    pub(super) fn request(&self, method: Method, url: Url) -> RequestBuilder {
        self.api.request(method, url, self.token.expose())
    }

    pub(super) async fn call(&self, method: Method, url: Url) -> Result<Value, Failure> {
        self.api.send(&self.budget, self.request(method, url)).await
    }

    pub(super) async fn get(&self, url: Url) -> Result<Value, Failure> {
        self.call(Method::GET, url).await
    }

    pub(super) async fn post(&self, url: Url, body: &Value) -> Result<Value, Failure> {
        self.api.send(&self.budget, self.request(Method::POST, url).json(body)).await
    }
}

impl Host for Account {
    fn api(&self) -> &Api {
        &self.api
    }

    async fn verify(&self) -> Result<(), Failure> {
        let path = match self.api.service {
            // It needs no scope, but a wrong token is rejected.
            Service::Gitea => "version",
            Service::GitHub => "rate_limit",
            Service::GitLab => "user",
        };
        match self.get(self.api.url_of([path])).await {
            // This is the answer of a GitHub Enterprise Server that has no rate limits.
            Err(Failure::Denied { status: StatusCode::NOT_FOUND, message })
                if message.starts_with("Rate limiting is not enabled") =>
            {
                Ok(())
            }
            answer => answer.map(drop),
        }
    }

    async fn show(&self, target: &Target, status: &Status, shown: Option<Shown>) -> Result<Shown, Failure> {
        let account = self.current()?;
        match self.api.service {
            Service::Gitea | Service::GitHub => github::statuses::show(&account, target, status, shown).await,
            Service::GitLab => gitlab::show(&account, target, status, shown).await,
        }
    }
}
