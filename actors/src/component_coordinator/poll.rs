//! Serves components that poll for their orders over plain HTTP. One node stores a component's session
//! between polls, and the other nodes forward polls to that node. A polling component does not report which
//! attempts it is executing. The node therefore assumes that the component still has every delivered attempt.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::Duration,
};

use orc_domain::{
    Command, ComponentId, HeldAttempt, NodeId, Outcome, QueuedMessage, Rejection, SessionEnd, Unavailable,
};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::{
    sync::oneshot,
    time::{Instant, timeout_at},
};
use uuid::Uuid;

use super::{
    connect::{ConnectError, SessionHandle},
    order::{Cancel, Delivery, Message, Order},
    peer::{Request, Response},
    registry::SessionRegistry,
    session::Kind,
};

/// The orders that one poll returns.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Polled {
    pub tasks: Vec<Delivery>,
    pub cancels: Vec<Cancel>,
    /// Messages that need a reply.
    pub messages: Vec<Message>,
    /// Durable messages that need an acknowledgement.
    pub durable: Vec<Arc<QueuedMessage>>,
    /// The size of all payloads.
    #[serde(skip)]
    bytes: usize,
}

/// How long to wait for another node to confirm the cancellation of a poll.
const CANCEL_POLL_WITHIN: Duration = Duration::from_secs(5);
/// The maximum number of cancellations in one poll. The same limit applies to messages and to durable
/// messages.
const OTHERS_MAX: usize = 100;
/// A poll stops collecting orders when their payloads reach this size. JSON escaping at most doubles the
/// size, so the payloads still fit into one response between nodes.
const BYTES_MAX: usize = 2 << 20;

impl Polled {
    fn is_empty(&self) -> bool {
        let others = self.cancels.is_empty() && self.messages.is_empty() && self.durable.is_empty();
        self.tasks.is_empty() && others
    }

    /// Adds an order. Returns false if the order ends the session.
    fn take(&mut self, order: Order) -> bool {
        self.bytes += match &order {
            Order::Task(delivery) => delivery.task.payload.as_str().len(),
            Order::Message(message) => message.payload.as_str().len(),
            Order::Durable(message) => message.payload.as_str().len(),
            Order::Cancel(_) | Order::Bye(_) => 0,
        };
        match order {
            Order::Task(delivery) => self.tasks.push(delivery),
            Order::Cancel(cancel) => self.cancels.push(cancel),
            Order::Message(message) => self.messages.push(message),
            Order::Durable(message) => self.durable.push(message),
            Order::Bye(_) => return false,
        }
        true
    }

    fn has_room(&self, max: usize) -> bool {
        let others = [self.cancels.len(), self.messages.len(), self.durable.len()];
        self.tasks.len() < max && others.iter().all(|count| *count < OTHERS_MAX) && self.bytes < BYTES_MAX
    }
}

type PollSession = Arc<tokio::sync::Mutex<Option<SessionHandle>>>;

/// The sessions of polling components. Only one poll at a time can use a session.
#[derive(Default)]
pub(super) struct PollSessions {
    poll_sessions: Mutex<BTreeMap<ComponentId, PollSession>>,
    forwarded: Mutex<HashMap<Uuid, ForwardedPoll>>,
}

/// A poll that another node has forwarded to this node.
enum ForwardedPoll {
    /// The poll is waiting for orders. Dropping the sender ends the poll.
    Waiting { _cancel_on_drop: oneshot::Sender<()> },
    /// The poll has returned orders, but the component may not have received them.
    Answered(Instant),
    /// The cancellation arrived before the poll itself.
    Cancelled(Instant),
}

impl PollSessions {
    fn of(&self, component: &ComponentId) -> PollSession {
        self.poll_sessions.lock().entry(component.clone()).or_default().clone()
    }

    fn existing(&self, component: &ComponentId) -> Option<PollSession> {
        self.poll_sessions.lock().get(component).cloned()
    }

    /// Removes ended sessions that no poll is using. Also removes forwarded polls that are too old to be
    /// cancelled.
    pub(super) fn remove_ended_polls(&self) {
        self.forwarded.lock().retain(|_, forwarded| match forwarded {
            ForwardedPoll::Waiting { .. } => true,
            ForwardedPoll::Answered(at) | ForwardedPoll::Cancelled(at) => {
                at.elapsed() < 2 * CANCEL_POLL_WITHIN
            }
        });
        self.poll_sessions.lock().retain(|_, slot| match slot.try_lock() {
            Ok(session) => session.as_ref().is_some_and(|session| !session.link().has_ended()),
            Err(_) => true,
        });
    }
}

