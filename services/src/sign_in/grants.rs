//! The roles that an admin gives to users and groups, in the terms of the API.

use std::ops::Bound;

use orc_api::{AddGrant, GranteeView, Page, TokenRole};
use orc_domain::{AccessRole, Command, Grantee, NewGrant, Rejection, SignInCommand, State, Text};
use orc_raft::error::ReadError;

use super::{SignInError, SignIns, key_of};

/// Providers ignore the case of a login, but not that of a group.
pub fn grantee_name(name: &str) -> Text {
    if name.starts_with(Grantee::USER) { name.to_ascii_lowercase().into() } else { name.into() }
}

impl SignIns {
    pub async fn grant(&self, name: Text, request: AddGrant) -> Result<Command, SignInError> {
        let provider = self.provider().await?;
        if name.starts_with(Grantee::GROUP) && provider.api_url.is_some() {
            let reason = "a grant cannot name a group of a Git host, where any user can create one under a free name: name a user, or give the team access on the host";
            return Err(Rejection::Invalid(reason.into()).into());
        }
        // With an unknown role, the list stays empty, and the rules name the choices.
        let roles: Option<Vec<_>> =
            request.roles.iter().map(|role| AccessRole::named(role.as_str())).collect();
        let patterns = request.repos.into_iter().map(Text::from).collect();
        // The command names the account in any case, because the name may be released in the meantime.
        let account = request.account.or(self.grantee(name.clone()).await?.account);
        if account.is_none() && name.starts_with(Grantee::USER) {
            let reason = "a grant cannot name a new user by their login alone, which another account can take: add `--account ID`, which their refused sign-in shows";
            return Err(Rejection::Invalid(reason.into()).into());
        }
        let (account, roles) = (account.map(Text::from), roles.unwrap_or_default());
        let new = NewGrant { provider: key_of(&provider), name, account, roles, patterns };
        Ok(SignInCommand::Grant(Box::new(new)).into())
    }

    pub async fn grantee(&self, name: Text) -> Result<GranteeView, ReadError> {
        self.cluster
            .inspect(move |state: &State| {
                view(&name, &state.grantees.get(&name).cloned().unwrap_or_default())
            })
            .await
    }

    pub async fn grantees(
        &self,
        after: Option<String>,
        limit: usize,
    ) -> Result<Page<GranteeView>, ReadError> {
        let start = after.map(Text::from).map_or(Bound::Unbounded, Bound::Excluded);
        let read = move |state: &State| {
            let mut rows = state.grantees.range((start, Bound::Unbounded));
            let items: Vec<_> = rows.by_ref().take(limit).map(|(name, row)| view(name, row)).collect();
            let next_cursor = rows.next().and(items.last()).map(|last| last.name.clone());
            Page { items, next_cursor, total: None, total_is_exact: None }
        };
        self.cluster.inspect(read).await
    }
}

fn view(name: &str, row: &Grantee) -> GranteeView {
    let names =
        |roles: &[AccessRole]| -> Vec<TokenRole> { roles.iter().map(|role| role.name().into()).collect() };
    let mut view = GranteeView::default();
    view.name = name.to_owned();
    view.account = row.account.as_deref().map(str::to_owned);
    view.roles = names(&row.roles);
    view.repo_roles =
        row.repositories.iter().map(|entry| (entry.selector.to_string(), names(&entry.roles))).collect();
    view
}
