//! A fault that disconnects all workers. The cluster must queue tasks and execute them when the workers
//! return.

use anyhow::{Result, ensure};
use orc_client::wire::TasksQuery;
use tokio::time::{Duration, sleep};

use super::injector::Injector;

/// The names of a round's workers, and the number of slots per worker.
pub const WORKERS: [&str; 2] = ["w-1", "w-2"];
pub const SLOTS: u32 = 32;
/// The minimum number of tasks that must be queued before the workers return.
const WAITING_MIN: u32 = 100;

impl Injector<'_> {
    /// Kills all workers and stops the components from polling for tasks. Later, restarts the workers and
    /// resumes polling.
    pub(super) async fn without_workers(&mut self, lasts: Duration) -> Result<()> {
        self.harness.pause_polling(true);
        WORKERS.iter().try_for_each(|name| self.cluster.kill_worker(name))?;
        sleep(lasts).await;
        let (status, limit) = (Some("queued,retrying".to_owned()), Some(WAITING_MIN));
        let query = TasksQuery { status, limit, ..TasksQuery::default() };
        let waiting = self.cluster.client()?.tasks().list(&query).await?.items.len();
        ensure!(waiting == WAITING_MIN as usize, "only {waiting} tasks wait for a worker");
        WORKERS.iter().try_for_each(|name| self.cluster.start_worker(name, SLOTS))?;
        self.harness.pause_polling(false);
        Ok(())
    }
}
