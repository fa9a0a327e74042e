//! Tells a worker which services of a block a step belongs to, and how long to keep them.

use std::sync::Arc;

use orc_domain::{BlockIx, JobStep, Run, RunId, State, Task};
use orc_raft::error::ReadError;
use serde_json::{Map, Value};

use crate::Gateway;

const GROUPS_FIELD: &str = "serviceGroups";

impl Gateway {
    /// Adds `runId` to each group of services whose block encloses the task. If the task repeats a step of a block or
    /// round that has ended, the group gets `endedRunId` instead.
    pub(super) async fn add_service_owners(
        &self,
        setup: &mut Map<String, Value>,
        task: &Task,
    ) -> Result<(), ReadError> {
        let (Some(Value::Array(groups)), Some((run, _))) = (setup.get_mut(GROUPS_FIELD), task.id.step())
        else {
            return Ok(());
        };
        let live = self.runs_around(run).await?;
        let original = match task.repeated_step() {
            Some(step) => self.runs_around(step.run).await?,
            None => Vec::new(),
        };
        // The blocks of a retry continue those of the earlier run.
        let is_retry = of_block(&original, 0) != of_block(&live, 0);
        for group in groups {
            let Some(block) = group["block"].as_u64().and_then(|block| block.try_into().ok()) else {
                continue;
            };
            match (of_block(&live, block), of_block(&original, block)) {
                (Some(live), original) if is_retry || original.is_none_or(|original| original == live) => {
                    group["runId"] = live.to_string().into();
                }
                (_, Some(ended)) => {
                    group["endedRunId"] = ended.to_string().into();
                    group["isLast"] = (!self.has_further_step(task, block, ended).await?).into();
                }
                (_, None) => {}
            }
        }
        Ok(())
    }

    /// Whether the job will repeat another step inside the run `ended`.
    async fn has_further_step(&self, task: &Task, block: BlockIx, ended: RunId) -> Result<bool, ReadError> {
        let task = task.clone();
        let later = self.cluster.inspect(move |state: &State| -> Vec<RunId> {
            let steps = state
                .job_of(&task)
                .into_iter()
                .flat_map(|job| job.steps.iter().skip(job.done_count as usize + 1));
            let has_services =
                |step: &&JobStep| !step.has_effects && step.payload.as_str().contains(GROUPS_FIELD);
            steps.filter(has_services).map(|step| step.run).collect()
        });
        for run in later.await? {
            if of_block(&self.runs_around(run).await?, block) == Some(ended) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// A run and those around it, up to block 0. The blocks of a calling workflow have their own numbers.
    async fn runs_around(&self, id: RunId) -> Result<Vec<Arc<Run>>, ReadError> {
        let (mut runs, mut next) = (Vec::new(), Some(id));
        while let Some(id) = next {
            let run = self.cluster.find_run(id).await?;
            next = run.as_ref().and_then(|run| Some(run.parent.as_ref().filter(|_| run.block != 0)?.run));
            runs.extend(run);
        }
        Ok(runs)
    }
}

fn of_block(runs: &[Arc<Run>], block: BlockIx) -> Option<RunId> {
    runs.iter().find(|run| run.block == block).map(|run| run.id)
}
