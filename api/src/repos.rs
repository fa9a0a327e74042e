//! Request and answer types for connected repositories. No answer contains a token or the address for
//! notifications.

use std::{collections::BTreeMap, fmt};

use serde::{Deserialize, Serialize};

use super::{DeliveryView, Millis, RepoScheduleView, RunSummary, Timestamp, VerdictView};

/// The body of `POST /repos`.
#[derive(Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
#[non_exhaustive]
pub struct AddRepo {
    /// The address of the repository. With `settings.poll`, it may be any address that git can fetch from.
    pub url: String,
    /// A token of the host that can read the code, manage hooks and write statuses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// Connects as this GitHub App. `token` is then its private key in PEM.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub app_id: Option<u64>,
    /// The name in the cluster. Defaults to the path on the host, such as `acme/shop`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The kind of host. By default, the node finds it out. Forgejo counts as `gitea`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(extend("enum" = ["gitea", "github", "gitlab", "git"])))]
    pub host: Option<String>,
    /// The address of the host's API, if it is not the usual one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub api_url: Option<String>,
    /// The address at which the host reaches the cluster. Defaults to the setting `public-url`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hook_base: Option<String>,
    /// The settings that differ from the defaults.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub settings: Option<RepoSettings>,
}

/// The body of `POST /repos/{repo}/repair`.
#[derive(Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
#[non_exhaustive]
pub struct RepairRepo {
    /// Replaces the stored token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// Connects as this GitHub App from now on. `token` is then its private key in PEM.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub app_id: Option<u64>,
    /// A new address at which the host reaches the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hook_base: Option<String>,
}

/// The body of `PATCH /repos/{repo}`. An absent field keeps its value, and a list replaces the earlier one.
#[derive(Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
#[non_exhaustive]
pub struct RepoSettings {
    /// How often the cluster asks the host for new commits, from 1 s to 1 day. 0 turns polling off.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub poll: Option<Millis>,
    /// The address that gets a message when the default branch breaks or recovers, and when an approval
    /// waits. An empty text turns the messages off.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub notify: Option<String>,
    /// The tags that are trusted like the default branch. The patterns are those of triggers, but `*` also matches `/`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tags: Option<Vec<String>>,
    /// The labels that a worker needs to execute the repository's tasks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub grant_workers: Option<BTreeMap<String, String>>,
    /// The state keys that runs may read and write.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Option<Vec<crate::openapi::Glob>>"))]
    pub grant_state: Option<Vec<String>>,
    /// The types of events that runs may publish.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Option<Vec<crate::openapi::Glob>>"))]
    pub grant_events: Option<Vec<String>>,
    /// The stored workflows that runs may start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Option<Vec<crate::openapi::Glob>>"))]
    pub grant_workflows: Option<Vec<String>>,
    /// The actions that runs may use besides scripts, such as `http` or `agent`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Option<Vec<crate::openapi::Glob>>"))]
    pub grant_actions: Option<Vec<String>>,
    /// Whether runs may send messages to components.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub grant_messages: Option<bool>,
    /// The repositories of the same host that a checkout may read as submodules, such as `acme/lib` or `acme/*`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub grant_submodules: Option<Vec<String>>,
    /// Whether `GET /repos/{repo}/badge.svg` shows the verdict of the default branch, without a token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub public_badge: Option<bool>,
    /// Whether a caller without a token may read the repository's runs and their logs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub public: Option<bool>,
    /// How many tasks of the repository run at once. 0 selects the default, `maxConcurrentTasks`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_running_tasks: Option<u32>,
    /// How many of its runs are at work at once. 0 selects the default, `maxConcurrentWorkflows`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_active_runs: Option<u32>,
    /// How many live runs it has, with their child runs. 0 selects the default, a quarter of the cluster's limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_live_runs: Option<u32>,
    /// The size of the compiled files of its live runs, in MiB. 0 selects the default, 256.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_definition_mib: Option<u32>,
    /// The longest `timeout` of a fork's run or step. 0 selects the default, 6 hours.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fork_timeout: Option<Millis>,
    /// The fork that gets the branches of agents, such as `bot/shop`. `auto` stands for the fork of the token's
    /// account, which is created if necessary. An empty text removes the setting.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub agent_fork: Option<String>,
    /// Accepts that the host's CI runs the commits of agents with its secrets. Agents then also get its logs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub share_ci_secrets: Option<bool>,
    /// The system that has the repository's issues: `host`, or a team in Linear such as `linear:ENG`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tracker: Option<String>,
    /// With `tracker`, an API key of Linear that may write. It stays on the nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tracker_key: Option<String>,
    /// With `tracker`, the address of Linear's API, if it is not the usual one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tracker_url: Option<String>,
}

