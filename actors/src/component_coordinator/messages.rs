//! Sends requests to components and receives their replies, without using the Raft log. Each request is
//! forwarded to the node that the component is connected to.

use std::{
    collections::BTreeMap,
    sync::atomic::Ordering,
    time::{Duration, Instant},
};

use futures::{StreamExt, future::join_all, stream::FuturesUnordered};
use orc_domain::{ComponentId, Json, NodeId, SessionId, Text, Unavailable};
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;
use uuid::Uuid;

use super::{
    order::{Message, MessageId, Order},
    peer::{Request, Response},
    registry::SessionRegistry,
    session::{QueueOrderError, Session},
};
use crate::gauges::count;

pub type Reply = Result<Json, RemoteError>;

/// An error that a component sends as its reply.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{code}: {message}")]
pub struct RemoteError {
    /// An error code that the component chooses.
    pub code: Text,
    pub message: Text,
}

/// The reason why a message received no reply.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum MessageError {
    #[error("component {component} is not registered")]
    ComponentUnknown { component: ComponentId },
    /// The component is not connected and has not received the message.
    #[error("component {component} is not connected")]
    ComponentDisconnected { component: ComponentId },
    /// The connection broke before a reply arrived. The component may have received the message.
    #[error("the connection of component {component} broke before it replied")]
    ConnectionBroke { component: ComponentId },
    #[error("component {component} did not reply in time")]
    ComponentTimeout { component: ComponentId },
    /// The component has `components.maxQueueSize` unanswered messages, or reads too slowly.
    #[error("too many messages wait for component {component}")]
    QueueFull { component: ComponentId },
    #[error(transparent)]
    Remote(RemoteError),
    /// No request awaits this reply. The reply is late, is a duplicate, or has an unknown identifier.
    #[error("no caller waits for a reply to message {message}")]
    MessageUnknown { message: String },
    /// The node that sent the request is unreachable. The reply may or may not have arrived there.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outgoing {
    /// A message type that the sender chooses.
    pub kind: Text,
    pub payload: Json,
    /// How long to wait for the reply.
    pub timeout: Duration,
}

/// An unanswered request. Dropping this value notifies the caller that no reply will arrive.
pub(super) struct Pending {
    pub(super) session: SessionId,
    reply: oneshot::Sender<Reply>,
}

/// While this guard exists, a message counts against its component's limit of unanswered messages.
struct PendingGuard<'a> {
    registry: &'a SessionRegistry,
    session: &'a Session,
    id: Uuid,
}

impl Drop for PendingGuard<'_> {
    fn drop(&mut self) {
        self.registry.pending.lock().remove(&self.id);
        self.session.messages_waiting.fetch_sub(1, Ordering::AcqRel);
    }
}

impl SessionRegistry {
    pub(super) async fn send(
        &self,
        component: &ComponentId,
        message: Outgoing,
    ) -> Result<Json, MessageError> {
        let disconnected = || MessageError::ComponentDisconnected { component: component.clone() };
        let row = self.state.component(component);
        let row = row.ok_or_else(|| MessageError::ComponentUnknown { component: component.clone() })?;
        let node = row.live_session().ok_or_else(disconnected)?.node;
        if node == self.state.node() {
            return self.send_here(component, message).await;
        }
        let timeout = message.timeout;
        let request = Request::Send { component: component.clone(), message };
        match self.ask(node, &request, timeout).await {
            Ok(Response::Sent(reply)) => reply,
            Ok(_) => Err(MessageError::ConnectionBroke { component: component.clone() }),
            Err(error) => Err(unreachable(component, &error)),
        }
    }

