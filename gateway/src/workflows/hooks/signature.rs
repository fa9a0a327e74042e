//! Authenticates a delivery. The headers show which signature scheme the sender uses, so a hook needs only
//! its secret as configuration.

use base64::{Engine, engine::general_purpose::STANDARD_NO_PAD};
use hmac::{Hmac, KeyInit, Mac};
use serde::Deserialize;
use sha2::Sha256;
use warp::http::HeaderMap;

/// The maximum difference between a signed timestamp and this node's clock. The limit prevents replays of a
/// captured request.
const TOLERANCE_SECONDS: u64 = 300;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Scheme {
    GitHub,
    /// The Standard Webhooks scheme. The string is the prefix of the header names.
    Standard(&'static str),
    Stripe,
    Linear,
    /// GitLab sends the secret itself instead of a signature.
    GitLabToken,
}

const SCHEMES: [(&str, Scheme); 6] = [
    ("x-hub-signature-256", Scheme::GitHub),
    ("webhook-signature", Scheme::Standard("webhook")),
    ("svix-signature", Scheme::Standard("svix")),
    ("stripe-signature", Scheme::Stripe),
    ("linear-signature", Scheme::Linear),
    ("x-gitlab-token", Scheme::GitLabToken),
];

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum SignatureError {
    #[error("the call has no signature: expected one of the headers {}", SCHEMES.map(|(name, _)| name).join(", "))]
    Missing,
    #[error("the header {0} does not fit the body and the hook's secret")]
    Wrong(&'static str),
    #[error("the signed time is {0} s away from this node's clock, the limit is {TOLERANCE_SECONDS} s")]
    Stale(u64),
}

pub(super) struct SignedRequest<'r> {
    pub(super) headers: &'r HeaderMap,
    pub(super) body: &'r [u8],
}

impl SignedRequest<'_> {
    /// Returns the scheme by which the sender has proved that it knows the secret.
    pub(super) fn verify(&self, secret: &str, now_seconds: u64) -> Result<Scheme, SignatureError> {
        let mut error = SignatureError::Missing;
        for (name, scheme) in SCHEMES.into_iter().filter(|(name, _)| self.headers.contains_key(*name)) {
            let value = self.header(name);
            if self.fits(scheme, value, secret) {
                let distance = self.signed_at(scheme, value).map_or(0, |at| at.abs_diff(now_seconds));
                return if distance > TOLERANCE_SECONDS {
                    Err(SignatureError::Stale(distance))
                } else {
                    Ok(scheme)
                };
            }
            error = SignatureError::Wrong(name);
            // Except for GitHub, try the next scheme after a mismatch. GitLab can send both a standard
            // signature and a token, and the hook's secret matches only one of them.
            if scheme == Scheme::GitHub {
                break;
            }
        }
        Err(error)
    }

    fn fits(&self, scheme: Scheme, value: &str, secret: &str) -> bool {
        let key = secret.as_bytes();
        match scheme {
            Scheme::GitHub => {
                is_among(&mac(key, "", self.body), value.strip_prefix("sha256=").and_then(from_hex))
            }
            Scheme::Linear => is_among(&mac(key, "", self.body), from_hex(value)),
            Scheme::Stripe => {
                let head = format!("{}.", fields(value, ',', "t=").next().unwrap_or_default());
                is_among(&mac(key, &head, self.body), fields(value, ',', "v1=").filter_map(from_hex))
            }
            Scheme::Standard(prefix) => {
                let [id, time] = ["id", "timestamp"].map(|name| self.header(&format!("{prefix}-{name}")));
                let head = format!("{id}.{time}.");
                // Standard Webhooks specifies a base64-encoded key, but some services sign with the undecoded
                // secret.
                let decoded = from_base64(secret.strip_prefix("whsec_").unwrap_or(secret));
                let mut keys = decoded.as_deref().into_iter().chain([key]);
                keys.any(|key| {
                    is_among(&mac(key, &head, self.body), fields(value, ' ', "v1,").filter_map(from_base64))
                })
            }
            Scheme::GitLabToken => {
                is_among(&mac(key, secret, &[]), [mac(key, value, &[]).finalize().into_bytes().to_vec()])
            }
        }
    }

    /// The signed time in seconds since 1970, if the scheme has one. An unreadable header counts as 0.
    fn signed_at(&self, scheme: Scheme, value: &str) -> Option<u64> {
        #[derive(Deserialize)]
        #[serde(rename_all = "camelCase")]
        struct LinearBody {
            webhook_timestamp: u64,
        }
        let seconds = |text: &str| Some(text.parse().unwrap_or(0));
        match scheme {
            Scheme::GitHub | Scheme::GitLabToken => None,
            Scheme::Stripe => seconds(fields(value, ',', "t=").next().unwrap_or_default()),
            Scheme::Standard(prefix) => seconds(self.header(&format!("{prefix}-timestamp"))),
            Scheme::Linear => {
                Some(serde_json::from_slice::<LinearBody>(self.body).ok()?.webhook_timestamp / 1000)
            }
        }
    }

    fn header(&self, name: &str) -> &str {
        self.headers.get(name).and_then(|value| str::from_utf8(value.as_bytes()).ok()).unwrap_or_default()
    }
}

