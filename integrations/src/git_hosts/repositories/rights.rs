//! Finds out whether a token may write issues and pull requests, without writing one.

use orc_internal::git_host::{HostError, Right};
use reqwest::StatusCode;
use serde_json::json;

use super::{
    gitea,
    rest::{Need, Repository},
};
use crate::git_hosts::{commit::Service, host::Failure};

impl Repository<'_> {
    pub(super) async fn check_right(&self, right: Right) -> Result<(), HostError> {
        let (list, need) = match right {
            Right::WriteIssues => ("issues", Need::Issues),
            Right::WritePullRequests => (self.requests_path(), Need::Changes),
            Right::LookUpWriters => return self.check_lookups().await,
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
