//! `POST /hooks/{workflow}/{hook}`: a webhook that starts a run of a workflow. Callers authenticate with the
//! hook's secret. Runs can read neither the secret nor the authentication headers.

use std::sync::Arc;

use hmac::{Hmac, Mac};
use orc_api::{self, HookAnswered, codes, paths};
use orc_domain::{Answer, Idempotency, IdempotencyKey, Json, StartedBy, WorkflowName};
use serde_json::{Map, Value, json};
use sha2::{Digest, Sha256};

use crate::{
    Gateway,
    cluster::secrets::how_to_set,
    http::{
        access::{Accepted, unexpected},
        call::Call,
        json,
        problem::Refusal,
        reply::{Answered, Reply},
    },
    runs::start::RunRequest,
};
use orc_workflow::definition::triggers::WebhookTrigger;

const SIGNATURE: &str = "x-hub-signature-256";
/// The header in which GitLab sends the webhook's secret. The secret takes the place of a signature.
const TOKEN: &str = "x-gitlab-token";
/// GitHub's older body format is a form with the JSON in its `payload` field.
const FORM: &str = "application/x-www-form-urlencoded";
/// The headers that can carry a delivery id. A repeated delivery does not start a second run.
const DELIVERY: [&str; 4] = ["x-github-delivery", "webhook-id", "x-delivery-id", "idempotency-key"];
/// The headers that can carry the event type.
const EVENT: [&str; 3] = ["x-github-event", "x-gitlab-event", "x-event"];
/// Headers whose names contain one of these parts are hidden from runs.
const HIDDEN: [&str; 5] = ["signature", "token", "secret", "auth", "key"];

/// Starts a run that receives the webhook request as its `trigger`, unless the hook's filter excludes the
/// request.
pub async fn receive(gateway: Arc<Gateway>, call: Call) -> Answered {
    let (workflow, hook) = (call.param("workflow")?, call.param("hook")?);
    let unknown = || Refusal::not_found(format!("there is no hook {workflow}/{hook}"));
    let name: WorkflowName = workflow.parse().map_err(|_| unknown())?;
    gateway.await_consistency(&call).await?;
    if gateway.cluster.workflow(&name).is_none() {
        return Err(unknown());
    }
    let stored = gateway.stored(&name, None).await?;
    let found = stored.compiled.triggers.webhooks.iter().find(|known| known.id == hook);
    let hook = found.ok_or_else(unknown)?;
    gateway.verify(&call, hook)?;
    let idempotency = delivery(&call).map(|id| idempotency(&name, hook, id, &call.body));
    if let Some(accepted) = gateway.earlier_answer(&call, idempotency).await? {
        // A repeated delivery gets the original answer, even if the workflow has changed since.
        return started(&accepted);
    }
    gateway.has_room()?;
    let trigger = trigger(&call, hook)?;
    if let Some(filter) = &hook.filter {
        let passes = orc_workflow::expression::filter(filter, &trigger).map_err(|error| {
            Refusal::new(
                codes::VALIDATION_FAILED,
                format!("the hook's filter does not fit this call: {error}"),
            )
            .hint("where a field may be missing, ask first: has(trigger.body.action) && ...")
        })?;
        if !passes {
            return Ok(Reply::json(&HookAnswered { started: false, run_id: None }));
        }
    }
    gateway.refuse_without_secrets(&stored.definition).await?;
    let wanted = RunRequest {
        workflow: Some((name.clone(), stored.version)),
        by: StartedBy::Webhook(hook.id.as_str().into()),
        trigger: Some(Json::from(Value::Object(trigger).to_string())),
        ..RunRequest::default()
    };
    let create = wanted.create(&stored.compiled, &stored.definition)?;
    started(&gateway.create_run(&call, idempotency, create, &stored.definition).await?)
}

fn started(accepted: &Accepted) -> Answered {
    let Answer::Run { id, .. } = accepted.answer else { return Err(unexpected(&accepted.answer)) };
    let answered = HookAnswered { started: true, run_id: Some(id.to_string()) };
    let reply = Reply::json(&answered).created(&paths::fill(paths::RUN, &id.to_string()));
    Ok(reply.rev(accepted.rev).replayed(accepted.replayed))
}

