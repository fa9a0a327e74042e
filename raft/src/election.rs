//! Decides when this node starts an election, replacing openraft's timer (`docs/internals/decisions/006`).
//! The node first asks the voters in a pre-vote, so a node that cannot win never raises the term.

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use openraft::{EffectiveMembership, ServerState};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::{
    sync::{Notify, oneshot, watch},
    task::JoinSet,
    time::{Instant, sleep},
};
use uuid::Uuid;

use crate::{
    gate::Gate,
    log::LogStore,
    membership::is_quorum,
    replica::Timings,
    transport::{
        Peers,
        message::{Request, Response},
    },
    types::{LogId, Member, Raft},
};

/// How often a node checks whether it should start an election.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PreVote {
    /// The id of the candidate's last log entry.
    pub last_log: Option<LogId>,
}

/// The parts of this node's Raft state that elections depend on.
struct View {
    leads: bool,
    /// Whether the candidate that received this node's vote has won the election.
    follows: bool,
    /// The node that received this node's vote.
    voted_for: Option<u64>,
    /// The time since this node last started an election or heard from a leader or candidate.
    silence: Duration,
    membership: Arc<EffectiveMembership<u64, Member>>,
}

impl View {
    /// Returns the leader, and the silence after which the node `me` replaces that leader if it has crashed.
    /// The voters take turns in the order of their ids, so they do not split the vote. The first voter waits
    /// a little longer than the lease, because the leases of the others may have begun later.
    fn turn_after_crash(&self, me: u64, timings: &Timings) -> Option<(u64, Duration)> {
        let leader = self.voted_for.filter(|_| self.follows)?;
        let successors = self.membership.voter_ids().filter(|voter| *voter != leader);
        let (_, place) = successors.zip(0..).find(|(voter, _)| *voter == me)?;
        Some((leader, timings.election_min + POLL_INTERVAL + place * timings.heartbeat))
    }
}

/// The election timeout. A new random timeout is chosen after every message from a leader or candidate, so
/// two nodes rarely start an election at the same time. The caller supplies the random number, so that tests
/// can control it.
struct Timer {
    timings: Timings,
    timeout: Duration,
}

impl Timer {
    /// Returns the lease, which is the period in which this node refuses to vote for another node. The lease
    /// lasts `election_min` after a message from a leader, and two heartbeat intervals after a message from a
    /// candidate.
    fn lease(&self, view: &View) -> Duration {
        if view.follows { self.timings.election_min } else { 2 * self.timings.heartbeat }
    }

    /// The time until this node may start an election. `spread` is a random number between 0 and 1. `urged`
    /// means that the leader has crashed, or that a node with a shorter log has asked for a pre-vote.
    fn wait(&mut self, view: &View, spread: f64, urged: bool) -> Duration {
        let lease = self.lease(view);
        if view.silence < lease {
            let longest = if view.follows { self.timings.election_max } else { self.timings.election_min };
            self.timeout = lease + longest.saturating_sub(lease).mul_f64(spread);
        }
        let timeout = if urged { lease } else { self.timeout };
        timeout.saturating_sub(view.silence)
    }
}

/// Delays this node's own election after it has granted a pre-vote, so that the candidate has time to win.
/// The delay is active at most half of the time. Otherwise, a candidate that keeps losing could block a node
/// that would win.
#[derive(Default)]
struct ElectionBackoff {
    since: Option<Instant>,
}

impl ElectionBackoff {
    fn postpone(&mut self, now: Instant, time: Duration) {
        if self.since.is_none_or(|since| now - since > 2 * time) {
            self.since = Some(now);
        }
    }

    fn left(&self, now: Instant, time: Duration) -> Duration {
        self.since.map_or(Duration::ZERO, |since| time.saturating_sub(now - since))
    }
}

/// Runs the elections of this node. Clones share the same state.
#[derive(Clone)]
pub struct Elections {
    raft: Raft,
    log: LogStore,
    peers: Peers,
    gate: Gate,
    timings: Timings,
    started: Instant,
    /// Starts this node's election early. Notified when the leader has crashed, or when a candidate with a
    /// shorter log asks for a pre-vote, since this node then has a better chance to win.
    stand_soon: Arc<Notify>,
    election_backoff: Arc<Mutex<ElectionBackoff>>,
    leader_silent: watch::Sender<bool>,
    is_yielding: Arc<AtomicBool>,
}

