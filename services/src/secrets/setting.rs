//! Encrypts the confidential settings of the cluster. Only nodes use them, and no workflow can name them.

use std::sync::Arc;

use orc_domain::{AccessCommand, AccessRejection, Command, Note, Rejection, Sealed, SealedSetting};
use serde::{Serialize, de::DeserializeOwned};

use super::cipher::{Cipher, Plaintext};
use crate::{CommandError, Proposer, replica::Cluster};

/// A setting as this node has read it. Its commands are rejected if the setting has changed since.
pub struct Setting<T> {
    name: &'static str,
    pub row: Option<Arc<SealedSetting>>,
    /// `None` without a row, or if no key of this node decrypts it.
    pub value: Option<T>,
}

impl<T: Serialize + DeserializeOwned> Setting<T> {
    pub fn read(cluster: &Cluster, name: &'static str) -> Setting<T> {
        let row = row_of(cluster, name);
        let plain = row.as_ref().and_then(|row| Cipher::open(cluster, &bound_name(name), &[], &row.sealed));
        Setting { name, row, value: plain.and_then(|plain| serde_json::from_str(&plain.value).ok()) }
    }

    pub fn replace(&self, cipher: &Cipher, value: &T, note: Note) -> AccessCommand {
        let value = serde_json::to_string(value).expect("a setting can be written as JSON");
        let plain = Plaintext { value, previous: String::new() };
        self.command(Some(cipher.encrypt(&bound_name(self.name), &[], &plain)), note)
    }

    pub fn remove(&self, note: Note) -> AccessCommand {
        self.command(None, note)
    }

    fn command(&self, new: Option<Sealed>, note: Note) -> AccessCommand {
        let old = self.row.as_ref().map(|row| row.sealed.clone());
        AccessCommand::SetSealedSetting { name: self.name.into(), old, new, note }
    }
}

impl Cipher {
    /// Encrypts all readable settings with this key, and returns how many have changed.
    pub(super) async fn rewrap_settings(
        &self,
        cluster: &Cluster,
        proposer: &Proposer,
    ) -> Result<usize, CommandError> {
        let (rows, mut count) = (cluster.access(), 0);
        for name in rows.sealed_settings.keys() {
            while let Some(row) = row_of(cluster, name).filter(|row| row.sealed.key_id != self.key_id)
                && let Some(plain) = Cipher::open(cluster, &bound_name(name), &[], &row.sealed)
            {
                let (old, new) = (row.sealed.clone(), self.encrypt(&bound_name(name), &[], &plain));
                let command = AccessCommand::RewrapSealedSetting { name: name.clone(), old, new };
                let outcome = proposer.propose(Command::from(command)).await?;
                match outcome.result {
                    Ok(_) => count += 1,
                    Err(Rejection::Access(AccessRejection::SecretChanged(_))) => {}
                    Err(rejection) => return Err(rejection.into()),
                }
                cluster.wait_applied(outcome.rev).await?;
            }
        }
        Ok(count)
    }
}

fn row_of(cluster: &Cluster, name: &str) -> Option<Arc<SealedSetting>> {
    cluster.access().sealed_settings.get(name).cloned()
}

/// No secret has such a name, so the ciphertext does not decrypt as a secret.
fn bound_name(name: &str) -> String {
    format!("setting {name}")
}
