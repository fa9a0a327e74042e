//! `POST /runs`: compiles the given definition or finds a stored one, checks the inputs, and creates the run.

use std::sync::Arc;

use orc_api::{Raw, RunStarted, StartQuery, StartRun, codes, paths};
use orc_domain::{
    Answer, BadId, Command, CreateRun, Definition, Group, Idempotency, Json, Labels, Origin, Priority,
    Rejection, RunId, ScheduleId, StartedBy, Text, WorkflowName, WorkflowRef,
};
use orc_workflow::expression::group_of;
use serde_json::{Value, json};
use tokio::time::Instant;
use uuid::Uuid;
use warp::http::header;

use crate::{
    Gateway,
    http::{
        access::{Accepted, unexpected},
        call::Call,
        problem::Refusal,
        reply::{Answered, Reply},
    },
    render,
    runs::{trace::continue_trace, wait_time},
};
use orc_workflow::definition::{Compiled, DefinitionErrors};

/// The maximum length of a `dedupe` value or a group name.
const KEY_BYTES_MAX: usize = 256;

/// Starts a run of the definition in the body, or of a stored workflow. With `wait`, the handler answers when
/// the run has ended.
pub async fn start(gateway: Arc<Gateway>, call: Call) -> Answered {
    let query: StartQuery = call.query()?;
    let body: StartRun = call.json()?;
    let wanted = gateway.plan_run(&call, &body).await;
    let (accepted, started) = gateway.start_or_replay(&call, wanted).await?;
    let reply = match (query.wait, &accepted.answer) {
        (Some(_), Answer::Run { id, .. }) => {
            let deadline = Instant::now() + wait_time(query.wait);
            gateway.cluster.wait_applied(accepted.rev).await?;
            Reply::json(&gateway.wait_for_run(&call, *id, deadline).await?)
        }
        _ => Reply::json(&gateway.links.started(&started)).rev(accepted.rev),
    };
    Ok(created(reply, &started).replayed(accepted.replayed))
}

/// Adds the run's location to a reply. The status is 201 for a new run and 200 for a deduplicated run.
pub fn created(reply: Reply, started: &RunStarted) -> Reply {
    let location = paths::fill(paths::RUN, &started.run_id);
    if started.deduplicated { reply.header(header::LOCATION, &location) } else { reply.created(&location) }
}

/// The parameters of a new run.
#[derive(Default)]
pub struct RunRequest {
    /// The inputs as the caller sent them, not yet validated and without defaults.
    pub inputs: serde_json::Value,
    /// These labels are added to the labels of the workflow.
    pub labels: Labels,
    /// Overrides the priority of the workflow.
    pub priority: Option<Priority>,
    /// The stored workflow and its version.
    pub workflow: Option<(WorkflowName, u64)>,
    pub by: StartedBy,
    /// The event, webhook or other cause of the run. Expressions read it as `trigger`.
    pub trigger: Option<Json>,
    /// The deduplication key. If a live run of the same definition has this key, that run is returned and no
    /// new run starts.
    pub dedupe: Option<Text>,
    /// Overrides the name of the concurrency group that the workflow defines.
    pub group: Option<Text>,
}

impl RunRequest {
    fn of(body: &StartRun) -> Result<RunRequest, Refusal> {
        let inputs = match &body.inputs {
            Some(raw) => orc_workflow::json::parse(raw.get())
                .map_err(|error| Refusal::bad_request(error.to_string()))?,
            None => serde_json::Value::Null,
        };
        let by = match body.started_by.as_deref() {
            None | Some("api") => StartedBy::Api,
            Some("cli") => StartedBy::Cli,
            Some(other) => {
                let detail = format!("`startedBy` must be `api` or `cli`, not `{other}`");
                return Err(Refusal::invalid("/startedBy", detail));
            }
        };
        if body.version.is_some() && body.workflow.is_none() {
            return Err(Refusal::invalid("/version", "`version` goes with `workflow`"));
        }
        let text = |text: &String| Text::from(text.as_str());
        let labels = body.labels.iter().map(|(name, value)| (text(name), text(value))).collect();
        let level = body.priority.map(|priority| u64::from(priority.level()));
        let priority = level.and_then(Priority::from_level);
        let dedupe = body.dedupe.as_deref().map(|text| checked_key("dedupe", text)).transpose()?;
        let group =
            body.concurrency_key.as_deref().map(|name| checked_key("concurrencyKey", name)).transpose()?;
        let trigger = body.trigger.as_ref().map(manual_trigger).transpose()?;
        Ok(RunRequest { inputs, labels, priority, by, dedupe, group, trigger, ..RunRequest::default() })
    }

