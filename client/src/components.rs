//! API methods for managing components, sending messages and long polling. [`crate::worker`] uses WebSocket
//! sessions instead of long polls.

use std::future::IntoFuture;
use std::time::Duration;

use reqwest::Method;
use serde::Serialize;
use serde_json::Value;

use crate::http::{BoxedCall, Call};
use crate::wire::{
    self, AckMessage, BroadcastAccepted, BroadcastReplies, ComponentView, ComponentsQuery, DrainComponent,
    DurableMessage, MessageAccepted, MessageReply, MessagesMoved, MessagesQuery, NackMessage, Page, Poll,
    Polled, RegisterComponent, ReplyMessage, SelectDeadMessages, WaitQuery, paths,
};
use crate::{Client, Error};

/// The default time to wait for the reply to a message.
const REPLY_TIMEOUT: Duration = Duration::from_secs(30);

/// API methods that manage components. See [`Client::components`].
#[derive(Clone, Debug)]
pub struct Components {
    client: Client,
}

impl Components {
    pub(crate) fn new(client: Client) -> Self {
        Self { client }
    }

    /// Registers a component, or changes its registration.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn register(&self, id: &str, component: &RegisterComponent) -> Result<ComponentView, Error> {
        let call = Call::mutation(Method::PUT, paths::fill(paths::COMPONENT, id)).json(component)?;
        self.client.call(call).await
    }

    /// Reads a component.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn get(&self, id: &str) -> Result<ComponentView, Error> {
        self.client.call(Call::get(paths::fill(paths::COMPONENT, id))).await
    }

    /// Lists the components that match the query. [`ComponentsQuery::default`] matches all components.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn list(&self, query: &ComponentsQuery) -> Result<Page<ComponentView>, Error> {
        self.client.call(Call::get(paths::COMPONENTS).query(query)).await
    }

    /// Like [`list`](Self::list), with the load of each component.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn reports(&self, query: &ComponentsQuery) -> Result<Page<wire::ComponentReport>, Error> {
        self.client.call(Call::get(paths::COMPONENTS).query(query)).await
    }

    /// Removes a component and closes its session.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn deregister(&self, id: &str) -> Result<(), Error> {
        self.client.call_unit(Call::mutation(Method::DELETE, paths::fill(paths::COMPONENT, id))).await
    }

    /// Drains a component, so that it receives no new tasks. If `body` sets a deadline, tasks that are still
    /// running at the deadline are reassigned to other workers.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn drain(&self, id: &str, body: &DrainComponent) -> Result<ComponentView, Error> {
        let path = paths::fill(paths::COMPONENT_DRAIN, id);
        self.client.call(Call::mutation(Method::POST, path).json(body)?).await
    }

    /// Reports that a polling component is alive.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn heartbeat(&self, id: &str) -> Result<(), Error> {
        self.client.call_unit(Call::mutation(Method::POST, paths::fill(paths::COMPONENT_HEARTBEAT, id))).await
    }

    /// Fetches messages and at most `max` tasks for a polling component. If there is no work, the node holds
    /// the request for up to `wait`. A failed poll is not retried automatically if the node may have executed
    /// it. In that case, call this method again.
    ///
    /// Dropping the future cancels the poll on the node. However, the node may already have sent tasks. Those
    /// tasks are retried only after they time out. In a `select!` loop, it is therefore safer to reuse the
    /// future across iterations.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn poll(&self, id: &str, max: u32, wait: Duration) -> Result<Polled, Error> {
        let body = Poll { max: Some(max), wait: Some(wait.into()) };
        let call = Call::post(paths::fill(paths::COMPONENT_POLL, id), &body)?;
        self.client.call(call.server_wait(wait).once()).await
    }

    /// Reports the state of the workers of a pool, and returns all its claims.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn claims(
        &self,
        pool: &str,
        request: &wire::pools::ReportClaims,
    ) -> Result<wire::pools::Claims, Error> {
        let call = Call::post(paths::fill(paths::COMPONENT_CLAIMS, pool), request)?;
        self.client.call(call.server_wait(request.wait.map(Duration::from).unwrap_or_default())).await
    }

    /// Reads the claim of a worker that a pool has started.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails. The error code is `NOT_FOUND` if the claim has ended.
    pub async fn claim(&self, id: &str) -> Result<wire::pools::Claim, Error> {
        self.client.call(Call::get(paths::fill(paths::COMPONENT_CLAIM, id))).await
    }

    /// Prepares a message to a component. Await the returned value to send the message and get the reply:
    /// `components.send("linear", "sync", payload).await?`.
    pub fn send<P: Serialize>(&self, id: &str, kind: impl Into<String>, payload: P) -> Send {
        let (client, path) = (self.client.clone(), paths::fill(paths::COMPONENT_MESSAGES, id));
        Send { client, path, kind: kind.into(), payload: crate::json::raw(&payload), timeout: REPLY_TIMEOUT }
    }

    /// Stores a message in a component's queue. Queued messages are delivered in order and at least once, as
    /// soon as the component is connected.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails. The error code is `QUEUE_FULL` if too many messages are
    /// waiting.
    pub async fn send_durable<P: Serialize>(
        &self,
        id: &str,
        kind: impl Into<String>,
        payload: P,
    ) -> Result<MessageAccepted, Error> {
        let payload =
            crate::json::raw(&payload).map_err(|error| Error::not_serializable("the payload", &error))?;
        let body = wire::SendMessage { kind: kind.into(), payload: Some(payload), durable: true };
        let path = paths::fill(paths::COMPONENT_MESSAGES, id);
        self.client.call(Call::mutation(Method::POST, path).json(&body)?).await
    }

    /// Stores a message in the queue of every registered component.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn broadcast_durable<P: Serialize>(
        &self,
        kind: impl Into<String>,
        payload: P,
    ) -> Result<Vec<MessageAccepted>, Error> {
        let payload =
            crate::json::raw(&payload).map_err(|error| Error::not_serializable("the payload", &error))?;
        let body = wire::SendMessage { kind: kind.into(), payload: Some(payload), durable: true };
        let call = Call::mutation(Method::POST, paths::COMPONENTS_BROADCAST).json(&body)?;
        let accepted: BroadcastAccepted = self.client.call(call).await?;
        Ok(accepted.messages)
    }

    /// Reads a durable message that is in a queue or on the dead-letter list.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails. The error code is `NOT_FOUND` if the component has
    /// acknowledged the message.
    pub async fn message(&self, id: &str) -> Result<DurableMessage, Error> {
        self.client.call(Call::get(paths::fill(paths::MESSAGE, id))).await
    }

    /// Lists the durable messages in the queue of a component, in the order of delivery.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn queue(&self, id: &str, query: &MessagesQuery) -> Result<Page<DurableMessage>, Error> {
        self.client.call(Call::get(paths::fill(paths::COMPONENT_MESSAGES, id)).query(query)).await
    }

    /// Lists the dead-lettered messages, newest first.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn dead_messages(&self, query: &MessagesQuery) -> Result<Page<DurableMessage>, Error> {
        self.client.call(Call::get(paths::MESSAGES_DEAD).query(query)).await
    }

    /// Puts dead-lettered messages back at the end of their queues. Returns the number of messages.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn requeue_dead(&self, which: &SelectDeadMessages) -> Result<u64, Error> {
        let moved: MessagesMoved =
            self.client.call(Call::mutation(Method::POST, paths::MESSAGES_DEAD_REQUEUE).json(which)?).await?;
        Ok(moved.count)
    }

    /// Deletes dead-lettered messages. Returns the number of messages.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn drop_dead(&self, which: &SelectDeadMessages) -> Result<u64, Error> {
        let moved: MessagesMoved =
            self.client.call(Call::mutation(Method::POST, paths::MESSAGES_DEAD_DROP).json(which)?).await?;
        Ok(moved.count)
    }

    /// Acknowledges a durable message that a poll has returned.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails. The error code is `STALE_ATTEMPT` if the message has been
    /// redelivered in the meantime.
    pub async fn acknowledge(&self, message_id: &str, token: u64) -> Result<(), Error> {
        let path = paths::fill(paths::MESSAGE_ACK, message_id);
        self.client.call_unit(Call::mutation(Method::POST, path).json(&AckMessage { token })?).await
    }

    /// Reports that a durable message from a poll could not be handled. The cluster then redelivers the
    /// message.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails. The error code is `STALE_ATTEMPT` if the message has been
    /// redelivered in the meantime.
    pub async fn give_back(&self, message_id: &str, nack: &NackMessage) -> Result<(), Error> {
        let path = paths::fill(paths::MESSAGE_NACK, message_id);
        self.client.call_unit(Call::mutation(Method::POST, path).json(nack)?).await
    }

    /// Sends a message to all connected components and waits for their replies.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails. If a component does not reply, its entry in the returned list
    /// contains an `error`.
    pub async fn broadcast<P: Serialize>(
        &self,
        kind: &str,
        payload: P,
        timeout: Duration,
    ) -> Result<Vec<MessageReply>, Error> {
        let (client, path) = (self.client.clone(), paths::COMPONENTS_BROADCAST.to_owned());
        let send = Send { client, path, kind: kind.to_owned(), payload: crate::json::raw(&payload), timeout };
        let replies: BroadcastReplies = self.client.call(send.into_call()?).await?;
        Ok(replies.responses)
    }

    /// Replies to a message that a poll has returned.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn reply(&self, message_id: &str, reply: &ReplyMessage) -> Result<(), Error> {
        self.client.call_unit(Call::post(paths::fill(paths::MESSAGE_REPLY, message_id), reply)?).await
    }
}

