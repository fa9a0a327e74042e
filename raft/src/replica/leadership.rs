//! The leader as this node may act on it: it is confirmed, and hidden while the quorum gate is closed.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use openraft::ServerState;
use orc_domain::NodeId;
use tokio::{sync::watch, task::JoinSet, time::sleep};

use crate::{
    clock::{Clock, TimeEstimate},
    gate::Gate,
    log::LogStore,
    ticker::CLOCK_READ_INTERVAL,
    transport::{
        Peers,
        message::{Request, Response},
    },
    types::{LogId, Raft},
};

/// How long a node waits for another one to tell it the time. The answer is at most this old.
pub(super) const TIME_REQUEST_TIMEOUT: Duration = Duration::from_millis(200);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Leadership {
    /// `None` if no leader is known and heard, or if this node is cut off from the majority.
    pub leader: Option<NodeId>,
    pub term: u64,
    /// Whether this node leads, and has applied everything that was committed before its term.
    pub is_leader: bool,
}

/// Keeps the leadership, the addresses of the peers and the log's list of voters up to date, until consensus
/// ends.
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
    pub(super) async fn run(mut self) {
        let mut server = self.raft.server_metrics();
        let mut gate = self.gate.watch();
        loop {
            server.mark_unchanged();
            gate.mark_unchanged();
            self.leader_silent.mark_unchanged();
            self.update_peers();
            let (now, confirmed) = self.current();
            // This also reads the clock, which every node must do regularly.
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
                // Check whether the clock has leapt.
                () = sleep(CLOCK_READ_INTERVAL) => false,
            };
            if ended {
                self.leadership.send_replace(Leadership { term: now.term, ..Leadership::default() });
                return;
            }
        }
    }

    /// The current leadership, and whether it is final. It is not while a new leader still has to apply older
    /// log entries.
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
        // The first log entry of a leader is blank. Once an entry of its own is applied, so is everything
        // that was committed before. The node id is compared as well, because another node may have led
        // earlier in the same term.
        let is_leader = self.applied.borrow_and_update().is_some_and(|applied| applied.leader_id == vote);
        (Leadership { leader: leader.map(NodeId), term, is_leader }, is_leader)
    }

    /// Asks the other nodes for the time. A leader that has just started does not know it, and one that stood
    /// still or whose clock leapt no longer does. Its wall clock may be wrong, while another node may have
    /// counted without a break, or most of the others may have a better wall clock.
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
                // Adopted at once, because it would get old while a silent node is waited for.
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
        // Most voters elected this leader, so one of them will answer. A learner may be gone for good.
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