    /// Builds the command: validates inputs and fills in defaults, labels, title and group.
    pub fn create(self, compiled: &Compiled, definition: &Definition) -> Result<CreateRun, Refusal> {
        let inputs = resolve(compiled, &self.inputs)?;
        let mut labels = compiled.labels_of_run(&inputs, self.trigger.as_ref());
        labels.extend(self.labels);
        let workflow = self.workflow.map(|(name, version)| WorkflowRef { name, version });
        let origin = Origin { by: self.by, workflow, trigger: self.trigger };
        let group = match self.group {
            Some(name) => Some(named_group(definition, name)?),
            None => group(definition, &inputs, &origin)?,
        };
        Ok(CreateRun {
            inputs,
            labels,
            priority: self.priority.unwrap_or(definition.priority),
            origin,
            group,
            dedupe: self.dedupe,
            ..CreateRun::new(RunId(Uuid::now_v7()), definition.id)
        })
    }
}

/// Parses the `trigger` object that a caller sent, and sets its type to `manual`.
fn manual_trigger(given: &Raw) -> Result<Json, Refusal> {
    let Ok(Value::Object(mut trigger)) = orc_workflow::json::parse(given.get()) else {
        return Err(Refusal::invalid("/trigger", "`trigger` must be an object, such as {\"body\": {}}"));
    };
    // Callers may not set `chain`. The cluster uses that field to record which workflows led to a run, and
    // relies on it to stop endless trigger loops.
    trigger.remove("chain");
    trigger.insert("type".to_owned(), Value::from("manual"));
    Ok(Json::from(Value::Object(trigger).to_string()))
}

/// The concurrency group that the definition assigns to a run.
pub fn group(definition: &Definition, inputs: &Json, origin: &Origin) -> Result<Option<Group>, Refusal> {
    let trigger = origin.trigger.as_ref().and_then(|trigger| serde_json::from_str(trigger.as_str()).ok());
    group_of(definition, inputs, &trigger.unwrap_or(Value::Null))
        .map_err(|error| Refusal::invalid("/inputs", format!("the concurrency group: {error}")))
}

/// Computes the concurrency group for the runs of a schedule. The group expression can read the schedule's id
/// but not the scheduled time, so all runs share one group.
pub fn schedule_group(
    definition: &Definition,
    schedule: &ScheduleId,
    inputs: &Json,
) -> Result<Option<Group>, Refusal> {
    let trigger = Some(Json::from(json!({"type": "cron", "schedule": schedule.as_str()}).to_string()));
    group(definition, inputs, &Origin { trigger, ..Origin::default() })
}

/// Builds a concurrency group from the name that the caller chose and the workflow's limit.
fn named_group(definition: &Definition, name: Text) -> Result<Group, Refusal> {
    let Some(concurrency) = &definition.concurrency else {
        let refusal = Refusal::invalid("/concurrencyKey", "the workflow has no `concurrency`, so no groups");
        return Err(refusal.hint("say how many runs may be active together: `concurrency: { limit: 1 }`"));
    };
    let (limit, on_conflict) = (concurrency.limit, concurrency.on_conflict);
    Ok(Group { name, limit, on_conflict })
}

fn checked_key(name: &str, text: &str) -> Result<Text, Refusal> {
    match text.len() {
        1..=KEY_BYTES_MAX => Ok(Text::from(text)),
        _ => Err(Refusal::invalid(format!("/{name}"), format!("`{name}` has 1 to {KEY_BYTES_MAX} bytes"))),
    }
}

/// Validates the inputs of a run and adds defaults.
pub fn resolve(compiled: &Compiled, given: &Value) -> Result<Json, Refusal> {
    let inputs = compiled.inputs.resolve(given).map_err(|errors| refuse_inputs(errors.under("/inputs")))?;
    if inputs.as_str().len() > crate::tasks::create::PAYLOAD_MAX {
        let detail = format!("the inputs are longer than {} bytes", crate::tasks::create::PAYLOAD_MAX);
        return Err(Refusal::new(codes::PAYLOAD_TOO_LARGE, detail));
    }
    Ok(inputs)
}

fn refuse_inputs(errors: DefinitionErrors) -> Refusal {
    let detail = errors.to_string();
    Refusal::new(codes::VALIDATION_FAILED, detail).errors(crate::http::problem::definition_errors(errors))
}

