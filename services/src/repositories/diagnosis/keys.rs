//! Lets workers try their key for the model. A message needs no slot, and no right of the worker's token.

use std::{collections::BTreeSet, time::Duration};

use futures::future::join_all;
use orc_actors::{CoordinatorHandle, Outgoing};
use orc_api::abilities::KEY_MESSAGE;
use orc_domain::{ComponentId, Json};
use orc_internal::model_key::KeyVerdict;

use super::findings::Findings;

/// Each worker makes one request to the provider.
const WORKERS_MAX: usize = 50;
/// A worker waits 10 s for the provider.
const REPLY_WITHIN: Duration = Duration::from_secs(15);

pub(super) async fn check(
    coordinator: &CoordinatorHandle,
    workers: &BTreeSet<ComponentId>,
    findings: &mut Findings,
) {
    let asked: Vec<_> = workers.iter().take(WORKERS_MAX).map(|id| ask(coordinator, id)).collect();
    let verdicts = join_all(asked).await;
    let count = verdicts.len();
    for (id, verdict) in workers.iter().zip(verdicts) {
        match verdict {
            KeyVerdict::Accepted => {}
            KeyVerdict::Unusable(reason) => {
                let fix = "start it again with a valid ANTHROPIC_API_KEY, and with the ANTHROPIC_BASE_URL of that key";
                findings.fail("key", format!("the key of {id} does not work: {reason}"), fix);
            }
            KeyVerdict::Unknown(reason) => {
                let fix = "try it on the worker's machine: claude -p hello";
                findings.warn("key", format!("the key of {id} is unconfirmed: {reason}"), fix);
            }
        }
    }
    if count > 0 {
        findings.pass("key", format!("the model's API accepts the keys (workers asked: {count})"));
    }
}

async fn ask(coordinator: &CoordinatorHandle, worker: &ComponentId) -> KeyVerdict {
    let message = Outgoing { kind: KEY_MESSAGE.into(), payload: Json::from("null"), timeout: REPLY_WITHIN };
    match coordinator.send(worker, message).await {
        Ok(reply) => serde_json::from_str(reply.as_str())
            .unwrap_or_else(|_| KeyVerdict::Unknown("the worker's reply is unreadable".to_owned())),
        Err(error) => KeyVerdict::Unknown(error.to_string()),
    }
}