macro_rules! debug_without_fields {
    ($($name:ident),+) => {$(
        impl fmt::Debug for $name {
            fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                formatter.debug_struct(stringify!($name)).finish_non_exhaustive()
            }
        }
    )+};
}

// These requests hold credentials.
debug_without_fields!(AddRepo, RepairRepo, RepoSettings);

/// The body of `POST /repos/{repo}/runs`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
#[non_exhaustive]
pub struct RunRepo {
    /// A branch or tag. Defaults to the default branch.
    #[serde(default, rename = "ref", skip_serializing_if = "Option::is_none")]
    pub reference: Option<String>,
    /// Starts only this file, whatever its triggers are. The default is the files that a push would start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file: Option<String>,
    /// The full id of an earlier commit of the branch or tag. Defaults to its newest commit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub commit: Option<String>,
    /// Inputs for `file`. Each text is converted to the type that the file declares.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub inputs: BTreeMap<String, String>,
}

/// A connected repository.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct RepoView {
    /// The name in the cluster, such as `acme/shop`.
    pub name: String,
    /// The repository's page. If `host` is `git`, this is the address that git fetches from.
    pub url: String,
    /// The kind of host: `gitea`, `github`, `gitlab`, or `git` for a repository without a host.
    pub host: String,
    /// The branch whose runs are trusted.
    pub default_branch: String,
    /// The address to which the host delivers. Absent without a hook.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hook_url: Option<String>,
    /// How often the cluster asks the host for new commits, in milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub poll_ms: Option<u64>,
    /// The fork that gets the branches of agents.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub agent_fork: Option<String>,
    /// The team that has the repository's issues, such as `linear:ENG`. Absent if the host has them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tracker: Option<String>,
    /// Whether the host's CI may run the commits of agents with its secrets.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub share_ci_secrets: bool,
    /// Whether the repository has an address for notifications.
    pub notifies: bool,
    /// Whether the answering node lacks the key that decrypts the repository's credentials.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unreadable: bool,
    /// The tags that are trusted like the default branch.
    pub tags: Vec<String>,
    /// What the repository's runs may use.
    pub grants: RepoGrants,
    /// When the repository was connected.
    pub created_at: Timestamp,
    /// The newest delivery.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_delivery: Option<DeliveryView>,
    /// The verdict of the default branch. Absent until the cluster knows a commit of it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verdict: Option<VerdictView>,
    /// The schedules of the default branch's files.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub schedules: Vec<RepoScheduleView>,
    /// The address of the badge, if it is public.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub badge_url: Option<String>,
    /// Whether a caller without a token may read the repository's runs and their logs.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub public: bool,
    /// The limits of the repository's own commits. Absent before version 6 of the rules.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limits: Option<RepoLimits>,
    /// The limits of all its forks together.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fork_limits: Option<RepoLimits>,
    /// The longest `timeout` of a fork's run or step, in milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fork_timeout_ms: Option<u64>,
    /// Only after a change: the granted actions that the token cannot carry out, or a tracker without a hook.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// The limits of a repository or of its forks, with their current use.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct RepoLimits {
    /// The tasks that occupy a worker's slot.
    pub running_tasks: RepoLoad,
    /// The runs that count towards `maxConcurrentWorkflows`.
    pub active_runs: RepoLoad,
    /// The runs that have not ended, with their child runs.
    pub live_runs: RepoLoad,
    /// The size of the compiled files of the live runs.
    pub definition_bytes: RepoLoad,
}

