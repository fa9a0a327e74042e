//! Finds out whether a token may write issues and pull requests, without writing one.

use orc_internal::git_host::{HostError, Right};
use reqwest::{Method, StatusCode};
use serde_json::json;

use super::{
    gitea,
    rest::{Need, Repository},
};
use crate::git_hosts::{
    commit::Service,
    host::{BODY_BYTES_MAX, Failure},
};

impl Repository<'_> {
    pub(super) async fn check_right(&self, right: Right) -> Result<(), HostError> {
        let (list, need) = match right {
            Right::WriteIssues => ("issues", Need::Issues),
            Right::WritePullRequests => (self.requests_path(), Need::Changes),
            Right::LookUpWriters => return self.check_lookups().await,
            Right::WriteWorkflows => return self.check_workflow_scope().await,
            Right::ReadLogs => return self.check_logs().await,
        };
        // A host checks the token before it refuses a request without a title.
        match self.account.post(self.url(&[list], &[]), &json!({})).await {
            Ok(_) | Err(Failure::Refused(_)) => Ok(()),
            Err(Failure::Denied { status: StatusCode::NOT_FOUND | StatusCode::GONE, .. }) => {
                Err(HostError::Permission(format!(
                    "{} has turned off `{list}`, or hides them from the token",
                    self.remote.path
                )))
            }
            Err(failure) => Err(self.explain(need, failure)),
        }
    }

    async fn check_workflow_scope(&self) -> Result<(), HostError> {
        if self.service != Service::GitHub {
            return Ok(());
        }
        let request = self.account.request(Method::GET, self.url(&[], &[]));
        let answer = self.account.api.download(&self.account.budget, request, BODY_BYTES_MAX).await;
        let (_, headers, _) = answer.map_err(|failure| self.explain(Need::Code, failure))?;
        let scopes = headers.get("x-oauth-scopes").and_then(|scopes| scopes.to_str().ok());
        if scopes.is_none_or(|scopes| scopes.split(',').any(|scope| scope.trim() == "workflow")) {
            return Ok(());
        }
        Err(HostError::Permission("the token lacks the scope `workflow`".to_owned()))
    }

    /// On GitHub, the permission for the runs of workflows also covers their logs.
    async fn check_logs(&self) -> Result<(), HostError> {
        if self.service != Service::Gitea || self.listed_runs(&"0".repeat(40)).await?.is_some() {
            return Ok(());
        }
        Err(HostError::Permission("Gitea lists the jobs of its workflows only for an owner".to_owned()))
    }

    /// The other hosts show the permissions of accounts to every writer.
    async fn check_lookups(&self) -> Result<(), HostError> {
        if self.service != Service::Gitea {
            return Ok(());
        }
        if self.describe().await?["permissions"]["admin"] == false {
            return Err(HostError::Permission(format!(
                "the token cannot see who may write to {}, so labels and reviews would not count: its account \
                 must be an administrator of the repository",
                self.remote.path
            )));
        }
        let hidden = gitea::hidden_teams(self).await.map_err(|failure| self.explain(Need::Code, failure))?;
        if hidden.is_empty() {
            return Ok(());
        }
        Err(HostError::Permission(format!(
            "the token cannot see the members of `{}`, so their labels and commands would not count: it needs \
             the scope `read:organization`, and its account must be in each team that may write",
            hidden.join("`, `")
        )))
    }
}
