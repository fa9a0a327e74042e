//! The work of a repository's agents: one row for each issue, and the figures that say whether it pays.

use serde::{Deserialize, Serialize};

use super::{Millis, Timestamp};

/// The query of `GET /agent-work`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
#[non_exhaustive]
pub struct AgentWorkQuery {
    /// Only the work of this repository.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repo: Option<String>,
    /// Leaves out finished work whose last activity is longer ago. The default is 30 days.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<Millis>,
    /// Only the issue with this number and the tasks of its plan, whatever their age. It needs `repo`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plan: Option<u64>,
    /// Only work that waits for a person.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub needs_person: bool,
    /// The maximum number of items.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(range(min = 1, max = 500)))]
    pub limit: Option<u32>,
    /// The `nextCursor` of the previous page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cursor: Option<String>,
}

/// The query of `GET /agent-work/figures`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
#[non_exhaustive]
pub struct AgentFiguresQuery {
    /// Only the work of this repository.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repo: Option<String>,
    /// Counts the work whose last activity lies within this time. The default is 30 days.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<Millis>,
}

/// The work of one workflow file on an issue, a pull request or a commit. It outlasts its runs.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct AgentWork {
    /// The name of the repository.
    pub repo: String,
    /// The workflow file, such as `.orc/issue.yaml`.
    pub file: String,
    /// `issue`, `pullRequest` or `commit`.
    pub kind: String,
    /// Such as `#7` or `ENG-7`, or the first digits of a commit.
    pub name: String,
    /// The number of the issue or of the pull request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub number: Option<u64>,
    /// The title, which may be a stranger's text. It is empty for the other kinds.
    pub title: String,
    /// The page of the issue or of the pull request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// Before a run: `proposed`, `blocked` or `queued`. During one: `working`, `asking`, `review`, `landing` or
    /// `planned`. At either time: `stuck`. Afterwards: `landed`, `unmerged`, `unchanged`, `completed`, `failed`,
    /// `stopped` or `dropped`.
    pub phase: String,
    /// Explains the phase, and says how to go on. Commands stand between backticks.
    pub reason: String,
    /// Who has to act: a `reviewer`, a `writer` of the repository, or an `approver` of the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub actor: Option<String>,
    /// The account in the tracker that has asked for the work.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// The priority, such as `HIGH`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub priority: Option<String>,
    /// The newest run, which may be deleted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run_id: Option<String>,
    /// The pull requests of that run and of the runs that it retries.
    pub pull_requests: Vec<AgentPullRequest>,
    /// The rounds of all runs.
    pub rounds: u32,
    /// The cost of all runs in US dollars. That of a plan lacks its tasks.
    pub cost_usd: f64,
    /// Whether `costUsd` includes a guess, for a model without a price or an answer that broke off.
    pub is_cost_guessed: bool,
    /// The part of `costUsd` for unmerged work, and for rounds that changed nothing.
    pub waste_usd: f64,
    /// The names of the blockers, in any state.
    pub blockers: Vec<String>,
    /// For a task of a plan, the number of the issue that has the plan.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parent: Option<u64>,
    /// For an issue with a plan, the numbers of its tasks.
    pub tasks: Vec<u64>,
    /// When a run last began, ended or spent money, or a pull request was merged.
    pub active_at: Timestamp,
}

/// A pull request of an agent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct AgentPullRequest {
    /// Its number on the git host.
    pub number: u64,
    /// Its page.
    pub url: String,
    /// `open`, `merged` or `closed`.
    pub state: String,
}

/// Whether the agents are worth their cost. Each piece of work counts whole, at the time of its last activity.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct AgentFigures {
    /// The figures of all selected work.
    pub total: AgentTotals,
    /// One entry for each repository.
    pub by_repo: Vec<AgentTotals>,
    /// One entry for each workflow file, such as `acme/shop/.orc/issue.yaml`.
    pub by_file: Vec<AgentTotals>,
    /// One entry for each model. A piece of work counts for the model that has cost most.
    pub by_model: Vec<AgentTotals>,
    /// One entry for each day in UTC that has any, such as `2027-01-06`, oldest first.
    pub by_day: Vec<AgentTotals>,
}

/// The figures of one group of work.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct AgentTotals {
    /// The name of the group. It is empty for the total, and for work without a known model.
    pub name: String,
    /// The pieces of work whose landing has ended in any way. Plans and reviews have no landing.
    pub ended: u32,
    /// Those of them whose changes are all merged.
    pub landed: u32,
    /// `landed` divided by `ended`. Absent while nothing has ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub merge_rate: Option<f64>,
    /// The merged pull requests.
    pub merges: u32,
    /// Those of them that needed no request and no commit of a person.
    pub merges_at_first_review: u32,
    /// All spending in US dollars, including failures, plans and reviews.
    pub cost_usd: f64,
    /// Whether `costUsd` includes a guess, for a model without a price or an answer that broke off.
    pub is_cost_guessed: bool,
    /// `costUsd` divided by `merges`. Absent without a merge.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cost_per_merge_usd: Option<f64>,
    /// The part of `costUsd` for unmerged work, and for rounds that changed nothing.
    pub waste_usd: f64,
    /// All rounds.
    pub rounds: u32,
    /// The rounds after the first one, by their cause: `redTest`, `conflict`, `review`, `reviewAgent` or `plan`.
    pub rounds_by_cause: std::collections::BTreeMap<String, u32>,
}
