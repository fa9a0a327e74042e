//! Translates the deliveries and pull requests of each host into the common terms.

use orc_internal::git_host::{Change, Delivery, HostKind, PullRequest};
use serde_json::Value;

use super::{commit_info, first_line, refs::is_branch_or_tag};
use crate::git_hosts::{commit::is_sha, gitlab, host::items};

const TEST: &str = "the host tested the hook";

pub(super) fn parse(kind: HostKind, header: &dyn Fn(&str) -> Option<String>, body: &[u8]) -> Delivery {
    let first = |names: &[&str]| names.iter().copied().find_map(header).map(|value| first_line(&value));
    let event =
        first(&["x-forgejo-event", "x-gitea-event", "x-github-event", "x-gitlab-event"]).unwrap_or_default();
    let id = first(&["x-forgejo-delivery", "x-gitea-delivery", "x-github-delivery", "idempotency-key"]);
    let body: Value = serde_json::from_slice(body).unwrap_or_default();
    let (change, sender, repository) = match kind {
        HostKind::GitLab => (
            of_gitlab(&body),
            body.get("user_username").unwrap_or(&body["user"]["username"]),
            &body["project"],
        ),
        _ => (of_github(&event, &body), &body["sender"]["login"], &body["repository"]),
    };
    let change =
        change.unwrap_or_else(|| ignored("the body is not the JSON of this event: run `orc repo repair`"));
    // A maintainer who reopens or retargets a pull request does not vouch for its commits.
    let reopens = body["action"] == "reopened" || body["object_attributes"]["action"] == "reopen";
    let retargets = changes_base(&body) && body["object_attributes"]["action"] != "open";
    let sender = text(sender).filter(|_| !reopens && !retargets);
    Delivery { id, event, sender, default_branch: text(&repository["default_branch"]), change }
}

/// Looks for the names that GitHub, Gitea and GitLab give to a new target branch.
fn changes_base(body: &Value) -> bool {
    ["base", "ref", "target_branch"].into_iter().any(|field| body["changes"][field].is_object())
}

/// Gitea's deliveries have the same shape.
fn of_github(event: &str, body: &Value) -> Option<Change> {
    Some(match event {
        "ping" => ignored(TEST),
        "push" => {
            let head = &body["head_commit"];
            // For an annotated tag, `after` is the id of the tag and not of its commit.
            let of_tag = head
                .get("id")
                .filter(|_| body["ref"].as_str().is_some_and(|name| name.starts_with("refs/tags/")));
            push(body, of_tag.unwrap_or(&body["after"]), std::slice::from_ref(head))?
        }
        "delete" => {
            let folder = if body["ref_type"].as_str()? == "tag" { "refs/tags/" } else { "refs/heads/" };
            let name = body["ref"].as_str()?;
            Change::Deleted { reference: format!("{folder}{name}") }
        }
        "pull_request" => match body["action"].as_str()? {
            "opened" | "reopened" | "synchronize" | "synchronized" => {
                Change::PullRequest(pull_request(&body["pull_request"])?)
            }
            "edited" if changes_base(body) => Change::PullRequest(pull_request(&body["pull_request"])?),
            "closed" => Change::Closed { number: body["pull_request"]["number"].as_u64()? },
            action => ignored(&format!("the action `{action}` brings no new commit")),
        },
        "issues" => match body["action"].as_str()? {
            "opened" | "labeled" | "label_updated" | "closed" | "deleted" => {
                Change::Issue { number: body["issue"]["number"].as_u64()? }
            }
            action => ignored(&format!("the action `{action}` adds no label")),
        },
        event => ignored(&format!("the event `{event}` starts no runs")),
    })
}

