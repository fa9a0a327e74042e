//! The complete answer to `GET /runs/{id}/steps/{step}`, which adds the step's task to a [`StepView`].

use serde::{Deserialize, Deserializer, Serialize, de::Error};

use super::{Raw, StepView};

/// A step with the input of its task.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct StepReport {
    /// The step.
    #[serde(flatten)]
    pub step: StepView,
    /// The task of the step.
    #[serde(flatten)]
    pub task: StepTask,
}

impl StepReport {
    /// Combines a step with its task.
    #[must_use]
    pub fn new(step: StepView, task: StepTask) -> Self {
        Self { step, task }
    }
}

// A derived implementation cannot read the raw JSON fields of a flattened struct.
impl<'de> Deserialize<'de> for StepReport {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = Raw::deserialize(deserializer)?;
        let step = serde_json::from_str(text.get()).map_err(Error::custom)?;
        Ok(Self { step, task: serde_json::from_str(text.get()).map_err(Error::custom)? })
    }
}

/// The task of a step. Steps of other types have none of these fields.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "camelCase")]
#[non_exhaustive]
pub struct StepTask {
    /// The id of the step's task, once the step has started. If a retry or rerun reused the step, the task
    /// belongs to the earlier run. The task's logs can be read after it has ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub task_id: Option<String>,
    /// The action of the task.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub action: Option<String>,
    /// The `config` for the worker, with expressions evaluated and without the values of secrets. If it has
    /// expressions, it is absent before the task exists and after the run's events have expired.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub input: Option<Raw>,
}
