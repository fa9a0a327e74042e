//! The errors that end an integration. An outage is none of them, because integrations wait for its end.

use orc_client::WorkerError;
use orc_internal::outside::CredentialError;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A flag, a variable or a file is wrong.
    #[error("{0}")]
    Usage(String),
    /// The other system rejected the credential.
    #[error("{0}")]
    Denied(String),
    /// The other system answered in a way that no retry can change.
    #[error("{0}")]
    Remote(String),
    /// The cluster rejected a call.
    #[error(transparent)]
    Cluster(#[from] orc_client::Error),
    /// The cluster rejected or replaced the component.
    #[error(transparent)]
    Worker(#[from] WorkerError),
}

impl From<CredentialError> for Error {
    fn from(error: CredentialError) -> Self {
        Error::Usage(error.to_string())
    }
}
