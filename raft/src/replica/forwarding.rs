//! Detects a leader that reaches its followers, but that they cannot call. Each node opens its own connections, so a
//! firewall can block one direction. Raft does not notice that, but forwarded reads and writes fail. See decision 113.
//!
//! - A follower pings its leader. After [`FAILURES_MAX`] failures in a row it is *blocked*: isolated, and not ready.
//! - The leader asks each voter whether it is blocked. A blocked voter answers with the voters that it can call.
//! - If the other voters are no majority, the leader hands over to a blocked voter that can call a majority. Without
//!   such a voter it stays, because a successor could not win.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use tokio::{task::JoinSet, time::Instant};

use super::{
    core::{Core, LeaderRoute},
    handover,
};
use crate::{
    membership::is_quorum,
    ticker,
    transport::message::{Request, Response},
    types::Membership,
};

/// The leader's question. It is sent as [`Request::Ask`], because older nodes close the connection when they receive
/// an unknown variant of [`Request`].
pub(super) const IS_BLOCKED: &[u8] = b"orc is blocked";
/// The pings of three election timeouts. A dead leader is given up sooner.
const FAILURES_MAX: u32 = 6;
/// A hand-over interrupts writes, so a failed one is not repeated at once.
const HANDOVER_PAUSE: Duration = Duration::from_secs(30);
/// An older release logs a warning for each question.
const OUTDATED_PAUSE: Duration = Duration::from_secs(600);

/// For each blocked voter, the voters that it can call, including itself. A voter that does not answer, or that runs
/// an older release, does not count as blocked.
type Blocked = BTreeMap<u64, BTreeSet<u64>>;

pub(super) struct Watcher {
    core: Arc<Core>,
    /// The leader, and the number of pings in a row that it has not answered.
    failures: Option<(u64, u32)>,
    /// When each voter of an older release was last asked.
    outdated: BTreeMap<u64, Instant>,
    handed_over_at: Option<Instant>,
}

impl Watcher {
    pub(super) fn new(core: Arc<Core>) -> Watcher {
        Watcher { core, failures: None, outdated: BTreeMap::new(), handed_over_at: None }
    }

    /// Never returns.
    pub(super) async fn run(mut self) {
        let mut tick = ticker::every(interval(&self.core));
        loop {
            tick.tick().await;
            let route = self.core.leader_route();
            self.failures = match route {
                LeaderRoute::To(leader) => Some((leader, self.ping(leader).await)),
                LeaderRoute::Here | LeaderRoute::Nowhere => None,
            };
            let is_blocked = self.failures.is_some_and(|(_, count)| count >= FAILURES_MAX);
            self.core.blocked.send_if_modified(|known| std::mem::replace(known, is_blocked) != is_blocked);
            if route == LeaderRoute::Here
                && self.handed_over_at.is_none_or(|at| at.elapsed() >= HANDOVER_PAUSE)
            {
                self.hand_over_if_blocked().await;
            }
        }
    }

    /// Returns the number of failures in a row.
    async fn ping(&self, leader: u64) -> u32 {
        if self.core.peers.ping(leader, interval(&self.core)).await {
            return 0;
        }
        let earlier = self.failures.filter(|(known, _)| *known == leader).map_or(0, |(_, count)| count);
        if earlier + 1 == FAILURES_MAX {
            let address = self.core.peers.address(leader);
            tracing::warn!(leader, address, "this node cannot call the leader: check the firewall");
        }
        earlier.saturating_add(1)
    }

    async fn hand_over_if_blocked(&mut self) {
        let blocked = self.ask_voters().await;
        let stored = self.core.raft.server_metrics().borrow().membership_config.clone();
        let Some(successor) = successor(stored.membership(), &blocked) else { return };
        tracing::warn!(successor, "most voters cannot call this leader: check the firewall of its peer port");
        // The result says little, because the new leader cannot call this node either.
        let result = handover::transfer(&self.core, Some(successor)).await;
        tracing::debug!(?result, "the hand-over has ended");
        self.handed_over_at = Some(Instant::now());
    }

    async fn ask_voters(&mut self) -> Blocked {
        let core = &self.core;
        self.outdated.retain(|_, asked| asked.elapsed() < OUTDATED_PAUSE);
        let mut calls = JoinSet::new();
        let is_asked = |voter: &u64| *voter != core.node.0 && !self.outdated.contains_key(voter);
        for voter in core.members.voters().into_iter().filter(is_asked) {
            let (peers, time_limit) = (core.peers.clone(), 2 * interval(core));
            let request = Request::Ask(Bytes::from_static(IS_BLOCKED));
            calls.spawn(async move { (voter, peers.call(voter, &request, time_limit).await) });
        }
        let mut blocked = Blocked::new();
        while let Some(answer) = calls.join_next().await {
            match answer {
                Ok((voter, Ok(Response::Blocked { reaches }))) => drop(blocked.insert(voter, reaches)),
                Ok((voter, Ok(Response::Ask(_)))) => drop(self.outdated.insert(voter, Instant::now())),
                Ok(_) | Err(_) => {}
            }
        }
        blocked
    }
}

/// The voter that should take over from a leader which no majority can call.
fn successor(membership: &Membership, blocked: &Blocked) -> Option<u64> {
    let callers = membership.voter_ids().filter(|voter| !blocked.contains_key(voter)).collect();
    if is_quorum(membership, &callers) {
        return None;
    }
    blocked.iter().find(|(_, reaches)| is_quorum(membership, reaches)).map(|(voter, _)| *voter)
}

/// Answers [`IS_BLOCKED`].
pub(super) async fn answer(core: Arc<Core>) -> Response {
    if !*core.blocked.borrow() {
        return Response::Done;
    }
    let mut pings = JoinSet::new();
    for voter in core.members.voters() {
        let core = core.clone();
        pings.spawn(async move {
            (voter == core.node.0 || core.peers.ping(voter, interval(&core)).await).then_some(voter)
        });
    }
    let mut reaches = BTreeSet::new();
    while let Some(answer) = pings.join_next().await {
        reaches.extend(answer.ok().flatten());
    }
    Response::Blocked { reaches }
}

fn interval(core: &Core) -> Duration {
    core.timings.election_max / 2
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Node 1 leads.
    #[track_caller]
    fn check(voters: u64, blocked: &[(u64, &[u64])], expected: Option<u64>) {
        let membership = Membership::new(vec![(1..=voters).collect()], ());
        let blocked = blocked.iter().map(|(voter, reaches)| (*voter, reaches.iter().copied().collect()));
        assert_eq!(successor(&membership, &blocked.collect()), expected);
    }

    #[test]
    fn a_leader_hands_over_only_if_a_successor_does_better() {
        check(3, &[], None);
        check(3, &[(2, &[2, 3])], None);
        check(3, &[(2, &[2, 3]), (3, &[2, 3])], Some(2));
        check(3, &[(2, &[2]), (3, &[2, 3])], Some(3));
        check(3, &[(2, &[2]), (3, &[3])], None);
        check(2, &[(2, &[2])], None);
        check(5, &[(2, &[2, 3, 4]), (3, &[2, 3, 4])], None);
    }
}
