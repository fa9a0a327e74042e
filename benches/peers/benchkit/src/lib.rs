//! Load generation and JSON output, shared by the drivers that benchmark other systems. The output has the
//! same fields as `orc bench`, so that one program can compare the results.

#![warn(missing_docs)]

mod figures;
mod stamps;

use std::{
    fmt::Display,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep, sleep_until, timeout},
};

pub use figures::Figures;
pub use stamps::Stamps;

/// How long pending operations may continue after the measurement. Any remaining callers are then aborted.
const GRACE: Duration = Duration::from_secs(10);
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(5);

/// The options of a closed-loop benchmark, in which each caller waits for an answer before it calls again.
#[derive(Clone, Debug, clap::Args)]
pub struct Load {
    /// The number of callers. Each has one operation in flight.
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub clients: u32,
    /// The duration of the measurement, in seconds.
    #[arg(long, default_value_t = 5.0)]
    pub seconds: f64,
    /// How long the load runs before it is measured, in seconds.
    #[arg(long, default_value_t = 2.0)]
    pub warm: f64,
    /// Ends the load earlier, after this many operations.
    #[arg(long, default_value_t = u64::MAX)]
    pub count: u64,
}

/// Runs a driver on one thread, to leave the other cores to the servers.
pub fn on_one_thread(driver: impl Future<Output = Result<()>>) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.context("cannot start the runtime")?.block_on(driver)
}

/// Runs a closed loop, in which each caller starts its next operation when the previous one ends. An
/// operation is counted only if it ends within the measured time. `operation` receives the caller's number
/// and a sequence number.
///
/// # Errors
/// Fails if no operation succeeded within the measured time. The message contains the first error.
pub async fn closed_loop<F, W, E>(load: &Load, operation: F) -> Result<Figures>
where
    F: Fn(usize, u64) -> W + Clone + Send + 'static,
    W: Future<Output = Result<(), E>> + Send,
    E: Display + Send + 'static,
{
    let count = Arc::new(AtomicU64::new(0));
    let begin = Instant::now() + Duration::from_secs_f64(load.warm);
    let end = begin + Duration::from_secs_f64(load.seconds);
    let mut callers = JoinSet::new();
    for caller in 0..load.clients as usize {
        let (operation, count, count_max) = (operation.clone(), count.clone(), load.count);
        callers.spawn(async move {
            let mut seen = Seen::default();
            while Instant::now() < end
                && let number = count.fetch_add(1, Ordering::Relaxed)
                && number < count_max
            {
                let started = Instant::now();
                let result = operation(caller, number).await;
                let done = Instant::now();
                match result {
                    Ok(()) if done >= begin && done < end => seen.latencies.push(done - started),
                    Ok(()) => {}
                    Err(error) => {
                        seen.fail(error.to_string());
                        sleep(PAUSE_AFTER_ERROR).await;
                    }
                }
            }
            seen
        });
    }
    let mut all = Seen::default();
    while let Ok(Some(caller)) = timeout(end + GRACE - Instant::now(), callers.join_next()).await {
        all.add(caller.context("a caller ended early")?);
    }
    for _ in 0..callers.len() {
        all.fail(format!("no answer within {GRACE:?} after the end"));
    }
    if load.count != u64::MAX {
        ensure!(count.load(Ordering::Relaxed) >= load.count, "the time has ended before the last operation");
    }
    Figures::new(all, load.clients, load.seconds.min(begin.elapsed().as_secs_f64()))
}

/// Starts `rate` operations per second without waiting for their answers, and returns the number of failures.
///
/// # Errors
/// Fails if an operation panicked, or did not end within 10 s after the last start.
pub async fn paced<F, W, E>(rate: f64, seconds: f64, operation: F) -> Result<u64>
where
    F: Fn(u64) -> W,
    W: Future<Output = Result<(), E>> + Send + 'static,
    E: Send + 'static,
{
    let mut started = JoinSet::new();
    let begin = Instant::now();
    for number in 0..(rate * seconds) as u64 {
        sleep_until(begin + Duration::from_secs_f64(number as f64 / rate)).await;
        started.spawn(operation(number));
    }
    let ended = timeout(GRACE, started.join_all()).await.context("paced operations do not end")?;
    Ok(ended.iter().filter(|result| result.is_err()).count() as u64)
}

/// The results of one caller, or the combined results of all callers.
#[derive(Default)]
pub(crate) struct Seen {
    pub(crate) latencies: Vec<Duration>,
    pub(crate) errors: u64,
    pub(crate) first_error: Option<String>,
}

impl Seen {
    fn fail(&mut self, error: String) {
        self.errors += 1;
        self.first_error.get_or_insert(error);
    }

    fn add(&mut self, other: Seen) {
        self.latencies.extend(other.latencies);
        self.errors += other.errors;
        self.first_error = self.first_error.take().or(other.first_error);
    }
}
