//! Sets the initial configuration and rules version of a new cluster. The node that bootstraps the cluster
//! proposes both.

use std::time::Duration;

use orc_actors::ProposerHandle;
use orc_domain::{Command, Idempotency, IdempotencyKey, Proposal, Rules, Unavailable};
use tokio::time::sleep;

use super::ServerError;
use crate::config::ServerConfig;
use orc_gateway::replica::Cluster;

/// A fixed idempotency key ensures that the initial configuration is applied only once, even if the node
/// restarts.
const KEY: Idempotency = Idempotency { key: IdempotencyKey(*b"orc first config"), request: 0 };
const PAUSE: Duration = Duration::from_millis(100);
/// The number of events that the initial configuration emits.
const EVENTS_OF_CONFIG: u64 = 1;

/// Sets up a new cluster. Does nothing if the cluster is already set up or its configuration has been
/// changed.
pub async fn set_up(
    cluster: &Cluster,
    proposer: &ProposerHandle,
    config: &ServerConfig,
    is_first_start: bool,
) -> Result<(), ServerError> {
    // Apply the initial configuration only to a new cluster, which is one that has no events yet.
    if cluster.last_seq() == 0 && *cluster.config() != config.cluster {
        let command = Command::Configure(Box::new(config.cluster.clone()));
        propose(proposer, Proposal { command, idempotency: Some(KEY) }).await?;
    }
    // Nodes that start together may have joined by now. After a restart, however, other members might run an
    // older release, so only a node that is still alone completes an interrupted setup.
    let is_unused = cluster.members() == [cluster.node()] && cluster.last_seq() <= EVENTS_OF_CONFIG;
    if (is_first_start || is_unused) && cluster.rules() == Rules::V0 {
        propose(proposer, Command::RaiseRules { to: config.rules }.into()).await?;
    }
    Ok(())
}

async fn propose(proposer: &ProposerHandle, proposal: Proposal) -> Result<(), ServerError> {
    loop {
        match proposer.propose(proposal.clone()).await {
            Ok(outcome) => return outcome.result.map(|_| ()).map_err(ServerError::Settings),
            Err(Unavailable::ShuttingDown) => return Ok(()),
            Err(reason) => {
                tracing::debug!(%reason, "the first configuration of the cluster could not be proposed yet");
                sleep(PAUSE).await;
            }
        }
    }
}
