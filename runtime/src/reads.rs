//! A small thread pool that executes clients' read operations in order of arrival. With one thread per read,
//! thousands of concurrent reads would starve Raft of processor time.

use std::{
    io,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{
        Arc, LazyLock, Mutex, PoisonError,
        mpsc::{Receiver, Sender, channel},
    },
    thread::{Builder, available_parallelism},
};

use tokio::sync::oneshot;

use crate::{SIMULATED, WorkAborted, blocking};

/// With two threads per core, one read can compute while another waits for the disk.
const THREADS_PER_CORE: usize = 2;

type Read = Box<dyn FnOnce() + Send>;

static READS: LazyLock<io::Result<Sender<Read>>> = LazyLock::new(|| {
    #[expect(
        clippy::disallowed_methods,
        reason = "each read belongs to a running call, and running calls are limited"
    )]
    let (ask, asked) = channel::<Read>();
    let asked = Arc::new(Mutex::new(asked));
    for _ in 0..threads() {
        let asked = asked.clone();
        Builder::new().name("orc-reads".to_owned()).spawn(move || work(&asked))?;
    }
    Ok(ask)
});

fn threads() -> usize {
    THREADS_PER_CORE * available_parallelism().map_or(1, usize::from)
}

fn work(asked: &Mutex<Receiver<Read>>) {
    loop {
        // The queue's lock is released at the end of this statement, so other threads can take work while
        // this read runs.
        let next = asked.lock().unwrap_or_else(PoisonError::into_inner).recv();
        let Ok(read) = next else { return };
        // A panic in the read can be ignored here. It has already been logged, and the caller notices that
        // its reply channel is closed.
        let _ = catch_unwind(AssertUnwindSafe(read));
    }
}

/// Runs a read operation on the pool. The operation may wait only for the disk, because any other wait would
/// hold up other clients.
///
/// # Errors
/// If the read panicked, or the threads could not be started.
pub async fn reading<T: Send + 'static>(read: impl FnOnce() -> T + Send + 'static) -> Result<T, WorkAborted> {
    if SIMULATED {
        return blocking(read).await;
    }
    let (reply, result) = oneshot::channel();
    // Concurrent reads are limited by the pool's queue rather than by a semaphore. When a client stalls, its
    // future is no longer polled and could hold a semaphore permit indefinitely.
    let read = move || {
        if !reply.is_closed() {
            // Sending fails if the caller has stopped waiting, which is harmless.
            drop(reply.send(read()));
        }
    };
    let asked = READS.as_ref().map_err(|_| WorkAborted)?.send(Box::new(read));
    asked.map_err(|_| WorkAborted)?;
    result.await.map_err(|_| WorkAborted)
}

#[cfg(test)]
mod tests {
    use std::{
        pin::pin,
        sync::{
            Condvar,
            atomic::{AtomicUsize, Ordering},
        },
        time::Duration,
    };

    use tokio::{task::JoinSet, time::timeout};

    use super::*;

    const MOMENT: Duration = Duration::from_millis(20);

    #[tokio::test]
    async fn concurrent_reads_are_limited_and_a_stalled_reader_blocks_no_other() {
        let (reads, most) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
        let gate = Arc::new((Mutex::new(false), Condvar::new()));
        let read = || {
            let (reads, most, gate) = (reads.clone(), most.clone(), gate.clone());
            reading(move || {
                most.fetch_max(reads.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
                let open = gate.0.lock().expect("no thread panics");
                drop(gate.1.wait_while(open, |open| !*open).expect("no thread panics"));
                reads.fetch_sub(1, Ordering::SeqCst);
            })
        };
        let mut gone: JoinSet<_> = (0..2 * threads()).map(|_| read()).collect();
        // Another test may still hold a thread.
        let all_began = async {
            while most.load(Ordering::SeqCst) < threads() {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        timeout(Duration::from_secs(30), all_began).await.ok();
        let none_was_done = timeout(MOMENT, gone.join_next()).await.is_err();
        gone.abort_all();
        let mut idle: Vec<_> = (0..2 * threads()).map(|_| Box::pin(read())).collect();
        let mut all_wait = true;
        for waits in &mut idle {
            all_wait &= timeout(Duration::ZERO, waits).await.is_err();
        }
        let mut later = pin!(reading(|| 7));
        let had_a_turn = timeout(MOMENT, &mut later).await.is_ok();
        let other_work = blocking(|| 8).await;
        // Unblock the read operations before the assertions, so that no thread stays blocked.
        *gate.0.lock().expect("no thread panics") = true;
        gate.1.notify_all();
        assert!(none_was_done && all_wait, "the gate was closed");
        assert!(!had_a_turn, "other reads go first");
        assert_eq!(other_work, Ok(8), "reads have their own threads");
        assert_eq!(later.await, Ok(7), "unread answers do not block later reads");
        assert_eq!(most.load(Ordering::SeqCst), threads());
        for waits in idle {
            waits.await.expect("the read has ended");
        }
    }

    #[tokio::test]
    async fn a_panicking_read_fails_alone() {
        for _ in 0..2 * threads() {
            assert_eq!(reading(|| -> u8 { panic!("on purpose") }).await, Err(WorkAborted));
        }
        assert_eq!(reading(|| 7).await, Ok(7));
    }
}
