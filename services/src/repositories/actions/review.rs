//! `repo.review`. The review is always a comment, and its hidden markers tell a landing whether it blocks.

use std::collections::BTreeSet;

use orc_domain::NOT_GRANTED;
use orc_internal::git_host::{HostError, HostKind, NewLineComment, NewReview, Thread};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{
    Action, Failed, marker,
    texts::{defused, inert},
};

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
        if !self.has_review(number, &identity).await? {
            let (title, footer) = if blocking {
                ("Blocking review", format!("{BLOCKING}\n{identity}"))
            } else {
                ("Review", identity)
            };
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

    async fn has_review(&self, number: u64, identity: &str) -> Result<bool, HostError> {
        let authors: BTreeSet<String> = if self.remote.kind == HostKind::GitLab {
            let notes = self.hosts.comments(&self.remote, Thread::PullRequest(number), identity).await?;
            notes.into_iter().map(|note| note.author).collect()
        } else {
            let reviews = self.hosts.reviews(&self.remote, number).await?;
            reviews
                .into_iter()
                .filter(|review| review.body.contains(identity))
                .map(|review| review.author)
                .collect()
        };
        self.may_any_be_own(&authors).await
    }

    /// A stranger can copy any text of `orc`. Examines only the first [`AUTHORS_MAX`] authors.
    pub(super) async fn may_any_be_own(&self, authors: &BTreeSet<String>) -> Result<bool, HostError> {
        for author in authors.iter().take(AUTHORS_MAX) {
            if self.may_be_own(author).await? {
                return Ok(true);
            }
        }
        Ok(false)
    }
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
