//! Reads issues with their labels and comments, and writes comments.

use std::collections::{BTreeSet, VecDeque};

use orc_client::wire::Timestamp;
use orc_internal::git_host::{Comment, HostError, Issue, Labeling, Thread};
use reqwest::StatusCode;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{
    answers::{Malformed, field, read},
    pages::{LIST_MAX, Polled},
    rest::{Need, Repository, by_host},
};
use crate::git_hosts::{commit::Service, host::Failure};

const BODY_BYTES_MAX: usize = 64 * 1024;
const COMMENTS_MAX: usize = 5000;
/// GitHub and GitLab store the time of a label and that of its issue separately.
const SAME_CHANGE_MS: u64 = 3_000;

/// The descriptions of GitHub's and GitLab's APIs allow both forms.
#[derive(Deserialize)]
#[serde(untagged)]
pub(super) enum Label {
    Name(String),
    Object { name: Option<String> },
}

impl Label {
    pub(super) fn into_name(self) -> String {
        match self {
            Label::Name(name) => name,
            Label::Object { name } => name.unwrap_or_default(),
        }
    }
}

/// The fields of an issue's event that have the same name on all hosts.
#[derive(Deserialize)]
struct Event {
    id: u64,
    created_at: Timestamp,
    /// Also null for a deleted label.
    label: Option<Label>,
}

pub(super) enum EventKind {
    Closed,
    Labeled { sender: String },
    Other,
}

