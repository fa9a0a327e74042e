//! Request and answer types for components, long polls and messages. The messages of WebSocket sessions are
//! in [`super::session`].

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::session::{CancelOrder, DurableOrder, MessageOrder, TaskOrder};
use super::setup::WithSetup;
use super::{ErrorBody, Millis, Raw, Timestamp};

open_enum! {
    /// The status of a component.
    ComponentStatus {
        /// The component is registered but has never connected. Nodes do not send this status and report
        /// `disconnected` instead.
        Registered => "registered",
        /// The component has a session.
        Connected => "connected",
        /// The component's connection broke. If the component reconnects within a grace period, its running
        /// attempts stay assigned to it.
        Lost => "lost",
        /// The component has a session but receives no new tasks.
        Draining => "draining",
        /// The component has no session.
        Disconnected => "disconnected",
    }
}

/// The body of `PUT /components/{id}`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct RegisterComponent {
    /// A display name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(length(max = 256)))]
    pub name: Option<String>,
    /// The kind of program, such as `worker` or `linear-integration`.
    #[serde(default, rename = "type", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(length(max = 256)))]
    pub kind: Option<String>,
    /// The version of the program.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(length(max = 256)))]
    pub version: Option<String>,
    /// The actions that the component offers, at most 1000.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(test, schemars(length(max = 1000), inner(length(min = 1, max = 256))))]
    pub capabilities: Vec<String>,
    /// The labels of the component. A task can require its worker to have certain labels.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// The maximum number of tasks that the component executes concurrently. A component that is not a worker
    /// has 0 slots.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(range(max = 100_000)))]
    pub slots: Option<u32>,
    /// How long the component stays registered after its last session ends. By default, it stays registered
    /// until it is removed explicitly.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ttl: Option<Millis>,
}

/// A component, as returned by `GET` and `PUT /components/{id}`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct ComponentView {
    /// The id of the component.
    pub id: String,
    /// The display name of the component.
    #[serde(default)]
    pub name: String,
    /// The kind of program, such as `worker`.
    #[serde(rename = "type", default)]
    pub kind: String,
    /// The version of the program.
    #[serde(default)]
    pub version: String,
    /// The actions that the component offers.
    #[serde(default)]
    pub capabilities: Vec<String>,
    /// The labels of the component.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    /// The number of tasks that the component can execute at the same time.
    #[serde(default)]
    pub slots: u32,
    /// The number of tasks that the component is executing.
    #[serde(default)]
    pub running: u32,
    /// The current status of the component.
    pub status: ComponentStatus,
    /// The node that the component is connected to. Absent if the component has no session.
    #[serde(default)]
    pub node: Option<String>,
    /// The time at which the session started. Absent if the component has no session.
    #[serde(default)]
    pub connected_at: Option<Timestamp>,
}

/// A component with its current load, as returned by `GET /components` and `GET /components/{id}`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct ComponentReport {
    /// The registration and session of the component.
    #[serde(flatten)]
    pub component: ComponentView,
    /// Its heartbeat, messages and attempts.
    #[serde(flatten)]
    pub load: ComponentLoad,
}

impl ComponentReport {
    /// Combines a component with its load.
    #[must_use]
    pub fn new(component: ComponentView, load: ComponentLoad) -> Self {
        Self { component, load }
    }
}

/// The heartbeat, messages and attempts of a component.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "camelCase")]
#[non_exhaustive]
pub struct ComponentLoad {
    /// The time of the last heartbeat or poll. Absent if the component has no session, or its node did not
    /// answer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_heartbeat_at: Option<Timestamp>,
    /// The number of durable messages in the component's queue.
    pub messages_queued: u64,
    /// The capacity of that queue, which is the setting `components.maxQueueSize`.
    pub messages_queued_max: u64,
    /// The number of attempts that the component has completed since the responding node started.
    pub attempts_completed: u64,
    /// The number of its attempts that failed, timed out or were lost in the same period.
    pub attempts_failed: u64,
    /// Present if its WebSocket session names no `process`, as with the workers and libraries up to release 0.3.0.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub older_protocol: bool,
    /// The runs that keep a group or an environment until this worker reports, or until a person releases them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub blocked_runs: Vec<String>,
}

/// The body of `POST /components/{id}/drain`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct DrainComponent {
    /// How long running attempts may take to finish. After that time, their tasks are reassigned to other
    /// components. By default, there is no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deadline: Option<Millis>,
}

/// The body of `POST /components/{id}/poll`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct Poll {
    /// The maximum number of tasks in the answer. Defaults to the number of free slots that the component
    /// has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max: Option<u32>,
    /// How long the node may wait for work before it sends an empty answer. Defaults to 30 s, and is limited
    /// to half of the cluster's `componentTimeout`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wait: Option<Millis>,
}

/// The answer to a [`Poll`]. Times are milliseconds since 1970, as in the messages of a WebSocket session.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Polled {
    /// The current cluster time. Compare deadlines with this time, not with the component's own clock.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time: Option<u64>,
    /// The attempts that the component must start.
    #[serde(default)]
    pub tasks: Vec<TaskOrder>,
    /// The messages that the component must reply to.
    #[serde(default)]
    pub messages: Vec<MessageOrder>,
    /// The attempts that the component must stop.
    #[serde(default)]
    pub cancels: Vec<CancelOrder>,
    /// The durable messages for the component. The component must handle them in the order listed and
    /// acknowledge each one.
    #[serde(default)]
    pub durable: Vec<DurableOrder>,
}

/// The answer to a [`Poll`] with the setup and credential of each task. Times are milliseconds since 1970.
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
#[cfg_attr(test, schemars(rename = "Polled"))]
pub struct PolledWithSetup {
    /// The time of the cluster, which can differ from the clock of the component.
    pub time: u64,
    /// The attempts to start.
    pub tasks: Vec<WithSetup<TaskOrder>>,
    /// The messages that wait for a reply.
    pub messages: Vec<MessageOrder>,
    /// The attempts to stop.
    pub cancels: Vec<CancelOrder>,
    /// The durable messages to acknowledge, in order.
    pub durable: Vec<DurableOrder>,
}

/// The body of `POST /components/{id}/messages` and `POST /components/broadcast`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct SendMessage {
    /// The type of the message. The component uses the type to select a handler.
    #[serde(rename = "type")]
    #[cfg_attr(test, schemars(length(min = 1, max = 256)))]
    pub kind: String,
    /// The content of the message, as any JSON value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub payload: Option<Raw>,
    /// Whether the message is stored in the component's queue until the component acknowledges it. The sender
    /// of such a durable message receives no reply.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub durable: bool,
}

/// The reply of a component to a message: either `payload` or `error`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct MessageReply {
    /// The component that replied.
    pub component_id: String,
    /// The content of the reply.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub payload: Option<Raw>,
    /// The reason why the message failed. This field is set instead of `payload`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<ErrorBody>,
}

/// The answer to `POST /components/broadcast`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct BroadcastReplies {
    /// One reply for each connected component.
    pub responses: Vec<MessageReply>,
}

/// The body of `POST /messages/{id}/reply`: either `payload` or `error`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct ReplyMessage {
    /// The content of the reply.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub payload: Option<Raw>,
    /// The reason why the component cannot reply.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<ErrorBody>,
}
