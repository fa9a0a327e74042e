//! Finds and creates the labels of a repository.

use orc_internal::git_host::HostError;
use serde_json::{Value, json};

use super::rest::{Need, Repository};
use crate::git_hosts::{commit::Service, host::Failure};

const COLOR: &str = "3b4cca";

impl Repository<'_> {
    pub(super) async fn has_label(&self, name: &str) -> Result<bool, HostError> {
        // GitHub refuses a second label that differs only in its case.
        let spelling =
            |text: &str| if self.service == Service::GitHub { text.to_lowercase() } else { text.to_owned() };
        let is_wanted = |label: &Value| label["name"].as_str().map(spelling) == Some(spelling(name));
        let own = self.list(self.url(&["labels"], &[]), is_wanted).await;
        let is_own = own.map_err(|failure| self.explain(Need::Issues, failure))?.contains(&true);
        if is_own || self.service != Service::Gitea {
            return Ok(is_own);
        }
        // Gitea lists the labels of an organization separately. The owner may also be a user.
        let owner = self.remote.path.split('/').next().unwrap_or_default();
        match self.list(self.account.api.url_of(["orgs", owner, "labels"]), is_wanted).await {
            Ok(found) => Ok(found.contains(&true)),
            Err(Failure::Denied { .. }) => Ok(false),
            Err(failure) => Err(self.explain(Need::Issues, failure)),
        }
    }

    pub(super) async fn create_label(&self, name: &str) -> Result<(), HostError> {
        let color = if self.service == Service::GitHub { COLOR.to_owned() } else { format!("#{COLOR}") };
        let created =
            self.account.post(self.url(&["labels"], &[]), &json!({"name": name, "color": color})).await;
        created.map(drop).map_err(|failure| self.explain(Need::Issues, failure))
    }
}
