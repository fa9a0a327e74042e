//! Posts a review. A host refuses or hides a comment outside the diff, so such a comment joins the summary.

use std::collections::BTreeMap;

use orc_internal::git_host::{HostError, NewLineComment, NewReview, Thread};
use reqwest::Method;
use serde_json::{Value, json};

use super::{
    first_line, gitlab,
    rest::{Need, Repository},
};
use crate::git_hosts::{
    commit::Service,
    host::{BODY_BYTES_MAX, Failure, items},
};

/// On GitLab, each of these costs a request.
const PLACED_MAX: usize = 50;
/// An administrator also sees the drafts of other accounts.
const DRAFTS_MAX: usize = 20;
/// GitHub accepts 65,536 characters, which must also hold the markers.
const TEXT_BYTES_MAX: usize = 60_000;

/// The number that each line of the new file has in the old one. An added line has none.
type Lines = BTreeMap<u64, Option<u64>>;

/// The changes that the host shows for the reviewed commit.
#[derive(Default)]
struct ShownDiff {
    /// The old path and the lines of each file, by its new path.
    files: BTreeMap<String, (String, Lines)>,
    /// GitLab's `diff_refs`.
    refs: Value,
}

impl Repository<'_> {
    pub(super) async fn add_review(&self, review: NewReview<'_>) -> Result<(), HostError> {
        let diff = match self.shown_diff(review).await {
            Err(failure @ Failure::Limited(_)) => return Err(self.explain(Need::PullRequests, failure)),
            // A large diff can fail or time out at every attempt.
            diff => diff.unwrap_or_default(),
        };
        let (mut placed, mut rest) = (Vec::new(), Vec::new());
        for comment in review.comments {
            if placed.len() < PLACED_MAX && diff.place_of(comment).is_some() {
                placed.push(comment);
            } else {
                rest.push(comment);
            }
        }
        if self.service == Service::GitLab {
            rest.extend(self.add_threads(review, &diff, placed).await?);
            let thread = Thread::PullRequest(review.number);
            return self.add_comment(thread, &summary(review, &rest)).await.map(drop);
        }
        let submitted = match self.submit(review, &placed, &rest).await {
            // The head may have moved since the diff was read.
            Err(Failure::Refused(_)) if !placed.is_empty() => {
                let all: Vec<&NewLineComment> = review.comments.iter().collect();
                self.submit(review, &[], &all).await
            }
            submitted => submitted,
        };
        submitted.map_err(|failure| self.explain(Need::Issues, failure))
    }

    /// Empty unless the reviewed commit is the head.
    async fn shown_diff(&self, review: NewReview<'_>) -> Result<ShownDiff, Failure> {
        if review.comments.is_empty() {
            return Ok(ShownDiff::default());
        }
        let number = review.number.to_string();
        let files = match self.service {
            Service::Gitea => {
                let request =
                    self.account.request(Method::GET, self.url(&["pulls", &format!("{number}.diff")], &[]));
                let (_, _, body) =
                    self.account.api.download(&self.account.budget, request, BODY_BYTES_MAX).await?;
                String::from_utf8_lossy(&body).split("\ndiff --git ").map(file_of_diff).collect()
            }
            Service::GitHub => {
                let url = self.url(&["pulls", &number, "files"], &[]);
                self.list(url, |file| file_of_list(file, ["filename", "filename", "patch"])).await?
            }
            Service::GitLab => {
                let url = self.url(&["merge_requests", &number, "diffs"], &[]);
                self.list(url, |file| file_of_list(file, ["new_path", "old_path", "diff"])).await?
            }
        };
        let request = self.get(&[self.requests_path(), &number], &[]).await?;
        let refs = request["diff_refs"].clone();
        let is_head = refs["head_sha"] == review.sha || request["head"]["sha"] == review.sha;
        Ok(ShownDiff { files: files.into_iter().flatten().filter(|_| is_head).collect(), refs })
    }

    async fn submit(
        &self,
        review: NewReview<'_>,
        placed: &[&NewLineComment],
        rest: &[&NewLineComment],
    ) -> Result<(), Failure> {
        let number = review.number.to_string();
        let is_gitea = self.service == Service::Gitea;
        let drafts = if is_gitea { self.drafts(&number).await? } else { Vec::new() };
        let mut comments = Vec::new();
        for NewLineComment { path, line, body } in placed.iter().copied() {
            let body = ended(body, review.marker);
            let is_same = |draft: &Value| {
                draft["path"] == *path && draft["position"].as_u64() == *line && draft["body"] == body
            };
            if !is_gitea {
                comments.push(json!({"path": path, "line": line, "side": "RIGHT", "body": body}));
            } else if !drafts.iter().any(is_same) {
                comments.push(json!({"path": path, "new_position": line, "body": body}));
            }
        }
        let body = json!({"event": "COMMENT", "commit_id": review.sha, "body": summary(review, rest), "comments": comments});
        self.account.post(self.url(&["pulls", &number, "reviews"], &[]), &body).await.map(drop)
    }

    /// Gitea keeps the comments of an interrupted request in a draft, and adds them to the account's next review.
    async fn drafts(&self, number: &str) -> Result<Vec<Value>, Failure> {
        let id_of = |review: &Value| (review["state"] == "PENDING").then(|| review["id"].to_string());
        let listed = self.list(self.url(&["pulls", number, "reviews"], &[]), id_of).await?;
        let ids: Vec<String> = listed.into_iter().flatten().rev().take(DRAFTS_MAX).collect();
        let mut all = Vec::new();
        for id in ids {
            let answer = self.get(&["pulls", number, "reviews", id.as_str(), "comments"], &[]).await?;
            all.extend_from_slice(items(&answer));
        }
        Ok(all)
    }

    /// Returns the comments that GitLab refuses.
    async fn add_threads<'c>(
        &self,
        review: NewReview<'_>,
        diff: &ShownDiff,
        placed: Vec<&'c NewLineComment>,
    ) -> Result<Vec<&'c NewLineComment>, HostError> {
        let (posted, mut refused) = (self.line_comments(review.number).await?, Vec::new());
        for comment in placed {
            let body = gitlab::inert(&ended(&comment.body, review.marker));
            let is_posted = posted
                .iter()
                .any(|old| old.path == comment.path && old.line == comment.line && old.body == body);
            let Some((old_path, old_line)) = diff.place_of(comment).filter(|_| !is_posted) else { continue };
            let mut position = json!({
                "position_type": "text", "base_sha": diff.refs["base_sha"], "start_sha": diff.refs["start_sha"],
                "head_sha": review.sha, "old_path": old_path, "new_path": comment.path, "new_line": comment.line,
            });
            if let Some(line) = old_line {
                position["old_line"] = line.into();
            }
            let url = self.url(&["merge_requests", &review.number.to_string(), "discussions"], &[]);
            let thread = json!({"body": body, "position": position});
            match self.account.post(url, &thread).await {
                Ok(_) => {}
                Err(Failure::Refused(_)) => refused.push(comment),
                Err(failure) => return Err(self.explain(Need::Issues, failure)),
            }
        }
        Ok(refused)
    }
}

