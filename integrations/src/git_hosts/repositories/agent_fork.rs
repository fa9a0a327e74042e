//! Keeps the branches of agents in a fork, because a host gives the pull request of a fork no secrets. Callers still
//! see them as branches of the repository itself. See decision 119.
//!
//! A branch that the repository had before the fork was set stays there.

use std::borrow::Cow;

use orc_internal::git_host::{ForkRules, Heads, HostError, HostKind, Identity, PullRequest, Push, Remote};
use reqwest::{Client, Method, StatusCode};
use serde_json::{Map, Value, json};

use super::{
    Hosts,
    answers::at,
    is_inside,
    merge_rules::unless_hidden,
    rest::{Need, Repository},
};
use crate::git_hosts::{commit::Service, host::Failure};

pub(super) const AGENT_BRANCHES: &str = "orc-agent/";
const BRANCHES: &str = "refs/heads/";
const ANSWER_BYTES_MAX: usize = 64 * 1024;

impl Hosts {
    pub(super) async fn heads_with_fork(
        &self,
        remote: &Remote,
        prefixes: &[&str],
    ) -> Result<Heads, HostError> {
        let mut heads = self.hosted(remote).await?.heads(self.http()?, prefixes).await?;
        let is_of_agent = |prefix: &&str| {
            prefix.strip_prefix(BRANCHES).is_some_and(|name| name.starts_with(AGENT_BRANCHES))
        };
        let wanted: Vec<&str> = prefixes.iter().copied().filter(is_of_agent).collect();
        if !wanted.is_empty()
            && let Some(fork) = self.agent_fork(remote).await?
        {
            for (name, sha) in fork.heads(self.http()?, &wanted).await?.refs {
                if wanted.iter().any(|prefix| name.starts_with(prefix)) {
                    heads.refs.entry(name).or_insert(sha);
                }
            }
        }
        Ok(heads)
    }

    /// The fork, if it has this branch or is to get it.
    pub(super) async fn fork_with(
        &self,
        remote: &Remote,
        branch: &str,
    ) -> Result<Option<Repository<'static>>, HostError> {
        if remote.agent_fork.is_none() || !branch.starts_with(AGENT_BRANCHES) {
            return Ok(None);
        }
        let name = format!("{BRANCHES}{branch}");
        let own = self.hosted(remote).await?.heads(self.http()?, &[&name]).await?;
        if own.refs.contains_key(&name) { Ok(None) } else { self.agent_fork(remote).await }
    }

    /// The fork at its present address, which may have passed to another repository since it was set.
    pub(super) async fn agent_fork(&self, remote: &Remote) -> Result<Option<Repository<'static>>, HostError> {
        let Some(Identity { id, path }) = &remote.agent_fork else { return Ok(None) };
        let found = match self.beside(remote, path).await?.identify(Some(*id)).await {
            Err(HostError::NotFound(_)) => {
                return Err(HostError::Permission(format!(
                    "the fork {path} is deleted, or the token cannot see it: set another one with `orc repo set --agent-fork`"
                )));
            }
            found => found?,
        };
        self.beside(remote, &found.path).await.map(Some)
    }

    pub(super) async fn find_fork(&self, remote: &Remote, path: Option<&str>) -> Result<Identity, HostError> {
        if remote.kind == HostKind::Git {
            let message = "a plain git repository has no forks: connect one on GitHub or Gitea";
            return Err(HostError::Invalid(message.to_owned()));
        }
        let own = self.hosted(remote).await?;
        if own.service == Service::GitLab {
            let message = "GitLab needs no fork: protect the variables of its CI, which keeps them from the branches of agents";
            return Err(HostError::Invalid(message.to_owned()));
        }
        let path = match path {
            Some(path) if is_inside(path) && path.split('/').count() == 2 => path.to_owned(),
            Some(_) => return Err(HostError::Invalid("a fork has a path such as bot/shop".to_owned())),
            None => own.create_fork().await?,
        };
        let fork = self.beside(remote, &path).await?;
        let about = fork.describe().await?;
        if at(&about, "parent.id").as_u64() != Some(own.identify(None).await?.id) {
            return Err(HostError::Invalid(format!(
                "{path} is no fork of {}: fork it on the host first",
                remote.path
            )));
        }
        fork.check_push(self.http()?).await?;
        fork.identity_in(&about)
    }

    /// Another repository of the same host. An app has another token for another owner.
    async fn beside(&self, remote: &Remote, path: &str) -> Result<Repository<'static>, HostError> {
        let root = remote.clone_url.strip_suffix(&format!("{}.git", remote.path)).ok_or_else(|| {
            HostError::Invalid(format!("the address of {} does not end with its name", remote.path))
        })?;
        let other = Remote {
            path: path.to_owned(),
            clone_url: format!("{root}{path}.git"),
            agent_fork: None,
            ..remote.clone()
        };
        let Repository { service, account, remote } = self.hosted(&other).await?;
        Ok(Repository { service, account, remote: Cow::Owned(remote.into_owned()) })
    }
}

