//! Transfers leadership to another voter, on request or before this node stops. The default successor is the
//! voter with the longest log.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use orc_domain::NodeId;
use serde::{Deserialize, Serialize};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep, timeout},
};

use super::{Inner, core::Core};
use crate::{phases::Phases, transport::message::Request, types::Membership};

const HANDOVER_TIMEOUT: Duration = Duration::from_secs(4);
const IDLE_TIMEOUT: Duration = Duration::from_secs(2);
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
const TABLES_TIMEOUT: Duration = Duration::from_secs(2);
/// With less room on its disk, a stopping node writes no new tables.
const TABLES_ROOM_MIN: u64 = 256 << 20;
const ELECTION_REQUEST_TIMEOUT: Duration = Duration::from_millis(300);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The maximum number of log entries by which a successor may lag. The cluster has to wait while the
/// successor catches up.
const LAG_MAX: u64 = 1_000;
/// A node that has been silent for this long cannot become the successor.
const SILENCE_MAX: Duration = Duration::from_secs(1);
/// With at most this many voters, the successor and the old leader form a majority. The transfer therefore
/// need not wait until the other voters are willing to vote again.
const SMALL_CLUSTER_VOTERS_MAX: usize = 3;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum TransferError {
    #[error("this node does not lead")]
    NotLeader,
    #[error("node-{node} is not a member")]
    NotAMember { node: u64 },
    #[error("node-{node} is a learner: it has no vote and cannot lead")]
    NotAVoter { node: u64 },
    #[error("node-{node} leads already")]
    LeadsAlready { node: u64 },
    #[error("there is no other voter that could lead")]
    NoOtherVoter,
    #[error("node-{node} does not answer the leader")]
    Silent { node: u64 },
    /// The successor lacks log entries that may be committed.
    #[error("node-{node} has not caught up with the leader")]
    Behind { node: u64 },
    #[error("node-{node} was not elected in time")]
    NotElected { node: u64 },
    #[error("node-{leader} was elected instead of node-{node}")]
    OtherElected { node: u64, leader: u64 },
    /// The transfer may have happened, or may still happen.
    #[error("the outcome is unknown: the transfer was not confirmed in time")]
    Unknown,
}

pub(super) async fn shutdown(inner: &Arc<Inner>, phases: &Phases) {
    let core = &inner.core;
    if core.stopping.swap(true, Ordering::Relaxed) {
        return;
    }
    tracing::info!(node = %core.node, "node stops");
    match transfer(core, None).await {
        // The other followers learn of the successor only from its first heartbeat.
        Ok(_) => sleep(2 * core.timings.heartbeat).await,
        Err(TransferError::NotLeader | TransferError::NoOtherVoter) => {}
        Err(error) => tracing::warn!(%error, "leadership was not transferred"),
    }
    wait_until_idle(core).await;
    phases.end("handover");
    // Stop serving peers only now, after the leadership transfer. Peers keep sending proposals and reads to
    // this node until they learn of the new leader.
    drop(inner.alive.lock().take());
    if timeout(STOP_TIMEOUT, core.raft.shutdown()).await.is_err() {
        tracing::warn!("consensus did not end in time");
    }
    if (core.disk_room)().is_none_or(|room| room >= TABLES_ROOM_MIN) {
        // This only shortens the next start. The sync below makes the state durable.
        let _ = timeout(TABLES_TIMEOUT, core.reader.write_tables()).await;
    }
    match timeout(STOP_TIMEOUT, core.reader.sync()).await {
        Ok(Ok(_)) => {}
        Ok(Err(_)) | Err(_) => tracing::warn!("the state was not written in time; the log has it"),
    }
    core.reader.abort_compaction();
    phases.end("state");
}

/// If no majority has responded for this long, the node stops waiting for pending proposals.
const QUORUM_SILENCE_MAX: Duration = Duration::from_secs(1);

/// Waits until the log entries of this node are answered, up to a time limit.
async fn wait_until_idle(core: &Core) {
    let until = Instant::now() + IDLE_TIMEOUT;
    let is_idle = || core.entries_in_flight.load(Ordering::SeqCst) == 0;
    while Instant::now() < until && !is_idle() && !core.lacks_majority(QUORUM_SILENCE_MAX) {
        sleep(POLL_INTERVAL).await;
    }
}

