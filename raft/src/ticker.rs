//! Measures elapsed time with the monotonic clock, and skips leaps. A leap is an unusually long gap between
//! two readings of the clock. Either the process was suspended or the clock jumped, and the process cannot
//! tell which. System sleep also counts as a leap, although the monotonic clock stops during sleep.

use std::time::{Duration, Instant};

use orc_runtime::uptime;
use parking_lot::Mutex;
use tokio::time::{Interval, MissedTickBehavior, interval};

/// The monotonic clock is read at least this often.
pub(crate) const CLOCK_READ_INTERVAL: Duration = Duration::from_millis(500);
/// A gap between two readings counts as a leap if it is longer than this.
const STEP_MAX: Duration = Duration::from_secs(2);

/// Returns a timer that ticks immediately and then once per period. The timer does not catch up on missed
/// ticks.
pub(crate) fn every(period: Duration) -> Interval {
    let mut ticks = interval(period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}

/// Measures elapsed time. It must be read at least once per [`CLOCK_READ_INTERVAL`].
#[derive(Debug)]
pub(crate) struct Ticker {
    seen: Mutex<Reading>,
}

#[derive(Debug, Clone, Copy)]
struct Reading {
    at: Instant,
    /// The uptime of the machine, including time spent in system sleep.
    uptime: Duration,
    ticks: Ticks,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Ticks {
    /// The time since the ticker started, excluding leaps.
    pub counted: Duration,
    /// The total length of all leaps. This time may not really have passed, because the clock may have
    /// jumped.
    pub skipped: Duration,
    /// The time counted since the last leap.
    pub since_leap: Duration,
}

impl Ticker {
    pub fn new() -> Ticker {
        Ticker { seen: Mutex::new(Reading { at: Instant::now(), uptime: uptime(), ticks: Ticks::default() }) }
    }

    pub fn read(&self) -> Ticks {
        self.read_at(Instant::now(), uptime())
    }

    /// Like [`Ticker::read`], but lets tests supply the current time.
    pub fn read_at(&self, now: Instant, uptime: Duration) -> Ticks {
        let mut seen = self.seen.lock();
        let mut ticks = seen.ticks;
        let awake = now.saturating_duration_since(seen.at);
        let with_sleep = uptime.saturating_sub(seen.uptime);
        // Use the uptime only after a long gap. The two clocks are read at slightly different moments, so
        // always using the larger interval would make the ticker run fast.
        let step = if with_sleep > STEP_MAX { awake.max(with_sleep) } else { awake };
        if step > STEP_MAX {
            ticks.skipped += step;
            ticks.since_leap = Duration::ZERO;
        } else {
            ticks.counted += step;
            ticks.since_leap += step;
        }
        *seen = Reading { at: now.max(seen.at), uptime: uptime.max(seen.uptime), ticks };
        drop(seen);
        if step > STEP_MAX {
            tracing::warn!(?step, "this process was suspended, or its clock jumped");
        }
        ticks
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counting_skips_a_leap_and_continues_after_it() {
        let ticker = Ticker::new();
        let (mut now, step) = (ticker.seen.lock().at, Duration::from_millis(400));
        let mut read_after = |after| {
            now += after;
            ticker.read_at(now, Duration::ZERO)
        };
        assert_eq!(read_after(step), Ticks { counted: step, since_leap: step, ..Ticks::default() });
        assert_eq!(read_after(STEP_MAX).counted, step + STEP_MAX, "a slow process");
        let hour = Duration::from_secs(3_600);
        let after = read_after(hour);
        assert_eq!(after, Ticks { counted: step + STEP_MAX, skipped: hour, since_leap: Duration::ZERO });
        assert_eq!(read_after(step), Ticks { counted: after.counted + step, since_leap: step, ..after });
        assert_eq!(
            ticker.read_at(now - step, Duration::ZERO),
            ticker.read_at(now, Duration::ZERO),
            "a reading from the past changes nothing"
        );
    }
}
