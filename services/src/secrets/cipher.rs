//! Encrypts stored secrets with AES-256-GCM, under a key that is derived from the cluster's key. The name and
//! the patterns are authenticated, so a changed row does not decrypt.
//!
//! A ciphertext is the format byte, a random nonce, the encrypted [`Plaintext`] and the tag.

use aws_lc_rs::{
    aead::{AES_256_GCM, Aad, NONCE_LEN, Nonce, RandomizedNonceKey},
    hmac,
};
use orc_api::SetSecret;
use orc_domain::{
    AccessCommand, AccessRejection, Command, Rejection, Sealed, SecretScope, StoredSecret, Text,
};

use crate::{CommandError, Proposer, replica::Cluster};

const FORMAT: u8 = 1;
const PURPOSE: &str = "secrets";

/// The content of a ciphertext: the two texts, separated by a NUL byte. Values contain no such byte.
pub(super) struct Plaintext {
    pub value: String,
    /// The replaced value, or an empty text. It lets a restarted node hide the value that older tasks use.
    pub previous: String,
}

pub struct Cipher {
    pub key_id: Text,
    key: hmac::Key,
}

impl Cipher {
    /// The cipher for new ciphertexts. Returns `None` if the node has no cluster key.
    pub fn current(cluster: &Cluster) -> Option<Cipher> {
        let key = cluster.replica().trust()?.key().derive(PURPOSE);
        Some(Cipher::new(&key.id.to_string(), &key.bytes))
    }

    /// Decrypts a row with the key that it names.
    pub(super) fn read(cluster: &Cluster, row: &StoredSecret) -> Option<Plaintext> {
        Cipher::open(cluster, &row.name, &users(&row.workflows, row.scope.as_ref()), &row.sealed)
    }

    pub(super) fn open(
        cluster: &Cluster,
        name: &str,
        workflows: &[Text],
        sealed: &Sealed,
    ) -> Option<Plaintext> {
        let keys = cluster.replica().trust()?.key();
        let key = keys.derive_all(PURPOSE).find(|key| key.id.to_string() == *sealed.key_id)?;
        Cipher::new(&sealed.key_id, &key.bytes).decrypt(name, workflows, &sealed.bytes)
    }

    fn new(key_id: &str, key: &[u8]) -> Cipher {
        Cipher { key_id: key_id.into(), key: hmac::Key::new(hmac::HMAC_SHA256, key) }
    }

    pub(super) fn encrypt(&self, name: &str, workflows: &[Text], plain: &Plaintext) -> Sealed {
        let mut bytes = [plain.value.as_bytes(), plain.previous.as_bytes()].join(&0);
        let nonce = self.aead().seal_in_place_append_tag(bound_to(name, workflows), &mut bytes);
        let nonce = nonce.expect("the value is within the limits of AES-GCM");
        Sealed { key_id: self.key_id.clone(), bytes: [&[FORMAT][..], nonce.as_ref(), &bytes].concat() }
    }

    fn decrypt(&self, name: &str, workflows: &[Text], bytes: &[u8]) -> Option<Plaintext> {
        let (nonce, encrypted) = bytes.strip_prefix(&[FORMAT])?.split_first_chunk::<NONCE_LEN>()?;
        let mut buffer = encrypted.to_vec();
        let plain =
            self.aead().open_in_place(Nonce::from(nonce), bound_to(name, workflows), &mut buffer).ok()?;
        let (value, previous) = std::str::from_utf8(plain).ok()?.split_once('\0')?;
        Some(Plaintext { value: value.to_owned(), previous: previous.to_owned() })
    }

    /// Turns the hash of a request into a keyed hash. With the plain hash, the reader of a backup could test
    /// guesses of the value.
    pub fn keyed_hash(&self, request: u64) -> u64 {
        let tag = hmac::sign(&self.key, &[b"request".as_slice(), &request.to_be_bytes()].concat());
        u64::from_be_bytes(*tag.as_ref().first_chunk().expect("a tag has 32 bytes"))
    }

    fn aead(&self) -> RandomizedNonceKey {
        let key = hmac::sign(&self.key, b"encryption");
        RandomizedNonceKey::new(&AES_256_GCM, key.as_ref()).expect("a tag has 32 bytes")
    }

