//! A hook with `signal` or `cancel`, which acts on the live runs of a concurrency group.

use orc_actors::plan::request::resolve;
use orc_api::codes;
use orc_domain::{
    Command, DeliveryResult, Idempotency, IdempotencyKey, Json, Rejection, RunId, State, Text, WorkflowName,
};
use orc_services::replica::Stored;
use orc_workflow::{
    definition::triggers::Forward,
    expression::{group_of, text_before_run},
};
use serde_json::Value;

use super::{Handled, delivery::Delivery, ignored, payload::Payload};
use crate::{Gateway, http::problem::Refusal, runs::within, tasks::create::PAYLOAD_MAX};

/// A shortened body leaves this much of a signal's size to the list of its gaps.
const OMITTED_BYTES: usize = 4096;

pub(super) async fn to_runs(
    gateway: &Gateway,
    delivery: &Delivery<'_>,
    name: &WorkflowName,
    stored: &Stored,
    forward: &Forward,
) -> Result<Handled, Refusal> {
    let group = group(stored, forward, &Value::Object(delivery.trigger()))?;
    let (workflow, wanted) = (name.clone(), group.clone());
    gateway.cluster.read_barrier().await?;
    let members = move |state: &State| {
        (state.members_of(&Text::from(workflow.as_str()), &wanted), has_debounced(state, &workflow, &wanted))
    };
    let (runs, is_held_back) = gateway.cluster.inspect(members).await?;
    let (of_delivery, mut reached, mut refusal) = (delivery.idempotency(name), Vec::new(), None);
    // A body that is too large for a signal is no error if the group has no run.
    let signal = match &forward.signal {
        Some(name) if !runs.is_empty() => Some((name.clone(), signal_data(delivery)?)),
        _ => None,
    };
    for &run in &runs {
        let command = match signal.clone() {
            Some((name, data)) => Command::SignalRun { run, name, data },
            None => {
                Command::CancelRun { run, reason: format!("cancelled by the hook {}", delivery.hook).into() }
            }
        };
        let outcome = gateway.propose(of_delivery.map(|own| for_run(own, run)), command).await?;
        if !matches!(outcome.result, Err(Rejection::RunNotLive { .. })) {
            match gateway.accepted(delivery.call, outcome).await {
                Ok(_) => reached.push(run),
                // A queued run with a full mailbox must not keep the signal from the run ahead of it.
                Err(refused) => refusal = Some(refused),
            }
        }
    }
    if let Some(refusal) = refusal {
        return Err(refusal);
    }
    // The sender must not take its delivery for done, and the list of deliveries must show the failure.
    if is_held_back && (reached.is_empty() || forward.signal.is_none()) {
        let detail =
            format!("`debounce` holds back a run of the group `{group}`, which this delivery cannot reach");
        return Err(Refusal::new(codes::CONCURRENCY_CONFLICT, detail)
            .hint("send the delivery again once that run has started"));
    }
    if reached.is_empty() {
        return Ok(ignored(&format!("the group `{group}` has no live run")));
    }
    if of_delivery.is_some() {
        // This command only stores the delivery's own key, so that a repetition reaches no later run.
        gateway.propose(of_delivery, Command::AdvanceTime).await?;
    }
    let verb = if forward.signal.is_some() { "signalled" } else { "cancelled" };
    let ids: Vec<String> = reached.iter().map(RunId::to_string).collect();
    Ok(Handled {
        result: DeliveryResult::Forwarded,
        run: reached.pop(),
        ..ignored(&format!("{verb} {}", ids.join(", ")))
    })
}

fn group(stored: &Stored, forward: &Forward, trigger: &Value) -> Result<Text, Refusal> {
    let inputs = resolve(&stored.compiled, &Value::Null).unwrap_or_else(|_| Json::from("{}".to_owned()));
    let name = match &forward.group {
        Some(template) => text_before_run(template, &stored.definition, &inputs, trigger).map(Text::from),
        None => group_of(&stored.definition, &inputs, trigger)
            .map(|group| group.map(|group| group.name).unwrap_or_default()),
    };
    name.map_err(|error| {
        Refusal::new(codes::VALIDATION_FAILED, format!("the hook's group does not fit this call: {error}"))
            .hint("give the hook a `group` for its own body, or a `filter` that excludes this call")
    })
}

fn has_debounced(state: &State, workflow: &WorkflowName, group: &Text) -> bool {
    let held = state.debounced_runs(workflow);
    held.iter().any(|run| run.last.create.group.as_ref().is_some_and(|own| own.name == *group))
}

/// A signal has less room than the trigger of a run.
fn signal_data(delivery: &Delivery<'_>) -> Result<Json, Refusal> {
    data_of(&delivery.payload)
        .or_else(|refusal| data_of(&delivery.payload.shortened(PAYLOAD_MAX - OMITTED_BYTES).ok_or(refusal)?))
}

/// The step that takes the signal has no `trigger.omitted`, so a shortened body names its own gaps.
fn data_of(payload: &Payload) -> Result<Json, Refusal> {
    let mut body = payload.body.clone();
    if let Some(fields) = body.as_object_mut().filter(|_| !payload.omitted.is_empty()) {
        fields.insert("orc.omitted".to_owned(), Value::from(payload.omitted.clone()));
    }
    within(&body.to_string(), "a signal's data")
}

fn for_run(own: Idempotency, run: RunId) -> Idempotency {
    Idempotency {
        key: IdempotencyKey((u128::from_be_bytes(own.key.0) ^ run.0.as_u128()).to_be_bytes()),
        ..own
    }
}
