//! Encrypts the credentials of a connected repository. Only nodes use them, and no workflow can name them.

use orc_domain::{Command, Rejection, Repository, RepositoryCommand, Sealed};
use serde::{Deserialize, Serialize};

use super::cipher::{Cipher, Plaintext};
use crate::{CommandError, Proposer, replica::Cluster};

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct RepositoryCredentials {
    /// Empty if the repository needs none.
    pub token: String,
    /// The GitHub App whose private key is `token`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub app_id: Option<u64>,
    pub hook_secret: String,
    pub notify_url: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub linear_key: Option<String>,
}

impl RepositoryCredentials {
    /// Returns `None` if no key of this node decrypts the row.
    pub fn read(cluster: &Cluster, row: &Repository) -> Option<RepositoryCredentials> {
        let plain = Cipher::open(cluster, &bound_name(&row.name), &[], &row.credentials)?;
        serde_json::from_str(&plain.value).ok()
    }
}

impl Cipher {
    pub fn seal_credentials(&self, repository: &str, credentials: &RepositoryCredentials) -> Sealed {
        let value = serde_json::to_string(credentials).expect("texts can be written as JSON");
        self.encrypt(&bound_name(repository), &[], &Plaintext { value, previous: String::new() })
    }

    /// Encrypts all readable credentials with this key, and returns how many have changed.
    pub(super) async fn rewrap_credentials(
        &self,
        cluster: &Cluster,
        proposer: &Proposer,
    ) -> Result<usize, CommandError> {
        let (rows, mut count) = (cluster.access(), 0);
        for name in rows.repositories.keys() {
            while let Some(row) = cluster.repository(name).filter(|row| row.credentials.key_id != self.key_id)
                && let Some(plain) = RepositoryCredentials::read(cluster, &row)
            {
                let (old, new) = (row.credentials.clone(), self.seal_credentials(name, &plain));
                let command = RepositoryCommand::Rewrap { name: name.clone(), old, new };
                let outcome = proposer.propose(Command::from(command)).await?;
                match outcome.result {
                    Ok(_) => count += 1,
                    Err(Rejection::Repository(_)) => {}
                    Err(rejection) => return Err(rejection.into()),
                }
                cluster.wait_applied(outcome.rev).await?;
            }
        }
        Ok(count)
    }
}

/// No secret has such a name, so the ciphertext does not decrypt as a secret.
fn bound_name(repository: &str) -> String {
    format!("credentials of {repository}")
}
