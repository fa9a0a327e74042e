//! Finds out from the outputs of agents whether the cost of a run includes a guess.

use std::{
    collections::{BTreeSet, VecDeque},
    sync::Arc,
};

use orc_domain::{Run, TaskId};
use orc_raft::error::ReadError;
use serde::Deserialize;

use super::Cluster;

/// How many runs with a cost are read, the nearest first.
const RUNS_MAX: usize = 64;
/// How many children of one run are checked for a cost.
const CHILDREN_MAX: usize = 1_000;
const MODELS_MAX: usize = 8;
const MODEL_BYTES_MAX: usize = 128;

#[derive(Deserialize)]
struct Output {
    agent: Agent,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Agent {
    guessed_models: Vec<String>,
}

impl Cluster {
    /// Names the models without a price that the run or its child runs have paid for.
    pub async fn cost_warning(&self, top: Arc<Run>) -> Result<Option<String>, ReadError> {
        if self.run_cost(&top.id).is_none() {
            return Ok(None);
        }
        let (mut models, mut runs, mut read_count) = (BTreeSet::new(), VecDeque::from([top]), 1);
        while let Some(run) = runs.pop_front() {
            // The steps and children that a retry reuses were paid for by the earlier run.
            for (place, step) in (0..).zip(&run.steps) {
                if let Some(output) = &step.output
                    && self.cost(&TaskId::Step(run.id, place)).is_some_and(|cost| cost.spent > 0)
                {
                    models.extend(guessed_models(output.as_str()));
                }
            }
            if read_count >= RUNS_MAX {
                continue;
            }
            let children = self.children_of(&run).await?;
            for id in children.into_keys().take(CHILDREN_MAX) {
                if read_count < RUNS_MAX && self.run_cost(&id).is_some() {
                    read_count += 1;
                    let child = self.find_run(id).await?;
                    runs.extend(
                        child
                            .filter(|child| child.parent.as_ref().is_some_and(|parent| parent.run == run.id)),
                    );
                }
            }
        }
        let models: Vec<String> = models.into_iter().take(MODELS_MAX).collect();
        Ok((!models.is_empty()).then(|| orc_api::guessed_cost_warning(&models)))
    }
}

/// An answer that has its own field `agent` can put anything there.
fn guessed_models(output: &str) -> Vec<String> {
    let output = serde_json::from_str::<Output>(output);
    let mut models = output.map(|output| output.agent.guessed_models).unwrap_or_default();
    models.retain(|name| name.len() <= MODEL_BYTES_MAX && name.bytes().all(|byte| byte.is_ascii_graphic()));
    models.truncate(MODELS_MAX);
    models
}
