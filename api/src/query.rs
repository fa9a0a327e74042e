//! The query parameters of the API, with one struct per kind of request. Unknown parameters are rejected,
//! because a misspelt filter would otherwise match everything.

use std::borrow::Cow;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// Writes a query string. It begins with `?` unless it is empty.
pub fn write_query<Q: Serialize>(query: &Q) -> String {
    let text =
        serde_urlencoded::to_string(query).expect("the query structs are flat, so they can be written");
    if text.is_empty() { text } else { format!("?{text}") }
}

/// Parses a query string. The string must not include the leading `?`.
///
/// # Errors
/// Returns a message that names the unknown or invalid parameter.
pub fn parse_query<Q: DeserializeOwned>(text: &str) -> Result<Q, String> {
    serde_urlencoded::from_str(&merged(text)?).map_err(|error| error.to_string())
}

/// Returns the query with each repeated filter as one parameter.
fn merged(text: &str) -> Result<Cow<'_, str>, String> {
    if !text.contains('&') {
        return Ok(text.into());
    }
    let mut pairs: Vec<(String, String)> =
        serde_urlencoded::from_str(text).map_err(|error| error.to_string())?;
    if !merge(&mut pairs) {
        return Ok(text.into());
    }
    Ok(serde_urlencoded::to_string(&pairs).expect("pairs of text can be written").into())
}

/// The filters that may be repeated in a query string. Each entry holds a filter's name and the separator
/// used to join its values. Repeated `label` filters must all match. For the other filters, one matching
/// value is enough.
const REPEATABLE: [(&str, char); 7] = [
    ("status", ','),
    ("startedBy", ','),
    ("trigger", ','),
    ("workflow", ','),
    ("action", ','),
    ("fields", ','),
    ("label", ';'),
];

/// Joins the values of repeated parameters. Returns whether any values were joined.
fn merge(pairs: &mut Vec<(String, String)>) -> bool {
    let before = pairs.len();
    for (name, separator) in REPEATABLE {
        let Some(first) = pairs.iter().position(|(known, _)| known == name) else { continue };
        let mut rest = pairs.split_off(first + 1);
        rest.retain(|(other, value)| {
            let same = other == name;
            if same {
                pairs[first].1.push(separator);
                pairs[first].1.push_str(value);
            }
            !same
        });
        pairs.append(&mut rest);
    }
    pairs.len() < before
}

/// Parameters that a call accepts beside those of its main query struct. Programs build that struct field by
/// field, so it cannot gain any.
pub trait AddedQuery: DeserializeOwned {
    /// The names of the parameters.
    const NAMES: &[&str];
}

/// The query parameters of `GET /runs`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct RunsQuery {
    /// Selects the runs whose status is in this comma-separated list.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<String>,
    /// Selects the runs whose workflow is in this comma-separated list.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub workflow: Option<String>,
    /// The number of items per page, from 1 to 500. Defaults to 50.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(range(min = 1, max = 500)))]
    pub limit: Option<u32>,
    /// The `nextCursor` of the previous page. Absent for the first page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cursor: Option<String>,
    /// A comma-separated list of labels, each written as `name:value`. A run matches if it has any of these
    /// labels. If several lists are separated by `;`, a run must match every list.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
    /// Selects the runs created at or after this time. The value is a timestamp or an age such as `24h`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<String>,
    /// Selects the runs created before this time. The value is a timestamp or an age such as `24h`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<String>,
    /// Selects the runs whose id, workflow or title contains this text, ignoring case. Seven or more digits also
    /// select the runs whose commit begins with them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub q: Option<String>,
    /// The order: `-createdAt` (newest first, the default), `createdAt`, `-endedAt` or `endedAt`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(extend("enum" = ["-createdAt", "createdAt", "-endedAt", "endedAt"])))]
    pub sort: Option<String>,
    /// The fields to return for each item, separated by commas. Defaults to all fields.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fields: Option<String>,
}

/// The query parameters that `GET /runs` accepts in addition to [`RunsQuery`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
#[non_exhaustive]
pub struct RunCauseQuery {
    /// Selects the runs whose `startedBy` is in this comma-separated list: `api`, `cli`, `cron`, `webhook`,
    /// `workflow`, `event` or `after`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_by: Option<String>,
    /// Selects the retries, reruns and detached runs whose `origin` is this run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Option<crate::openapi::RunId>"))]
    pub origin: Option<String>,
    /// Selects the runs that this connected repository has started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repo: Option<String>,
    /// Selects the runs of this branch of connected repositories, without those of pull requests.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub branch: Option<String>,
    /// Selects the runs whose trigger is in this comma-separated list. The trigger is `startedBy`, except that a
    /// repository's runs have `push`, `pull_request`, `cron`, `manual`, `issue`, `failure`, `review` or `comment`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trigger: Option<String>,
}

impl AddedQuery for RunCauseQuery {
    const NAMES: &[&str] = &["startedBy", "origin", "repo", "branch", "trigger"];
}