    /// The command that stores a secret.
    pub fn seal(
        &self,
        cluster: &Cluster,
        name: Text,
        mut scope: Option<SecretScope>,
        body: SetSecret,
    ) -> AccessCommand {
        let old = cluster.secret(&name);
        let workflows: Vec<Text> = match body.workflows {
            Some(patterns) => patterns.into_iter().map(Text::from).collect(),
            None => old.as_ref().map(|row| row.workflows.clone()).unwrap_or_default(),
        };
        if let Some(scope) = &mut scope {
            let before = old.as_ref().and_then(|row| row.scope.as_ref()).is_some_and(|old| old.for_branches);
            scope.for_branches = body.branches.unwrap_or(before);
        }
        let previous = match old.and_then(|row| Cipher::read(cluster, &row)) {
            Some(old) if old.value == body.value => old.previous,
            Some(old) => old.value,
            None => String::new(),
        };
        let sealed = self.encrypt(
            &name,
            &users(&workflows, scope.as_ref()),
            &Plaintext { value: body.value, previous },
        );
        match scope {
            Some(scope) => AccessCommand::SetScopedSecret { name, sealed, scope },
            None => AccessCommand::SetSecret { name, sealed, workflows },
        }
    }

    /// Encrypts every readable secret with this key, and returns how many have changed. Call
    /// it after all members have switched to that key.
    pub async fn rewrap(&self, cluster: &Cluster, proposer: &Proposer) -> Result<usize, CommandError> {
        let (rows, mut count) = (cluster.access(), 0);
        for name in rows.secrets.keys() {
            while let Some(row) = cluster.secret(name).filter(|row| row.sealed.key_id != self.key_id)
                && let Some(plain) = Cipher::read(cluster, &row)
            {
                let new = self.encrypt(name, &users(&row.workflows, row.scope.as_ref()), &plain);
                let command =
                    AccessCommand::RewrapSecret { name: name.clone(), old: row.sealed.clone(), new };
                let outcome = proposer.propose(Command::from(command)).await?;
                match outcome.result {
                    Ok(_) => count += 1,
                    Err(Rejection::Access(
                        AccessRejection::SecretChanged(_) | AccessRejection::SecretUnknown(_),
                    )) => {}
                    Err(rejection) => return Err(rejection.into()),
                }
                cluster.wait_applied(outcome.rev).await?;
            }
        }
        self.rewrap_file_keys(cluster, proposer).await?;
        count += self.rewrap_settings(cluster, proposer).await?;
        Ok(count + self.rewrap_credentials(cluster, proposer).await?)
    }
}

/// Who may use a secret. Its repository and environment are part of its name.
fn users(workflows: &[Text], scope: Option<&SecretScope>) -> Vec<Text> {
    scope.map_or_else(|| workflows.to_vec(), |scope| vec![scope.for_branches.to_string().into()])
}

fn bound_to(name: &str, workflows: &[Text]) -> Aad<Vec<u8>> {
    let mut bytes = vec![FORMAT];
    for part in [name].into_iter().chain(workflows.iter().map(|pattern| &**pattern)) {
        bytes.extend((part.len() as u64).to_be_bytes());
        bytes.extend(part.as_bytes());
    }
    Aad::from(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_decrypts_only_with_its_key_name_and_patterns() {
        let (cipher, patterns) = (Cipher::new("a", &[1; 32]), [Text::from("deploy.*")]);
        let plain = Plaintext { value: "new\nä".to_owned(), previous: "old".to_owned() };
        let bytes = cipher.encrypt("A", &patterns, &plain).bytes;
        assert_ne!(bytes, cipher.encrypt("A", &patterns, &plain).bytes, "each nonce is new");
        let read = cipher.decrypt("A", &patterns, &bytes).expect("nothing has changed");
        assert_eq!((read.value, read.previous), (plain.value, plain.previous));

        let other = Cipher::new("a", &[2; 32]);
        assert_ne!(cipher.keyed_hash(7), other.keyed_hash(7));
        assert!(other.decrypt("A", &patterns, &bytes).is_none());
        assert!(cipher.decrypt("B", &patterns, &bytes).is_none());
        assert!(cipher.decrypt("A", &[], &bytes).is_none());
        assert!(cipher.decrypt("A", &["deploy.".into(), "*".into()], &bytes).is_none());
        for place in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[place] ^= 1;
            assert!(cipher.decrypt("A", &patterns, &damaged).is_none());
            assert!(cipher.decrypt("A", &patterns, &bytes[..place]).is_none());
        }
    }
}