/// A message that has not been sent yet. The cluster keeps no record of non-durable messages and cannot
/// detect duplicates. The client therefore retries only if it knows that the message was not delivered.
#[derive(Debug)]
#[must_use = "the request is only sent when it is awaited"]
pub struct Send {
    client: Client,
    path: String,
    kind: String,
    payload: Result<wire::Raw, serde_json::Error>,
    timeout: Duration,
}

impl Send {
    /// Sets the time to wait for the reply (default 30 s).
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    fn into_call(self) -> Result<Call, Error> {
        let payload = self.payload.map_err(|error| Error::not_serializable("the payload", &error))?;
        let body = wire::SendMessage { kind: self.kind, payload: Some(payload), durable: false };
        let query = WaitQuery { timeout: Some(u64::try_from(self.timeout.as_millis()).unwrap_or(u64::MAX)) };
        Ok(Call::post_once(self.path, &body)?.query(&query).server_wait(self.timeout))
    }
}

impl IntoFuture for Send {
    type Output = Result<Value, Error>;
    type IntoFuture = BoxedCall<Value>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let client = self.client.clone();
            let reply: MessageReply = client.call(self.into_call()?).await?;
            if let Some(error) = reply.error {
                return Err(Error::Component { component: reply.component_id, error });
            }
            serde_json::from_str(reply.payload.as_deref().map_or("null", |raw| raw.get()))
                .map_err(Error::Decode)
        })
    }
}
