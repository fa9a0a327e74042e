//! Translates a delivery into the common terms. The module of its host reads all but the fields of a push.

use orc_internal::git_host::{Change, Delivery, HostKind, PullRequest, Thread};
use orc_internal::json_text;
use serde::Deserialize;
use serde_json::Value;

use super::{
    answers::{Malformed, at, field, read},
    contents::commit_at,
    first_line, github_like, gitlab,
    refs::is_branch_or_tag,
};
use crate::git_hosts::commit::is_sha;

pub(super) fn parse(kind: HostKind, header: &dyn Fn(&str) -> Option<String>, body: &[u8]) -> Delivery {
    let first = |names: &[&str]| names.iter().copied().find_map(header).map(|value| first_line(&value));
    if let Some(event) = first(&["linear-event"]) {
        let change = crate::linear::tracker::change(&json_text::parse(body).unwrap_or_default());
        let change = change.unwrap_or_else(|| ignored("the event names no issue"));
        return Delivery {
            id: first(&["linear-delivery"]),
            event,
            sender: None,
            default_branch: None,
            change,
        };
    }
    let event =
        first(&["x-forgejo-event", "x-gitea-event", "x-github-event", "x-gitlab-event"]).unwrap_or_default();
    let id = first(&["x-forgejo-delivery", "x-gitea-delivery", "x-github-delivery", "idempotency-key"]);
    let body = json_text::parse(body).unwrap_or_default();
    // A maintainer who reopens or retargets a pull request does not vouch for its commits, and is no sender.
    let (change, sender, branch_field) = match kind {
        HostKind::GitLab => (gitlab::change(&body), gitlab::sender(&body), "project.default_branch"),
        _ => (github_like::change(&event, &body), github_like::sender(&body), "repository.default_branch"),
    };
    let change = change.unwrap_or_else(|cause| {
        ignored(&format!("the body is not the JSON of this event ({cause}): run `orc repo repair`"))
    });
    let [sender, default_branch] =
        [sender, field(&body, branch_field)].map(|text| text.ok().flatten().filter(|text| !text.is_empty()));
    Delivery { id, event, sender, default_branch, change }
}

#[derive(Deserialize)]
struct Push {
    r#ref: String,
    before: Option<String>,
    after: String,
}

