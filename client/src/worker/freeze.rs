//! Measures how long this process was frozen, as by SIGSTOP, swapping or a paused machine. A worker cannot tell when a
//! script has ended during that time, so the time counts against no deadline.
//!
//! A thread of its own looks at the clock. A handler that blocks the runtime is thus not taken for a freeze.

use std::sync::{LazyLock, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

const LOOK_INTERVAL: Duration = Duration::from_millis(250);
/// A shorter gap between two looks is usual on a busy machine.
const GAP_MIN: Duration = Duration::from_secs(1);

struct Watch {
    last_look: Instant,
    frozen: Duration,
}

/// `None` if the system refuses the thread.
static WATCH: LazyLock<Option<Mutex<Watch>>> = LazyLock::new(|| {
    thread::Builder::new().name("orc-freeze".into()).spawn(keep_looking).ok()?;
    Some(Mutex::new(Watch { last_look: Instant::now(), frozen: Duration::ZERO }))
});

#[expect(clippy::disallowed_methods, reason = "the watch has its own thread")]
fn keep_looking() {
    loop {
        thread::sleep(LOOK_INTERVAL);
        frozen_total();
    }
}

/// The sum of all freezes since the first call. Each call looks too, because it may precede the thread after a freeze.
pub(super) fn frozen_total() -> Duration {
    let Some(watch) = &*WATCH else { return Duration::ZERO };
    let mut watch = watch.lock().unwrap_or_else(PoisonError::into_inner);
    let now = Instant::now();
    let gap = now - watch.last_look;
    watch.last_look = now;
    if gap >= GAP_MIN {
        watch.frozen += gap;
    }
    watch.frozen
}
