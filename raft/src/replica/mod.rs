//! [`Replica`] is the main interface of this crate. It starts, operates and stops one node of the cluster.

mod core;
mod dispatch;
mod exclusion;
mod forwarding;
mod founding;
mod handover;
mod isolation;
mod join;
mod keys;
mod leadership;
mod options;
mod reclaim;
mod service;
mod snapshots;
mod start;
mod status;
mod submit;
mod survey;
#[cfg(test)]
pub(crate) mod tests;
mod tls_policy;

use std::{net::SocketAddr, pin::Pin, sync::Arc, time::Duration};

use bytes::Bytes;
use orc_domain::{NodeId, Outcome, Proposal, Timestamp, Unavailable};
use parking_lot::Mutex;
use tokio::{
    sync::watch,
    task::JoinSet,
    time::{Instant, timeout},
};
use uuid::Uuid;

use self::{
    core::{Core, LeaderRoute},
    service::NodeService,
};
pub use orc_domain::Leadership;

pub use self::{
    exclusion::Exclusion,
    founding::{Decision, EmptyNode, Founding, Vacancy},
    handover::TransferError,
    join::redeem,
    keys::{InvitationHandler, KeyCallError, KeyRequest, KeyStatus},
    options::{DiskIsLow, DiskRoom, Limits, Mode, ReplicaOptions, StartFailure, Timings},
    survey::{Report, Standing},
};
use crate::{
    backup::{Backup, BackupError},
    membership::{Change, MembershipError, Replacement, displaced, has_full_vote, predecessor},
    phases::Phases,
    reads::{ReadIndex, SharedRead},
    status::{ClusterStatus, NodeStatus},
    store::StateReader,
    transport::{
        BoxFuture, CallError, Server,
        message::{Bulk, Joiner, Request, Response},
    },
};

const REMOVAL_TIMEOUT: Duration = Duration::from_secs(10);
const MEMBERSHIP_CHANGE_TIMEOUT: Duration = Duration::from_secs(12);

/// Answers peer requests that do not go through the log; see [`Replica::ask`].
pub type AskHandler = Arc<dyn Fn(NodeId, Vec<u8>) -> BoxFuture<Vec<u8>> + Send + Sync>;

/// Answers the requests of [`Replica::bulk`].
pub type BulkHandler = Arc<dyn Fn(Bulk) -> BoxFuture<Bulk> + Send + Sync>;

/// A handle to a running node. Clones share the node. Dropping the last clone stops the node abruptly, like
/// `kill -9`.
#[derive(Clone)]
pub struct Replica {
    inner: Arc<Inner>,
}

struct Inner {
    core: Arc<Core>,
    barrier: SharedRead,
    service: Arc<NodeService>,
    address: SocketAddr,
    /// Set to `None` when the node stops.
    alive: Mutex<Option<BackgroundTasks>>,
}

/// Owns the background tasks. Dropping this value stops them.
struct BackgroundTasks {
    _server: Server,
    tasks: JoinSet<()>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum NotReady {
    #[error("no leader is known")]
    NoLeader,
    #[error("this node leads and no majority of the nodes answers")]
    CutOff,
    #[error("this node cannot call the leader: open the leader's peer port for it")]
    Blocked,
    /// The node has not yet applied everything that was committed when it started.
    #[error("this node is still catching up")]
    CatchingUp,
    #[error("this node is stopping")]
    Stopping,
}

impl Replica {
    /// Starts a node from its existing data. If the data folder is empty, [`Mode`] decides what happens.
    pub fn start(
        options: ReplicaOptions,
    ) -> Pin<Box<dyn Future<Output = Result<Replica, StartFailure>> + Send>> {
        // Without the box, rustc would compile all of openraft in each calling crate, with that crate's settings.
        Box::pin(start::start(options))
    }

    pub fn node(&self) -> NodeId {
        self.inner.core.node
    }

    pub fn cluster(&self) -> Uuid {
        self.inner.core.peers.local().cluster.expect("a running node has a cluster")
    }

    /// The address on which this node listens for other nodes.
    pub fn peer_address(&self) -> SocketAddr {
        self.inner.address
    }

    /// The address at which other nodes reach this one.
    pub fn advertised(&self) -> &str {
        &self.inner.core.me.peer_addr
    }

    /// Submits the proposals in order, and returns one result for each. Proposals from separate calls are
    /// applied in call order, as long as the leader stays the same.
    pub fn submit(&self, proposals: Vec<Proposal>) -> BoxFuture<Vec<Result<Outcome, Unavailable>>> {
        submit::submit(&self.inner.core, &proposals)
    }