/// The query of `GET /docs/`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct ManualQuery {
    /// Searches for sections with all of these words. Only the first 8 words and 200 bytes count.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub q: Option<String>,
}

impl AddedQuery for ManualQuery {
    const NAMES: &[&str] = &["q"];
}

/// The query parameters of the calls that repeat an ended run: retry, rerun and play.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RepeatQuery {
    /// Makes the new run the newest of its concurrency groups, so that it may replace the work of later runs.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
}

impl AddedQuery for RepeatQuery {
    const NAMES: &[&str] = &["force"];
}

/// The filter that selects the runs of a batch. Its fields work like the parameters of `GET /runs`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct RunFilter {
    /// Selects the runs whose status is in this comma-separated list.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<String>,
    /// Selects the runs whose workflow is in this comma-separated list.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub workflow: Option<String>,
    /// Selects the runs with one of these labels: a comma-separated list of `name:value`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
    /// Selects the runs created at or after this time, or within an age such as `24h`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<String>,
    /// Selects the runs created before this time, or older than an age such as `24h`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<String>,
    /// Selects the runs whose id or workflow contains this text, ignoring case.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub q: Option<String>,
}

/// The query parameters of `GET /runs/{id}/children`. `GET /approvals` accepts them, too.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct PageQuery {
    /// The number of items per page, from 1 to 500. Defaults to 50.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(range(min = 1, max = 500)))]
    pub limit: Option<u32>,
    /// The `nextCursor` of the previous page. Absent for the first page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cursor: Option<String>,
}

/// The query parameters of `GET /runs/{id}/steps/{step}/items`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct ItemsQuery {
    /// Selects the items whose status is in this comma-separated list.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<String>,
    /// The number of items per page, from 1 to 500. Defaults to 50.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(range(min = 1, max = 500)))]
    pub limit: Option<u32>,
    /// The `nextCursor` of the previous page. Absent for the first page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cursor: Option<String>,
}

/// The query parameters of `GET /workflows` and `GET /workflows/{name}/versions`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct WorkflowsQuery {
    /// The number of items per page, from 1 to 500. Defaults to 50.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(range(min = 1, max = 500)))]
    pub limit: Option<u32>,
    /// The `nextCursor` of the previous page. Absent for the first page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cursor: Option<String>,
}

/// The query parameters of `GET /workflows/{name}/graph`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct GraphQuery {
    /// The format of the answer: `json` (the default), `mermaid`, `dot` or `text`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(extend("enum" = ["json", "mermaid", "dot", "text"])))]
    pub format: Option<String>,
    /// The version of the workflow. Defaults to the latest version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<u64>,
}

/// The query parameters of `GET /runs/{id}/definition` and `GET /workflows/{name}/versions/{version}`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct DefinitionQuery {
    /// The format of the answer: `json` (the default), or `yaml` for the text of the definition alone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(extend("enum" = ["json", "yaml"])))]
    pub format: Option<String>,
}

impl AddedQuery for DefinitionQuery {
    const NAMES: &[&str] = &["format"];
}

/// The query parameters of `GET /schedules`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct SchedulesQuery {
    /// Selects the schedules of this workflow.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub workflow: Option<String>,
    /// The number of items per page, from 1 to 500. Defaults to 50.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(range(min = 1, max = 500)))]
    pub limit: Option<u32>,
    /// The `nextCursor` of the previous page. Absent for the first page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cursor: Option<String>,
}

/// The query parameters of `GET /schedules/{id}/next`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct NextQuery {
    /// How many scheduled times to return, from 1 to 100. Defaults to 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(range(min = 1, max = 100)))]
    pub n: Option<u32>,
}

/// The query parameters of `GET /tasks`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct TasksQuery {
    /// Selects the tasks whose status is in this comma-separated list.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<String>,
    /// Selects the tasks whose action is in this comma-separated list.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub action: Option<String>,
    /// Selects the tasks of this run. `run` is an alias for this parameter.
    #[serde(default, alias = "run", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Option<crate::openapi::RunId>"))]
    pub run_id: Option<String>,
    /// The number of items per page, from 1 to 500. Defaults to 50.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(range(min = 1, max = 500)))]
    pub limit: Option<u32>,
    /// The `nextCursor` of the previous page. Absent for the first page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cursor: Option<String>,
    /// A comma-separated list of labels, each written as `name:value`. A task matches if it has any of these
    /// labels. If several lists are separated by `;`, a task must match every list.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
    /// Selects the tasks created at or after this time. The value is a timestamp or an age such as `24h`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<String>,
    /// Selects the tasks created before this time. The value is a timestamp or an age such as `24h`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<String>,
    /// Selects the tasks whose id, name or action contains this text, ignoring case.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub q: Option<String>,
    /// The order: `-createdAt` (newest first, the default), `createdAt`, `-endedAt` or `endedAt`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(extend("enum" = ["-createdAt", "createdAt", "-endedAt", "endedAt"])))]
    pub sort: Option<String>,
    /// The fields to return for each item, separated by commas. Defaults to all fields.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fields: Option<String>,
}

