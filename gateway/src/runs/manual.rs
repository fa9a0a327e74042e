//! Handlers that change a run by hand: they start manual steps and set variables.

use std::{collections::BTreeMap, sync::Arc};

use orc_actors::plan::{
    files,
    manual::{self, is_playable, lacks_workspace, was_undone},
};
use orc_api::{Raw, RepeatQuery, RunStarted, codes};
use orc_domain::{
    Answer, Command, CreateRun, Definition, Manual, Rejection, Repeat, Run, RunId, StepIx, StepStatus, Text,
};
use orc_services::repetition::again;
use orc_workflow::definition::{readers, suggest::did_you_mean};

use crate::{
    Gateway,
    http::{
        access::unexpected,
        call::Call,
        problem::Refusal,
        reply::{Answered, Reply},
    },
    render,
    runs::{
        relatives,
        repeat::{apply_force, stands_for_commit},
        start::created,
        within,
    },
};

/// `POST /runs/{id}/steps/{step}/play`
pub async fn play(gateway: Arc<Gateway>, call: Call) -> Answered {
    let (id, path) = (call.run_id()?, call.param("step")?);
    // A live run does not need `force`, but an invalid value must not start the step.
    let query = call.added_query::<RepeatQuery>()?;
    gateway.await_consistency(&call).await?;
    let (mut run, definition, step) = gateway.find_step(gateway.run(id).await?, &path).await?;
    if !definition.block(run.block)[usize::from(step)].options.manual {
        let hint = format!("to repeat a step of an ended run: POST /api/v1/runs/{id}/rerun");
        return Err(conflict(format!("step `{path}` does not have `manual: true`")).hint(hint));
    }
    if !run.status.is_terminal() {
        if !run.steps[usize::from(step)].is_offered() && !gateway.was_answered(&call).await? {
            return Err(not_playable(&run, step, &path));
        }
        let outcome = gateway
            .propose_as(&call.caller, call.idempotency()?, Command::PlayStep { run: run.id, step })
            .await?;
        if !matches!(outcome.result, Err(Rejection::RunNotLive { .. })) {
            let accepted = gateway.accepted(&call, outcome).await?;
            let Answer::Run { status, .. } = accepted.answer else {
                return Err(unexpected(&accepted.answer));
            };
            let started = RunStarted::of(id.to_string(), render::run_status(status));
            return Ok(Reply::json(&gateway.links.started(&started))
                .rev(accepted.rev)
                .replayed(accepted.replayed));
        }
        gateway.cluster.wait_applied(outcome.rev).await?;
        run = gateway.run(run.id).await?;
    }
    let wanted = gateway
        .plan_play(&run, &definition, step, &path)
        .await
        .and_then(|create| apply_force(&query, create));
    let (accepted, started) =
        gateway.start_or_replay(&call, wanted.map(|create| (create, definition))).await?;
    let reply = match started.deduplicated {
        // This call repeats one that started the step while the run was live.
        true => Reply::json(&gateway.links.started(&RunStarted::of(id.to_string(), started.status))),
        false => created(Reply::json(&gateway.links.started(&started)), &started),
    };
    Ok(reply.rev(accepted.rev).replayed(accepted.replayed))
}

fn not_playable(run: &Run, step: StepIx, path: &str) -> Refusal {
    let (id, step) = (run.id, &run.steps[usize::from(step)]);
    let (why, hint) = match step.manual {
        Some(Manual::Played) => ("it was started before", format!("GET /api/v1/runs/{id} shows its result")),
        None if run.started_at.is_none() => {
            ("the run has not started", format!("GET /api/v1/runs/{id}/explain says why"))
        }
        None if run.is_winding_down() => (
            if run.stopped().is_some() {
                "a `stop` step ended the run before it"
            } else {
                "the run was interrupted before it"
            },
            format!("`orc runs explain {id}` says why"),
        ),
        None => ("its `needs` or its `if` are not met", format!("GET /api/v1/runs/{id}/explain says why")),
        Some(Manual::Offered) if run.parent.is_some() => (
            "its called workflow has ended",
            "to start a step after the end, put it into the calling workflow".to_owned(),
        ),
        Some(Manual::Offered) if was_undone(run) => {
            ("the run has undone its steps", format!("repeat them: POST /api/v1/runs/{id}/retry"))
        }
        Some(Manual::Offered) => {
            ("the run is ending", format!("try again after its end: GET /api/v1/runs/{id}/wait"))
        }
    };
    conflict(format!("step `{path}` cannot be started: {why}")).hint(hint)
}

fn conflict(detail: String) -> Refusal {
    Refusal::new(codes::INVALID_TRANSITION, detail)
}

/// `POST /runs/{id}/vars`
pub async fn set_vars(gateway: Arc<Gateway>, call: Call) -> Answered {
    let id = call.run_id()?;
    let given: BTreeMap<String, Raw> = call.json()?;
    gateway.await_consistency(&call).await?;
    let command = gateway.plan_vars(id, &given).await?;
    gateway.control_run(&call, command).await
}

