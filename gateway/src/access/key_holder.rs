//! Callers that prove with `orc --cluster-key` that they have the cluster key, and the tokens that they create.

use std::{collections::BTreeSet, sync::Arc};

use orc_api::credential::{self, Credential};
use orc_domain::{AccessToken, NewToken, Timestamp, TokenHash};
use orc_internal::derived_credential::DerivedCredential;
use orc_runtime::tls::KeyId;
use orc_services::access::credentials;

use crate::{
    Gateway,
    access::{Principal, authenticate::Authenticated, refusals::Reason, tokens::is_valid_token},
};

impl Gateway {
    pub(super) fn identify_key_holder(&self, given: &Credential<'_>, text: &str) -> Authenticated {
        let ends_at_s = credential::decode(given.id()).and_then(|id| u64::try_from(id).ok());
        let ends_at_s = ends_at_s.ok_or(Reason::Unknown)?;
        let derived = DerivedCredential::of_administrator(ends_at_s);
        let (key, _) = self.find_derived(&derived, &credentials::hash(text)).ok_or(Reason::Unknown)?;
        let ends_at = Timestamp(ends_at_s.saturating_mul(1_000));
        self.check_key_holder(key, ends_at).map(|()| Principal::KeyHolder { key, ends_at })
    }

    pub(super) fn check_key_holder(&self, key: KeyId, ends_at: Timestamp) -> Result<(), Reason> {
        let replica = self.cluster.replica();
        if !replica.trust().is_some_and(|trust| trust.key().trusts(key)) {
            return Err(Reason::Unknown);
        }
        if replica.wall_time() < ends_at { Ok(()) } else { Err(Reason::Expired("--cluster-key".into())) }
    }

    /// Gives a new token a secret that [`Gateway::earlier_token`] can compute again, and returns its text.
    pub(super) fn derive_token(&self, new: &mut NewToken) -> Option<String> {
        let derived = DerivedCredential::of_token(new.id.as_str());
        let text = derived.text(&self.cluster.replica().trust()?.key().derive(&derived.purpose()).bytes);
        new.hash = TokenHash(credentials::hash(&text));
        Some(text)
    }

    /// Finds the oldest valid token that a holder of the key has created with the same request, and its text.
    pub(super) fn earlier_token(&self, new: &NewToken) -> Option<(Arc<AccessToken>, String)> {
        let (access, now) = (self.cluster.access(), self.cluster.now());
        let rows = access.tokens.values().filter(|row| is_valid_token(row, now) && fulfils(row, new));
        let with_text = rows.filter_map(|row| {
            let (_, text) = self.find_derived(&DerivedCredential::of_token(row.id.as_str()), &row.hash.0)?;
            Some((row.clone(), text))
        });
        with_text.min_by_key(|(row, _)| row.created_at)
    }

    /// Finds the trusted key that gives a credential this hash, and the credential's text.
    fn find_derived(&self, derived: &DerivedCredential, hash: &[u8; 32]) -> Option<(KeyId, String)> {
        let (key, purpose) = (self.cluster.replica().trust()?.key(), derived.purpose());
        let trusted = key.derive_all(&purpose).filter(|secret| secret.retired_at_ms.is_none());
        trusted
            .map(|secret| (secret.id, derived.text(&secret.bytes)))
            .find(|(_, text)| credentials::matches(text, hash))
    }
}

fn fulfils(row: &AccessToken, new: &NewToken) -> bool {
    let ttl_ms = row.expires_at.map(|end| u128::from(end.0.saturating_sub(row.created_at.0)));
    row.name == new.name
        && BTreeSet::from_iter(&row.roles) == BTreeSet::from_iter(&new.roles)
        && (&row.limits, &row.repositories) == (&new.limits, &new.repositories)
        && ttl_ms == new.ttl.map(|ttl| ttl.as_millis())
}
