//! Lets a node that has joined at the address of a dead member remove that member. See decision 114.

use std::time::Duration;

use orc_domain::{AccessCommand, Command, NodeId, Note};
use orc_raft::{error::ReadError, membership::MembershipError};
use tokio::time::sleep;

use crate::{
    Proposer, Services,
    artifacts::{ArtifactError, handover},
};

const TRY_EVERY: Duration = Duration::from_secs(1);

/// Why a member is not replaced yet.
#[derive(Debug, thiserror::Error)]
enum Obstacle {
    #[error(transparent)]
    Membership(#[from] MembershipError),
    #[error(transparent)]
    Files(#[from] ArtifactError),
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error("an agent's job needs the commit {0}, and no other node has it")]
    Commit(String),
}

/// Replaces each member at this node's address once it has been silent for `silence_min`. Never returns.
pub async fn run(services: Services, proposer: Proposer, silence_min: Duration) {
    let mut logged = None;
    loop {
        sleep(TRY_EVERY).await;
        let Some(&node) = services.cluster.replica().displaced().first() else { continue };
        match replace(&services, node, silence_min).await {
            Ok(()) => record(&proposer, node).await,
            Err(obstacle) => {
                let current = Some((node, obstacle.to_string()));
                if current != logged {
                    tracing::warn!(
                        %node,
                        reason = %obstacle,
                        "this node cannot replace the member at its address yet; `orc cluster remove --force` does not wait"
                    );
                }
                logged = current;
            }
        }
    }
}

/// Like `orc cluster remove`, this gives up no file that exists only on the member.
async fn replace(services: &Services, node: NodeId, silence_min: Duration) -> Result<(), Obstacle> {
    let needed = handover::prepare_removal(&services.artifacts, node).await?.unwrap_or_default();
    if let Some(sha) = services.repositories.stranded_commit(node).await? {
        return Err(Obstacle::Commit(sha));
    }
    Ok(services.cluster.replica().replace(node, silence_min, &needed).await?)
}

async fn record(proposer: &Proposer, node: NodeId) {
    tracing::info!(%node, "this node has replaced the member at its address");
    let note = AccessCommand::Note(Note { what: "cluster.replace".into(), subject: node.to_string().into() });
    if !proposer.propose(Command::from(note)).await.is_ok_and(|outcome| outcome.result.is_ok()) {
        tracing::warn!(%node, "a replacement may be missing from the audit log");
    }
}
