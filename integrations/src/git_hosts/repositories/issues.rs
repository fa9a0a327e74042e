//! Reads issues with their labels and comments, and writes comments.

use std::collections::VecDeque;

use orc_client::wire::Timestamp;
use orc_internal::git_host::{Comment, HostError, Issue, Labeling, Thread};
use reqwest::{StatusCode, Url};
use serde_json::{Value, json};

use super::{
    pages::{LIST_MAX, Polled},
    rest::{Need, Repository},
};
use crate::git_hosts::{
    commit::Service,
    host::{Failure, items},
};

const BODY_BYTES_MAX: usize = 64 * 1024;
const COMMENTS_MAX: usize = 5000;

impl Repository<'_> {
    pub(super) async fn issue(&self, number: u64) -> Result<Option<Issue>, HostError> {
        match self.get(&["issues", &number.to_string()], &[]).await {
            Ok(issue) => Ok(read_issue(&issue)),
            Err(Failure::Denied { status: StatusCode::NOT_FOUND | StatusCode::GONE, .. }) => Ok(None),
            Err(failure) => Err(self.explain(Need::Issues, failure)),
        }
    }

    pub(super) async fn changed_issues(
        &self,
        since: Timestamp,
        polled: &Polled<Issue>,
    ) -> Result<Vec<Issue>, HostError> {
        let since = format!("{:.19}Z", since.to_string());
        let query = match self.service {
            Service::Gitea => [("state", "all"), ("since", since.as_str()), ("type", "issues")],
            Service::GitHub => [("state", "all"), ("since", since.as_str()), ("sort", "updated")],
            Service::GitLab => {
                [("scope", "all"), ("updated_after", since.as_str()), ("order_by", "updated_at")]
            }
        };
        let listed = self.poll(self.url(&["issues"], &query), polled, read_issue).await;
        listed.map_err(|failure| self.explain(Need::Issues, failure))
    }

    pub(super) async fn labelings(&self, number: u64) -> Result<Vec<Labeling>, HostError> {
        let events = self.events(&number.to_string()).await;
        let mut events = events.map_err(|failure| self.explain(Need::Issues, failure))?;
        // A cut list could hide that the issue was closed.
        if events.len() >= LIST_MAX {
            return Ok(Vec::new());
        }
        events.sort_by_cached_key(|event| (created_at(event), event["id"].as_u64()));
        let closes = |event: &Value| {
            event["type"] == "close" || event["event"] == "closed" || event["state"] == "closed"
        };
        let first = events.iter().rposition(closes).map_or(0, |last| last + 1);
        Ok(events[first..].iter().filter_map(read_labeling).collect())
    }

    async fn events(&self, number: &str) -> Result<Vec<Value>, Failure> {
        let url = |list: &str| self.url(&["issues", number, list], &[]);
        let mut all = Vec::new();
        match self.service {
            Service::GitHub => all = self.list(url("events"), Value::clone).await?,
            Service::GitLab => {
                all.extend(self.list(url("resource_label_events"), Value::clone).await?);
                all.extend(self.list(url("resource_state_events"), Value::clone).await?);
            }
            // The headers of this list count only the page itself.
            Service::Gitea => {
                for page in 1..=LIST_MAX {
                    let page = page.to_string();
                    let query = [("limit", "50"), ("page", page.as_str())];
                    let events = self.get(&["issues", number, "timeline"], &query).await?;
                    all.extend_from_slice(items(&events));
                    if items(&events).is_empty() || all.len() >= LIST_MAX {
                        break;
                    }
                }
            }
        }
        Ok(all)
    }

    pub(super) async fn comments(&self, thread: Thread, part: &str) -> Result<Vec<Comment>, HostError> {
        let mut url = self.comments_url(thread);
        if self.service == Service::GitLab {
            url.set_query(Some("sort=asc"));
        }
        let mut kept = VecDeque::new();
        let keep = |item: &Value| {
            if item["body"].as_str().unwrap_or_default().contains(part) {
                kept.extend(read_comment(item));
            }
            if kept.len() > LIST_MAX {
                kept.pop_front();
            }
        };
        if self.visit(url, COMMENTS_MAX, keep).await.map_err(|failure| self.explain_in(thread, failure))? {
            return Ok(kept.into());
        }
        Err(HostError::Invalid(format!(
            "the discussion has more than {COMMENTS_MAX} comments, which are too many to read: open a new one"
        )))
    }

    pub(super) async fn add_comment(&self, thread: Thread, body: &str) -> Result<u64, HostError> {
        let body = json!({"body": inert(self.service, body)});
        let added = self.account.post(self.comments_url(thread), &body).await;
        let id = added.map_err(|failure| self.explain_in(thread, failure))?["id"].as_u64();
        id.ok_or_else(|| HostError::Invalid(format!("{} gave the comment no id", self.service)))
    }

    fn comments_url(&self, thread: Thread) -> Url {
        let (kind, number, list) = match (self.service, thread) {
            (Service::GitLab, Thread::Issue(number)) => ("issues", number, "notes"),
            (Service::GitLab, Thread::PullRequest(number)) => ("merge_requests", number, "notes"),
            (_, Thread::Issue(number) | Thread::PullRequest(number)) => ("issues", number, "comments"),
        };
        self.url(&[kind, &number.to_string(), list], &[])
    }

    fn explain_in(&self, thread: Thread, failure: Failure) -> HostError {
        let (Thread::Issue(number) | Thread::PullRequest(number)) = thread;
        match failure {
            Failure::Denied { status: StatusCode::NOT_FOUND, .. } => {
                HostError::NotFound(format!("{} has no #{number} that the token can see", self.remote.path))
            }
            failure => self.explain(Need::Issues, failure),
        }
    }
}

