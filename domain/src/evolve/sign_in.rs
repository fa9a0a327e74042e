//! Applies the changes of users and grants.

use alloc::vec::Vec;

use crate::{Grantee, SignIn, SignInFact, State, Text};

pub(super) fn changed(state: &mut State, fact: &SignInFact) {
    match fact {
        SignInFact::Bound { provider, name, account } => change(state, name, |row| {
            (row.provider, row.account) = (provider.clone(), Some(account.clone()));
        }),
        SignInFact::Granted { provider, name, roles, patterns } => change(state, name, |row| {
            row.provider = provider.clone();
            row.grant(roles, patterns);
        }),
        SignInFact::GrantsRevoked { name } => change(state, name, |row| {
            row.roles.clear();
            row.repositories.clear();
        }),
        SignInFact::Released { name } => state.grantees.remove(name),
        SignInFact::ProviderRemoved => {
            let names: Vec<Text> = state.grantees.iter().map(|(name, _)| name.clone()).collect();
            for name in names {
                state.grantees.remove(&name);
            }
            state.sealed_settings.remove(&SignIn::SETTING.into());
        }
    }
}

/// A row exists while it has an account or a grant.
fn change(state: &mut State, name: &Text, edit: impl FnOnce(&mut Grantee)) {
    let mut row = state.grantees.get(name).cloned().unwrap_or_default();
    edit(&mut row);
    if row.account.is_some() || row.has_grants() {
        state.grantees.insert(name.clone(), row);
    } else {
        state.grantees.remove(name);
    }
}