impl Repository<'_> {
    pub(super) async fn issue(&self, number: u64) -> Result<Option<Issue>, HostError> {
        let issue = match self.get(&["issues", &number.to_string()], &[]).await {
            Ok(issue) => issue,
            Err(Failure::Denied { status: StatusCode::NOT_FOUND | StatusCode::GONE, .. }) => return Ok(None),
            Err(failure) => return Err(self.explain(Need::Issues, failure)),
        };
        if self.is_transferred(&issue).await.map_err(|failure| self.explain(Need::Issues, failure))? {
            return Ok(None);
        }
        self.well_formed(self.read_issue(&issue))
    }

    /// GitHub redirects to a transferred issue, which has a new number in another repository. The answer has another
    /// name also if this repository was renamed.
    async fn is_transferred(&self, issue: &Value) -> Result<bool, Failure> {
        let Some((_, home)) = issue["repository_url"].as_str().and_then(|url| url.split_once("/repos/"))
        else {
            return Ok(false);
        };
        if home.eq_ignore_ascii_case(&self.remote.path) {
            return Ok(false);
        }
        let own = self.get(&[], &[]).await?;
        Ok(own["full_name"].as_str().is_some_and(|name| !name.eq_ignore_ascii_case(home)))
    }

    fn read_issue(&self, answer: &Value) -> Result<Option<Issue>, Malformed> {
        let issue = by_host!(self.service, issue(answer))?;
        let ignores_label_case = self.service == Service::GitHub;
        Ok(issue.map(|issue| Issue { body: cut(issue.body), ignores_label_case, ..issue }))
    }

    pub(super) async fn changed_issues(
        &self,
        since: Timestamp,
        polled: &Polled<Issue>,
    ) -> Result<Vec<Issue>, HostError> {
        let since = format!("{:.19}Z", since.to_string());
        let query = by_host!(self.service, changed_since(&since));
        let url = self.url(&["issues"], &query);
        let listed = self.poll(url, polled, |issue| self.read_issue(issue).ok().flatten()).await;
        listed.map_err(|failure| self.explain(Need::Issues, failure))
    }

    pub(super) async fn labelings(&self, number: u64) -> Result<Vec<Labeling>, HostError> {
        let number = number.to_string();
        let events = by_host!(self.service, events(self, &number).await);
        let events = events.map_err(|failure| self.explain(Need::Issues, failure))?;
        // A cut list or a malformed event could hide that the issue was closed.
        if events.len() >= LIST_MAX {
            return Ok(Vec::new());
        }
        Ok(since_closing(&events, |event| by_host!(self.service, event_kind(event))).unwrap_or_default())
    }

    pub(super) async fn is_edited(&self, issue: &Issue, since: Timestamp) -> Result<bool, HostError> {
        // The history may be incomplete, so it excuses only a change close to the label.
        if issue.changed_at.0 > since.0 + SAME_CHANGE_MS {
            return Ok(true);
        }
        match by_host!(self.service, edits(self, issue).await) {
            Ok(Some(times)) => Ok(times.iter().any(|at| *at >= since)),
            // Without a history, every change counts.
            Ok(None) | Err(Failure::Denied { .. }) => Ok(issue.changed_at > since),
            Err(failure) => Err(self.explain(Need::Issues, failure)),
        }
    }

    pub(super) async fn comments(&self, thread: Thread, part: &str) -> Result<Vec<Comment>, HostError> {
        let query = by_host!(self.service, OLDEST_COMMENT_FIRST);
        let url = by_host!(self.service, comments_url(self, thread, query));
        let mut kept = VecDeque::new();
        let keep = |item: &Value| {
            let comment = by_host!(self.service, comment(item));
            if let Some(comment) = comment.filter(|comment| comment.body.contains(part)) {
                kept.push_back(Comment { body: cut(comment.body), ..comment });
            }
            if kept.len() > LIST_MAX {
                kept.pop_front();
            }
        };
        let visited = self.visit(url, COMMENTS_MAX, keep).await;
        if self.answer_in(thread, visited).await? {
            return Ok(kept.into());
        }
        Err(HostError::Invalid(format!(
            "the discussion has more than {COMMENTS_MAX} comments, which are too many to read: open a new one"
        )))
    }

    /// GitLab lets only maintainers edit the notes of others. The other hosts have a separate right for that.
    pub(super) async fn edited_comments(&self, thread: Thread) -> Result<BTreeSet<u64>, HostError> {
        let mut ids = BTreeSet::new();
        if self.service != Service::GitLab {
            let query = by_host!(self.service, OLDEST_COMMENT_FIRST);
            let url = by_host!(self.service, comments_url(self, thread, query));
            let visited = self.visit(url, COMMENTS_MAX, |item| ids.extend(id_if_edited(item))).await;
            self.answer_in(thread, visited).await?;
        }
        Ok(ids)
    }

    pub(super) async fn add_comment(&self, thread: Thread, body: &str) -> Result<u64, HostError> {
        let text = by_host!(self.service, inert(body));
        let url = by_host!(self.service, comments_url(self, thread, &[]));
        let added = self.account.post(url, &json!({"body": text})).await;
        let added = self.answer_in(thread, added).await?;
        field(&added, "id")
            .map_err(|_| HostError::Invalid(format!("{} gave the comment no id", self.service)))
    }

    pub(super) async fn edit_comment(&self, thread: Thread, id: u64, body: &str) -> Result<(), HostError> {
        let text = by_host!(self.service, inert(body));
        let url = by_host!(self.service, comment_url(self, thread, &id.to_string()));
        let request =
            self.account.request(by_host!(self.service, EDIT_METHOD), url).json(&json!({"body": text}));
        let edited = self.account.api.send(&self.account.budget, request).await;
        self.answer_in(thread, edited).await.map(drop)
    }

    async fn answer_in<T>(&self, thread: Thread, answer: Result<T, Failure>) -> Result<T, HostError> {
        let (Thread::Issue(number) | Thread::PullRequest(number)) = thread;
        self.unless_deleted(&number.to_string(), answer).await.map_err(|failure| match failure {
            Failure::Denied { status: StatusCode::NOT_FOUND | StatusCode::GONE, .. } => {
                HostError::NotFound(format!("{} has no #{number} that the token can see", self.remote.path))
            }
            failure => self.explain(Need::Issues, failure),
        })
    }

    /// Gitea answers 500 for the comments and events of a deleted issue. That would count as an outage, which holds up
    /// the whole repository.
    pub(super) async fn unless_deleted<T>(
        &self,
        number: &str,
        answer: Result<T, Failure>,
    ) -> Result<T, Failure> {
        if self.service == Service::Gitea
            && matches!(answer, Err(Failure::Outage(_)))
            && let Err(gone @ Failure::Denied { status: StatusCode::NOT_FOUND, .. }) =
                self.get(&["issues", number], &[]).await
        {
            return Err(gone);
        }
        answer
    }
}

