//! Handles the messages sent to a worker. Each handler runs in its own Tokio task, up to a concurrency limit.

use std::collections::BTreeMap;
use std::future::Future;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::timeout_at;

use super::attempt::panicked;
use super::handler::{TaskError, decode, encode};
use super::time::ClusterTime;
use crate::wire::abilities::KEY_MESSAGE;
use crate::wire::session::{MessageOrder, Reply};
use crate::wire::{Raw, codes};

/// The maximum number of messages handled concurrently. Further messages are rejected with `BUSY`.
const HANDLING_MAX: usize = 64;
/// The maximum size of a reply in bytes. A reply is sent as one line of the session protocol, and such a line
/// is limited to 1 MiB.
const REPLY_MAX: usize = (1 << 20) - 4096;

type Handler = Arc<dyn Fn(Raw) -> BoxFuture<'static, Result<Raw, TaskError>> + Send + Sync>;

/// A worker's message handlers, keyed by message type. The `ping` handler is built in and returns its
/// payload.
#[derive(Clone)]
pub(super) struct MessageHandlers {
    handlers: BTreeMap<String, Handler>,
    slots: Arc<Semaphore>,
}

impl MessageHandlers {
    pub(super) fn new() -> Self {
        let ping: Handler = Arc::new(|payload| std::future::ready(Ok(payload)).boxed());
        Self {
            handlers: BTreeMap::from([("ping".to_owned(), ping)]),
            slots: Arc::new(Semaphore::new(HANDLING_MAX)),
        }
    }

    pub(super) fn add<F, In, Out, Work>(&mut self, kind: String, function: F)
    where
        F: Fn(In) -> Work + Send + Sync + 'static,
        In: DeserializeOwned,
        Out: Serialize,
        Work: Future<Output = Result<Out, TaskError>> + Send + 'static,
    {
        let handler: Handler = Arc::new(move |payload| match decode(&payload) {
            Ok(input) => function(input).map(|output| encode(&output?)).boxed(),
            Err(error) => std::future::ready(Err(error)).boxed(),
        });
        self.handlers.insert(kind, handler);
    }

    /// Whether the program has added a handler. The rare test of a key does not keep a worker from the leader.
    pub(super) fn has_own(&self) -> bool {
        self.handlers.keys().any(|kind| !["ping", KEY_MESSAGE].contains(&kind.as_str()))
    }

    /// Whether a message is being handled.
    pub(super) fn is_busy(&self) -> bool {
        self.slots.available_permits() < HANDLING_MAX
    }

    /// Runs the handler for a message. Returns an error if the message type is unknown or the handler panics.
    pub(super) fn work(&self, kind: &str, payload: Raw) -> BoxFuture<'static, Result<Raw, TaskError>> {
        let Some(handler) = self.handlers.get(kind).cloned() else {
            let text = format!("this component has no handler for {kind}");
            return std::future::ready(Err(TaskError::permanent(codes::NO_HANDLER, text))).boxed();
        };
        let work = AssertUnwindSafe(async move { handler(payload).await }).catch_unwind();
        work.map(|result| result.unwrap_or_else(|panic| Err(panicked(panic.as_ref())))).boxed()
    }

    /// Spawns a task that handles the message and sends the reply to `replies`. If too many messages are in
    /// progress, returns a `BUSY` reply instead.
    pub(super) fn handle(
        &self,
        message: MessageOrder,
        time: ClusterTime,
        replies: &mpsc::Sender<Reply>,
    ) -> Option<Reply> {
        let Ok(slot) = Arc::clone(&self.slots).try_acquire_owned() else {
            let text = format!("{HANDLING_MAX} messages are being handled");
            return Some(reply(message.message_id, Err(TaskError::new(codes::BUSY, text))));
        };
        let (work, replies) = (self.work(&message.message_type, message.payload), replies.clone());
        let deadline = time.instant(message.reply_before);
        tokio::spawn(async move {
            // Abandon the handler at the message's `replyBefore` deadline, because the sender stops waiting
            // at that time.
            if let Ok(result) = timeout_at(deadline, work).await {
                replies.send(reply(message.message_id, result)).await.ok();
            }
            drop(slot);
        });
        None
    }
}

fn reply(message_id: String, result: Result<Raw, TaskError>) -> Reply {
    match result {
        // Replace an oversized reply with an error. Otherwise, the node would close the session, and all
        // other pending messages would be lost.
        Ok(payload) if payload.get().len() > REPLY_MAX => {
            let text = format!("the reply has {} bytes, the limit is {REPLY_MAX}", payload.get().len());
            reply(message_id, Err(TaskError::permanent(codes::INVALID_OUTPUT, text)))
        }
        Ok(payload) => Reply { message_id, payload: Some(payload), error: None },
        Err(error) => Reply { message_id, payload: None, error: Some(error.into_body()) },
    }
}
