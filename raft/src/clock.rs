//! The cluster time, which provides the timestamps of log entries (`docs/internals/decisions/019`).
//!
//! The cluster time starts at the first node's wall-clock time. After an outage of all nodes, it restarts at
//! the median of their wall clocks. It then advances with the leader's monotonic clock, ignoring sudden
//! leaps. If a wall clock jumps ahead, the cluster time catches up only slowly, so the jump fires no timers.

mod correction;

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use orc_domain::Timestamp;
use parking_lot::Mutex;

pub(crate) use self::correction::Correction;
use crate::{store::StateReader, ticker::Ticks};

/// Sets how fast the cluster time catches up with a wall clock that is ahead. The gain is the elapsed time
/// divided by this number.
const CATCH_UP_DIVISOR: u32 = 2_000;
/// A warning is logged if the wall clock and the cluster time differ by more than this.
const CLOCK_SKEW_MAX: Duration = Duration::from_secs(1);
/// The minimum time between two warnings about clock skew.
const CLOCK_WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// This node's view of the cluster time.
pub struct Clock {
    reader: StateReader,
    /// Whether this node started with existing data.
    restarted: bool,
    reported: Mutex<ReportedTime>,
}

/// The clock's most recent reading. It is more precise than a timestamp, so that rounding errors do not add
/// up.
#[derive(Debug, Clone, Copy)]
struct ReportedTime {
    /// The value of [`Ticks::skipped`] when this node learned the cluster time. The time is trusted until the
    /// next clock leap changes that value. `None` means that this node can only guess the time.
    known_at_skipped: Option<Duration>,
    /// The time since 1970.
    time: Duration,
    /// The value of [`Ticks::counted`] when the clock returned `time`.
    at: Duration,
    /// When the last warning about clock skew was logged.
    warned_at: Option<Duration>,
}

impl Clock {
    pub fn new(reader: StateReader) -> Clock {
        let at = reader.ticks().counted;
        Clock {
            restarted: reader.applied().borrow().is_some(),
            reader,
            reported: Mutex::new(ReportedTime {
                known_at_skipped: None,
                time: Duration::ZERO,
                at,
                warned_at: None,
            }),
        }
    }

    /// Reads the local tick counter. Call this before asking another node for the time, and pass the result
    /// to [`Clock::adopt`] or [`Clock::adopt_median`].
    pub(crate) fn ticks(&self) -> Ticks {
        self.reader.ticks()
    }

    /// Adopts the time that another node reported. `asked` holds the ticks from just before the request.
    pub(crate) fn adopt(&self, time: Timestamp, asked: Ticks) {
        self.reader.adopt_time(time);
        self.reported.lock().known_at_skipped = Some(asked.skipped);
    }

    /// Sets the time of a new leader to the median of all nodes' guesses, unless the time is already known.
    /// If the number of guesses is even, the earlier of the two middle values is used.
    pub(crate) fn adopt_median(&self, guesses: &[TimeEstimate], asked: Ticks) {
        let (mut reported, now) = (self.reported.lock(), self.reader.ticks());
        // If the local clock has leapt since the other nodes were asked, their guesses may be stale. They are
        // ignored, and the caller asks again.
        if reported.known_at_skipped != Some(asked.skipped) && now.skipped == asked.skipped {
            let own = self.guess_after(*reported, now);
            // Add the time that has passed since each guess arrived. This node may have spent that time
            // waiting for unresponsive nodes.
            let mut guesses: Vec<Duration> =
                guesses.iter().map(|guess| guess.at(now.counted)).chain([own]).collect();
            guesses.sort_unstable();
            let middle = guesses[(guesses.len() - 1) / 2];
            reported.time = middle.max(reported.advanced_to(now.counted));
            (reported.known_at_skipped, reported.at) = (Some(asked.skipped), now.counted);
        }
    }

