//! Keeps one open issue for a `key`, and turns further reports into comments on it.
//!
//! The issues of a key are numbered, and the id of each is derived from the team, the key and that number.
//! Concurrent reports therefore try to create the same id, and Linear lets only one of them succeed.

use serde_json::{Value, json};
use uuid::Uuid;

use super::{
    api::Caller,
    failure::Failure,
    issues::{self, Creation, Issue},
};

/// The number of ids that one request looks up.
const BATCH: usize = 50;
const ISSUES_MAX: usize = 5_000;

pub(super) struct Key<'a> {
    pub team_id: &'a str,
    pub name: &'a str,
}

/// A request to create an issue unless the key has an open one.
pub(super) struct Report<'a> {
    pub origin: &'a str,
    pub input: Value,
    /// The comment to add instead.
    pub comment: String,
}

pub(super) struct Filed {
    pub issue: Issue,
    pub created: bool,
}

#[derive(Default)]
struct History {
    /// Oldest first.
    issues: Vec<Issue>,
    next_number: usize,
}

impl Key<'_> {
    pub(super) async fn open_issue(&self, caller: &Caller<'_>) -> Result<Option<Issue>, Failure> {
        Ok(self.history(caller).await?.issues.into_iter().rfind(Issue::is_open))
    }

    pub(super) async fn file(&self, caller: &Caller<'_>, report: Report<'_>) -> Result<Filed, Failure> {
        let History { issues: mut earlier, next_number } = self.history(caller).await?;
        if let Some(position) = earlier.iter().position(|issue| report.has_created(issue)) {
            return Ok(Filed { issue: earlier.swap_remove(position), created: true });
        }
        if let Some(issue) = earlier.into_iter().rfind(Issue::is_open) {
            return report.add_to(caller, issue).await;
        }
        // An earlier attempt may have commented on an issue that has been closed since.
        if next_number > 0
            && let Some(issue) = issues::commented_by(caller, report.origin).await?
        {
            return Ok(Filed { issue, created: false });
        }
        // Issues that are deleted or hidden keep their ids, and are skipped.
        for number in (next_number..ISSUES_MAX).take(BATCH) {
            match issues::create(caller, self.id(number), report.marked_input()).await {
                Ok(Creation::New(issue)) => return Ok(Filed { issue, created: true }),
                Ok(Creation::Existing(issue)) if report.has_created(&issue) => {
                    return Ok(Filed { issue, created: true });
                }
                Ok(Creation::Existing(issue)) if issue.is_open() => {
                    return report.add_to(caller, issue).await;
                }
                Ok(Creation::Existing(_)) | Err(Failure::IdTaken) => {}
                Err(failure) => return Err(failure),
            }
        }
        Err(Failure::InvalidPayload(format!(
            "the key {:?} has had too many issues: choose another",
            self.name
        )))
    }

    /// Reads batches until one is empty, because deleted issues leave gaps.
    async fn history(&self, caller: &Caller<'_>) -> Result<History, Failure> {
        let mut history = History::default();
        for first in (0..ISSUES_MAX).step_by(BATCH) {
            let ids: Vec<Uuid> = (first..first + BATCH).map(|number| self.id(number)).collect();
            let mut found = issues::find_all(caller, &ids).await?;
            let offset = |issue: &Issue| ids.iter().position(|id| *id == issue.id);
            found.sort_by_key(offset);
            let Some(last) = found.last().and_then(offset) else { break };
            history.next_number = first + last + 1;
            history.issues.append(&mut found);
        }
        Ok(history)
    }

    fn id(&self, number: usize) -> Uuid {
        issues::derive_id(&["key", self.team_id, self.name, &number.to_string()])
    }
}

impl Report<'_> {
    /// The id of the issue does not say which report created it. The description does, so that a repeated
    /// attempt does not comment on its own issue.
    fn marked_input(&self) -> Value {
        let mut input = self.input.clone();
        let note =
            format!("While this issue is open, further reports become comments. Report `{}`", self.mark());
        input["description"] = match input["description"].as_str() {
            Some(description) => json!(format!("{description}\n\n---\n\n{note}")),
            None => json!(note),
        };
        input
    }

    fn has_created(&self, issue: &Issue) -> bool {
        issue.description.as_ref().is_some_and(|description| description.contains(&self.mark()))
    }

    /// Only letters and digits, which survive when Linear reformats Markdown.
    fn mark(&self) -> String {
        issues::derive_id(&["report", self.origin]).simple().to_string()[..12].to_owned()
    }

    async fn add_to(&self, caller: &Caller<'_>, issue: Issue) -> Result<Filed, Failure> {
        Ok(Filed { issue: issues::comment(caller, self.origin, issue, &self.comment).await?, created: false })
    }
}