fn of_gitlab(body: &Value) -> Option<Change> {
    let request = &body["object_attributes"];
    Some(match body["object_kind"].as_str()? {
        "push" | "tag_push" => push(body, &body["checkout_sha"], items(&body["commits"]))?,
        "issue" => match (request["action"].as_str()?, body["changes"]["labels"].is_object()) {
            ("open" | "close", _) | (_, true) => Change::Issue { number: request["iid"].as_u64()? },
            (action, false) => ignored(&format!("the action `{action}` adds no label")),
        },
        "merge_request" => {
            match (request["action"].as_str()?, request["oldrev"].is_string() || changes_base(body)) {
                // The delivery has no login of the author.
                ("open" | "reopen", _) | ("update", true) => {
                    Change::PullRequest(merge_request(request, &request["last_commit"]["id"], &body["user"])?)
                }
                ("close" | "merge", _) => Change::Closed { number: request["iid"].as_u64()? },
                (action, _) => ignored(&format!("the action `{action}` brings no new commit")),
            }
        }
        event => ignored(&format!("the event `{event}` starts no runs")),
    })
}

fn push(body: &Value, head: &Value, commits: &[Value]) -> Option<Change> {
    let reference = text(&body["ref"])?;
    if !is_branch_or_tag(&reference) {
        return Some(ignored("the ref is neither a branch nor a tag"));
    }
    if text(&body["after"])?.bytes().all(|byte| byte == b'0') {
        return Some(Change::Deleted { reference });
    }
    if body["before"] == body["after"] {
        return Some(ignored(TEST));
    }
    let commit = commits.iter().find(|commit| commit["id"] == *head);
    let commit = commit.and_then(|commit| {
        Some(commit_info(commit["author"]["name"].as_str().unwrap_or_default(), commit["message"].as_str()?))
    });
    Some(Change::Push { reference, sha: sha(head)?, before: sha(&body["before"]), commit })
}

pub(super) fn pull_request(request: &Value) -> Option<PullRequest> {
    let (head, base) = (&request["head"], &request["base"]);
    let branch = text(&head["ref"])?;
    let is_own = head["repo"]["id"].is_u64() && head["repo"]["id"] == base["repo"]["id"];
    Some(PullRequest {
        number: request["number"].as_u64()?,
        sha: sha(&head["sha"])?,
        // On Gitea, a reader can push to `refs/for/main`. That head is in the repository, but on no branch.
        is_fork: !is_own || branch.starts_with("refs/"),
        branch,
        base: text(&base["ref"])?,
        author: text(&request["user"]["login"]).unwrap_or_default(),
        title: first_line(request["title"].as_str().unwrap_or_default()),
    })
}

pub(super) fn merge_request(request: &Value, head: &Value, author: &Value) -> Option<PullRequest> {
    Some(PullRequest {
        number: request["iid"].as_u64()?,
        sha: sha(head)?,
        is_fork: !gitlab::is_own(request),
        branch: text(&request["source_branch"])?,
        base: text(&request["target_branch"])?,
        author: text(&author["username"]).unwrap_or_default(),
        title: first_line(request["title"].as_str().unwrap_or_default()),
    })
}

fn ignored(reason: &str) -> Change {
    Change::Ignored { reason: first_line(reason) }
}

fn text(value: &Value) -> Option<String> {
    value.as_str().filter(|text| !text.is_empty()).map(str::to_owned)
}

