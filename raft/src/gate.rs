//! The quorum gate implements CheckQuorum, which openraft 0.9 lacks. If no majority answers the leader, the
//! gate closes and the leader stops sending. The other nodes can then elect a new leader. The gate changes
//! neither votes nor logs.
//!
//! If the followers' logs are shorter than the old leader's, they may be unable to elect a replacement. The
//! gate therefore reopens for a trial period once a majority answers pings again.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use openraft::ServerState;
use parking_lot::Mutex;
use tokio::{sync::watch, task::JoinSet, time::Instant};

use crate::{membership::is_quorum, ticker, transport::Peers, types::Raft};

const SAMPLE: Duration = Duration::from_millis(100);
const PING_TIMEOUT: Duration = Duration::from_millis(300);

#[derive(Debug, Clone, Copy, Default)]
struct Sample {
    /// When the sample was taken, measured from the start of the node.
    at: Duration,
    is_leader: bool,
    /// The time since a majority last acknowledged an append, or since this node became the leader.
    unheard_for: Duration,
    /// How long a probe of openraft's core has been unanswered. A long wait means that the core is stuck in
    /// an append.
    stuck_for: Duration,
    /// Whether a majority of the voters answers pings.
    quorum_reachable: bool,
    /// Whether the leader can reach a majority that includes a voter receiving a snapshot. That voter cannot
    /// acknowledge appends yet. Electing another leader would only restart the transfer.
    awaits_snapshot: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Position {
    Open,
    Closed {
        since: Duration,
    },
    /// The gate is open for a trial period, and closes again unless a majority acknowledges an append.
    Probation {
        since: Duration,
    },
}

impl Position {
    fn next(self, limit: Duration, sample: &Sample) -> Position {
        let lost = (sample.unheard_for > limit && !sample.awaits_snapshot) || sample.stuck_for > limit;
        if !sample.is_leader || !lost {
            return Position::Open;
        }
        match self {
            Position::Open => Position::Closed { since: sample.at },
            // Keep the gate closed long enough for the other nodes to elect a new leader.
            Position::Closed { since } if sample.at - since < 2 * limit => self,
            Position::Closed { .. } if sample.quorum_reachable && sample.stuck_for <= limit => {
                Position::Probation { since: sample.at }
            }
            Position::Probation { since } if sample.at - since > limit => {
                Position::Closed { since: sample.at }
            }
            Position::Closed { .. } | Position::Probation { .. } => self,
        }
    }
}

/// Whether this node may act as leader. Clones share the state.
#[derive(Clone)]
pub struct Gate {
    closed: Arc<watch::Sender<bool>>,
    /// When each node was last known to be receiving or installing a snapshot from this node.
    transfers: Arc<Mutex<BTreeMap<u64, Instant>>>,
}

impl Gate {
    /// The gate starts open.
    pub fn new() -> Gate {
        Gate { closed: Arc::new(watch::Sender::new(false)), transfers: Arc::default() }
    }

    /// While the gate is closed, the leader must not send appends or snapshots, or accept proposals or reads.
    pub fn is_closed(&self) -> bool {
        *self.closed.borrow()
    }

    /// Returns a channel whose value is `true` while the gate is closed.
    pub fn watch(&self) -> watch::Receiver<bool> {
        self.closed.subscribe()
    }

    /// Records that a snapshot transfer to a node is in progress.
    pub fn note_transfer(&self, node: u64) {
        self.transfers.lock().insert(node, Instant::now());
    }

    /// Opens and closes the gate until the future is dropped. `limit` is twice the longest election timeout.
    pub async fn run(self, raft: Raft, peers: Peers, limit: Duration) {
        let mut sampler = Sampler::new(raft, peers);
        let mut position = Position::Open;
        let mut tick = ticker::every(SAMPLE);
        loop {
            tick.tick().await;
            let probe = matches!(position, Position::Closed { .. });
            let mut sample = sampler.sample(probe).await;
            sample.awaits_snapshot = sampler.awaits_snapshot(&self.transfers.lock(), limit);
            let next = position.next(limit, &sample);
            if next != position {
                let (unheard_for, stuck_for) = (sample.unheard_for, sample.stuck_for);
                tracing::warn!(from = ?position, to = ?next, ?unheard_for, ?stuck_for, "quorum gate");
                position = next;
            }
            let closed = matches!(position, Position::Closed { .. });
            self.closed.send_if_modified(|known| std::mem::replace(known, closed) != closed);
        }
    }
}

impl Default for Gate {
    fn default() -> Self {
        Gate::new()
    }
}

struct Sampler {
    raft: Raft,
    peers: Peers,
    epoch: Instant,
    leads_since: Option<Duration>,
    /// The number of the last probe of openraft's core, and when the probe was sent.
    asked: (u64, Duration),
    /// The number of the last probe that was answered.
    answered: Arc<AtomicU64>,
}

impl Sampler {
    fn new(raft: Raft, peers: Peers) -> Sampler {
        let asked = (0, Duration::ZERO);
        Sampler { raft, peers, epoch: Instant::now(), leads_since: None, asked, answered: Arc::default() }
    }

