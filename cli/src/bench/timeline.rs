//! Calculates the effects of a leader crash: the length of the write outage, the time until the write rate
//! recovers, and the number of lost writes.

use std::time::Duration;

/// Writes are counted in windows of this length.
const WINDOW: Duration = Duration::from_millis(100);
/// Number of consecutive windows over which the rate is averaged.
const RATE_WINDOWS: usize = 3;
/// The rate counts as recovered once it reaches this fraction of the rate before the crash.
const RECOVERED_FRACTION: f64 = 0.8;

/// The writes that were acknowledged before and after a crash. All times are measured from the same instant.
pub(super) struct Timeline<'a> {
    /// The times at which writes were acknowledged, in ascending order.
    pub(super) acknowledged: &'a [Duration],
    /// When the leader was killed.
    pub(super) killed: Duration,
    /// When the load ended.
    pub(super) ended: Duration,
}

impl Timeline<'_> {
    /// Returns the number of writes per second before the crash.
    pub(super) fn rate_before(&self) -> f64 {
        let before = self.acknowledged.iter().take_while(|at| **at < self.killed).count();
        if self.killed.is_zero() { 0.0 } else { before as f64 / self.killed.as_secs_f64() }
    }

    /// Returns the start and end of the outage, which is the longest gap between acknowledged writes after
    /// the crash.
    pub(super) fn outage(&self) -> (Duration, Duration) {
        let mut longest = (self.killed, self.killed);
        let mut last = self.killed;
        for at in self.after().chain([self.ended]) {
            if at.saturating_sub(last) > longest.1 - longest.0 {
                longest = (last, at);
            }
            last = at;
        }
        longest
    }

    /// Returns how long the moving average of the write rate took to recover after the crash. The rate cannot
    /// count as recovered until the outage has ended.
    pub(super) fn recovery_time(&self) -> Option<Duration> {
        let whole = self.ended.saturating_sub(self.killed).as_nanos() / WINDOW.as_nanos();
        let mut windows = vec![0_u32; usize::try_from(whole).unwrap_or_default()];
        for at in self.after() {
            let window = (at - self.killed).as_nanos() / WINDOW.as_nanos();
            // The last window is incomplete, so its writes are ignored.
            if let Some(count) = usize::try_from(window).ok().and_then(|window| windows.get_mut(window)) {
                *count += 1;
            }
        }
        let wanted = RECOVERED_FRACTION * self.rate_before() * WINDOW.as_secs_f64() * RATE_WINDOWS as f64;
        let outage_ended = self.outage().1 - self.killed;
        let ends = (RATE_WINDOWS..).map(|count| WINDOW * u32::try_from(count).unwrap_or(u32::MAX));
        windows
            .windows(RATE_WINDOWS)
            .zip(ends)
            .find(|(windows, end)| *end >= outage_ended && f64::from(windows.iter().sum::<u32>()) >= wanted)
            .map(|(_, end)| end)
    }

    fn after(&self) -> impl Iterator<Item = Duration> {
        self.acknowledged.iter().copied().skip_while(|at| *at < self.killed).take_while(|at| *at < self.ended)
    }
}

/// Counts how many acknowledged writes to one key were lost. Each write stores a unique number, and both
/// lists hold `(version, number)` tuples. `stored` contains the versions that are still in the cluster. The
/// cluster prunes the oldest versions, and pruned versions do not count as lost.
pub(super) fn lost(acknowledged: &[(u64, u64)], stored: &[(u64, Option<u64>)]) -> usize {
    let oldest = stored.iter().map(|(version, _)| *version).min().unwrap_or(u64::MAX);
    let newest = stored.iter().map(|(version, _)| *version).max().unwrap_or(0);
    let is_lost = |(version, number): &&(u64, u64)| {
        if *version > newest || *version >= oldest {
            return !stored.contains(&(*version, Some(*number)));
        }
        acknowledged.iter().any(|(other, written)| other == version && written != number)
    };
    acknowledged.iter().filter(is_lost).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn millis(times: impl IntoIterator<Item = u64>) -> Vec<Duration> {
        times.into_iter().map(Duration::from_millis).collect()
    }

    /// Returns the length of the outage and the recovery time in milliseconds. The simulated load starts at
    /// 100 writes per second. The leader crashes at 1 s, and the load ends at 3 s.
    fn crash(after: impl IntoIterator<Item = u64>) -> (u128, Option<u128>) {
        let acknowledged = millis((0..1_000).step_by(10).chain(after));
        let (killed, ended) = (Duration::from_secs(1), Duration::from_secs(3));
        let timeline = Timeline { acknowledged: &acknowledged, killed, ended };
        assert!((timeline.rate_before() - 100.0).abs() < 1e-9);
        let (from, to) = timeline.outage();
        ((to - from).as_millis(), timeline.recovery_time().map(|back| back.as_millis()))
    }

    #[test]
    fn recovery_is_averaged_over_three_windows() {
        assert_eq!(crash((1_500..3_000).step_by(10)), (500, Some(800)));
        // The window in which the outage ends is included in the average write rate.
        assert_eq!(crash((1_520..3_000).step_by(10)), (520, Some(800)));
        // A single late write just after the crash does not end the outage.
        assert_eq!(crash([1_003].into_iter().chain((1_700..3_000).step_by(10))), (697, Some(1_000)));
    }

    #[test]
    fn a_rate_that_stays_low_has_not_recovered() {
        assert_eq!(crash((1_500..3_000).step_by(20)), (500, None));
        assert_eq!(crash([]), (2_000, None));
        assert_eq!(crash((1_000..3_000).step_by(10)).1, Some(300));
    }

    #[test]
    fn acknowledged_writes_are_stored_or_counted_as_lost() {
        let stored = [(5, Some(50)), (4, Some(40)), (3, Some(30))];
        for (acknowledged, expected) in [
            (&[(3, 30), (5, 50)][..], 0),
            // Versions 1 and 2 are older than all stored versions, so they count as pruned rather than lost.
            (&[(1, 10), (2, 20)], 0),
            (&[(4, 41)], 1),
            (&[(6, 60)], 1),
            // Two writes claim the same version. That is impossible in a correct cluster, so both count as
            // lost.
            (&[(2, 20), (2, 21)], 2),
        ] {
            assert_eq!(lost(acknowledged, &stored), expected, "{acknowledged:?}");
        }
        assert_eq!(lost(&[(1, 10)], &[]), 1);
    }
}