fn sha(value: &Value) -> Option<String> {
    value.as_str().filter(|text| is_sha(text)).map(str::to_ascii_lowercase)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn summary(kind: HostKind, event: &str, body: &Value) -> String {
        let header = |name: &str| (name == "x-forgejo-event").then(|| event.to_owned());
        match parse(kind, &header, body.to_string().as_bytes()).change {
            Change::Push { reference, sha, .. } => format!("{reference} {}", &sha[..1]),
            Change::Deleted { reference } => format!("deleted {reference}"),
            Change::PullRequest(request) => if request.is_fork { "fork" } else { "own" }.to_owned(),
            Change::Closed { number } => format!("closed {number}"),
            Change::Issue { number } => format!("issue {number}"),
            Change::Ignored { .. } => "ignored".to_owned(),
        }
    }

    #[test]
    fn a_push_names_a_commit_or_a_deleted_ref() {
        let [zeros, one, two] = ["0", "1", "2"].map(|digit| digit.repeat(40));
        let table = [
            ("push", json!({"ref": "refs/heads/a", "before": zeros, "after": one}), "refs/heads/a 1"),
            (
                "push",
                json!({"ref": "refs/tags/v", "after": one, "head_commit": {"id": two}}),
                "refs/tags/v 2",
            ),
            ("push", json!({"ref": "refs/tags/v", "after": zeros}), "deleted refs/tags/v"),
            ("delete", json!({"ref": "a", "ref_type": "branch"}), "deleted refs/heads/a"),
            ("push", json!({"ref": "refs/heads/a", "before": one, "after": one}), "ignored"),
            ("push", json!({"ref": "refs/notes/a", "after": one}), "ignored"),
            ("push", json!({"ref": "refs/heads/a", "after": "main"}), "ignored"),
            ("push", json!([]), "ignored"),
        ];
        for (event, body, expected) in table {
            assert_eq!(summary(HostKind::Gitea, event, &body), expected, "{body}");
        }
    }

    #[test]
    fn only_a_branch_of_the_repository_is_not_a_fork() {
        let table = [
            ("synchronized", "fix", Some(1), "own"),
            ("synchronize", "main", Some(2), "fork"),
            ("reopened", "fix", None, "fork"),
            ("opened", "refs/pull/7/head", Some(1), "fork"),
            ("label_updated", "fix", Some(2), "ignored"),
            ("closed", "fix", Some(2), "closed 7"),
        ];
        for (action, branch, id, expected) in table {
            let head = json!({"ref": branch, "sha": "1".repeat(40), "repo": {"id": id}});
            let request = json!({"number": 7, "head": head, "base": {"ref": "main", "repo": {"id": 1}}});
            let body = json!({"action": action, "pull_request": request});
            assert_eq!(summary(HostKind::Gitea, "pull_request", &body), expected, "{body}");
        }
    }

    #[test]
    fn a_reopened_pull_request_has_no_sender() {
        let of_gitea = |action: &str| json!({"action": action, "sender": {"login": "ann"}});
        let of_gitlab = json!({"object_attributes": {"action": "reopen"}, "user": {"username": "ann"}});
        for (kind, body, expected) in [
            (HostKind::Gitea, of_gitea("opened"), Some("ann")),
            (HostKind::Gitea, of_gitea("reopened"), None),
            (HostKind::GitLab, of_gitlab, None),
        ] {
            assert_eq!(parse(kind, &|_| None, body.to_string().as_bytes()).sender.as_deref(), expected);
        }
    }

    #[test]
    fn an_edit_of_a_merge_request_starts_nothing() {
        for (oldrev, expected) in [(None, "ignored"), (Some("2"), "fork")] {
            let request = json!({
                "iid": 7, "action": "update", "oldrev": oldrev, "last_commit": {"id": "1".repeat(40)},
                "source_branch": "a", "target_branch": "main", "source_project_id": 2, "target_project_id": 1,
            });
            let body = json!({"object_kind": "merge_request", "object_attributes": request});
            assert_eq!(summary(HostKind::GitLab, "Merge Request Hook", &body), expected);
        }
    }

    #[test]
    fn a_new_base_counts_as_a_change_without_a_sender() {
        let sha = "1".repeat(40);
        for (kind, field) in
            [(HostKind::GitHub, "base"), (HostKind::Gitea, "ref"), (HostKind::GitLab, "target_branch")]
        {
            let mut body = json!({
                "action": "edited", "sender": {"login": "ann"}, "changes": {"title": {}},
                "pull_request": {"number": 7, "head": {"ref": "a", "sha": sha}, "base": {"ref": "main"}},
                "object_kind": "merge_request", "user": {"username": "ann"},
            });
            body["object_attributes"] = json!({
                "iid": 7, "action": "update", "last_commit": {"id": sha},
                "source_branch": "a", "target_branch": "main", "source_project_id": 2, "target_project_id": 1,
            });
            assert_eq!(summary(kind, "pull_request", &body), "ignored");
            body["changes"][field] = json!({});
            assert_eq!(summary(kind, "pull_request", &body), "fork");
            assert_eq!(parse(kind, &|_| None, body.to_string().as_bytes()).sender, None);
        }
    }
}
