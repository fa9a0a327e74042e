//! Tests of the engine, through the test kit and its journal in memory.

mod assumptions;
mod changed_code;
mod examples;
mod interruptions;
mod members;

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::testing::TestRun;
use crate::TaskError;

const HOUR: Duration = Duration::from_hours(1);
const DAY: Duration = Duration::from_hours(24);

/// The work that steps have done, in order.
#[derive(Clone, Default)]
struct Done(Arc<Mutex<Vec<String>>>);

impl Done {
    /// Returns how often this work has now been done.
    async fn add(&self, work: &str) -> Result<usize, TaskError> {
        let mut done = self.0.lock();
        done.push(work.to_owned());
        Ok(done.iter().filter(|other| *other == work).count())
    }

    fn list(&self) -> String {
        self.0.lock().join(", ")
    }
}

fn entries<Out>(run: &TestRun<Out>) -> Vec<String> {
    run.journal().iter().map(|entry| format!("{} {}", entry.key, entry.state)).collect()
}

fn fail<T>(code: &str) -> Result<T, TaskError> {
    Err(TaskError::permanent(code, "as planned"))
}