impl Repository<'_> {
    /// Returns the path of the account's fork. GitHub answers with an existing one, and Gitea with a conflict.
    async fn create_fork(&self) -> Result<String, HostError> {
        let (owner, name) = self.remote.path.split_once('/').unwrap_or_default();
        let Some(login) = self.login().await.filter(|login| !login.eq_ignore_ascii_case(owner)) else {
            return Err(HostError::Invalid(format!(
                "the token has no account that could fork {}: fork it into another account or organization, and name that fork",
                self.remote.path
            )));
        };
        match self.account.post(self.url(&["forks"], &[]), &json!({})).await {
            Err(Failure::Outage(message)) if message.starts_with("409") => Ok(format!("{login}/{name}")),
            answer => {
                Ok(self.identity_in(&answer.map_err(|failure| self.explain(Need::Changes, failure))?)?.path)
            }
        }
    }

    /// A worker's pack lacks the objects of the repository's default branch, so the fork must follow that branch.
    pub(super) async fn push_to_fork(
        &self,
        http: &Client,
        push: Push<'_>,
        target: &str,
    ) -> Result<(), HostError> {
        let request = self
            .account
            .request(Method::POST, self.url(&["merge-upstream"], &[]))
            .json(&json!({"branch": target}));
        let synced = self.account.api.download(&self.account.budget, request, ANSWER_BYTES_MAX).await;
        match (self.push(http, push).await, synced) {
            (Err(_), Err(failure @ Failure::Limited(_))) => Err(self.explain(Need::Changes, failure)),
            (Err(_), Err(Failure::Outage(message)))
                if !message.starts_with(StatusCode::CONFLICT.as_str()) =>
            {
                // Gitea answers a conflict with the status 500.
                let message = format!(
                    "{message}; the fork {} does not follow {target}, so reset that branch there if it has a conflict",
                    self.remote.path
                );
                Err(self.explain(Need::Changes, Failure::Outage(message)))
            }
            (Err(HostError::Invalid(cause)), Err(failure)) => Err(HostError::Invalid(format!(
                "{cause}. The fork {} does not follow {target} ({failure}): update its branch of that name",
                self.remote.path
            ))),
            (pushed, _) => pushed,
        }
    }

    /// The fields of a new pull request from `branch` of this fork.
    pub(super) async fn source_of_request(&self, branch: &str) -> Map<String, Value> {
        let mut fields = Map::from_iter([("head".to_owned(), self.head_label(branch).into())]);
        if self.service == Service::GitHub {
            // GitHub needs the name for a fork in the same organization, and lets only a fork's owner allow edits.
            let is_own =
                self.login().await.is_some_and(|login| self.remote.path.starts_with(&format!("{login}/")));
            fields.insert("head_repo".to_owned(), self.remote.path.as_str().into());
            fields.insert("maintainer_can_modify".to_owned(), is_own.into());
        }
        fields
    }

    /// `None` for an app, and for a token that may not read its account.
    async fn login(&self) -> Option<String> {
        let user = self.account.get(self.account.api.url_of(["user"])).await.ok()?;
        user["login"].as_str().map(str::to_owned)
    }

    pub(super) async fn fork_rules(&self) -> Result<Option<ForkRules>, HostError> {
        if self.service != Service::GitHub || self.describe().await?["private"] == false {
            return Ok(Some(ForkRules::USUAL));
        }
        let answer = unless_hidden(
            self.get(&["actions", "permissions", "fork-pr-workflows-private-repos"], &[]).await,
        );
        let settings = answer.map_err(|failure| self.explain(Need::Code, failure))?;
        let [starts, gives] = ["run_workflows_from_fork_pull_requests", "send_secrets_and_variables"]
            .map(|name| settings[name].as_bool());
        Ok(starts
            .zip(gives)
            .map(|(starts_workflows, gives_secrets)| ForkRules { starts_workflows, gives_secrets }))
    }

    pub(super) fn head_label(&self, branch: &str) -> String {
        format!("{}:{branch}", self.remote.path.split('/').next().unwrap_or_default())
    }

    pub(super) fn with_own_fork(&self, request: PullRequest) -> PullRequest {
        let is_of_agent = request.branch.starts_with(AGENT_BRANCHES)
            && self.remote.agent_fork.as_ref().is_some_and(|fork| request.source_id == Some(fork.id));
        PullRequest { is_fork: request.is_fork && !is_of_agent, ..request }
    }
}

pub(super) fn default_branch(about: &Value) -> &str {
    about["default_branch"].as_str().unwrap_or_default()
}
