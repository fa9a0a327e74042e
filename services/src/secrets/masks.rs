//! Reads the values of `::add-mask::` that the steps of a run have passed on. See decision 096.

use std::iter::successors;

use orc_api::setup::TaskSecrets;
use orc_domain::TaskId;

use super::SecretStore;
use crate::replica::Cluster;

impl SecretStore {
    /// Adds the masked values of the run to the secrets of a task, if its action cuts texts or writes summaries.
    /// Other actions may refuse a task that has secrets.
    pub fn with_masks(
        &self,
        task: TaskId,
        action: &str,
        mut secrets: Option<TaskSecrets>,
    ) -> Option<TaskSecrets> {
        if matches!(action, "run" | "agent") {
            for value in of_task(&self.cluster, task) {
                secrets.get_or_insert_default().insert_mask(&value);
            }
        }
        secrets
    }
}

pub(super) fn of_task(cluster: &Cluster, task: TaskId) -> Vec<String> {
    let own = task.step().and_then(|(run, _)| cluster.run(&run));
    let top = successors(own, |run| cluster.run(&run.parent.as_ref()?.run)).last();
    let masks = top.iter().flat_map(|run| &run.masks);
    masks.filter_map(|mask| serde_json::from_str(mask.as_str()).ok()).collect()
}