    /// Like [`Replica::submit`], for one proposal.
    pub fn propose(&self, proposal: &Proposal) -> BoxFuture<Result<Outcome, Unavailable>> {
        submit::propose(&self.inner.core, proposal)
    }

    /// Whether the task that sends queued proposals to the log is running.
    pub fn accepts_proposals(&self) -> bool {
        !self.inner.core.batcher.is_closed()
    }

    /// Waits until local reads see every write that any node acknowledged before this call. Returns the read
    /// index.
    pub async fn read_barrier(&self) -> ReadIndex {
        self.inner.barrier.get().await
    }

    /// Waits until `rev` is applied here, so that callers can read their own writes.
    pub async fn wait_applied(&self, rev: u64, time_limit: Duration) -> Result<(), Unavailable> {
        self.inner.core.wait_applied(rev, time_limit).await
    }

    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.inner.core.leadership.clone()
    }

    /// Holds `true` while this node has been without a leader for longer than an election takes, or cannot
    /// call its leader.
    pub fn isolation(&self) -> watch::Receiver<bool> {
        self.inner.core.isolated.subscribe()
    }

    /// Gives read access to this node's copy of the replicated state.
    pub fn reader(&self) -> &StateReader {
        &self.inner.core.reader
    }

    /// The current cluster time, according to this node.
    pub fn now(&self) -> Timestamp {
        self.inner.core.clock.now()
    }

    /// Moves the cluster time forward, for tests of workflows. It has an effect only on the leader.
    pub fn skip_time_to(&self, time: Timestamp) {
        self.reader().adopt_time(time);
    }

    /// The wall clock of this node, for times that other systems verify.
    pub fn wall_time(&self) -> Timestamp {
        crate::clock::wall_time()
    }

    /// How long this node has been running since it started or was last suspended. A peer's silence can be
    /// measured only within this period.
    pub fn awake_for(&self) -> Duration {
        self.inner.core.clock.ticks().since_leap
    }

    /// The members that have been silent for at least `longer_than`. Only the time since this node became the
    /// leader counts. The list is empty unless this node is the leader.
    pub fn silent_nodes(&self, longer_than: Duration) -> Vec<NodeId> {
        self.inner.core.silent_nodes(longer_than)
    }

    /// Whether this node is the leader but has not heard from a majority of voters for the duration `within`.
    pub fn lacks_majority(&self, within: Duration) -> bool {
        self.inner.core.lacks_majority(within)
    }

    /// The cluster members known to this node, including the node itself.
    pub fn members(&self) -> Vec<NodeId> {
        let core = &self.inner.core;
        core.members.others(core.node.0).into_keys().map(NodeId).chain([core.node]).collect()
    }

    /// The members that have a vote in the latest membership.
    pub fn voters(&self) -> Vec<NodeId> {
        let stored = self.inner.core.raft.server_metrics().borrow().membership_config.clone();
        stored.voter_ids().map(NodeId).collect()
    }

    /// Whether this node is a voter whose promotion is complete.
    pub fn has_full_vote(&self) -> bool {
        let stored = self.inner.core.raft.server_metrics().borrow().membership_config.clone();
        has_full_vote(stored.membership(), self.node().0)
    }

    /// The voter whose address this node has taken. This node stays a learner while there is one.
    pub fn predecessor(&self) -> Option<NodeId> {
        let stored = self.inner.core.raft.server_metrics().borrow().membership_config.clone();
        predecessor(stored.membership(), self.node().0).map(NodeId)
    }

    /// The members that this node may [replace](Replica::replace), learners first.
    pub fn displaced(&self) -> Vec<NodeId> {
        let stored = self.inner.core.raft.server_metrics().borrow().membership_config.clone();
        displaced(stored.membership(), self.node().0).into_iter().map(NodeId).collect()
    }

    /// Whether a node is in the latest membership, which may be uncommitted.
    pub fn is_member(&self, node: NodeId) -> bool {
        self.inner.core.members.get(node.0).is_some()
    }

    /// Waits until this node has applied a membership without `node`. Returns `false` on timeout.
    pub async fn wait_until_removed(&self, node: NodeId, within: Duration) -> bool {
        self.inner.core.members.wait_until_removed(node.0, within).await
    }

    /// The `host:port` at which clients reach each member, including this node.
    pub fn http_addresses(&self) -> Vec<String> {
        let core = &self.inner.core;
        let others = core.members.others(core.node.0).into_values().map(|member| member.http_addr);
        others.chain([core.me.http_addr.clone()]).collect()
    }

