//! Reads the event stream of AgentAPI. The stream has no cursor: every connection replays the conversation.

use orc_client::wire::Timestamp;
use reqwest::Response;
use serde::Deserialize;

use super::server::{BYTES_MAX, Message, instant};

#[derive(Debug)]
pub(super) enum Event {
    Message(Message),
    Error(AgentError),
}

#[derive(Debug, Deserialize)]
pub(super) struct AgentError {
    pub(super) message: String,
    /// `error` or `warning`.
    pub(super) level: String,
    #[serde(deserialize_with = "instant")]
    pub(super) time: Timestamp,
}

pub(super) struct Events {
    response: Response,
    line: Vec<u8>,
    /// The type of the event whose data comes next.
    kind: Vec<u8>,
}

impl Events {
    pub(super) fn new(response: Response) -> Self {
        Self { response, line: Vec::new(), kind: Vec::new() }
    }

    /// Returns the events that the next chunk completes, or `None` if the stream has ended. It is safe to
    /// drop the future.
    pub(super) async fn next(&mut self) -> Option<Vec<Event>> {
        let chunk = self.response.chunk().await.ok()??;
        let mut events = Vec::new();
        for part in chunk.split_inclusive(|byte| *byte == b'\n') {
            self.line.extend_from_slice(part);
            if part.ends_with(b"\n") {
                events.extend(self.end_line());
            }
        }
        (self.line.len() <= BYTES_MAX).then_some(events)
    }

    /// The server writes the type of an event first, and its JSON on one line.
    fn end_line(&mut self) -> Option<Event> {
        let line = std::mem::take(&mut self.line);
        if let Some(kind) = line.strip_prefix(b"event:") {
            self.kind = kind.trim_ascii().to_vec();
        }
        let data = line.strip_prefix(b"data:")?;
        match self.kind.as_slice() {
            b"message_update" => serde_json::from_slice(data).ok().map(Event::Message),
            b"agent_error" => serde_json::from_slice(data).ok().map(Event::Error),
            _ => None,
        }
    }
}
