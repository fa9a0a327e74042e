//! Keeps one day of throughput by the minute, and the results of each component's attempts. The counts are in
//! memory, so they begin when the node starts.

use std::{collections::BTreeMap, time::Duration};

use orc_api::{Activity, ActivityBucket};
use orc_domain::{ComponentId, RunStatus, Timestamp};

const MINUTE_MS: u64 = 60_000;
const MINUTES_KEPT: u64 = 24 * 60;
/// The attempts of further components are not counted.
const COMPONENTS_MAX: usize = 100_000;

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

impl ActivityCounts {
    pub fn report(&self, window: Window, now: Timestamp) -> Activity {
        let bucket_ms = window.bucket_minutes * MINUTE_MS;
        let last = now.0 / bucket_ms;
        let since = self.since.0.clamp(last.saturating_sub(window.buckets - 1) * bucket_ms, now.0);
        let bucket = |number: u64| self.bucket(number * window.bucket_minutes, window.bucket_minutes);
        let mut activity = Activity::default();
        (activity.since, activity.bucket_ms) = (orc_api::Timestamp(since), bucket_ms);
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

    pub(super) fn run_ended(&mut self, at: Timestamp, status: RunStatus) {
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
