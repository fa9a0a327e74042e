//! The content of each message of a component session. Field names are camelCase, and times are milliseconds
//! since 1970.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{ErrorBody, LogStream, Millis, Raw, raw_null};

/// The identity of an attempt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct AttemptRef {
    /// The id of the task.
    pub task_id: String,
    /// The fencing token of the attempt.
    pub token: u64,
}

/// The first message of a session, which describes the component.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Hello {
    /// A display name.
    #[serde(default)]
    pub name: String,
    /// The kind of program, such as `worker`.
    #[serde(default)]
    pub kind: String,
    /// The version of the program.
    #[serde(default)]
    pub version: String,
    /// The actions that the component offers.
    #[serde(default)]
    pub capabilities: Vec<String>,
    /// The labels of the component. A task can require its worker to have certain labels.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    /// The maximum number of tasks that the component executes concurrently. A component that is not a worker
    /// has 0 slots.
    #[serde(default)]
    pub slots: u32,
    /// The attempts that the component still holds from an earlier session. The cluster treats any unlisted
    /// attempt of the component as lost.
    #[serde(default)]
    pub held: Vec<AttemptRef>,
    /// How long the component stays registered after its last session ends. By default it stays registered
    /// until it is removed explicitly.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ttl: Option<Millis>,
}

/// The answer to [`Hello`]: the session has been recorded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Welcome {
    /// The id of the component.
    pub component_id: String,
    /// The id of the session.
    #[serde(default)]
    pub session: String,
    /// The node that the component is connected to.
    #[serde(default)]
    pub node: String,
    /// The maximum time between two heartbeats of the component, in milliseconds.
    pub heartbeat_interval: u64,
    /// The current cluster time, in milliseconds since 1970. Compare deadlines with this time, not with the
    /// component's own clock.
    #[serde(default)]
    pub time: Option<u64>,
}

/// An instruction to start an attempt.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TaskOrder {
    /// The id of the task.
    pub task_id: String,
    /// The fencing token of the attempt.
    pub token: u64,
    /// The number of the attempt, starting at 1.
    #[serde(default)]
    pub attempt: u32,
    /// The maximum number of attempts for the task.
    #[serde(default)]
    pub attempts_max: u32,
    /// The action to execute.
    pub action: String,
    /// The display name of the task.
    #[serde(default)]
    pub name: String,
    /// The input of the handler.
    #[serde(default = "raw_null")]
    pub payload: Raw,
    /// The time by which the attempt must end, in milliseconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deadline: Option<u64>,
    /// The maximum interval between two heartbeats for this attempt, in milliseconds. Absent if the attempt
    /// needs no heartbeats.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub heartbeat_timeout: Option<u64>,
    /// The run that the task belongs to. Absent for a standalone task.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run_id: Option<String>,
    /// The step that the task belongs to. Absent for a standalone task.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step_id: Option<String>,
}

/// An instruction to stop an attempt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CancelOrder {
    /// The id of the task.
    pub task_id: String,
    /// The fencing token of the attempt.
    pub token: u64,
    /// The human-readable reason for the cancellation.
    #[serde(default)]
    pub reason: String,
}

/// A message that the sender expects a reply to.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MessageOrder {
    /// The id of the message, which the reply must contain.
    pub message_id: String,
    /// The type of the message. The component uses the type to select a handler.
    pub message_type: String,
    /// The content of the message.
    #[serde(default = "raw_null")]
    pub payload: Raw,
    /// The time until which the sender waits for the reply, in milliseconds since 1970.
    #[serde(default)]
    pub reply_before: u64,
}

/// A durable message. The cluster redelivers it until the component acknowledges it. Redelivery preserves the
/// order of messages.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DurableOrder {
    /// The id of the message.
    pub message_id: String,
    /// The type of the message. The component uses the type to select a handler.
    pub message_type: String,
    /// The content of the message.
    #[serde(default = "raw_null")]
    pub payload: Raw,
    /// The sequence number of the message. A component receives its messages in ascending order.
    pub number: u64,
    /// The token of this delivery, which the acknowledgement must contain.
    pub token: u64,
    /// The delivery round. If a message is not acknowledged, all later deliveries in the same round become
    /// invalid. Those messages are redelivered in a later round.
    #[serde(default)]
    pub round: u64,
    /// The number of the delivery, starting at 1.
    #[serde(default)]
    pub delivery: u32,
}

