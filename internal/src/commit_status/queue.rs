//! The targets whose status may have changed, with a lane for each repository.
//!
//! A lane sends one status at a time, so the statuses of a commit arrive in order. A lane that fails pauses
//! alone, and the other lanes take turns.

use std::{
    collections::{HashMap, HashSet, VecDeque},
    hash::Hash,
    time::Duration,
};

use tokio::time::Instant;

use crate::{
    git_host::HostError,
    outside::{Backoff, times},
};

/// Access to a repository can be denied for days, and each attempt counts toward the rate limit.
const DENIED_PAUSE_MAX: Duration = Duration::from_secs(60);
/// An operator cannot repair the access to a fork or a deleted repository.
const DENIAL_SHOWN_FOR: Duration = Duration::from_secs(3600);

/// The place of one status.
pub trait InRepository: Clone + Eq + Hash {
    fn repository(&self) -> &str;
}

pub struct Queue<Target> {
    lanes: HashMap<String, Lane<Target>>,
    queued: HashSet<Target>,
    /// No lane is ready before this time. It saves a search of all lanes for each event.
    due: Option<Instant>,
}

struct Lane<Target> {
    fresh: VecDeque<Target>,
    /// These come last.
    failed: VecDeque<Target>,
    is_busy: bool,
    fresh_at: Instant,
    retry_at: Instant,
    backoff: Backoff,
    /// The targets that the host did not accept in their last turn, each with the time since which it is denied.
    undelivered: HashMap<Target, Option<Instant>>,
    last_error: String,
}

impl<Target> Lane<Target> {
    fn error(&self) -> Option<&str> {
        let counts = |denied_since: &Option<Instant>| {
            denied_since.is_none_or(|since| since.elapsed() < DENIAL_SHOWN_FOR)
        };
        self.undelivered.values().any(counts).then_some(self.last_error.as_str())
    }

    fn ready_at(&self) -> Instant {
        if self.fresh.is_empty() { self.retry_at } else { self.fresh_at }
    }
}

impl<Target> Default for Queue<Target> {
    fn default() -> Self {
        Queue { lanes: HashMap::new(), queued: HashSet::new(), due: None }
    }
}

impl<Target: InRepository> Queue<Target> {
    pub fn push(&mut self, target: &Target) {
        if self.queued.insert(target.clone()) {
            self.lane(target).fresh.push_back(target.clone());
        }
    }

    pub fn due(&self) -> Option<Instant> {
        self.due
    }

    /// The last error of a repository, until each of its failed targets has been released.
    pub fn error_of(&self, repository: &str) -> Option<&str> {
        self.lanes.get(repository)?.error()
    }

    /// The first repository that has an error, with that error.
    pub fn first_error(&self) -> Option<(&str, &str)> {
        self.lanes.iter().filter_map(|(name, lane)| Some((name.as_str(), lane.error()?))).min()
    }

    /// Takes a target from the lane that has been ready longest. The lane is busy until [`Queue::release`].
    pub fn pop(&mut self) -> Option<Target> {
        let now = Instant::now();
        self.due.filter(|due| *due <= now)?;
        self.lanes.retain(|_, lane| lane.is_busy || !lane.fresh.is_empty() || !lane.failed.is_empty());
        let lane = self.lanes.values_mut().filter(|lane| !lane.is_busy).min_by_key(|lane| lane.ready_at());
        self.due = lane.as_ref().map(|lane| lane.ready_at());
        let lane = lane.filter(|lane| lane.ready_at() <= now)?;
        let target = lane.fresh.pop_front().or_else(|| lane.failed.pop_front())?;
        lane.is_busy = true;
        self.queued.remove(&target);
        Some(target)
    }

    pub fn release(&mut self, target: &Target) {
        let (lane, now) = (self.lane(target), Instant::now());
        (lane.is_busy, lane.fresh_at, lane.retry_at) = (false, now, now);
        lane.backoff.reset();
        lane.undelivered.remove(target);
    }

    /// Like [`Queue::release`], but pauses the lane and queues the target again.
    pub fn retry(&mut self, target: &Target, failure: Option<&HostError>) {
        let is_new = self.queued.insert(target.clone());
        let lane = self.lane(target);
        let is_denied = matches!(failure, Some(HostError::Permission(_) | HostError::NotFound(_)));
        let pause = match failure {
            Some(HostError::Unavailable { retry_after: Some(pause), .. }) => *pause,
            _ if is_denied => lane.backoff.next_pause(),
            _ => lane.backoff.next_pause().min(times().pause_max),
        };
        if let Some(failure) = failure {
            let denied_since = lane.undelivered.entry(target.clone()).or_default();
            *denied_since = denied_since.or(Some(Instant::now())).filter(|_| is_denied);
            lane.last_error = failure.to_string();
        }
        let now = Instant::now();
        (lane.is_busy, lane.retry_at) = (false, now + pause);
        // A protected branch must not hold up the other branches.
        let is_forbidden = matches!(failure, Some(HostError::Permission(_)));
        lane.fresh_at = if is_forbidden { now } else { lane.retry_at };
        lane.failed.extend(is_new.then(|| target.clone()));
    }