impl Gateway {
    fn verify(&self, call: &Call, hook: &WebhookTrigger) -> Result<(), Refusal> {
        let name = &hook.secret;
        let secret = self.secrets.get(name).filter(|secret| !secret.is_empty()).ok_or_else(|| {
            Refusal::new(
                codes::SECRET_MISSING,
                format!("this node has no secret {name}, which the hook is signed with"),
            )
            .hint(how_to_set(name))
        })?;
        let signature = call.headers.get(SIGNATURE).and_then(|value| value.to_str().ok());
        let token = call.headers.get(TOKEN).map(|value| value.as_bytes());
        let (fits, detail) = match (signature, token) {
            (Some(signature), _) => {
                let bytes = signature.trim().strip_prefix("sha256=").and_then(bytes_of);
                let fits = bytes.is_some_and(|bytes| mac(secret, &call.body).verify_slice(&bytes).is_ok());
                (fits, format!("the signature in {SIGNATURE} does not fit the body"))
            }
            (None, Some(token)) => {
                let proof = mac(secret, token).finalize().into_bytes();
                let fits = mac(secret, secret.as_bytes()).verify_slice(&proof).is_ok();
                (fits, format!("the token in {TOKEN} is not the hook's secret"))
            }
            (None, None) => {
                (false, format!("the call has no signature in {SIGNATURE} and no token in {TOKEN}"))
            }
        };
        if fits {
            return Ok(());
        }
        Err(Refusal::new(codes::UNAUTHENTICATED, detail)
            .hint("sign the body with the hook's secret: sha256=<HMAC-SHA256 in hexadecimal digits>"))
    }
}

/// Computes an HMAC. Callers compare it with `verify_slice`, which takes constant time.
fn mac(secret: &str, of: &[u8]) -> Hmac<Sha256> {
    let mut mac = Hmac::<Sha256>::new_from_slice(secret.as_bytes()).expect("HMAC accepts keys of any length");
    mac.update(of);
    mac
}

/// Parses the JSON in the body or in the form field `payload`. An empty body yields an empty object.
fn body(call: &Call) -> Result<Value, Refusal> {
    if call.body.iter().all(u8::is_ascii_whitespace) {
        return Ok(Value::Object(Map::new()));
    }
    if call.media_type().as_deref() != Some(FORM) {
        return call.json();
    }
    let form = std::str::from_utf8(&call.body).map_err(|_| Refusal::bad_request("the form is not ASCII"))?;
    let fields: Vec<(String, String)> = orc_api::parse_query(form).map_err(Refusal::bad_request)?;
    let payload = fields.into_iter().find(|(name, _)| name == "payload").map(|(_, text)| text);
    let missing = || {
        let refusal = Refusal::bad_request("the form has no field `payload` with the event as JSON");
        refusal.hint("send the event as application/json")
    };
    json::read(payload.ok_or_else(missing)?.as_bytes())
}

/// Builds the `trigger` object that the run's expressions can read.
fn trigger(call: &Call, hook: &WebhookTrigger) -> Result<Map<String, Value>, Refusal> {
    let body = body(call)?;
    let shown = |name: &str| {
        let chosen = name.starts_with("x-") || name == "content-type" || name == "user-agent";
        chosen && !HIDDEN.iter().any(|part| name.contains(part))
    };
    let headers: Map<String, Value> = call
        .headers
        .iter()
        .filter(|(name, _)| shown(name.as_str()))
        .filter_map(|(name, value)| Some((name.as_str().to_owned(), Value::from(value.to_str().ok()?))))
        .collect();
    let event = EVENT.iter().find_map(|name| call.headers.get(*name)?.to_str().ok());
    let trigger = json!({"type": "webhook", "hook": hook.id, "event": event, "deliveryId": delivery(call),
                         "headers": headers, "body": body});
    match trigger {
        Value::Object(trigger) => Ok(trigger),
        _ => unreachable!("the trigger is built as an object above"),
    }
}

fn delivery(call: &Call) -> Option<&str> {
    let named = DELIVERY.iter().find_map(|name| call.headers.get(*name)?.to_str().ok());
    named.filter(|id| (1..=255).contains(&id.len()))
}

fn idempotency(workflow: &WorkflowName, hook: &WebhookTrigger, delivery: &str, body: &[u8]) -> Idempotency {
    let (key, request) =
        (Sha256::digest(format!("hook\0{workflow}\0{}\0{delivery}", hook.id)), Sha256::digest(body));
    Idempotency {
        key: IdempotencyKey(std::array::from_fn(|position| key[position])),
        request: u64::from_be_bytes(std::array::from_fn(|position| request[position])),
    }
}

/// Decodes 64 hexadecimal digits.
fn bytes_of(text: &str) -> Option<Vec<u8>> {
    if text.len() != 64 || !text.is_ascii() {
        return None;
    }
    (0..32).map(|position| u8::from_str_radix(&text[2 * position..2 * position + 2], 16).ok()).collect()
}
