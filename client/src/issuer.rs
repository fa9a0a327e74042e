//! API methods that manage the issuer of identity tokens.

use reqwest::Method;

use crate::http::Call;
use crate::wire::{EnableIssuer, IssuerView, RotateSigningKey, paths};
use crate::{Client, Error};

/// API methods that manage identity tokens. See [`Client::issuer`].
#[derive(Clone, Debug)]
pub struct Issuer {
    client: Client,
}

impl Client {
    /// Returns the API methods that manage the issuer of identity tokens.
    #[must_use]
    pub fn issuer(&self) -> Issuer {
        Issuer { client: self.clone() }
    }
}

impl Issuer {
    /// Enables identity tokens, or changes the address of their issuer.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn enable(&self, body: &EnableIssuer) -> Result<IssuerView, Error> {
        self.client.call(Call::mutation(Method::PUT, paths::ISSUER).json(body)?).await
    }

    /// Describes the issuer and its keys.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn get(&self) -> Result<IssuerView, Error> {
        self.client.call(Call::get(paths::ISSUER)).await
    }

    /// Publishes the next signing key. Earlier tokens stay valid.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn rotate(&self, body: &RotateSigningKey) -> Result<IssuerView, Error> {
        self.client.call(Call::mutation(Method::POST, paths::ISSUER_ROTATE).json(body)?).await
    }

    /// Stops issuing tokens, and deletes all signing keys.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn disable(&self) -> Result<(), Error> {
        self.client.call_unit(Call::mutation(Method::DELETE, paths::ISSUER)).await
    }
}
