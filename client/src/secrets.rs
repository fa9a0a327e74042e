//! API methods that manage the secrets of a cluster. No method reads a value back.

use reqwest::Method;
use serde::Serialize;

use crate::http::Call;
use crate::wire::{Page, SecretView, SetSecret, ValidateQuery, WorkflowValidated, paths};
use crate::{Client, Error};

/// API methods that manage secrets. See [`Client::secrets`].
#[derive(Clone, Debug)]
pub struct Secrets {
    client: Client,
}

impl Client {
    /// Returns the API methods that manage the secrets of the cluster.
    #[must_use]
    pub fn secrets(&self) -> Secrets {
        Secrets { client: self.clone() }
    }
}

impl Secrets {
    /// Creates or replaces a secret.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn set(&self, name: &str, secret: &SetSecret) -> Result<SecretView, Error> {
        self.client.call(Call::mutation(Method::PUT, paths::fill(paths::SECRET, name)).json(secret)?).await
    }

    /// Lists all stored secrets, sorted by name.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn list(&self) -> Result<Vec<SecretView>, Error> {
        let page: Page<SecretView> = self.client.call(Call::get(paths::SECRETS)).await?;
        Ok(page.items)
    }

    /// Deletes a secret. Running tasks keep the value that they have received.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn delete(&self, name: &str) -> Result<(), Error> {
        self.client.call_unit(Call::mutation(Method::DELETE, paths::fill(paths::SECRET, name))).await
    }

    /// Lists the secrets that an inline definition declares, but that its runs would not get.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn missing_for<D: Serialize>(&self, definition: &D) -> Result<Vec<String>, Error> {
        let mut query = ValidateQuery::default();
        query.inline = true;
        let call = Call::post(paths::WORKFLOWS_VALIDATE, definition)?.query(&query);
        let validated: WorkflowValidated = self.client.call(call).await?;
        Ok(validated.missing_secrets)
    }
}
