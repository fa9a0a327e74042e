//! `/workflows`: handlers to apply, read, list, pause, resume and delete stored workflows. The module
//! `versions` serves their versions.

pub mod definitions;
pub mod hooks;
pub mod schedule_view;
pub mod schedules;
pub mod validate;
pub mod versions;
pub mod view;

use std::sync::Arc;

use orc_actors::plan::request::schedule_group;
use orc_api::{WorkflowApplied, WorkflowView, WorkflowsQuery, codes, headers, paths};
use orc_domain::{
    Answer, ApplyWorkflow, Command, Expect, Group, Json, Rules, ScheduleId, Workflow, WorkflowName,
};
use warp::http::header;

use crate::{
    Gateway,
    http::{
        access::{Accepted, unexpected},
        call::Call,
        paging,
        problem::Refusal,
        reply::{Answered, Reply},
    },
    render::raw,
    replica::Stored,
    workflows::view as render,
};
use orc_workflow::definition::{Compiled, Storable};

/// `POST /workflows`: the body is the workflow definition.
pub async fn apply(gateway: Arc<Gateway>, call: Call) -> Answered {
    gateway.apply_workflow(&call, None).await
}

/// `PUT /workflows/{name}`
pub async fn put(gateway: Arc<Gateway>, call: Call) -> Answered {
    let name = call.workflow_name()?;
    gateway.apply_workflow(&call, Some(name)).await
}

/// `GET /workflows`
pub async fn list(gateway: Arc<Gateway>, call: Call) -> Answered {
    let query: WorkflowsQuery = call.query()?;
    let limit = paging::limit(query.limit)?;
    let after = paging::cursor::<WorkflowName>(query.cursor.as_deref())?;
    gateway.await_consistency(&call).await?;
    let mut rows = gateway.cluster.workflows(after.as_ref(), limit + 1);
    let more = rows.len() > limit;
    rows.truncate(limit);
    let next = rows.last().filter(|_| more).map(|row| row.name.clone());
    let show = |row: &Arc<Workflow>| -> WorkflowView {
        render::view(row, gateway.cluster.definition(&row.definition).as_deref())
    };
    Ok(Reply::json(&paging::page(&rows, next, show)))
}

/// `GET /workflows/{name}`
pub async fn get(gateway: Arc<Gateway>, call: Call) -> Answered {
    let name = call.workflow_name()?;
    gateway.await_consistency(&call).await?;
    let workflow = gateway.workflow(&name)?;
    let stored = gateway.stored(&name, None).await?;
    let mut view = render::view(&workflow, Some(&stored.definition));
    view.hooks = render::hooks(name.as_str(), &stored.compiled.triggers);
    view.definition = Some(raw(&stored.definition.source));
    let held = gateway.cluster.reader().inspect(move |state| state.debounced_runs(&name)).await?;
    let mut view = render::report(view, held);
    view.retired_through = (workflow.retired_through > 0).then_some(workflow.retired_through);
    Ok(Reply::json(&view).header(header::ETAG, &headers::entity_tag(workflow.version)))
}

/// `DELETE /workflows/{name}`
pub async fn delete(gateway: Arc<Gateway>, call: Call) -> Answered {
    let command = Command::DeleteWorkflow { name: call.workflow_name()?, expect: call.condition()? };
    let accepted = gateway.command(&call, command).await?;
    Ok(Reply::nothing().rev(accepted.rev).replayed(accepted.replayed))
}

/// `POST /workflows/{name}/pause`
pub async fn pause(gateway: Arc<Gateway>, call: Call) -> Answered {
    let name = call.workflow_name()?;
    let accepted = gateway.command(&call, Command::PauseWorkflow { name: name.clone() }).await?;
    gateway.workflow_after(&name, &accepted).await
}

/// `POST /workflows/{name}/resume`
pub async fn resume(gateway: Arc<Gateway>, call: Call) -> Answered {
    let name = call.workflow_name()?;
    let accepted = gateway.command(&call, Command::ResumeWorkflow { name: name.clone() }).await?;
    gateway.workflow_after(&name, &accepted).await
}

impl Gateway {
    pub fn workflow(&self, name: &WorkflowName) -> Result<Arc<Workflow>, Refusal> {
        self.cluster
            .workflow(name)
            .ok_or_else(|| orc_domain::Rejection::WorkflowUnknown { name: name.clone() }.into())
    }

    /// Loads a version of a workflow, or the latest version if `version` is `None`.
    pub async fn stored(&self, name: &WorkflowName, version: Option<u64>) -> Result<Stored, Refusal> {
        Ok(self.catalog.stored(name, version).await?)
    }

