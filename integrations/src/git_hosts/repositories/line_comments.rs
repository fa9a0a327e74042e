//! Reads the comments on the lines of a pull request. Each host keeps them in another place.

use orc_internal::git_host::{Comment, HostError, LineComment, Thread};
use serde_json::Value;

use super::{
    github_like, gitlab,
    pages::LIST_MAX,
    rest::{Need, Repository},
};
use crate::git_hosts::{
    commit::Service,
    host::{Failure, items},
};

/// On Gitea, each review with such comments costs a request. The newest ones are read.
const REVIEWS_MAX: usize = 100;

impl Repository<'_> {
    pub(super) async fn line_comments(&self, number: u64) -> Result<Vec<LineComment>, HostError> {
        let listed = match self.service {
            Service::GitLab => self.notes_on_lines(number).await,
            Service::Gitea | Service::GitHub => self.lines_of_reviews(&number.to_string()).await,
        };
        listed.map_err(|failure| self.explain(Need::PullRequests, failure))
    }

    async fn notes_on_lines(&self, number: u64) -> Result<Vec<LineComment>, Failure> {
        let url = gitlab::comments_url(self, Thread::PullRequest(number), gitlab::OLDEST_COMMENT_FIRST);
        let listed = self.list(url, of_note).await?;
        Ok(listed.into_iter().flatten().collect())
    }

    async fn lines_of_reviews(&self, number: &str) -> Result<Vec<LineComment>, Failure> {
        let url = self.url(&["pulls", number, "reviews"], &[]);
        let mut reviews = self.list(url, Value::clone).await?;
        reviews.retain(|review| review["state"] != "PENDING");
        let mut listed = Vec::new();
        if self.service == Service::GitHub {
            let url = self.url(&["pulls", number, "comments"], &[]);
            listed.extend(self.whole_list(url).await?);
        } else {
            for id in newest_with_lines(&reviews) {
                let answer = self.get(&["pulls", number, "reviews", id.as_str(), "comments"], &[]).await?;
                listed.extend_from_slice(items(&answer));
            }
        }
        Ok(listed
            .iter()
            .filter_map(|answer| of_review(self.service, answer, &reviews))
            .take(LIST_MAX)
            .collect())
    }
}

fn newest_with_lines(reviews: &[Value]) -> Vec<String> {
    let with_lines = reviews.iter().filter(|review| review["comments_count"].as_u64() > Some(0));
    let mut ids: Vec<String> = with_lines.map(|review| review["id"].to_string()).collect();
    ids.split_off(ids.len().saturating_sub(REVIEWS_MAX))
}

/// `None` for a comment of a draft.
fn of_review(service: Service, answer: &Value, reviews: &[Value]) -> Option<LineComment> {
    let Comment { id, author, body, .. } = github_like::comment(answer)?;
    let review = reviews.iter().find(|review| review["id"] == answer["pull_request_review_id"])?;
    // GitHub's `position` counts the lines of the diff.
    let names =
        if service == Service::Gitea { ["position", "original_position"] } else { ["line", "original_line"] };
    let (path, line) = (answer["path"].as_str()?.to_owned(), line_in(answer, names));
    let review_body = Some(review["body"].as_str().unwrap_or_default().to_owned());
    Some(LineComment { id, author, body, path, line, review_body })
}

fn of_note(answer: &Value) -> Option<LineComment> {
    let Comment { id, author, body, .. } = gitlab::comment(answer)?;
    let position = &answer["position"];
    let (path, line) =
        (position["new_path"].as_str()?.to_owned(), line_in(position, ["new_line", "old_line"]));
    Some(LineComment { id, author, body, path, line, review_body: None })
}

/// A deleted or outdated line has only the second field.
fn line_in(answer: &Value, names: [&str; 2]) -> Option<u64> {
    names.into_iter().filter_map(|name| answer[name].as_u64()).find(|line| *line > 0)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn each_host_has_its_own_fields_for_the_line() {
        let answer = json!({
            "id": 3, "body": "Why?", "created_at": "2026-01-02T03:04:05Z", "path": "a", "pull_request_review_id": 1,
            "position": 0, "original_position": 2, "line": 7,
        });
        let reviews = [json!({"id": 1, "body": "No"})];
        for (service, line) in [(Service::Gitea, 2), (Service::GitHub, 7)] {
            let comment = of_review(service, &answer, &reviews).unwrap();
            assert_eq!((comment.line, comment.review_body.as_deref()), (Some(line), Some("No")));
            assert_eq!(of_review(service, &answer, &[]), None);
        }
        let note =
            json!({"id": 3, "body": "Why?", "position": {"new_path": "a", "new_line": null, "old_line": 4}});
        assert_eq!(of_note(&note).unwrap().line, Some(4));
        assert_eq!(of_note(&json!({"id": 3, "body": "Why?"})), None);
    }
}
