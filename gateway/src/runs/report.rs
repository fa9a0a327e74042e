//! Reads the rows that are needed to show a run, including the child runs of its blocks.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::{FutureExt, future::BoxFuture};
use orc_actors::plan::{files, manual, reuse::last_round};
use orc_api::{FailedStep, PipelineView, RunReport, journal::JournalRef, to_usd};
use orc_domain::{Definition, Highlights, Run, RunId, RunStatus, Step, StepIx};

use crate::{
    Gateway,
    http::{call::Call, problem::Refusal},
    render::runs::{pipeline_view, view::RunDetails, waiting_view::WaitContext},
};

/// Once an answer has this many inner steps, or this many bytes of their outputs, it leaves out further blocks.
const INNER_STEPS_MAX: usize = 2_000;
const INNER_BYTES_MAX: usize = 4 * 1024 * 1024;
/// A worker that restarts or is being launched does not count as missing for this long.
const WORKER_PATIENCE: Duration = Duration::from_secs(10);

/// The data that a run shares with its blocks while one report is built.
struct Reading {
    definition: Option<Arc<Definition>>,
    is_pipeline: bool,
    context: Option<WaitContext>,
    inner_steps: usize,
    inner_bytes: usize,
    truncated: bool,
}

impl Gateway {
    /// Builds the API view of a run, without the parts that the caller may not read.
    pub async fn show_run(&self, call: &Call, run: &Run) -> Result<RunReport, Refusal> {
        let mut report = self.report(run).await?;
        if let Some(rights) = self.repository_filter(&call.caller) {
            rights.filter_report(run, &mut report).await?;
        }
        Ok(report)
    }

    /// The whole view of a run, including its steps, its pipeline and the reason why it is waiting.
    pub async fn report(&self, run: &Run) -> Result<RunReport, Refusal> {
        let definition = self.cluster.find_definition(run.definition).await?;
        let mut reading = Reading {
            is_pipeline: definition.as_ref().is_some_and(|definition| definition.options.uses_pipeline_forms),
            definition,
            context: if run.status.is_terminal() { None } else { Some(self.wait_context().await?) },
            inner_steps: 0,
            inner_bytes: 0,
            truncated: false,
        };
        let parent = self.parent_of(run).await?;
        let parent = parent.as_ref().map(|(run, definition)| (&**run, definition.as_deref()));
        let mut report = self.read_report(run, parent, &mut reading).await?;
        report.url = Some(self.links.run(&report.run.id));
        report.git = crate::render::repository::git(&self.cluster, run);
        report.trace = self.trace_of_run(run).await?;
        if let Some(context) = &reading.context
            && let Some(task) = self.task_without_worker(run, context).await?
            && self.cluster.now().since(task.queued_at) >= WORKER_PATIENCE
            && !task.awaits_rebuild()
        {
            report.missing_worker = context.of_task(&task);
        }
        if let Some(definition) = &reading.definition {
            let Highlights { failed, retried } = run.highlights(definition.block(run.block));
            if let Some(at) = failed {
                let mut step = FailedStep::new(at.path.to_string(), at.run.to_string(), at.step.to_string());
                let owner = self.cluster.find_run(at.run).await?;
                step.code = owner.and_then(|owner| Some(owner.error.as_ref()?.code.to_string()));
                step.tests = self.cluster.failed_tests(&at).await?;
                report.failed_step = Some(step);
            }
            report.retried_steps =
                retried.into_iter().map(|(path, attempt)| (path.to_string(), attempt)).collect();
            if run.status == RunStatus::Completed {
                let count = Box::pin(self.cluster.failed_test_count(run, definition)).await?;
                report.failed_test_count = (count > 0).then_some(count);
            }
        }
        if let Some((pipeline, definition)) = report.pipeline.as_mut().zip(reading.definition) {
            pipeline.truncated = reading.truncated;
            self.add_workspaces(pipeline, run, &definition).await?;
        }
        self.cluster.masks_of(run).await?.hide_in_report(&mut report);
        Ok(report)
    }

