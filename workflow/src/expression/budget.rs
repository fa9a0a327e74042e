//! Limits the iterations, memory and time of one evaluation. The crate `cel` has no such limits, so rewritten
//! expressions call the functions below. An evaluation runs on one thread, so its budget is thread-local.

use std::{
    cell::RefCell,
    time::{Duration, Instant},
};

use cel::ExecutionError;
use rustix::time::{ClockId, clock_gettime};

/// The maximum number of iterations in one evaluation, summed over all comprehensions.
const ITERATIONS_MAX: u64 = 100_000;
/// The approximate number of bytes that an evaluation may copy or create.
const BYTES_MAX: u64 = 16 * 1024 * 1024;
const TIME_MAX: Duration = Duration::from_secs(2);

struct Budget {
    iterations: u64,
    bytes: u64,
    time: TimeLimit,
    exhausted: Option<&'static str>,
}

/// A limit on the processor time of this thread, so that a stalled machine fails no step.
pub(super) struct TimeLimit {
    /// Reading the processor time costs a system call, which is needless before this instant.
    earliest: Instant,
    thread_time_max: Duration,
}

impl TimeLimit {
    pub(super) fn new(limit: Duration) -> Self {
        TimeLimit { earliest: Instant::now() + limit, thread_time_max: thread_time() + limit }
    }

    pub(super) fn is_over(&self) -> bool {
        Instant::now() > self.earliest && thread_time() > self.thread_time_max
    }
}

fn thread_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().expect("processor time is not negative")
}

thread_local! {
    static BUDGET: RefCell<Option<Budget>> = const { RefCell::new(None) };
}

/// Runs an evaluation with a fresh budget. If the evaluation exceeds a limit, the returned error identifies
/// that limit. The error is returned even if an operator such as `||` suppressed it inside the expression.
pub(super) fn limited<T>(evaluate: impl FnOnce() -> T) -> Result<T, &'static str> {
    let budget = Budget { iterations: 0, bytes: 0, time: TimeLimit::new(TIME_MAX), exhausted: None };
    BUDGET.set(Some(budget));
    let value = evaluate();
    match BUDGET.take().and_then(|budget| budget.exhausted) {
        Some(limit) => Err(limit),
        None => Ok(value),
    }
}

/// Checks the budget when an expression calls a function.
pub(super) fn tick() -> Result<(), ExecutionError> {
    charge(0, 0)
}

/// Charges the budget for iterating over a collection with the given length and size.
pub(super) fn iterate(elements: u64, bytes: u64) -> Result<(), ExecutionError> {
    charge(elements, bytes)
}

/// Charges the budget for a value that is copied or created.
pub(super) fn weigh(bytes: u64) -> Result<(), ExecutionError> {
    charge(0, bytes)
}

fn charge(iterations: u64, bytes: u64) -> Result<(), ExecutionError> {
    BUDGET.with_borrow_mut(|budget| {
        let Some(budget) = budget else { return Ok(()) };
        budget.iterations = budget.iterations.saturating_add(iterations);
        budget.bytes = budget.bytes.saturating_add(bytes);
        if budget.iterations > ITERATIONS_MAX {
            budget.exhausted.get_or_insert("100,000 iterations");
        } else if budget.bytes > BYTES_MAX {
            budget.exhausted.get_or_insert("16 MiB");
        } else if budget.time.is_over() {
            budget.exhausted.get_or_insert("2 seconds");
        }
        match budget.exhausted {
            Some(limit) => Err(ExecutionError::function_error("limit", limit)),
            None => Ok(()),
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[expect(clippy::disallowed_methods, reason = "the pause is what this test is about")]
    fn work_uses_up_a_time_limit_and_a_pause_does_not() {
        let (limit, started) = (TimeLimit::new(Duration::from_millis(20)), Instant::now());
        std::thread::sleep(Duration::from_millis(40));
        assert!(!limit.is_over());
        while !limit.is_over() {
            assert!(started.elapsed() < Duration::from_secs(60), "the limit is never reached");
        }
    }
}
