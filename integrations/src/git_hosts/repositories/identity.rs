//! Finds a repository by its id, because a rename, a transfer or a deletion frees its path for another one.

use orc_internal::git_host::{HostError, Identity};
use serde::Deserialize;
use serde_json::Value;

use super::{
    answers::read,
    is_inside,
    rest::{Need, Repository, by_host},
    unavailable,
};
use crate::git_hosts::host::optional;

#[derive(Deserialize)]
struct About {
    id: u64,
    #[serde(alias = "path_with_namespace")]
    full_name: String,
}

impl Repository<'_> {
    pub(super) async fn identify(&self, id: Option<u64>) -> Result<Identity, HostError> {
        let Some(id) = id else { return self.identity_in(&self.describe().await?) };
        // GitHub documents only the request by path, so the usual case does not depend on the other one.
        match self.describe().await.and_then(|about| self.identity_in(&about)) {
            Ok(found) if found.id == id => return Ok(found),
            Err(error @ (HostError::Unavailable { .. } | HostError::Token(_))) => return Err(error),
            Ok(_) | Err(_) => {}
        }
        let list = by_host!(self.service, REPOSITORIES);
        let found = optional(self.account.get(self.account.api.url_of([list, &id.to_string()])).await);
        let about = found.map_err(|failure| self.explain(Need::Code, failure))?.ok_or_else(|| {
            HostError::NotFound(format!(
                "the repository that was connected as {} is deleted, or the token cannot see it: give the token \
                 access. To connect another repository at this address, use `orc repo remove` and `orc repo add`",
                self.remote.path
            ))
        })?;
        self.identity_in(&about)
    }

    pub(super) fn identity_in(&self, answer: &Value) -> Result<Identity, HostError> {
        let about = read::<About>(answer).ok().filter(|about| is_inside(&about.full_name));
        let unnamed =
            || unavailable(format!("{} gave no id and name for {}", self.service, self.remote.path));
        about.map(|about| Identity { id: about.id, path: about.full_name }).ok_or_else(unnamed)
    }
}
