//! `POST /runs/{id}/retry` and `POST /runs/{id}/rerun` start a new run that reuses results of an ended run.
//! The modules `reuse` and `progress` select these results.

use std::sync::Arc;

use orc_api::{Raw, RerunRun, RetryRun, codes};
use orc_domain::{
    CreateRun, Definition, Earlier, Group, Json, Labels, Origin, Repeat, Rules, Run, RunId, RunStatus,
    StartedBy, Step, StepDef,
};
use serde_json::Value;
use uuid::Uuid;

use crate::{
    Gateway,
    http::{
        call::Call,
        problem::Refusal,
        reply::{Answered, Reply},
    },
    runs::{
        files::has_workspaces,
        progress::Progress,
        reuse::{Start, uncached_steps, with_input},
        start::{created, group, resolve},
        trace::leave_trace,
    },
};
use orc_workflow::definition::{Compiled, TITLE_LABEL};

/// `POST /runs/{id}/retry`
pub async fn retry(gateway: Arc<Gateway>, call: Call) -> Answered {
    let id = call.run_id()?;
    let body: RetryRun = call.json_or_default()?;
    gateway.await_consistency(&call).await?;
    let wanted = gateway.plan_retry(id, body.failed_only.unwrap_or(true)).await;
    gateway.repeat(&call, wanted).await
}

/// `POST /runs/{id}/rerun`
pub async fn rerun(gateway: Arc<Gateway>, call: Call) -> Answered {
    let id = call.run_id()?;
    let body: RerunRun = call.json_or_default()?;
    gateway.await_consistency(&call).await?;
    let wanted = gateway.plan_rerun(id, &body).await;
    let is_edited = body.inputs.is_some() || body.step_input.is_some();
    if is_edited && wanted.as_ref().is_ok_and(|(create, definition)| may_reuse_approval(create, definition)) {
        let detail = "this rerun changes inputs, but would reuse an approval with `selfApproval: false`";
        let refusal = Refusal::new(codes::FORBIDDEN, detail)
            .hint("rerun the whole run, so that the change is approved, too");
        gateway.deny(&call.caller, refusal)?;
    }
    gateway.repeat(&call, wanted).await
}

/// Whether the reused results may include an approval that needs a second person. An approval inside a block
/// counts as soon as any result is reused.
fn may_reuse_approval(create: &CreateRun, definition: &Definition) -> bool {
    let is_guarded = |step: &StepDef| step.options.self_approval == Some(false);
    let reuses_results = !(create.carried.is_empty() && create.kept.is_empty());
    create.carried.iter().any(|(index, _)| is_guarded(&definition.steps[usize::from(*index)]))
        || (reuses_results && definition.blocks.iter().flatten().any(is_guarded))
}

/// Prepares a new run with the inputs and labels of `run`, but neither its results nor its trace.
pub fn again(run: &Run, how: Repeat) -> CreateRun {
    let mut labels = run.labels.clone();
    leave_trace(&mut labels);
    CreateRun {
        inputs: run.inputs.clone(),
        labels,
        priority: run.priority,
        origin: Origin { by: StartedBy::Api, ..run.origin.clone() },
        earlier: Some(Earlier { run: run.id, how }),
        group: run.group.clone(),
        dedupe: run.dedupe.clone(),
        ..CreateRun::new(RunId(Uuid::now_v7()), run.definition)
    }
}

/// Computes the concurrency group for the new inputs. If the caller chose the group of the earlier run, the
/// new run stays in that group.
fn group_for_inputs(run: &Run, definition: &Definition, inputs: &Json) -> Result<Option<Group>, Refusal> {
    let same = group(definition, &run.inputs, &run.origin).is_ok_and(|group| group == run.group);
    if same { group(definition, inputs, &run.origin) } else { Ok(run.group.clone()) }
}

impl Gateway {
    /// Looks up a run that can be repeated. It must have ended and must not have a parent.
    async fn ended_root_run(&self, id: RunId) -> Result<(Arc<Run>, Arc<Definition>), Refusal> {
        let run = self.run(id).await?;
        if let Some(parent) = &run.parent {
            let detail = format!("run {id} is a part of run {}", parent.run);
            let refusal = Refusal::new(codes::INVALID_TRANSITION, detail);
            return Err(refusal.hint(format!("repeat the whole: POST /api/v1/runs/{}/retry", parent.run)));
        }
        if !run.status.is_terminal() {
            let detail = format!("run {id} is {}: only an ended run can be repeated", run.shown_status());
            let refusal = Refusal::new(codes::INVALID_TRANSITION, detail);
            return Err(refusal.hint(format!("wait for its end: GET /api/v1/runs/{id}/wait")));
        }
        let definition = self.run_definition(&run).await?;
        Ok((run, definition))
    }

