//! Finds the checkpoint of a task, and keeps all other callers from reading it.

use std::sync::Arc;

use orc_api::{FindCheckpoint, codes};
use orc_domain::{Artifact, Rejection, Rules, State, Token};
use orc_services::artifacts::checkpoints::describe;

use crate::{
    Gateway,
    access::Caller,
    http::{
        call::Call,
        problem::Refusal,
        reply::{Answered, Reply},
    },
};

/// `POST /tasks/{id}/checkpoints/find`
pub async fn find(gateway: Arc<Gateway>, call: Call) -> Answered {
    let (task, wanted): (_, FindCheckpoint) = (call.task_id()?, call.json()?);
    let token = Token(wanted.token);
    gateway.cluster.read_barrier().await?;
    gateway.check_attempt(&call.caller, task, Some(token))?;
    check_rules(&gateway)?;
    let find = move |state: &State| {
        if !state.tasks.get(&task).is_some_and(|row| row.is_current(token)) {
            return Err(Rejection::StaleAttempt { task, token });
        }
        Ok(describe(&state.continuation(task, wanted.session.as_deref())?))
    };
    Ok(Reply::json(&gateway.cluster.inspect(find).await??))
}

pub(super) fn check_rules(gateway: &Gateway) -> Result<(), Refusal> {
    if gateway.cluster.rules() >= Rules::V5 {
        return Ok(());
    }
    let refusal = Refusal::new(codes::INVALID_TRANSITION, "the cluster's rules are too old for checkpoints");
    Err(refusal.hint("run `orc cluster upgrade`"))
}

/// A checkpoint contains secrets, so no role may read it. Unless access is on, any caller can pose as a worker.
pub(super) async fn check_reader(
    gateway: &Gateway,
    caller: &Caller,
    file: Arc<Artifact>,
) -> Result<(), Refusal> {
    let (id, worker) = (file.id(), gateway.enforces().then(|| caller.name().unwrap_or_default().to_owned()));
    if gateway.cluster.inspect(move |state| state.task_needs_checkpoint(worker.as_deref(), &file)).await? {
        return Ok(());
    }
    let detail = format!("{id} is a checkpoint, which only the running tasks of its run may read");
    Err(Refusal::new(codes::FORBIDDEN, detail).hint("`orc runs transcript` shows what the agent did"))
}
