//! The calls, answers and deliveries of GitLab.

use orc_client::wire::Timestamp;
use orc_internal::git_host::{
    Change, Comment, CommitInfo, Issue, MergeMethod, Proposal, PullRequest, Thread,
};
use reqwest::{Method, Url};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{
    answers::{Malformed, at, field, has, read},
    changes::{Paths, compared},
    commit_info,
    contents::Entry,
    deliveries,
    issues::{EventKind, Label},
    rest::{Need, Repository, with_head},
};
use crate::git_hosts::host::{Failure, items};

pub(super) const TOKEN_ADVICE: &str = "create a token with the scope `api` and the role Maintainer";
pub(super) const PAGE_SIZE: &str = "per_page";
pub(super) const REPOSITORIES: &str = "projects";
pub(super) const REQUESTS: &str = "merge_requests";
pub(super) const REVIEWS: &str = "reviewers";
pub(super) const LOGIN_FIELD: &str = "username";
pub(super) const OPEN_REQUESTS: &[(&str, &str)] = &[("state", "opened"), ("order_by", "updated_at")];
pub(super) const HOOK_TEST: &str = "test/push_events";
pub(super) const STATUS_FIELDS: [&str; 2] = ["name", "status"];
pub(super) const CHANGED_FILES: &str = "diffs";
pub(super) const FILE_PATH_FIELDS: [&str; 2] = ["new_path", "old_path"];
pub(super) const DRAFT_FIELDS: [&str; 3] = ["description", "source_branch", "target_branch"];
pub(super) const SAVED_DRAFT_FIELDS: [&str; 2] = ["iid", "web_url"];
pub(super) const EDIT_METHOD: Method = Method::PUT;
pub(super) const OLDEST_COMMENT_FIRST: &[(&str, &str)] = &[("sort", "asc")];
/// The lowest role that may push.
const DEVELOPER: u64 = 30;
/// GitLab tells the kind of its own notes only in their text.
const EDIT_NOTES: [&str; 2] = ["changed the description", "changed title"];

#[derive(Deserialize)]
struct User {
    username: String,
}

fn login(user: Option<User>) -> String {
    user.map(|user| user.username).unwrap_or_default()
}

pub(super) fn permission(need: Need) -> &'static str {
    match need {
        Need::Hooks => "the scope `api` and the role Maintainer. --poll needs no hook",
        _ => "the scope `api` and the role Developer",
    }
}

pub(super) fn has_no_requests(about: &Value) -> Result<bool, Malformed> {
    Ok(field::<Option<bool>>(about, "merge_requests_enabled")? == Some(false))
}

#[derive(Deserialize)]
struct Member {
    username: String,
    state: String,
    access_level: u64,
}

pub(super) async fn may_write(repository: &Repository<'_>, login: &str) -> Result<bool, Failure> {
    let url = repository.url(&["members", "all"], &[("query", login)]);
    let mut members = repository.list(url, read::<Member>).await?.into_iter().flatten();
    Ok(members.any(|member| {
        member.username == login && member.state == "active" && member.access_level >= DEVELOPER
    }))
}

pub(super) fn hook(url: &str, secret: &str) -> Value {
    json!({
        "url": url, "token": secret, "pipeline_events": true,
        "push_events": true, "tag_push_events": true, "merge_requests_events": true,
        "issues_events": true, "confidential_issues_events": true, "note_events": true,
    })
}

pub(super) fn statuses_url(repository: &Repository<'_>, sha: &str) -> Url {
    repository.url(&["repository", "commits", sha, "statuses"], &[])
}

pub(super) fn commit_url(repository: &Repository<'_>, sha: &str) -> Url {
    repository.url(&["repository", "commits", sha], &[("stats", "false")])
}

#[derive(Deserialize)]
struct Commit {
    author_name: Option<String>,
    message: String,
}

pub(super) fn commit(answer: &Value) -> Result<CommitInfo, Malformed> {
    read::<Commit>(answer).map(|commit| commit_info(&commit.author_name.unwrap_or_default(), &commit.message))
}

pub(super) fn parents(commit: &Value) -> Result<Vec<String>, Malformed> {
    field(commit, "parent_ids")
}

pub(super) async fn entries(
    repository: &Repository<'_>,
    sha: &str,
    folder: &str,
) -> Result<Vec<Value>, Failure> {
    let query = [("ref", sha), ("path", folder)];
    let url = repository.url(&["repository", "tree"], &query[..if folder.is_empty() { 1 } else { 2 }]);
    repository.list(url, Value::clone).await
}

