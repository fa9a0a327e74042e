//! The cluster as an issuer of identity tokens: its address, and the changes of its keys. See decision 107.

mod documents;
mod keys;
pub(crate) mod token;

pub use documents::{discovery, public_keys, view};
use orc_domain::{AccessCommand, AccessMode, Note};
use serde::{Deserialize, Serialize};

use self::keys::{KEYS_MAX, KeyRing, SigningKey};
use crate::{
    replica::Cluster,
    secrets::{Cipher, Setting},
};

pub(crate) const SETTING: &str = "identity";
const URL_BYTES_MAX: usize = 255;

/// The stored value.
#[derive(Clone, Serialize, Deserialize)]
struct Issuer {
    url: String,
    keys: KeyRing,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum IssuerError {
    #[error("identity tokens are not enabled: run `orc identity enable --issuer URL`")]
    Disabled,
    #[error(
        "the cluster was restored, so it issues no identity tokens: run `orc identity enable --issuer URL`"
    )]
    Restored,
    #[error("the cluster's key does not decrypt the signing keys: run `orc identity enable --issuer URL`")]
    Unreadable,
    #[error("identity tokens need access control, or any caller could get one: run `orc access on`")]
    AccessOff,
    #[error(
        "an issuer is an address such as https://id.example.test/orc, without a query, of at most {URL_BYTES_MAX} bytes"
    )]
    InvalidUrl,
    #[error(
        "{KEYS_MAX} signing keys are published already: `orc identity get` shows when the oldest is withdrawn"
    )]
    TooManyKeys,
    #[error("this node has no leader, or cannot decrypt the signing keys: ask another node")]
    KeysUnknown,
}

/// Keeps the keys that are in use. Keys from a backup are replaced, because they may have been withdrawn since.
pub async fn enable(cluster: &Cluster, cipher: &Cipher, url: &str) -> Result<AccessCommand, IssuerError> {
    let url = checked_url(url).ok_or(IssuerError::InvalidUrl)?;
    require_access(cluster)?;
    let setting = read(cluster);
    let keys = match active(&setting) {
        Ok(issuer) => issuer.keys.clone(),
        Err(_) => KeyRing::new(SigningKey::generate().await, cluster.now()),
    };
    Ok(setting.replace(cipher, &Issuer { url: url.to_owned(), keys }, note("identity.enable", url)))
}

pub async fn rotate(cluster: &Cluster, cipher: &Cipher, at_once: bool) -> Result<AccessCommand, IssuerError> {
    let setting = read(cluster);
    let mut issuer = active(&setting)?.clone();
    issuer.keys.rotate(SigningKey::generate().await, cluster.now(), at_once)?;
    Ok(setting.replace(cipher, &issuer, note("identity.rotate", &issuer.url)))
}

pub fn disable(cluster: &Cluster) -> AccessCommand {
    let setting = read(cluster);
    setting.remove(note("identity.disable", setting.value.as_ref().map_or("cluster", |issuer| &issuer.url)))
}

fn checked_url(url: &str) -> Option<&str> {
    let url = url.trim_end_matches('/');
    let is_plain = |part: &str| {
        let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~:[]".contains(&byte);
        !matches!(part, "" | "." | "..") && !part.starts_with(':') && part.bytes().all(is_legal)
    };
    (url.len() <= URL_BYTES_MAX && url.strip_prefix("https://")?.split('/').all(is_plain)).then_some(url)
}

fn require_access(cluster: &Cluster) -> Result<(), IssuerError> {
    if cluster.access_mode() == AccessMode::On { Ok(()) } else { Err(IssuerError::AccessOff) }
}

fn read(cluster: &Cluster) -> Setting<Issuer> {
    Setting::read(cluster, SETTING)
}

fn active(setting: &Setting<Issuer>) -> Result<&Issuer, IssuerError> {
    match &setting.row {
        None => Err(IssuerError::Disabled),
        Some(row) if row.is_from_backup => Err(IssuerError::Restored),
        Some(_) => setting.value.as_ref().ok_or(IssuerError::Unreadable),
    }
}

fn note(what: &str, subject: &str) -> Note {
    Note { what: what.into(), subject: subject.into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_issuer_is_a_plain_https_address() {
        assert_eq!(checked_url("https://a.test:8443/orc/"), Some("https://a.test:8443/orc"));
        assert_eq!(checked_url("http://a.test"), None);
        for rest in
            ["", ":1", "a.test?b", "a.test#b", "ann@a.test", "a.test/../b", &"a".repeat(URL_BYTES_MAX)]
        {
            assert_eq!(checked_url(&format!("https://{rest}")), None, "{rest}");
        }
    }
}
