//! API methods for people who sign in through a provider, and for their grants.

use std::time::Duration;

use reqwest::Method;

use crate::Error;
use crate::access::Access;
use crate::http::Call;
use crate::wire::{
    AddGrant, GranteeView, GrantsQuery, Page, RedeemLoginCode, SetSignIn, SignInOffer, SignInProvider,
    TokenCreated, paths,
};

/// How long a node may wait for the provider.
const PROVIDER_WAIT: Duration = Duration::from_secs(60);

impl Access {
    /// Says where people sign in. This needs no credential.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn sign_in(&self) -> Result<SignInOffer, Error> {
        self.client.call(Call::get(paths::ACCESS_SIGN_IN)).await
    }

    /// Sets the provider through which people sign in.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails, or if the provider does not answer.
    pub async fn set_sign_in(&self, request: &SetSignIn) -> Result<SignInProvider, Error> {
        let call = Call::mutation(Method::PUT, paths::ACCESS_SIGN_IN).json(request)?;
        self.client.call(call.server_wait(PROVIDER_WAIT)).await
    }

    /// Removes the provider with its users and grants, and ends all sign-ins.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn remove_sign_in(&self) -> Result<(), Error> {
        self.client.call_unit(Call::mutation(Method::DELETE, paths::ACCESS_SIGN_IN)).await
    }

    /// Exchanges the code from the dashboard for a token. This needs no credential.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails, or if the code is not valid.
    pub async fn redeem_login_code(&self, request: &RedeemLoginCode) -> Result<TokenCreated, Error> {
        self.client.call(Call::post(paths::ACCESS_SIGN_IN_TOKENS, request)?).await
    }

    /// Revokes this client's token, if it comes from a sign-in.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn sign_out(&self) -> Result<(), Error> {
        self.client.call_unit(Call::mutation(Method::DELETE, paths::ACCESS_SESSION)).await
    }

    /// Lists all users and groups with their grants, ordered by name.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn grants(&self) -> Result<Vec<GranteeView>, Error> {
        let (mut all, mut query) = (Vec::new(), GrantsQuery::default());
        query.limit = Some(500);
        loop {
            let page: Page<GranteeView> =
                self.client.call(Call::get(paths::ACCESS_GRANTS).query(&query)).await?;
            all.extend(page.items);
            query.cursor = page.next_cursor;
            if query.cursor.is_none() {
                return Ok(all);
            }
        }
    }

    /// Gives roles to `user:LOGIN` or `group:NAME`. A change ends their sign-ins.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn grant(&self, name: &str, request: &AddGrant) -> Result<GranteeView, Error> {
        self.client.call(Call::post(paths::fill(paths::ACCESS_GRANT, name), request)?).await
    }

    /// Removes all grants of a user or group, and ends their sign-ins.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn revoke_grants(&self, name: &str) -> Result<(), Error> {
        self.client.call_unit(Call::mutation(Method::DELETE, paths::fill(paths::ACCESS_GRANT, name))).await
    }

    /// Like [`Access::revoke_grants`], and lets another account have the user's name.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn release_user(&self, name: &str) -> Result<(), Error> {
        self.client.call_unit(Call::mutation(Method::DELETE, paths::fill(paths::ACCESS_USER, name))).await
    }
}
