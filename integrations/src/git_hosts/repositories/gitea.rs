//! The calls and answers of Gitea and Forgejo. An item here replaces the one of `github_like` with the same name.

use std::collections::{BTreeMap, BTreeSet};

use orc_client::wire::Timestamp;
use orc_internal::git_host::{CommitInfo, Issue, MergeMethod, Proposal, PullRequest};
use reqwest::{Method, StatusCode, Url};
use serde::Deserialize;
use serde_json::{Value, json};

pub(super) use super::github_like::*;
use super::{
    answers::{Malformed, field, read},
    changes::Paths,
    contents::commit_at,
    github_like,
    issues::EventKind,
    pages::LIST_MAX,
    rest::{Need, Repository},
};
use crate::git_hosts::host::{Failure, items};

pub(super) const TOKEN_ADVICE: &str =
    "create a token with the scope `write:repository` under Settings > Applications";
pub(super) const PAGE_SIZE: &str = "limit";
pub(super) const OPEN_REQUESTS: &[(&str, &str)] = &[("state", "open"), ("sort", "recentupdate")];
pub(super) const HOOK_TEST: &str = "tests";
pub(super) const STATUS_FIELDS: [&str; 2] = ["context", "status"];
const COMPARED_FOLDERS_MAX: usize = 50;

pub(super) fn permission(need: Need) -> &'static str {
    match need {
        Need::Hooks => {
            "the scope `write:repository` and an administrator of the repository. --poll needs no hook"
        }
        Need::Issues => "the scope `write:issue`",
        _ => "the scope `write:repository` and an account with write access",
    }
}

#[derive(Deserialize)]
struct About {
    has_pull_requests: bool,
    empty: bool,
    mirror: bool,
}

pub(super) fn has_no_requests(about: &Value) -> Result<bool, Malformed> {
    read::<About>(about).map(|about| !about.has_pull_requests || about.empty || about.mirror)
}

#[derive(Deserialize)]
struct Team {
    id: u64,
    name: String,
    permission: String,
    units_map: Option<BTreeMap<String, String>>,
}

