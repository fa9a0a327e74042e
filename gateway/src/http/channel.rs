//! `GET /calls`: many concurrent calls over one WebSocket. Each call gets the same answer as the equivalent
//! HTTP request. Answers that are ready together are written together.

use std::{collections::HashMap, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{
    FutureExt, SinkExt, StreamExt,
    future::{AbortHandle, Abortable, abortable, poll_immediate},
    stream::{FuturesUnordered, SplitSink, SplitStream},
};
use orc_api::calls::{CALLS_MAX, CallHead, CancelCall, Headers, MESSAGE_MAX, split};
use tokio::time::{sleep, timeout};
use tokio_tungstenite::tungstenite::protocol::{CloseFrame, frame::coding::CloseCode};
use warp::http::{HeaderMap, HeaderName, HeaderValue, Method, header};

use crate::{
    Gateway,
    access::Caller,
    http::{
        body::Body,
        budget::ANSWER_SHARE_MAX,
        call::Call,
        dispatch::Arrived,
        listen::Slot,
        reply::Answered,
        schema_types::SchemaTypes,
        websocket::{self, Message, Upgrade, WebSocket},
    },
};

/// A client that accepts no data for this long is disconnected.
const WRITE_TIMEOUT: Duration = Duration::from_secs(20);
/// Answers above this size in bytes are flushed immediately and get a longer write timeout.
const SHORT_ANSWER_MAX: usize = 256 << 10;
/// The minimum rate at which a client must read a large answer. The listener's own write timeout handles
/// clients that stop reading entirely.
const BYTES_PER_SECOND_MIN: u64 = 16 << 10;
/// Calls beyond the channel's concurrency limit are refused. Once this many refusals are waiting to be sent,
/// the node stops reading from the channel.
const REFUSALS_MAX: usize = 1_024;
/// After this many messages in a row, the channel runs their calls and sends answers.
const MESSAGES_AT_ONCE_MAX: usize = 32;
/// The node closes a channel that has been idle for this long. Clients use a shorter timeout, so they
/// normally close it first.
const IDLE_MAX: Duration = Duration::from_secs(120);
/// How long the node waits for the client to confirm that its credential has ended.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Upgrades the connection to a channel for calls.
pub async fn connect(gateway: Arc<Gateway>, call: Call) -> Answered {
    let upgrade = Upgrade::required(call.upgrade, "calls can be made one by one, too")?;
    let (slot, caller) = (call.slot, call.caller);
    Ok(upgrade.accept(MESSAGE_MAX, move |socket| serve(gateway, socket, slot, caller)))
}

/// The client disconnected, stalled, or violated the protocol.
struct Gone;

/// The unanswered calls of a channel. Each call yields its id and the message with its answer.
struct InFlight<C> {
    calls: FuturesUnordered<Abortable<C>>,
    handles: HashMap<u64, AbortHandle>,
}

impl<C: Future<Output = (u64, Bytes)>> InFlight<C> {
    fn push(&mut self, id: u64, call: C) {
        let (call, handle) = abortable(call);
        self.calls.push(call);
        self.handles.insert(id, handle);
    }

    /// Cancels the call that a text message names. Other text messages are ignored.
    fn cancel(&mut self, text: &[u8]) {
        if let Ok(SchemaTypes(CancelCall { cancel })) = serde_json::from_slice(text)
            && let Some(handle) = self.handles.remove(&cancel)
        {
            handle.abort();
        }
    }

    /// Waits for the next answer. Returns `None` if no call is left.
    async fn next(&mut self) -> Option<Bytes> {
        loop {
            if let Ok((id, answer)) = self.calls.next().await? {
                self.handles.remove(&id);
                return Some(answer);
            }
        }
    }

    fn len(&self) -> usize {
        self.calls.len()
    }

    fn has_room(&self) -> bool {
        self.len() < CALLS_MAX + REFUSALS_MAX
    }

    fn is_empty(&self) -> bool {
        self.calls.is_empty()
    }
}

/// Serves calls until the client disconnects. When the gateway closes or the channel's credential ends, the
/// pending calls are answered first.
async fn serve(gateway: Arc<Gateway>, socket: WebSocket, slot: Option<Arc<Slot>>, caller: Caller) {
    let (mut sink, mut messages) = socket.split();
    let mut in_flight = InFlight { calls: FuturesUnordered::new(), handles: HashMap::new() };
    let mut closed = std::pin::pin!(gateway.closed());
    // In a set of its own, the future is polled only when it was woken, not for every message.
    let mut allowed = FuturesUnordered::from_iter([gateway.access_ended(&caller)]);
    let begin_call = |message: &Bytes, admitted| begin(&gateway, &caller, message, slot.as_ref(), admitted);
    let mut open = true;
    while open || !in_flight.is_empty() {
        let served = tokio::select! {
            first = next(&mut messages), if open && in_flight.has_room() => {
                take_messages(first, &mut messages, &mut in_flight, &begin_call).await
            }
            answer = in_flight.next(), if !in_flight.is_empty() => match answer {
                Some(answer) => send_answers(&gateway, &mut sink, answer, &mut in_flight).await,
                None => Ok(()),
            },
            () = &mut closed, if open => {
                open = false;
                Ok(())
            }
            _ = allowed.next(), if open => {
                open = false;
                Ok(())
            }
            // The block creates no timer while the branch is disabled.
            () = async { sleep(IDLE_MAX).await }, if in_flight.is_empty() => Err(Gone),
        };
        if let Err(Gone) = served {
            return;
        }
    }
    if allowed.is_empty() {
        // This frame tells the client that its unanswered calls were not executed. Closing a socket with
        // unread calls would reset the connection, and the frame could be lost.
        let frame = CloseFrame { code: CloseCode::Policy, reason: "unauthorized".into() };
        let _ = timeout(WRITE_TIMEOUT, sink.send(Message::Close(Some(frame)))).await;
        let _ = timeout(CLOSE_TIMEOUT, async { while next(&mut messages).await.is_some() {} }).await;
    }
    // If the close frame cannot be written, the client has disconnected already.
    let _ = timeout(WRITE_TIMEOUT, sink.close()).await;
}

/// Takes `first` and the messages that have arrived with it.
async fn take_messages<C: Future<Output = (u64, Bytes)>>(
    first: Option<Message>,
    messages: &mut SplitStream<WebSocket>,
    in_flight: &mut InFlight<C>,
    begin_call: impl Fn(&Bytes, bool) -> Result<(u64, C), Gone>,
) -> Result<(), Gone> {
    let mut message = first.ok_or(Gone)?;
    for count in 1.. {
        if message.is_text() {
            in_flight.cancel(&message.into_data());
        } else {
            let (id, call) = begin_call(&message.into_data(), in_flight.len() < CALLS_MAX)?;
            in_flight.push(id, call);
        }
        if count == MESSAGES_AT_ONCE_MAX || !in_flight.has_room() {
            break;
        }
        let Some(further) = poll_immediate(next(messages)).await else { break };
        message = further.ok_or(Gone)?;
    }
    Ok(())
}

async fn next(messages: &mut SplitStream<WebSocket>) -> Option<Message> {
    loop {
        let message = messages.next().await?.ok()?;
        if message.is_close() {
            return None;
        }
        // The socket answers pings itself.
        if message.is_binary() || message.is_text() {
            return Some(message);
        }
    }
}

/// Starts a call. Returns the call's id and a future to add to [`InFlight`].
fn begin<'a>(
    gateway: &Arc<Gateway>,
    caller: &'a Caller,
    message: &Bytes,
    slot: Option<&Arc<Slot>>,
    admitted: bool,
) -> Result<(u64, impl Future<Output = (u64, Bytes)> + use<'a>), Gone> {
    let (SchemaTypes(CallHead { id, method, target, headers }), body) = split(message).map_err(|_| Gone)?;
    let (path, query) = target.split_once('?').unwrap_or((&target, ""));
    let arrived = Arrived {
        method: Method::from_bytes(method.as_bytes()).map_err(|_| Gone)?,
        path: path.to_owned(),
        query: query.to_owned(),
        headers: header_map(&headers)?,
        upgrade: None,
        slot: slot.cloned(),
        admitted,
        body: Body::Whole(body),
    };
    Ok((id, gateway.clone().answer_call(id, arrived, caller).map(move |answer| (id, answer))))
}

