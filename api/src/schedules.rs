//! Request and answer types for schedules and webhooks.

use serde::{Deserialize, Serialize};

use super::{Millis, Raw, Timestamp};

/// The body of `POST /schedules` and `PUT /schedules/{id}`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct SetSchedule {
    /// The name of the schedule. Required for `POST`. `PUT` takes the name from the path.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Option<crate::openapi::ScheduleName>"))]
    pub id: Option<String>,
    /// The name of the workflow to start. The schedule always uses the workflow's latest version.
    #[cfg_attr(test, schemars(with = "crate::openapi::Name"))]
    pub workflow: String,
    /// The cron expression with five fields: minute, hour, day of month, month, day of week.
    pub cron: String,
    /// The time zone of the cron expression, such as `Europe/Berlin`. Defaults to UTC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timezone: Option<String>,
    /// What to do if a run is due while an earlier run of the schedule is still active: `skip` (the default),
    /// `queue`, `allow` or `cancelRunning`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(extend("enum" = ["skip", "queue", "allow", "cancelRunning"])))]
    pub overlap: Option<String>,
    /// How late a run may start, for example after a cluster outage. A run that misses this window is
    /// skipped. Defaults to 10 minutes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub catch_up: Option<Millis>,
    /// The maximum random delay added to each scheduled time. All nodes compute the same delay for a given
    /// scheduled time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub jitter: Option<Millis>,
    /// The inputs of the runs, a JSON object.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Option<crate::openapi::Object>"))]
    pub inputs: Option<Raw>,
}

/// A schedule, as returned by `GET /schedules/{id}`, by the list of schedules and by requests that change a
/// schedule.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct ScheduleView {
    /// The name of the schedule.
    pub id: String,
    /// The name of the workflow that the schedule starts.
    pub workflow: String,
    /// Whether the schedule is defined in a workflow file. Such a schedule can only be changed through that
    /// file.
    #[serde(default)]
    pub of_file: bool,
    /// The cron expression with five fields: minute, hour, day of month, month, day of week.
    pub cron: String,
    /// The time zone of the cron expression.
    pub timezone: String,
    /// What happens if a run is due while an earlier run of the schedule is still active: `skip`, `queue`,
    /// `allow` or `cancelRunning`.
    pub overlap: String,
    /// How late a run may start, measured from its scheduled time.
    pub catch_up: Millis,
    /// The maximum random delay after each scheduled time.
    pub jitter: Millis,
    /// The inputs that the schedule passes to each run.
    #[serde(default)]
    pub inputs: Option<Raw>,
    /// Whether the schedule is paused. A paused schedule does not start runs.
    pub paused: bool,
    /// The version of the schedule. Every change, including a pause, increments the version. For the schedule of
    /// a repository, the version and the counters of started, skipped and missed runs are always 0.
    pub version: u64,
    /// The time at which the schedule was created, or at which its repository was connected.
    pub created_at: Timestamp,
    /// The next time at which a run is due. Absent until the cluster has computed that time.
    #[serde(default)]
    pub next: Option<Timestamp>,
    /// The latest run that the schedule started.
    #[serde(default)]
    pub last: Option<ScheduledRun>,
    /// The ids of the schedule's active runs.
    #[serde(default)]
    pub running: Vec<String>,
    /// The number of runs that are due but must wait until the schedule's active runs have ended.
    #[serde(default)]
    pub waiting: u64,
    /// The number of runs that the schedule has started.
    #[serde(default)]
    pub started: u64,
    /// The number of runs that were skipped because an earlier run was still active, a pause was in effect,
    /// or a limit was reached.
    #[serde(default)]
    pub skipped: u64,
    /// The number of runs that were missed because they would have started later than `catchUp` allows.
    #[serde(default)]
    pub missed: u64,
}

/// A run that a schedule has started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct ScheduledRun {
    /// The id of the run.
    pub run_id: String,
    /// The time for which the run was scheduled. For the schedule of a repository, it equals `at`.
    pub instant: Timestamp,
    /// The time at which the run was started.
    pub at: Timestamp,
}

/// The answer to `GET /schedules/{id}/next`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct NextInstants {
    /// The next scheduled times, without jitter.
    pub items: Vec<Timestamp>,
}

/// The answer to `POST /hooks/{workflow}/{hook}`. The HTTP status is 201 if a run was started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct HookAnswered {
    /// Whether a run was started.
    pub started: bool,
    /// The id of the run. Absent if none was started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run_id: Option<String>,
}

/// The answer to a delivery of a hook that starts no run now, and to every accepted delivery from Linear.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
#[non_exhaustive]
pub struct HookNotStarted {
    /// Whether the hook's `debounce` holds a run back, which starts later.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub debounced: bool,
    /// Why no run starts now. Absent if the hook's filter is false.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The run that a delivery from Linear has started.
    #[serde(rename = "runId", skip_serializing_if = "Option::is_none")]
    pub run_id: Option<String>,
    /// `false`, unless there is a `runId`.
    pub started: bool,
}
