//! Reads the run behind a task, and describes it for an issue.

use orc_client::{Client, StepStatus, wire::RunReport};
use serde_json::{Value, json};
use uuid::Uuid;

use super::{
    api::shorten,
    failure::Failure,
    payloads::{Line, NewIssue},
};
use crate::markdown::{code_block, code_span};

/// More than the nesting that a workflow may have.
const PARENTS_MAX: usize = 64;
const TITLE_CHARS_MAX: usize = 250;
const ERROR_CHARS_MAX: usize = 4_000;
const STEPS_MAX: usize = 20;

pub(super) struct Run(RunReport);

impl Run {
    /// Returns the run that `run.id` names in expressions. Blocks, items and cleanup steps have inner runs.
    pub(super) async fn of_workflow(client: &Client, id: &str) -> Result<Self, Failure> {
        let mut report = client.runs().report(id).await?;
        for _ in 0..PARENTS_MAX {
            let parent = report.run.parent.as_ref();
            let Some(outer) =
                parent.filter(|parent| parent.role.index.is_some() || parent.role.handler.is_some())
            else {
                break;
            };
            report = client.runs().report(&outer.run_id).await?;
        }
        Ok(Run(report))
    }

    /// The input of the attachment that links an issue to this run. `None` if the node has no dashboard.
    pub(super) fn attachment(&self, issue: Uuid) -> Option<Value> {
        let RunReport { run, url, .. } = &self.0;
        let title = shorten(&format!("Run of {}", run.workflow), TITLE_CHARS_MAX);
        let subtitle = run.title.as_ref().unwrap_or(&run.id);
        Some(json!({ "issueId": issue, "url": url.as_ref()?, "title": title, "subtitle": subtitle }))
    }

    /// Adds the failure to the description of an issue, and gives the issue a title if it has none.
    pub(super) fn describe_failure(&self, mut issue: NewIssue) -> NewIssue {
        let RunReport { run, url, .. } = &self.0;
        let detail = run.title.as_ref().map(|title| format!(": {title}")).unwrap_or_default();
        let title = shorten(&format!("{} failed{detail}", run.workflow), TITLE_CHARS_MAX);
        issue.title.get_or_insert(Line(title));

        let link = url.as_ref().map_or_else(|| run.id.clone(), |url| format!("[{}]({url})", run.id));
        let mut paragraphs = Vec::from_iter(issue.description);
        paragraphs.push(format!("The run {link} of {} failed.", code_span(&run.workflow)));
        let failed: Vec<_> = self
            .0
            .steps()
            .filter(|step| matches!(step.status, StepStatus::Failed | StepStatus::TimedOut))
            .collect();
        if !failed.is_empty() {
            let ids: Vec<String> = failed.iter().take(STEPS_MAX).map(|step| code_span(&step.id)).collect();
            let more = if failed.len() > STEPS_MAX { ", …" } else { "" };
            paragraphs.push(format!("Failed steps: {}{more}", ids.join(", ")));
        }
        // In the `onFailure` of a block, the run itself has no error yet.
        if let Some(error) = run.error.as_ref().or_else(|| failed.iter().find_map(|step| step.error.as_ref()))
        {
            paragraphs
                .push(code_block(&shorten(&format!("{}: {}", error.code, error.message), ERROR_CHARS_MAX)));
        }
        NewIssue { description: Some(paragraphs.join("\n\n")), ..issue }
    }
}
