//! Joins a new node to a cluster, and announces the addresses of a node to the other members.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use orc_runtime::{net::machines, tls::ClusterKey};
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use super::{
    StartFailure,
    core::{Core, LeaderRoute},
};
use crate::{
    membership::{Change, MembershipError},
    transport::{
        CallError, InvitationError, Local, Peers, Redeem, Refusal, Security,
        message::{Joiner, Request, Response},
        redeem_at,
    },
};

const TRY_EVERY: Duration = Duration::from_millis(250);
const JOIN_REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
const ADMISSION_TIMEOUT: Duration = Duration::from_secs(15);
/// Early failures are not logged as warnings, because nodes that start together need a moment to find each
/// other.
const LOG_AFTER: Duration = Duration::from_secs(1);
const LOG_EVERY: Duration = Duration::from_secs(15);
const ANNOUNCE_EVERY: Duration = Duration::from_secs(1);

/// Exchanges an invitation for the cluster key, at the first address whose key has this pin.
pub async fn redeem(
    addresses: &[String],
    pin: &str,
    request: &Redeem,
    time_limit: Duration,
) -> Result<ClusterKey, StartFailure> {
    let mut attempts = Attempts::new(time_limit);
    loop {
        let mut other_keys = 0;
        let addresses = machines(addresses).await;
        for address in &addresses {
            let reason = match redeem_at(address, pin, request).await {
                Ok(Ok(text)) => match ClusterKey::parse(&text.0) {
                    Ok(key) => return Ok(key),
                    Err(error) => return Err(StartFailure::NotJoined(format!("{address}: {error}"))),
                },
                Ok(Err(error @ InvitationError::OtherKey)) if other_keys + 1 < addresses.len() => {
                    other_keys += 1;
                    error.to_string()
                }
                Ok(Err(error @ InvitationError::Unavailable)) => error.to_string(),
                Ok(Err(error)) => return Err(error.into()),
                Err(error) => error.to_string(),
            };
            attempts.failed(address, &reason);
        }
        attempts.pause().await?;
    }
}

/// Asks the nodes at these addresses for their cluster id. Fails at once if the cluster already knows this
/// node id.
pub(super) async fn discover(
    addresses: &[String],
    node: u64,
    security: &Security,
    time_limit: Duration,
) -> Result<Uuid, StartFailure> {
    let unjoined = Peers::new(Local { node, incarnation: Uuid::nil(), cluster: None }, security.clone());
    let mut attempts = Attempts::new(time_limit);
    loop {
        for address in &machines(addresses).await {
            match unjoined.ask_once(address, &Request::Cluster { node }, JOIN_REQUEST_TIMEOUT).await {
                Ok(Response::Cluster { known: true, .. }) => {
                    return Err(StartFailure::Refused(MembershipError::IdInUse { node }));
                }
                Ok(Response::Cluster { cluster, known: false }) => return Ok(cluster),
                Ok(Response::Empty(_)) => attempts.failed(address, &Refusal::NotJoined.to_string()),
                Ok(_) => attempts.failed(address, "it sent an unexpected answer"),
                Err(error) => attempts.failed(address, &reason(address, error)),
            }
        }
        attempts.pause().await?;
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
    let mut attempts = Attempts::new(time_limit);
    loop {
        for address in &machines(addresses).await {
            if core.members.has_applied(node, &core.me) {
                return Ok(());
            }
            match core.peers.ask_once(address, &request, ADMISSION_TIMEOUT).await {
                Ok(Response::Changed(Ok(()))) => return Ok(()),
                Ok(Response::Changed(Err(error @ MembershipError::IdInUse { .. }))) => {
                    return Err(StartFailure::Refused(error));
                }
                Ok(Response::Changed(Err(error))) => attempts.failed(address, &error.to_string()),
                Ok(_) => attempts.failed(address, "it sent an unexpected answer"),
                Err(CallError::Refused { refusal: Refusal::WrongIncarnation, .. }) => {
                    return Err(StartFailure::Refused(MembershipError::IdInUse { node }));
                }
                Err(error) => attempts.failed(address, &reason(address, error)),
            }
        }
        attempts.pause().await?;
    }
}

/// Limits the attempts to join, and logs why they fail.
struct Attempts {
    started: Instant,
    time_limit: Duration,
    last: String,
    /// For each address, the earliest time at which another failure may be logged.
    log_at: BTreeMap<String, Instant>,
}

impl Attempts {
    fn new(time_limit: Duration) -> Attempts {
        Attempts {
            started: Instant::now(),
            time_limit,
            last: "no address was given".into(),
            log_at: BTreeMap::new(),
        }
    }

    fn failed(&mut self, address: &str, reason: &str) {
        self.last = format!("{address}: {reason}");
        let log_at = self.log_at.entry(address.to_owned()).or_insert(self.started + LOG_AFTER);
        if Instant::now() >= *log_at {
            *log_at = Instant::now() + LOG_EVERY;
            let seconds_left = self.time_limit.saturating_sub(self.started.elapsed()).as_secs();
            tracing::warn!(
                %address,
                reason,
                seconds_left,
                "this node cannot join yet: --join needs the peer address of a running member"
            );
        }
    }

    async fn pause(&self) -> Result<(), StartFailure> {
        if self.started.elapsed() >= self.time_limit {
            return Err(StartFailure::NotJoined(self.last.clone()));
        }
        sleep(TRY_EVERY).await;
        Ok(())
    }
}

pub(super) fn reason(address: &str, error: CallError) -> String {
    match error {
        CallError::Unreachable { reason, .. } => {
            reason.trim_start_matches(&format!("{address}: ")).to_owned()
        }
        CallError::Lost { .. } => "it does not answer".to_owned(),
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
        if !core.participates() {
            return;
        }
        if core.leader_route() == LeaderRoute::Here {
            let _ = core.change_members(Change::Add(joiner.clone())).await;
            continue;
        }
        let named = machines(&joins).await;
        let others = core.members.others(node).into_keys().filter_map(|other| core.peers.address(other));
        for address in others.chain(named) {
            match core.peers.ask_once(&address, &request, ADMISSION_TIMEOUT).await {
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