impl Gateway {
    async fn plan_run(&self, call: &Call, body: &StartRun) -> Result<(CreateRun, Arc<Definition>), Refusal> {
        let mut wanted = RunRequest::of(body)?;
        let (compiled, definition) = match (&body.definition, &body.workflow) {
            (Some(definition), None) => {
                let compiled = self.definition(&call.body, definition)?;
                self.require_rules_of(&compiled.definition).await?;
                let definition = compiled.definition.clone();
                (compiled, definition)
            }
            (None, Some(name)) => {
                let illegal = |error: BadId| Refusal::invalid("/workflow", error.to_string());
                let name: WorkflowName = name.parse().map_err(illegal)?;
                self.await_consistency(call).await?;
                let stored = self.stored(&name, body.version).await?;
                wanted.workflow = Some((name, stored.version));
                (stored.compiled, stored.definition)
            }
            (Some(_), Some(_)) => {
                return Err(Refusal::invalid("/workflow", "give `definition` or `workflow`, not both"));
            }
            (None, None) => {
                let detail =
                    "a run needs `definition`, the whole workflow, or `workflow`, the name of a kept one";
                return Err(Refusal::invalid("", detail));
            }
        };
        Ok((wanted.create(&compiled, &definition)?, definition))
    }

    /// Starts a run. A repeated call with the same idempotency key gets the original answer, even if the
    /// request has become invalid in the meantime.
    pub async fn start_or_replay(
        &self,
        call: &Call,
        wanted: Result<(CreateRun, Arc<Definition>), Refusal>,
    ) -> Result<(Accepted, RunStarted), Refusal> {
        let idempotency = call.idempotency()?;
        let wanted = match wanted {
            Ok((mut create, definition)) => {
                continue_trace(call, &mut create.labels);
                let stored = create.origin.workflow.as_ref().map(|stored| &stored.name);
                let may_start = self.refuse_without_secrets(&definition, stored).await;
                may_start.map(|()| (create, definition))
            }
            Err(refusal) => Err(refusal),
        };
        let (accepted, create) = match wanted {
            Ok((create, definition)) => {
                (self.create_run(call, idempotency, create.clone(), &definition).await?, Some(create))
            }
            Err(refusal) => (self.earlier_answer(call, idempotency).await?.ok_or(refusal)?, None),
        };
        let started = self.started(&accepted, create.as_ref()).await?;
        Ok((accepted, started))
    }

    /// The answer to an earlier call with the same idempotency key, if any.
    pub async fn earlier_answer(
        &self,
        call: &Call,
        idempotency: Option<Idempotency>,
    ) -> Result<Option<Accepted>, Refusal> {
        let Some(idempotency) = idempotency else { return Ok(None) };
        let Some(outcome) = self.cluster.earlier_outcome(idempotency).await? else { return Ok(None) };
        Ok(Some(self.accepted(call, outcome).await?))
    }

    /// Creates a run. The command includes the workflow definition only if the replicated state does not
    /// contain it yet.
    pub async fn create_run(
        &self,
        call: &Call,
        idempotency: Option<Idempotency>,
        create: CreateRun,
        definition: &Arc<Definition>,
    ) -> Result<Accepted, Refusal> {
        let body = Some(definition.clone());
        let known = self.cluster.definition(&create.definition).is_some();
        let first = CreateRun { body: body.clone().filter(|_| !known), ..create.clone() };
        let outcome = self.propose_as(&call.caller, idempotency, Command::CreateRun(Box::new(first))).await?;
        if !matches!(outcome.result, Err(Rejection::DefinitionUnknown { .. })) {
            return self.accepted(call, outcome).await;
        }
        let whole = CreateRun { body, ..create };
        let outcome = self.propose_as(&call.caller, idempotency, Command::CreateRun(Box::new(whole))).await?;
        self.accepted(call, outcome).await
    }

    /// Describes the new run, or the live run with the same `dedupe` value.
    async fn started(&self, accepted: &Accepted, create: Option<&CreateRun>) -> Result<RunStarted, Refusal> {
        let Answer::Run { id, status } = accepted.answer else { return Err(unexpected(&accepted.answer)) };
        let mut deduplicated = create.is_some_and(|create| create.id != id);
        let mut earlier = create.and_then(|create| create.earlier);
        if accepted.replayed {
            // A repeated call generates a fresh run id, so the id comparison above would always report
            // deduplication. Compare log indexes instead: the call was deduplicated if its original log entry
            // did not create the run.
            self.cluster.wait_applied(accepted.rev).await?;
            let run = self.cluster.find_run(id).await?;
            deduplicated = run.as_ref().is_some_and(|run| run.created_rev != accepted.rev);
            earlier = earlier.or_else(|| run?.earlier);
        }
        let origin = earlier.as_ref().filter(|_| !deduplicated).map(crate::runs::family_view::origin);
        let started = RunStarted::of(id.to_string(), render::run_status(status));
        Ok(RunStarted { deduplicated, origin, ..started })
    }
}