    /// The current cluster time, or `None` if this node can only guess it.
    pub fn known(&self) -> Option<Timestamp> {
        let known_at_skipped = self.reported.lock().known_at_skipped;
        (known_at_skipped == Some(self.reader.ticks().skipped)).then(|| self.now())
    }

    /// This node's own estimate of the current cluster time.
    pub(crate) fn guess(&self) -> Timestamp {
        let reported = self.reported.lock();
        timestamp(self.guess_after(*reported, self.reader.ticks()))
    }

    /// Estimates the time. After a clock leap, the wall clock may advance the estimate by at most the length
    /// of the leap.
    fn guess_after(&self, reported: ReportedTime, now: Ticks) -> Duration {
        let estimated_time = self.reader.estimated_time(now.counted);
        match reported.known_at_skipped {
            None => estimated_time.max(wall_clock()),
            Some(known_at_skipped) => {
                let advanced = reported.advanced_to(now.counted).max(estimated_time);
                advanced.max(wall_clock().min(advanced + (now.skipped - known_at_skipped)))
            }
        }
    }

    /// The current cluster time. Once this node has learned the time, the result never decreases.
    pub fn now(&self) -> Timestamp {
        let mut reported = self.reported.lock();
        let (ticks, wall) = (self.reader.ticks(), wall_clock());
        if reported.known_at_skipped.is_none() {
            return timestamp(self.guess_after(*reported, ticks));
        }
        let at = ticks.counted;
        let now = next(*reported, at, self.reader.estimated_time(at), wall);
        (reported.time, reported.at) = (now, at);
        let off = wall.abs_diff(now);
        if off > CLOCK_SKEW_MAX
            && reported.warned_at.is_none_or(|warned_at| at - warned_at > CLOCK_WARNING_INTERVAL)
        {
            reported.warned_at = Some(at);
            tracing::warn!(
                ?off,
                ahead = wall > now,
                "the wall clock of this node is not the cluster's: see docs/operations/clocks.md"
            );
        }
        timestamp(now)
    }
}

impl ReportedTime {
    fn advanced_to(self, at: Duration) -> Duration {
        self.time + at.saturating_sub(self.at)
    }
}

/// The cluster time as estimated from applied log entries and from reports of other nodes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TimeEstimate {
    time: Duration,
    at: Duration,
}

impl TimeEstimate {
    /// `at` is the value of [`Ticks::counted`] when the timestamp arrived.
    pub fn new(stamped: Timestamp, at: Duration) -> TimeEstimate {
        TimeEstimate { time: Duration::from_millis(stamped.0), at }
    }

    /// The estimated time when the local tick counter reads `at`.
    pub fn at(self, at: Duration) -> Duration {
        self.time + at.saturating_sub(self.at)
    }

    /// Adopts `other` if it is ahead of this estimate. An estimate that is behind is ignored, because a log
    /// entry may be applied long after it got its timestamp.
    pub fn adopt(&mut self, other: TimeEstimate) {
        if other.time > self.at(other.at) {
            *self = other;
        }
    }
}

/// Computes the cluster time at `at`. The result is never earlier than `estimated_time`. If the wall clock is
/// ahead, the result moves slightly towards it.
fn next(reported: ReportedTime, at: Duration, estimated_time: Duration, wall: Duration) -> Duration {
    let advanced = reported.advanced_to(at).max(estimated_time);
    advanced + wall.saturating_sub(advanced).min(at.saturating_sub(reported.at) / CATCH_UP_DIVISOR)
}

pub(crate) fn wall_time() -> Timestamp {
    timestamp(wall_clock())
}

fn timestamp(time: Duration) -> Timestamp {
    Timestamp(u64::try_from(time.as_millis()).unwrap_or(u64::MAX))
}

