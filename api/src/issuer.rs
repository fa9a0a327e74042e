//! The cluster as an issuer of identity tokens.

use serde::{Deserialize, Serialize};

use super::Timestamp;

/// The name under which a step of an environment reads its identity token.
pub const ID_TOKEN_SECRET: &str = "ORC_ID_TOKEN";

/// The body of `PUT /identity`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct EnableIssuer {
    /// The `https` address below which verifiers find `/.well-known/openid-configuration`.
    pub issuer: String,
}

/// The body of `POST /identity/rotate`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RotateSigningKey {
    /// Whether the next key signs at once, instead of after a day.
    #[serde(default)]
    pub now: bool,
}

/// Whether the cluster issues identity tokens, and with which keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct IssuerView {
    /// Whether steps get tokens.
    pub enabled: bool,
    /// Why they get none, and what to do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The `iss` of the tokens.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issuer: Option<String>,
    /// The published keys, oldest first.
    pub keys: Vec<SigningKeyView>,
}

/// A key that signs identity tokens.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct SigningKeyView {
    /// The `kid` of its tokens.
    pub id: String,
    /// `next`, `signing` or `retired`.
    pub status: String,
    /// When the key begins to sign.
    pub signs_from: Timestamp,
    /// When the key is withdrawn. Absent until it has a successor.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub published_until: Option<Timestamp>,
}

/// The discovery document of OpenID Connect, which prescribes the names of its fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct DiscoveryDocument {
    /// The `iss` of the tokens.
    pub issuer: String,
    /// The address of the public keys.
    #[serde(rename = "jwks_uri")]
    pub jwks_uri: String,
    /// Only `id_token`.
    #[serde(rename = "response_types_supported")]
    pub response_types_supported: Vec<String>,
    /// Only `public`.
    #[serde(rename = "subject_types_supported")]
    pub subject_types_supported: Vec<String>,
    /// Only `RS256`.
    #[serde(rename = "id_token_signing_alg_values_supported")]
    pub id_token_signing_alg_values_supported: Vec<String>,
    /// The claims that a token can have.
    #[serde(rename = "claims_supported")]
    pub claims_supported: Vec<String>,
}

/// The public keys that verify identity tokens, as in RFC 7517.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct JsonWebKeySet {
    /// The keys, oldest first.
    pub keys: Vec<JsonWebKey>,
}

/// A public RSA key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct JsonWebKey {
    /// The id by which a token names the key.
    pub kid: String,
    /// Always `RSA`.
    pub kty: String,
    /// Always `RS256`.
    pub alg: String,
    /// Always `sig`.
    #[serde(rename = "use")]
    pub usage: String,
    /// The modulus, in URL-safe base64.
    pub n: String,
    /// The exponent, in URL-safe base64.
    pub e: String,
}
