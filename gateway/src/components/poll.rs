//! Long polling for components that cannot hold a WebSocket, such as scripts.

use std::{sync::Arc, time::Duration};

use orc_actors::ConnectError;
use orc_api::{Poll, PolledWithSetup};
use orc_domain::{Rejection, TaskId, Unavailable};
use tokio::time::{sleep, timeout};

use crate::{
    Gateway,
    components::orders::{cancel_order, durable_order, message_order},
    http::{
        call::{Call, Consistency},
        problem::Refusal,
        reply::{Answered, Reply},
    },
};

const WAIT: Duration = Duration::from_secs(30);
/// If this node lags, a poll may receive a task whose run is still unknown here. This timeout limits how long
/// the poll waits for the node to catch up. It must be less than 5 s, because the client gives up 5 s after
/// its requested `wait` has elapsed.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(4);
const CATCH_UP_PAUSE: Duration = Duration::from_millis(50);

/// `POST /components/{id}/poll`: answers as soon as there is a task or a message, or when `wait` has elapsed.
pub async fn poll(gateway: Arc<Gateway>, call: Call) -> Answered {
    let id = call.component_id()?;
    let body: Poll = call.json_or_default()?;
    gateway.await_consistency(&call).await?;
    let row = gateway.cluster.component(&id);
    let row = row.ok_or_else(|| Refusal::from(Rejection::ComponentUnknown { component: id.clone() }))?;
    gateway.check_poll(&call.caller, &row).await?;
    let max = body.max.unwrap_or(row.slots).max(1) as usize;
    // Wait for at most half of the session timeout, so that the component can poll again before its session
    // expires.
    let wait_max = gateway.cluster.config().component_timeout / 2;
    let wait = body.wait.map_or(WAIT, Duration::from).min(wait_max);
    let _prompt = gateway.cluster.apply_promptly();
    let coordinator = gateway.actors()?.coordinator.clone();
    let draining = gateway.draining();
    let polled = tokio::select! {
        polled = coordinator.poll(&id, max, wait) => polled.map_err(refuse)?,
        () = draining => orc_actors::Polled::default(),
        () = gateway.isolated(Consistency::Linearizable) => return Err(Unavailable::NoLeader.into()),
    };
    if polled.tasks.iter().any(|delivery| gateway.lacks_step_of(delivery.task.id)) {
        // An assigned task belongs to a run that this node does not know yet, so catch up with the leader.
        // Returning an error would lose the other tasks and messages in this poll. Retry the read barrier, so
        // that a leader election does not make the task's attempt fail.
        let catch_up = async {
            while gateway.cluster.read_barrier().await.is_err() {
                sleep(CATCH_UP_PAUSE).await;
            }
        };
        if timeout(CATCH_UP_TIMEOUT, catch_up).await.is_err() {
            tracing::warn!(component = %id, "this node is behind the leader: its assigned tasks are returned");
        }
    }
    Ok(Reply::json(&gateway.show_polled(polled).await))
}

/// `POST /components/{id}/heartbeat`
pub async fn heartbeat(gateway: Arc<Gateway>, call: Call) -> Answered {
    let id = call.component_id()?;
    gateway.check_owner(&call.caller, &id)?;
    if gateway.actors()?.coordinator.heartbeat(&id).await {
        return Ok(Reply::nothing());
    }
    gateway.await_consistency(&call).await?;
    if gateway.cluster.component(&id).is_none() {
        return Err(Rejection::ComponentUnknown { component: id }.into());
    }
    let refusal = Refusal::not_found(format!("component {id} is not connected"));
    Err(refusal.hint(format!("connect it: POST /api/v1/components/{id}/poll")))
}

pub fn refuse(error: ConnectError) -> Refusal {
    match error {
        ConnectError::Rejected(rejection) => rejection.into(),
        ConnectError::Unavailable(unavailable) => unavailable.into(),
    }
}

impl Gateway {
    async fn show_polled(&self, polled: orc_actors::Polled) -> PolledWithSetup {
        let mut shown = PolledWithSetup::default();
        for delivery in &polled.tasks {
            if let Some(mut order) = self.task_order(delivery).await {
                order.credential = self.task_credential(delivery.task.id, delivery.token);
                shown.tasks.push(order);
            }
        }
        shown.time = self.cluster.now().0;
        shown.messages = polled.messages.iter().map(message_order).collect();
        shown.cancels = polled.cancels.iter().map(cancel_order).collect();
        shown.durable = polled.durable.iter().filter_map(|message| durable_order(message)).collect();
        shown
    }

    /// Whether the task belongs to a run that is missing on this node. Either the node is lagging, or the run
    /// has been deleted.
    fn lacks_step_of(&self, task: TaskId) -> bool {
        task.step().is_some() && self.step_of(task).is_none()
    }
}
