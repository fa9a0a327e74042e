//! The signing keys. The time decides which key signs and which are published, so a rotation needs no job.

use std::time::Duration;

use aws_lc_rs::{
    encoding::AsDer,
    rsa::KeySize,
    signature::{KeyPair, RsaKeyPair},
};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use orc_domain::Timestamp;
use orc_internal::{jwt, redaction::SIGNING_KEY_PREFIX};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use uuid::Uuid;

use super::{IssuerError, token::LIFETIME_MAX};

pub(super) const KEYS_MAX: usize = 10;
/// 65,537 in base64.
pub(super) const EXPONENT: &str = "AQAB";
/// Verifiers cache the keys, so a new one is published this long before it signs.
const NOTICE: Duration = Duration::from_secs(24 * 3_600);
/// A key outlasts its tokens by this time, because clocks differ.
const MARGIN: Duration = Duration::from_secs(300);
/// The DER around the modulus in every public key with 2,048 bits and [`EXPONENT`].
const BEFORE_MODULUS: &[u8] = &[0x30, 0x82, 1, 10, 2, 0x82, 1, 1, 0];
const AFTER_MODULUS: &[u8] = &[2, 3, 1, 0, 1];

/// At least one key, in the order in which they sign.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct KeyRing(Vec<SigningKey>);

#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct SigningKey {
    pub id: String,
    /// In URL-safe base64, as is `pkcs8`.
    pub modulus: String,
    pkcs8: String,
    pub signs_from: Timestamp,
    pub published_until: Option<Timestamp>,
}

impl KeyRing {
    pub fn new(key: SigningKey, now: Timestamp) -> KeyRing {
        KeyRing(vec![SigningKey { signs_from: now, ..key }])
    }

    /// A key that waits for its turn is used instead of `fresh`, because verifiers may know it already.
    pub fn rotate(&mut self, fresh: SigningKey, now: Timestamp, at_once: bool) -> Result<(), IssuerError> {
        self.0 = self.published(now).cloned().collect();
        if !matches!(&self.0[..], [.., _, next] if next.signs_from > now) {
            if self.0.len() >= KEYS_MAX {
                return Err(IssuerError::TooManyKeys);
            }
            self.0.push(SigningKey { signs_from: now + NOTICE, ..fresh });
        }
        if let [.., current, next] = &mut self.0[..] {
            if at_once {
                next.signs_from = now;
            }
            current.published_until = Some(next.signs_from + LIFETIME_MAX + MARGIN);
        }
        Ok(())
    }

    pub fn signer(&self, now: Timestamp) -> &SigningKey {
        self.0.iter().rfind(|key| key.signs_from <= now).unwrap_or(&self.0[0])
    }

    pub fn published(&self, now: Timestamp) -> impl Iterator<Item = &SigningKey> {
        self.0.iter().filter(move |key| key.published_until.is_none_or(|end| now < end))
    }
}

impl SigningKey {
    pub async fn generate() -> SigningKey {
        let generated = orc_runtime::blocking(|| RsaKeyPair::generate(KeySize::Rsa2048)).await;
        let pair = generated.expect("the task does not panic").expect("the system provides randomness");
        let public: &[u8] = pair.public_key().as_ref();
        let modulus = public.strip_prefix(BEFORE_MODULUS).and_then(|rest| rest.strip_suffix(AFTER_MODULUS));
        let pkcs8 = URL_SAFE_NO_PAD.encode(pair.as_der().expect("a new key can be encoded").as_ref());
        // A simulation cannot seed the key, and its log entries must have the same sizes in each replay.
        let width = if orc_runtime::SIMULATED { 2_048 } else { 0 };
        SigningKey {
            id: format!("{SIGNING_KEY_PREFIX}{}", Uuid::new_v4().simple()),
            modulus: URL_SAFE_NO_PAD.encode(modulus.expect("DER has one encoding for a key of this size")),
            pkcs8: format!("{pkcs8:width$}"),
            ..SigningKey::default()
        }
    }

    pub fn sign(&self, claims: &Value) -> Result<String, IssuerError> {
        let pair = URL_SAFE_NO_PAD
            .decode(self.pkcs8.trim_end())
            .ok()
            .and_then(|der| RsaKeyPair::from_pkcs8(&der).ok());
        Ok(jwt::sign(&pair.ok_or(IssuerError::Unreadable)?, Some(&self.id), claims))
    }
}

#[cfg(test)]
mod tests {
    use orc_internal::redaction::{Redactor, secret_in_patch};

    use super::*;

    const START: Timestamp = Timestamp(1_000);

    fn key(id: &str) -> SigningKey {
        SigningKey { id: id.to_owned(), ..SigningKey::default() }
    }

    #[test]
    fn a_key_is_published_a_day_before_its_use_and_until_its_tokens_have_expired() {
        let mut ring = KeyRing::new(key("a"), START);
        ring.rotate(key("b"), START, false).unwrap();
        ring.rotate(key("c"), START + MARGIN, false).unwrap();
        for (at, signer, published) in [
            (Timestamp(0), "a", "ab"),
            (Timestamp(999) + NOTICE, "a", "ab"),
            (START + NOTICE, "b", "ab"),
            (START + NOTICE + LIFETIME_MAX, "b", "ab"),
            (START + NOTICE + LIFETIME_MAX + MARGIN, "b", "b"),
        ] {
            let ids: String = ring.published(at).map(|key| key.id.as_str()).collect();
            assert_eq!((ring.signer(at).id.as_str(), ids.as_str()), (signer, published), "{at:?}");
        }
    }

    #[test]
    fn only_published_keys_count_towards_the_limit() {
        let mut ring = KeyRing::new(key("a"), START);
        for _ in 1..KEYS_MAX {
            ring.rotate(key("b"), START, true).unwrap();
        }
        assert_eq!(ring.rotate(key("c"), START, true), Err(IssuerError::TooManyKeys));
        ring.rotate(key("c"), START + NOTICE, true).unwrap();
        assert_eq!((ring.0.len(), ring.signer(START + NOTICE).id.as_str()), (2, "c"));
    }

    #[tokio::test]
    async fn a_token_is_found_without_knowing_it() {
        let token = SigningKey::generate().await.sign(&Value::Null).unwrap();
        let text = format!("ä={token}&b=x{token}. {token:.90}");
        assert_eq!(Redactor::default().redact(&text, &|_, _| false).unwrap().text, "ä=***&b=x***. ***");
        let in_patch = |patch: String| secret_in_patch(patch.as_bytes(), std::iter::empty());
        assert_eq!(in_patch(format!("+{token}\n")).as_deref(), Some("ORC_ID_TOKEN"));
        assert_eq!(in_patch(format!("-{token}\n+{token:.90}\n")), None);
    }
}
