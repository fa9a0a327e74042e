//! Joins a new node to a cluster, and announces the addresses of a node to the other members.

use std::{sync::Arc, time::Duration};

use tokio::time::{Instant, sleep};
use uuid::Uuid;

use super::{
    StartFailure,
    core::{Core, LeaderRoute},
};
use crate::{
    membership::{Change, MembershipError},
    transport::{
        CallError, Local, Refusal, ask_once,
        message::{Joiner, Request, Response},
    },
};

const TRY_EVERY: Duration = Duration::from_millis(250);
const JOIN_REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
const ADMISSION_TIMEOUT: Duration = Duration::from_secs(15);
const ANNOUNCE_EVERY: Duration = Duration::from_secs(1);

/// Asks the nodes at these addresses for their cluster id. Fails at once if the cluster already knows this
/// node id.
pub(super) async fn discover(
    addresses: &[String],
    node: u64,
    time_limit: Duration,
) -> Result<Uuid, StartFailure> {
    let unjoined = Local { node, incarnation: Uuid::nil(), cluster: None };
    let until = Instant::now() + time_limit;
    let mut last = String::from("no address was given");
    loop {
        for address in addresses {
            match ask_once(address, unjoined, &Request::Cluster { node }, JOIN_REQUEST_TIMEOUT).await {
                Ok(Response::Cluster { known: true, .. }) => {
                    return Err(StartFailure::Refused(MembershipError::IdInUse { node }));
                }
                Ok(Response::Cluster { cluster, known: false }) => return Ok(cluster),
                Ok(_) => last = format!("{address} sent an unexpected answer"),
                Err(error) => last = format!("{address}: {}", reason(error)),
            }
        }
        if Instant::now() >= until {
            return Err(StartFailure::NotJoined(last));
        }
        sleep(TRY_EVERY).await;
    }
}

/// Asks the nodes at these addresses to admit this node, and retries until `time_limit` has passed. Each
/// attempt first checks whether this node is already a member, because the response to an earlier attempt may
/// have been lost. This node may even have become the leader in the meantime.
pub(super) async fn join(
    core: &Core,
    addresses: &[String],
    time_limit: Duration,
) -> Result<(), StartFailure> {
    let node = core.node.0;
    let request = Request::Join(Joiner { node, member: core.me.clone() });
    let until = Instant::now() + time_limit;
    let mut last = String::from("no address was given");
    loop {
        for address in addresses {
            if core.members.has_applied(node, &core.me) {
                return Ok(());
            }
            match ask_once(address, core.peers.local(), &request, ADMISSION_TIMEOUT).await {
                Ok(Response::Changed(Ok(()))) => return Ok(()),
                Ok(Response::Changed(Err(error @ MembershipError::IdInUse { .. }))) => {
                    return Err(StartFailure::Refused(error));
                }
                Ok(Response::Changed(Err(error))) => last = format!("{address}: {error}"),
                Ok(_) => last = format!("{address} sent an unexpected answer"),
                Err(CallError::Refused { refusal: Refusal::WrongIncarnation, .. }) => {
                    return Err(StartFailure::Refused(MembershipError::IdInUse { node }));
                }
                Err(error) => last = format!("{address}: {}", reason(error)),
            }
        }
        if Instant::now() >= until {
            return Err(StartFailure::NotJoined(last));
        }
        sleep(TRY_EVERY).await;
    }
}

fn reason(error: CallError) -> String {
    match error {
        CallError::Unreachable { reason, .. } => reason,
        CallError::Refused { refusal, .. } => refusal.to_string(),
        error => error.to_string(),
    }
}

/// Sends the identity and addresses of this node to the cluster until they appear in the applied membership.
/// An uncommitted admission is not enough, because it can be lost if the leader fails.
pub(super) async fn announce(core: Arc<Core>, joins: Vec<String>) {
    let node = core.node.0;
    let joiner = Joiner { node, member: core.me.clone() };
    let request = Request::Join(joiner.clone());
    while !core.members.has_applied(node, &core.me) {
        sleep(ANNOUNCE_EVERY).await;
        if core.leader_route() == LeaderRoute::Here {
            let _ = core.members.change(Change::Add(joiner.clone())).await;
            continue;
        }
        let others = core.members.others(node).into_values().map(|member| member.peer_addr);
        for address in others.chain(joins.iter().cloned()) {
            match ask_once(&address, core.peers.local(), &request, ADMISSION_TIMEOUT).await {
                Ok(Response::Changed(Ok(()))) => break,
                Ok(Response::Changed(Err(error @ MembershipError::IdInUse { .. }))) => {
                    return tracing::error!(%error, "this node does not belong to the cluster");
                }
                // Try the next node.
                Ok(_) | Err(_) => {}
            }
        }
    }
}
