//! Decides when a worker moves its session to the leader.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::time::{Instant, sleep};

use super::link::Outgoing;
use crate::leader::{LeaderSearch, PAUSE_MAX};
use crate::ping::Pings;

/// The first pause between two searches of a session.
const PAUSE_MIN: Duration = Duration::from_millis(250);

/// The search for the leader during one session.
pub(super) struct Follow {
    leader: Arc<LeaderSearch>,
    /// The position of the session's node.
    own: usize,
    search: Option<BoxFuture<'static, Option<usize>>>,
    pings: Pings,
}

impl Follow {
    pub(super) fn new(leader: Arc<LeaderSearch>, own: usize) -> Self {
        Self { leader, own, search: None, pings: Pings::default() }
    }

    /// Pings a quiet node. Returns whether to search, because the node has not answered the previous ping.
    pub(super) fn check_silence(&mut self, silence: Duration, outgoing: &Outgoing) -> bool {
        let Some(unanswered) = self.pings.due(silence) else { return false };
        outgoing.ping();
        unanswered > 0 && self.search.is_none()
    }

    /// Searches until a leader is found. While its own node is ready, the worker does not move before
    /// `earliest`, or not at all if that is `None`.
    pub(super) fn search(&mut self, earliest: Option<Instant>) {
        let (leader, own) = (self.leader.clone(), self.own);
        let search = async move {
            let mut pause = PAUSE_MIN;
            loop {
                if let Some(found) = leader.find().await {
                    if found == own {
                        return None;
                    }
                    if earliest.is_some_and(|at| at <= Instant::now()) || !leader.is_ready(own).await {
                        return Some(found);
                    }
                    earliest?;
                }
                sleep(pause).await;
                pause = PAUSE_MAX.min(pause * 2);
            }
        };
        self.search = Some(search.boxed());
    }

    /// Waits for the end of the search, and returns the position to move to. This method is cancel safe.
    pub(super) async fn target(&mut self) -> Option<usize> {
        let Some(search) = &mut self.search else { return std::future::pending().await };
        let target = search.await;
        self.search = None;
        target
    }
}
