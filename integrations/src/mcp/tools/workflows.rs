//! Tools that read and validate workflows.

use orc_client::wire::{WorkflowView, WorkflowsQuery};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};

use super::arguments::{Id, PageSize};
use super::{Call, Outcome, Permission, Tool};
use crate::mcp::outcome::stored;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ListWorkflows {
    /// The number of workflows to return.
    #[serde(default)]
    limit: PageSize,
    /// The `nextCursor` of the previous result.
    cursor: Option<String>,
}

impl Tool for ListWorkflows {
    const NAME: &str = "list_workflows";
    const TITLE: &str = "List workflows";
    const DESCRIPTION: &str =
        "Lists the stored workflows by name. get_workflow shows the inputs and steps of one.";
    const PERMISSION: Option<Permission> = None;

    async fn call(self, call: Call<'_>) -> Outcome {
        let query = WorkflowsQuery { limit: Some(self.limit.0), cursor: self.cursor };
        let page = call.client.workflows().list(&query).await?;
        let workflows: Vec<Value> = page
            .items
            .iter()
            .map(|WorkflowView { name, title, version, paused, .. }| {
                json!({ "name": name, "title": title, "version": version, "paused": paused })
            })
            .collect();
        Ok(json!({ "workflows": workflows, "nextCursor": page.next_cursor }))
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct GetWorkflow {
    /// The name of a stored workflow.
    workflow: Id,
}

impl Tool for GetWorkflow {
    const NAME: &str = "get_workflow";
    const TITLE: &str = "Read a workflow";
    const DESCRIPTION: &str =
        "Returns the latest definition of a stored workflow, with the inputs that a run takes and its steps.";
    const PERMISSION: Option<Permission> = None;

    async fn call(self, call: Call<'_>) -> Outcome {
        let workflow = call.client.workflows().get(&self.workflow).await?;
        Ok(json!({
            "name": workflow.name,
            "version": workflow.version,
            "paused": workflow.paused,
            "definition": stored(&workflow.definition),
        }))
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ValidateWorkflow {
    /// The whole text of a workflow file, in YAML or JSON.
    text: String,
}

impl Tool for ValidateWorkflow {
    const NAME: &str = "validate_workflow";
    const TITLE: &str = "Validate a workflow file";
    const DESCRIPTION: &str = "Checks the text of a workflow file without storing or running it. Returns the \
        errors with their lines, warnings, and the secrets that the cluster lacks.";
    const PERMISSION: Option<Permission> = None;

    async fn call(self, call: Call<'_>) -> Outcome {
        Ok(json!(call.client.workflows().validate_text(&self.text).await?))
    }
}
