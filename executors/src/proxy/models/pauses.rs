//! Remembers each `Retry-After`, so that all agents of a worker leave the same key and model alone.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

const PAUSE_MAX: Duration = Duration::from_hours(1);
/// Further pauses hold only for the agent that has met them.
const PAUSES_MAX: usize = 1024;

/// The hash of an address, its keys and a model.
pub(super) type Quota = [u8; 32];

#[derive(Default)]
pub(crate) struct Pauses(Mutex<BTreeMap<Quota, Instant>>);

impl Pauses {
    pub(super) fn begin(&self, quota: Quota, pause: Duration) {
        let (mut ends, now) = (self.ends(), Instant::now());
        ends.retain(|_, end| *end > now);
        if ends.len() < PAUSES_MAX {
            let end = ends.entry(quota).or_insert(now);
            *end = (now + pause.min(PAUSE_MAX)).max(*end);
        }
    }

    /// The rest of a pause, rounded up to seconds.
    pub(super) fn left(&self, quota: &Quota) -> Option<Duration> {
        let left = self.ends().get(quota)?.saturating_duration_since(Instant::now());
        (!left.is_zero()).then(|| Duration::from_secs(left.as_secs() + u64::from(left.subsec_nanos() > 0)))
    }

    fn ends(&self) -> MutexGuard<'_, BTreeMap<Quota, Instant>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_longest_pause_holds_for_its_own_quota_and_at_most_an_hour() {
        let pauses = Pauses::default();
        pauses.begin([1; 32], Duration::MAX);
        pauses.begin([1; 32], Duration::from_secs(1));
        tokio::time::advance(Duration::from_millis(1)).await;
        assert_eq!([pauses.left(&[1; 32]), pauses.left(&[2; 32])], [Some(PAUSE_MAX), None]);
        tokio::time::advance(PAUSE_MAX).await;
        assert_eq!(pauses.left(&[1; 32]), None);
    }
}
