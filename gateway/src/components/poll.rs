//! Long polling for components that cannot hold a WebSocket, such as scripts.

use std::{sync::Arc, time::Duration};

use orc_actors::{ConnectError, Delivery};
use orc_api::{
    Poll, Polled, codes,
    session::{CancelOrder, DurableOrder, MessageOrder, TaskOrder},
};
use orc_domain::{Command, Failure, QueuedMessage, Rejection, StepDef, StepKind, TaskId, Token};
use orc_workflow::expression::fill_secrets;

use tokio::time::{sleep, timeout};

use crate::{
    Gateway,
    http::{
        call::Call,
        problem::Refusal,
        reply::{Answered, Reply},
    },
    render,
};

const WAIT: Duration = Duration::from_secs(30);
/// How long a poll waits until this node has applied the runs of the assigned tasks. The client gives up 5 s
/// after `wait`, so this time must be shorter.
const CATCH_UP_WITHIN: Duration = Duration::from_secs(4);
const CATCH_UP_PAUSE: Duration = Duration::from_millis(50);

/// `POST /components/{id}/poll`: answers as soon as there is a task or a message, and at the latest after
/// `wait`.
pub async fn poll(gateway: Arc<Gateway>, call: Call) -> Answered {
    let id = call.component_id()?;
    let body: Poll = call.json_or_default()?;
    gateway.fresh(&call).await?;
    let row = gateway.cluster.component(&id);
    let row = row.ok_or_else(|| Refusal::from(Rejection::ComponentUnknown { component: id.clone() }))?;
    let max = body.max.unwrap_or(row.slots).max(1) as usize;
    // The component must have time to poll again before its session expires.
    let wait_max = gateway.cluster.config().component_timeout / 2;
    let wait = body.wait.map_or(WAIT, Duration::from).min(wait_max);
    let coordinator = gateway.actors()?.coordinator.clone();
    let draining = gateway.draining();
    let polled = tokio::select! {
        polled = coordinator.poll(&id, max, wait) => polled.map_err(refuse)?,
        () = draining => orc_actors::Polled::default(),
    };
    if polled.tasks.iter().any(|delivery| gateway.lacks_step_of(delivery.task.id)) {
        // This node has not applied the run of an assigned task yet. It must wait for the run instead of
        // refusing the poll: other items that the poll has taken would be lost, and an election must not cost
        // the task an attempt.
        let catch_up = async {
            while gateway.cluster.read_barrier().await.is_err() {
                sleep(CATCH_UP_PAUSE).await;
            }
        };
        if timeout(CATCH_UP_WITHIN, catch_up).await.is_err() {
            tracing::warn!(component = %id, "this node is behind the leader: its assigned tasks are returned");
        }
    }
    Ok(Reply::json(&gateway.show_polled(polled)))
}

/// `POST /components/{id}/heartbeat`
pub async fn heartbeat(gateway: Arc<Gateway>, call: Call) -> Answered {
    let id = call.component_id()?;
    if gateway.actors()?.coordinator.heartbeat(&id).await {
        return Ok(Reply::nothing());
    }
    gateway.fresh(&call).await?;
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
    fn show_polled(&self, polled: orc_actors::Polled) -> Polled {
        Polled {
            time: Some(self.cluster.now().0),
            tasks: polled.tasks.iter().filter_map(|delivery| self.task_order(delivery)).collect(),
            messages: polled.messages.iter().map(message_order).collect(),
            cancels: polled.cancels.iter().map(cancel_order).collect(),
            durable: polled.durable.iter().filter_map(|message| durable_order(message)).collect(),
        }
    }

    /// Converts an attempt to the message for its component, with secrets filled in. Returns `None` if the
    /// attempt has ended. If this node lacks a secret or the run, it fails the attempt and returns `None`.
    pub fn task_order(&self, delivery: &Delivery) -> Option<TaskOrder> {
        let (id, place) = (delivery.task.id, self.step_of(delivery.task.id));
        if id.step().is_some() && place.is_none() {
            // Without the definition of the step, its secrets cannot be filled in, so the attempt fails. If
            // the run has ended in the meantime, the cluster rejects this failure as stale.
            let message = format!("{} does not know the task's run", self.cluster.node());
            self.give_back(id, delivery.token, Failure::new(codes::NOT_READY, message));
            return None;
        }
        let step = place
            .as_ref()
            .and_then(|(definition, block, step)| definition.block(*block).get(usize::from(*step)));
        let name = step.map(|step| step.id.to_string());
        let mut order = crate::tasks::view::order(&delivery.task, delivery.token, name)?;
        if let Some(StepDef { kind: StepKind::Task { config, .. }, .. }) = step {
            match fill_secrets(config, &delivery.task.payload, |name| self.secrets.get(name)) {
                Ok(Some(filled)) => order.payload = render::raw(&filled),
                Ok(None) => {}
                Err(secret) => {
                    self.give_back(id, delivery.token, self.lacks_secret(&secret));
                    return None;
                }
            }
        }
        Some(order)
    }

    /// Whether the task belongs to a run that this node has not applied yet or has already deleted.
    fn lacks_step_of(&self, task: TaskId) -> bool {
        task.step().is_some() && self.step_of(task).is_none()
    }

    fn lacks_secret(&self, secret: &str) -> Failure {
        let message = format!(
            "node-{} has no secret {secret}: set ORC_SECRET_{secret}, or put {secret}=... into the file of \
             --secrets-file, on every node",
            self.cluster.node().0
        );
        tracing::warn!("{message}");
        Failure::new(codes::SECRET_MISSING, message)
    }

    /// Fails an attempt that this node cannot deliver. The task is retried, possibly through another node.
    fn give_back(&self, task: TaskId, token: Token, failure: Failure) {
        let Ok(actors) = self.actors() else { return };
        let proposer = actors.proposer.clone();
        let command = Command::FailTask { task, token, failure, retryable: true, retry_after: None };
        tokio::spawn(async move { proposer.decide(command, || true).await });
    }
}

pub fn cancel_order(cancel: &orc_actors::Cancel) -> CancelOrder {
    CancelOrder { task_id: cancel.task.to_string(), token: cancel.token.0, reason: cancel.reason.to_string() }
}

pub fn message_order(message: &orc_actors::Message) -> MessageOrder {
    MessageOrder {
        message_id: message.id.to_string(),
        message_type: message.kind.to_string(),
        payload: render::one_line(&message.payload),
        reply_before: message.reply_before.0,
    }
}

/// Converts a durable message to the message for its component. Returns `None` if the message is not assigned
/// to a session.
pub fn durable_order(message: &QueuedMessage) -> Option<DurableOrder> {
    let delivery = message.delivery.as_ref()?;
    Some(DurableOrder {
        message_id: message.id.to_string(),
        message_type: message.kind.to_string(),
        payload: render::one_line(&message.payload),
        number: message.number,
        token: delivery.token.0,
        round: delivery.round,
        delivery: message.deliveries,
    })
}
