//! Limits the iterations, memory and time of one evaluation. The crate `cel` has no such limits, so rewritten
//! expressions call the functions below. An evaluation runs on one thread, so its budget is thread-local.

use std::{
    cell::RefCell,
    time::{Duration, Instant},
};

use cel::ExecutionError;

/// The maximum number of iterations in one evaluation, summed over all comprehensions.
const ITERATIONS_MAX: u64 = 100_000;
/// The approximate number of bytes that an evaluation may copy or create.
const BYTES_MAX: u64 = 16 * 1024 * 1024;
const TIME_MAX: Duration = Duration::from_secs(2);

struct Budget {
    iterations: u64,
    bytes: u64,
    until: Instant,
    exhausted: Option<&'static str>,
}

thread_local! {
    static BUDGET: RefCell<Option<Budget>> = const { RefCell::new(None) };
}

/// Runs an evaluation with a fresh budget. If the evaluation exceeds a limit, the returned error identifies
/// that limit. The error is returned even if an operator such as `||` suppressed it inside the expression.
pub(super) fn limited<T>(evaluate: impl FnOnce() -> T) -> Result<T, &'static str> {
    let budget = Budget { iterations: 0, bytes: 0, until: Instant::now() + TIME_MAX, exhausted: None };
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
        } else if Instant::now() > budget.until {
            budget.exhausted.get_or_insert("2 seconds");
        }
        match budget.exhausted {
            Some(limit) => Err(ExecutionError::function_error("limit", limit)),
            None => Ok(()),
        }
    })
}
