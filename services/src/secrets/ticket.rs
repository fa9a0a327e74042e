//! Encrypts a value that a browser keeps in a cookie, and may hand back to any node.

use orc_domain::Sealed;
use serde::{Serialize, de::DeserializeOwned};

use super::cipher::{Cipher, Plaintext};
use crate::replica::Cluster;

impl Cipher {
    pub(crate) fn seal_ticket(&self, purpose: &str, value: &impl Serialize) -> String {
        let value = serde_json::to_string(value).expect("a ticket can be written as JSON");
        let sealed = self.encrypt(&bound_name(purpose), &[], &Plaintext { value, previous: String::new() });
        format!("{}.{}", sealed.key_id, hex::encode(sealed.bytes))
    }

    pub(crate) fn open_ticket<T: DeserializeOwned>(
        cluster: &Cluster,
        purpose: &str,
        text: &str,
    ) -> Option<T> {
        let (key_id, bytes) = text.rsplit_once('.')?;
        let sealed = Sealed { key_id: key_id.into(), bytes: hex::decode(bytes).ok()? };
        serde_json::from_str(&Cipher::open(cluster, &bound_name(purpose), &[], &sealed)?.value).ok()
    }
}

/// No secret has such a name, so the ciphertext of a secret does not decrypt as a ticket.
fn bound_name(purpose: &str) -> String {
    format!("ticket for {purpose}")
}
