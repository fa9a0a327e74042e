//! Tools that start, cancel and retry runs. No tool runs or stores a definition, because that would let the
//! agent execute any command on the workers.

use orc_client::Workflow;
use orc_client::wire::{self, RunStarted};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::arguments::{Id, IdempotencyKey};
use super::{Call, Outcome, Permission, Tool, summary};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct StartRun {
    /// The name of a stored workflow.
    workflow: String,
    /// The inputs that the workflow declares. get_workflow shows them.
    #[serde(default)]
    inputs: Map<String, Value>,
    idempotency_key: IdempotencyKey,
}

impl Tool for StartRun {
    const NAME: &str = "start_run";
    const TITLE: &str = "Start a run";
    const DESCRIPTION: &str = "Starts the latest version of a stored workflow, and returns the new run at \
        once. Its steps may change other systems. Follow it with wait_for_run.";
    const PERMISSION: Option<Permission> = Some(Permission::Start);

    async fn call(self, call: Call<'_>) -> Outcome {
        let start = call.client.runs().start(Workflow::named(self.workflow)).label("via", "mcp");
        let start = self.inputs.into_iter().fold(start, |start, (name, value)| start.input(name, value));
        let (_, started) = start.idempotency_key(self.idempotency_key.0).send_told().await?;
        Ok(new_run(call, &started).await)
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct CancelRun {
    /// The id of the run, which begins with `run_`.
    run_id: Id,
    /// The reason, which is recorded with the run.
    reason: Option<String>,
}

impl Tool for CancelRun {
    const NAME: &str = "cancel_run";
    const TITLE: &str = "Cancel a run";
    const DESCRIPTION: &str = "Cancels a run that has not ended. Its running steps are stopped, and its \
        handlers for cleanup are executed.";
    const PERMISSION: Option<Permission> = Some(Permission::Cancel);

    async fn call(self, call: Call<'_>) -> Outcome {
        let status = call.client.runs().handle(&*self.run_id).cancel(self.reason.as_deref()).await?;
        Ok(json!({ "runId": *self.run_id, "status": status }))
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct RetryRun {
    /// The id of a run that has failed, timed out or been cancelled.
    run_id: Id,
    idempotency_key: IdempotencyKey,
}

impl Tool for RetryRun {
    const NAME: &str = "retry_run";
    const TITLE: &str = "Retry a run";
    const DESCRIPTION: &str = "Starts a new run that keeps the results of the completed steps of an \
        unsuccessful run, and executes the others again. Returns the new run, which has a new id.";
    const PERMISSION: Option<Permission> = Some(Permission::Retry);

    async fn call(self, call: Call<'_>) -> Outcome {
        let (run, retry) = (call.client.runs().handle(&*self.run_id), wire::RetryRun::default());
        let started = run.retry_with_key(&retry, &self.idempotency_key.0).await?;
        Ok(new_run(call, &started).await)
    }
}

/// The run has started, so a failure to read it must not look like a failure of the call.
async fn new_run(call: Call<'_>, started: &RunStarted) -> Value {
    match call.client.runs().report(&started.run_id).await {
        Ok(report) => summary::run(&report),
        Err(_) => json!({ "runId": started.run_id, "status": started.status }),
    }
}