/// Makes another voter the leader, and waits until it is elected. Must be called on the current leader. If
/// `to` is `None`, the voter with the longest log is chosen. During the transfer, proposals and reads wait
/// for the new leader.
pub(super) async fn transfer(core: &Core, to: Option<u64>) -> Result<NodeId, TransferError> {
    let _guard = core.handing_over.lock().await;
    if !core.raft.server_metrics().borrow().state.is_leader() {
        return Err(TransferError::NotLeader);
    }
    let successor = select_successor(core, to)?;
    let voters: Vec<u64> = core.members.voters();
    if voters.len() <= SMALL_CLUSTER_VOTERS_MAX {
        // A newly elected leader briefly refuses to vote for another node. Wait until this node can vote for
        // its successor.
        sleep(core.elections.lease_left().await).await;
    }
    core.handing_off.store(true, Ordering::SeqCst);
    let handing_off = HandoverGuard(core);
    wait_until_idle(core).await;
    caught_up(core, successor).await?;
    // Stop sending heartbeats, because a follower refuses to vote for a while after each heartbeat.
    core.raft.runtime_config().heartbeat(false);
    if voters.len() > SMALL_CLUSTER_VOTERS_MAX {
        wait_out_leases(core, &voters).await;
    }
    core.elections.set_yielding(true);
    let elected = elect(core, successor).await;
    drop(handing_off);
    match elected {
        Some(leader) if leader == successor || to.is_none() => Ok(NodeId(leader)),
        Some(leader) => Err(TransferError::OtherElected { node: successor, leader }),
        None => Err(TransferError::NotElected { node: successor }),
    }
}

/// While this guard exists, the leader accepts no new requests. Dropping the guard restores normal operation,
/// whether or not the transfer succeeded.
struct HandoverGuard<'a>(&'a Core);

impl Drop for HandoverGuard<'_> {
    fn drop(&mut self) {
        self.0.elections.set_yielding(false);
        self.0.raft.runtime_config().heartbeat(true);
        self.0.handing_off.store(false, Ordering::Relaxed);
    }
}

fn select_successor(core: &Core, to: Option<u64>) -> Result<u64, TransferError> {
    let metrics = core.raft.metrics().borrow().clone();
    let last_log = metrics.last_log_index.unwrap_or(0);
    let matched = metrics.replication.unwrap_or_default();
    let lag_of = |node: u64| {
        let is_alive = core.peers.silent_for(node).is_some_and(|silence| silence < SILENCE_MAX);
        let matched = matched.get(&node).copied().flatten().map_or(0, |id| id.index);
        (node, is_alive.then(|| last_log.saturating_sub(matched)))
    };
    let membership = metrics.membership_config.membership();
    let lags = membership.voter_ids().map(lag_of).collect();
    choose(core.node.0, to, membership, &lags)
}

/// `lags` maps each voter to the number of log entries it lacks, or to `None` if it does not respond.
fn choose(
    me: u64,
    to: Option<u64>,
    membership: &Membership,
    lags: &BTreeMap<u64, Option<u64>>,
) -> Result<u64, TransferError> {
    let lag = |node: u64| lags.get(&node).copied().flatten();
    let node = match to {
        Some(node) if node == me => return Err(TransferError::LeadsAlready { node }),
        Some(node) if membership.get_node(&node).is_none() => {
            return Err(TransferError::NotAMember { node });
        }
        Some(node) if !lags.contains_key(&node) => return Err(TransferError::NotAVoter { node }),
        Some(node) => node,
        None => {
            let others = lags.keys().copied().filter(|node| *node != me);
            // A voter that does not answer is the last choice.
            let best = others.min_by_key(|node| lag(*node).unwrap_or(u64::MAX));
            best.ok_or(TransferError::NoOtherVoter)?
        }
    };
    match lag(node) {
        None => Err(TransferError::Silent { node }),
        Some(lag) if lag > LAG_MAX => Err(TransferError::Behind { node }),
        Some(_) => Ok(node),
    }
}

