//! The workflow files of a connected repository, with their schedules and their results.

use serde::{Deserialize, Serialize};

use super::{Raw, Timestamp};

/// The query parameters of `GET /repos/{repo}/files`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
#[non_exhaustive]
pub struct RepoFilesQuery {
    /// A branch or tag. Defaults to the last commit of the default branch that the cluster has handled.
    #[serde(default, rename = "ref", skip_serializing_if = "Option::is_none")]
    pub reference: Option<String>,
}

/// A workflow file of a commit.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct RepoFileView {
    /// The path, such as `.orc/ci.yaml`.
    pub file: String,
    /// The `workflow` of the file's runs, such as `acme/shop/.orc/ci.yaml`.
    pub workflow: String,
    /// The `name` in the file. Absent if the file is invalid.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub title: Option<String>,
    /// The `inputs` as the file declares them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Option<crate::openapi::Object>"))]
    pub inputs: Option<Raw>,
    /// Why the file is invalid.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// A `cron` trigger of a file on the default branch. It can be paused, but only a commit changes it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct RepoScheduleView {
    /// The path of the workflow file.
    pub file: String,
    /// The `workflow` of the file's runs.
    pub workflow: String,
    /// The id of the trigger in the file.
    pub id: String,
    /// The cron expression.
    pub cron: String,
    /// The time zone of the expression.
    pub timezone: String,
    /// What happens if the last run has not ended: `skip`, `queue`, `allow` or `cancelRunning`.
    pub overlap: String,
    /// The name for the routes of schedules, such as `acme/shop/.orc/ci.yaml:cron-1`.
    #[serde(default)]
    pub name: String,
    /// Whether the schedule is paused.
    #[serde(default)]
    pub paused: bool,
    /// The next scheduled time. Absent if there is none, and during a pause.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<Timestamp>,
    /// The id of the last run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_run_id: Option<String>,
}

/// The result of the newest commit of a branch or pull request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct VerdictView {
    /// The full name, such as `refs/heads/main` or `refs/pull/7/head`.
    #[serde(rename = "ref")]
    pub reference: String,
    /// The title of a pull request, which may be a minute old. Absent if the host has not answered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub title: Option<String>,
    /// The last commit that the cluster has handled.
    pub sha: String,
    /// `passed`, `failed`, `running`, `waiting`, `cancelled`, `skipped` or `none`.
    pub status: String,
    /// Why the status is `none`, and what to do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The earlier commit that `files` describes, if no file applies to `sha`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tested_sha: Option<String>,
    /// The result of each file, the worst first.
    pub files: Vec<FileVerdictView>,
}

/// The result of one workflow file for a commit.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct FileVerdictView {
    /// The path, such as `.orc/ci.yaml`.
    pub file: String,
    /// The id of the file's newest run, which may be deleted by now. Absent if the file has no run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run_id: Option<String>,
    /// `passed`, `failed`, `running`, `waiting`, `cancelled`, `skipped`, or `missing` if only the target branch of a
    /// pull request has the file. A workflow of the host's own CI has `none` while it has no run.
    pub status: String,
    /// The page of the run, for a workflow of the host's own CI.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// The first failed jobs of that run.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failed_jobs: Vec<HostJobView>,
}

/// A job of the host's own CI.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct HostJobView {
    /// The name of its check.
    pub name: String,
    /// Its page on the host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
}