    /// Like [`Gateway::report`] for a run that has ended, but without its steps and details.
    pub async fn outcome(&self, run: &Run) -> Result<RunReport, Refusal> {
        let (definition, parent) =
            (self.cluster.find_definition(run.definition).await?, self.parent_of(run).await?);
        let masks = self.cluster.masks_of(run).await?;
        let details = RunDetails {
            run,
            definition: definition.as_deref(),
            task: &|_| None,
            wait_context: None,
            now: self.cluster.now(),
            parent: parent.as_ref().map(|(run, definition)| (&**run, definition.as_deref())),
            blocks: &BTreeMap::new(),
        };
        let mut report = RunReport::new(details.view_with(Vec::new()), None);
        masks.hide_in_report(&mut report);
        Ok(report)
    }

    fn read_report<'a>(
        &'a self,
        run: &'a Run,
        parent: Option<(&'a Run, Option<&'a Definition>)>,
        reading: &'a mut Reading,
    ) -> BoxFuture<'a, Result<RunReport, Refusal>> {
        async move {
            let blocks = self.read_blocks(run, reading).await?;
            if let Some(context) = &mut reading.context {
                context.holders = self.holders(run).await?;
                let mut handlers = run.handling.iter().flat_map(|handling| &handling.started);
                context.paused_handler = handlers
                    .find_map(|(_, id)| (self.cluster.run(id)?.status == RunStatus::Paused).then_some(*id));
            }
            let mut report = {
                let details = RunDetails {
                    run,
                    definition: reading.definition.as_deref(),
                    task: &|id| self.cluster.task(&id),
                    wait_context: reading.context.as_ref().filter(|_| !run.status.is_terminal()),
                    now: self.cluster.now(),
                    parent,
                    blocks: &blocks,
                };
                let definition = details.definition.filter(|_| reading.is_pipeline);
                let pipeline = definition.map(|definition| pipeline_view::of(&details, definition));
                let mut report = RunReport::new(details.view(), pipeline);
                report.running_since = details.running_since();
                self.add_costs(&mut report, &details);
                report.journals = journals(&details);
                report
            };
            for (step_index, step) in (0..).zip(&mut report.run.steps) {
                if let Some(items) = step.items.as_mut().filter(|items| items.failed > 0) {
                    items.cancelled = self.cancelled_items(run, step_index).await?.min(items.failed);
                    items.failed -= items.cancelled;
                }
            }
            Ok(report)
        }
        .boxed()
    }

    fn add_costs(&self, report: &mut RunReport, details: &RunDetails<'_>) {
        let run = details.run;
        let Some(total) = self.cluster.run_cost(&run.id) else { return };
        let guess = self.cluster.guess(&run.id);
        (report.cost_usd, report.is_cost_guessed) = (Some(to_usd(total)), guess.is_some());
        let Some(definition) = details.definition else { return };
        for (place, def) in (0..).zip(definition.block(run.block)) {
            let cost = self.cluster.cost(&orc_domain::TaskId::Step(run.id, place));
            let Some(cost) = cost.filter(|cost| cost.spent > 0) else { continue };
            if let Some((_, child)) = details.blocks.get(&place) {
                let inner = |path: &String| pipeline_view::inner_path(def, child, path);
                report
                    .step_costs_usd
                    .extend(child.step_costs_usd.iter().map(|(path, usd)| (inner(path), *usd)));
                report.guessed_steps.extend(child.guessed_steps.iter().map(inner));
            }
            if guess.as_ref().is_some_and(|guess| guess.steps.contains(&place)) {
                report.guessed_steps.insert(def.id.to_string());
            }
            report.step_costs_usd.insert(def.id.to_string(), to_usd(cost.spent));
        }
    }

    /// Reads the latest round of each block. Running blocks come first, because the number of steps is limited.
    async fn read_blocks(
        &self,
        run: &Run,
        reading: &mut Reading,
    ) -> Result<BTreeMap<StepIx, (Arc<Run>, RunReport)>, Refusal> {
        let round = |(place, step): (StepIx, &Step)| {
            Some((step.status.is_terminal(), place, last_round(run, place)?))
        };
        let mut rounds: Vec<_> = (0..).zip(&run.steps).filter_map(round).collect();
        rounds.sort_unstable();
        let mut blocks = BTreeMap::new();
        for (_, place, child) in rounds {
            if reading.inner_steps >= INNER_STEPS_MAX || reading.inner_bytes >= INNER_BYTES_MAX {
                reading.truncated = true;
                break;
            }
            let Some(child) = self.cluster.find_run(child).await? else { continue };
            reading.inner_steps += child.steps.len();
            reading.inner_bytes += child.steps.iter().map(Step::json_bytes).sum::<usize>();
            let report = self.read_report(&child, None, reading).await?;
            blocks.insert(place, (child, report));
        }
        Ok(blocks)
    }

    async fn add_workspaces(
        &self,
        pipeline: &mut PipelineView,
        run: &Run,
        definition: &Definition,
    ) -> Result<(), Refusal> {
        if files::has_workspaces(definition) {
            let rows = self.cluster.workspaces_of(run.id).await?;
            pipeline.workspaces =
                rows.iter().map(|(row, status)| crate::tasks::workspaces::view(row, *status)).collect();
            if run.status.is_terminal() && pipeline.details.values().any(|details| details.playable) {
                let gone = files::Gone::of(&self.cluster, run, definition).await?;
                for (place, step) in (0..).zip(&definition.steps) {
                    if let Some(details) =
                        pipeline.details.get_mut(&*step.id).filter(|details| details.playable)
                    {
                        details.playable = !manual::lacks_workspace(&gone, run, definition, place);
                    }
                }
            }
        }
        Ok(())
    }

    /// Returns the active runs that occupy the concurrency group of this queued run.
    async fn holders(&self, run: &Run) -> Result<Vec<RunId>, Refusal> {
        match run.group.as_ref().filter(|_| run.status == RunStatus::Queued) {
            Some(_) => {
                let mut holders = self.cluster.holders(run.id).await?;
                // Users know the run that they started, not the child run of its block.
                for holder in &mut holders {
                    if let Some(row) = self.cluster.run(holder) {
                        *holder = self.workflow_run(&row).await?;
                    }
                }
                Ok(holders)
            }
            None => Ok(Vec::new()),
        }
    }

    async fn parent_of(&self, run: &Run) -> Result<Option<(Arc<Run>, Option<Arc<Definition>>)>, Refusal> {
        let Some(parent) = &run.parent else { return Ok(None) };
        let Some(parent) = self.cluster.find_run(parent.run).await? else { return Ok(None) };
        let definition = self.cluster.find_definition(parent.definition).await?;
        Ok(Some((parent, definition)))
    }
}

/// The journals of the run's steps, and of the steps in the latest round of each block.
fn journals(details: &RunDetails<'_>) -> BTreeMap<String, JournalRef> {
    let (run, mut journals) = (details.run, BTreeMap::new());
    let Some(definition) = details.definition else { return journals };
    for ((place, def), step) in (0..).zip(definition.block(run.block)).zip(&run.steps) {
        if let Some(journal) = step.journal.as_ref().filter(|journal| journal.length > 0) {
            let task = orc_domain::TaskId::Step(run.id, place);
            journals.insert(def.id.to_string(), JournalRef::new(task.to_string(), journal.length));
        }
        if let Some((_, child)) = details.blocks.get(&place) {
            let inner = child.journals.iter();
            journals
                .extend(inner.map(|(path, at)| (pipeline_view::inner_path(def, child, path), at.clone())));
        }
    }
    journals
}
