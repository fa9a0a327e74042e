//! Request and answer types for durable messages. Components receive these messages in the format defined in
//! [`super::session`].

use serde::{Deserialize, Serialize};

use super::{ErrorBody, Millis, Raw, Timestamp};

open_enum! {
    /// The status of a durable message.
    MessageStatus {
        /// The message is waiting in its component's queue.
        Queued => "queued",
        /// The message was delivered, but the component has not acknowledged it yet.
        Delivered => "delivered",
        /// The message is on the dead-letter list and is no longer delivered.
        Dead => "dead",
    }
}

/// A durable message, as returned by `GET /messages/{id}`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct DurableMessage {
    /// The id of the message.
    pub id: String,
    /// The component that receives the message.
    pub component_id: String,
    /// The type of the message. The component uses the type to select a handler.
    #[serde(rename = "type", default)]
    pub kind: String,
    /// The content of the message, as any JSON value.
    pub payload: Raw,
    /// The current status of the message.
    pub status: MessageStatus,
    /// The sequence number of the message. A component receives its messages in ascending order.
    pub number: u64,
    /// The time at which the message was sent.
    pub sent_at: Timestamp,
    /// The number of deliveries so far.
    #[serde(default)]
    pub deliveries: u32,
    /// The earliest time of the next delivery. Absent if the message is delivered as soon as possible.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry_at: Option<Timestamp>,
    /// The reason why the last delivery failed, or why the message is on the dead-letter list.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<ErrorBody>,
    /// The time at which the message entered the dead-letter list.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dead_at: Option<Timestamp>,
}

/// The answer to a request that sends a durable message. The HTTP status is 202.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct MessageAccepted {
    /// The id of the message.
    pub message_id: String,
    /// The component that receives the message.
    pub component_id: String,
    /// The log index at which the message was stored.
    #[serde(default)]
    pub rev: u64,
}

/// The answer to a durable broadcast. The HTTP status is 202.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct BroadcastAccepted {
    /// One message for each registered component.
    pub messages: Vec<MessageAccepted>,
}

/// The body of `POST /messages/{id}/ack`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct AckMessage {
    /// The token that was delivered with the message. It identifies one delivery.
    pub token: u64,
}

/// The body of `POST /messages/{id}/nack`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct NackMessage {
    /// The token that was delivered with the message. It identifies one delivery.
    pub token: u64,
    /// The reason why the component could not handle the message.
    pub error: ErrorBody,
    /// The delay before the next delivery. Defaults to the cluster's `components.redeliveryDelay`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry_after: Option<Millis>,
}

/// The body of `POST /messages/dead/requeue` and `POST /messages/dead/drop`. Exactly one field must be set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct SelectDeadMessages {
    /// The ids of 1 to 1000 messages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(length(min = 1, max = 1000)))]
    pub ids: Option<Vec<String>>,
    /// Selects all dead-lettered messages for this component.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Option<crate::openapi::Name>"))]
    pub component: Option<String>,
    /// Selects all dead-lettered messages.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub all: bool,
}

/// The number of messages that were requeued or dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct MessagesMoved {
    /// The number of messages.
    pub count: u64,
}

/// The query parameters for listing durable messages.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct MessagesQuery {
    /// Selects the messages for this component.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Option<crate::openapi::Name>"))]
    pub component: Option<String>,
    /// The number of items per page, from 1 to 500. Defaults to 50.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(range(min = 1, max = 500)))]
    pub limit: Option<u32>,
    /// The `nextCursor` of the previous page. Absent for the first page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cursor: Option<String>,
}
