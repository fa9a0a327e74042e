//! Errors that occur in requests to other nodes.

use serde::{Deserialize, Serialize};

/// Why a node refuses a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, thiserror::Error)]
pub enum Refusal {
    #[error("it speaks version {0} of the peer protocol")]
    Protocol(u16),
    #[error("it belongs to another cluster")]
    ForeignCluster,
    #[error("it has not joined a cluster yet")]
    NotJoined,
    #[error("it does not serve this group")]
    UnknownGroup,
    #[error("it is node {0}")]
    WrongNode(u64),
    #[error("this node id belongs to another data folder: node ids are never reused")]
    WrongIncarnation,
    #[error("it requires TLS: join with an invitation from `orc cluster invite`, or copy its cluster.pem")]
    TlsRequired,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    #[error("node {node} cannot be reached: {reason}")]
    Unreachable { node: u64, reason: String },
    #[error("node {node} rejects the connection: {refusal}")]
    Refused { node: u64, refusal: Refusal },
    #[error("too many requests wait for node {node}")]
    Busy { node: u64 },
    #[error("a request of {bytes} bytes is too long")]
    TooLong { bytes: usize },
    /// The connection broke or the time ran out; the request may have arrived.
    #[error("node {node} did not answer")]
    Lost { node: u64 },
    #[error("node {node} gave an answer that cannot be read")]
    Garbled { node: u64 },
}

impl CallError {
    /// Whether the request is guaranteed not to have reached the other node.
    pub fn is_certainly_not_sent(&self) -> bool {
        match self {
            CallError::Unreachable { .. }
            | CallError::Refused { .. }
            | CallError::Busy { .. }
            | CallError::TooLong { .. } => true,
            CallError::Lost { .. } | CallError::Garbled { .. } => false,
        }
    }
}
