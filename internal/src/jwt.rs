//! Signs JSON Web Tokens with RS256, for GitHub Apps and for identity tokens.

use aws_lc_rs::{
    rand::SystemRandom,
    signature::{RSA_PKCS1_SHA256, RsaKeyPair},
};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use serde_json::Value;

/// The header begins with `key_id`, by which [redaction](crate::redaction) recognizes an identity token.
#[must_use]
pub fn sign(key: &RsaKeyPair, key_id: Option<&str>, claims: &Value) -> String {
    let key_id = key_id.map(|id| format!(r#""kid":{},"#, Value::from(id))).unwrap_or_default();
    let header = format!(r#"{{{key_id}"alg":"RS256","typ":"JWT"}}"#);
    let signed = [header, claims.to_string()].map(|part| URL_SAFE_NO_PAD.encode(part)).join(".");
    let mut signature = vec![0; key.public_modulus_len()];
    key.sign(&RSA_PKCS1_SHA256, &SystemRandom::new(), signed.as_bytes(), &mut signature)
        .expect("the key is valid, and the signature has the length of its modulus");
    format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature))
}
