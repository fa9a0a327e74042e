//! Lets tests make a job panic, in debug builds only. The variable `JOB_PANICS` names a folder, and a job
//! panics once when a file with its name appears there.

use std::{path::PathBuf, sync::LazyLock, time::Duration};

use futures::future::BoxFuture;
use tokio::time::timeout;

const POLL_INTERVAL: Duration = Duration::from_millis(50);

static FOLDER: LazyLock<Option<PathBuf>> = LazyLock::new(|| {
    if cfg!(debug_assertions) { std::env::var_os("JOB_PANICS").map(PathBuf::from) } else { None }
});

/// A blocking job calls this function itself, because the supervisor cannot interrupt a thread.
pub fn panic_if_requested(job: &str) {
    let is_requested = FOLDER.as_ref().is_some_and(|folder| std::fs::remove_file(folder.join(job)).is_ok());
    assert!(!is_requested, "a test has requested a panic of the job {job}");
}

/// Makes `work` panic on request, at the point where it is waiting.
pub(super) fn inject(job: &'static str, mut work: BoxFuture<'static, ()>) -> BoxFuture<'static, ()> {
    if FOLDER.is_none() {
        return work;
    }
    Box::pin(async move {
        while timeout(POLL_INTERVAL, &mut work).await.is_err() {
            panic_if_requested(job);
        }
    })
}
