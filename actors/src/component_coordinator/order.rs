//! Defines orders, which are instructions from a node to a component. Also defines message identifiers.

use std::{fmt, str::FromStr, sync::Arc};

use orc_domain::{BadId, Json, NodeId, QueuedMessage, Task, TaskId, Text, Timestamp, Token};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// An instruction that a node sends to a component. Orders arrive in the sequence in which they were sent.
/// Each attempt is delivered at most once per session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Order {
    Task(Delivery),
    Cancel(Cancel),
    /// A message that needs a reply.
    Message(Message),
    /// A durable message that the component must acknowledge.
    Durable(Arc<QueuedMessage>),
    /// The session has ended; no order follows.
    Bye(Goodbye),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delivery {
    /// A copy of the task, taken when the task was assigned.
    pub task: Arc<Task>,
    /// The fencing token, which the result must carry.
    pub token: Token,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cancel {
    pub task: TaskId,
    pub token: Token,
    pub reason: Text,
}

/// A message that awaits a reply.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Message {
    /// The reply must carry this identifier.
    pub id: MessageId,
    /// A message type that the sender chooses.
    pub kind: Text,
    pub payload: Json,
    /// Replies after this time are ignored.
    pub reply_before: Timestamp,
}

/// Why a session has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Goodbye {
    /// A newer session of the component has replaced this one. The component must not reconnect.
    Superseded,
    /// The component was deleted and must register again.
    Deregistered,
    /// The node is shutting down. The component should connect to another node.
    Shutdown,
    /// The component was drained and its last attempt has ended.
    Drained,
}

impl Goodbye {
    /// The name of this reason in the component protocol.
    pub fn name(self) -> &'static str {
        match self {
            Goodbye::Superseded => "superseded",
            Goodbye::Deregistered => "deregistered",
            Goodbye::Shutdown => "shutdown",
            Goodbye::Drained => "drained",
        }
    }
}

/// Identifies a request that awaits its reply. The text form is `msg_<32 hex digits>-<node>`. The identifier
/// names the node that waits for the reply, so that any other node can forward the reply there.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct MessageId {
    pub(crate) node: NodeId,
    pub(crate) id: Uuid,
}

impl fmt::Display for MessageId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // A single piece saves `to_string` two reallocations.
        let mut start = *b"msg_00000000000000000000000000000000-";
        self.id.simple().encode_lower(&mut start[4..]);
        write!(f, "{}{}", str::from_utf8(&start).expect("hexadecimal digits are ASCII"), self.node.0)
    }
}

impl FromStr for MessageId {
    type Err = BadId;

    fn from_str(text: &str) -> Result<Self, BadId> {
        let parse = || {
            let (id, node) = text.strip_prefix("msg_")?.split_once('-')?;
            Some(MessageId { node: NodeId(node.parse().ok()?), id: Uuid::try_parse(id).ok()? })
        };
        parse()
            .ok_or_else(|| BadId {
                text: text.chars().take(80).collect(), expected: "a message id (msg_…)"
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn message_ids_survive_their_text_form() {
        let id = MessageId { node: NodeId(3), id: Uuid::from_u128(7) };
        assert_eq!(id.to_string().parse(), Ok(id));
        assert!("msg_1".parse::<MessageId>().is_err());
    }

    #[test]
    fn a_task_that_has_waited_can_be_passed_to_another_node() {
        use orc_domain::{Interruption, Interruptions, NoVerdict, Wait};
        let counts = [(Interruption::Reported(NoVerdict::Wait(Wait::Journal)), 2)].into();
        let sent = Interruptions { counts, ..Interruptions::default() };
        let json = serde_json::to_string(&sent).unwrap();
        assert_eq!(serde_json::from_str::<Interruptions>(&json).unwrap(), sent);
    }
}
