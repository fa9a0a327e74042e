//! The requests that nodes send each other about components. They are JSON, so that nodes of different
//! versions understand each other.

use std::{sync::Arc, time::Duration};

use orc_domain::{ComponentId, HandlerWait, HeldAttempt, Json, NodeId, Unavailable};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{
    messages::{MessageError, Outgoing, Reply},
    order::MessageId,
    poll::Polled,
    registry::SessionRegistry,
};

/// A request to the node that has the component's session.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Request {
    Send {
        component: ComponentId,
        message: Outgoing,
    },
    SendToAll {
        components: Vec<ComponentId>,
        message: Outgoing,
    },
    Reply {
        message: MessageId,
        reply: Reply,
    },
    Poll {
        component: ComponentId,
        max: usize,
        wait: Duration,
        /// Identifies the poll, so that a `Forgo` request can cancel it. Older nodes do not send this field.
        #[serde(default = "Uuid::new_v4")]
        id: Uuid,
    },
    /// Cancels a poll whose caller has stopped waiting for the answer.
    Forgo {
        component: ComponentId,
        id: Uuid,
    },
    Heartbeat {
        component: ComponentId,
        /// Older nodes do not send this field.
        #[serde(default)]
        attempt: Option<HeldAttempt>,
    },
    /// This request goes to the leader.
    HandlerWaits(HandlerWait),
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Response {
    Sent(Result<Json, MessageError>),
    SentToAll(Vec<(ComponentId, Result<Json, MessageError>)>),
    Replied(Result<(), MessageError>),
    /// `None` if the component has no polling session on this node.
    Polled(Option<Polled>),
    Forgone,
    Heard(bool),
    /// The receiving node runs a version that does not support the request.
    NotUnderstood,
}

/// Extra time that is added to a request's timeout to allow for network delay between nodes.
const NETWORK_DELAY_MAX: Duration = Duration::from_secs(1);

impl SessionRegistry {
    pub(super) async fn ask(
        &self,
        node: NodeId,
        request: &Request,
        timeout: Duration,
    ) -> Result<Response, Unavailable> {
        let bytes = serde_json::to_vec(request).expect("a request has only string keys");
        let bytes = self.peers.ask(node, bytes, timeout + NETWORK_DELAY_MAX).await?;
        serde_json::from_slice(&bytes).or_else(|error| {
            tracing::warn!(%node, %error, "the answer of another node cannot be decoded");
            Ok(Response::NotUnderstood)
        })
    }

    /// Answers a request from another node.
    pub(super) async fn answer(self: &Arc<Self>, request: &[u8]) -> Vec<u8> {
        let response = match serde_json::from_slice(request) {
            Ok(Request::Send { component, message }) => {
                Response::Sent(self.send_here(&component, message).await)
            }
            Ok(Request::SendToAll { components, message }) => {
                Response::SentToAll(self.send_to_all(components, message).await)
            }
            Ok(Request::Reply { message, reply }) => Response::Replied(self.reply_here(message, None, reply)),
            Ok(Request::Poll { component, max, wait, id }) => {
                Response::Polled(self.poll_for(id, &component, max, wait).await)
            }
            Ok(Request::Forgo { component, id }) => {
                self.cancel_poll(&component, id);
                Response::Forgone
            }
            Ok(Request::Heartbeat { component, attempt }) => {
                Response::Heard(self.record_heartbeat_here(&component, attempt.as_ref()))
            }
            Ok(Request::HandlerWaits(wait)) => {
                self.keep_wait(wait);
                Response::Heard(true)
            }
            Err(error) => {
                tracing::warn!(%error, "a request of another node cannot be decoded");
                Response::NotUnderstood
            }
        };
        serde_json::to_vec(&response).expect("an answer has only string keys")
    }
}
