//! The calls, answers and deliveries that Gitea has in the same form as GitHub. Both modules re-export them.

use orc_client::wire::Timestamp;
use orc_internal::git_host::{Change, Comment, Issue, Proposal, PullRequest, Thread};
use reqwest::{Method, Url};
use serde::Deserialize;
use serde_json::Value;

use super::{
    answers::{Malformed, at, field, has, read},
    deliveries,
    issues::Label,
    rest::{Repository, with_head},
};
use crate::git_hosts::host::{Failure, items};

pub(super) const REPOSITORIES: &str = "repositories";
pub(super) const REQUESTS: &str = "pulls";
pub(super) const REVIEWS: &str = "reviews";
pub(super) const LOGIN_FIELD: &str = "login";
pub(super) const CHANGED_FILES: &str = "files";
pub(super) const FILE_PATH_FIELDS: [&str; 2] = ["filename", "previous_filename"];
pub(super) const DRAFT_FIELDS: [&str; 3] = ["body", "head", "base"];
pub(super) const SAVED_DRAFT_FIELDS: [&str; 2] = ["number", "html_url"];
pub(super) const EDIT_METHOD: Method = Method::PATCH;
pub(super) const OLDEST_COMMENT_FIRST: &[(&str, &str)] = &[];

#[derive(Deserialize)]
pub(super) struct User {
    login: String,
}

/// A deleted account is null.
pub(super) fn login(user: Option<User>) -> String {
    user.map(|user| user.login).unwrap_or_default()
}

pub(super) async fn may_write(repository: &Repository<'_>, login: &str) -> Result<bool, Failure> {
    let answer = repository.get(&["collaborators", login, "permission"], &[]).await?;
    Ok(allows_writing(&field::<String>(&answer, "permission")?))
}

pub(super) fn allows_writing(permission: &str) -> bool {
    matches!(permission, "write" | "admin" | "owner")
}

pub(super) fn statuses_url(repository: &Repository<'_>, sha: &str) -> Url {
    repository.url(&["commits", sha, "statuses"], &[])
}

#[derive(Deserialize)]
struct Parent {
    sha: String,
}

pub(super) fn parents(commit: &Value) -> Result<Vec<String>, Malformed> {
    Ok(field::<Vec<Parent>>(commit, "parents")?.into_iter().map(|parent| parent.sha).collect())
}

/// The answer for a file is not a list, and gives no entries.
pub(super) async fn entries(
    repository: &Repository<'_>,
    sha: &str,
    folder: &str,
) -> Result<Vec<Value>, Failure> {
    Ok(items(&repository.account.get(path_url(repository, "contents", folder, sha)).await?).to_vec())
}

pub(super) fn path_url(repository: &Repository<'_>, call: &str, path: &str, sha: &str) -> Url {
    repository.url(&[call].into_iter().chain(path.split('/')).collect::<Vec<_>>(), &[("ref", sha)])
}