impl Elections {
    /// openraft's own election timer must be off.
    pub fn new(raft: Raft, log: LogStore, peers: Peers, gate: Gate, timings: Timings) -> Elections {
        let (stand_soon, election_backoff, leader_silent) = Default::default();
        Elections {
            raft,
            log,
            peers,
            gate,
            timings,
            started: Instant::now(),
            stand_soon,
            election_backoff,
            leader_silent,
            is_yielding: Arc::default(),
        }
    }

    /// Answers a pre-vote: whether this node would vote for the candidate.
    pub async fn would_vote(&self, pre_vote: &PreVote) -> bool {
        let Some(view) = self.view().await else { return false };
        let has_leader = if view.leads {
            !self.gate.is_closed() && !self.is_yielding.load(Ordering::Relaxed)
        } else {
            view.follows && view.silence < self.timings.election_min
        };
        if has_leader {
            return false;
        }
        if pre_vote.last_log < self.log.last() {
            self.stand_soon.notify_one();
            return false;
        }
        self.postpone();
        true
    }

    /// Makes the leader grant pre-votes during a leadership transfer. Another voter can then take over if the
    /// chosen successor stalls.
    pub fn set_yielding(&self, is_yielding: bool) {
        self.is_yielding.store(is_yielding, Ordering::Relaxed);
    }

    /// How long this node will still refuse to vote for another node.
    pub async fn lease_left(&self) -> Duration {
        let view = self.view().await;
        view.map_or(Duration::ZERO, |view| {
            (self.timings.election_min + POLL_INTERVAL).saturating_sub(view.silence)
        })
    }

    /// Whether the leader has been silent for twice the longest election timeout. If so, this node is cut off
    /// or was removed from the cluster.
    pub fn leader_silent(&self) -> watch::Receiver<bool> {
        self.leader_silent.subscribe()
    }

    /// Briefly delays this node's next election, so that another candidate can win first.
    pub fn postpone(&self) {
        self.election_backoff.lock().postpone(Instant::now(), 2 * self.timings.heartbeat);
    }

    /// Starts an election whenever there is no leader. Runs until Raft stops.
    pub async fn run(self) {
        tokio::select! {
            () = self.run_timer() => {}
            () = self.watch_for_crash() => {}
        }
    }

    async fn run_timer(&self) {
        let mut timer = Timer { timings: self.timings, timeout: self.timings.election_max };
        let mut wait = Duration::ZERO;
        loop {
            let urged = tokio::select! {
                () = sleep(wait.max(POLL_INTERVAL)) => false,
                () = self.stand_soon.notified() => true,
            };
            let Some(view) = self.view().await else { return };
            let leader_silent = !view.leads && view.silence > 2 * self.timings.election_max;
            self.leader_silent
                .send_if_modified(|known| std::mem::replace(known, leader_silent) != leader_silent);
            let me = self.peers.local().node;
            if view.leads || !view.membership.voter_ids().any(|voter| voter == me) {
                wait = self.timings.election_min;
                continue;
            }
            let is_alone = view.membership.voter_ids().count() == 1;
            let election_backoff =
                self.election_backoff.lock().left(Instant::now(), 2 * self.timings.heartbeat);
            wait = if is_alone {
                Duration::ZERO
            } else {
                timer.wait(&view, random_fraction(), urged).max(election_backoff)
            };
            if !wait.is_zero() {
                continue;
            }
            if !self.wins_pre_vote(&view).await {
                wait = self.timings.heartbeat.mul_f64(1.0 + random_fraction());
                continue;
            }
            tracing::info!(silence = ?view.silence, urged, "this node stands for election");
            if self.raft.trigger().elect().await.is_err() {
                return;
            }
            // Check again soon. The timer picks a new random timeout only if it is checked shortly after this
            // node has voted.
            wait = self.timings.heartbeat;
        }
    }

    /// Skips the random part of the timeout if the silent leader accepts no connection. A leader that is only
    /// slow gets the whole timeout.
    async fn watch_for_crash(&self) {
        while let Some(view) = self.view().await {
            let mut wait = self.timings.election_min;
            if let Some((leader, turn)) = view.turn_after_crash(self.peers.local().node, &self.timings) {
                if view.silence < turn {
                    wait = turn - view.silence;
                } else if self.peers.is_unreachable(leader, self.timings.heartbeat).await {
                    self.stand_soon.notify_one();
                }
            }
            sleep(wait).await;
        }
    }

