//! Generates load in one of two ways. In a closed loop, each caller waits for a response before it sends the
//! next request. In an open loop, operations start at a fixed rate.

use std::{
    future::Future,
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use orc_client::Error;
use tokio::{sync::mpsc, task::JoinSet};

use super::{Options, recorder::Recorder};

/// How long a caller pauses after a failed operation. Without the pause, immediate errors would cause a busy
/// loop.
pub(super) const PAUSE: Duration = Duration::from_millis(10);
/// The maximum number of concurrent operations in an open loop. Beyond this limit, operations start late, and
/// the delay counts towards their latency.
const IN_FLIGHT_MAX: usize = 50_000;
/// A duration longer than any benchmark.
pub(super) const FOREVER: Duration = Duration::from_secs(86_400);
/// The capacity of the queue in which an open loop's timer thread puts scheduled start times.
const AHEAD_MAX: usize = 1_000;

/// Generates load until the measurement window closes, then waits for the pending operations. `operation`
/// receives two arguments: the caller's index, which selects the node to call, and a unique operation number.
pub(super) async fn load<F, W>(options: &Options, recorder: &Arc<Recorder>, operation: F)
where
    F: Fn(usize, u64) -> W + Clone + Send + 'static,
    W: Future<Output = Result<(), Error>> + Send + 'static,
{
    let Some(rate) = options.rate else {
        return closed_loop(options.in_flight, recorder, operation).await;
    };
    let (ended, retries) = (recorder.clone(), options.retries);
    let recorded = move |number: u64, intended: Instant| {
        let index = usize::try_from(number).unwrap_or_default();
        let (recorder, work) = (ended.clone(), operation(index, number));
        async move {
            let result = work.await;
            match result.as_ref().err().and_then(Error::problem) {
                // After retries, a refusal describes only the last try.
                Some(problem) if !retries && problem.executed == Some(false) => recorder.refused(intended),
                _ => recorder.ended(intended, &result),
            }
        }
    };
    open_loop(rate, recorder.until(), recorded).await;
}

/// Runs `in_flight` concurrent callers. Each caller executes one operation at a time.
pub(super) async fn closed_loop<F, W>(in_flight: usize, recorder: &Arc<Recorder>, operation: F)
where
    F: Fn(usize, u64) -> W + Clone + Send + 'static,
    W: Future<Output = Result<(), Error>> + Send,
{
    counted_loop(in_flight, u64::MAX, recorder, operation).await;
}

/// Like [`closed_loop`], but also ends after `count` operations.
pub(super) async fn counted_loop<F, W>(in_flight: usize, count: u64, recorder: &Arc<Recorder>, operation: F)
where
    F: Fn(usize, u64) -> W + Clone + Send + 'static,
    W: Future<Output = Result<(), Error>> + Send,
{
    let mut callers = JoinSet::new();
    for index in 0..in_flight {
        let (operation, recorder) = (operation.clone(), recorder.clone());
        callers.spawn(async move {
            let mut start = Instant::now();
            for number in (index as u64..count).step_by(in_flight) {
                if start >= recorder.until() {
                    return;
                }
                let result = operation(index, number).await;
                recorder.ended(start, &result);
                if result.is_err() {
                    tokio::time::sleep(PAUSE).await;
                }
                start = Instant::now();
            }
        });
    }
    all_ended(callers).await;
}

/// Starts operations at a fixed rate until the deadline `until`. Each operation receives its scheduled start
/// time.
pub(super) async fn open_loop<F, W>(rate: u32, until: Instant, operation: F)
where
    F: Fn(u64, Instant) -> W,
    W: Future<Output = ()> + Send + 'static,
{
    let (sender, mut starts) = mpsc::channel(AHEAD_MAX);
    // Schedule the operations from a separate thread, because a thread can sleep more precisely than tokio's
    // millisecond timer.
    let clock = tokio::task::spawn_blocking(move || send_scheduled_starts(rate, until, &sender));
    let mut pending = JoinSet::new();
    let mut number = 0;
    while let Some(intended) = starts.recv().await {
        pending.spawn(operation(number, intended));
        number += 1;
        while pending.try_join_next().is_some() {}
        if pending.len() >= IN_FLIGHT_MAX {
            pending.join_next().await;
        }
    }
    clock.await.expect("the timer does not panic");
    all_ended(pending).await;
}

/// Waits until each operation is due, then sends its scheduled start time.
fn send_scheduled_starts(rate: u32, until: Instant, starts: &mpsc::Sender<Instant>) {
    let begun = Instant::now();
    for number in 0..u64::MAX {
        let intended = begun + Duration::from_secs_f64(number as f64 / f64::from(rate));
        if intended >= until {
            return;
        }
        while let Some(left) = intended.checked_duration_since(Instant::now()).filter(|left| !left.is_zero())
        {
            thread::park_timeout(left);
        }
        if starts.blocking_send(intended).is_err() {
            return;
        }
    }
}

async fn all_ended(mut operations: JoinSet<()>) {
    while let Some(ended) = operations.join_next().await {
        ended.expect("an operation does not panic");
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use parking_lot::Mutex;

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn callers_never_share_an_operation_number() {
        let now = Instant::now();
        let recorder = Recorder::new(now, now + Duration::from_millis(20));
        let seen = Arc::new(Mutex::new(Vec::new()));
        let list = seen.clone();
        closed_loop(3, &recorder, move |index, number| {
            list.lock().push((index, number));
            async {
                tokio::time::sleep(Duration::from_millis(1)).await;
                Ok(())
            }
        })
        .await;
        let mut seen = seen.lock().clone();
        assert!(seen.iter().all(|(index, number)| number % 3 == *index as u64));
        let count = seen.len();
        seen.sort_unstable();
        seen.dedup();
        assert_eq!(seen.len(), count);
    }

    #[tokio::test]
    async fn a_counted_loop_makes_exactly_its_operations() {
        let (now, made) = (Instant::now(), Arc::new(AtomicU64::new(0)));
        let count = made.clone();
        counted_loop(3, 10, &Recorder::new(now, now + FOREVER), move |_, _| {
            count.fetch_add(1, Ordering::Relaxed);
            async { Ok(()) }
        })
        .await;
        assert_eq!(made.load(Ordering::Relaxed), 10);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_fixed_rate_does_not_wait_for_answers() {
        let begun = Arc::new(AtomicU64::new(0));
        let until = Instant::now() + Duration::from_millis(100);
        let count = begun.clone();
        open_loop(1_000, until, move |_, intended| {
            assert!(intended < until);
            count.fetch_add(1, Ordering::Relaxed);
            async { tokio::time::sleep(Duration::from_millis(50)).await }
        })
        .await;
        // Each operation takes 50 ms. If they had run sequentially, only two would have started before the
        // deadline.
        assert!(begun.load(Ordering::Relaxed) > 2);
    }
}
