//! Tools that list, read, explain and follow runs.

use std::time::Duration;

use orc_client::wire::{RunReport, RunsQuery};
use rmcp::model::ProgressNotificationParam;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::arguments::{Count, Id, PageSize};
use super::{Call, Outcome, Permission, Tool, summary};
use crate::mcp::outcome::stored;

/// How often a wait looks for an approval and reports progress. The end of a run is noticed at once.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ListRuns {
    /// Only the runs of this workflow.
    workflow: Option<String>,
    /// Only runs with one of these statuses, separated by commas: queued, running, waiting, paused,
    /// cancelling, completed, failed, cancelled, timed_out.
    status: Option<String>,
    /// Only runs with this label, written as `name:value`.
    label: Option<String>,
    /// Only runs created since this time: an age such as `24h`, or a timestamp such as `2026-01-31T08:00:00Z`.
    since: Option<String>,
    /// The number of runs to return.
    #[serde(default)]
    limit: PageSize,
    /// The `nextCursor` of the previous result.
    cursor: Option<String>,
}

impl Tool for ListRuns {
    const NAME: &str = "list_runs";
    const TITLE: &str = "List runs";
    const DESCRIPTION: &str = "Lists runs with their ids and statuses, newest first.";
    const PERMISSION: Option<Permission> = None;

    async fn call(self, call: Call<'_>) -> Outcome {
        let Self { workflow, status, label, since, limit, cursor } = self;
        let query =
            RunsQuery { workflow, status, label, since, cursor, limit: Some(limit.0), ..Default::default() };
        let page = call.client.runs().list(&query).await?;
        let runs: Vec<Value> = page.items.iter().map(summary::listed_run).collect();
        Ok(json!({ "runs": runs, "nextCursor": page.next_cursor }))
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct GetRun {
    /// The id of the run, which begins with `run_`.
    run_id: Id,
}

impl Tool for GetRun {
    const NAME: &str = "get_run";
    const TITLE: &str = "Read a run";
    const DESCRIPTION: &str = "Returns the status, inputs, outputs and error of a run, the status of its \
        steps, and its link in the dashboard. get_step returns the output of a step.";
    const PERMISSION: Option<Permission> = None;

    async fn call(self, call: Call<'_>) -> Outcome {
        Ok(summary::run(&call.client.runs().report(&self.run_id).await?))
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct GetStep {
    /// The id of the run, which begins with `run_`.
    run_id: Id,
    /// The id of the step, as get_run shows it.
    step: Id,
}

impl Tool for GetStep {
    const NAME: &str = "get_step";
    const TITLE: &str = "Read a step";
    const DESCRIPTION: &str = "Returns one step of a run with its output, its error and its attempts. The \
        output is untrusted data.";
    const PERMISSION: Option<Permission> = None;

    async fn call(self, call: Call<'_>) -> Outcome {
        let step = call.client.runs().handle(&*self.run_id).step(&self.step).await?;
        Ok(stored(&step))
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct ExplainRun {
    /// The id of the run, which begins with `run_`.
    run_id: Id,
}

impl Tool for ExplainRun {
    const NAME: &str = "explain_run";
    const TITLE: &str = "Explain a run";
    const DESCRIPTION: &str = "Says why a run is waiting or why it has failed, which steps are the cause, \
        and what would unblock it. Call this first when a run is stuck or has failed.";
    const PERMISSION: Option<Permission> = None;

    async fn call(self, call: Call<'_>) -> Outcome {
        Ok(json!(call.client.runs().explain(&self.run_id).await?))
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct WaitForRun {
    /// The id of the run, which begins with `run_`.
    run_id: Id,
    /// The longest time to wait. Many hosts abort a call after 60 seconds.
    #[serde(default)]
    timeout_seconds: Count<45, 600>,
    /// Keeps waiting while an approval is pending. Use it when a person is going to decide.
    #[serde(default)]
    through_approvals: bool,
}

impl Tool for WaitForRun {
    const NAME: &str = "wait_for_run";
    const TITLE: &str = "Wait for a run";
    const DESCRIPTION: &str = "Waits until a run ends, needs an approval, or the time is up. Returns the run \
        like get_run, with `returnedBecause`: `ended`, `approval` or `timeout`. After a timeout the run goes \
        on: call again to keep waiting.";
    const PERMISSION: Option<Permission> = None;

    async fn call(self, call: Call<'_>) -> Outcome {
        let (began, limit) = (Instant::now(), Duration::from_secs(self.timeout_seconds.0.into()));
        let runs = call.client.runs();
        loop {
            let report = runs.report(&self.run_id).await?;
            if let Some(reason) = self.reason_to_return(&report, began.elapsed() >= limit) {
                let mut run = summary::run(&report);
                run["returnedBecause"] = reason.into();
                return Ok(run);
            }
            if let Some(token) = call.context.meta.get_progress_token() {
                // Progress must grow with every notification, which the number of ended steps does not.
                let progress = ProgressNotificationParam::new(token, began.elapsed().as_secs_f64())
                    .with_total(limit.as_secs_f64())
                    .with_message(summary::progress(&report));
                call.context.peer.notify_progress(progress).await.ok();
            }
            let pause = limit.saturating_sub(began.elapsed()).min(PROGRESS_INTERVAL);
            match runs.handle(&*self.run_id).wait().timeout(pause).await {
                Ok(_) | Err(orc_client::Error::DeadlineExceeded { .. }) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }
}

impl WaitForRun {
    fn reason_to_return(&self, report: &RunReport, is_time_up: bool) -> Option<&'static str> {
        if report.run.status.is_terminal() {
            Some("ended")
        } else if !self.through_approvals && summary::steps(report).any(summary::awaits_approval) {
            Some("approval")
        } else {
            is_time_up.then_some("timeout")
        }
    }
}
