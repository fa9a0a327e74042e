//! Request and answer types for events and event streams.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::{Raw, Timestamp};

/// A recorded fact. Events are numbered without gaps and are the same on every node.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Event {
    /// The sequence number of the event.
    pub seq: u64,
    /// The log index at which the event was recorded.
    pub rev: u64,
    /// The type of the event, a dotted name such as `workflow.created`.
    #[serde(rename = "type")]
    pub kind: String,
    /// The time at which the event was recorded.
    pub at: Timestamp,
    /// The object that the event is about: the id of a run, a task or a component, or a state key.
    #[serde(default)]
    pub subject: String,
    /// The details of the event. Their shape depends on the type.
    pub data: Raw,
}

impl Event {
    /// Deserializes the data of the event.
    ///
    /// # Errors
    /// Returns an error if the data does not have the shape of `T`.
    pub fn data<T: DeserializeOwned>(&self) -> Result<T, serde_json::Error> {
        serde_json::from_str(self.data.get())
    }
}

/// One page of events, in the order of the query's `sort`. All have a higher number than the query's `since`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct EventPage {
    /// The events of this page.
    pub items: Vec<Event>,
    /// The sequence number of the oldest stored event, or 0 if there are no events.
    pub first_seq: u64,
    /// The sequence number of the newest event in the cluster, whether or not that event matches the query.
    /// The value is 0 if there are no events. To receive only new events, start a stream after this number.
    pub last_seq: u64,
}

/// The name of the event that reports a gap in a stream. A gap occurs when older events have been deleted.
/// The event is also sent if an `EventSource` tries to resume beyond the end of this cluster's log. The
/// stream continues at [`StreamReset::first_seq`].
pub const STREAM_EVENT_RESET: &str = "reset";

/// The data of a `reset` event in an event stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct StreamReset {
    /// The sequence number at which the stream resumes.
    pub first_seq: u64,
}

/// The body of `POST /events`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct PostEvent {
    /// The type of the event, as words separated by dots. The type must not start with a word that is
    /// reserved for built-in events, such as `workflow`.
    #[serde(rename = "type")]
    #[cfg_attr(test, schemars(with = "crate::openapi::EventType"))]
    pub kind: String,
    /// The details of the event, as any JSON value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data: Option<Raw>,
}

/// The answer to `POST /events`. The HTTP status is 202.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct EventPosted {
    /// The log index at which the event was recorded.
    pub rev: u64,
}
