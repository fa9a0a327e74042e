//! The format of server-sent events, and the response that carries them.

use std::{
    convert::Infallible,
    fmt::Write as _,
    task::{Context, Poll},
};

use bytes::Bytes;
use futures::stream;
use orc_api::{self, STREAM_EVENT_RESET, StreamReset, headers};
use warp::{
    Reply as _,
    http::{HeaderMap, HeaderValue, header},
};

use crate::http::reply::Reply;

/// Tells clients to reconnect 2 s after a disconnect.
pub const RETRY: &str = "retry: 2000\n\n";

/// Whether the request comes from a standard `EventSource`. Such a client reconnects only if the previous
/// response had status 200. Other clients of event streams handle the status themselves.
pub fn is_event_source(request: &HeaderMap) -> bool {
    let has = |name: &str, start: &str| {
        request.get(name).is_some_and(|value| value.as_bytes().starts_with(start.as_bytes()))
    };
    // Browsers omit `Sec-Fetch-Mode` in plain HTTP requests to other machines.
    has("accept", headers::EVENT_STREAM)
        && has("cache-control", "no-cache")
        && (has("sec-fetch-mode", "cors") || has("user-agent", "Mozilla/"))
}

/// Returns an empty stream, which makes an `EventSource` reconnect later. It is sent instead of a temporary
/// error, because an error status would stop the client from reconnecting.
pub fn retry_later() -> Reply {
    Reply::bytes(headers::EVENT_STREAM, Bytes::from_static(RETRY.as_bytes()))
        .header(header::CACHE_CONTROL, "no-store")
}

/// Appends a server-sent event to `text`. The event's id is its sequence number, which is the same on all
/// nodes, so a client can resume on any node.
pub fn event(text: &mut String, event: &orc_api::Event) {
    let data = serde_json::to_string(event).expect("an event has string keys, so it serializes");
    // Writing to a String does not fail.
    let _ = write!(text, "id: {}\ndata: {data}\n\n", event.seq);
}

/// Renders a page of log lines. The page's id records a position in each node's log, so a client can resume
/// on any node.
pub fn log_page(report: &orc_api::LogReport, id_suffix: &str) -> String {
    let data = serde_json::to_string(report).expect("a page has string keys, so it serializes");
    format!("id: {}{id_suffix}\ndata: {data}\n\n", report.page.next)
}

/// Renders a heartbeat. It carries the sequence number of the last event that was sent or filtered out.
pub fn heartbeat(upto: u64) -> String {
    format!(": heartbeat\nid: {upto}\n\n")
}

/// Renders a reset event. It tells the client that the requested position is unavailable and that the stream
/// continues at `first_seq`.
pub fn reset(first_seq: u64) -> String {
    let data = serde_json::to_string(&StreamReset { first_seq }).expect("numbers have a JSON form");
    format!("event: {STREAM_EVENT_RESET}\ndata: {data}\n\n")
}

/// A streaming response with the pieces that `next` returns.
pub fn response(
    mut next: impl FnMut(&mut Context<'_>) -> Poll<Option<Bytes>> + Send + Sync + 'static,
) -> Reply {
    let body = stream::poll_fn(move |context| next(context).map(|piece| piece.map(Ok::<_, Infallible>)));
    let mut response = warp::reply::stream(body).into_response();
    let map = response.headers_mut();
    map.insert(header::CONTENT_TYPE, HeaderValue::from_static(headers::EVENT_STREAM));
    map.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    map.insert("x-accel-buffering", HeaderValue::from_static("no"));
    Reply::ready(response)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_is_one_line_of_data() {
        let data = serde_json::value::RawValue::from_string("{\"a\":\"x\\ny\"}".into()).expect("JSON");
        let at = orc_api::Timestamp(0);
        let sample =
            orc_api::Event { seq: 7, rev: 9, kind: "state.changed".into(), at, subject: "k".into(), data };
        let mut text = String::new();
        event(&mut text, &sample);
        assert!(text.starts_with("id: 7\ndata: {\"seq\":7,") && text.ends_with("}\n\n"), "{text}");
        assert_eq!(text.lines().count(), 3);
        assert_eq!(reset(5), "event: reset\ndata: {\"firstSeq\":5}\n\n");
    }
}