/// The acknowledgement of a durable message that was handled.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Ack {
    /// The id of the message.
    pub message_id: String,
    /// The token of the delivery.
    pub token: u64,
}

/// The negative acknowledgement of a durable message, which is then delivered again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Nack {
    /// The id of the message.
    pub message_id: String,
    /// The token of the delivery.
    pub token: u64,
    /// The reason why the component could not handle the message.
    pub error: ErrorBody,
    /// The delay before the next delivery, in milliseconds. Defaults to the delay in the cluster's
    /// configuration.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry_after: Option<u64>,
}

/// The answer to an `ack` or `nack`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Settled {
    /// The id of the message.
    pub message_id: String,
    /// The token of the delivery.
    pub token: u64,
    /// Whether the `ack` or `nack` was ignored because the message has been redelivered in the meantime.
    #[serde(default)]
    pub stale: bool,
}

/// Confirms that the cluster has recorded a result.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Accepted {
    /// The id of the task.
    pub task_id: String,
    /// The fencing token of the attempt.
    pub token: u64,
}

/// Reports that the cluster has rejected a result.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Refused {
    /// The id of the task.
    pub task_id: String,
    /// The fencing token of the attempt.
    pub token: u64,
    /// The error code, such as `STALE_ATTEMPT`.
    #[serde(default)]
    pub code: String,
    /// A human-readable explanation.
    #[serde(default)]
    pub detail: String,
}

/// Asks the component to send a result again, because the node does not know whether the result was recorded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RetryResult {
    /// The id of the task.
    pub task_id: String,
    /// The fencing token of the attempt.
    pub token: u64,
    /// The delay before the result is sent again, in milliseconds.
    #[serde(default)]
    pub retry_after: u64,
}

/// The last message of a node before it closes the session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bye {
    /// The reason why the session ends.
    pub reason: ByeReason,
}

open_enum! {
    /// The reason why a node closes a session.
    ByeReason {
        /// A newer session with the same component id has replaced this one. The component must not
        /// reconnect.
        Superseded => "superseded",
        /// The node shuts down. The component should connect to another node.
        Shutdown => "shutdown",
        /// The last attempt of a draining component has ended.
        Drained => "drained",
        /// The component violated the protocol.
        Protocol => "protocol",
    }
}

/// The result of an attempt that succeeded.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Complete {
    /// The id of the task.
    pub task_id: String,
    /// The fencing token of the attempt.
    pub token: u64,
    /// The output of the attempt, as any JSON value.
    #[serde(default = "raw_null")]
    pub output: Raw,
}

/// The result of an attempt that failed.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Fail {
    /// The id of the task.
    pub task_id: String,
    /// The fencing token of the attempt.
    pub token: u64,
    /// The reason why the attempt failed.
    pub error: ErrorBody,
    /// The delay before the next attempt, in milliseconds. By default the task's retry policy decides.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry_after: Option<u64>,
    /// The output of the failed attempt. The output of the last attempt becomes the output of the step.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub output: Option<Raw>,
}

impl PartialEq for Fail {
    fn eq(&self, other: &Self) -> bool {
        let output = |fail: &Self| fail.output.as_ref().map(|output| output.get().to_owned());
        (&self.task_id, self.token, &self.error) == (&other.task_id, other.token, &other.error)
            && (self.retry_after, output(self)) == (other.retry_after, output(other))
    }
}

impl Eq for Fail {}

/// A sign that the component is alive.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Heartbeat {
    /// Attempts that are alive. Only attempts with a `heartbeatTimeout` need to be named.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub attempts: Vec<AttemptRef>,
}

/// The reply to a message: either `payload` or `error`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Reply {
    /// The id of the message.
    pub message_id: String,
    /// The content of the reply.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub payload: Option<Raw>,
    /// The reason why the component cannot reply.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<ErrorBody>,
}

/// Asks the node to stop assigning tasks to the component.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Drain {}

/// Lines that an attempt has logged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Log {
    /// The id of the task.
    pub task_id: String,
    /// The fencing token of the attempt.
    pub token: u64,
    /// The lines, in the order in which they were written.
    pub lines: Vec<Logged>,
}

/// One line that an attempt has logged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Logged {
    /// The stream that the line was written to.
    pub stream: LogStream,
    /// The time at which the line was written, in milliseconds since 1970.
    pub at: u64,
    /// The text of the line, without its line break.
    pub text: String,
}
