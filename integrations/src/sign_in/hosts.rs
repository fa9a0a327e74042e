//! Reads a person's login and repositories from a Git host, with the person's own token. Unlike the list of
//! a repository's collaborators, this includes the rights that come from teams.

use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt, stream};
use orc_client::wire::ProviderKind;
use orc_internal::{
    git_host::HostError,
    sign_in::{
        HostPermission::{self, Admin, Read, Write},
        Person, Provider,
    },
};
use reqwest::Client;
use serde_json::Value;

use super::calls;

const PAGES_MAX: usize = 400;
const PAGES_IN_FLIGHT: usize = 3;
/// Reporter, developer and maintainer. A guest cannot read the code of a private project.
const GITLAB_LEVELS: [(u8, HostPermission); 3] = [(20, Read), (30, Write), (40, Admin)];

pub(super) struct Account<'a> {
    pub client: &'a Client,
    pub provider: &'a Provider,
    pub token: &'a str,
}

impl Account<'_> {
    pub(super) async fn person(&self, wanted: &BTreeSet<u64>) -> Result<Person, HostError> {
        let user = self.get("user".to_owned()).await?;
        let (Some(id), Some(login)) =
            (user["id"].as_u64(), user["login"].as_str().or(user["username"].as_str()))
        else {
            return Err(self.unexpected("gave no id and login for the account"));
        };
        let mut permissions = BTreeMap::new();
        if self.provider.public.kind == ProviderKind::GitLab {
            // The filter also covers inherited and shared memberships.
            let mut wanted = wanted.clone();
            for (level, permission) in GITLAB_LEVELS {
                let path = format!(
                    "projects?min_access_level={level}&simple=true&order_by=id&sort=asc&per_page=100"
                );
                wanted = self.list(&path, &wanted).await?.into_keys().collect();
                permissions.extend(wanted.iter().map(|id| (*id, permission)));
            }
        } else {
            let size = if self.provider.public.kind == ProviderKind::Gitea { "limit" } else { "per_page" };
            let found = self.list(&format!("user/repos?{size}=100"), wanted).await?;
            permissions.extend(found.into_iter().filter_map(|(id, permission)| Some((id, permission?))));
        }
        Ok(Person {
            id: id.to_string(),
            login: login.to_owned(),
            groups: BTreeSet::new(),
            has_hidden_groups: false,
            permissions,
        })
    }

    /// Finds the wanted repositories in a list. A host may shorten its pages, so only an empty one is the last.
    async fn list(
        &self,
        path: &str,
        wanted: &BTreeSet<u64>,
    ) -> Result<BTreeMap<u64, Option<HostPermission>>, HostError> {
        let mut pages = stream::iter(1..=PAGES_MAX)
            .map(|page| self.get(format!("{path}&page={page}")))
            .buffered(PAGES_IN_FLIGHT);
        let mut found = BTreeMap::new();
        while found.len() < wanted.len() {
            let too_long = || {
                self.unexpected(&format!("lists more than {PAGES_MAX} pages of repositories for the account"))
            };
            let page = pages.next().await.ok_or_else(too_long)??;
            let items = page.as_array().ok_or_else(|| self.unexpected("gave no list of repositories"))?;
            if items.is_empty() {
                break;
            }
            for item in items {
                found.extend(
                    item["id"].as_u64().filter(|id| wanted.contains(id)).map(|id| (id, permission(item))),
                );
            }
        }
        Ok(found)
    }

    async fn get(&self, path: String) -> Result<Value, HostError> {
        let url =
            calls::safe_url(&format!("{}/{path}", self.provider.api_url.as_deref().unwrap_or_default()))?;
        calls::get(self.client, &url, Some(self.token)).await
    }

    fn unexpected(&self, what: &str) -> HostError {
        HostError::Invalid(format!("{} {what}", self.provider.public.url))
    }
}

fn permission(repository: &Value) -> Option<HostPermission> {
    let mut levels = [("admin", Admin), ("push", Write), ("pull", Read)].into_iter();
    levels.find(|(name, _)| repository["permissions"][name] == true).map(|(_, permission)| permission)
}
