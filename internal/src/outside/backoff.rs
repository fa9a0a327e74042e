//! Exponential backoff with jitter, for calls to a system that is down.

use std::time::Duration;

const PAUSE_MIN: Duration = Duration::from_millis(100);

#[derive(Debug, Clone)]
pub struct Backoff {
    failures: u32,
    pause_max: Duration,
}

impl Backoff {
    pub fn up_to(pause_max: Duration) -> Self {
        Backoff { failures: 0, pause_max }
    }

    /// Counts a failure, and returns the pause before the next attempt. Jitter shortens it by up to half.
    pub fn next_pause(&mut self) -> Duration {
        let full = PAUSE_MIN.saturating_mul(2_u32.saturating_pow(self.failures)).min(self.pause_max);
        self.failures = self.failures.saturating_add(1);
        full.mul_f64(0.5 + fastrand::f64() / 2.0)
    }

    pub fn reset(&mut self) {
        self.failures = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_their_limit_and_start_again_after_a_success() {
        let mut backoff = Backoff::up_to(Duration::from_secs(1));
        for full in [100, 200, 400, 800].into_iter().chain([1_000; 40]) {
            let pause = backoff.next_pause().as_millis();
            assert!((full / 2..=full).contains(&pause), "{pause} ms instead of up to {full} ms");
        }
        backoff.reset();
        assert!(backoff.next_pause() <= PAUSE_MIN);
    }
}
