//! Describes the issuer to administrators and to the verifiers of its tokens.

use std::time::Duration;

use orc_api::{DiscoveryDocument, IssuerView, JsonWebKey, JsonWebKeySet, SigningKeyView, paths};

use super::{Issuer, IssuerError, active, keys::EXPONENT, read, require_access, token::CLAIMS};
use crate::{render::time, replica::Cluster};

const LEADER_TIMEOUT: Duration = Duration::from_secs(1);

pub fn view(cluster: &Cluster) -> IssuerView {
    let (setting, now, mut view) = (read(cluster), cluster.now(), IssuerView::default());
    view.issuer = setting.value.as_ref().map(|issuer| issuer.url.clone());
    view.reason = active(&setting).and(require_access(cluster)).err().map(|error| error.to_string());
    view.enabled = view.reason.is_none();
    let Ok(Issuer { keys, .. }) = active(&setting) else { return view };
    for key in keys.published(now) {
        let status = match key.id == keys.signer(now).id {
            true => "signing",
            false if key.signs_from > now => "next",
            false => "retired",
        };
        let mut shown = SigningKeyView::default();
        (shown.id, shown.status) = (key.id.clone(), status.to_owned());
        (shown.signs_from, shown.published_until) = (time(key.signs_from), key.published_until.map(time));
        view.keys.push(shown);
    }
    view
}

pub async fn discovery(cluster: &Cluster) -> Result<Option<DiscoveryDocument>, IssuerError> {
    let Some(issuer) = latest(cluster).await? else { return Ok(None) };
    let mut document = DiscoveryDocument::default();
    document.jwks_uri = format!("{}{}", issuer.url, paths::ISSUER_KEYS);
    document.issuer = issuer.url;
    document.response_types_supported = vec!["id_token".to_owned()];
    document.subject_types_supported = vec!["public".to_owned()];
    document.id_token_signing_alg_values_supported = vec!["RS256".to_owned()];
    document.claims_supported = CLAIMS.split(' ').map(str::to_owned).collect();
    Ok(Some(document))
}

/// Without an issuer the set is empty. After an error, a verifier might keep the keys that it has cached.
pub async fn public_keys(cluster: &Cluster) -> Result<JsonWebKeySet, IssuerError> {
    let (issuer, mut set) = (latest(cluster).await?, JsonWebKeySet::default());
    for key in issuer.iter().flat_map(|issuer| issuer.keys.published(cluster.now())) {
        let mut public = JsonWebKey::default();
        [public.kty, public.alg, public.usage, public.e] =
            ["RSA", "RS256", "sig", EXPONENT].map(str::to_owned);
        (public.kid, public.n) = (key.id.clone(), key.modulus.clone());
        set.keys.push(public);
    }
    Ok(set)
}

/// Another node may have signed with a new key a moment ago. Without a leader, this node publishes the keys that it
/// has, but never claims that there are none.
async fn latest(cluster: &Cluster) -> Result<Option<Issuer>, IssuerError> {
    let is_current = matches!(tokio::time::timeout(LEADER_TIMEOUT, cluster.read_barrier()).await, Ok(Ok(())));
    match active(&read(cluster)) {
        Ok(issuer) => Ok(Some(issuer.clone())),
        Err(IssuerError::Disabled | IssuerError::Restored) if is_current => Ok(None),
        Err(_) => Err(IssuerError::KeysUnknown),
    }
}
