//! Checks that this machine trusts no retired authority of the cluster.

use orc_client::tls;

use super::checks::{Finding, Severity};
use crate::{Failure, Global, authority, connect};

pub(super) async fn check(global: &Global) -> Result<Option<Finding>, Failure> {
    // The check `connection` reports nodes that do not answer.
    let current = authority::replacement(&connect::client(global)?).await.ok().flatten();
    Ok(current.as_deref().and_then(tls::fingerprint).map(|current| Finding {
        name: "authority",
        status: Severity::Warning,
        message: format!("this machine trusts a retired authority, whose key can pose as a node; the current one is {current}"),
        fix: Some("repeat `orc login`, or replace ORC_CA with the text of /api/v1/access/ca.pem".to_owned()),
    }))
}
