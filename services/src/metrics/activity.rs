//! Keeps one day of throughput by the minute, and the results of each component's attempts. The counts are in
//! memory. The first reader adds the runs that ended before the node's start, from the stored ones.

use std::{collections::BTreeMap, time::Duration};

use orc_api::{Activity, ActivityBucket};
use orc_domain::{ComponentId, RunId, RunStatus, Timestamp};
use orc_raft::{
    error::ReadError,
    store::{Order, Place, Query},
};

use super::Metrics;
use crate::replica::Cluster;

const MINUTE_MS: u64 = 60_000;
const MINUTES_KEPT: u64 = 24 * 60;
/// The attempts of further components are not counted.
const COMPONENTS_MAX: usize = 100_000;
/// The stored runs are read in this many pages at most. With more runs, the counts cover a shorter time.
const EARLIER_PAGES_MAX: usize = 20;
const PAGE_RUNS: usize = 500;

/// A period that ends now, divided into buckets.
#[derive(Debug, Clone, Copy)]
pub struct Window {
    buckets: u64,
    bucket_minutes: u64,
}

impl Window {
    pub const HOUR: Window = Window { buckets: 60, bucket_minutes: 1 };
    pub const DAY: Window = Window { buckets: 96, bucket_minutes: 15 };
}

#[derive(Debug, Default)]
pub struct ActivityCounts {
    /// When the counting began.
    since: Timestamp,
    /// The time from which the stored runs have been added.
    runs_since: Option<Timestamp>,
    /// The keys are minutes since 1970.
    minutes: BTreeMap<u64, Minute>,
    components: BTreeMap<ComponentId, Attempts>,
}

#[derive(Debug, Default)]
struct Minute {
    completed: u64,
    failed: u64,
    cancelled: u64,
    attempts: u64,
    waited: Duration,
}

#[derive(Debug, Clone, Copy, Default)]
pub struct Attempts {
    pub completed: u64,
    pub failed: u64,
}

impl Metrics {
    /// The throughput in a window that ends now.
    pub async fn activity_in(&self, window: Window, cluster: &Cluster) -> Result<Activity, ReadError> {
        let (start, is_complete) = {
            let counts = self.activity();
            (counts.since, counts.runs_since.is_some())
        };
        // A node that is behind has not stored all earlier runs yet.
        if !is_complete && start != Timestamp::default() && cluster.read_barrier().await.is_ok() {
            let (since, runs) = ended_before(start, cluster).await?;
            let mut counts = self.activity();
            if counts.runs_since.replace(since).is_none() {
                runs.into_iter().for_each(|(at, status)| counts.add_run(at, status));
            }
        }
        Ok(self.activity().report(window, cluster.now()))
    }
}

/// Returns the runs of the last day that ended before `start`, and the time from which that list is whole.
async fn ended_before(
    start: Timestamp,
    cluster: &Cluster,
) -> Result<(Timestamp, Vec<(Timestamp, RunStatus)>), ReadError> {
    let first = Timestamp(cluster.now().0.saturating_sub((MINUTES_KEPT - 1) * MINUTE_MS));
    let mut query = Query { order: Order::EndedLast, ..Query::new(PAGE_RUNS) };
    query.after = Some(Place { ended_at: start, key: RunId(Default::default()) });
    let mut runs = Vec::new();
    for _ in 0..EARLIER_PAGES_MAX {
        let (found, _) = cluster.list_runs(query.clone()).await?;
        runs.extend(found.rows.iter().filter_map(|run| Some((run.ended_at?, run.status))));
        query.after = found.next.filter(|next| next.ended_at >= first);
        if query.after.is_none() {
            break;
        }
    }
    // Earlier runs may have been deleted, so the oldest one is the beginning.
    let since = runs.last().map_or(start, |(at, _)| first.max(*at)).min(start);
    runs.retain(|(at, _)| *at >= since);
    Ok((since, runs))
}

impl ActivityCounts {
    pub fn report(&self, window: Window, now: Timestamp) -> Activity {
        let bucket_ms = window.bucket_minutes * MINUTE_MS;
        let last = now.0 / bucket_ms;
        let within = |at: Timestamp| at.0.clamp(last.saturating_sub(window.buckets - 1) * bucket_ms, now.0);
        let since = within(self.runs_since.unwrap_or(self.since));
        let bucket = |number: u64| self.bucket(number * window.bucket_minutes, window.bucket_minutes);
        let mut activity = Activity::default();
        (activity.since, activity.bucket_ms) = (orc_api::Timestamp(since), bucket_ms);
        activity.attempts_since = Some(within(self.since)).filter(|at| *at > since).map(orc_api::Timestamp);
        activity.buckets = (since / bucket_ms..=last).map(bucket).collect();
        activity
    }