impl SessionRegistry {
    pub(super) async fn poll(
        self: &Arc<Self>,
        component: &ComponentId,
        max: usize,
        wait: Duration,
    ) -> Result<Polled, ConnectError> {
        // Each poll counts as a heartbeat. Limit the wait, so that the component can poll again before its
        // session times out.
        let wait = wait.min(self.state.config().component_timeout / 2);
        let row = self.state.component(component);
        let row = row.ok_or_else(|| Rejection::ComponentUnknown { component: component.clone() })?;
        let elsewhere =
            row.live_session().map(|session| session.node).filter(|node| *node != self.state.node());
        if let Some(node) = elsewhere {
            match self.poll_at(node, component, max, wait).await {
                Ok(Response::Polled(Some(polled))) => return Ok(polled),
                Err(Unavailable::Unknown) => return Err(Unavailable::Unknown.into()),
                Ok(_) | Err(_) => tracing::info!(%component, %node, "a polling component moves to this node"),
            }
        }
        let deadline = Instant::now() + wait;
        let slot = self.poll_sessions.of(component);
        let Ok(mut slot) = timeout_at(deadline, slot.lock()).await else { return Ok(Polled::default()) };
        if slot.as_ref().is_none_or(|session| session.link().has_ended()) {
            *slot = None;
            *slot = Some(self.open_poll_session(component).await?);
        }
        Ok(self.without_requeued(component, collect(&mut slot, max, deadline).await))
    }

    /// Removes durable messages from a poll's result if they have been requeued in the meantime. These
    /// messages will be delivered again.
    fn without_requeued(&self, component: &ComponentId, mut polled: Polled) -> Polled {
        if !polled.durable.is_empty() {
            let token = |message: &QueuedMessage| message.delivery.as_ref().map(|delivery| delivery.token);
            let queue = self.state.messages(component, QueuedMessage::WINDOW);
            let current: Vec<_> = queue.iter().filter_map(|message| token(message)).collect();
            polled.durable.retain(|message| token(message).is_some_and(|token| current.contains(&token)));
        }
        polled
    }

    /// Forwards a poll to the node that has the session. If the caller stops waiting, that node is notified.
    async fn poll_at(
        self: &Arc<Self>,
        node: NodeId,
        component: &ComponentId,
        max: usize,
        wait: Duration,
    ) -> Result<Response, Unavailable> {
        let id = Uuid::new_v4();
        let request = Some(Request::Forgo { component: component.clone(), id });
        let mut cancellation = PollCancellation { registry: self.clone(), node, request };
        let answer =
            self.ask(node, &Request::Poll { component: component.clone(), max, wait, id }, wait).await;
        if !matches!(answer, Err(Unavailable::Unknown)) {
            cancellation.request = None;
        }
        answer
    }

    /// Serves a poll that another node has forwarded. The poll ends early if that node cancels it.
    pub(super) async fn poll_for(
        self: &Arc<Self>,
        id: Uuid,
        component: &ComponentId,
        max: usize,
        wait: Duration,
    ) -> Option<Polled> {
        let (cancel_on_drop, cancelled) = oneshot::channel();
        {
            let mut forwarded = self.poll_sessions.forwarded.lock();
            if forwarded.remove(&id).is_some() {
                return None; // the cancellation arrived before the poll
            }
            forwarded.insert(id, ForwardedPoll::Waiting { _cancel_on_drop: cancel_on_drop });
        }
        let polled = tokio::select! {
            polled = self.poll_here(component, max, wait) => polled,
            _ = cancelled => None,
        };
        let mut forwarded = self.poll_sessions.forwarded.lock();
        let was_cancelled = forwarded.remove(&id).is_none();
        if polled.as_ref().is_some_and(|polled| !polled.is_empty()) {
            match was_cancelled {
                true => self.redeliver_orders(component), // cancelled while collecting the orders
                false => drop(forwarded.insert(id, ForwardedPoll::Answered(Instant::now()))),
            }
        }
        polled
    }

    /// Cancels a forwarded poll. If the poll has already returned orders, the component may have missed them.
    /// Those orders are delivered again in the component's next session.
    pub(super) fn cancel_poll(self: &Arc<Self>, component: &ComponentId, id: Uuid) {
        let mut forwarded = self.poll_sessions.forwarded.lock();
        match forwarded.remove(&id) {
            Some(ForwardedPoll::Answered(_)) => self.redeliver_orders(component),
            Some(ForwardedPoll::Waiting { .. }) => {}
            Some(ForwardedPoll::Cancelled(_)) | None => {
                drop(forwarded.insert(id, ForwardedPoll::Cancelled(Instant::now())))
            }
        }
    }

    /// Ends the session of a polling component. Outstanding orders are then delivered again in the
    /// component's next session.
    fn redeliver_orders(self: &Arc<Self>, component: &ComponentId) {
        let session = self.session_of(component).filter(|session| session.kind == Kind::Poll);
        if let Some(session) = session {
            self.end(&session, SessionEnd::Lost);
        }
    }

