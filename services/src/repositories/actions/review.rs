//! `repo.review`. The review is always a comment, and its hidden markers tell a landing whether it blocks.

use std::collections::BTreeSet;

use orc_domain::{GitEvent, NOT_GRANTED};
use orc_internal::git_host::{GitHosts, HostError, HostKind, NewLineComment, NewReview, Remote, Thread};
use serde::Deserialize;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::{
    Action, Failed, marker,
    texts::{defused, inert},
};
use crate::repositories::is_insider;

/// Marks a review that the agent of a landing must answer.
pub(super) const BLOCKING: &str = "<!-- orc:blocking -->";
/// Precedes the reviewed commit, which a note on GitLab does not name otherwise.
pub(super) const COMMIT_START: &str = "<!-- orc:commit ";
/// Each of these costs a call to the host.
pub(super) const AUTHORS_MAX: usize = 10;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Arguments {
    summary: String,
    #[serde(default)]
    blocking: bool,
    #[serde(default)]
    comments: Vec<Remark>,
}

/// A model writes these, so further fields are allowed, and a wrong line loses no comment.
#[derive(Deserialize)]
struct Remark {
    path: String,
    #[serde(default)]
    line: Value,
    body: String,
}

impl Action<'_> {
    pub(super) async fn review(&self) -> Result<Value, Failed> {
        let message =
            "only a run of a pull request can review it: give the file the trigger `review` or `comment`";
        let number = self
            .git
            .pr
            .filter(|_| self.git.event.is_review())
            .ok_or_else(|| Failed::new(NOT_GRANTED, message))?;
        let Arguments { summary, blocking, comments } = self.arguments()?;
        let (sha, step) = (&*self.git.sha, self.task.id.step().map(|(_, step)| step));
        let marker = marker(&self.fingerprint(&json!([self.roles, step]).to_string()));
        let identity = format!("{COMMIT_START}{sha} -->\n{marker}");
        if !has_review(self.hosts, &self.remote, number, &identity).await? {
            let (title, mut footer) = if blocking {
                ("Blocking review", format!("{BLOCKING}\n{identity}"))
            } else {
                ("Review", identity)
            };
            // The review of an item or a round may not be the run's last one.
            if self.git.event == GitEvent::Review && self.roles.is_empty() {
                let base = self.git.base.as_deref().unwrap_or_default();
                footer = format!("{}\n{footer}", trigger_marker(&self.git.path, base, sha));
            }
            let summary = format!("**{title} of {sha:.12}**\n\n{}", inert(&summary));
            let comments: Vec<NewLineComment> = comments.iter().filter_map(line_comment).collect();
            let review = NewReview {
                number,
                sha,
                summary: summary.trim_end(),
                comments: &comments,
                footer: &footer,
                marker: &marker,
            };
            self.check_wanted()?;
            self.hosts.add_review(&self.remote, review).await?;
        }
        Ok(json!({"number": number, "commit": sha}))
    }

    pub(super) async fn may_any_be_own(&self, authors: &BTreeSet<String>) -> Result<bool, HostError> {
        has_insider(self.hosts, &self.remote, authors).await
    }
}

/// Marks the review that the trigger `review` of a file has made of a commit and its target branch.
pub(in crate::repositories) fn trigger_marker(path: &str, base: &str, sha: &str) -> String {
    format!("<!-- orc:trigger {} -->", hex::encode(&Sha256::digest(format!("{sha} {base} {path}"))[..12]))
}

/// Whether `orc` has posted a review with this marker.
pub(in crate::repositories) async fn has_review(
    hosts: &dyn GitHosts,
    remote: &Remote,
    number: u64,
    marker: &str,
) -> Result<bool, HostError> {
    let authors: BTreeSet<String> = if remote.kind == HostKind::GitLab {
        let notes = hosts.comments(remote, Thread::PullRequest(number), marker).await?;
        notes.into_iter().map(|note| note.author).collect()
    } else {
        let reviews = hosts.reviews(remote, number).await?;
        reviews
            .into_iter()
            .filter(|review| review.body.contains(marker))
            .map(|review| review.author)
            .collect()
    };
    has_insider(hosts, remote, &authors).await
}

/// A stranger can copy any text of `orc`. Examines only the first [`AUTHORS_MAX`] authors.
async fn has_insider(
    hosts: &dyn GitHosts,
    remote: &Remote,
    authors: &BTreeSet<String>,
) -> Result<bool, HostError> {
    for author in authors.iter().take(AUTHORS_MAX) {
        if is_insider(hosts, remote, author).await? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// `None` without a text.
fn line_comment(remark: &Remark) -> Option<NewLineComment> {
    let line = remark.line.as_u64().or_else(|| remark.line.as_str()?.trim().parse().ok());
    let (path, body) = (defused(remark.path.trim().trim_start_matches("./")), inert(&remark.body));
    (!body.is_empty()).then_some(NewLineComment { path, line, body })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sloppy_comment_is_kept_and_holds_no_marker() {
        for (line, expected) in
            [(json!(7), Some(7)), (json!("7"), Some(7)), (json!("7-9"), None), (json!(-1), None)]
        {
            let given = json!({"path": "./a", "line": line, "body": BLOCKING, "severity": "high"});
            let comment = line_comment(&serde_json::from_value(given).unwrap()).unwrap();
            assert_eq!((comment.path.as_str(), comment.line), ("a", expected));
            assert_eq!(comment.body, "&lt;!-- orc:blocking -->");
        }
    }
}
