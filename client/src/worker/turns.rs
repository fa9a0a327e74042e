//! Keeps handlers that block their thread from adding up. Tokio polls dozens of ready tasks before it looks at
//! its timers and sockets, so no heartbeat would leave between them.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

const TURN_MAX: Duration = Duration::from_millis(50);
const PAUSE: Duration = Duration::from_millis(5);

/// The time before which no handler of a worker starts.
#[derive(Clone, Default)]
pub(super) struct Turns(Arc<Mutex<Option<Instant>>>);

impl Turns {
    pub(super) async fn run<T>(&self, work: impl Future<Output = T>) -> T {
        while let Some(end) = self.pause_end() {
            sleep_until(end).await;
        }
        let mut work = pin!(work);
        std::future::poll_fn(|context| {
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