fn since_closing(
    listed: &[Value],
    kind_of: impl Fn(&Value) -> Result<EventKind, Malformed>,
) -> Result<Vec<Labeling>, Malformed> {
    let mut events = Vec::new();
    // Gitea lists null for an event whose details it cannot load.
    for event in listed.iter().filter(|event| !event.is_null()) {
        events.push((read::<Event>(event)?, kind_of(event)?));
    }
    events.sort_by_key(|(event, _)| (event.created_at, event.id));
    let mut labelings = Vec::new();
    for (event, kind) in events {
        match kind {
            EventKind::Closed => labelings.clear(),
            EventKind::Labeled { sender } => {
                let label = event.label.map(Label::into_name).unwrap_or_default();
                labelings.push(Labeling { id: event.id, label, sender, at: event.created_at });
            }
            EventKind::Other => {}
        }
    }
    Ok(labelings)
}

/// The two times of a new comment may be a second apart.
fn id_if_edited(comment: &Value) -> Option<u64> {
    let [created, updated] =
        ["created_at", "updated_at"].map(|name| Timestamp::deserialize(&comment[name]).ok());
    comment["id"].as_u64().filter(|_| created.zip(updated).is_some_and(|(old, new)| new.0 > old.0 + 1_000))
}

fn cut(mut body: String) -> String {
    if body.len() > BODY_BYTES_MAX {
        body.truncate(body.floor_char_boundary(BODY_BYTES_MAX));
        body.push_str("\n[cut at 64 KiB]");
    }
    body
}

#[cfg(test)]
mod tests {
    use super::{
        super::{gitea, github},
        *,
    };

    const TIME: &str = "2026-01-02T03:04:05Z";

    #[test]
    fn an_issue_needs_its_required_fields_only() {
        let table = [
            ("body", Value::Null, Ok(true)),
            ("user", Value::Null, Ok(true)),
            ("labels", Value::Null, Ok(true)),
            ("labels", json!(["a", {"name": "b"}]), Ok(true)),
            ("pull_request", json!({}), Ok(false)),
            ("number", json!("7"), Err("number")),
            ("user", json!({"name": "ann"}), Err("user.login")),
            ("updated_at", json!("today"), Err("updated_at")),
        ];
        for (name, value, expected) in table {
            let mut answer =
                json!({"number": 7, "title": "", "html_url": "", "state": "open", "updated_at": TIME});
            answer[name] = value;
            let expected = expected.map_err(|path| Malformed(path.to_owned()));
            assert_eq!(github::issue(&answer).map(|issue| issue.is_some()), expected, "{answer}");
        }
    }

    #[test]
    fn only_labels_after_the_last_closing_count() {
        let event = |id: u64, kind: &str| json!({"id": id, "type": kind, "body": "1", "created_at": TIME});
        let table = [
            (vec![event(3, "label"), event(2, "close"), event(1, "label")], Some(vec![3])),
            (vec![event(1, "label"), Value::Null, event(2, "comment")], Some(vec![1])),
            (vec![event(1, "label"), json!({"id": 2, "type": "close"})], None),
        ];
        for (events, expected) in table {
            let labelings = since_closing(&events, gitea::event_kind).ok();
            let ids = labelings.map(|all| all.iter().map(|labeling| labeling.id).collect::<Vec<u64>>());
            assert_eq!(ids, expected, "{events:?}");
        }
    }
}
