//! Creates, edits, labels and closes issues.

use orc_internal::git_host::{HostError, NewIssue, Stage};
use reqwest::StatusCode;
use serde_json::{Value, json};

use super::{
    answers::field,
    rest::{Need, Repository, by_host},
};
use crate::git_hosts::{commit::Service, host::Failure};

impl Repository<'_> {
    pub(super) async fn create_issue(&self, issue: NewIssue<'_>) -> Result<u64, HostError> {
        let created =
            self.account.post(self.url(&["issues"], &[]), &self.texts(issue.title, issue.body)).await;
        let created = created.map_err(|failure| self.explain(Need::Issues, failure))?;
        let number_field = by_host!(self.service, SAVED_DRAFT_FIELDS[0]);
        let number = self.well_formed(field(&created, number_field))?;
        if self.service == Service::GitHub {
            self.add_sub_issue(number, &created, issue.parent).await?;
        }
        Ok(number)
    }

    pub(super) async fn set_parent(&self, number: u64, parent: u64) -> Result<(), HostError> {
        if self.service != Service::GitHub {
            return Ok(());
        }
        let task = self.get(&["issues", &number.to_string()], &[]).await;
        self.add_sub_issue(number, &task.map_err(|failure| self.explain(Need::Issues, failure))?, parent)
            .await
    }

    /// `task` is GitHub's description of the issue `number`. Its text names the parent too, so a plan continues
    /// without a link that GitHub refuses.
    async fn add_sub_issue(&self, number: u64, task: &Value, parent: u64) -> Result<(), HostError> {
        let id: u64 = self.well_formed(field(task, "id"))?;
        let url = self.url(&["issues", &parent.to_string(), "sub_issues"], &[]);
        let refusal = match self.account.post(url, &json!({"sub_issue_id": id})).await {
            Ok(_) => return Ok(()),
            Err(failure) if is_refusal(&failure) => failure,
            Err(failure) => return Err(self.explain(Need::Issues, failure)),
        };
        // GitHub also refuses a link that an earlier attempt has added.
        let is_linked = match self.get(&["issues", &number.to_string(), "parent"], &[]).await {
            Ok(found) => found["number"] == parent && found["repository_url"] == task["repository_url"],
            Err(failure) if is_refusal(&failure) => false,
            Err(failure) => return Err(self.explain(Need::Issues, failure)),
        };
        if !is_linked {
            let (repo, reason) = (&self.remote.path, refusal.to_string());
            tracing::warn!(%repo, issue = number, parent, reason, "GitHub refused to make a task a sub-issue");
        }
        Ok(())
    }

    pub(super) async fn edit_issue(&self, number: u64, title: &str, body: &str) -> Result<(), HostError> {
        self.change_issue(number, &self.texts(title, body)).await
    }

    pub(super) async fn add_label(&self, number: u64, name: &str) -> Result<(), HostError> {
        if self.service == Service::GitLab {
            return self.change_issue(number, &json!({"add_labels": name})).await;
        }
        let url = self.url(&["issues", &number.to_string(), "labels"], &[]);
        let added = self.account.post(url, &json!({"labels": [name]})).await;
        added.map(drop).map_err(|failure| self.explain(Need::Issues, failure))
    }

    pub(super) async fn close_issue(&self, number: u64, stage: Stage) -> Result<(), HostError> {
        let reason = if stage == Stage::Done { "completed" } else { "not_planned" };
        let fields = match self.service {
            Service::Gitea => json!({"state": "closed"}),
            Service::GitHub => json!({"state": "closed", "state_reason": reason}),
            Service::GitLab => json!({"state_event": "close"}),
        };
        self.change_issue(number, &fields).await
    }

    fn texts(&self, title: &str, body: &str) -> Value {
        let body_field = by_host!(self.service, DRAFT_FIELDS[0]);
        json!({"title": title, body_field: by_host!(self.service, inert(body))})
    }

    async fn change_issue(&self, number: u64, fields: &Value) -> Result<(), HostError> {
        let url = self.url(&["issues", &number.to_string()], &[]);
        let request = self.account.request(by_host!(self.service, EDIT_METHOD), url).json(fields);
        match self.account.api.send(&self.account.budget, request).await {
            // Gitea closes no issue that has an open blocker.
            Err(Failure::Denied { status, message }) if status.as_u16() == 412 => {
                Err(HostError::Invalid(message))
            }
            sent => sent.map(drop).map_err(|failure| self.explain(Need::Issues, failure)),
        }
    }
}

/// Whether a repeated request would get the same answer. A rejected token may be in the middle of a rotation.
fn is_refusal(failure: &Failure) -> bool {
    match failure {
        Failure::Refused(_) => true,
        Failure::Denied { status, .. } => status.is_client_error() && *status != StatusCode::UNAUTHORIZED,
        Failure::Outage(_) | Failure::Limited(_) => false,
    }
}
