//! `POST /runs/{id}/retry` and `POST /runs/{id}/rerun` start a new run that reuses results of an ended run.
//! [`orc_actors::plan`] selects these results.

use std::sync::Arc;

use orc_actors::plan::{
    progress,
    request::edit_inputs,
    reuse::{Start, reached, with_input},
};
use orc_api::{RepeatQuery, RerunRun, RetryRun, codes};
use orc_domain::{
    CreateRun, Definition, DeploymentOrder, Repeat, Rules, Run, RunId, RunStatus, StepDef, WorkflowRef,
};
use orc_services::repetition::again;
use orc_workflow::definition::{readers, repository::Git};
use serde_json::{Map, Value};

use crate::{
    Gateway,
    http::{
        call::Call,
        problem::Refusal,
        reply::{Answered, Reply},
    },
    runs::start::created,
};

/// Shows users the step whose input a rerun has replaced.
const EDITED_LABEL: &str = "orc.edited";
/// Marks a rerun that reuses results which were made with other inputs.
pub(super) const MIXED_INPUTS_LABEL: &str = "orc.mixedInputs";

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

/// Refuses a caller's values in the run of a commit. Its status and its approvals would not show them.
pub(super) fn stands_for_commit(what: &str) -> Refusal {
    let detail =
        format!("the {what} of a commit's run cannot be changed, because its result stands for that commit");
    Refusal::new(codes::FORBIDDEN, detail)
        .hint("commit the new value, or try it in a clone with `orc run FILE`")
}

/// An ordinary approval can be reused with inputs that no step up to its question reads.
fn refuse_reused_approval(earlier: &Run, create: &CreateRun, definition: &Definition) -> Result<(), Refusal> {
    let Some(binding) = &create.binding else { return Ok(()) };
    let [old, new] = [&earlier.inputs, &create.inputs].map(|inputs| {
        orc_internal::json_text::parse_stored::<Map<String, Value>>(inputs.as_str()).unwrap_or_default()
    });
    let names = old.keys().chain(new.keys()).map(String::as_str);
    let changed: Vec<&str> = names.filter(|name| old.get(*name) != new.get(*name)).collect();
    let readers = readers::of(definition, "inputs", &changed);
    let affected = reached(readers, &definition.steps, |step, open| open.extend(&step.followers));
    let covers_all = binding.is_strict || create.definition != earlier.definition;
    let Some(place) = binding.approved.iter().find(|place| covers_all || affected.contains(*place)) else {
        return Ok(());
    };
    let step = &definition.steps[usize::from(*place)].id;
    let detail = format!("this rerun changes inputs, but would reuse the approval in step `{step}`");
    Err(Refusal::new(codes::FORBIDDEN, detail)
        .hint(format!("rerun from the first step that the change affects, at the latest from `{step}`")))
}

/// Whether the reused results may include an approval that needs a second person. Runs from before version 5
/// of the rules have no binding, so an approval inside a block counts as soon as any result is reused.
fn may_reuse_approval(create: &CreateRun, definition: &Definition) -> bool {
    let is_guarded = |step: &StepDef| step.options.self_approval == Some(false);
    let reuses_results = !(create.carried.is_empty() && create.kept.is_empty());
    create.carried.iter().any(|(index, _)| is_guarded(&definition.steps[usize::from(*index)]))
        || (reuses_results && definition.blocks.iter().flatten().any(is_guarded))
}