impl Gateway {
    /// Prepares the run that executes a manual step of an ended run.
    async fn plan_play(
        &self,
        run: &Run,
        definition: &Definition,
        step: StepIx,
        path: &str,
    ) -> Result<CreateRun, Refusal> {
        if !is_playable(run, &run.steps[usize::from(step)]) {
            return Err(not_playable(run, step, path));
        }
        self.refuse_deleted_version(run).await?;
        self.check_compensations(run, definition, path).await?;
        if lacks_workspace(&files::Gone::of(&self.cluster, run, definition).await?, run, definition, step) {
            return Err(self.explain_missing_workspace(run, step, path).await?);
        }
        Ok(manual::play(run, definition, step, again(run, Repeat::Rerun, self.cluster.rules()))?)
    }

    /// Refuses to reuse steps that another run has compensated, or may still compensate.
    async fn check_compensations(
        &self,
        run: &Run,
        definition: &Definition,
        path: &str,
    ) -> Result<(), Refusal> {
        let can_be_undone = |place: &usize| {
            let step = &run.steps[*place];
            let has_inner = step.block_progress().is_some_and(|block| !block.to_undo.is_empty());
            step.status == StepStatus::Completed
                && (definition.steps[*place].compensate.is_some() || has_inner)
        };
        let places: Vec<usize> = (0..run.steps.len()).filter(can_be_undone).collect();
        if places.is_empty() {
            return Ok(());
        }
        for other in relatives::of(&self.cluster, run).await? {
            let is_shared = |place: &usize| {
                other.steps.get(*place).is_some_and(|step| step.ended_at == run.steps[*place].ended_at)
            };
            let id = other.id;
            let (why, hint) = match other.status.is_terminal() {
                _ if !places.iter().any(is_shared) => continue,
                false => ("may still undo", format!("wait for its end: `orc runs watch {id}`")),
                true if was_undone(&other) => ("has undone", format!("`orc runs retry {id}` repeats them")),
                true => continue,
            };
            return Err(conflict(format!(
                "step `{path}` cannot be started: run {id} {why} the earlier steps"
            ))
            .hint(hint));
        }
        Ok(())
    }

    async fn explain_missing_workspace(
        &self,
        run: &Run,
        step: StepIx,
        path: &str,
    ) -> Result<Refusal, Refusal> {
        for other in relatives::of(&self.cluster, run).await?.iter().rev() {
            let id = other.id;
            let offers = other.steps.get(usize::from(step)).is_some_and(|step| is_playable(other, step));
            if offers && other.inputs == run.inputs && !self.cluster.workspaces_of(id).await?.is_empty() {
                let detail = format!("step `{path}` needs a workspace that now belongs to run {id}");
                return Ok(conflict(detail).hint(format!("start it there: `orc runs play {id} {path}`")));
            }
        }
        let detail =
            format!("step `{path}` needs a workspace that has expired, is lost or belongs to a later run");
        let hint = format!("`orc runs rerun {} --from-step {path}` repeats the earlier steps first", run.id);
        Ok(conflict(detail).hint(hint))
    }

    /// Accepts only declared variables.
    async fn plan_vars(&self, id: RunId, given: &BTreeMap<String, Raw>) -> Result<Command, Refusal> {
        let run = self.run(id).await?;
        let mut callers =
            std::iter::successors(Some(run.clone()), |run| self.cluster.run(&run.parent.as_ref()?.run));
        if callers.any(|run| run.origin.repository_file().is_some()) {
            return Err(stands_for_commit("variables"));
        }
        let definition = self.cluster.find_definition(run.definition).await?;
        let declared =
            || definition.iter().flat_map(|definition| &definition.options.vars).map(|(name, _)| &**name);
        if given.is_empty() {
            return Err(Refusal::invalid("", "name at least one variable, such as {\"replicas\": 3}"));
        }
        let mut vars = Vec::new();
        for (name, value) in given {
            if declared().all(|known| known != name) {
                let detail =
                    format!("the workflow has no variable `{name}`{}", did_you_mean(name, declared()));
                return Err(Refusal::invalid(format!("/{name}"), detail)
                    .hint("declare it under `vars` in the workflow"));
            }
            orc_workflow::json::parse(value.get())
                .map_err(|error| Refusal::invalid(format!("/{name}"), error.to_string()))?;
            vars.push((Text::from(name.as_str()), within(value.get(), "a variable")?));
        }
        let run = self.workflow_run(&run).await?;
        let names: Vec<&str> = given.keys().map(String::as_str).collect();
        Ok(match definition.as_ref().filter(|_| self.cluster.rules() >= orc_domain::Rules::V5) {
            Some(definition) => {
                Command::SetVarsWithReaders { run, vars, readers: readers::of(definition, "vars", &names) }
            }
            None => Command::SetVars { run, vars },
        })
    }
}