fn wall_clock() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3_600);
    const START: Duration = Duration::from_secs(1_000);

    /// Reads the clock `calls` times at intervals of `apart`, and returns the final time.
    fn after(
        calls: u32,
        apart: Duration,
        estimated_time: Duration,
        wall: impl Fn(Duration) -> Duration,
    ) -> Duration {
        let mut reported = ReportedTime {
            known_at_skipped: Some(Duration::ZERO),
            time: START,
            at: Duration::ZERO,
            warned_at: None,
        };
        for call in 1..=calls {
            let passed = apart * call;
            reported.time = next(reported, passed, estimated_time, wall(passed));
            reported.at = passed;
        }
        reported.time
    }

    fn clock() -> (tempfile::TempDir, Clock) {
        let folder = tempfile::tempdir().unwrap();
        let opened = crate::store::open(folder.path(), crate::store::OpenOptions::new(1)).unwrap();
        (folder, Clock::new(opened.reader))
    }

    /// A guess that has just arrived.
    fn guessed(clock: &Clock, time: Duration) -> TimeEstimate {
        TimeEstimate::new(timestamp(time), clock.ticks().counted)
    }

    #[test]
    fn a_reported_time_takes_precedence_over_the_wall_clock() {
        let (_folder, clock) = clock();
        assert!(clock.now() >= timestamp(wall_clock() - HOUR), "the guess comes from the wall clock");
        assert_eq!(clock.known(), None);
        let behind = timestamp(wall_clock() - HOUR);
        clock.adopt(behind, clock.ticks());
        let reported = clock.known().unwrap();
        assert!(reported >= behind && reported.0 < behind.0 + 60_000, "{reported:?} is not {behind:?}");
        let ahead = guessed(&clock, wall_clock() + HOUR);
        clock.adopt_median(&[ahead, ahead], clock.ticks());
        assert!(clock.now().0 < behind.0 + 60_000, "a received time takes precedence over guesses");
    }

    #[test]
    fn one_wrong_wall_clock_is_outvoted() {
        let begun = |guesses: &[i64]| {
            let ((_folder, clock), wall) = (clock(), timestamp(wall_clock()).0 as i64);
            assert!(clock.now().0 as i64 >= wall, "the guess comes from the wall clock");
            let guess = |hours: &i64| Timestamp((wall + hours * 3_600_000) as u64);
            let guess = |hours: &i64| TimeEstimate::new(guess(hours), clock.ticks().counted);
            clock.adopt_median(&guesses.iter().map(guess).collect::<Vec<_>>(), clock.ticks());
            let reported = clock.known().unwrap().0 as i64;
            (reported - wall + 60_000).div_euclid(3_600_000)
        };
        assert_eq!(begun(&[]), 0);
        assert_eq!(begun(&[1]), 0, "the earlier of two guesses wins");
        assert_eq!(begun(&[-1]), -1, "the earlier of two guesses wins");
        assert_eq!(begun(&[1, 0]), 0);
        assert_eq!(begun(&[1, 1]), 1, "its own clock is wrong");
        assert_eq!(begun(&[-1, 1, 1]), 0);
    }

    #[test]
    fn a_time_estimate_advances_while_answers_are_pending() {
        let (_folder, clock) = clock();
        let behind = wall_clock() - HOUR;
        let received = guessed(&clock, behind);
        let later = Duration::from_secs(1);
        clock.reader.leap(later);
        clock.adopt_median(&[received], clock.ticks());
        let reported = clock.known().unwrap();
        assert!(reported >= timestamp(behind + later), "{reported:?} is not a second after {behind:?}");
    }

    #[test]
    fn after_a_leap_the_time_comes_from_other_nodes() {
        let (_folder, clock) = clock();
        clock.adopt_median(&[], clock.ticks());
        let (before, asked) = (clock.known().unwrap(), clock.ticks());
        clock.reader.leap(HOUR);
        assert_eq!(clock.known(), None);
        assert!(clock.now().0 < before.0 + 60_000, "the cluster time does not follow the leap");
        let true_time = Timestamp(before.0 + 10_000);
        clock.adopt(true_time, asked);
        assert_eq!(clock.known(), None, "the answer belongs to a request before the jump");
        clock.adopt(true_time, clock.ticks());
        let reported = clock.known().unwrap();
        assert!(
            reported >= true_time && reported.0 < true_time.0 + 60_000,
            "{reported:?} is not {true_time:?}"
        );
    }

    #[test]
    fn the_wall_clock_advances_time_by_at_most_the_leap() {
        let (_folder, clock) = clock();
        let behind = timestamp(wall_clock() - HOUR);
        clock.adopt(behind, clock.ticks());
        clock.reader.leap(HOUR / 4);
        let guess = clock.guess().0;
        assert!(
            (guess - behind.0).abs_diff(15 * 60_000) < 60_000,
            "{guess} is not a quarter after {behind:?}"
        );
        let other = guessed(&clock, wall_clock() - HOUR);
        clock.adopt_median(&[other], clock.ticks());
        assert!(clock.known().unwrap().0 < behind.0 + 60_000, "the earlier of two guesses wins");
    }

    #[test]
    fn time_includes_a_sleep_of_the_machine() {
        let (_folder, clock) = clock();
        clock.adopt(timestamp(wall_clock() - 8 * HOUR), clock.ticks());
        clock.reader.suspend(8 * HOUR);
        assert_eq!(clock.known(), None, "nodes that stayed awake know the time better");
        clock.adopt_median(&[], clock.ticks());
        let off = clock.known().unwrap().0.abs_diff(timestamp(wall_clock()).0);
        assert!(off < 60_000, "{off} ms off the wall clock");
    }

    #[test]
    fn a_leap_of_the_monotonic_clock_does_not_advance_time() {
        let (_folder, clock) = clock();
        clock.adopt_median(&[], clock.ticks());
        clock.reader.leap(HOUR);
        clock.adopt_median(&[], clock.ticks());
        let off = clock.known().unwrap().0.abs_diff(timestamp(wall_clock()).0);
        assert!(off < 60_000, "{off} ms off the wall clock");
    }

    #[test]
    fn time_does_not_follow_jumps_of_the_wall_clock() {
        let ms = Duration::from_millis;
        assert_eq!(
            after(1, ms(250), Duration::ZERO, |_| Duration::ZERO),
            START + ms(250),
            "the wall clock was set back"
        );
        let ahead = after(1, ms(250), Duration::ZERO, |_| START + HOUR);
        assert_eq!(ahead, START + ms(250) + ms(250) / CATCH_UP_DIVISOR, "the wall clock jumped ahead");
        let led = after(1, ms(250), START + HOUR, |_| Duration::ZERO);
        assert_eq!(led, START + HOUR, "another leader was ahead");
    }

    #[test]
    fn frequent_reads_do_not_slow_the_clock() {
        let apart = Duration::from_micros(300);
        assert_eq!(after(10_000, apart, Duration::ZERO, |passed| START + passed), START + apart * 10_000);
    }

    #[test]
    fn time_catches_up_slowly_with_a_fast_wall_clock() {
        let apart = Duration::from_millis(1);
        let made_up = |ahead: Duration| {
            after(60_000, apart, Duration::ZERO, |passed| START + passed + ahead) - START - apart * 60_000
        };
        assert_eq!(made_up(HOUR), Duration::from_millis(30), "one part in 2,000");
        assert_eq!(
            made_up(Duration::from_millis(10)),
            Duration::from_millis(10),
            "the time does not pass the wall clock"
        );
    }

    #[test]
    fn an_entry_applied_late_does_not_set_time_back() {
        let mut estimated_time = TimeEstimate::new(Timestamp(5_000), Duration::ZERO);
        let late = Duration::from_secs(3);
        estimated_time.adopt(TimeEstimate::new(Timestamp(5_100), late));
        assert_eq!(estimated_time.at(late), Duration::from_secs(8));
        estimated_time.adopt(TimeEstimate::new(Timestamp(9_000), late));
        assert_eq!(estimated_time.at(late), Duration::from_secs(9), "the clock of the leader was ahead");
    }
}
