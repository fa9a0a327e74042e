//! Reads the event stream of AgentAPI. The stream has no cursor: every connection replays the conversation.

use orc_client::{sse::SseParser, wire::Timestamp};
use reqwest::Response;
use serde::Deserialize;

use super::server::{BYTES_MAX, Message};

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
    pub(super) time: Timestamp,
}

pub(super) struct Events {
    response: Response,
    parser: SseParser<BYTES_MAX>,
}

impl Events {
    pub(super) fn new(response: Response) -> Self {
        Self { response, parser: SseParser::default() }
    }

    /// Returns the events that the next chunk completes, or `None` if the stream has ended. It is safe to
    /// drop the future.
    pub(super) async fn next(&mut self) -> Option<Vec<Event>> {
        let chunk = self.response.chunk().await.ok()??;
        let mut events = Vec::new();
        self.parser.push(&chunk, &mut events).ok()?;
        let known = events.iter().filter_map(|one| match one.event.as_str() {
            "message_update" => serde_json::from_str(&one.data).ok().map(Event::Message),
            "agent_error" => serde_json::from_str(&one.data).ok().map(Event::Error),
            _ => None,
        });
        Some(known.collect())
    }
}