/// GitLab executes a line such as `/merge` in a comment or description, with the rights of the token.
pub(super) fn inert(service: Service, text: &str) -> String {
    let escaped = |line: &str| match service == Service::GitLab && line.trim_start().starts_with('/') {
        true => line.replacen('/', "\\/", 1),
        false => line.to_owned(),
    };
    text.split_inclusive(['\n', '\r']).map(escaped).collect()
}

/// The first of these fields that has a text. The hosts differ mostly in their names.
pub(super) fn text_at(value: &Value, pointers: &[&str]) -> String {
    pointers.iter().find_map(|pointer| value.pointer(pointer)?.as_str()).unwrap_or_default().to_owned()
}

/// GitHub and Gitea also list pull requests as issues.
fn read_issue(issue: &Value) -> Option<Issue> {
    Some(Issue {
        number: issue["iid"]
            .as_u64()
            .or(issue["number"].as_u64())
            .filter(|_| issue["pull_request"].is_null())?,
        title: text_at(issue, &["/title"]),
        body: body_of(issue),
        author: login_of(issue),
        url: text_at(issue, &["/html_url", "/web_url"]),
        labels: items(&issue["labels"]).iter().map(|label| text_at(label, &["/name", ""])).collect(),
        open: issue["state"] != "closed",
        confidential: issue["confidential"] == true,
        changed_at: text_at(issue, &["/updated_at"]).parse().unwrap_or_default(),
    })
}

fn read_labeling(event: &Value) -> Option<Labeling> {
    let adds = event["event"] == "labeled"
        || event["action"] == "add"
        || event["type"] == "label" && event["body"] == "1";
    let id = event["id"].as_u64().filter(|_| adds)?;
    Some(Labeling {
        id,
        label: text_at(event, &["/label/name"]),
        sender: login_of(event),
        at: created_at(event),
    })
}

fn read_comment(comment: &Value) -> Option<Comment> {
    let id = comment["id"].as_u64().filter(|_| comment["system"] != true && comment["internal"] != true)?;
    Some(Comment { id, author: login_of(comment), body: body_of(comment), at: created_at(comment) })
}

fn login_of(value: &Value) -> String {
    text_at(value, &["/actor/login", "/user/login", "/user/username", "/author/username"])
}

pub(super) fn created_at(value: &Value) -> Timestamp {
    text_at(value, &["/created_at"]).parse().unwrap_or_default()
}

fn body_of(value: &Value) -> String {
    let mut body = text_at(value, &["/body", "/description"]);
    if body.len() > BODY_BYTES_MAX {
        body.truncate(body.floor_char_boundary(BODY_BYTES_MAX));
        body.push_str("\n[cut at 64 KiB]");
    }
    body
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_holds_no_quick_action_of_gitlab() {
        let text = "/merge\nsee a/b\r\n /close";
        assert_eq!(inert(Service::GitLab, text), "\\/merge\nsee a/b\r\n \\/close");
        assert_eq!(inert(Service::GitHub, text), text);
    }
}
