//! The state that all parts of a running node share.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::Duration,
};

use orc_domain::{NodeId, Unavailable};
use parking_lot::Mutex;
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};
use uuid::Uuid;

use super::{DiskIsLow, DiskRoom, Exclusion, Leadership, Timings};
use crate::{
    batcher::Batcher,
    clock::Clock,
    election::Elections,
    gate::Gate,
    log::LogStore,
    membership::{Change, Members, MembershipError, is_quorum},
    promises::Promises,
    reads::{ReadIndex, prove_leadership},
    store::StateReader,
    transport::{
        Peers,
        message::{Request, Response},
    },
    types::{Member, Raft},
};

/// The pause before a retry avoids a busy loop, but is too short for callers to notice.
const RETRY_PAUSE: Duration = Duration::from_millis(20);
const READ_INDEX_TIMEOUT: Duration = Duration::from_secs(2);
const APPLY_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_AFTER: Duration = Duration::from_millis(250);

pub(super) struct Core {
    pub node: NodeId,
    pub me: Member,
    pub raft: Raft,
    pub peers: Peers,
    pub gate: Gate,
    pub elections: Elections,
    pub members: Members,
    pub batcher: Arc<Batcher>,
    /// The number of log entries that this node has proposed and whose outcomes are pending. Unlike the
    /// dispatcher's own count, this one leaves out forwarded requests and outlasts a change of the leader.
    pub entries_in_flight: AtomicUsize,
    /// Provides the timestamps of log entries.
    pub clock: Arc<Clock>,
    pub leadership: watch::Receiver<Leadership>,
    /// See [`Replica::isolation`](super::Replica::isolation).
    pub isolated: watch::Sender<bool>,
    /// Whether this node follows a leader that it cannot call.
    pub blocked: watch::Sender<bool>,
    /// The term of this node's leadership, and when the leadership was first observed.
    pub leading_since: Mutex<Option<(u64, Instant)>>,
    pub log: LogStore,
    pub reader: StateReader,
    pub timings: Timings,
    pub started: Instant,
    pub stopping: AtomicBool,
    /// Whether this node is handing over its leadership. During the handover, the node accepts no requests as
    /// a leader.
    pub handing_off: AtomicBool,
    /// Allows only one leadership transfer at a time.
    pub handing_over: tokio::sync::Mutex<()>,
    /// Whether this node has applied all entries that were committed before it started.
    pub caught_up: AtomicBool,
    pub founds_with_access: bool,
    /// A random id that changes each time the node starts.
    pub process: Uuid,
    pub promises: Promises,
    /// The addresses that other members have advertised in surveys.
    pub advertised: Mutex<BTreeMap<u64, String>>,
    /// Set when this node rejects an append because the preceding entry is missing. The next survey of the
    /// other members clears the flag.
    pub lacked_entry: AtomicBool,
    /// Whether this node has passed the startup checks that could exclude it from the cluster.
    pub checked: AtomicBool,
    pub exclusion: watch::Sender<Option<Exclusion>>,
    pub disk_room: DiskRoom,
    pub disk_is_low: DiskIsLow,
}

/// Where to send a request for the leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LeaderRoute {
    Here,
    To(u64),
    Nowhere,
}

impl Core {
    pub(super) fn leader_route(&self) -> LeaderRoute {
        let Leadership { leader, is_leader, .. } = *self.leadership.borrow();
        match leader {
            _ if self.gate.is_closed() => LeaderRoute::Nowhere,
            _ if is_leader && self.handing_off.load(Ordering::SeqCst) => LeaderRoute::Nowhere,
            _ if is_leader => LeaderRoute::Here,
            Some(leader) if leader != self.node => LeaderRoute::To(leader.0),
            Some(_) | None => LeaderRoute::Nowhere,
        }
    }

    /// How long this node has been the leader, measured from the first call of this function in the term.
    pub(super) fn leading_for(&self) -> Option<Duration> {
        let Leadership { is_leader, term, .. } = *self.leadership.borrow();
        let mut since = self.leading_since.lock();
        *since =
            is_leader.then(|| since.filter(|(known, _)| *known == term).unwrap_or((term, Instant::now())));
        since.map(|(_, since)| since.elapsed())
    }

