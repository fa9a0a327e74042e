//! The messages of a call channel (see `docs/reference/http-api.md`). A call channel carries many HTTP calls
//! over one WebSocket, and the answers can arrive in any order. The first line of a message is its head, in
//! JSON. The rest of the message is the HTTP body.

use std::borrow::Cow;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// The maximum number of concurrent calls on one channel. The node rejects further calls with `OVERLOADED`.
pub const CALLS_MAX: usize = 4_096;
/// The maximum size of a call in bytes. It allows 1 MiB for the body and 64 KiB for the head.
pub const MESSAGE_MAX: usize = (1 << 20) + (64 << 10);

/// Header names in lower case, with their values.
pub type Headers<'a> = Vec<(Cow<'a, str>, Cow<'a, str>)>;

/// The head of a call. The body of a call is JSON unless a `content-type` header says otherwise.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CallHead<'a> {
    /// An id chosen by the caller. The answer carries the same id.
    pub id: u64,
    /// The HTTP method, such as `GET` or `POST`.
    pub method: Cow<'a, str>,
    /// The path with its query.
    pub target: Cow<'a, str>,
    /// The headers of the request.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub headers: Headers<'a>,
}

/// The head of an answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AnswerHead<'a> {
    /// The id of the call that is being answered.
    pub id: u64,
    /// The HTTP status.
    pub status: u16,
    /// The headers of the answer.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub headers: Headers<'a>,
}

/// Cancels a call, which then gets no answer. This is the equivalent of closing the connection of an HTTP
/// request. The cancellation is sent as a text message, because nodes ignore unknown text messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CancelCall {
    /// The id of the call.
    pub cancel: u64,
}

/// Writes a message from a head and a body.
pub fn join<H: Serialize>(head: &H, body: &[u8]) -> Bytes {
    let mut message = Vec::with_capacity(256 + body.len());
    serde_json::to_writer(&mut message, head).expect("heads have string keys, so they serialize");
    if !body.is_empty() {
        message.push(b'\n');
        message.extend_from_slice(body);
    }
    message.into()
}

/// Splits a message into its head and its body.
///
/// # Errors
/// Returns an error if the first line is not a valid head.
pub fn split<H: for<'de> Deserialize<'de>>(message: &Bytes) -> Result<(H, Bytes), serde_json::Error> {
    let end = message.iter().position(|byte| *byte == b'\n').unwrap_or(message.len());
    let head = serde_json::from_slice(&message[..end])?;
    Ok((head, message.slice((end + 1).min(message.len())..)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heads_and_bodies_round_trip() {
        for body in ["", "{}", "{\n \"a\": 1\n}\n"] {
            let headers = vec![("if-match".into(), "\"3\"".into())];
            let head = CallHead { id: 7, method: "PUT".into(), target: "/a?b=\"c\"".into(), headers };
            let message = join(&head, body.as_bytes());
            assert_eq!(split(&message).expect("a message"), (head, Bytes::from(body)));
        }
        let head = AnswerHead { id: 1, status: 204, headers: Vec::new() };
        assert_eq!(join(&head, b""), r#"{"id":1,"status":204}"#);
    }

    #[test]
    fn invalid_channel_messages_are_errors() {
        for text in
            ["", "{}", "\n{}", r#"{"id":1,"method":"GET"}"#, r#"{"id":-1,"method":"GET","target":"/"}"#]
        {
            assert!(split::<CallHead<'static>>(&Bytes::from(text)).is_err(), "{text}");
        }
    }
}