/// Returns the list entries that start with the prefix. A sender lists several signatures while it rotates a
/// secret.
fn fields<'v>(list: &'v str, separator: char, prefix: &'static str) -> impl Iterator<Item = &'v str> {
    list.split(separator).filter_map(move |field| field.trim().strip_prefix(prefix))
}

fn mac(key: &[u8], head: &str, body: &[u8]) -> Hmac<Sha256> {
    let mac = Hmac::<Sha256>::new_from_slice(key).expect("HMAC accepts keys of any length");
    mac.chain_update(head).chain_update(body)
}

/// Each comparison takes constant time.
fn is_among(expected: &Hmac<Sha256>, signatures: impl IntoIterator<Item = Vec<u8>>) -> bool {
    signatures.into_iter().any(|signature| expected.clone().verify_slice(&signature).is_ok())
}

fn from_hex(text: &str) -> Option<Vec<u8>> {
    hex::decode(text).ok()
}

fn from_base64(text: &str) -> Option<Vec<u8>> {
    STANDARD_NO_PAD.decode(text.trim_end_matches('=')).ok().filter(|bytes| !bytes.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECRET: &str = "whsec_c2VjcmV0IG9mIGEgdGVzdA==";
    const BODY: &str = r#"{"webhookTimestamp":1700000000000}"#;
    const NOW: u64 = 1_700_000_000;

    fn verify(lines: &str, body: &str, secret: &str, now: u64) -> Result<Scheme, SignatureError> {
        let pairs = lines.lines().filter_map(|line| line.split_once(": "));
        let headers =
            pairs.map(|(name, value)| (name.parse().expect("a name"), value.parse().expect("a value")));
        SignedRequest { headers: &headers.collect(), body: body.as_bytes() }.verify(secret, now)
    }

    #[test]
    fn each_scheme_checks_the_secret_the_body_and_the_time() {
        let standard = "webhook-id: msg_1\nwebhook-timestamp: 1700000000\n\
                        webhook-signature: v1,AAAA v1,CfKUgX8sgT3x1bWVx7DG4SwYp2dsjcUPdbJ2rUz+Zfk=";
        let stripe = "stripe-signature: t=1700000000,v1=00,\
                      v1=d424315aa5038ea78c017afa51f4c70662da5c51624151f6e9b7bc29c750aa93";
        let linear = "linear-signature: 5d171df687250d8e95900a038241742ef990536207ba41a8e576564a167cf790";
        for (headers, scheme) in [
            (standard, Scheme::Standard("webhook")),
            (&standard.replace("webhook", "svix"), Scheme::Standard("svix")),
            (stripe, Scheme::Stripe),
            (linear, Scheme::Linear),
        ] {
            assert_eq!(verify(headers, BODY, SECRET, NOW + 300), Ok(scheme));
            for now in [NOW - 301, NOW + 301] {
                assert_eq!(verify(headers, BODY, SECRET, now), Err(SignatureError::Stale(301)));
            }
            for (body, secret) in [("{}", SECRET), (BODY, "whsec_b3RoZXI=")] {
                assert!(matches!(verify(headers, body, secret, NOW), Err(SignatureError::Wrong(_))));
            }
        }
        assert!(verify(&standard.replace("msg_1", "msg_2"), BODY, SECRET, NOW).is_err());
        assert!(verify(&stripe.replace("1700000000", "1700000001"), BODY, SECRET, NOW).is_err());
        let both = format!("{standard}\nx-gitlab-token: token");
        assert_eq!(verify(&both, BODY, "token", NOW), Ok(Scheme::GitLabToken));
    }

    #[test]
    fn an_empty_signature_is_rejected() {
        for (name, _) in SCHEMES {
            assert_eq!(verify(&format!("{name}: "), BODY, SECRET, NOW), Err(SignatureError::Wrong(name)));
        }
    }
}
