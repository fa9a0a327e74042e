//! The complete answer to `GET /runs/{id}`, which adds blocks, workspaces and variables to a [`RunView`].

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Deserializer, Serialize, de::Error};

use super::{
    GitView, Raw, RunView, StepView, Timestamp, WorkspaceView, journal::JournalRef, trace::TraceContext,
};

/// A run with the details of its pipeline.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct RunReport {
    /// The run and its own steps.
    #[serde(flatten)]
    pub run: RunView,
    /// Absent if the workflow uses none of the features that [`PipelineView`] describes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pipeline: Option<PipelineView>,
    /// The run's page in the dashboard. Absent if the node runs a program without a dashboard.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// The start of each attempt that is running, keyed by the path of its step.
    #[serde(default, rename = "runningSince", skip_serializing_if = "BTreeMap::is_empty")]
    pub running_since: BTreeMap<String, Timestamp>,
    /// The run's span. Absent unless the node exports traces.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trace: Option<TraceContext>,
    /// The innermost step that made the run fail.
    #[serde(rename = "failedStep", skip_serializing_if = "Option::is_none")]
    pub failed_step: Option<FailedStep>,
    /// The paths of up to 20 steps that passed only on a later attempt, each with the number of that attempt.
    #[serde(default, rename = "retriedSteps", skip_serializing_if = "BTreeMap::is_empty")]
    pub retried_steps: BTreeMap<String, u32>,
    /// In a completed run, the number of failed tests in the reports of steps that passed. Absent if it is 0.
    #[serde(rename = "failedTestCount", skip_serializing_if = "Option::is_none")]
    pub failed_test_count: Option<u32>,
    /// Why no worker takes the run's tasks. Absent until a task has waited for 10 seconds, and while another step executes.
    #[serde(rename = "missingWorker", skip_serializing_if = "Option::is_none")]
    pub missing_worker: Option<crate::WaitingFor>,
    /// The commit, if a connected repository has started the run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub git: Option<GitView>,
    /// What the agents of the run and its child runs have spent, in US dollars. Absent if they spent nothing.
    #[serde(rename = "costUsd", skip_serializing_if = "Option::is_none")]
    pub cost_usd: Option<f64>,
    /// Whether `costUsd` includes a guess, for a model without a price or an answer that broke off.
    #[serde(default, rename = "isCostGuessed", skip_serializing_if = "std::ops::Not::not")]
    pub is_cost_guessed: bool,
    /// The cost of each step that has one, keyed by path. A block includes all its rounds, and its inner steps
    /// show the latest round.
    #[serde(default, rename = "stepCostsUsd", skip_serializing_if = "BTreeMap::is_empty")]
    pub step_costs_usd: BTreeMap<String, f64>,
    /// The paths in `stepCostsUsd` whose cost includes a guess.
    #[serde(default, rename = "guessedSteps", skip_serializing_if = "BTreeSet::is_empty")]
    pub guessed_steps: BTreeSet<String>,
    /// Up to 20 probable mistakes in the run's workflow, and steps that its repository may not use. Only
    /// `GET /runs/{id}` has them, and a busy node may leave them out of its first answers. If a part of
    /// `costUsd` is a guess, a further one begins with `the cost is a guess`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The journal of each step that has recorded an entry, keyed by path.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub journals: BTreeMap<String, JournalRef>,
    /// What other runs of the same file say about the failed tests. Only `GET /runs/{id}` has it, for an ended run of
    /// a repository.
    #[serde(default, rename = "testHistory", skip_serializing_if = "Vec::is_empty")]
    pub test_history: Vec<crate::TestComparison>,
}

/// A failed step, which may be inside items, blocks and called workflows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct FailedStep {
    /// The path for display, such as `tests[3.11].pytest`. An item is named by its key or value if that is short.
    pub path: String,
    /// The run or child run that has the step.
    pub run_id: String,
    /// The id of the step in that run.
    pub step_id: String,
    /// The code of the step's error. The run's own code differs if the step is in an item.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<String>,
    /// The step's test report, if a test has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tests: Option<crate::TestReport>,
}