impl ShownDiff {
    /// The old path and line. `None` outside the diff.
    fn place_of(&self, comment: &NewLineComment) -> Option<(&str, Option<u64>)> {
        let (old_path, lines) = self.files.get(&comment.path)?;
        Some((old_path.as_str(), *lines.get(&comment.line?)?))
    }
}

fn file_of_list(file: &Value, fields: [&str; 3]) -> Option<(String, (String, Lines))> {
    let [path, old_path, patch] = fields.map(|name| file[name].as_str());
    Some((path?.to_owned(), (old_path?.to_owned(), lines_of(patch?))))
}

/// Reads one file of git's own format. Only GitLab needs the old path.
fn file_of_diff(text: &str) -> Option<(String, (String, Lines))> {
    let (header, hunks) = text.split_at(text.find("\n@@ ")?);
    let path = header.lines().find_map(|line| line.strip_prefix("+++ b/"))?.trim_end_matches('\t');
    Some((path.to_owned(), (String::new(), lines_of(hunks))))
}

fn lines_of(hunks: &str) -> Lines {
    let (mut lines, mut old, mut new) = (Lines::new(), 0, 0);
    for line in hunks.lines() {
        let start = |sign: char| {
            line.split(sign).nth(1)?.split([',', ' ']).next()?.parse::<u32>().ok().map(u64::from)
        };
        match line.chars().next() {
            Some('@') => (old, new) = (start('-').unwrap_or_default(), start('+').unwrap_or_default()),
            Some('-') => old += 1,
            Some(sign @ ('+' | ' ')) => {
                lines.insert(new, (sign == ' ').then_some(old));
                (old, new) = (old + u64::from(sign == ' '), new + 1);
            }
            _ => {}
        }
    }
    lines
}

fn summary(review: NewReview<'_>, rest: &[&NewLineComment]) -> String {
    let mut text = review.summary.to_owned();
    for NewLineComment { path, line, body } in rest.iter().copied() {
        let line = line.map(|line| format!(", line {line}")).unwrap_or_default();
        text.push_str(&format!("\n\nOn `{}`{line}:\n{body}", first_line(path).replace('`', "'")));
    }
    ended(&text, review.footer)
}

fn ended(text: &str, markers: &str) -> String {
    let note = if text.len() > TEXT_BYTES_MAX { "\n\n[cut at 60,000 bytes]" } else { "" };
    format!("{}{note}\n\n{markers}", &text[..text.floor_char_boundary(TEXT_BYTES_MAX)])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_diff_shows_added_lines_and_their_context() {
        let text = "diff --git a/c d b/c d\n--- a/c d\t\n+++ b/c d\t\n@@ -7,3 +7,4 @@ a - 1 + 2\n 7\n-8\n+++ b/x\n+@@\n 9\r\n\
                    @@ -20 +21 @@\n-a\n\\ No newline at end of file\n+b\n";
        let (path, (_, lines)) = file_of_diff(text).unwrap();
        assert_eq!(path, "c d");
        assert_eq!(lines, Lines::from([(7, Some(7)), (8, None), (9, None), (10, Some(9)), (21, None)]));
        assert_eq!(file_of_diff("a/x b/x\n--- a/x\n+++ /dev/null\n@@ -1 +0,0 @@\n-a\n"), None);
    }
}
