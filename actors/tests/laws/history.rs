//! Checks that a run has one history. Each execution of a script yields another value, like a script that reads a counter, a
//! clock, its own path or a registry. The value is both the content of its file and its output.

use std::collections::{BTreeMap, BTreeSet};

use crate::file::precedes;

/// The value of each position.
pub type Values = BTreeMap<String, u64>;

/// The job of a script, its value, and the values that it has seen.
type Execution = (String, u64, Vec<(String, u64)>);

#[derive(Default)]
pub struct History {
    /// The last execution at each position.
    executions: BTreeMap<String, Execution>,
    /// The positions that have completed in the current run.
    completed: BTreeSet<String>,
    /// Those whose results have left their job.
    used: BTreeSet<String>,
}

impl History {
    pub fn begin_run(&mut self) {
        (self.completed, self.used) = Default::default();
    }

    pub fn begin_script(&mut self, at: &str, job: &str, has_effects: bool) {
        assert!(!self.used.contains(at), "{at} runs again after its results were used");
        self.completed.remove(at);
        let is_used =
            |earlier: &&String| precedes(earlier, at) && (has_effects || self.executions[*earlier].0 != job);
        self.used.extend(self.completed.iter().filter(is_used).cloned());
    }

    pub fn end_script(
        &mut self,
        at: String,
        job: String,
        value: u64,
        seen: Vec<(String, u64)>,
        is_completed: bool,
    ) {
        self.completed.extend(is_completed.then(|| at.clone()));
        self.executions.insert(at, (job, value, seen));
    }

    /// Call this for a green run.
    pub fn check(&self) {
        for (at, (.., seen)) in &self.executions {
            for (earlier, value) in seen {
                assert_eq!(
                    self.executions[earlier].1, *value,
                    "{at} has seen another execution of {earlier}"
                );
            }
        }
    }
}