impl FailedStep {
    /// Describes the step `step_id` of the run `run_id`.
    #[must_use]
    pub fn new(path: String, run_id: String, step_id: String) -> Self {
        Self { path, run_id, step_id, code: None, tests: None }
    }
}

impl RunReport {
    /// Combines a run with the details of its pipeline.
    #[must_use]
    pub fn new(run: RunView, pipeline: Option<PipelineView>) -> Self {
        Self {
            run,
            pipeline,
            url: None,
            running_since: BTreeMap::new(),
            trace: None,
            failed_step: None,
            retried_steps: BTreeMap::new(),
            failed_test_count: None,
            missing_worker: None,
            git: None,
            cost_usd: None,
            step_costs_usd: BTreeMap::new(),
            is_cost_guessed: false,
            guessed_steps: BTreeSet::new(),
            warnings: Vec::new(),
            journals: BTreeMap::new(),
            test_history: Vec::new(),
        }
    }

    /// The steps of the run. Each block is followed by its inner steps.
    pub fn steps(&self) -> impl Iterator<Item = &StepView> {
        self.run.steps.iter().flat_map(|step| {
            let inner = self.pipeline.iter().flat_map(|pipeline| &pipeline.inner_steps);
            let own = inner.filter(|inner| inner.id.split('.').next() == Some(&step.id));
            std::iter::once(step).chain(own)
        })
    }

    /// The details of the step with this path, such as `build` or `tests.unit`.
    #[must_use]
    pub fn details(&self, path: &str) -> Option<&StepDetails> {
        self.pipeline.as_ref()?.details.get(path)
    }
}

// A derived implementation cannot read the raw JSON fields of a flattened struct.
impl<'de> Deserialize<'de> for RunReport {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        struct Added {
            pipeline: Option<PipelineView>,
            url: Option<String>,
            #[serde(default, rename = "runningSince")]
            running_since: BTreeMap<String, Timestamp>,
            trace: Option<TraceContext>,
            #[serde(rename = "failedStep")]
            failed_step: Option<FailedStep>,
            #[serde(default, rename = "retriedSteps")]
            retried_steps: BTreeMap<String, u32>,
            #[serde(rename = "failedTestCount")]
            failed_test_count: Option<u32>,
            #[serde(rename = "missingWorker")]
            missing_worker: Option<crate::WaitingFor>,
            git: Option<GitView>,
            #[serde(rename = "costUsd")]
            cost_usd: Option<f64>,
            #[serde(default, rename = "stepCostsUsd")]
            step_costs_usd: BTreeMap<String, f64>,
            #[serde(default, rename = "isCostGuessed")]
            is_cost_guessed: bool,
            #[serde(default, rename = "guessedSteps")]
            guessed_steps: BTreeSet<String>,
            #[serde(default)]
            warnings: Vec<String>,
            #[serde(default)]
            journals: BTreeMap<String, JournalRef>,
            #[serde(default, rename = "testHistory")]
            test_history: Vec<crate::TestComparison>,
        }
        let text = Raw::deserialize(deserializer)?;
        let added: Added = serde_json::from_str(text.get()).map_err(Error::custom)?;
        Ok(Self {
            run: serde_json::from_str(text.get()).map_err(Error::custom)?,
            pipeline: added.pipeline,
            url: added.url,
            running_since: added.running_since,
            trace: added.trace,
            failed_step: added.failed_step,
            retried_steps: added.retried_steps,
            failed_test_count: added.failed_test_count,
            missing_worker: added.missing_worker,
            git: added.git,
            cost_usd: added.cost_usd,
            step_costs_usd: added.step_costs_usd,
            is_cost_guessed: added.is_cost_guessed,
            guessed_steps: added.guessed_steps,
            warnings: added.warnings,
            journals: added.journals,
            test_history: added.test_history,
        })
    }
}

