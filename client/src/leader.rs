//! Finds the leader among a client's addresses. A call at the leader saves a hop between nodes. The client
//! never contacts an address that it was not given, so a node cannot direct its token elsewhere.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use reqwest::header::{CONNECTION, HeaderMap, HeaderValue};
use tokio::time::Instant;

use crate::wire::{headers, paths};

const PROBE_TIMEOUT: Duration = Duration::from_millis(500);
/// The first and the longest pause between two searches for the same leader. A search is futile if the client
/// lacks the leader's address.
const PAUSE_MIN: Duration = Duration::from_secs(1);
pub(crate) const PAUSE_MAX: Duration = Duration::from_secs(30);

/// Decides which node a client tries first.
#[derive(Debug)]
pub(crate) struct LeaderSearch {
    http: reqwest::Client,
    /// Empty if the client does not follow the leader.
    nodes: Vec<String>,
    preferred: AtomicUsize,
    searches: Mutex<Searches>,
}

#[derive(Debug, Default)]
struct Searches {
    /// The position and name of the leader, if the latest search has found one.
    found: Option<(usize, HeaderValue)>,
    /// The time by which the search in the background has ended.
    running_until: Option<Instant>,
    /// The leader that a follower has named last.
    named: String,
    /// The earliest time of the next search for `named`, and the pause that follows it.
    next: Option<(Instant, Duration)>,
}

impl LeaderSearch {
    pub(crate) fn new(http: reqwest::Client, nodes: &[String], follows_leader: bool) -> Arc<Self> {
        let nodes = if follows_leader && nodes.len() > 1 { nodes.to_vec() } else { Vec::new() };
        Arc::new(Self { http, nodes, preferred: AtomicUsize::new(0), searches: Mutex::default() })
    }

    pub(crate) fn is_active(&self) -> bool {
        !self.nodes.is_empty()
    }

    /// The position of the leader, or else of the node that answered after the latest failure.
    pub(crate) fn preferred(&self) -> usize {
        self.preferred.load(Ordering::Relaxed)
    }

    pub(crate) fn prefer(&self, position: usize) {
        self.preferred.store(position, Ordering::Relaxed);
    }

    /// Asks all nodes at once. Prefers the first that is ready and leads, and returns its position.
    pub(crate) async fn find(&self) -> Option<usize> {
        let leads = async |position| {
            let answer = self.probe(position).await?;
            let name = answer.get(headers::ORC_NODE)?;
            (name == answer.get(headers::ORC_LEADER)?).then(|| (position, name.clone()))
        };
        let mut probes: FuturesUnordered<_> = (0..self.nodes.len()).map(leads).collect();
        let mut found = None;
        while found.is_none()
            && let Some(answer) = probes.next().await
        {
            found = answer;
        }
        // A failed search keeps the last result, on which a moving worker may still rely.
        let (position, name) = found?;
        self.searches.lock().found = Some((position, name));
        self.prefer(position);
        Some(position)
    }

    /// Whether the latest successful search has found the node with this name.
    pub(crate) fn has_found(&self, node: &str) -> bool {
        self.searches.lock().found.as_ref().is_some_and(|(_, name)| name == node)
    }

    pub(crate) async fn is_ready(&self, position: usize) -> bool {
        self.probe(position).await.is_some()
    }

    /// Returns the headers of the node's answer if the node is ready.
    async fn probe(&self, position: usize) -> Option<HeaderMap> {
        let request = self.http.get(format!("{}{}", self.nodes.get(position)?, paths::READYZ));
        let response = request.header(CONNECTION, "close").timeout(PROBE_TIMEOUT).send().await.ok()?;
        response.status().is_success().then(|| response.headers().clone())
    }

    /// Records that a follower has answered a call and named `leader`.
    pub(crate) fn note_follower(self: &Arc<Self>, leader: &str) {
        if self.is_active() && self.searches.lock().is_due(leader, Instant::now()) {
            self.find_in_background();
        }
    }

    /// Records that the node at `position` has not answered some pings. Returns whether a search has found another
    /// leader since the first of them.
    pub(crate) fn note_silence(self: &Arc<Self>, position: usize, unanswered_pings: u32) -> bool {
        if !self.is_active() || unanswered_pings == 0 {
            return false;
        }
        if unanswered_pings == 1 {
            self.searches.lock().found = None;
        }
        let is_replaced = self.searches.lock().found.as_ref().is_some_and(|(leader, _)| *leader != position);
        self.find_in_background();
        is_replaced
    }

    fn find_in_background(self: &Arc<Self>) {
        let (mut searches, now) = (self.searches.lock(), Instant::now());
        if searches.running_until.is_none_or(|until| until <= now) {
            searches.running_until = Some(now + PROBE_TIMEOUT);
            let search = self.clone();
            tokio::spawn(async move {
                search.find().await;
                search.searches.lock().running_until = None;
            });
        }
    }
}

impl Searches {
    /// Whether to search for `leader` now. The first mention of a leader is only recorded, because a program
    /// that makes a single call would gain nothing.
    fn is_due(&mut self, leader: &str, now: Instant) -> bool {
        let Some((due, pause)) = self.next.filter(|_| self.named == leader) else {
            (self.named, self.next) = (leader.to_owned(), Some((now, PAUSE_MIN)));
            return false;
        };
        if now >= due {
            self.next = Some((now + pause, PAUSE_MAX.min(pause * 2)));
        }
        now >= due
    }
}

/// The leader that an HTTP answer names, unless the leader itself has answered.
pub(crate) fn other_leader(answer: &HeaderMap) -> Option<String> {
    let leader =
        answer.get(headers::ORC_LEADER).filter(|leader| answer.get(headers::ORC_NODE) != Some(leader));
    Some(leader?.to_str().ok()?.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_earlier_search_does_not_close_the_channel_of_a_quiet_node() {
        let client = crate::Client::builder().nodes(["127.0.0.1:1", "127.0.0.1:2"]).build().unwrap();
        let search = client.leader();
        let find_second = || search.searches.lock().found = Some((1, HeaderValue::from_static("node-2")));
        search.searches.lock().running_until = Some(Instant::now() + PAUSE_MAX);
        find_second();
        assert_eq!([0, 1, 2].map(|pings| search.note_silence(0, pings)), [false; 3]);
        find_second();
        assert_eq!([0, 1].map(|position| search.note_silence(position, 3)), [true, false]);
    }

    #[test]
    fn searches_for_the_same_leader_become_rare() {
        let (mut searches, begun) = (Searches::default(), Instant::now());
        let mut due = |leader, seconds: std::ops::Range<u64>| -> Vec<u64> {
            seconds.filter(|at| searches.is_due(leader, begun + Duration::from_secs(*at))).collect()
        };
        assert_eq!(due("node-2", 0..100), [1, 2, 4, 8, 16, 32, 62, 92]);
        assert_eq!(due("node-3", 100..105), [101, 102, 104]);
    }
}