/// Waits until the successor has all of this node's log entries. The successor needs them to win the
/// election.
async fn caught_up(core: &Core, successor: u64) -> Result<(), TransferError> {
    let mut metrics = core.raft.metrics();
    let has_all = |metrics: &crate::types::RaftMetrics| {
        let matched = metrics.replication.as_ref().and_then(|all| *all.get(&successor)?);
        matched.map(|id| id.index) >= metrics.last_log_index
    };
    match timeout(CATCH_UP_TIMEOUT, metrics.wait_for(has_all)).await {
        Ok(Ok(_)) => Ok(()),
        Ok(Err(_)) | Err(_) => Err(TransferError::Behind { node: successor }),
    }
}

/// Waits until the other voters' leases have expired, so that they can vote for the successor. Shortly before
/// the expiry, asks each voter to postpone its own election. The successor is asked too, because it would
/// otherwise start two elections.
async fn wait_out_leases(core: &Core, voters: &[u64]) {
    let ahead = core.timings.heartbeat;
    sleep(core.timings.election_min.saturating_sub(ahead)).await;
    let mut calls = JoinSet::new();
    for node in voters.iter().copied().filter(|node| *node != core.node.0) {
        let peers = core.peers.clone();
        // Errors are ignored, because a node that is down starts no election anyway.
        calls.spawn(async move { drop(peers.call(node, &Request::PostponeElection, ahead).await) });
    }
    calls.join_all().await;
    sleep(ahead).await;
}

/// Repeatedly asks the successor to start an election, until there is a new leader. Returns that leader.
async fn elect(core: &Core, successor: u64) -> Option<u64> {
    let until = Instant::now() + HANDOVER_TIMEOUT;
    while Instant::now() < until {
        if core.raft.server_metrics().borrow().state.is_leader() {
            tracing::info!(heir = successor, "transferring leadership");
            // Give up if the request cannot be sent. Heartbeats are off, so another node would soon start an
            // election.
            match core.peers.call(successor, &Request::Elect, ELECTION_REQUEST_TIMEOUT).await {
                Err(error) if error.is_certainly_not_sent() => return None,
                // An error does not prove that the successor failed to start an election. Its disk may be
                // slow, or its response may have been lost.
                Ok(_) | Err(_) => {}
            }
        }
        let mut server = core.raft.server_metrics();
        let other = server.wait_for(|now| now.current_leader.is_some_and(|leader| leader != core.node.0));
        if let Ok(Ok(now)) = timeout(ELECTION_REQUEST_TIMEOUT, other).await {
            return now.current_leader;
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::types::Member;

    /// Nodes 1 to 3 are voters, node 1 is the leader, and node 4 is a learner.
    #[track_caller]
    fn check(to: Option<u64>, lags: [Option<u64>; 2], expected: Result<u64, TransferError>) {
        let member = |id: u64| {
            (id, Member { peer_addr: String::new(), http_addr: String::new(), ..Member::default() })
        };
        let members: BTreeMap<u64, Member> = (1..=4).map(member).collect();
        let membership = Membership::new(vec![BTreeSet::from([1, 2, 3])], members);
        let lags = BTreeMap::from([(1, Some(0)), (2, lags[0]), (3, lags[1])]);
        assert_eq!(choose(1, to, &membership, &lags), expected);
    }

    #[test]
    fn the_successor_is_the_given_voter_or_the_most_recent_one() {
        check(Some(2), [Some(7), Some(0)], Ok(2));
        check(None, [Some(7), Some(0)], Ok(3));
        check(None, [Some(7), None], Ok(2));
    }

    #[test]
    fn a_transfer_to_a_node_that_cannot_lead_is_rejected() {
        let all = [Some(0), Some(0)];
        check(Some(1), all, Err(TransferError::LeadsAlready { node: 1 }));
        check(Some(4), all, Err(TransferError::NotAVoter { node: 4 }));
        check(Some(9), all, Err(TransferError::NotAMember { node: 9 }));
        check(Some(2), [Some(1_001), Some(0)], Err(TransferError::Behind { node: 2 }));
        check(Some(2), [None, Some(0)], Err(TransferError::Silent { node: 2 }));
        check(None, [None, None], Err(TransferError::Silent { node: 2 }));
        let alone = Membership::new(vec![BTreeSet::from([1])], ());
        let lags = BTreeMap::from([(1, Some(0))]);
        assert_eq!(choose(1, None, &alone, &lags), Err(TransferError::NoOtherVoter));
    }
}
