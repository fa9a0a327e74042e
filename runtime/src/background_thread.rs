//! Runs background work to completion on its own thread. In a simulation, a task replaces the thread.

use std::{io, thread};

use tokio::runtime::{Builder, Runtime};

use crate::{STACK_BYTES, WorkAborted, blocking};

/// A handle to work that is running in the background.
#[derive(Debug)]
#[must_use = "a dropped handle cannot wait for the end of the work"]
pub struct BackgroundThread(Kind);

#[derive(Debug)]
enum Kind {
    Thread(thread::JoinHandle<()>),
    Task(tokio::task::JoinHandle<()>),
}

impl BackgroundThread {
    /// Starts the work on a thread with this name.
    pub fn start(
        name: &str,
        work: impl Future<Output = ()> + Send + 'static,
    ) -> io::Result<BackgroundThread> {
        if crate::SIMULATED {
            return Ok(BackgroundThread(Kind::Task(tokio::spawn(work))));
        }
        Self::spawn(name, move |runtime| runtime.block_on(work))
    }

    /// Like [`BackgroundThread::start`], but the future need not be `Send` and may spawn local tasks.
    pub fn start_local<F: Future<Output = ()> + 'static>(
        name: &str,
        begin: impl FnOnce() -> F + Send + 'static,
    ) -> io::Result<BackgroundThread> {
        if crate::SIMULATED {
            return Ok(BackgroundThread(Kind::Task(tokio::task::spawn_local(begin()))));
        }
        Self::spawn(name, move |runtime| {
            tokio::task::LocalSet::new().block_on(runtime, async { begin().await })
        })
    }

    fn spawn(name: &str, work: impl FnOnce(&Runtime) + Send + 'static) -> io::Result<BackgroundThread> {
        let runtime = Builder::new_current_thread().thread_stack_size(STACK_BYTES).enable_time().build()?;
        let thread = thread::Builder::new().name(name.to_owned()).stack_size(STACK_BYTES);
        Ok(BackgroundThread(Kind::Thread(thread.spawn(move || work(&runtime))?)))
    }

    /// Blocks until the thread ends, unless it is the caller's own thread. A panic is ignored here, because
    /// the thread has already logged it.
    pub fn join(self) {
        if let Kind::Thread(thread) = self.0
            && thread.thread().id() != thread::current().id()
        {
            let _ = thread.join();
        }
    }

    /// Waits for the work to finish.
    ///
    /// # Errors
    /// If the work panicked.
    pub async fn ended(self) -> Result<(), WorkAborted> {
        match self.0 {
            Kind::Thread(thread) => blocking(move || thread.join()).await?.map_err(|_| WorkAborted),
            Kind::Task(task) => task.await.map_err(|_| WorkAborted),
        }
    }
}
