//! Keeps handlers that block their thread from adding up. Tokio polls dozens of ready tasks before it looks at
//! its timers and sockets, so no heartbeat would leave between them.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::ready;
use std::time::Duration;

use futures::FutureExt;
use parking_lot::Mutex;
use tokio::time::{Instant, Sleep, sleep_until};

const TURN_MAX: Duration = Duration::from_millis(50);
const PAUSE: Duration = Duration::from_millis(5);

/// The time before which no handler of a worker starts or resumes.
#[derive(Clone, Default)]
pub(super) struct Turns(Arc<Mutex<Option<Instant>>>);

impl Turns {
    pub(super) async fn run<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        let mut pause: Option<Pin<Box<Sleep>>> = None;
        std::future::poll_fn(|context| {
            while let Some(end) = self.pause_end() {
                ready!(pause.insert(Box::pin(sleep_until(end))).poll_unpin(context));
            }
            let begun = Instant::now();
            let polled = work.poll_unpin(context);
            if begun.elapsed() > TURN_MAX {
                *self.0.lock() = Some(Instant::now() + PAUSE);
            }
            polled
        })
        .await
    }

    fn pause_end(&self) -> Option<Instant> {
        self.0.lock().filter(|end| *end > Instant::now())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn await_and_block() -> (Instant, Instant) {
        tokio::task::yield_now().await;
        let begun = Instant::now();
        while begun.elapsed() <= TURN_MAX {
            std::hint::spin_loop();
        }
        (begun, Instant::now())
    }

    #[tokio::test]
    async fn a_pause_separates_handlers_that_block_after_an_await() {
        let turns = Turns::default();
        let (one, other) = tokio::join!(turns.run(await_and_block()), turns.run(await_and_block()));
        let ((_, first_end), (second_start, _)) = (one.min(other), one.max(other));
        assert!(second_start >= first_end + PAUSE);
    }
}