/// The answer to `POST /runs` with `wait`: the whole run, as soon as it has ended or when the time is over.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct AwaitedRun {
    /// The run with its steps.
    #[serde(flatten)]
    pub report: RunReport,
    /// The id of the run again, under the name that it has in the answer without `wait`.
    pub run_id: String,
}

impl From<RunReport> for AwaitedRun {
    fn from(report: RunReport) -> Self {
        Self { run_id: report.run.id.clone(), report }
    }
}

/// The blocks, workspaces and variables of a run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "camelCase")]
#[non_exhaustive]
pub struct PipelineView {
    /// The steps inside blocks and templates, from the latest round of each. The id of such a step is its
    /// path, such as `tests.unit`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub inner_steps: Vec<StepView>,
    /// Whether some inner steps were left out to limit the answer's size. They can be read through the
    /// `childRunId` of their block.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub truncated: bool,
    /// The details of steps, keyed by path.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub details: BTreeMap<String, StepDetails>,
    /// The current values of the run's variables.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub vars: BTreeMap<String, Raw>,
    /// The workspaces of the run and its blocks, until they expire or a retry takes them over.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub workspaces: Vec<WorkspaceView>,
    /// The id of the `stop` step that ended the run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stopped_by: Option<String>,
}

/// The pipeline settings of a step, and their results.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "camelCase")]
#[non_exhaustive]
pub struct StepDetails {
    /// The child run that contains the step. Absent for the run's own steps.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub run_id: Option<String>,
    /// The template that the step uses.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub template: Option<String>,
    /// The current or last round of a step with `repeat`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub round: Option<CountOf>,
    /// The current or last attempt of a block with `retry`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub attempt: Option<CountOf>,
    /// The step's concurrency group.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// The id of the `stop` step that ended this block.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stopped_by: Option<String>,
    /// The result that a `stop` step gives: `completed`, `failed` or `cancelled`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stops_as: Option<String>,
    /// How many members of the `parallel` group must complete.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub join: Option<u32>,
    /// The members that completed the join.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub winners: Vec<String>,
    /// Whether the step runs only if a person starts it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub manual: bool,
    /// Whether `POST /runs/{id}/steps/{step}/play` can start the step now.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub playable: bool,
    /// Whether the wait also accepts events since the start of the run.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub since_run: bool,
    /// The name of the step's workspace.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub workspace: Option<String>,
    /// The artifacts of the step. Each has its size in bytes once it is stored.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub artifacts: BTreeMap<String, Option<u64>>,
    /// The artifacts that the step receives.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub files: Vec<String>,
    /// Whether the folders of `cache.paths` were found under the exact key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cache_hit: Option<bool>,
    /// The container image. Expressions are shown evaluated only while the step has a task.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,
    /// The image of each service.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub services: BTreeMap<String, String>,
    /// The rate limits that apply to the step.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub rate_limits: Vec<StepRateLimit>,
    /// The fairness key. Expressions are shown evaluated only while the step has a task.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fairness_key: Option<String>,
}

/// A position in a limited series, such as round 3 of 30.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "camelCase")]
#[non_exhaustive]
pub struct CountOf {
    /// The position, counted from 1.
    pub number: u32,
    /// The highest possible position.
    pub max: u32,
}

impl CountOf {
    /// The position `number` of at most `max`.
    #[must_use]
    pub fn new(number: u32, max: u32) -> Self {
        Self { number, max }
    }
}

/// A rate limit of a step.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "camelCase")]
#[non_exhaustive]
pub struct StepRateLimit {
    /// All tasks with this key share the limit.
    pub key: String,
    /// How many attempts may start in one period.
    pub limit: u32,
    /// The length of the period in milliseconds.
    pub per_ms: u64,
}
