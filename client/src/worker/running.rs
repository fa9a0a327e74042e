//! A worker that runs in the background of a program.

use std::pin::pin;

use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;

use super::runtime::Runtime;
use super::{Worker, WorkerError};

/// A handle to a background worker. See [`Worker::start`]. Dropping the handle drains the worker and discards
/// any [`WorkerError`].
#[derive(Debug)]
#[must_use = "a dropped worker drains and stops"]
pub struct RunningWorker {
    task: JoinHandle<Result<(), WorkerError>>,
    stop: oneshot::Sender<()>,
    connected: watch::Receiver<bool>,
}

impl RunningWorker {
    pub(super) fn start(worker: Worker) -> Self {
        let (stop, stopped) = oneshot::channel();
        let runtime = Runtime::new(worker);
        let connected = runtime.connected();
        let task = tokio::spawn(async move {
            // `stopped` also completes when the `RunningWorker` is dropped, so dropping it stops the worker.
            runtime.run(pin!(async { stopped.await.unwrap_or(()) })).await
        });
        Self { task, stop, connected }
    }

    /// Waits until the worker has opened its first session and can receive messages.
    ///
    /// # Errors
    /// Returns a [`WorkerError`] if the worker stopped before its first session.
    pub async fn connected(mut self) -> Result<Self, WorkerError> {
        if self.connected.wait_for(|connected| *connected).await.is_ok() {
            return Ok(self);
        }
        Err(joined(self.task).await.expect_err("a worker without a session can only end with an error"))
    }

    /// Drains the worker. The worker stops accepting tasks and waits for its active attempts to finish.
    ///
    /// # Errors
    /// Returns the same errors as [`Worker::run`].
    pub async fn stop(self) -> Result<(), WorkerError> {
        // Sending fails if the worker has already stopped. In that case, the background task returns the
        // reason why the worker stopped.
        self.stop.send(()).ok();
        joined(self.task).await
    }
}

async fn joined(task: JoinHandle<Result<(), WorkerError>>) -> Result<(), WorkerError> {
    match task.await {
        Ok(result) => result,
        Err(error) => match error.try_into_panic() {
            Ok(panic) => std::panic::resume_unwind(panic),
            Err(_cancelled) => Ok(()),
        },
    }
}
