//! Creates, edits, labels and closes issues.

use orc_internal::git_host::{HostError, NewIssue, Stage};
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
        self.set_parent(number, issue.parent).await?;
        Ok(number)
    }

    pub(super) async fn set_parent(&self, number: u64, parent: u64) -> Result<(), HostError> {
        if self.service != Service::GitHub {
            return Ok(());
        }
        let added = async {
            let task = self.get(&["issues", &number.to_string()], &[]).await?;
            let url = self.url(&["issues", &parent.to_string(), "sub_issues"], &[]);
            self.account.post(url, &json!({"sub_issue_id": task["id"]})).await
        };
        match added.await {
            Err(failure @ (Failure::Outage(_) | Failure::Limited(_))) => {
                Err(self.explain(Need::Issues, failure))
            }
            // The task has its parent already, or an older server has no sub-issues. The text names the parent too.
            Ok(_) | Err(Failure::Denied { .. } | Failure::Refused(_)) => Ok(()),
        }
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