/// With `?force=true`, a repeated run does not keep the age of the earlier run, and may deploy any commit. The
/// target may then have anything, so the run loses its list of changed paths.
pub fn apply_force(query: &RepeatQuery, mut create: CreateRun) -> Result<CreateRun, Refusal> {
    let reuses_results =
        !create.carried.is_empty() || !create.kept.is_empty() || create.starts_over == Some(false);
    if let Some(git) =
        create.origin.git.as_mut().filter(|git| query.force && git.order == DeploymentOrder::ByHistory)
    {
        if let Some(earlier) = create.earlier.filter(|_| git.lists_changes && reuses_results) {
            let detail = "the results of this run depend on `git.changed`, so they may cover only a part of its commit";
            return Err(Refusal::new(codes::INVALID_TRANSITION, detail)
                .hint(format!("deploy the whole commit: `orc runs rerun {} --force`", earlier.run)));
        }
        let git = Arc::make_mut(git);
        (git.order, git.lists_changes) = (DeploymentOrder::Forced, false);
        create.origin.trigger = create.origin.trigger.as_ref().map(Git::without_changes);
    }
    Ok(CreateRun { age: create.age.filter(|_| !query.force), ..create })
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
        self.refuse_deleted_version(&run).await?;
        let definition = self.run_definition(&run).await?;
        Ok((run, definition))
    }

    /// Version numbers start again after a deletion. An older run must not pass its steps off as a new version.
    pub(super) async fn refuse_deleted_version(&self, run: &Run) -> Result<(), Refusal> {
        let Some(WorkflowRef { name, version }) = &run.origin.workflow else { return Ok(()) };
        let row = self.cluster.find_workflow_version(name.clone(), *version).await?;
        if row.is_some_and(|row| row.rev > run.created_rev && row.definition != run.definition) {
            let detail = format!("workflow {name} was deleted and replaced after run {} had started", run.id);
            return Err(Refusal::new(codes::INVALID_TRANSITION, detail)
                .hint(format!("start a new run: `orc run {name}`")));
        }
        Ok(())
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
        let mut create = again(&run, Repeat::Retry, self.cluster.rules());
        if failed_only {
            create.checked_runs = self.check_other_retries(&run, &definition).await?;
            self.refuse_repeated_effects(&run, &definition).await?;
        }
        progress::retry(&self.cluster, self.cluster.rules(), &run, &definition, failed_only, &mut create)
            .await?;
        Ok((create, definition))
    }

    /// Prepares the new run for a rerun, which may begin at a given step or use different inputs.
    async fn plan_rerun(&self, id: RunId, body: &RerunRun) -> Result<(CreateRun, Arc<Definition>), Refusal> {
        let (run, definition) = self.ended_root_run(id).await?;
        let start = match &body.from_step {
            Some(text) => {
                Some(Start::at(&self.with_index(&run, &definition.steps, text).await?, &definition.steps)?)
            }
            None => None,
        };
        let executed = match (&body.step_input, start.as_ref().and_then(|start| start.step)) {
            (Some(input), Some(step_index)) => with_input(&definition, step_index, input.get())?,
            (Some(_), None) => {
                let detail = "`stepInput` is for the step that `fromStep` names";
                return Err(Refusal::invalid("/stepInput", detail));
            }
            (None, _) => definition.clone(),
        };
        let mut create =
            CreateRun { definition: executed.id, ..again(&run, Repeat::Rerun, self.cluster.rules()) };
        if let Some(step) = body.from_step.as_deref().filter(|_| body.step_input.is_some()) {
            create.labels.insert(EDITED_LABEL.into(), step.into());
            create.origin.edited_step = (self.cluster.rules() >= Rules::V5).then(|| step.into());
        }
        if let Some(edits) = &body.inputs {
            let compiled =
                self.catalog.definitions.stored(definition.source.as_str(), &self.cluster.config());
            edit_inputs(&mut create, &*compiled.map_err(Refusal::definition)?, &definition, edits.get())?;
        }
        if create.inputs != run.inputs && run.origin.repository_file().is_some() {
            return Err(stands_for_commit("inputs"));
        }
        if let Some(start) = start {
            progress::continue_at(&self.cluster, &run, &definition, start, &mut create).await?;
        }
        if create.inputs != run.inputs || create.definition != run.definition {
            refuse_reused_approval(&run, &create, &definition)?;
        }
        if create.kept.is_empty() && !create.carried.iter().any(|(_, step)| step.status.is_terminal()) {
            create.labels.remove(MIXED_INPUTS_LABEL);
        } else if create.inputs != run.inputs {
            create.labels.insert(MIXED_INPUTS_LABEL.into(), "true".into());
        }
        Ok((create, executed))
    }

    async fn repeat(&self, call: &Call, wanted: Result<(CreateRun, Arc<Definition>), Refusal>) -> Answered {
        let query = call.added_query::<RepeatQuery>()?;
        let wanted = wanted.and_then(|(create, definition)| Ok((apply_force(&query, create)?, definition)));
        let (accepted, started) = self.start_or_replay(call, wanted).await?;
        let reply = Reply::json(&self.links.started(&started));
        Ok(created(reply, &started).rev(accepted.rev).replayed(accepted.replayed))
    }
}