    /// Whether a majority would vote for this node.
    async fn wins_pre_vote(&self, view: &View) -> bool {
        let membership = view.membership.membership();
        let mut granted = BTreeSet::from([self.peers.local().node]);
        let mut asked = JoinSet::new();
        for voter in membership.voter_ids().filter(|voter| !granted.contains(voter)) {
            let (peers, timeout) = (self.peers.clone(), self.timings.election_min / 2);
            let request = Request::PreVote(PreVote { last_log: self.log.last() });
            asked.spawn(async move {
                let answer = peers.call(voter, &request, timeout).await;
                matches!(answer, Ok(Response::PreVote(true))).then_some(voter)
            });
        }
        while !is_quorum(membership, &granted) {
            match asked.join_next().await {
                Some(answer) => granted.extend(answer.ok().flatten()),
                None => return false,
            }
        }
        true
    }

    async fn view(&self) -> Option<View> {
        let (sender, receiver) = oneshot::channel();
        let started = self.started;
        self.raft.external_request(move |state| {
            let last_contact =
                state.vote_last_modified().map_or(started, |last_contact| last_contact.max(started));
            let view = View {
                leads: state.server_state == ServerState::Leader,
                follows: state.vote_ref().committed,
                voted_for: state.vote_ref().leader_id().voted_for(),
                silence: last_contact.elapsed(),
                membership: state.membership_state.effective().clone(),
            };
            // Sending fails if the caller has stopped waiting, which is harmless.
            let _ = sender.send(view);
        });
        receiver.await.ok()
    }
}

/// A random number from 0 to 1.
fn random_fraction() -> f64 {
    f64::from(Uuid::new_v4().as_fields().0) / f64::from(u32::MAX)
}

#[cfg(test)]
mod tests {
    use openraft::Membership;

    use super::*;

    fn view(follows: bool, silence: u64) -> View {
        let membership = Membership::new(vec![BTreeSet::from([1, 2, 3])], ());
        let membership = Arc::new(EffectiveMembership::new(None, membership));
        View {
            leads: false,
            follows,
            voted_for: Some(2),
            silence: Duration::from_millis(silence),
            membership,
        }
    }

    fn timer() -> Timer {
        let [heartbeat, election_min, election_max] = [100, 500, 1000].map(Duration::from_millis);
        let timings = Timings { heartbeat, election_min, election_max, ..Timings::default() };
        Timer { timings, timeout: election_max }
    }

    fn millis(wait: Duration) -> u128 {
        wait.as_millis()
    }

    #[test]
    fn the_election_timeout_is_drawn_again_after_every_heartbeat() {
        let mut timer = timer();
        assert_eq!(millis(timer.wait(&view(true, 0), 0.5, false)), 750);
        assert_eq!(
            millis(timer.wait(&view(true, 600), 0.0, false)),
            150,
            "the timeout is drawn while the leader is alive"
        );
        assert_eq!(millis(timer.wait(&view(true, 750), 0.0, false)), 0);
        assert_eq!(millis(timer.wait(&view(true, 100), 1.0, false)), 900);
    }

    #[test]
    fn a_failed_election_is_retried_sooner() {
        assert_eq!(millis(timer().wait(&view(false, 0), 0.0, false)), 200);
        assert_eq!(millis(timer().wait(&view(false, 0), 1.0, false)), 500);
    }

    #[test]
    fn a_follower_with_a_longer_log_stands_after_the_shortest_timeout() {
        let mut timer = timer();
        assert_eq!(millis(timer.wait(&view(true, 400), 1.0, true)), 100);
        assert_eq!(millis(timer.wait(&view(true, 500), 1.0, true)), 0);
        assert_eq!(millis(timer.wait(&view(true, 500), 1.0, false)), 500);
    }

    #[test]
    fn voters_take_turns_to_replace_a_crashed_leader() {
        let turn = |follows, me| {
            let turn = view(follows, 0).turn_after_crash(me, &timer().timings);
            turn.map(|(leader, silence)| (leader, millis(silence)))
        };
        assert_eq!([1, 2, 3, 4].map(|me| turn(true, me)), [Some((2, 520)), None, Some((2, 620)), None]);
        assert_eq!(turn(false, 1), None, "a candidate is not a leader");
    }

    #[test]
    fn a_losing_candidate_delays_others_half_of_the_time() {
        let (start, time) = (Instant::now(), Duration::from_millis(200));
        let mut election_backoff = ElectionBackoff::default();
        let held_back = (0..100).filter(|step| {
            let now = start + *step * Duration::from_millis(50);
            election_backoff.postpone(now, time);
            !election_backoff.left(now, time).is_zero()
        });
        assert!((35..=65).contains(&held_back.count()));
    }
}