    /// Removes a target of the longest lane: if possible one that has failed, else the newest.
    pub fn shed(&mut self) -> Option<Target> {
        let lane = self.lanes.values_mut().max_by_key(|lane| lane.fresh.len() + lane.failed.len())?;
        let target = lane.failed.pop_back().or_else(|| lane.fresh.pop_back())?;
        lane.undelivered.remove(&target);
        self.queued.take(&target)
    }

    fn lane(&mut self, target: &Target) -> &mut Lane<Target> {
        let now = Instant::now();
        self.due = Some(now);
        self.lanes.entry(target.repository().to_owned()).or_insert_with(|| Lane {
            fresh: VecDeque::new(),
            failed: VecDeque::new(),
            is_busy: false,
            fresh_at: now,
            retry_at: now,
            backoff: Backoff::up_to(DENIED_PAUSE_MAX),
            undelivered: HashMap::new(),
            last_error: String::new(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, Clone, PartialEq, Eq, Hash)]
    struct Target(&'static str, &'static str);

    impl InRepository for Target {
        fn repository(&self) -> &str {
            self.0
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_target_is_queued_once_and_never_sent_twice_at_a_time() {
        let (mut queue, first) = (Queue::default(), Target("a/a", "1"));
        queue.push(&first);
        queue.push(&first);
        assert_eq!(queue.pop(), Some(first.clone()));
        queue.push(&first);
        assert_eq!(queue.pop(), None);
        queue.release(&first);
        assert_eq!(queue.pop(), Some(first.clone()));
        queue.release(&first);
        assert_eq!((queue.pop(), queue.due(), queue.lanes.len()), (None, None, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn a_failure_pauses_one_repository_and_its_target_goes_last() {
        let mut queue = Queue::default();
        let [failing, later, other] = [Target("a/a", "1"), Target("a/a", "2"), Target("b/b", "1")];
        let pause = Duration::from_secs(5);
        queue.push(&failing);
        assert_eq!(queue.pop(), Some(failing.clone()));
        queue.retry(
            &failing,
            Some(&HostError::Unavailable { message: String::new(), retry_after: Some(pause) }),
        );
        queue.push(&later);
        queue.push(&other);
        assert_eq!([queue.pop(), queue.pop()], [Some(other), None]);
        assert_eq!(queue.due(), Some(Instant::now() + pause));
        tokio::time::advance(pause).await;
        assert_eq!(queue.pop(), Some(later.clone()));
        queue.release(&later);
        assert_eq!(queue.pop(), Some(failing));
    }

    #[tokio::test(start_paused = true)]
    async fn a_protected_branch_does_not_delay_new_commits() {
        let (mut queue, protected, later) = (Queue::default(), Target("a/a", "1"), Target("a/a", "2"));
        let forbidden = HostError::Permission(String::new());
        queue.push(&protected);
        assert_eq!(queue.pop(), Some(protected.clone()));
        queue.retry(&protected, Some(&forbidden));
        assert_eq!(queue.pop(), None);
        queue.push(&later);
        assert_eq!(queue.pop(), Some(later));
    }

    #[tokio::test(start_paused = true)]
    async fn a_deleted_repository_stops_counting_as_a_failure_and_a_wrong_token_does_not() {
        for (denied, stays) in
            [(HostError::NotFound(String::new()), false), (HostError::Token(String::new()), true)]
        {
            let mut queue = Queue::default();
            queue.retry(&Target("a/a", "1"), Some(&denied));
            assert!(queue.first_error().is_some());
            tokio::time::advance(DENIAL_SHOWN_FOR).await;
            queue.retry(&Target("a/a", "1"), Some(&denied));
            assert_eq!(queue.first_error().is_some(), stays);
        }
    }

    #[tokio::test]
    async fn other_statuses_do_not_hide_one_that_cannot_be_sent() {
        let (mut queue, failing) = (Queue::default(), Target("a/a", "1"));
        queue.retry(&failing, Some(&HostError::Unavailable { message: "down".into(), retry_after: None }));
        queue.release(&Target("a/a", "2"));
        queue.release(&Target("b/b", "1"));
        assert_eq!((queue.first_error(), queue.error_of("b/b")), (Some(("a/a", "down")), None));
        queue.release(&failing);
        assert_eq!(queue.first_error(), None);
    }

    #[tokio::test]
    async fn the_repository_with_the_largest_backlog_makes_room() {
        let mut queue = Queue::default();
        [Target("a/a", "1"), Target("a/a", "2"), Target("b/b", "1")].iter().for_each(|each| queue.push(each));
        assert_eq!(queue.shed(), Some(Target("a/a", "2")));
    }
}
