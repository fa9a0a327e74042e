//! The result of a command for its caller: an answer, a rejection, or an unknown outcome.

use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};

use crate::{
    command::rejection::Rejection,
    model::{
        ids::{ComponentId, RunId, SessionId, TaskId},
        message::MessageId,
        run::RunStatus,
        snapshot::SnapshotId,
        task::TaskStatus,
    },
};

/// The result of an accepted command. Answers are stored with their idempotency keys, so add new variants
/// only at the end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    Done,
    Run {
        id: RunId,
        status: RunStatus,
    },
    /// Tasks with their statuses after the command, in the order of the request.
    Tasks(Vec<(TaskId, TaskStatus)>),
    Key {
        /// Version of the state key after the command.
        version: u64,
    },
    Session {
        component: ComponentId,
        session: SessionId,
    },
    /// Number of items that the command changed.
    Count(u32),
    /// The current version of a workflow or schedule.
    Version {
        version: u64,
        /// Whether this command created the version; false if nothing changed.
        made: bool,
    },
    /// Versions of the written state keys, in the order of the request.
    Keys(Vec<u64>),
    /// Durable messages that were queued, in the order of the request.
    Messages(Vec<(MessageId, ComponentId)>),
    Snapshot(SnapshotId),
    /// The token, session or invitation that was created.
    Token(crate::TokenId),
}

/// The result of a proposal that was committed and applied.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outcome {
    /// The log index of the command. If `replayed` is true, this is the index at which the command was first
    /// executed.
    pub rev: u64,
    /// True if an answer was already stored for the idempotency key, so the command was not executed again.
    pub replayed: bool,
    pub result: Result<Answer, Rejection>,
}

/// The cluster gave no answer. The caller may retry with the same idempotency key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Unavailable {
    /// The command was certainly not executed.
    #[error("the cluster has no leader right now")]
    NoLeader,
    /// The command was certainly not executed.
    #[error("too much work is waiting")]
    Overloaded { retry_after: Duration },
    /// The command may have been executed already, or may be executed later.
    #[error("the outcome is unknown: the answer did not arrive in time")]
    Unknown,
    /// The command was certainly not executed.
    #[error("this node is shutting down")]
    ShuttingDown,
}

impl Unavailable {
    pub fn is_certainly_not_executed(&self) -> bool {
        !matches!(self, Unavailable::Unknown)
    }
}
