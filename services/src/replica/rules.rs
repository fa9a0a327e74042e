//! Upgrades the cluster's rules, which define how commands are applied. Each member is first asked which
//! version it supports, and a command then raises the version. A member that is too old to understand the
//! question blocks the upgrade.

use std::{collections::BTreeSet, time::Duration};

use futures::future::join_all;
use orc_actors::ProposerHandle;
use orc_domain::{Command, NodeId, Rejection, Rules, Unavailable};
use serde::{Deserialize, Serialize};

use crate::{peers::PeerRequest, replica::Cluster};

/// How long to wait for a member's answer.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct Answer {
    pub known_rules: u32,
}

#[derive(Debug, thiserror::Error)]
pub enum RaiseError {
    /// These members do not support newer rules, so they could not apply the log after an upgrade.
    #[error("{} cannot follow newer rules yet", names(.0))]
    Older(BTreeSet<NodeId>),
    /// These members did not answer.
    #[error("{} did not answer", names(.0))]
    Silent(BTreeSet<NodeId>),
    /// There is no leader or no quorum.
    #[error("the cluster cannot decide right now: {0}")]
    Unavailable(#[from] Unavailable),
    #[error("{0}")]
    Rejected(Rejection),
}

fn names(nodes: &BTreeSet<NodeId>) -> String {
    nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

/// Raises the rules to the newest version that all members support, and returns the resulting version.
///
/// # Errors
/// Fails if a member does not answer or does not support newer rules.
pub async fn raise(cluster: &Cluster, proposer: &ProposerHandle, agreed: Rules) -> Result<Rules, RaiseError> {
    cluster.read_barrier().await?;
    let current = cluster.rules();
    if current >= agreed {
        return Ok(current);
    }
    let common = common_rules(cluster, agreed, |known| known > current).await?;
    propose(cluster, proposer, common).await
}

impl Cluster {
    /// Raises the rules to exactly `wanted`. Returns `false` if the cluster had reached that version already.
    ///
    /// # Errors
    /// Fails if a member does not answer or does not support that version.
    pub async fn raise_rules_to(
        &self,
        proposer: &ProposerHandle,
        agreed: Rules,
        wanted: Rules,
    ) -> Result<bool, RaiseError> {
        self.read_barrier().await?;
        if self.rules() >= wanted {
            return Ok(false);
        }
        common_rules(self, agreed, |known| known >= wanted).await?;
        propose(self, proposer, wanted).await?;
        Ok(true)
    }
}

/// Returns the newest rules that all members support. Fails unless the rules of each member are sufficient.
async fn common_rules(
    cluster: &Cluster,
    agreed: Rules,
    is_sufficient: impl Fn(Rules) -> bool,
) -> Result<Rules, RaiseError> {
    let asked = cluster.members().into_iter().map(|node| async move {
        if node == cluster.node() { (node, Ok(Some(agreed))) } else { (node, ask(cluster, node).await) }
    });
    let (mut silent, mut older, mut common) = (BTreeSet::new(), BTreeSet::new(), agreed);
    for (node, known) in join_all(asked).await {
        match known {
            Err(_) => drop(silent.insert(node)),
            Ok(known) => {
                let known = known.unwrap_or(Rules::V0);
                common = common.min(known);
                if !is_sufficient(known) {
                    older.insert(node);
                }
            }
        }
    }
    if !older.is_empty() {
        return Err(RaiseError::Older(older));
    }
    if !silent.is_empty() {
        return Err(RaiseError::Silent(silent));
    }
    Ok(common)
}

async fn propose(cluster: &Cluster, proposer: &ProposerHandle, to: Rules) -> Result<Rules, RaiseError> {
    let outcome = proposer.propose(Command::RaiseRules { to }).await?;
    outcome.result.map_err(RaiseError::Rejected)?;
    cluster.wait_applied(outcome.rev).await?;
    tracing::info!(rules = to.number(), "the cluster decides by newer rules");
    Ok(cluster.rules())
}

/// Asks a member for the newest rules that it supports. Returns `None` if the member does not understand the
/// request.
async fn ask(cluster: &Cluster, node: NodeId) -> Result<Option<Rules>, Unavailable> {
    let bytes = cluster.ask(node, &PeerRequest::KnownRules {}, RESPONSE_TIMEOUT).await?;
    let answer = serde_json::from_slice::<Answer>(&bytes).ok();
    // An unknown version number means that the member is newer than this node.
    Ok(answer.map(|answer| Rules::numbered(answer.known_rules).unwrap_or(Rules::LATEST)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_report_their_rules() {
        assert_eq!(serde_json::to_vec(&Answer { known_rules: 0 }).unwrap(), br#"{"knownRules":0}"#);
        // A node that runs the first release sends this answer to any request that it does not know.
        assert!(serde_json::from_slice::<Answer>(br#""NotUnderstood""#).is_err());
    }
}