    /// See [`Replica::silent_nodes`](super::Replica::silent_nodes).
    pub(super) fn silent_nodes(&self, longer_than: Duration) -> Vec<NodeId> {
        let Some(leading_for) = self.leading_for() else { return Vec::new() };
        let most = leading_for.min(self.clock.ticks().since_leap);
        let silent = |node: &u64| self.peers.silent_for(*node).unwrap_or(most).min(most) >= longer_than;
        self.members.others(self.node.0).into_keys().filter(silent).map(NodeId).collect()
    }

    /// Only the leader can change the membership.
    pub(super) async fn change_members(&self, change: Change) -> Result<(), MembershipError> {
        self.members.change(change, &|node, time| self.silent_nodes(time).contains(&NodeId(node))).await
    }

    /// Whether this node is the leader but has not heard from a majority of voters for the duration `within`.
    pub(super) fn lacks_majority(&self, within: Duration) -> bool {
        let stored = self.raft.server_metrics().borrow().membership_config.clone();
        let responds = |node: &u64| {
            *node == self.node.0 || self.peers.silent_for(*node).is_none_or(|silent| silent < within)
        };
        let responding = stored.voter_ids().filter(responds).collect();
        self.leadership.borrow().is_leader && !is_quorum(stored.membership(), &responding)
    }

    /// Whether this node may vote and accept log entries.
    pub(super) fn participates(&self) -> bool {
        self.checked.load(Ordering::Relaxed) && self.exclusion.borrow().is_none()
    }

    /// Whether this node has founded its cluster, and has yet to switch access on.
    pub(super) fn is_founding(&self) -> bool {
        self.founds_with_access && !self.reader.access_was_set()
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Relaxed)
    }

    /// Computes the deadline for finding a leader, counted from now.
    pub(super) fn leader_deadline(&self) -> Instant {
        Instant::now() + self.timings.leader_timeout
    }

    /// Delays a retry until the leadership changes or a short pause has elapsed.
    pub(super) async fn pause(&self) {
        let mut leadership = self.leadership.clone();
        leadership.mark_unchanged();
        tokio::select! {
            _ = leadership.changed() => {}
            () = sleep(RETRY_PAUSE) => {}
        }
    }

    pub(super) async fn wait_applied(&self, index: u64, time_limit: Duration) -> Result<(), Unavailable> {
        let _prompt = self.reader.apply_promptly();
        let mut applied = self.reader.applied();
        let reached = applied.wait_for(|applied| applied.map_or(0, |id| id.index) >= index);
        match tokio::time::timeout(time_limit, reached).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) => Err(Unavailable::ShuttingDown),
            Err(_) => Err(Unavailable::Overloaded { retry_after: RETRY_AFTER }),
        }
    }

    /// Waits until a linearizable read is possible on this node, and returns the log index for it. Every
    /// retry asks for a new index.
    pub(super) async fn barrier(self: Arc<Self>) -> ReadIndex {
        let leader_deadline = self.leader_deadline();
        let index = loop {
            if self.is_stopping() {
                return Err(Unavailable::ShuttingDown);
            }
            match self.read_index().await {
                Err(Unavailable::NoLeader) if Instant::now() < leader_deadline => self.pause().await,
                result => break result?,
            }
        };
        self.wait_applied(index, APPLY_TIMEOUT).await?;
        Ok(index)
    }

    /// Waits until the entries that were committed before this call are applied, however long that takes.
    pub(super) async fn apply_committed(&self) {
        let mut target = u64::MAX;
        loop {
            if let Ok(index) = self.read_index().await {
                // The target never rises, so new writes cannot outrun this node. It falls if a new leader
                // has a shorter log.
                target = target.min(index);
                if self.wait_applied(target, APPLY_TIMEOUT).await.is_ok() {
                    return;
                }
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    async fn read_index(&self) -> ReadIndex {
        match self.leader_route() {
            LeaderRoute::Here => prove_leadership(&self.raft, &self.gate).await,
            LeaderRoute::Nowhere => Err(Unavailable::NoLeader),
            LeaderRoute::To(leader) => {
                match self.peers.call(leader, &Request::ReadIndex, READ_INDEX_TIMEOUT).await {
                    Ok(Response::ReadIndex(index)) => index,
                    // A read has no effect, so it may be retried after any error.
                    Ok(_) | Err(_) => Err(Unavailable::NoLeader),
                }
            }
        }
    }
}
