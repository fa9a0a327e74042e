//! Redeems invitations: a new node presents one on the peer port, and receives the cluster key.

use orc_api::credential::{Credential, Kind};
use orc_domain::{AccessCommand, Command, NodeId, TokenKind};
use orc_raft::{
    replica::{self, StartFailure, Timings},
    transport::{InvitationError, Redeem, message::SecretText},
};
use orc_runtime::tls::ClusterKey;

use super::credentials;
use crate::{Proposer, replica::Cluster};

/// Asks the nodes at these peer addresses for the cluster key. This uses up the invitation.
pub async fn fetch_key(
    addresses: &[String],
    node: NodeId,
    invitation: &str,
) -> Result<ClusterKey, StartFailure> {
    let pin = parse(invitation)?.suffix();
    let request = Redeem { node: node.0, invitation: SecretText(invitation.to_owned()) };
    replica::redeem(addresses, pin, &request, Timings::default().join_timeout).await
}

/// Whether this is an invitation to a cluster that has another key.
pub fn names_other_key(invitation: &str, key: &ClusterKey) -> bool {
    parse(invitation).is_ok_and(|invitation| invitation.suffix() != key.pin())
}

pub(crate) async fn accept(
    cluster: &Cluster,
    proposer: &Proposer,
    request: Redeem,
) -> Result<(), InvitationError> {
    let (node, text) = (NodeId(request.node), request.invitation.0);
    let invitation = parse(&text)?;
    let id = invitation.id().parse().map_err(|_| InvitationError::Malformed)?;
    cluster.read_barrier().await.map_err(|_| InvitationError::Unavailable)?;
    cluster
        .token(&id)
        .filter(|row| row.kind == TokenKind::Invite && row.is_valid(cluster.now()))
        .filter(|row| credentials::matches(&text, &row.hash.0))
        .ok_or(InvitationError::Ended)?;
    cluster.replica().check_invitee(node).await?;
    // A rotation ends all earlier invitations, even for a caller that ignores their pin.
    if cluster.replica().trust().is_none_or(|trust| trust.key().pin() != invitation.suffix()) {
        return Err(InvitationError::OtherKey);
    }
    let outcome = proposer.propose(Command::from(AccessCommand::UseInvite { id, node })).await;
    outcome.map_err(|_| InvitationError::Unavailable)?.result.map_err(|_| InvitationError::Ended)?;
    tracing::info!(%node, invitation = %id, "an invited node receives the cluster key");
    Ok(())
}

fn parse(text: &str) -> Result<Credential<'_>, InvitationError> {
    Credential::parse(text)
        .filter(|parsed| parsed.kind() == Kind::Invitation)
        .ok_or(InvitationError::Malformed)
}
