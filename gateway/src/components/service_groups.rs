//! Tells a worker how long to keep the services of a block.

use std::sync::Arc;

use orc_domain::{Run, TaskId};
use serde_json::{Map, Value};

use crate::Gateway;

impl Gateway {
    /// Adds `runId` to each group of services whose block encloses the task.
    pub(super) fn add_service_owners(&self, setup: &mut Map<String, Value>, task: TaskId) {
        let Some(Value::Array(groups)) = setup.get_mut("serviceGroups") else { return };
        // Block 0 is the workflow. The blocks of its caller have their own numbers.
        let outer = |run: &Arc<Run>| self.cluster.run(&run.parent.as_ref().filter(|_| run.block != 0)?.run);
        for run in std::iter::successors(task.step().and_then(|(run, _)| self.cluster.run(&run)), outer) {
            for group in groups.iter_mut().filter(|group| group["block"] == run.block) {
                group["runId"] = run.id.to_string().into();
            }
        }
    }
}