    /// Sends a request to the [`AskHandler`] of a node, and waits for its answer.
    pub async fn ask(
        &self,
        node: NodeId,
        request: Vec<u8>,
        time_limit: Duration,
    ) -> Result<Vec<u8>, Unavailable> {
        let request = Bytes::from(request);
        if node == self.node() {
            let answer = self.inner.service.handle_ask(node, request).ok_or(Unavailable::ShuttingDown)?;
            return timeout(time_limit, answer).await.map_err(|_| Unavailable::Unknown);
        }
        match self.inner.core.peers.call(node.0, &Request::Ask(request), time_limit).await {
            Ok(Response::Ask(answer)) => Ok(answer.into()),
            Ok(_) => Err(Unavailable::Unknown),
            Err(CallError::Busy { .. }) => {
                Err(Unavailable::Overloaded { retry_after: Duration::from_millis(250) })
            }
            Err(error) if error.is_certainly_not_sent() => Err(Unavailable::NoLeader),
            Err(_) => Err(Unavailable::Unknown),
        }
    }

    /// Sets the handler that answers [`Replica::ask`] on this node.
    pub fn set_ask_handler(&self, handler: AskHandler) {
        *self.inner.service.ask.write() = Some(handler);
    }

    /// Sends a request to another node over a separate connection, so that it delays no other traffic.
    /// Returns `None` if the node does not answer.
    pub async fn bulk(&self, node: NodeId, request: Bulk, time_limit: Duration) -> Option<Bulk> {
        match self.inner.core.peers.call(node.0, &Request::Bulk(request), time_limit).await {
            Ok(Response::Bulk(answer)) => Some(answer),
            Ok(_) | Err(_) => None,
        }
    }

    pub fn set_bulk_handler(&self, handler: BulkHandler) {
        *self.inner.service.bulk.write() = Some(handler);
    }

    pub async fn node_status(&self) -> NodeStatus {
        status::own(&self.inner.core).await
    }

    /// The status of every member, including those that are down.
    pub async fn status(&self) -> ClusterStatus {
        status::cluster(&self.inner.core).await
    }

    /// Whether this node can serve callers.
    pub fn ready(&self) -> Result<(), NotReady> {
        let core = &self.inner.core;
        if core.is_stopping() {
            return Err(NotReady::Stopping);
        }
        if core.gate.is_closed() {
            return Err(NotReady::CutOff);
        }
        if core.leadership.borrow().leader.is_none() {
            return Err(NotReady::NoLeader);
        }
        if *core.blocked.borrow() {
            return Err(NotReady::Blocked);
        }
        let caught_up = core.caught_up.load(std::sync::atomic::Ordering::Relaxed);
        if caught_up { Ok(()) } else { Err(NotReady::CatchingUp) }
    }

    /// Completes when this node finds that it must leave the cluster. The caller should then stop the node.
    pub fn excluded(&self) -> BoxFuture<Exclusion> {
        let mut exclusion = self.inner.core.exclusion.subscribe();
        Box::pin(async move {
            let found = exclusion.wait_for(Option::is_some).await.ok().and_then(|found| found.clone());
            let Some(found) = found else { return std::future::pending().await };
            found
        })
    }

    /// Admits a node as a learner. It becomes a voter automatically when it has caught up.
    pub async fn add(&self, joiner: Joiner) -> Result<(), MembershipError> {
        self.change(Change::Add(joiner)).await
    }

    /// Promotes a learner to voter without waiting for the automatic promotion.
    pub async fn promote(&self, node: NodeId) -> Result<(), MembershipError> {
        self.change(Change::Promote(node.0)).await
    }

    /// Removes a node, which may be the leader.
    pub async fn remove(&self, node: NodeId) -> Result<(), MembershipError> {
        self.change(Change::Remove(node.0)).await
    }

    /// Like [`Replica::remove`], but fails if one of `needed` has left. See [`Change::RemoveRelyingOn`].
    pub async fn remove_relying_on(&self, node: NodeId, needed: &[NodeId]) -> Result<(), MembershipError> {
        let needed = needed.iter().map(|other| other.0).collect();
        self.change(Change::RemoveRelyingOn { node: node.0, needed }).await
    }

    /// Removes a member whose address this node has taken. See [`Replacement`].
    pub async fn replace(
        &self,
        node: NodeId,
        silence_min: Duration,
        needed: &[NodeId],
    ) -> Result<(), MembershipError> {
        let (successor, needed) = (self.node().0, needed.iter().map(|other| other.0).collect());
        self.change(Change::Replace(Replacement { node: node.0, successor, silence_min, needed })).await
    }