    /// Sends a message to a component connected to this node.
    pub(super) async fn send_here(
        &self,
        component: &ComponentId,
        message: Outgoing,
    ) -> Result<Json, MessageError> {
        let disconnected = || MessageError::ComponentDisconnected { component: component.clone() };
        let full = || MessageError::QueueFull { component: component.clone() };
        let session = self.session_of(component).ok_or_else(disconnected)?;
        let waiting_max = self.state.config().messages_waiting_max as usize;
        let waiting = session.messages_waiting.fetch_add(1, Ordering::AcqRel);
        let guard = PendingGuard { registry: self, session: &session, id: Uuid::new_v4() };
        if waiting >= waiting_max {
            return Err(full());
        }
        let (reply, replied) = oneshot::channel();
        self.pending.lock().insert(guard.id, Pending { session: session.id, reply });
        let order = Message {
            id: MessageId { node: self.state.node(), id: guard.id },
            kind: message.kind,
            payload: message.payload,
            reply_before: self.state.now() + message.timeout,
        };
        session.offer(Order::Message(order)).map_err(|error| match error {
            QueueOrderError::Full => full(),
            QueueOrderError::Ended => disconnected(),
        })?;
        count(&self.gauges.deliveries);
        let asked_at = Instant::now();
        match tokio::time::timeout(message.timeout, replied).await {
            Ok(Ok(reply)) => {
                self.options.replied.notify(component, asked_at.elapsed());
                reply.map_err(MessageError::Remote)
            }
            Ok(Err(_)) => Err(MessageError::ConnectionBroke { component: component.clone() }),
            Err(_) => {
                *self.timeouts.lock().entry(component.clone()).or_default() += 1;
                Err(MessageError::ComponentTimeout { component: component.clone() })
            }
        }
    }

    /// Sends a message to all connected components and returns the reply or error of each component.
    pub(super) async fn broadcast(
        &self,
        message: Outgoing,
    ) -> BTreeMap<ComponentId, Result<Json, MessageError>> {
        let mut by_node: BTreeMap<NodeId, Vec<ComponentId>> = BTreeMap::new();
        for row in self.state.components() {
            if let Some(session) = row.live_session() {
                by_node.entry(session.node).or_default().push(row.id.clone());
            }
        }
        let of_nodes =
            by_node.into_iter().map(|(node, components)| self.send_at(node, components, message.clone()));
        of_nodes.collect::<FuturesUnordered<_>>().collect::<Vec<_>>().await.into_iter().flatten().collect()
    }

    async fn send_at(
        &self,
        node: NodeId,
        components: Vec<ComponentId>,
        message: Outgoing,
    ) -> Vec<(ComponentId, Result<Json, MessageError>)> {
        if node == self.state.node() {
            return self.send_to_all(components, message).await;
        }
        let timeout = message.timeout;
        let request = Request::SendToAll { components: components.clone(), message };
        let answer = self.ask(node, &request, timeout).await;
        match answer {
            Ok(Response::SentToAll(replies)) => replies,
            Ok(_) => {
                let none = |component: ComponentId| {
                    (component.clone(), Err(MessageError::ConnectionBroke { component }))
                };
                components.into_iter().map(none).collect()
            }
            Err(error) => {
                let none = |component: ComponentId| (component.clone(), Err(unreachable(&component, &error)));
                components.into_iter().map(none).collect()
            }
        }
    }

    pub(super) async fn send_to_all(
        &self,
        components: Vec<ComponentId>,
        message: Outgoing,
    ) -> Vec<(ComponentId, Result<Json, MessageError>)> {
        let sent = components.into_iter().map(|component| {
            let message = message.clone();
            async move {
                let reply = self.send_here(&component, message).await;
                (component, reply)
            }
        });
        join_all(sent).await
    }

    /// Accepts a reply on the node that sent the request. If `from` is set, it must be the session that
    /// received the request.
    pub(super) fn reply_here(
        &self,
        message: MessageId,
        from: Option<SessionId>,
        reply: Reply,
    ) -> Result<(), MessageError> {
        let unknown = || MessageError::MessageUnknown { message: message.to_string() };
        let mut waiting = self.pending.lock();
        let asked =
            waiting.get(&message.id).filter(|pending| from.is_none_or(|session| session == pending.session));
        if asked.is_none() {
            return Err(unknown());
        }
        let pending = waiting.remove(&message.id).ok_or_else(unknown)?;
        pending.reply.send(reply).map_err(|_| unknown())
    }

    /// Accepts a reply and forwards it to the node that sent the request.
    pub(super) async fn reply(&self, message: MessageId, reply: Reply) -> Result<(), MessageError> {
        if message.node == self.state.node() {
            return self.reply_here(message, None, reply);
        }
        let request = Request::Reply { message, reply };
        match self.ask(message.node, &request, Duration::from_secs(5)).await {
            Ok(Response::Replied(result)) => result,
            Ok(_) => Err(MessageError::MessageUnknown { message: message.to_string() }),
            Err(error) => Err(error.into()),
        }
    }
}

fn unreachable(component: &ComponentId, error: &Unavailable) -> MessageError {
    let component = component.clone();
    if error.is_certainly_not_executed() {
        MessageError::ComponentDisconnected { component }
    } else {
        MessageError::ComponentTimeout { component }
    }
}