/// `head_field` is the path of the field that names the new commit.
pub(super) fn push(body: &Value, head_field: &str, commits: &[Value]) -> Result<Change, Malformed> {
    let Push { r#ref: reference, before, after } = read(body)?;
    if !is_branch_or_tag(&reference) {
        return Ok(ignored("the ref is neither a branch nor a tag"));
    }
    if after.is_empty() {
        return Err(Malformed("after".to_owned()));
    }
    if after.bytes().all(|byte| byte == b'0') {
        return Ok(Change::Deleted { reference });
    }
    if before == Some(after) {
        return Ok(hook_test());
    }
    let head: String = field(body, head_field)?;
    let commit = commits.iter().find(|commit| at(commit, "id").as_str() == Some(head.as_str()));
    let commit = commit.and_then(|commit| commit_at(commit, "").ok());
    let sha = full_id(head).ok_or_else(|| Malformed(head_field.to_owned()))?;
    Ok(Change::Push { reference, sha, before: before.and_then(full_id), commit })
}

fn full_id(text: String) -> Option<String> {
    is_sha(&text).then(|| text.to_ascii_lowercase())
}

/// A delivery must have the head of its pull request.
pub(super) fn proposed(request: Option<PullRequest>, head_field: &str) -> Result<Change, Malformed> {
    request.map(Change::PullRequest).ok_or_else(|| Malformed(head_field.to_owned()))
}

/// `thread` is `None` unless the comment is new, and on an issue or a pull request.
pub(super) fn commented(thread: Option<Thread>, text: &Value) -> Change {
    let has_command =
        text.as_str().is_some_and(|text| text.lines().any(|line| line.trim_start().starts_with('/')));
    match thread.filter(|_| has_command) {
        Some(Thread::PullRequest(number)) => Change::Command { number },
        Some(Thread::Issue(number)) => Change::Issue { number },
        None => ignored("the comment is no new command"),
    }
}

pub(super) fn hook_test() -> Change {
    ignored("the host tested the hook")
}

pub(super) fn no_commit(action: &str) -> Change {
    ignored(&format!("the action `{action}` brings no new commit"))
}

pub(super) fn no_label(action: &str) -> Change {
    ignored(&format!("the action `{action}` adds no label"))
}

pub(super) fn no_runs(event: &str) -> Change {
    ignored(&format!("the event `{event}` starts no runs"))
}

fn ignored(reason: &str) -> Change {
    Change::Ignored { reason: first_line(reason) }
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
            Change::IssueOfTeam { team, number } => format!("issue {team}-{number}"),
            Change::Status { is_news } => format!("status {is_news}"),
            Change::Command { number } => format!("command {number}"),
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
            (
                "push",
                json!({"ref": "refs/heads/a", "after": one, "a": {"$serde_json::private::RawValue": "1"}}),
                "ignored",
            ),
        ];
        for (event, body, expected) in table {
            assert_eq!(summary(HostKind::Gitea, event, &body), expected, "{body}");
        }
    }

    #[test]
    fn a_malformed_delivery_is_ignored_with_the_name_of_the_field() {
        let opened = |head: Value| json!({"action": "opened", "pull_request": {"number": 7, "head": head, "base": {"ref": "main"}}});
        let table = [
            (HostKind::GitHub, opened(json!({"name": "a"})), "pull_request.head.ref"),
            (HostKind::GitHub, opened(json!({"ref": "a", "repo": {"id": "1"}})), "pull_request.head.repo.id"),
            (HostKind::Gitea, opened(json!({"ref": "a", "sha": ""})), "pull_request.head"),
            (HostKind::GitLab, json!({"object_kind": "push", "ref": "refs/heads/a", "after": ""}), "after"),
            (HostKind::GitLab, json!({"object_kind": "issue"}), "object_attributes.action"),
        ];
        for (kind, body, path) in table {
            let change = parse(
                kind,
                &|name| (!name.starts_with("linear-")).then(|| "pull_request".to_owned()),
                body.to_string().as_bytes(),
            )
            .change;
            let cause = format!("(`{path}` is missing or malformed)");
            assert!(matches!(&change, Change::Ignored { reason } if reason.contains(&cause)), "{change:?}");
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
    fn only_the_result_of_another_system_is_news() {
        let pipeline =
            |status: &str| json!({"object_kind": "pipeline", "object_attributes": {"status": status}});
        for (kind, event, body, is_news) in [
            (HostKind::Gitea, "status", json!({"context": "other", "state": "failure"}), true),
            (HostKind::Gitea, "status", json!({"context": "other", "state": "pending"}), false),
            (HostKind::GitHub, "status", json!({"context": "orc/ci.yaml (push)", "state": "success"}), false),
            (HostKind::GitHub, "check_suite", json!({"action": "completed"}), true),
            (HostKind::GitLab, "Pipeline Hook", pipeline("success"), true),
            (HostKind::GitLab, "Pipeline Hook", pipeline("running"), false),
        ] {
            assert_eq!(summary(kind, event, &body), format!("status {is_news}"), "{body}");
        }
    }

    #[test]
    fn only_a_comment_with_a_command_wakes_the_leader() {
        for (is_of_request, text, expected) in [
            (true, "Look.\r\n /review", "command 7"),
            (true, "> /review", "ignored"),
            (false, "/orc stop", "issue 7"),
        ] {
            let body = json!({
                "action": "created", "comment": {"body": text},
                "issue": {"number": 7, "iid": 7, "pull_request": is_of_request.then(|| json!({}))},
                "object_kind": "note", "object_attributes": {"note": text},
                "merge_request": is_of_request.then(|| json!({"iid": 7})),
            });
            for kind in [HostKind::Gitea, HostKind::GitLab] {
                assert_eq!(summary(kind, "issue_comment", &body), expected, "{body}");
            }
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
