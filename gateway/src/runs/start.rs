//! `POST /runs`: compiles the given definition or finds a stored one, checks the inputs, and creates the run.

use std::sync::Arc;

use orc_actors::plan::{PlanError, request::RunRequest};
use orc_api::{AwaitedRun, Raw, RunStarted, SignalOrStart, StartQuery, StartRun, codes, paths};
use orc_domain::{
    Answer, BadId, Command, CreateRun, Definition, Idempotency, Json, Priority, Rejection, StartedBy, Text,
    WorkflowName,
};
use serde_json::Value;
use tokio::time::Instant;
use warp::http::header;

use crate::{
    Gateway,
    http::{
        access::{Accepted, unexpected},
        call::Call,
        problem::{Refusal, definition_errors},
        reply::{Answered, Reply},
    },
    render,
    runs::{trace::continue_trace, wait_time},
};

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
            Reply::json(&AwaitedRun::from(gateway.wait_for_run(&call, *id, deadline).await?))
        }
        _ => Reply::json(&gateway.links.started(&started)).rev(accepted.rev),
    };
    Ok(created(reply, &started).replayed(accepted.replayed))
}

/// `POST /signals/{name}`: one log entry signals the live run of a key, or starts a run that has the signal.
pub async fn signal_or_start(gateway: Arc<Gateway>, call: Call) -> Answered {
    let body: SignalOrStart = call.json()?;
    let signal = super::signal_of(&call, body.data.as_ref())?;
    if body.run.dedupe.is_none() {
        let refusal =
            Refusal::invalid("/run/dedupe", "the run needs a `dedupe` key, which selects the run to signal");
        return Err(refusal.hint("to signal a run by its id, use `POST /runs/{id}/signals/{name}`"));
    }
    let wanted = gateway.plan_run(&call, &body.run).await;
    let wanted = wanted
        .map(|(create, definition)| (CreateRun { signal: Some(Box::new(signal)), ..create }, definition));
    let (accepted, started) = gateway.start_or_replay(&call, wanted).await?;
    Ok(created(Reply::json(&gateway.links.started(&started)).rev(accepted.rev), &started)
        .replayed(accepted.replayed))
}

/// Adds the run's location to a reply. The status is 201 for a new run and 200 for a deduplicated run.
pub fn created(reply: Reply, started: &RunStarted) -> Reply {
    let location = paths::fill(paths::RUN, &started.run_id);
    if started.deduplicated { reply.header(header::LOCATION, &location) } else { reply.created(&location) }
}

fn run_request(body: &StartRun) -> Result<RunRequest, Refusal> {
    let inputs = match &body.inputs {
        Some(raw) => {
            orc_workflow::json::parse(raw.get()).map_err(|error| Refusal::bad_request(error.to_string()))?
        }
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

fn checked_key(name: &str, text: &str) -> Result<Text, Refusal> {
    match text.len() {
        1..=KEY_BYTES_MAX => Ok(Text::from(text)),
        _ => Err(Refusal::invalid(format!("/{name}"), format!("`{name}` has 1 to {KEY_BYTES_MAX} bytes"))),
    }
}

impl From<PlanError> for Refusal {
    fn from(error: PlanError) -> Self {
        let detail = error.to_string();
        match error {
            PlanError::Invalid { pointer, .. } => Refusal::invalid(pointer, detail),
            PlanError::Malformed(_) => Refusal::bad_request(detail),
            PlanError::Inputs(errors) => {
                Refusal::new(codes::VALIDATION_FAILED, detail).errors(definition_errors(errors))
            }
            PlanError::InputsTooLarge => Refusal::new(codes::PAYLOAD_TOO_LARGE, detail),
            PlanError::ResultsTooLarge => Refusal::new(codes::PAYLOAD_TOO_LARGE, detail)
                .hint("repeat more steps: `failedOnly: false`, or an earlier `fromStep`"),
            PlanError::SignalsTooLarge => Refusal::new(codes::PAYLOAD_TOO_LARGE, detail).hint(
                "use `orc runs rerun`, and send the signals again: the events of the run have their data",
            ),
            PlanError::RepeatsEffects(_) => Refusal::new(codes::INVALID_TRANSITION, detail).hint(
                "retry the latest retry of this run, if it has one. `orc runs rerun` repeats all steps",
            ),
            PlanError::NoGroups => Refusal::invalid("/concurrencyKey", detail)
                .hint("say how many runs may be active together: `concurrency: { limit: 1 }`"),
            PlanError::NoTask(_) => {
                Refusal::invalid("/stepInput", detail).hint("change its `inputs` instead")
            }
            PlanError::DebounceKey(_) => Refusal::new(codes::VALIDATION_FAILED, detail)
                .hint("change the key, or exclude such events with the trigger's `filter`"),
            PlanError::Read(error) => error.into(),
        }
    }
}

impl Gateway {
    async fn plan_run(&self, call: &Call, body: &StartRun) -> Result<(CreateRun, Arc<Definition>), Refusal> {
        let mut wanted = run_request(body)?;
        let (compiled, definition) = match (&body.definition, &body.workflow) {
            (Some(definition), None) => {
                let compiled = self.definition(&call.body, definition).await?;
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
                let may_start = self.secrets.require_for(&definition, &create.origin).await;
                may_start.map(|()| (create, definition)).map_err(Refusal::from)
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
        let Some(outcome) =
            self.cluster.earlier_outcome([call.caller.own_key(idempotency), idempotency]).await?
        else {
            return Ok(None);
        };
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
        let origin = earlier.as_ref().filter(|_| !deduplicated).map(crate::render::runs::family_view::origin);
        let started = RunStarted::of(id.to_string(), render::run_status(status));
        Ok(RunStarted { deduplicated, origin, ..started })
    }
}