    async fn apply_workflow(&self, call: &Call, wanted: Option<WorkflowName>) -> Answered {
        let text = call.document()?;
        let rules = self.confirm_rules(Rules::LATEST).await?;
        let compiled = self.catalog.compile(&text, rules).await.map_err(Refusal::definition)?;
        compiled.refuse_repository_file().map_err(Refusal::definition)?;
        let Storable { name, schedules } = compiled.storable().map_err(Refusal::definition)?;
        if let Some(wanted) = wanted.as_ref().filter(|wanted| **wanted != name) {
            let detail = format!("this is workflow `{name}`, the path says `{wanted}`");
            return Err(Refusal::invalid("/id", detail).hint(format!("give the document `id: {wanted}`")));
        }
        let is_named = wanted.is_some() || compiled.has_id;
        let (given, mut warnings) = (call.condition()?, Vec::new());
        let accepted = loop {
            self.await_consistency(call).await?;
            let is_new = self.cluster.workflow(&name).is_none();
            if !is_named {
                self.refuse_id_collision(&name, &compiled).await?;
            }
            // A concurrent call may create a different workflow whose name yields the same id. Require the id
            // to be still unused, so that such a workflow is not overwritten.
            let expect = if !is_named && is_new && given == Expect::Any { Expect::Absent } else { given };
            warnings.clone_from(&compiled.warnings);
            warnings.extend(
                self.secrets.lacking(&compiled.secrets, Some(&name)).await.iter().map(ToString::to_string),
            );
            let others = self.others(&name, &compiled, &mut warnings);
            let (definition, schedules) = (compiled.definition.clone(), schedules.clone());
            let apply = Box::new(ApplyWorkflow { name: name.clone(), definition, expect, schedules, others });
            let command = match self.cluster.rules() {
                Rules::V0 => Command::ApplyWorkflow(apply),
                _ => Command::ApplyLabelledWorkflow { apply, labels: compiled.labels.clone() },
            };
            match self.command(call, command).await {
                Err(refusal) if expect != given && refusal.code() == codes::VERSION_CONFLICT => {}
                accepted => break accepted?,
            }
        };
        let Answer::Version { version, made } = accepted.answer else {
            return Err(unexpected(&accepted.answer));
        };
        let digest = hex::encode(compiled.definition.id.0);
        let applied = WorkflowApplied { name: name.to_string(), version, created: made, digest, warnings };
        let reply = Reply::json(&applied).header(header::ETAG, &headers::entity_tag(version));
        let reply = if made { reply.created(&paths::fill(paths::WORKFLOW, name.as_str())) } else { reply };
        Ok(reply.rev(accepted.rev).replayed(accepted.replayed))
    }

    /// Refuses a definition that would replace another workflow by accident. This can happen because a
    /// workflow's id is derived from its name, and different names can yield the same id.
    async fn refuse_id_collision(&self, name: &WorkflowName, compiled: &Compiled) -> Result<(), Refusal> {
        let Some(existing) = self.cluster.workflow(name) else { return Ok(()) };
        let existing = self.cluster.find_definition(existing.definition).await?;
        let (own, others) = (&compiled.definition.name, existing.as_ref().map(|existing| &existing.name));
        let Some(others) = others.filter(|others| !is_same_name(own, others)) else { return Ok(()) };
        let detail =
            format!("workflow `{name}` is kept already, for `{others}`, and `{own}` makes the same id");
        Err(Refusal::invalid("/id", detail).hint(format!(
            "give this workflow an `id` of its own; if it is the same one under a new name, `id: {name}`"
        )))
    }

    /// Updates the workflow's schedules that were created through the API. Their inputs and concurrency
    /// groups are recomputed with the defaults of the new version.
    fn others(
        &self,
        name: &WorkflowName,
        compiled: &Compiled,
        warnings: &mut Vec<String>,
    ) -> Vec<(ScheduleId, Json, Option<Group>)> {
        let mut others = Vec::new();
        for schedule in self.cluster.schedules(Some(name.as_str()), None, usize::MAX) {
            let spec = &schedule.spec;
            if spec.of_file {
                continue;
            }
            let given = orc_workflow::json::parse(spec.given.as_str()).unwrap_or_default();
            let resolved = compiled.inputs.resolve(&given).map_err(|errors| errors.to_string());
            let resolved = resolved.and_then(|inputs| {
                let group = schedule_group(&compiled.definition, &spec.id, &inputs);
                Ok((spec.id.clone(), inputs, group.map_err(|error| error.to_string())?))
            });
            match resolved {
                Ok(other) => others.push(other),
                Err(detail) => warnings.push(format!("schedule {} keeps its inputs: {detail}", spec.id)),
            }
        }
        others
    }

    async fn workflow_after(&self, name: &WorkflowName, accepted: &Accepted) -> Answered {
        self.cluster.wait_applied(accepted.rev).await?;
        let workflow = self.workflow(name)?;
        let view = render::view(&workflow, self.cluster.definition(&workflow.definition).as_deref());
        Ok(Reply::json(&view).rev(accepted.rev).replayed(accepted.replayed))
    }
}

/// Whether two names are equal except for case and spaces.
fn is_same_name(one: &str, other: &str) -> bool {
    let words = |name: &str| name.split_whitespace().map(str::to_lowercase).collect::<Vec<_>>();
    words(one) == words(other)
}
