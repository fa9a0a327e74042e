//! Lets tests make a job panic. In a debug build, the variable `JOB_PANICS` names a folder, and a job
//! panics once when a file with its name appears there.

use std::{
    path::Path,
    sync::{Arc, LazyLock},
    time::Duration,
};

use futures::future::BoxFuture;
use tokio::time::timeout;

use super::Jobs;

const POLL_INTERVAL: Duration = Duration::from_millis(50);

static FOLDER: LazyLock<Option<Arc<Path>>> = LazyLock::new(|| {
    let folder = if cfg!(debug_assertions) { std::env::var_os("JOB_PANICS") } else { None };
    folder.map(|folder| Path::new(&folder).into())
});

impl Jobs {
    /// Uses `folder` in place of `JOB_PANICS`, for a test that runs the jobs in its own process.
    pub fn with_panics(folder: &Path) -> Jobs {
        Jobs { panics: Some(folder.into()), ..Jobs::default() }
    }

    /// Makes `work` panic on request, where it is waiting. Some jobs never wait, so the first start can also
    /// panic before it does anything.
    pub(super) fn inject(
        &self,
        job: &'static str,
        mut work: BoxFuture<'static, ()>,
    ) -> BoxFuture<'static, ()> {
        let Some(folder) = self.panics.as_ref().or(FOLDER.as_ref()).cloned() else { return work };
        let is_first = self.records.lock().get(job).is_none_or(|record| record.restarts == 0);
        Box::pin(async move {
            if is_first {
                check(&folder, job);
            }
            while timeout(POLL_INTERVAL, &mut work).await.is_err() {
                check(&folder, job);
            }
        })
    }
}

/// A blocking job calls this function itself, because the supervisor cannot interrupt a thread.
pub fn panic_if_requested(job: &str) {
    if let Some(folder) = &*FOLDER {
        check(folder, job);
    }
}

fn check(folder: &Path, job: &str) {
    assert!(std::fs::remove_file(folder.join(job)).is_err(), "a test has requested a panic of the job {job}");
}
