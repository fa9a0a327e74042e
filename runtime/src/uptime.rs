//! Reads the clock that keeps running while the machine sleeps.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

/// The time since the machine booted. Unlike [`std::time::Instant`], it includes the time in which the
/// machine was suspended. Simulated machines never sleep, so the result is always zero in a simulation.
pub fn uptime() -> Duration {
    if crate::SIMULATED {
        return Duration::ZERO;
    }
    Duration::try_from(clock_gettime(ClockId::Boottime)).unwrap_or_default()
}
