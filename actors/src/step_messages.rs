//! Sends a step's message to a component, and converts the reply into the step's result.

use std::time::Duration;

use orc_domain::{ComponentId, Failure, Json, RunId, StepIx, StepStatus, Text, Work};
use serde::Deserialize;

use crate::{
    MessageError, Outgoing, component_coordinator::CoordinatorHandle, interfaces::ReplicatedState,
    send_queue::Recipient,
};

/// How often to check whether a step is still waiting for the reply to its message.
const STEP_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The reply timeout for steps that do not set their own.
const REPLY_WITHIN: Duration = Duration::from_secs(30);

const REPLY_BYTES_MAX: usize = 1 << 20;

/// Sends the message of a step and returns the reply. Returns `None` if the step ends first.
pub(crate) async fn await_reply(
    state: &dyn ReplicatedState,
    coordinator: &CoordinatorHandle,
    run: RunId,
    step: StepIx,
) -> Option<Result<Json, Failure>> {
    let (message, within) = request(state, run, step)?;
    let step_ended = async {
        while request(state, run, step).is_some() {
            tokio::time::sleep(STEP_CHECK_INTERVAL).await;
        }
    };
    tokio::select! {
        biased;
        reply = send(coordinator, &message, within) => Some(reply.and_then(within_limit)),
        () = step_ended => None,
    }
}

/// Returns the message of a step and the time left for its reply. Returns `None` if the step does not await a
/// reply.
pub(crate) fn request(state: &dyn ReplicatedState, run: RunId, index: StepIx) -> Option<(Json, Duration)> {
    let run = state.run(&run)?;
    let step = run.steps.get(usize::from(index)).filter(|step| step.status == StepStatus::Running)?;
    let Some(Work::Message(request)) = step.work.as_deref() else { return None };
    let left = step.wakes_at.map_or(REPLY_WITHIN, |until| until.since(state.now()));
    Some((request.clone(), left.max(Duration::from_millis(1))))
}

pub(crate) fn recipient(request: &Json) -> Recipient {
    serde_json::from_str::<Request>(request.as_str()).ok()?.component
}

/// The message described by the step's config.
#[derive(Deserialize)]
struct Request {
    component: Option<String>,
    #[serde(default, rename = "type")]
    kind: String,
    payload: Option<Box<serde_json::value::RawValue>>,
}

/// Sends a message to the named component and returns its reply. If no component is named, broadcasts the
/// message and returns all replies.
async fn send(coordinator: &CoordinatorHandle, request: &Json, within: Duration) -> Result<Json, Failure> {
    let unsendable = |why: String| Failure::new("MESSAGE_UNSENDABLE", why);
    let request: Request =
        serde_json::from_str(request.as_str()).map_err(|error| unsendable(error.to_string()))?;
    let payload = request.payload.map_or_else(Json::null, |payload| Json::from(payload.get()));
    let message = Outgoing { kind: Text::from(request.kind), payload, timeout: within };
    match request.component {
        Some(component) => {
            let component: ComponentId = component.parse().map_err(|bad| unsendable(format!("{bad}")))?;
            coordinator.send(&component, message).await.map_err(|error| failure(&error))
        }
        None => {
            let replies = coordinator.broadcast(message).await;
            let entry = |(component, reply): (ComponentId, Result<Json, MessageError>)| {
                let name = serde_json::Value::from(component.as_str());
                match reply {
                    Ok(payload) => format!("{{\"componentId\":{name},\"payload\":{}}}", payload.as_str()),
                    Err(error) => {
                        let failure = failure(&error);
                        let error =
                            serde_json::json!({ "code": &*failure.code, "message": &*failure.message });
                        format!("{{\"componentId\":{name},\"error\":{error}}}")
                    }
                }
            };
            let responses: Vec<String> = replies.into_iter().map(entry).collect();
            Ok(Json::from(format!("{{\"responses\":[{}]}}", responses.join(","))))
        }
    }
}

/// Rejects an oversized reply. Without this limit, the combined replies to a broadcast might not fit into a
/// log entry.
fn within_limit(reply: Json) -> Result<Json, Failure> {
    match reply.as_str().len() {
        0..=REPLY_BYTES_MAX => Ok(reply),
        bytes => {
            let message = format!("the reply has {bytes} bytes, a step takes at most {REPLY_BYTES_MAX}");
            Err(Failure::new("RESULT_TOO_LARGE", message))
        }
    }
}

fn failure(error: &MessageError) -> Failure {
    let code = match error {
        MessageError::ComponentUnknown { .. } => "COMPONENT_UNKNOWN",
        MessageError::ComponentDisconnected { .. } | MessageError::ConnectionBroke { .. } => {
            "COMPONENT_DISCONNECTED"
        }
        MessageError::ComponentTimeout { .. } => "COMPONENT_TIMEOUT",
        MessageError::QueueFull { .. } => "QUEUE_FULL",
        MessageError::Remote(remote) => &remote.code,
        MessageError::MessageUnknown { .. } => "MESSAGE_UNKNOWN",
        MessageError::Unavailable(_) => "UNAVAILABLE",
    };
    Failure::new(code, error.to_string())
}
