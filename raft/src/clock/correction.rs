//! Corrects the cluster time if it was taken from an incorrect wall clock after a restart.
//!
//! After an outage, the first leader must choose the cluster time. Some nodes may still be down, or their
//! clocks may not be synchronized yet. The leader therefore keeps comparing the wall clocks for a few
//! minutes. The cluster time jumps ahead if a majority of restarted voters agrees on a much later time.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use bytes::Bytes;
use tokio::{sync::watch, task::JoinSet, time::sleep};

use super::{Clock, TimeEstimate, timestamp, wall_clock};
use crate::{
    membership::is_quorum,
    replica::Leadership,
    transport::{
        Peers,
        message::{Request, Response},
    },
    types::{Membership, Raft},
};

/// For this long after a restart, the wall clock of a node can correct the cluster time.
const PERIOD: Duration = Duration::from_secs(5 * 60);
const INTERVAL: Duration = Duration::from_secs(1);
const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);
/// Wall clocks agree if they differ by no more than this.
const SPREAD_MAX: Duration = Duration::from_secs(2);
/// The cluster time jumps only if it lags by more than this. Smaller lags are corrected gradually,
/// because a jump makes timers fire early.
const LAG_MIN: Duration = Duration::from_secs(60);
/// The request for a node's wall-clock time. It is sent as [`Request::Ask`], because older nodes close the
/// connection when they receive an unknown variant of [`Request`].
const WALL_CLOCK: &[u8] = b"orc wall clock";

#[derive(Clone)]
pub(crate) struct Correction {
    pub raft: Raft,
    pub peers: Peers,
    pub clock: Arc<Clock>,
    pub leadership: watch::Receiver<Leadership>,
}

impl Correction {
    /// Corrects the time until [`PERIOD`] has passed since the restart. Returns immediately on a new node.
    pub async fn run(self) {
        let mut outdated = BTreeSet::new();
        while self.clock.restarted_recently() {
            sleep(INTERVAL).await;
            let Leadership { leader, is_leader, .. } = *self.leadership.borrow();
            if is_leader {
                self.compare_wall_clocks(&mut outdated).await;
            } else if let Some(leader) = leader {
                self.follow(leader.0).await;
            }
        }
    }

    /// Nodes that do not support the wall-clock request are added to `outdated`. They are not asked again,
    /// because they would log a warning each time.
    async fn compare_wall_clocks(&self, outdated: &mut BTreeSet<u64>) {
        let stored = self.raft.server_metrics().borrow().membership_config.clone();
        let (mut calls, me) = (JoinSet::new(), self.peers.local().node);
        for node in stored.voter_ids().filter(|node| *node != me && !outdated.contains(node)) {
            let (peers, request) = (self.peers.clone(), Request::Ask(Bytes::from_static(WALL_CLOCK)));
            calls.spawn(async move { (node, peers.call(node, &request, REQUEST_TIMEOUT).await) });
        }
        let mut answers = Vec::new();
        while let Some(answer) = calls.join_next().await {
            match answer {
                Ok((node, Ok(Response::Guess(time)))) => {
                    answers.push((node, TimeEstimate::new(time, self.clock.ticks().counted)));
                }
                Ok((node, Ok(Response::Ask(_)))) => {
                    outdated.insert(node);
                }
                Ok(_) | Err(_) => {}
            }
        }
        let at = self.clock.ticks().counted;
        let others = answers.into_iter().map(|(node, time)| (node, time.at(at)));
        let clocks: Vec<_> = others.chain([(me, wall_clock())]).collect();
        if let Some(now) = self.clock.known()
            && let Some(time) = corrected(Duration::from_millis(now.0), &clocks, stored.membership())
        {
            let time = timestamp(time);
            tracing::warn!(by = ?time.since(now), "most wall clocks show a later time: the cluster time jumps ahead");
            self.clock.reader.adopt_time(time);
        }
    }

    /// Asks the leader for the time. In an idle cluster, a follower cannot learn of a time jump from log
    /// entries.
    async fn follow(&self, leader: u64) {
        if let Ok(Response::Time(time)) = self.peers.call(leader, &Request::Time, REQUEST_TIMEOUT).await {
            self.clock.reader.adopt_time(time);
        }
    }
}

impl Clock {
    /// Answers a request for this node's wall clock. Returns `None` for any other request.
    pub(crate) fn answer(&self, request: &Request) -> Option<Response> {
        let is_asked = matches!(request, Request::Ask(request) if request == WALL_CLOCK);
        is_asked.then(|| match self.restarted_recently() {
            true => Response::Guess(timestamp(wall_clock())),
            false => Response::Done,
        })
    }

    fn restarted_recently(&self) -> bool {
        self.restarted && self.ticks().counted < PERIOD
    }
}

/// Returns the wall-clock time that a majority agrees on. Returns `None` unless that time is far ahead of the
/// cluster time `now`.
fn corrected(now: Duration, clocks: &[(u64, Duration)], membership: &Membership) -> Option<Duration> {
    let is_agreed = |earliest: &Duration| {
        let close = clocks.iter().filter(|(_, time)| (*earliest..=*earliest + SPREAD_MAX).contains(time));
        is_quorum(membership, &close.map(|(node, _)| *node).collect())
    };
    clocks.iter().map(|(_, time)| *time).filter(is_agreed).max().filter(|time| *time > now + LAG_MIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_jumps_only_if_a_majority_agrees_that_it_is_much_later() {
        let membership = Membership::new(vec![[1, 2, 3].into()], ());
        let cases: [(&[u64], Option<u64>, &str); 7] = [
            (&[0, 9_000, 9_001], Some(9_000), "one clock is behind"),
            (&[9_000, 9_000], Some(9_000), "one node is down"),
            (&[0, 9_000], None, "either clock may be wrong"),
            (&[1_000, 1_000, 9_000], None, "one clock is ahead"),
            (&[1_000, 5_000, 9_000], None, "no two clocks agree"),
            (&[1_030, 1_030, 1_030], None, "the lag is small"),
            (&[0, 0, 0], None, "time never goes back"),
        ];
        for (clocks, expected, case) in cases {
            let clocks: Vec<_> = (1..).zip(clocks.iter().copied().map(Duration::from_secs)).collect();
            let found = corrected(Duration::from_secs(1_000), &clocks, &membership);
            assert_eq!(found, expected.map(Duration::from_secs), "{case}");
        }
    }
}