    async fn sample(&mut self, probe: bool) -> Sample {
        let at = self.epoch.elapsed();
        let (is_leader, acknowledged) = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow();
            (metrics.state == ServerState::Leader, metrics.millis_since_quorum_ack)
        };
        if !is_leader {
            self.leads_since = None;
            return Sample { at, ..Sample::default() };
        }
        let leads_for = at - *self.leads_since.get_or_insert(at);
        let unheard_for = acknowledged.map_or(leads_for, Duration::from_millis).min(leads_for);
        let stuck_for = self.stuck_for(at);
        let quorum_reachable = probe && self.quorum_reachable().await;
        Sample { at, is_leader, unheard_for, stuck_for, quorum_reachable, awaits_snapshot: false }
    }

    fn awaits_snapshot(&self, transfers: &BTreeMap<u64, Instant>, limit: Duration) -> bool {
        let stored = self.raft.server_metrics().borrow().membership_config.clone();
        let answers = |node: &u64| {
            *node == self.peers.local().node
                || self.peers.silent_for(*node).is_some_and(|silent| silent <= limit)
        };
        let answering: BTreeSet<u64> = stored.voter_ids().filter(answers).collect();
        transfers.iter().any(|(node, at)| at.elapsed() <= limit && answering.contains(node))
            && is_quorum(stored.membership(), &answering)
    }

    fn stuck_for(&mut self, at: Duration) -> Duration {
        let (number, since) = self.asked;
        if self.answered.load(Ordering::Relaxed) < number {
            return at - since;
        }
        self.asked = (number + 1, at);
        let answered = self.answered.clone();
        self.raft.external_request(move |_| answered.store(number + 1, Ordering::Relaxed));
        Duration::ZERO
    }

    async fn quorum_reachable(&self) -> bool {
        let membership = self.raft.metrics().borrow().membership_config.clone();
        let mut reachable = BTreeSet::from([self.peers.local().node]);
        let mut pings = JoinSet::new();
        for node in membership.voter_ids().filter(|node| !reachable.contains(node)) {
            let peers = self.peers.clone();
            pings.spawn(async move { peers.ping(node, PING_TIMEOUT).await.then_some(node) });
        }
        reachable.extend(pings.join_all().await.into_iter().flatten());
        is_quorum(membership.membership(), &reachable)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: Duration = Duration::from_millis(1600);

    fn leader(at: u64, unheard_for: u64) -> Sample {
        let [at, unheard_for] = [at, unheard_for].map(Duration::from_millis);
        Sample { at, is_leader: true, unheard_for, ..Sample::default() }
    }

    fn closed(since: u64) -> Position {
        Position::Closed { since: Duration::from_millis(since) }
    }

    #[test]
    fn the_gate_is_closed_while_no_majority_answers() {
        assert_eq!(Position::Open.next(LIMIT, &leader(9_000, 1_600)), Position::Open);
        assert_eq!(Position::Open.next(LIMIT, &leader(9_000, 1_601)), closed(9_000));
        assert_eq!(closed(9_000).next(LIMIT, &leader(9_100, 1_701)), closed(9_000));
        assert_eq!(closed(9_000).next(LIMIT, &leader(9_100, 20)), Position::Open);
    }

    #[test]
    fn the_gate_closes_when_an_append_hangs() {
        let stuck = Sample { stuck_for: Duration::from_millis(1_601), ..leader(9_000, 0) };
        assert_eq!(Position::Open.next(LIMIT, &stuck), closed(9_000));
    }

    #[test]
    fn the_gate_is_open_on_followers() {
        let follower = Sample { is_leader: false, ..leader(9_000, 60_000) };
        assert_eq!(closed(1_000).next(LIMIT, &follower), Position::Open);
    }

    #[test]
    fn the_gate_opens_if_the_majority_elects_no_leader() {
        let reachable = |at| Sample { quorum_reachable: true, ..leader(at, 60_000) };
        assert_eq!(
            closed(9_000).next(LIMIT, &reachable(12_100)),
            closed(9_000),
            "another node may become the leader first"
        );
        let probation = closed(9_000).next(LIMIT, &reachable(12_300));
        assert_eq!(probation, Position::Probation { since: Duration::from_millis(12_300) });
        assert_eq!(probation.next(LIMIT, &leader(13_000, 60_000)), probation);
        assert_eq!(probation.next(LIMIT, &leader(14_000, 60_000)), closed(14_000));
        assert_eq!(probation.next(LIMIT, &leader(13_000, 30)), Position::Open);
    }
}
