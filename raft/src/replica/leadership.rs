//! Tracks which node is the leader. This node acts as leader only after it has applied an entry of its own
//! term. While the quorum gate is closed, no leader is reported.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use openraft::ServerState;
use orc_domain::{Leadership, NodeId};
use orc_runtime::jobs::Jobs;
use tokio::{sync::watch, task::JoinSet, time::sleep};

use crate::{
    clock::{Clock, Correction, TimeEstimate},
    gate::Gate,
    log::LogStore,
    ticker::CLOCK_READ_INTERVAL,
    transport::{
        Peers,
        message::{Request, Response},
    },
    types::{LogId, Raft},
};

/// How long a node waits for a peer to report the time. This also limits how stale the reported time can be.
pub(super) const TIME_REQUEST_TIMEOUT: Duration = Duration::from_millis(200);

/// Watches Raft's state, and updates the known leader, the peer addresses and the log's list of voters. Runs
/// until Raft stops.
pub(super) struct Observer {
    pub raft: Raft,
    pub log: LogStore,
    pub gate: Gate,
    pub peers: Peers,
    pub clock: Arc<Clock>,
    pub applied: watch::Receiver<Option<LogId>>,
    /// Whether the leader has been silent for too long.
    pub leader_silent: watch::Receiver<bool>,
    pub leadership: watch::Sender<Leadership>,
}

impl Observer {
    pub(super) async fn run(mut self, jobs: Jobs) {
        // The clock correction stops when this function ends and drops the task set.
        let mut tasks = JoinSet::new();
        tasks.spawn(jobs.supervise("clockCorrection", self.correction(), Correction::run));
        let mut server = self.raft.server_metrics();
        let mut gate = self.gate.watch();
        loop {
            server.mark_unchanged();
            gate.mark_unchanged();
            self.leader_silent.mark_unchanged();
            self.update_peers();
            let (now, confirmed) = self.current();
            // Followers make this call too. Every node must read its clock regularly, because a long gap
            // between readings counts as a clock leap.
            let knows_time = self.clock.known().is_some();
            if now.is_leader && !knows_time {
                self.ask_for_time().await;
                continue;
            }
            self.leadership.send_if_modified(|known| std::mem::replace(known, now) != now);
            let ended = tokio::select! {
                changed = server.changed() => changed.is_err(),
                changed = gate.changed() => changed.is_err(),
                changed = self.leader_silent.changed() => changed.is_err(),
                changed = self.applied.changed(), if !confirmed => changed.is_err(),
                // Wake up regularly to check whether the clock has leapt.
                () = sleep(CLOCK_READ_INTERVAL) => false,
            };
            if ended {
                self.leadership.send_replace(Leadership { term: now.term, ..Leadership::default() });
                return;
            }
        }
    }

    fn correction(&self) -> Correction {
        let (raft, peers, clock) = (self.raft.clone(), self.peers.clone(), self.clock.clone());
        Correction { raft, peers, clock, leadership: self.leadership.subscribe() }
    }

    /// Returns the current leadership and whether it is confirmed. It is unconfirmed while this node is a new
    /// leader that still has to apply older log entries.
    fn current(&mut self) -> (Leadership, bool) {
        let (state, vote, leader) = {
            let server = self.raft.server_metrics();
            let metrics = server.borrow();
            (metrics.state, metrics.vote.leader_id, metrics.current_leader)
        };
        let term = vote.term;
        if self.gate.is_closed() {
            return (Leadership { term, ..Leadership::default() }, true);
        }
        if state != ServerState::Leader {
            let me = self.peers.local().node;
            let leader = leader.filter(|leader| *leader != me && !*self.leader_silent.borrow()).map(NodeId);
            return (Leadership { leader, term, is_leader: false }, true);
        }
        // Every new leader appends a blank entry. Once that entry is applied, all earlier committed entries
        // are applied too. The comparison includes the node id, because openraft allows several successive
        // leaders in one term.
        let is_leader = self.applied.borrow_and_update().is_some_and(|applied| applied.leader_id == vote);
        (Leadership { leader: leader.map(NodeId), term, is_leader }, is_leader)
    }

    /// Asks the other nodes for the cluster time. A leader must do this after startup, a suspension or a
    /// clock jump. The leader's own wall clock may be wrong, so the time from a node that kept running takes
    /// priority. If there is no such node, the leader uses the median of all nodes' estimates.
    async fn ask_for_time(&self) {
        let (peers, membership) =
            (&self.peers, self.raft.server_metrics().borrow().membership_config.clone());
        let (mut calls, asked, me) = (JoinSet::new(), self.clock.ticks(), peers.local().node);
        for (node, _) in membership.nodes().filter(|(node, _)| **node != me) {
            let (peers, node) = (peers.clone(), *node);
            calls.spawn(async move { peers.call(node, &Request::Time, TIME_REQUEST_TIMEOUT).await });
        }
        let (mut adopted, mut guesses) = (false, Vec::new());
        while let Some(answer) = calls.join_next().await {
            match answer {
                // Adopt the time immediately. It would become stale if this node first waited for the other
                // answers.
                Ok(Ok(Response::Time(time))) => {
                    self.clock.adopt(time, asked);
                    adopted = true;
                }
                Ok(Ok(Response::Guess(guess))) => {
                    guesses.push(TimeEstimate::new(guess, self.clock.ticks().counted));
                }
                _ => {}
            }
        }
        if adopted {
            return;
        }
        // If there are other voters, retry until a node answers. A majority elected this leader, so some
        // voter is alive. Do not wait for learners, because they may be gone permanently.
        let has_others = membership.voter_ids().any(|voter| voter != me);
        if !has_others || !guesses.is_empty() {
            self.clock.adopt_median(&guesses, asked);
        } else {
            sleep(TIME_REQUEST_TIMEOUT).await;
        }
    }

    fn update_peers(&self) {
        let membership = self.raft.server_metrics().borrow().membership_config.clone();
        self.log.observe_membership(membership.log_id().map(|id| id.index), membership.membership());
        let me = self.peers.local().node;
        for (node, member) in membership.nodes().filter(|(node, _)| **node != me) {
            self.peers.set_address(*node, &member.peer_addr);
        }
        let members: BTreeSet<u64> = membership.nodes().map(|(node, _)| *node).collect();
        if !members.is_empty() {
            self.peers.retain(&members);
        }
    }
}
