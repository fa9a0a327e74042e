//! The requests about the cluster key that a rotation consists of. Each uses a new connection with mutual
//! TLS. A node never returns its key to a peer, and sends it only to the addresses of members.

use std::{sync::Arc, time::Duration};

use orc_domain::NodeId;
use orc_runtime::tls::{ClusterKey, KeyError, KeyId, KeySource, KeyState, Trust};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::{Replica, core::Core};
use crate::transport::{
    BoxFuture, InvitationError, LinkCounts, Redeem, Redeemed,
    message::{Request, Response, SecretText},
};

const CALL_TIMEOUT: Duration = Duration::from_secs(5);
const RELOAD_INTERVAL: Duration = Duration::from_secs(2);

/// Checks an invitation and marks it as used. It must call [`Replica::check_invitee`] in between.
pub type InvitationHandler = Arc<dyn Fn(Redeem) -> BoxFuture<Result<(), InvitationError>> + Send + Sync>;

#[derive(Debug, Serialize, Deserialize)]
pub enum KeyRequest {
    Status,
    /// Takes the next step, if the key is still in this state.
    Advance(#[serde(with = "WireState")] KeyState),
    /// Sends `Install` to this member.
    SendTo(NodeId),
    Install(SecretText),
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct KeyStatus {
    #[serde(with = "WireState")]
    pub state: KeyState,
    /// Whether the operator manages the key file.
    pub is_external: bool,
    pub links: LinkCounts,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "KeyState")]
enum WireState {
    Stable(#[serde(with = "WireId")] KeyId),
    Trusting {
        #[serde(with = "WireId")]
        old: KeyId,
        #[serde(with = "WireId")]
        new: KeyId,
    },
    Signing {
        #[serde(with = "WireId")]
        old: KeyId,
        #[serde(with = "WireId")]
        new: KeyId,
    },
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "KeyId")]
struct WireId(u64);

#[derive(Debug, Clone, Serialize, Deserialize, thiserror::Error)]
#[error("{node}: {reason}")]
pub struct KeyCallError {
    pub node: NodeId,
    pub reason: String,
}

fn failed(node: NodeId, reason: impl ToString) -> KeyCallError {
    KeyCallError { node, reason: reason.to_string() }
}

impl Replica {
    /// The cluster key, if the node started with one.
    pub fn trust(&self) -> Option<&Trust> {
        self.inner.core.peers.security().trust()
    }

    pub fn links(&self) -> LinkCounts {
        self.inner.core.peers.security().links()
    }

    /// Succeeds only if this node and the member accept each other's certificates.
    pub async fn key_status(&self, node: NodeId) -> Result<KeyStatus, KeyCallError> {
        self.key_call(node, KeyRequest::Status).await
    }

    /// Sends a request to a member, which may be this node. Returns the member's status after the request.
    pub async fn key_call(&self, node: NodeId, request: KeyRequest) -> Result<KeyStatus, KeyCallError> {
        let core = &self.inner.core;
        if node == core.node { serve(core, request).await } else { call(core, node, request).await }
    }

    pub fn set_invitation_handler(&self, handler: InvitationHandler) {
        *self.inner.service.invitations.write() = Some(handler);
    }

    /// Fails if the node could not join, so that the attempt does not use up its invitation.
    pub async fn check_invitee(&self, node: NodeId) -> Result<(), InvitationError> {
        let core = &self.inner.core;
        if core.members.was_ever_member(node.0).await {
            return Err(InvitationError::IdInUse);
        }
        if core.peers.security().is_rotating() { Err(InvitationError::Rotating) } else { Ok(()) }
    }
}

async fn call(core: &Core, node: NodeId, request: KeyRequest) -> Result<KeyStatus, KeyCallError> {
    let member = core.members.get(node.0).ok_or_else(|| failed(node, "it is not a member"))?;
    let address = core.peers.address(node.0).unwrap_or(member.peer_addr);
    match core.peers.call_once(&address, Some(node.0), &Request::Key(request), CALL_TIMEOUT).await {
        Ok(Response::Key(answer)) => answer,
        Ok(_) => Err(failed(node, "it sent an unexpected answer")),
        Err(error) => Err(failed(node, super::join::reason(&address, error))),
    }
}

pub(super) async fn serve(core: &Core, request: KeyRequest) -> Result<KeyStatus, KeyCallError> {
    let security = core.peers.security();
    let trust = security.trust().ok_or_else(|| failed(core.node, "it has no cluster key"))?;
    let is_external = trust.source() == KeySource::External;
    match request {
        // `reload` logs an unusable file. The answer then shows the key that is in use.
        KeyRequest::Status if is_external => drop(change(core, trust, Trust::reload).await),
        KeyRequest::Status => {}
        KeyRequest::Advance(from) => {
            let now_ms = core.clock.now().0;
            change(core, trust, move |trust| trust.advance(from, now_ms)).await?;
        }
        KeyRequest::SendTo(node) => {
            call(core, node, KeyRequest::Install(SecretText(trust.key().to_pem()))).await?;
        }
        KeyRequest::Install(text) => {
            change(core, trust, move |trust| trust.install(ClusterKey::parse(&text.0)?)).await?;
        }
    }
    let state = trust.key().state();
    if !state.is_stable() {
        // No admission begins from now on. After this wait, the caller can therefore find every member.
        core.members.wait_for_changes().await;
    }
    Ok(KeyStatus { state, is_external, links: security.links() })
}

async fn change(
    core: &Core,
    trust: &Trust,
    work: impl FnOnce(&Trust) -> Result<(), KeyError> + Send + 'static,
) -> Result<(), KeyCallError> {
    let (before, shared) = (trust.key().state(), trust.clone());
    let changed = orc_runtime::blocking(move || work(&shared)).await;
    let state = trust.key().state();
    if state != before {
        tracing::info!(%state, "the cluster key has changed");
    }
    changed.map_err(|error| failed(core.node, error))?.map_err(|error| failed(core.node, error))
}

/// Follows a key file that the operator manages. Each distinct failure is logged once.
pub(super) async fn reload(core: Arc<Core>, trust: Trust) {
    let mut logged = None;
    loop {
        sleep(RELOAD_INTERVAL).await;
        let reason = change(&core, &trust, Trust::reload).await.err().map(|error| error.reason);
        if reason.is_some() && reason != logged {
            tracing::warn!(reason, "the file of --cluster-key cannot be used: the node keeps its key");
        }
        logged = reason;
    }
}

pub(super) async fn redeem(core: Arc<Core>, handler: Option<InvitationHandler>, request: Redeem) -> Redeemed {
    let (handler, trust) = handler.zip(core.peers.security().trust()).ok_or(InvitationError::Unavailable)?;
    // The key is read first, so that an invitation never yields the key of a later rotation.
    let key = trust.key();
    handler(request).await?;
    Ok(SecretText(key.to_pem()))
}
