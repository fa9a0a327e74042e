//! `POST /tasks/{id}/awaits`: a handler reports that it waits for other work while it holds its slot.

use std::sync::Arc;

use orc_api::{ReportWait, WaitReported};
use orc_domain::{AwaitedWork, HandlerWait, Token};

use crate::{
    Gateway,
    http::{
        call::Call,
        problem::Refusal,
        reply::{Answered, Reply},
    },
};

pub async fn report(gateway: Arc<Gateway>, call: Call) -> Answered {
    let (task, body): (_, ReportWait) = (call.task_id()?, call.json()?);
    let token = Token(body.token);
    if gateway.cluster.task(&task).is_none_or(|task| !task.is_current(token)) {
        gateway.cluster.read_barrier().await?;
    }
    gateway.attempt(&call.caller, task, token)?;
    let awaited = body.id.parse().map(AwaitedWork::Run).or_else(|_| body.id.parse().map(AwaitedWork::Task));
    let awaited = awaited.map_err(|_| Refusal::invalid("/id", "`id` must name a task or a run"))?;
    let pause = gateway.actors()?.coordinator.report_wait(HandlerWait { task, token, awaited }).await;
    let mut answer = WaitReported::default();
    answer.again_after = u64::try_from(pause.as_millis()).unwrap_or(u64::MAX);
    Ok(Reply::json(&answer))
}