    async fn change(&self, change: Change) -> Result<(), MembershipError> {
        let core = &self.inner.core;
        let leader_deadline = core.leader_deadline();
        loop {
            let result = match core.leader_route() {
                LeaderRoute::Here => core.change_members(change.clone()).await,
                LeaderRoute::Nowhere => Err(MembershipError::NotLeader),
                LeaderRoute::To(leader) => match self.send_change(leader, change.clone()).await {
                    Ok(Response::Changed(result)) => result,
                    Ok(_) => Err(MembershipError::Unknown),
                    Err(error) if error.is_certainly_not_sent() => Err(MembershipError::NotLeader),
                    Err(_) => Err(MembershipError::Unknown),
                },
            };
            match (&change, result) {
                (_, Err(MembershipError::NotLeader)) if Instant::now() < leader_deadline => {
                    core.pause().await
                }
                // A leader that removes itself may stop before it has answered. Check the local membership to
                // see whether the removal succeeded.
                (
                    Change::Remove(node) | Change::RemoveRelyingOn { node, .. },
                    Err(MembershipError::Unknown),
                ) if core.members.wait_until_removed(*node, REMOVAL_TIMEOUT).await => {
                    return Ok(());
                }
                (_, result) => return result,
            }
        }
    }

    /// A replacement has its own connection, because an older leader would close the one that carries proposals.
    async fn send_change(&self, leader: u64, change: Change) -> Result<Response, CallError> {
        let peers = &self.inner.core.peers;
        let own_connection = peers.address(leader).filter(|_| matches!(change, Change::Replace(_)));
        let request = Request::Change(change);
        match own_connection {
            Some(address) => {
                peers.call_once(&address, Some(leader), &request, MEMBERSHIP_CHANGE_TIMEOUT).await
            }
            None => peers.call(leader, &request, MEMBERSHIP_CHANGE_TIMEOUT).await,
        }
    }

    /// Makes another voter the leader, and returns its id once this node has seen the change. If `to` is
    /// `None`, the voter with the longest log is chosen.
    pub async fn transfer_leadership(&self, to: Option<NodeId>) -> Result<NodeId, TransferError> {
        let core = &self.inner.core;
        let to = to.map(|node| node.0);
        let leader_deadline = core.leader_deadline();
        let new_leader = loop {
            let result = match core.leader_route() {
                LeaderRoute::Here => handover::transfer(core, to).await,
                LeaderRoute::Nowhere => Err(TransferError::NotLeader),
                LeaderRoute::To(leader) => {
                    match core.peers.call(leader, &Request::Transfer { to }, MEMBERSHIP_CHANGE_TIMEOUT).await
                    {
                        Ok(Response::Transferred(result)) => result,
                        Ok(_) => Err(TransferError::Unknown),
                        Err(error) if error.is_certainly_not_sent() => Err(TransferError::NotLeader),
                        Err(_) => Err(TransferError::Unknown),
                    }
                }
            };
            match result {
                Err(TransferError::NotLeader) if Instant::now() < leader_deadline => core.pause().await,
                result => break result?,
            }
        };
        let mut leadership = core.leadership.clone();
        let known = leadership.wait_for(|now| now.leader == Some(new_leader));
        match timeout(MEMBERSHIP_CHANGE_TIMEOUT, known).await {
            Ok(Ok(_)) => Ok(new_leader),
            Ok(Err(_)) | Err(_) => Err(TransferError::Unknown),
        }
    }

    /// Starts a backup of the state that this node has applied, without pausing the node. Works on followers
    /// too. To include every acknowledged write, call [`Replica::read_barrier`] first.
    pub async fn backup(&self) -> Result<Backup, BackupError> {
        Backup::make(self.reader(), self.cluster(), self.node().0, self.now().0).await
    }

    /// Starts a snapshot, unless one is being built.
    pub async fn trigger_snapshot(&self) {
        // An error means that Raft has stopped, which is reported elsewhere.
        let _ = self.inner.core.raft.trigger().snapshot().await;
    }

    /// Stops the node gracefully by transferring the leadership, stopping Raft, and writing the state to
    /// disk. Every step has a time limit.
    pub async fn shutdown(&self) {
        self.shutdown_timed(&Phases::begin()).await;
    }

    /// Like [`Replica::shutdown`], and adds its steps to `phases`.
    pub async fn shutdown_timed(&self, phases: &Phases) {
        handover::shutdown(&self.inner, phases).await;
    }
}
