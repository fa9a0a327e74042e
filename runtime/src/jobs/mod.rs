//! Supervises the background loops of a node. A job that panics starts again after a pause, and a job that
//! returns has finished. See docs/internals/decisions/052.

mod fault;
#[cfg(test)]
mod tests;

use std::{
    collections::BTreeMap,
    io,
    panic::{AssertUnwindSafe, catch_unwind},
    path::Path,
    sync::Arc,
    thread,
    time::Duration,
};

use futures::{FutureExt, future::BoxFuture};
use parking_lot::Mutex;
use tokio::{
    task::AbortHandle,
    time::{Instant, sleep},
};

pub use fault::panic_if_requested;

const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// Longer than `PAUSE_MAX`, so that a job that panics at each start never counts as recovered.
const RECOVERED_AFTER: Duration = Duration::from_secs(60);

/// The jobs of one node. Cheap to clone.
#[derive(Clone, Default)]
pub struct Jobs {
    records: Arc<Mutex<BTreeMap<&'static str, Record>>>,
    tasks: Arc<Mutex<Vec<AbortHandle>>>,
    panics: Option<Arc<Path>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct JobHealth {
    pub name: &'static str,
    pub restarts: u64,
    /// Whether the job has panicked within the last minute.
    pub is_failing: bool,
}

#[derive(Default)]
struct Record {
    restarts: u64,
    panicked_at: Option<Instant>,
    pause: Duration,
}

impl Record {
    fn is_failing(&self) -> bool {
        self.panicked_at.is_some_and(|at| at.elapsed() < RECOVERED_AFTER)
    }
}

impl Jobs {
    /// Runs a job in its own task until [`Jobs::stop`]. The arguments are those of [`Jobs::supervise`].
    pub fn spawn<C, W, F>(&self, name: &'static str, context: C, work: W)
    where
        C: Clone + Send + Sync + 'static,
        W: Fn(C) -> F + Send + Sync + 'static,
        F: Future<Output = ()> + Send + 'static,
    {
        let task = tokio::spawn(self.supervise(name, context, work));
        self.tasks.lock().push(task.abort_handle());
    }

    /// Returns the future that runs a job. Each start calls `work` with a clone of `context`. The first call
    /// happens at once, so a subscription in `work` misses nothing that the caller does next.
    pub fn supervise<C, W, F>(&self, name: &'static str, context: C, work: W) -> BoxFuture<'static, ()>
    where
        C: Clone + Send + Sync + 'static,
        W: Fn(C) -> F + Send + Sync + 'static,
        F: Future<Output = ()> + Send + 'static,
    {
        let jobs = self.register(name);
        let start = move || -> BoxFuture<'static, ()> { Box::pin(work(context.clone())) };
        let first = jobs.inject(name, start());
        Box::pin(async move {
            let mut has_panicked = AssertUnwindSafe(first).catch_unwind().await.is_err();
            while has_panicked {
                sleep(jobs.record_panic(name)).await;
                jobs.record_restart(name);
                has_panicked = match catch_unwind(AssertUnwindSafe(&start)) {
                    Ok(next) => AssertUnwindSafe(jobs.inject(name, next)).catch_unwind().await.is_err(),
                    Err(_) => true,
                };
            }
        })
    }

    /// Runs a blocking job on its own thread until `work` returns.
    #[expect(clippy::disallowed_methods, reason = "the thread has no other work during the pause")]
    pub fn spawn_thread(
        &self,
        name: &'static str,
        mut work: impl FnMut() + Send + 'static,
    ) -> io::Result<()> {
        let jobs = self.register(name);
        thread::Builder::new().name(name.to_owned()).spawn(move || {
            while catch_unwind(AssertUnwindSafe(&mut work)).is_err() {
                thread::sleep(jobs.record_panic(name));
                jobs.record_restart(name);
            }
        })?;
        Ok(())
    }

    /// All jobs that were started, ordered by name.
    pub fn health(&self) -> Vec<JobHealth> {
        let records = self.records.lock();
        records
            .iter()
            .map(|(&name, record)| JobHealth {
                name,
                restarts: record.restarts,
                is_failing: record.is_failing(),
            })
            .collect()
    }

    /// Aborts the jobs that [`Jobs::spawn`] has started.
    pub fn stop(&self) {
        self.tasks.lock().iter().for_each(AbortHandle::abort);
    }

    fn register(&self, name: &'static str) -> Jobs {
        self.records.lock().entry(name).or_default();
        self.clone()
    }

    /// Returns the pause before the restart.
    fn record_panic(&self, name: &'static str) -> Duration {
        let mut records = self.records.lock();
        let record = records.entry(name).or_default();
        let pause = if record.is_failing() { (record.pause * 2).min(PAUSE_MAX) } else { PAUSE_MIN };
        (record.pause, record.panicked_at) = (pause, Some(Instant::now()));
        drop(records);
        tracing::error!(job = name, ?pause, "a job panicked: restarting it");
        pause
    }

    fn record_restart(&self, name: &'static str) {
        self.records.lock().entry(name).or_default().restarts += 1;
    }
}
