//! Detects that a client trusts a retired authority. Such an authority still verifies the nodes for some
//! rotations of the cluster key, although its key may have leaked.

use std::time::Duration;

use orc_client::{Client, Error, tls, wire::paths};

const PROBE_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the cluster's current authority if the client trusts an earlier one. The answer comes through a
/// verified connection. An operator's own authority never counts as retired.
pub(crate) async fn replacement(client: &Client) -> Result<Option<String>, Error> {
    let is_secure = |address: &String| address.to_ascii_lowercase().starts_with("https:");
    let Some(trusted) = client.ca_pem().filter(|_| client.nodes().iter().all(is_secure)) else {
        return Ok(None);
    };
    let current = match client.access().ca().await {
        Ok(current) => current,
        // A node without a cluster key has no authority, and a proxy may refuse the path.
        Err(error) if error.problem().is_some() && !error.is_retryable() => return Ok(None),
        Err(error) => return Err(error),
    };
    let certificates = trusted.split_inclusive("-----END CERTIFICATE-----\n");
    let others: String =
        certificates.filter(|pem| tls::fingerprint(pem) != tls::fingerprint(&current)).collect();
    let is_retired = !others.is_empty()
        && tls::fingerprint(&current).is_some()
        && verifies(client, &current).await?
        && verifies(client, &others).await?
        && !verifies(client, "").await?;
    Ok(is_retired.then_some(current))
}

/// Whether `ca` or the system's authorities verify the first node that is up.
async fn verifies(client: &Client, ca: &str) -> Result<bool, Error> {
    let mut result = Ok(false);
    for (attempts, address) in (1..).zip(client.nodes()) {
        let node =
            Client::builder().nodes([address]).ca(ca).without_token().timeout(PROBE_TIMEOUT).build()?;
        match node.probe(paths::HEALTHZ).await {
            Ok(_) => return Ok(true),
            Err(error) if tls::is_untrusted(&error) => return Ok(false),
            Err(last) => result = Err(Error::Unreachable { attempts, executed: Some(false), last }),
        }
    }
    result
}