/// GitLab finds a folder by its commit and its path, so the id for the next name stays that of the commit.
pub(super) async fn descend(
    repository: &Repository<'_>,
    sha: &str,
    names: &[&str],
    kind: &str,
) -> Result<Option<String>, Failure> {
    let (path, folder) = (names.join("/"), names[..names.len() - 1].join("/"));
    let listed = entries(repository, sha, &folder).await?;
    let is_listed =
        listed.iter().flat_map(read::<Entry>).any(|entry| entry.path == path && entry.r#type == kind);
    Ok(is_listed.then(|| sha.to_owned()))
}

pub(super) fn raw_file(repository: &Repository<'_>, sha: &str, path: &str) -> (Url, &'static str) {
    (repository.url(&["repository", "files", path, "raw"], &[("ref", sha)]), "*/*")
}

pub(super) async fn paths_of_push(
    repository: &Repository<'_>,
    before: &str,
    sha: &str,
) -> Result<Paths, Failure> {
    let query = [("from", before), ("to", sha), ("straight", "true")];
    Ok(comparison(&repository.get(&["repository", "compare"], &query).await?))
}

#[derive(Deserialize)]
struct Comparison {
    compare_timeout: bool,
    diffs: Vec<Value>,
}

pub(super) fn comparison(answer: &Value) -> Paths {
    let Comparison { compare_timeout, diffs } = read(answer).ok()?;
    compared(&diffs, FILE_PATH_FIELDS).filter(|_| !compare_timeout)
}

#[derive(Deserialize)]
struct Request {
    iid: u64,
    title: Option<String>,
    author: Option<User>,
    sha: Option<String>,
    source_branch: String,
    target_branch: String,
    /// Null for a deleted fork.
    source_project_id: Option<u64>,
    target_project_id: u64,
}

pub(super) fn pull_request(answer: &Value, path: &str) -> Result<Option<PullRequest>, Malformed> {
    field(answer, path).map(translate)
}

fn translate(request: Request) -> Option<PullRequest> {
    with_head(PullRequest {
        number: request.iid,
        sha: request.sha.unwrap_or_default(),
        is_fork: request.source_project_id != Some(request.target_project_id),
        source_id: request.source_project_id,
        branch: request.source_branch,
        base: request.target_branch,
        author: login(request.author),
        title: request.title.unwrap_or_default(),
    })
}

/// The fields that only the answer about a single merge request has in full.
#[derive(Deserialize)]
struct RequestDetails {
    state: String,
    description: Option<String>,
    merge_commit_sha: Option<String>,
    squash_commit_sha: Option<String>,
    detailed_merge_status: Option<String>,
    /// The count of a cut list is a text such as `1000+`.
    changes_count: Option<String>,
}

pub(super) fn proposal(answer: &Value, request: PullRequest) -> Result<Proposal, Malformed> {
    let details: RequestDetails = read(answer)?;
    let (is_merged, commit) =
        (details.state == "merged", details.merge_commit_sha.or(details.squash_commit_sha));
    Ok(Proposal {
        body: details.description.unwrap_or_default(),
        is_open: !is_merged && details.state != "closed",
        merged_as: is_merged.then(|| commit.unwrap_or_else(|| request.sha.clone())),
        may_conflict: answer["has_conflicts"] == true
            || details.detailed_merge_status.as_deref() == Some("conflict"),
        obstacle: Some(details.detailed_merge_status.unwrap_or_default())
            .filter(|status| status != "mergeable"),
        request,
    })
}

pub(super) async fn is_whole_diff(
    repository: &Repository<'_>,
    number: &str,
    sha: &str,
    count: usize,
) -> Result<bool, Failure> {
    let request = repository.get(&[REQUESTS, number], &[]).await?;
    let details: RequestDetails = read(&request)?;
    let head: Option<String> = field(&request, "diff_refs.head_sha")?;
    Ok(details.changes_count == Some(count.to_string()) && head.as_deref() == Some(sha))
}

pub(super) fn merge_call(method: MergeMethod, sha: &str) -> Option<(Method, Value)> {
    let body = json!({"sha": sha, "squash": method == MergeMethod::Squash});
    (method != MergeMethod::FastForward).then_some((Method::PUT, body))
}

#[derive(Deserialize)]
struct IssueAnswer {
    iid: u64,
    title: String,
    description: Option<String>,
    author: Option<User>,
    web_url: Option<String>,
    labels: Vec<Label>,
    state: String,
    confidential: bool,
    updated_at: Timestamp,
}

pub(super) fn issue(answer: &Value) -> Result<Option<Issue>, Malformed> {
    let issue: IssueAnswer = read(answer)?;
    Ok(Some(Issue {
        number: issue.iid,
        title: issue.title,
        body: issue.description.unwrap_or_default(),
        author: login(issue.author),
        url: issue.web_url.unwrap_or_default(),
        labels: issue.labels.into_iter().map(Label::into_name).collect(),
        open: issue.state != "closed",
        confidential: issue.confidential,
        changed_at: issue.updated_at,
        ..Issue::default()
    }))
}

pub(super) fn changed_since(time: &str) -> [(&str, &str); 3] {
    [("scope", "all"), ("updated_after", time), ("order_by", "updated_at")]
}

pub(super) async fn events(repository: &Repository<'_>, number: &str) -> Result<Vec<Value>, Failure> {
    let mut all = Vec::new();
    for list in ["resource_label_events", "resource_state_events"] {
        all.extend(repository.list(repository.url(&["issues", number, list], &[]), Value::clone).await?);
    }
    Ok(all)
}

/// The event of a label has an `action`, and any other has a `state`.
pub(super) fn event_kind(event: &Value) -> Result<EventKind, Malformed> {
    Ok(match field::<String>(event, if has(event, "action") { "action" } else { "state" })?.as_str() {
        "closed" => EventKind::Closed,
        "add" => EventKind::Labeled { sender: login(field(event, "user")?) },
        _ => EventKind::Other,
    })
}

pub(super) fn comments_url(repository: &Repository<'_>, thread: Thread, query: &[(&str, &str)]) -> Url {
    let (kind, number) = match thread {
        Thread::Issue(number) => ("issues", number),
        Thread::PullRequest(number) => (REQUESTS, number),
    };
    repository.url(&[kind, &number.to_string(), "notes"], query)
}

pub(super) fn comment_url(repository: &Repository<'_>, thread: Thread, id: &str) -> Url {
    let mut url = comments_url(repository, thread, &[]);
    url.path_segments_mut().expect("an HTTP URL has a path").push(id);
    url
}

#[derive(Deserialize)]
struct Note {
    id: u64,
    author: Option<User>,
    body: String,
    system: Option<bool>,
    internal: Option<bool>,
    created_at: Option<Timestamp>,
}

pub(super) fn comment(answer: &Value) -> Option<Comment> {
    let Note { id, author, body, system, internal, created_at } = read(answer).ok()?;
    let comment = Comment { id, author: login(author), body, at: created_at.unwrap_or_default() };
    (system != Some(true) && internal != Some(true)).then_some(comment)
}

pub(super) async fn edits(
    repository: &Repository<'_>,
    issue: &Issue,
) -> Result<Option<Vec<Timestamp>>, Failure> {
    let url = comments_url(repository, Thread::Issue(issue.number), &[("sort", "desc")]);
    let times = repository.list(url, time_of_edit).await?.into_iter().filter_map(Result::transpose);
    Ok(Some(times.collect::<Result<Vec<Timestamp>, Malformed>>()?))
}

fn time_of_edit(note: &Value) -> Result<Option<Timestamp>, Malformed> {
    let Note { body, system, created_at, .. } = read(note)?;
    let is_edit = system == Some(true) && EDIT_NOTES.into_iter().any(|words| body.contains(words));
    Ok(created_at.filter(|_| is_edit))
}

/// GitLab executes a line such as `/merge` in a comment or description, with the rights of the token.
pub(super) fn inert(text: &str) -> String {
    let escaped = |line: &str| match line.trim_start().starts_with('/') {
        true => line.replacen('/', "\\/", 1),
        false => line.to_owned(),
    };
    text.split_inclusive(['\n', '\r']).map(escaped).collect()
}

pub(super) fn change(body: &Value) -> Result<Change, Malformed> {
    let action = || field::<String>(body, "object_attributes.action");
    let number = || field::<u64>(body, "object_attributes.iid");
    let has_commits = has(body, "object_attributes.oldrev") || has(body, "changes.target_branch");
    Ok(match field::<String>(body, "object_kind")?.as_str() {
        "push" | "tag_push" => deliveries::push(body, "checkout_sha", items(at(body, "commits")))?,
        "pipeline" => {
            let status: String = field(body, "object_attributes.status")?;
            Change::Status {
                is_news: matches!(status.as_str(), "success" | "failed" | "canceled" | "skipped"),
            }
        }
        "issue" => match (action()?.as_str(), has(body, "changes.labels")) {
            ("open" | "close" | "reopen", _) | (_, true) => Change::Issue { number: number()? },
            (action, false) => deliveries::no_label(action),
        },
        "merge_request" => match (action()?.as_str(), has_commits) {
            ("open" | "reopen", _) | ("update", true) => {
                // The delivery has no login of the author.
                let (head, author) = ("object_attributes.last_commit.id", field(body, "user")?);
                let request: Request = field(body, "object_attributes")?;
                deliveries::proposed(translate(Request { sha: field(body, head)?, author, ..request }), head)?
            }
            ("close" | "merge", _) => Change::Closed { number: number()? },
            (action, _) => deliveries::no_commit(action),
        },
        "note" => {
            let of_issue = at(body, "issue.iid").as_u64().map(Thread::Issue);
            let thread = at(body, "merge_request.iid").as_u64().map(Thread::PullRequest).or(of_issue);
            deliveries::commented(thread, at(body, "object_attributes.note"))
        }
        event => deliveries::no_runs(event),
    })
}

/// `None` for an account that only reopens or retargets a merge request.
pub(super) fn sender(body: &Value) -> Result<Option<String>, Malformed> {
    let action: Option<String> = field(body, "object_attributes.action")?;
    let retargets = has(body, "changes.target_branch") && action.as_deref() != Some("open");
    if retargets || action.as_deref() == Some("reopen") {
        return Ok(None);
    }
    field(body, if has(body, "user_username") { "user_username" } else { "user.username" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_holds_no_quick_action() {
        assert_eq!(inert("/merge\nsee a/b\r\n /close"), "\\/merge\nsee a/b\r\n \\/close");
    }
}