fn header_map(headers: &Headers<'_>) -> Result<HeaderMap, Gone> {
    let mut map = HeaderMap::with_capacity(headers.len());
    for (name, value) in headers {
        let name = HeaderName::from_bytes(name.as_bytes()).map_err(|_| Gone)?;
        let value = HeaderValue::from_str(value).map_err(|_| Gone)?;
        // A second credential must be noticed, as it is in an HTTP request.
        if name == header::AUTHORIZATION || name == header::COOKIE {
            map.append(name, value);
        } else {
            map.insert(name, value);
        }
    }
    Ok(map)
}

/// Writes an answer together with all other answers that are ready. One log entry often completes many calls,
/// so this function first yields to let them finish.
async fn send_answers<C: Future<Output = (u64, Bytes)>>(
    gateway: &Gateway,
    sink: &mut SplitSink<WebSocket, Message>,
    first: Bytes,
    in_flight: &mut InFlight<C>,
) -> Result<(), Gone> {
    if !in_flight.is_empty() {
        tokio::task::yield_now().await;
    }
    let mut ready = Some(first);
    while let Some(answer) = ready {
        if answer.len() > SHORT_ANSWER_MAX {
            // Charge this answer to the memory budget, which limits other large answers. Send it even if the
            // budget is full, because it may confirm a completed write.
            let _share = gateway.calls.take(answer.len().min(ANSWER_SHARE_MAX));
            let limit = WRITE_TIMEOUT + Duration::from_secs(answer.len() as u64 / BYTES_PER_SECOND_MIN);
            write_within(limit, sink.send(Message::binary(answer))).await?;
        } else {
            write_within(WRITE_TIMEOUT, sink.feed(Message::binary(answer))).await?;
        }
        ready = in_flight.next().now_or_never().flatten();
    }
    write_within(WRITE_TIMEOUT, sink.flush()).await
}

async fn write_within(
    limit: Duration,
    write: impl Future<Output = Result<(), websocket::Error>>,
) -> Result<(), Gone> {
    let mut write = std::pin::pin!(write);
    // Most writes only fill a buffer, and need no timer.
    let written = match poll_immediate(&mut write).await {
        Some(written) => written,
        None => timeout(limit, write).await.map_err(|_| Gone)?,
    };
    written.map_err(|_| Gone)
}
