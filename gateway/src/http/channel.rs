//! `GET /calls`: many concurrent calls over one WebSocket. Each call gets the same answer as the equivalent
//! HTTP request. Answers that are ready together are written together.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{
    FutureExt, SinkExt, StreamExt,
    stream::{FuturesUnordered, SplitSink, SplitStream},
};
use orc_api::calls::{CALLS_MAX, CallHead, Headers, MESSAGE_MAX, split};
use tokio::time::{Instant, sleep_until, timeout};
use warp::{
    Reply as _,
    http::{HeaderMap, HeaderName, HeaderValue, Method},
    ws::{Message, WebSocket},
};

use crate::{
    Gateway,
    components::session::upgrade_of,
    http::{
        body::Body,
        call::Call,
        dispatch::Arrived,
        listen::Slot,
        reply::{Answered, Reply},
    },
};

/// A client that accepts no data for this long is disconnected.
const WRITE_TIMEOUT: Duration = Duration::from_secs(20);
/// Calls beyond the channel's concurrency limit are refused. Once this many refusals are waiting to be sent,
/// the node stops reading from the channel.
const REFUSALS_MAX: usize = 1_024;
/// The node closes a channel that has been idle for this long. Clients use a shorter timeout, so they
/// normally close it first.
const IDLE_MAX: Duration = Duration::from_secs(120);

/// Upgrades the connection to a channel for calls.
pub async fn connect(gateway: Arc<Gateway>, call: Call) -> Answered {
    let upgrade = upgrade_of(call.upgrade, "calls can be made one by one, too")?;
    let slot = call.slot;
    let upgrade = upgrade.max_frame_size(MESSAGE_MAX).max_message_size(MESSAGE_MAX);
    let response = upgrade.on_upgrade(move |socket| serve(gateway, socket, slot));
    Ok(Reply::ready(response.into_response()))
}

/// The client disconnected, stalled, or violated the protocol.
struct Gone;

/// Serves calls until the client disconnects, or until the gateway closes and the pending calls are answered.
async fn serve(gateway: Arc<Gateway>, socket: WebSocket, slot: Option<Arc<Slot>>) {
    let (mut sink, mut messages) = socket.split();
    let mut in_flight = FuturesUnordered::new();
    let mut closed = std::pin::pin!(gateway.closed());
    let (mut open, mut idle_at) = (true, Instant::now() + IDLE_MAX);
    while open || !in_flight.is_empty() {
        let served = tokio::select! {
            message = next(&mut messages), if open && in_flight.len() < CALLS_MAX + REFUSALS_MAX => match message {
                Some(message) => {
                    let admitted = in_flight.len() < CALLS_MAX;
                    begin(&gateway, &message, slot.as_ref(), admitted).map(|call| in_flight.push(call))
                }
                None => Err(Gone),
            },
            Some(answer) = in_flight.next() => send_answers(&mut sink, answer, &mut in_flight).await,
            () = &mut closed, if open => {
                open = false;
                Ok(())
            }
            () = sleep_until(idle_at), if in_flight.is_empty() => Err(Gone),
        };
        if let Err(Gone) = served {
            return;
        }
        idle_at = Instant::now() + IDLE_MAX;
    }
    // If the close frame cannot be written, the client has disconnected already.
    let _ = timeout(WRITE_TIMEOUT, sink.close()).await;
}

async fn next(messages: &mut SplitStream<WebSocket>) -> Option<Bytes> {
    loop {
        let message = messages.next().await?.ok()?;
        if message.is_close() {
            return None;
        }
        // warp answers pings itself. The protocol has no text messages, so they are ignored.
        if message.is_binary() {
            return Some(message.into_bytes());
        }
    }
}

/// Starts a call. The returned future yields the message with the answer.
fn begin(
    gateway: &Arc<Gateway>,
    message: &Bytes,
    slot: Option<&Arc<Slot>>,
    admitted: bool,
) -> Result<impl Future<Output = Bytes> + use<>, Gone> {
    let (CallHead { id, method, target, headers }, body) = split(message).map_err(|_| Gone)?;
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
    Ok(gateway.clone().answer_call(id, arrived))
}

fn header_map(headers: &Headers<'_>) -> Result<HeaderMap, Gone> {
    let mut map = HeaderMap::with_capacity(headers.len());
    for (name, value) in headers {
        let name = HeaderName::from_bytes(name.as_bytes()).map_err(|_| Gone)?;
        map.insert(name, HeaderValue::from_str(value).map_err(|_| Gone)?);
    }
    Ok(map)
}

/// Writes an answer together with all other answers that are ready. One log entry often completes many calls,
/// so this function first yields to let them finish.
async fn send_answers<C: Future<Output = Bytes>>(
    sink: &mut SplitSink<WebSocket, Message>,
    first: Bytes,
    in_flight: &mut FuturesUnordered<C>,
) -> Result<(), Gone> {
    if !in_flight.is_empty() {
        tokio::task::yield_now().await;
    }
    let written = async {
        let mut ready = Some(first);
        while let Some(answer) = ready {
            sink.feed(Message::binary(answer)).await?;
            ready = in_flight.next().now_or_never().flatten();
        }
        sink.flush().await
    };
    match timeout(WRITE_TIMEOUT, written).await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(_)) | Err(_) => Err(Gone),
    }
}