    /// Prepares the new run for a retry. With `failed_only`, the run reuses the completed steps.
    pub async fn plan_retry(
        &self,
        id: RunId,
        failed_only: bool,
    ) -> Result<(CreateRun, Arc<Definition>), Refusal> {
        let (run, definition) = self.ended_root_run(id).await?;
        if run.status == RunStatus::Completed {
            let refusal =
                Refusal::new(codes::INVALID_TRANSITION, format!("run {id} is completed: nothing failed"));
            return Err(refusal.hint(format!("to do it again: POST /api/v1/runs/{id}/rerun")));
        }
        let mut create = again(&run, Repeat::Retry);
        if failed_only {
            let start = Start::retry(&run, &definition.steps);
            let progress = Progress::of(&self.cluster, &run, &definition, start).await?;
            (create.carried, create.kept) = (progress.carried, progress.kept);
            create.extension.flow = run.flow_for_retry();
            create.extension.inbox = run.extension.inbox.clone();
        }
        if self.cluster.rules() >= Rules::V1 {
            let open = uncached_steps(&run, &definition.steps, &create.carried);
            create.carried.extend(open);
        }
        if failed_only && create.carried.is_empty() && has_workspaces(&definition) {
            // A retry that carries no step counts as starting over, and would get empty workspaces.
            create.carried.push((0, Step::pending()));
        }
        Ok((create, definition))
    }

    /// Prepares the new run for a rerun, which may begin at a given step or use different inputs.
    async fn plan_rerun(&self, id: RunId, body: &RerunRun) -> Result<(CreateRun, Arc<Definition>), Refusal> {
        let (run, definition) = self.ended_root_run(id).await?;
        let start = body.from_step.as_deref().map(|text| Start::at(text, &definition.steps)).transpose()?;
        let executed = match (&body.step_input, start.as_ref().and_then(|start| start.step)) {
            (Some(input), Some(step_index)) => with_input(&definition, step_index, input)?,
            (Some(_), None) => {
                let detail = "`stepInput` is for the step that `fromStep` names";
                return Err(Refusal::invalid("/stepInput", detail));
            }
            (None, _) => definition.clone(),
        };
        let mut create = CreateRun { definition: executed.id, ..again(&run, Repeat::Rerun) };
        if let Some(edits) = &body.inputs {
            create.inputs = self.edited_inputs(&run, &definition, edits)?;
            create.labels = self.labels_with_title(&run, &definition, &create.inputs)?;
            create.group = group_for_inputs(&run, &definition, &create.inputs)?;
        }
        if let Some(start) = start {
            self.refuse_missing_item(&run, &start).await?;
            let progress = Progress::of(&self.cluster, &run, &definition, start).await?;
            (create.carried, create.kept) = (progress.carried, progress.kept);
            create.extension.flow = run.flow_for_retry();
        }
        Ok((create, executed))
    }

    async fn refuse_missing_item(&self, run: &Arc<Run>, start: &Start) -> Result<(), Refusal> {
        let (Some(step_index), Some(index)) = (start.step, start.item) else { return Ok(()) };
        let total = self.cluster.run_with_items(run, step_index).await?.map_or(0, |(_, total)| total);
        if index < total {
            return Ok(());
        }
        Err(Refusal::invalid("/fromStep", format!("the step had {total} items: there is no item {index}")))
    }

    /// Applies `edits` to the inputs of the earlier run and validates the result.
    fn edited_inputs(&self, run: &Run, definition: &Definition, edits: &Raw) -> Result<Json, Refusal> {
        let object = |text: &str| match orc_workflow::json::parse(text) {
            Ok(Value::Object(fields)) => Ok(fields),
            Ok(_) | Err(_) => Err(Refusal::invalid("/inputs", "inputs must be an object")),
        };
        let mut inputs = object(run.inputs.as_str())?;
        inputs.extend(object(edits.get())?);
        resolve(&*self.compiled(definition)?, &Value::Object(inputs))
    }

    /// Copies the labels of the earlier run and recomputes the title from the new inputs. A title that the
    /// caller chose is not changed.
    fn labels_with_title(
        &self,
        run: &Run,
        definition: &Definition,
        inputs: &Json,
    ) -> Result<Labels, Refusal> {
        let (compiled, trigger) = (self.compiled(definition)?, run.origin.trigger.as_ref());
        let mut labels = run.labels.clone();
        leave_trace(&mut labels);
        if labels.get(TITLE_LABEL) == compiled.title_of_run(&run.inputs, trigger).as_ref() {
            labels.remove(TITLE_LABEL);
            let title = compiled.title_of_run(inputs, trigger);
            labels.extend(title.map(|title| (TITLE_LABEL.into(), title)));
        }
        Ok(labels)
    }

    fn compiled(&self, definition: &Definition) -> Result<Arc<Compiled>, Refusal> {
        let compiled = self.catalog.definitions.stored(definition.source.as_str(), &self.cluster.config());
        compiled.map_err(Refusal::definition)
    }

    async fn repeat(&self, call: &Call, wanted: Result<(CreateRun, Arc<Definition>), Refusal>) -> Answered {
        let (accepted, started) = self.start_or_replay(call, wanted).await?;
        let reply = Reply::json(&self.links.started(&started));
        Ok(created(reply, &started).rev(accepted.rev).replayed(accepted.replayed))
    }
}
