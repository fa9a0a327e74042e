//! The entry points through which fuzz targets reach the parsers of other systems' messages. Each one panics if
//! a parser breaks one of its rules.

use std::path::PathBuf;

use orc_internal::{
    git_host::{Change, Delivery, GitHosts, HostKind, PullRequest},
    json_text,
};
use serde::de::IgnoredAny;

use crate::{
    git_hosts::{Hosts, fuzz_ancestry, fuzz_pictures, fuzz_refs},
    kubernetes::status::fuzz_pod,
    linear::tracker::markers::from_links,
};

const LINE_LENGTH_MAX: usize = 200;

/// Parses the bytes as git's answers to a node.
pub fn git_packets(bytes: &[u8]) {
    fuzz_refs(bytes);
    fuzz_ancestry(bytes);
}

/// Parses the bytes as a pod that Kubernetes has listed.
pub fn pod(bytes: &[u8]) {
    if let Ok(pod) = serde_json::from_slice(bytes) {
        fuzz_pod(&pod);
    }
}

/// Reads the links in the text of an issue.
pub fn issue_links(text: &str) {
    fuzz_pictures(text);
    for line in text.lines() {
        let read = from_links(line);
        assert!(read == line || (read.starts_with("<!-- orc") && !read.contains('\n')), "{read:?}");
    }
}

/// Parses the bytes as a delivery of each host. The first line names the event, and the rest is the body.
pub fn delivery(bytes: &[u8]) {
    for kind in [HostKind::Gitea, HostKind::GitHub, HostKind::GitLab] {
        let (delivery, body) = parse(kind, bytes);
        delivery.id.iter().chain([&delivery.event]).for_each(|line| check_line(line));
        assert_ne!(delivery.sender.as_deref(), Some(""));
        assert_ne!(delivery.default_branch.as_deref(), Some(""));
        let is_json = serde_json::from_slice::<IgnoredAny>(body).is_ok();
        assert!(is_json || matches!(delivery.change, Change::Ignored { .. }), "{delivery:?}");
        match &delivery.change {
            Change::Push { reference, sha, before, commit } => {
                check_reference(reference);
                before.iter().chain([sha]).for_each(|sha| check_sha(sha));
                if let Some(commit) = commit {
                    check_line(&commit.author);
                    check_line(&commit.message);
                }
            }
            Change::Deleted { reference } => check_reference(reference),
            Change::PullRequest(request) => check_pull_request(kind, request, body),
            Change::Status { .. } => {}
            Change::Ignored { reason } => check_line(reason),
            Change::Closed { .. }
            | Change::Issue { .. }
            | Change::IssueOfTeam { .. }
            | Change::Command { .. } => {}
        }
    }
}

/// Returns the delivery and its body. The first line is also the id of the delivery.
fn parse(kind: HostKind, bytes: &[u8]) -> (Delivery, &[u8]) {
    let (event, body) = bytes.split_at(bytes.iter().position(|byte| *byte == b'\n').unwrap_or(bytes.len()));
    let names = match kind {
        HostKind::Gitea => ["x-gitea-event", "x-gitea-delivery"],
        HostKind::GitLab => ["x-gitlab-event", "idempotency-key"],
        _ => ["x-github-event", "x-github-delivery"],
    };
    let header = |name: &str| names.contains(&name).then(|| String::from_utf8_lossy(event).into_owned());
    (Hosts::new(PathBuf::from("/nonexistent"), || false).parse(kind, &header, body), body)
}

/// A pull request that is not of a fork gets the repository's secrets, so both of its sides must have one id.
fn check_pull_request(kind: HostKind, request: &PullRequest, body: &[u8]) {
    check_sha(&request.sha);
    check_line(&request.title);
    assert!(!request.branch.is_empty() && !request.base.is_empty(), "{request:?}");
    let Some(body) = json_text::parse(body).ok().filter(|_| !request.is_fork) else { return };
    let sides = match kind {
        HostKind::GitLab => ["/object_attributes/source_project_id", "/object_attributes/target_project_id"],
        _ => ["/pull_request/head/repo/id", "/pull_request/base/repo/id"],
    };
    let [head, base] = sides.map(|side| body.pointer(side).and_then(serde_json::Value::as_u64));
    assert!(head.is_some() && head == base, "{request:?} may be of a fork");
}

pub(crate) fn check_reference(name: &str) {
    assert!(name.starts_with("refs/heads/") || name.starts_with("refs/tags/"), "{name}");
}

/// Ids are compared as text, so they are in lower case. Zeros stand for no commit.
pub(crate) fn check_sha(sha: &str) {
    let is_hex = sha.bytes().all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f'));
    assert!(is_hex && [40, 64].contains(&sha.len()) && sha.bytes().any(|digit| digit != b'0'), "{sha}");
}

pub(crate) fn check_line(text: &str) {
    assert!(text.chars().count() <= LINE_LENGTH_MAX && !text.contains(char::is_control), "{text:?}");
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The name and the content of each file.
    fn corpus(target: &str) -> Vec<(String, Vec<u8>)> {
        let folder = format!("{}/../tests/fuzz/corpus/{target}", env!("CARGO_MANIFEST_DIR"));
        let entries = std::fs::read_dir(folder).unwrap().map(Result::unwrap);
        entries
            .map(|entry| (entry.file_name().into_string().unwrap(), std::fs::read(entry.path()).unwrap()))
            .collect()
    }

    #[test]
    fn the_corpus_breaks_no_rule() {
        for (_, bytes) in corpus("git_packets") {
            (0..=bytes.len()).for_each(|length| git_packets(&bytes[..length]));
        }
        corpus("pod").iter().for_each(|(_, bytes)| pod(bytes));
        corpus("issue_links").iter().for_each(|(_, bytes)| issue_links(&String::from_utf8_lossy(bytes)));
        corpus("delivery").iter().for_each(|(_, bytes)| delivery(bytes));
    }

    #[test]
    fn the_sample_deliveries_of_each_host_are_accepted() {
        let hosts =
            [("gitea_", HostKind::Gitea), ("github_", HostKind::GitHub), ("gitlab_", HostKind::GitLab)];
        for (name, bytes) in corpus("delivery") {
            let Some((_, kind)) = hosts.into_iter().find(|(host, _)| name.starts_with(host)) else {
                continue;
            };
            assert!(!matches!(parse(kind, &bytes).0.change, Change::Ignored { .. }), "{name}");
        }
    }
}
