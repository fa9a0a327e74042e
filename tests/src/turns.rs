//! Limits how many tests with clusters run at once under `cargo test`, where each test is a thread. nextest
//! starts a process for each test, and has the same limits in `.config/nextest.toml`.

use std::cell::RefCell;

use tokio::sync::{Semaphore, SemaphorePermit};

const TESTS_MAX: u32 = 2;
static TURNS: Semaphore = Semaphore::const_new(TESTS_MAX as usize);

thread_local! {
    /// Released when the thread of the test ends.
    static HELD: RefCell<Option<SemaphorePermit<'static>>> = const { RefCell::new(None) };
}

/// Waits until no other test has a cluster. A test that needs a certain rate of calls begins with this.
pub async fn run_alone() {
    take(TESTS_MAX).await;
}

/// Waits until one more test may have a cluster.
pub async fn take_turn() {
    take(1).await;
}

/// A test that has its turn may start any number of clusters.
pub(crate) async fn take(count: u32) {
    if HELD.with_borrow(Option::is_none) {
        HELD.set(Some(TURNS.acquire_many(count).await.expect("the semaphore is never closed")));
    }
}