    fn bucket(&self, first_minute: u64, minutes: u64) -> ActivityBucket {
        let (mut bucket, mut waited) = (ActivityBucket::default(), Duration::ZERO);
        bucket.at = orc_api::Timestamp(first_minute * MINUTE_MS);
        for (_, minute) in self.minutes.range(first_minute..first_minute + minutes) {
            bucket.completed += minute.completed;
            bucket.failed += minute.failed;
            bucket.cancelled += minute.cancelled;
            bucket.attempts += minute.attempts;
            waited += minute.waited;
        }
        bucket.queue_wait_ms =
            u64::try_from(waited.as_millis()).unwrap_or(u64::MAX).checked_div(bucket.attempts);
        bucket
    }

    pub fn attempts_of(&self, component: &ComponentId) -> Attempts {
        self.components.get(component).copied().unwrap_or_default()
    }

    /// Only the first call counts, so that a restart of the job hides no activity.
    pub(super) fn begin(&mut self, now: Timestamp) {
        if self.since == Timestamp::default() {
            self.since = now;
        }
    }

    /// A node that catches up applies earlier events, whose runs are among the stored ones.
    pub(super) fn run_ended(&mut self, at: Timestamp, status: RunStatus) {
        if at >= self.since {
            self.add_run(at, status);
        }
    }

    fn add_run(&mut self, at: Timestamp, status: RunStatus) {
        let minute = self.minute(at);
        match status {
            RunStatus::Completed => minute.completed += 1,
            RunStatus::Cancelled => minute.cancelled += 1,
            _ => minute.failed += 1,
        }
    }

    pub(super) fn attempt_started(&mut self, at: Timestamp, waited: Duration) {
        let minute = self.minute(at);
        minute.attempts += 1;
        minute.waited += waited;
    }

    pub(super) fn attempt_ended(&mut self, component: ComponentId, is_completed: bool) {
        if self.components.len() < COMPONENTS_MAX || self.components.contains_key(&component) {
            let attempts = self.components.entry(component).or_default();
            attempts.completed += u64::from(is_completed);
            attempts.failed += u64::from(!is_completed);
        }
    }

    pub(super) fn forget(&mut self, component: &ComponentId) {
        self.components.remove(component);
    }

    fn minute(&mut self, at: Timestamp) -> &mut Minute {
        let number = at.0 / MINUTE_MS;
        while let Some(oldest) =
            self.minutes.first_entry().filter(|oldest| oldest.key() + MINUTES_KEPT <= number)
        {
            oldest.remove();
        }
        self.minutes.entry(number).or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn minute(number: u64) -> Timestamp {
        Timestamp(number * MINUTE_MS + 1)
    }

    #[test]
    fn buckets_begin_with_the_counting_and_have_no_gaps() {
        let mut counts = ActivityCounts::default();
        counts.begin(minute(3_000));
        counts.run_ended(minute(3_000), RunStatus::Completed);
        counts.run_ended(minute(3_002), RunStatus::TimedOut);
        counts.attempt_started(minute(3_000), Duration::from_millis(10));
        counts.attempt_started(minute(3_002), Duration::from_millis(30));
        let shown = |window| {
            let activity = counts.report(window, minute(3_002));
            assert_eq!(activity.since.0, minute(3_000).0);
            activity
                .buckets
                .iter()
                .map(|one| (one.completed, one.failed, one.queue_wait_ms))
                .collect::<Vec<_>>()
        };
        assert_eq!(shown(Window::HOUR), [(1, 0, Some(10)), (0, 0, None), (0, 1, Some(30))]);
        assert_eq!(shown(Window::DAY), [(1, 1, Some(20))]);
    }

    #[test]
    fn only_the_last_day_is_kept() {
        let mut counts = ActivityCounts::default();
        (0..3_000).for_each(|number| counts.run_ended(minute(number), RunStatus::Cancelled));
        assert_eq!(counts.minutes.len(), 24 * 60);
        let day = counts.report(Window::DAY, minute(2_999));
        assert_eq!((day.buckets.len(), day.since), (96, day.buckets[0].at));
        assert!(day.buckets.iter().all(|bucket| bucket.cancelled == 15));
    }
}
