//! A Tokio runtime with one thread of its own, for work that other tasks must not delay. In a simulation, the
//! work runs on the caller's runtime.

use std::{io, time::Duration};

use tokio::{
    runtime::{Builder, Runtime},
    task::JoinSet,
};

use crate::{SIMULATED, WorkAborted, blocking};

/// How long [`DedicatedRuntime::stop`] waits for blocking work.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);

/// Dropping this value ends its tasks without waiting for them.
#[derive(Debug)]
pub struct DedicatedRuntime(Option<Runtime>);

impl DedicatedRuntime {
    /// Starts a thread with this name.
    pub fn start(name: &str) -> io::Result<DedicatedRuntime> {
        if SIMULATED {
            return Ok(DedicatedRuntime(None));
        }
        let runtime = Builder::new_multi_thread().worker_threads(1).thread_name(name).enable_all().build()?;
        Ok(DedicatedRuntime(Some(runtime)))
    }

    /// Runs `work` on the thread. The tasks and sockets that it creates stay there. Dropping the returned future
    /// aborts `work`.
    pub async fn run<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, WorkAborted> {
        let Some(runtime) = &self.0 else { return Ok(work.await) };
        let mut task = JoinSet::new();
        task.spawn_on(work, runtime.handle());
        task.join_next().await.and_then(Result::ok).ok_or(WorkAborted)
    }

    /// Ends the tasks, and waits until they have released what they hold.
    pub async fn stop(mut self) {
        if let Some(runtime) = self.0.take() {
            // An error means that the program is about to exit.
            let _ = blocking(move || runtime.shutdown_timeout(STOP_TIMEOUT)).await;
        }
    }
}

impl Drop for DedicatedRuntime {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::sync_channel;

    use super::*;

    #[tokio::test]
    async fn spawned_tasks_run_while_the_caller_is_blocked() {
        let dedicated = DedicatedRuntime::start("dedicated").unwrap();
        let (sender, received) = sync_channel(1);
        let later = async move {
            tokio::time::sleep(Duration::from_millis(20)).await;
            sender.send(std::thread::current().name().map(str::to_owned))
        };
        dedicated.run(async { drop(tokio::spawn(later)) }).await.unwrap();
        assert_eq!(received.recv_timeout(Duration::from_secs(30)).unwrap().as_deref(), Some("dedicated"));
        dedicated.stop().await;
    }
}