pub(super) async fn may_write(repository: &Repository<'_>, login: &str) -> Result<bool, Failure> {
    if github_like::may_write(repository, login).await? {
        return Ok(true);
    }
    for team in writing_teams(repository).await? {
        if is_visible(repository, &["teams", &team.id.to_string(), "members", login]).await? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The teams whose writers the token cannot see. Gitea shows a team only to its members and the organization's owners.
pub(super) async fn hidden_teams(repository: &Repository<'_>) -> Result<Vec<String>, Failure> {
    let mut names = Vec::new();
    for team in writing_teams(repository).await? {
        if !is_visible(repository, &["teams", &team.id.to_string()]).await? {
            names.push(team.name);
        }
    }
    Ok(names)
}

/// The teams that may write code through a permission for that unit. The answer about a collaborator leaves them out.
async fn writing_teams(repository: &Repository<'_>) -> Result<Vec<Team>, Failure> {
    let teams = match repository.get(&["teams"], &[]).await {
        // The repository belongs to no organization.
        Err(Failure::Denied { status: StatusCode::METHOD_NOT_ALLOWED, .. }) => return Ok(Vec::new()),
        teams => teams?,
    };
    let writes_by_unit = |team: &Team| {
        let code = team.units_map.as_ref().and_then(|units| units.get("repo.code"));
        !allows_writing(&team.permission) && code.is_some_and(|access| allows_writing(access))
    };
    Ok(items(&teams).iter().filter_map(|team| read::<Team>(team).ok()).filter(writes_by_unit).collect())
}

async fn is_visible(repository: &Repository<'_>, path: &[&str]) -> Result<bool, Failure> {
    let url = repository.account.api.url_of(path.iter().copied());
    match repository.account.get(url).await {
        Err(Failure::Denied { status: StatusCode::FORBIDDEN | StatusCode::NOT_FOUND, .. }) => Ok(false),
        answer => answer.map(|_| true),
    }
}

pub(super) fn hook(url: &str, secret: &str) -> Value {
    // `pull_request` would include labels and assignees. A deleted branch sends no push. A review wakes a landing.
    let events = [
        "push",
        "delete",
        "pull_request_only",
        "pull_request_sync",
        "pull_request_comment",
        "pull_request_review",
        "issues_only",
        "issue_label",
        "issue_comment",
        "status",
    ];
    let config = json!({"url": url, "content_type": "json", "secret": secret});
    json!({"type": "gitea", "active": true, "events": events, "config": config})
}

pub(super) fn commit_url(repository: &Repository<'_>, sha: &str) -> Url {
    let query = [("stat", "false"), ("files", "false"), ("verification", "false")];
    repository.url(&["git", "commits", sha], &query)
}

/// Newest first. The default order is by whole seconds, so on PostgreSQL its pages repeat some statuses and lack others.
pub(super) fn statuses_url(repository: &Repository<'_>, sha: &str) -> Url {
    repository.url(&["commits", sha, "statuses"], &[("sort", "leastindex")])
}

pub(super) fn commit(answer: &Value) -> Result<CommitInfo, Malformed> {
    commit_at(answer, "commit")
}

pub(super) fn raw_file(repository: &Repository<'_>, sha: &str, path: &str) -> (Url, &'static str) {
    (path_url(repository, "raw", path, sha), "*/*")
}

/// Reads the folders that differ, because Gitea's own comparison omits a file that became a link.
pub(super) async fn paths_of_push(
    repository: &Repository<'_>,
    before: &str,
    sha: &str,
) -> Result<Paths, Failure> {
    let mut open = BTreeMap::from([(String::new(), vec![before.to_owned(), sha.to_owned()])]);
    let mut paths = BTreeSet::new();
    for _ in 0..COMPARED_FOLDERS_MAX {
        let Some((folder, trees)) = open.pop_first() else { break };
        let mut different: BTreeSet<TreeEntry> = BTreeSet::new();
        for id in trees {
            let Tree { truncated: false, tree } = read_tree(repository, &id).await? else { return Ok(None) };
            let listed: BTreeSet<TreeEntry> = tree.into_iter().flatten().collect();
            different = &different ^ &listed;
        }
        for entry in different {
            if entry.r#type == "tree" {
                open.entry(format!("{folder}{}/", entry.path)).or_default().push(entry.sha);
            } else {
                paths.insert(format!("{folder}{}", entry.path));
            }
        }
    }
    Ok((open.is_empty() && !paths.is_empty()).then_some(paths))
}

/// Gitea shows a new head before it moves the ref from which it takes the files.
pub(super) async fn is_whole_diff(
    repository: &Repository<'_>,
    number: &str,
    sha: &str,
    count: usize,
) -> Result<bool, Failure> {
    if !github_like::is_whole_diff(repository, number, sha, count).await? {
        return Ok(false);
    }
    let refs = repository.get(&["git", "refs", "pull", number, "head"], &[]).await?;
    Ok(field::<String>(refs.get(0).unwrap_or(&refs), "object.sha")? == sha)
}

/// Gitea names an obstacle only when it refuses the merge.
pub(super) fn proposal(answer: &Value, request: PullRequest) -> Result<Proposal, Malformed> {
    Ok(Proposal { obstacle: None, ..github_like::proposal(answer, request)? })
}

pub(super) fn merge_call(method: MergeMethod, sha: &str) -> Option<(Method, Value)> {
    let style = match method {
        MergeMethod::FastForward => "fast-forward-only",
        MergeMethod::Merge => "merge",
        MergeMethod::Squash => "squash",
        MergeMethod::Rebase => "rebase",
    };
    Some((Method::POST, json!({"Do": style, "head_commit_id": sha})))
}

pub(super) fn changed_since(time: &str) -> [(&str, &str); 3] {
    [("state", "all"), ("since", time), ("type", "issues")]
}

/// The headers of this list count only the page itself.
pub(super) async fn events(repository: &Repository<'_>, number: &str) -> Result<Vec<Value>, Failure> {
    let mut all = Vec::new();
    for page in 1..=LIST_MAX {
        let page = page.to_string();
        let query = [("limit", "50"), ("page", page.as_str())];
        let events = repository.get(&["issues", number, "timeline"], &query).await;
        let events = repository.unless_deleted(number, events).await?;
        all.extend_from_slice(items(&events));
        if items(&events).is_empty() || all.len() >= LIST_MAX {
            break;
        }
    }
    Ok(all)
}

pub(super) fn event_kind(event: &Value) -> Result<EventKind, Malformed> {
    Ok(match field::<String>(event, "type")?.as_str() {
        "close" => EventKind::Closed,
        "label" if field::<String>(event, "body")? == "1" => {
            EventKind::Labeled { sender: login(field(event, "user")?) }
        }
        _ => EventKind::Other,
    })
}

/// The API has no history of an issue's text.
pub(super) async fn edits(_: &Repository<'_>, _: &Issue) -> Result<Option<Vec<Timestamp>>, Failure> {
    Ok(None)
}
