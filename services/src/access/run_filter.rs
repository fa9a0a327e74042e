//! Removes from the views of a run the parts that come from runs outside the caller's reach.

use std::collections::BTreeSet;

use orc_api::{ErrorBody, ItemView, RunReport, StepView, WaitingFor};
use orc_domain::{Run, RunId, StepKind, TaskId};
use orc_raft::error::ReadError;

use super::RepositoryRights;

const WITHHELD: &str = "this message needs a token, because it may quote a called workflow";

impl RepositoryRights {
    pub async fn filter_report(&self, run: &Run, report: &mut RunReport) -> Result<(), ReadError> {
        self.hide_holders(report.run.waiting_for.as_mut()).await?;
        self.hide_holders(report.missing_worker.as_mut()).await?;
        for step in steps_of(report) {
            self.hide_holders(step.waiting_for.as_mut()).await?;
        }
        if !self.hides_calls(run).await? {
            return Ok(());
        }
        hide_results(report);
        (report.failed_test_count, report.missing_worker) = (None, None);
        report.retried_steps.clear();
        if let Some(pipeline) = &mut report.pipeline {
            pipeline.workspaces.clear();
        }
        if let Some(step) = report.failed_step.take()
            && let Ok(id) = step.run_id.parse()
            && self.cluster.find_run(id).await?.is_some_and(|owner| self.is_public(&owner))
        {
            report.failed_step = Some(step);
        }
        Ok(())
    }

    pub async fn filter_items(&self, run: &Run, items: &mut [ItemView]) -> Result<(), ReadError> {
        if self.hides_calls(run).await? {
            for item in items {
                item.output = None;
                item.error.iter_mut().for_each(withhold);
            }
        }
        Ok(())
    }

    /// The id of a public run is enough to read it, so those are hidden, too.
    async fn hide_holders(&self, wait: Option<&mut WaitingFor>) -> Result<(), ReadError> {
        let Some(wait) = wait.filter(|wait| matches!(&*wait.reason, "limit" | "concurrency")) else {
            return Ok(());
        };
        for name in std::mem::take(&mut wait.on) {
            let task = name.parse::<TaskId>().ok();
            let run = name.parse::<RunId>().ok().or_else(|| Some(task?.step()?.0));
            let is_shown = match run {
                Some(run) => self.reads_run(run).await?,
                None => task.is_none(),
            };
            wait.on.extend(is_shown.then_some(name));
        }
        Ok(())
    }

    /// Whether the run's file may call a workflow, and the caller reads the run only because it is public.
    async fn hides_calls(&self, run: &Run) -> Result<bool, ReadError> {
        let definition = self.cluster.find_definition(run.definition).await?;
        let may_call = definition.is_none_or(|definition| {
            definition.all_steps().any(|step| matches!(step.kind, StepKind::Workflow { .. }))
        });
        Ok(may_call && !self.reads_run(run.id).await?)
    }
}

/// A result passes to the steps and runs around it, so a message stays only if a plain step has produced it.
fn hide_results(report: &mut RunReport) {
    let mut own = BTreeSet::new();
    for step in steps_of(report) {
        if matches!(&*step.kind, "workflow" | "block" | "foreach" | "parallel") {
            step.output = None;
        } else {
            let attempts = step.history.iter().filter_map(|attempt| attempt.error.as_ref());
            let last = step.error.as_ref().filter(|_| step.child_run_id.is_none());
            own.extend(attempts.chain(last).map(|error| error.message.clone()));
        }
    }
    let is_foreign = |error: &&mut ErrorBody| !own.contains(&error.message);
    steps_of(report).into_iter().filter_map(|step| step.error.as_mut()).filter(is_foreign).for_each(withhold);
    report.run.error.iter_mut().filter(is_foreign).for_each(withhold);
    report.run.outputs = None;
}

fn withhold(error: &mut ErrorBody) {
    WITHHELD.clone_into(&mut error.message);
}

fn steps_of(report: &mut RunReport) -> Vec<&mut StepView> {
    let inner = report.pipeline.iter_mut().flat_map(|pipeline| &mut pipeline.inner_steps);
    report.run.steps.iter_mut().chain(inner).collect()
}