    /// Polls a session that already exists on this node.
    async fn poll_here(&self, component: &ComponentId, max: usize, wait: Duration) -> Option<Polled> {
        let deadline = Instant::now() + wait;
        let slot = self.poll_sessions.existing(component)?;
        let Ok(mut slot) = timeout_at(deadline, slot.lock()).await else { return Some(Polled::default()) };
        let is_alive = slot.as_ref().is_some_and(|session| !session.link().has_ended());
        if !is_alive {
            return None;
        }
        Some(self.without_requeued(component, collect(&mut slot, max, deadline).await))
    }

    async fn open_poll_session(
        self: &Arc<Self>,
        component: &ComponentId,
    ) -> Result<SessionHandle, ConnectError> {
        let handle = self.open(component.clone(), Kind::Poll, None, self.options.poll_orders_max).await?;
        // The new session keeps the component's running attempts. The component may not have received them in its
        // previous session, so they are delivered again with the same tokens.
        let mut held = self.assigned_to(component).await?;
        held.retain(|attempt| match self.state.task(&attempt.task) {
            Some(task) if task.former_process().is_some() => false,
            // After an absence, the poll may come from a new process, which must not repeat exclusive work.
            Some(task) if task.absence.as_ref().is_some_and(|absence| absence.is_exclusive) => {
                handle.record_delivery(attempt);
                true
            }
            Some(task) if task.absence.is_some() => {
                task.assignment.iter().all(|own| own.deadline > self.state.now())
            }
            Some(_) | None => true,
        });
        self.connect_session(handle, held).await
    }

    /// Records a heartbeat of a polling component, or of one of its attempts.
    pub(super) async fn record_heartbeat(
        &self,
        component: &ComponentId,
        attempt: Option<HeldAttempt>,
    ) -> bool {
        let row = self.state.component(component);
        let Some(node) = row.and_then(|row| row.live_session().map(|session| session.node)) else {
            return false;
        };
        if node == self.state.node() {
            return self.record_heartbeat_here(component, attempt.as_ref());
        }
        let request = Request::Heartbeat { component: component.clone(), attempt };
        matches!(self.ask(node, &request, Duration::from_secs(1)).await, Ok(Response::Heard(true)))
    }

    pub(super) fn record_heartbeat_here(
        &self,
        component: &ComponentId,
        attempt: Option<&HeldAttempt>,
    ) -> bool {
        let Some(session) = self.session_of(component) else { return false };
        match attempt {
            Some(attempt) => session.record_attempt_heartbeat(attempt),
            None => session.record_heartbeat(),
        }
        true
    }

    pub(super) async fn drain(&self, component: &ComponentId) -> Result<Outcome, Unavailable> {
        self.proposer.propose(Command::DrainComponent { component: component.clone(), within: None }).await
    }
}

/// A guard that cancels a forwarded poll when it is dropped. Setting `request` to `None` disarms the guard.
struct PollCancellation {
    registry: Arc<SessionRegistry>,
    node: NodeId,
    request: Option<Request>,
}

impl Drop for PollCancellation {
    fn drop(&mut self) {
        let Some(request) = self.request.take() else { return };
        let (registry, node) = (self.registry.clone(), self.node);
        self.registry.options.runtime.spawn(async move {
            if let Err(error) = registry.ask(node, &request, CANCEL_POLL_WITHIN).await {
                tracing::debug!(%node, %error, "a cancelled poll may still receive tasks");
            }
        });
    }
}

/// Returns the queued orders. If the queue is empty, first waits until an order arrives or the deadline
/// passes.
async fn collect(slot: &mut Option<SessionHandle>, max: usize, deadline: Instant) -> Polled {
    let mut polled = Polled::default();
    let Some(session) = slot.as_mut() else { return polled };
    let link = session.link();
    link.heartbeat();
    while polled.has_room(max.max(1)) {
        let order = match session.try_next() {
            Some(order) => Some(order),
            None if polled.is_empty() => timeout_at(deadline, session.next()).await.ok().flatten(),
            None => None,
        };
        if !order.is_some_and(|order| polled.take(order)) {
            break;
        }
    }
    link.heartbeat();
    for Delivery { task, token } in &polled.tasks {
        link.attempt_heartbeat(&HeldAttempt { task: task.id, token: *token });
    }
    polled
}

#[cfg(test)]
mod tests {
    use orc_domain::{Json, NodeId, Timestamp};
    use uuid::Uuid;

    use super::*;
    use crate::component_coordinator::order::MessageId;

    #[test]
    fn a_poll_returns_no_more_than_fits_into_an_answer() {
        let mut polled = Polled::default();
        while polled.has_room(1) {
            let id = MessageId { node: NodeId(1), id: Uuid::nil() };
            let payload = Json::from("\"".repeat(1 << 20));
            let message = Message { id, kind: "ask".into(), payload, reply_before: Timestamp(0) };
            assert!(polled.take(Order::Message(message)));
        }
        let bytes = serde_json::to_vec(&polled).unwrap().len();
        assert!((4 << 20..8 << 20).contains(&bytes), "{bytes} bytes");
    }
}
