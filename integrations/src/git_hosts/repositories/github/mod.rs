//! The calls and answers of GitHub. `github_like` has those that Gitea shares.

pub(super) mod apps;
pub(super) mod queue;

use orc_client::wire::Timestamp;
use orc_internal::git_host::{CommitInfo, Issue, MergeMethod};
use reqwest::{Method, Url};
use serde::Deserialize;
use serde_json::{Value, json};

pub(super) use super::github_like::*;
use super::{
    answers::{Malformed, field, has},
    changes::{Paths, compared},
    contents::commit_at,
    issues::EventKind,
    rest::{Need, Repository},
};
use crate::git_hosts::host::Failure;

pub(super) const TOKEN_ADVICE: &str =
    "create a token that may read Contents and Pull requests, and write Commit statuses and Webhooks";
pub(super) const PAGE_SIZE: &str = "per_page";
pub(super) const OPEN_REQUESTS: &[(&str, &str)] =
    &[("state", "open"), ("sort", "updated"), ("direction", "desc")];
pub(super) const HOOK_TEST: &str = "pings";
pub(super) const STATUS_FIELDS: [&str; 2] = ["context", "state"];
const EDITS_QUERY: &str = "query($url: URI!) { resource(url: $url) { ... on Issue { lastEditedAt \
    timelineItems(last: 1, itemTypes: RENAMED_TITLE_EVENT) { nodes { ... on RenamedTitleEvent { createdAt } } } } } }";

pub(super) fn permission(need: Need) -> &'static str {
    match need {
        Need::Code => "read access to Contents, or the scope `repo`",
        Need::PullRequests => "read access to Pull requests, or the scope `repo`",
        Need::Statuses => "write access to Commit statuses, or the scope `repo`",
        Need::Issues => "write access to Issues and Pull requests, or the scope `repo`",
        Need::Changes => "write access to Contents and Pull requests, or the scope `repo`",
        Need::Hooks => {
            "write access to Webhooks and an administrator of the repository. --poll needs no hook"
        }
    }
}

pub(super) fn has_no_requests(about: &Value) -> Result<bool, Malformed> {
    Ok(field::<Option<bool>>(about, "has_pull_requests")? == Some(false))
}

pub(super) fn hook(url: &str, secret: &str) -> Value {
    let config = json!({"url": url, "content_type": "json", "secret": secret});
    let events =
        ["push", "pull_request", "pull_request_review", "issues", "issue_comment", "status", "check_suite"];
    json!({"active": true, "events": events, "config": config})
}

pub(super) fn commit_url(repository: &Repository<'_>, sha: &str) -> Url {
    repository.url(&["git", "commits", sha], &[])
}

pub(super) fn commit(answer: &Value) -> Result<CommitInfo, Malformed> {
    commit_at(answer, "")
}

pub(super) fn raw_file(repository: &Repository<'_>, sha: &str, path: &str) -> (Url, &'static str) {
    (path_url(repository, "contents", path, sha), "application/vnd.github.raw+json")
}

pub(super) async fn paths_of_push(
    repository: &Repository<'_>,
    before: &str,
    sha: &str,
) -> Result<Paths, Failure> {
    let answer = repository.get(&["compare", &format!("{before}...{sha}")], &[]).await?;
    let Some(mut paths) = comparison(&answer) else { return Ok(None) };
    // GitHub compares with the merge base, which misses the files that only `before` has changed.
    if answer["status"] != "ahead" {
        let reverse = repository.get(&["compare", &format!("{sha}...{before}")], &[]).await?;
        let Some(others) = comparison(&reverse) else { return Ok(None) };
        paths.extend(others);
    }
    Ok(Some(paths))
}

pub(super) fn comparison(answer: &Value) -> Paths {
    compared(answer["files"].as_array()?, FILE_PATH_FIELDS)
}

pub(super) fn merge_call(method: MergeMethod, sha: &str) -> Option<(Method, Value)> {
    (method != MergeMethod::FastForward)
        .then(|| (Method::PUT, json!({"sha": sha, "merge_method": method.name()})))
}

pub(super) fn changed_since(time: &str) -> [(&str, &str); 3] {
    [("state", "all"), ("since", time), ("sort", "updated")]
}

pub(super) async fn events(repository: &Repository<'_>, number: &str) -> Result<Vec<Value>, Failure> {
    repository.list(repository.url(&["issues", number, "events"], &[]), Value::clone).await
}

pub(super) fn event_kind(event: &Value) -> Result<EventKind, Malformed> {
    Ok(match field::<String>(event, "event")?.as_str() {
        "closed" => EventKind::Closed,
        "labeled" => EventKind::Labeled { sender: login(field(event, "actor")?) },
        _ => EventKind::Other,
    })
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Rename {
    created_at: Timestamp,
}

pub(super) async fn graphql(
    repository: &Repository<'_>,
    query: &str,
    variables: Value,
) -> Result<Value, Failure> {
    let mut url = repository.account.api.url_of(["graphql"]);
    let path = url.path().replace("/v3/graphql", "/graphql");
    url.set_path(&path);
    let body = json!({"query": query, "variables": variables});
    repository.account.post(url, &body).await
}

/// Only GraphQL has the time of an edit. `None` if the query fails.
pub(super) async fn edits(
    repository: &Repository<'_>,
    issue: &Issue,
) -> Result<Option<Vec<Timestamp>>, Failure> {
    let answer = graphql(repository, EDITS_QUERY, json!({"url": issue.url})).await?;
    if has(&answer, "errors") {
        return Ok(None);
    }
    let edited_at: Option<Timestamp> = field(&answer, "data.resource.lastEditedAt")?;
    let renames: Vec<Rename> = field(&answer, "data.resource.timelineItems.nodes")?;
    Ok(Some(renames.into_iter().map(|rename| rename.created_at).chain(edited_at).collect()))
}