/// The query parameter that `GET /tasks` accepts in addition to [`TasksQuery`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct TaskComponentQuery {
    /// Selects the tasks whose current or last attempt was assigned to this component.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Option<crate::openapi::Name>"))]
    pub component: Option<String>,
}

impl AddedQuery for TaskComponentQuery {
    const NAMES: &[&str] = &["component"];
}

/// The query parameters of `GET /tasks/dead`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct DeadQuery {
    /// Selects the tasks of this action.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub action: Option<String>,
    /// The number of items per page, from 1 to 500. Defaults to 50.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(range(min = 1, max = 500)))]
    pub limit: Option<u32>,
    /// The `nextCursor` of the previous page. Absent for the first page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cursor: Option<String>,
}

/// The query parameters of `GET /state/keys`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct KeysQuery {
    /// Selects the keys that begin with this text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prefix: Option<String>,
    /// The number of items per page, from 1 to 500. Defaults to 50.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(range(min = 1, max = 500)))]
    pub limit: Option<u32>,
    /// The `nextCursor` of the previous page. Absent for the first page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cursor: Option<String>,
}

/// The query parameters of `POST /runs`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct StartQuery {
    /// How long to wait for the run to end, in milliseconds. If this is set, the node answers with the
    /// current state of the run instead of a [`super::RunStarted`]. By default, the request does not wait.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wait: Option<u64>,
}

/// The query parameters of `GET /runs/{id}/wait`, `GET /tasks/{id}/wait`, `POST /components/{id}/messages`
/// and `POST /components/broadcast`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct WaitQuery {
    /// The maximum time to wait for the answer, in milliseconds, at most 300,000. Defaults to 30,000, and for
    /// messages to the cluster's `components.messageTimeout`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout: Option<u64>,
}

/// The query parameters of `GET /events` and `GET /events/stream`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct EventsQuery {
    /// Selects the events whose `seq` is greater than this value. By default, a page starts at the oldest
    /// stored event and a stream delivers only new events. The `Last-Event-ID` header takes precedence over
    /// this parameter.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<u64>,
    /// Selects the events whose type is in this comma-separated list. Globs such as `workflow.*` are allowed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub types: Option<String>,
    /// Selects the events of this run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Option<crate::openapi::RunId>"))]
    pub run: Option<String>,
    /// Selects the changes to state keys that match this exact name or glob.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Option<crate::openapi::Glob>"))]
    pub key: Option<String>,
    /// Selects the events of this component.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Option<crate::openapi::Name>"))]
    pub component: Option<String>,
    /// The number of items per page, from 1 to 500. Defaults to 50. Does not apply to streams.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(range(min = 1, max = 500)))]
    pub limit: Option<u32>,
    /// The sort order: `seq` (oldest first, the default) or `-seq` (newest first). Does not apply to streams.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(extend("enum" = ["seq", "-seq"])))]
    pub sort: Option<String>,
}

/// The query parameters of `GET /components`. A component must match all fields that are set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct ComponentsQuery {
    /// Selects the components that offer this action.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub capability: Option<String>,
    /// Selects the components of this kind, such as `worker`.
    #[serde(default, rename = "type", skip_serializing_if = "Option::is_none")]
    pub kind: Option<String>,
    /// Selects the components whose status is in this comma-separated list. The statuses are `connected`,
    /// `lost`, `draining` and `disconnected`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<String>,
}

/// The query parameters of `GET /state/watch`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct WatchQuery {
    /// An exact key or a glob, such as `app.*` or `**`.
    #[cfg_attr(test, schemars(with = "crate::openapi::Glob"))]
    pub pattern: String,
    /// Selects the changes whose `seq` is greater than this value. Cannot be combined with `rev`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<u64>,
    /// Selects the changes whose `rev` is greater than this value. The request fails with 410
    /// `EVENTS_COMPACTED` if some of these changes are no longer stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rev: Option<u64>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queries_round_trip() {
        let query =
            RunsQuery { status: Some("failed,timed_out".into()), limit: Some(5), ..RunsQuery::default() };
        let text = write_query(&query);
        assert_eq!(text, "?status=failed%2Ctimed_out&limit=5");
        assert_eq!(parse_query(&text[1..]), Ok(query));
        assert_eq!(write_query(&RunsQuery::default()), "");
        let repeated = parse_query::<RunsQuery>("status=failed&label=a:1,a:2&q=x&status=timed_out&label=b:3");
        let repeated = repeated.expect("filters may be repeated");
        assert_eq!(repeated.status.as_deref(), Some("failed,timed_out"));
        assert_eq!(repeated.label.as_deref(), Some("a:1,a:2;b:3"));
        assert!(parse_query::<RunsQuery>("limit=1&limit=2").is_err(), "other parameters cannot be repeated");
        assert!(parse_query::<RunsQuery>("stat=failed").is_err_and(|error| error.contains("stat")));
    }
}
