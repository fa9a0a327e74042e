//! Reads the values of `::add-mask::` that the steps of a run have passed on. See decision 096.

use std::{cell::RefCell, collections::BTreeMap, iter::successors, sync::Arc};

use orc_api::{TaskView, setup::TaskSecrets};
use orc_domain::{Run, RunId, TaskId};
use orc_raft::error::ReadError;

use super::SecretStore;
use crate::{render::masks::RunMasks, replica::Cluster};

/// How many runs keep their prepared masks while a list of tasks is rendered.
const PREPARED_RUNS_MAX: usize = 64;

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

impl Cluster {
    /// The values to hide in a view of the run. Read them after the rows of that view, so that none is missing.
    pub async fn masks_of(&self, run: &Run) -> Result<RunMasks, ReadError> {
        if run.parent.is_none() && run.status.is_terminal() {
            return Ok(RunMasks::new(&run.masks));
        }
        self.find_masks(run.parent.as_ref().map_or(run.id, |parent| parent.run)).await
    }

    /// Like [`Cluster::masks_of`], for a caller that lacks the row.
    pub async fn find_masks(&self, run: RunId) -> Result<RunMasks, ReadError> {
        let Some(mut run) = self.find_run(run).await? else { return Ok(RunMasks::default()) };
        while let Some(id) = run.parent.as_ref().map(|parent| parent.run) {
            let Some(parent) = self.find_run(id).await? else { break };
            run = parent;
        }
        Ok(RunMasks::new(&run.masks))
    }

    /// Returns a function that hides masked values in the rows of one list of tasks. An attempt may have failed before
    /// the run knew a value.
    pub fn row_masker(&self) -> impl Fn(TaskId, TaskView) -> TaskView + '_ {
        let prepared = RefCell::new(BTreeMap::<RunId, RunMasks>::new());
        move |task: TaskId, mut row: TaskView| {
            if row.error.is_some()
                && let Some(top) = top_run(self, task).filter(|top| !top.masks.is_empty())
            {
                let mut prepared = prepared.borrow_mut();
                if prepared.len() > PREPARED_RUNS_MAX {
                    prepared.clear();
                }
                prepared.entry(top.id).or_insert_with(|| RunMasks::new(&top.masks)).hide_in_task(&mut row);
            }
            row
        }
    }
}

pub(super) fn of_task(cluster: &Cluster, task: TaskId) -> Vec<String> {
    let top = top_run(cluster, task);
    let masks = top.iter().flat_map(|run| &run.masks);
    masks.filter_map(|mask| serde_json::from_str(mask.as_str()).ok()).collect()
}

fn top_run(cluster: &Cluster, task: TaskId) -> Option<Arc<Run>> {
    let own = task.step().and_then(|(run, _)| cluster.run(&run));
    successors(own, |run| cluster.run(&run.parent.as_ref()?.run)).last()
}