#[derive(Deserialize)]
pub(super) struct Tree {
    pub(super) truncated: bool,
    /// Null for an empty tree on Gitea.
    pub(super) tree: Option<Vec<TreeEntry>>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
pub(super) struct TreeEntry {
    pub(super) path: String,
    pub(super) r#type: String,
    pub(super) sha: String,
    mode: String,
}

pub(super) async fn read_tree(repository: &Repository<'_>, id: &str) -> Result<Tree, Failure> {
    Ok(read(&repository.get(&["git", "trees", id], &[]).await?)?)
}

/// Looks for the last of `names` in the tree `id`, and returns the id to look for the next name in.
pub(super) async fn descend(
    repository: &Repository<'_>,
    id: &str,
    names: &[&str],
    kind: &str,
) -> Result<Option<String>, Failure> {
    let mut entries = read_tree(repository, id).await?.tree.into_iter().flatten();
    let found = entries.find(|entry| entry.path == names[names.len() - 1] && entry.r#type == kind);
    Ok(found.map(|entry| entry.sha))
}

#[derive(Deserialize)]
struct Request {
    number: u64,
    title: Option<String>,
    user: Option<User>,
    head: Branch,
    base: Branch,
}

#[derive(Deserialize)]
struct Branch {
    r#ref: String,
    sha: Option<String>,
    /// Null for a deleted fork.
    repo: Option<RepositoryId>,
}

#[derive(PartialEq, Deserialize)]
struct RepositoryId {
    id: Option<u64>,
}

/// Reads the pull request at `path`. `None` while the host shows no head.
pub(super) fn pull_request(answer: &Value, path: &str) -> Result<Option<PullRequest>, Malformed> {
    let Request { number, title, user, head, base } = field(answer, path)?;
    let is_own = head.repo.as_ref().is_some_and(|repo| repo.id.is_some()) && head.repo == base.repo;
    Ok(with_head(PullRequest {
        number,
        sha: head.sha.unwrap_or_default(),
        // On Gitea, a reader can push to `refs/for/main`. That head is in the repository, but on no branch.
        is_fork: !is_own || head.r#ref.starts_with("refs/"),
        source_id: head.repo.and_then(|repo| repo.id),
        branch: head.r#ref,
        base: base.r#ref,
        author: login(user),
        title: title.unwrap_or_default(),
    }))
}

/// The fields that only the answer about a single pull request has in full.
#[derive(Deserialize)]
struct RequestDetails {
    state: String,
    body: Option<String>,
    merged: bool,
    merge_commit_sha: Option<String>,
    mergeable_state: Option<String>,
    changed_files: Option<usize>,
}

pub(super) fn proposal(answer: &Value, request: PullRequest) -> Result<Proposal, Malformed> {
    let RequestDetails { state, body, merged, merge_commit_sha, mergeable_state, .. } = read(answer)?;
    // GitHub's button refuses a draft, but its state can be `clean`, and a push would merge it.
    let is_draft = answer["draft"] == true && mergeable_state.as_deref() != Some("dirty");
    let mergeable_state = if is_draft { Some("draft".to_owned()) } else { mergeable_state };
    let is_mergeable = matches!(mergeable_state.as_deref(), Some("clean" | "has_hooks"));
    Ok(Proposal {
        body: body.unwrap_or_default(),
        is_open: !merged && state != "closed",
        merged_as: merged.then(|| merge_commit_sha.unwrap_or_else(|| request.sha.clone())),
        may_conflict: answer["mergeable"] == false,
        obstacle: (!is_mergeable).then(|| mergeable_state.unwrap_or_default()),
        request,
    })
}

/// Whether a list of `count` files holds all changes of the head `sha`.
pub(super) async fn is_whole_diff(
    repository: &Repository<'_>,
    number: &str,
    sha: &str,
    count: usize,
) -> Result<bool, Failure> {
    let request = repository.get(&[REQUESTS, number], &[]).await?;
    let details: RequestDetails = read(&request)?;
    Ok(details.changed_files == Some(count) && field::<String>(&request, "head.sha")? == sha)
}

#[derive(Deserialize)]
struct IssueAnswer {
    number: u64,
    title: String,
    body: Option<String>,
    user: Option<User>,
    html_url: String,
    labels: Option<Vec<Label>>,
    state: String,
    updated_at: Timestamp,
    r#ref: Option<String>,
}

/// `None` for a pull request, which these hosts also list as an issue.
pub(super) fn issue(answer: &Value) -> Result<Option<Issue>, Malformed> {
    let issue: IssueAnswer = read(answer)?;
    Ok((!has(answer, "pull_request")).then(|| Issue {
        number: issue.number,
        title: issue.title,
        body: issue.body.unwrap_or_default(),
        author: login(issue.user),
        url: issue.html_url,
        labels: issue.labels.into_iter().flatten().map(Label::into_name).collect(),
        open: issue.state != "closed",
        confidential: false,
        changed_at: issue.updated_at,
        branch: issue
            .r#ref
            .filter(|name| !name.is_empty())
            .map(|name| name.trim_start_matches("refs/heads/").to_owned()),
        ..Issue::default()
    }))
}

pub(super) fn comments_url(repository: &Repository<'_>, thread: Thread, query: &[(&str, &str)]) -> Url {
    let (Thread::Issue(number) | Thread::PullRequest(number)) = thread;
    repository.url(&["issues", &number.to_string(), "comments"], query)
}

pub(super) fn comment_url(repository: &Repository<'_>, _: Thread, id: &str) -> Url {
    repository.url(&["issues", "comments", id], &[])
}

#[derive(Deserialize)]
struct CommentAnswer {
    id: u64,
    user: Option<User>,
    body: Option<String>,
    created_at: Timestamp,
}

pub(super) fn comment(answer: &Value) -> Option<Comment> {
    let CommentAnswer { id, user, body, created_at } = read(answer).ok()?;
    Some(Comment { id, author: login(user), body: body.unwrap_or_default(), at: created_at })
}

/// These hosts execute no commands in a text.
pub(super) fn inert(text: &str) -> String {
    text.to_owned()
}

pub(super) fn change(event: &str, body: &Value) -> Result<Change, Malformed> {
    let proposed = || deliveries::proposed(pull_request(body, "pull_request")?, "pull_request.head");
    Ok(match event {
        "ping" => deliveries::hook_test(),
        "push" => {
            // For an annotated tag, `after` is the id of the tag and not of its commit.
            let is_tag = field::<String>(body, "ref")?.starts_with("refs/tags/");
            let head = if is_tag && has(body, "head_commit.id") { "head_commit.id" } else { "after" };
            deliveries::push(body, head, std::slice::from_ref(at(body, "head_commit")))?
        }
        "status" => {
            let (name, state): (String, String) = (field(body, "context")?, field(body, "state")?);
            Change::Status { is_news: state != "pending" && !name.starts_with("orc/") }
        }
        "check_suite" => Change::Status { is_news: field::<String>(body, "action")? == "completed" },
        "delete" => {
            let folder = if field::<String>(body, "ref_type")? == "tag" { "tags" } else { "heads" };
            Change::Deleted { reference: format!("refs/{folder}/{}", field::<String>(body, "ref")?) }
        }
        "pull_request" => match field::<String>(body, "action")?.as_str() {
            "opened" | "reopened" | "synchronize" | "synchronized" => proposed()?,
            "edited" if changes_base(body) => proposed()?,
            "closed" => Change::Closed { number: field(body, "pull_request.number")? },
            action => deliveries::no_commit(action),
        },
        "issues" => match field::<String>(body, "action")?.as_str() {
            "opened" | "labeled" | "unlabeled" | "label_updated" | "label_cleared" | "edited" | "closed"
            | "reopened" | "deleted" | "transferred" => {
                Change::Issue { number: field(body, "issue.number")? }
            }
            action => deliveries::no_label(action),
        },
        "issue_comment" => {
            let thread = if has(body, "issue.pull_request") { Thread::PullRequest } else { Thread::Issue };
            let number = at(body, "issue.number").as_u64().filter(|_| body["action"] == "created");
            deliveries::commented(number.map(thread), at(body, "comment.body"))
        }
        event => deliveries::no_runs(event),
    })
}

/// `None` for an account that only reopens or retargets a pull request.
pub(super) fn sender(body: &Value) -> Result<Option<String>, Malformed> {
    let action: Option<String> = field(body, "action")?;
    if action.as_deref() == Some("reopened") || changes_base(body) {
        Ok(None)
    } else {
        field(body, "sender.login")
    }
}

/// GitHub calls the target branch `base`, and Gitea calls it `ref`.
fn changes_base(body: &Value) -> bool {
    has(body, "changes.base") || has(body, "changes.ref")
}