/// One limit with its current use.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct RepoLoad {
    /// The current amount. It can exceed `max`, for example after the limit was lowered.
    pub used: u64,
    /// At this amount, further work waits.
    pub max: u64,
}

/// What the runs of a repository may use, unless they come from a fork.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct RepoGrants {
    /// The labels that a worker needs to execute the repository's tasks.
    pub workers: BTreeMap<String, String>,
    /// Patterns of state keys.
    pub state: Vec<String>,
    /// Patterns of event types.
    pub events: Vec<String>,
    /// Patterns of stored workflows.
    pub workflows: Vec<String>,
    /// Patterns of actions.
    pub actions: Vec<String>,
    /// Whether runs may send messages to components.
    pub messages: bool,
    /// Patterns of the repositories that a checkout may read as submodules.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub submodules: Vec<String>,
}

/// The result of adding, repairing or removing a repository.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct RepoReport {
    /// The repository.
    pub repo: RepoView,
    /// The start of the default branch's runs. Only a new repository has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delivery: Option<DeliveryView>,
    /// Problems that did not prevent the change, each with its fix.
    pub warnings: Vec<String>,
}

/// The commit for which a connected repository has started a run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct GitView {
    /// The name of the repository.
    pub repo: String,
    /// The workflow file, such as `.orc/ci.yaml`.
    pub file: String,
    /// `push`, `pull_request`, `schedule`, `manual`, `issue`, `failure`, `review` or `comment`.
    pub event: String,
    /// The id of the commit.
    pub sha: String,
    /// The branch. Absent for tags and pull requests.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub branch: Option<String>,
    /// The tag.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tag: Option<String>,
    /// The number of the pull request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pr: Option<u64>,
    /// The target branch of the pull request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub base: Option<String>,
    /// The commit of the target branch when the run started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub base_sha: Option<String>,
    /// The author. A commit can state any name.
    pub author: String,
    /// The first line of the commit's message.
    pub message: String,
    /// Whether the commit comes from a fork, or from the branch of an agent.
    pub fork: bool,
    /// The level of trust: `trusted`, `branch` or `fork`.
    pub trust: String,
    /// The commit's page on the host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub commit_url: Option<String>,
    /// The pull request's page on the host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pr_url: Option<String>,
}

/// A run as it appears in lists, without its steps.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "RunSummary"))]
#[non_exhaustive]
pub struct ListedRun {
    /// The run.
    #[serde(flatten)]
    pub run: RunSummary,
    /// The commit, if a connected repository has started the run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub git: Option<GitView>,
    /// What the run's agents have spent, in US dollars. Absent if they spent nothing.
    #[serde(default, rename = "costUsd", skip_serializing_if = "Option::is_none")]
    pub cost_usd: Option<f64>,
    /// Whether `costUsd` includes a guess, for a model without a price or an answer that broke off.
    #[serde(default, rename = "isCostGuessed", skip_serializing_if = "std::ops::Not::not")]
    pub is_cost_guessed: bool,
}

impl ListedRun {
    /// Combines a run with its commit.
    #[must_use]
    pub fn new(run: RunSummary, git: Option<GitView>) -> Self {
        Self { run, git, cost_usd: None, is_cost_guessed: false }
    }

    /// The value by which the filter `trigger` finds this run.
    #[must_use]
    pub fn trigger(&self) -> &str {
        Self::trigger_of(&self.run.started_by, self.git.as_ref().map(|git| git.event.as_str()))
    }

    /// Like [`ListedRun::trigger`], for a run's `startedBy` and the event of its commit.
    #[must_use]
    pub fn trigger_of<'a>(started_by: &'a str, git_event: Option<&'a str>) -> &'a str {
        match (started_by, git_event) {
            ("workflow" | "event" | "after", _) | (_, None) => started_by,
            (_, Some("schedule")) => "cron",
            (_, Some(event)) => event,
        }
    }
}
