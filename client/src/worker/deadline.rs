//! The deadline of an attempt, whose clock stops while the attempt waits for a person, and while the worker is frozen.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::freeze::frozen_total;

#[derive(Clone, Debug)]
pub(super) struct Deadline(Arc<watch::Sender<Clock>>);

#[derive(Clone, Copy, Debug)]
struct Clock {
    /// The time that the attempt had at its start.
    whole: Duration,
    /// The time that was left at `since`.
    left: Duration,
    since: Instant,
    /// [`frozen_total`] at `since`.
    frozen: Duration,
    pauses: i32,
}

impl Clock {
    fn time_left(&self) -> Duration {
        if self.pauses > 0 {
            return self.left;
        }
        let elapsed = self.since.elapsed();
        self.left.saturating_sub(elapsed.saturating_sub(frozen_total() - self.frozen))
    }
}

/// Stops the clock until it is dropped.
pub(super) struct Pause<'a>(&'a Deadline);

impl Deadline {
    pub(super) fn new(at: Instant) -> Self {
        let since = Instant::now();
        let whole = at.saturating_duration_since(since);
        let clock = Clock { whole, left: whole, since, frozen: frozen_total(), pauses: 0 };
        Self(Arc::new(watch::Sender::new(clock)))
    }

    /// Sets the clock back to its start. The deadline only moves away, so [`Deadline::passed`] need not wake up.
    pub(super) fn restart(&self) {
        self.0.send_if_modified(|clock| {
            *clock = Clock { left: clock.whole, since: Instant::now(), frozen: frozen_total(), ..*clock };
            false
        });
    }

    pub(super) fn time_left(&self) -> Duration {
        self.0.borrow().time_left()
    }

    pub(super) async fn passed(&self) {
        let mut changes = self.0.subscribe();
        loop {
            let clock = *changes.borrow_and_update();
            tokio::select! {
                biased;
                _ = changes.changed() => {}
                () = sleep(clock.time_left()), if clock.pauses == 0 => {
                    if self.time_left().is_zero() {
                        return;
                    }
                }
            }
        }
    }

    pub(super) fn pause(&self) -> Pause<'_> {
        self.count_pauses(1);
        Pause(self)
    }

    fn count_pauses(&self, added: i32) {
        self.0.send_modify(|clock| {
            let (left, pauses) = (clock.time_left(), clock.pauses + added);
            *clock = Clock { left, since: Instant::now(), frozen: frozen_total(), pauses, ..*clock };
        });
    }
}

impl Drop for Pause<'_> {
    fn drop(&mut self) {
        self.0.count_pauses(-1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn overlapping_waits_postpone_the_deadline_once() {
        let start = Instant::now();
        let deadline = Deadline::new(start + Duration::from_secs(10));
        let wait = async |from| {
            sleep(Duration::from_secs(from)).await;
            let _pause = deadline.pause();
            sleep(Duration::from_secs(30)).await;
        };
        tokio::join!(deadline.passed(), wait(4), wait(24));
        assert_eq!(start.elapsed().as_secs(), 60);
    }

    #[tokio::test(start_paused = true)]
    async fn a_restarted_clock_has_its_whole_time_again() {
        let start = Instant::now();
        let deadline = Deadline::new(start + Duration::from_secs(10));
        let restart = async {
            sleep(Duration::from_secs(7)).await;
            deadline.restart();
        };
        tokio::join!(deadline.passed(), restart);
        assert_eq!(start.elapsed().as_secs(), 17);
    }
}
