//! The secrets that workflows use by name. A node has its own secrets from its environment and its secrets
//! file, and decrypts those that the cluster stores. See decision 013.

mod cipher;
mod credentials;
mod delivery;
mod file_key;
mod masks;
mod missing;
pub(crate) mod of_run;
mod redaction;
mod setting;
mod store;
mod ticket;

pub use cipher::Cipher;
pub use credentials::RepositoryCredentials;
pub(crate) use file_key::FileKey;
pub use missing::StartRefused;
pub use redaction::Redaction;
pub use setting::Setting;
pub use store::{KnownSecrets, SecretStore, follow};

/// Why a workflow does not get a secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Absence {
    NotSet,
    /// The secret's patterns do not match the workflow, or the definition is inline.
    OutOfScope,
    /// None of this node's keys decrypts the secret.
    Unreadable,
}

impl Absence {
    fn describe(self, name: &str) -> String {
        match self {
            Absence::NotSet => format!("no node has the secret {name}"),
            Absence::OutOfScope => format!("only certain stored workflows may use the secret {name}"),
            Absence::Unreadable => format!("the cluster's key does not decrypt the secret {name}"),
        }
    }

    pub fn hint(self, name: &str) -> String {
        match self {
            Absence::NotSet => {
                format!("run `orc secret set {name}`, or start every node with ORC_SECRET_{name}")
            }
            Absence::OutOfScope => format!(
                "store the workflow under a name that `orc secret list` shows for the secret, and start it by \
                 that name; or run `orc secret set {name} --for PATTERN`"
            ),
            Absence::Unreadable => format!(
                "it was encrypted with another cluster.pem: run `orc secret set {name}` again, or restore the \
                 backup with the cluster.pem of its time"
            ),
        }
    }
}
