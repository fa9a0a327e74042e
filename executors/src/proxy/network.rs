//! The operator's settings for the proxies of a worker.

use std::sync::Arc;

use orc_internal::hosts::{HostPattern, InvalidHost};

use super::models::{Pauses, Prices};

/// The private hosts that sandboxed steps may list, and the prices of models.
#[derive(Clone, Default)]
pub struct Network {
    pub(super) private_hosts: Vec<HostPattern>,
    pub(super) prices: Arc<Prices>,
    /// Clones share them.
    pub(super) pauses: Arc<Pauses>,
    env: Vec<(String, String)>,
}

/// A setting that [`Network`] cannot use.
#[derive(Debug, thiserror::Error)]
pub enum InvalidNetwork {
    #[error(transparent)]
    Host(#[from] InvalidHost),
    #[error(r#"{0}: write US dollars for a million tokens, as in {{"MODEL": {{"input": 3, "output": 15}}}}"#)]
    Prices(#[from] serde_json::Error),
    #[error("a price of {0} is negative")]
    NegativePrice(String),
}

impl Network {
    /// Lets steps that list `host` reach it although it has a private address.
    ///
    /// # Errors
    /// [`InvalidNetwork`] if `host` is not a name or an address with an optional port.
    pub fn with_private_host(mut self, host: &str) -> Result<Self, InvalidNetwork> {
        self.private_hosts.push(host.parse()?);
        Ok(self)
    }

    /// Adds or replaces the prices of the models in a JSON object.
    ///
    /// # Errors
    /// [`InvalidNetwork`] if `json` is not a table of prices.
    pub fn with_prices(mut self, json: &str) -> Result<Self, InvalidNetwork> {
        Arc::make_mut(&mut self.prices).add(json)?;
        Ok(self)
    }

    /// Sets the variables that the operator gives to steps, besides the worker's own.
    #[must_use]
    pub fn with_env(mut self, env: Vec<(String, String)>) -> Self {
        self.env = env;
        self
    }

    pub(crate) fn without_private_hosts(&self) -> Self {
        Self { private_hosts: Vec::new(), ..self.clone() }
    }

    /// The value that the operator has chosen for a variable.
    pub(super) fn variable(&self, name: &str) -> Option<String> {
        let given = self.env.iter().rfind(|(own, _)| own == name).map(|(_, value)| value.clone());
        given.or_else(|| std::env::var(name).ok()).filter(|value| !value.is_empty())
    }
}

/// Leaves out the variables, which can hold keys.
impl std::fmt::Debug for Network {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Network").field("private_hosts", &self.private_hosts).finish_non_exhaustive()
    }
}
