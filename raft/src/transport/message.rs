//! The messages between nodes. Each one belongs to one class of connection. A changed message needs a new
//! protocol version in `hello.rs`.

use std::collections::BTreeSet;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, VoteRequest, VoteResponse};
use orc_domain::{NodeId, Outcome, Timestamp, Unavailable};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{
    Class,
    snapshot::{Accepted, Chunk, Offer},
};
use crate::{
    codec,
    election::PreVote,
    membership::{Change, MembershipError},
    replica::{KeyCallError, KeyRequest, KeyStatus, Report, TransferError, Vacancy},
    status::NodeStatus,
    store::checksums::Checksums,
    types::{Member, TypeConfig, Vote},
};

#[derive(Debug, Serialize, Deserialize)]
pub enum Request {
    /// Appends log entries. A request without entries is a heartbeat.
    Append(AppendEntriesRequest<TypeConfig>),
    Vote(VoteRequest<u64>),
    /// Asks whether the receiver would vote for the sender.
    PreVote(PreVote),
    /// Asks the receiver to start an election now, because the leader is stepping down.
    Elect,
    /// Forwards proposals, encoded by [`join_proposals`].
    Propose(Bytes),
    /// Asks for the log index that a linearizable read must wait for.
    ReadIndex,
    /// A request for the [`AskHandler`](crate::replica::AskHandler).
    Ask(Bytes),
    Status,
    /// Asks for the cluster id, and whether the id `node` has ever been used in the cluster.
    Cluster {
        node: u64,
    },
    /// Admit the sender, or update its addresses.
    Join(Joiner),
    Change(Change),
    /// Announces a snapshot.
    SnapshotBegin(Box<Offer>),
    SnapshotChunk(Chunk),
    /// All chunks were sent, so the snapshot can be installed.
    SnapshotEnd {
        transfer: Uuid,
    },
    /// Hand over the leadership.
    Transfer {
        /// The successor. If `None`, the voter with the longest log is chosen.
        to: Option<u64>,
    },
    /// Asks the receiver to delay its own election briefly, because a leadership transfer is in progress.
    PostponeElection,
    /// Asks for the cluster time.
    Time,
    /// Asks what the receiver knows about the sender. `address` is the sender's advertised address. Older
    /// releases close the connection instead of answering, so send this request only with
    /// [`Peers::ask_once`](super::Peers::ask_once).
    Survey {
        address: String,
    },
    /// A request for the [`BulkHandler`](crate::replica::BulkHandler). It requires the rules of version 3.
    Bulk(Bulk),
    Key(KeyRequest),
    /// Like [`Request::SnapshotBegin`], but the receiver keeps the data that it has of files with these checksums.
    /// The answer is [`Response::Done`] if the receiver follows the sender and already has the snapshot.
    /// Older releases close the connection instead of answering.
    SnapshotResume(Box<Offer>, Checksums),
}

/// A key file or an invitation, which must not appear in logs.
#[derive(Clone, Serialize, Deserialize)]
pub struct SecretText(pub String);

impl std::fmt::Debug for SecretText {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("***")
    }
}

/// A message with a large payload. Only the handler interprets its two parts.
#[derive(Debug, Serialize, Deserialize)]
pub struct Bulk {
    pub head: Bytes,
    pub data: Bytes,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Joiner {
    pub node: u64,
    pub member: Member,
}

impl Request {
    /// The connection on which the request is sent.
    pub fn class(&self) -> Class {
        match self {
            Request::Append(_) | Request::Vote(_) | Request::PreVote(_) => Class::Raft,
            Request::Cluster { .. } => Class::Join,
            Request::Bulk(_) => Class::Bulk,
            Request::Key(_) => Class::Key,
            Request::SnapshotBegin(_)
            | Request::SnapshotResume(..)
            | Request::SnapshotChunk(_)
            | Request::SnapshotEnd { .. } => Class::Snapshot,
            Request::Elect
            | Request::Propose(_)
            | Request::ReadIndex
            | Request::Ask(_)
            | Request::Status
            | Request::Join(_)
            | Request::Change(_)
            | Request::Transfer { .. }
            | Request::PostponeElection
            | Request::Survey { .. }
            | Request::Time => Class::Forward,
        }
    }
}

/// Each variant answers the request of the same name, unless stated otherwise.
#[derive(Debug, Serialize, Deserialize)]
pub enum Response {
    Append(AppendEntriesResponse<u64>),
    Vote(VoteResponse<u64>),
    PreVote(bool),
    /// The request was carried out and has no result.
    Done,
    /// The outcomes, in the order of the proposals.
    Propose(Result<Vec<Outcome>, Unavailable>),
    ReadIndex(Result<u64, Unavailable>),
    Ask(Bytes),
    Status(Box<NodeStatus>),
    Cluster {
        cluster: Uuid,
        /// Whether the id of the sender was ever used.
        known: bool,
    },
    /// Answers [`Request::Join`] and [`Request::Change`].
    Changed(Result<(), MembershipError>),
    /// Answers a snapshot request with the receiver's vote. A higher vote tells the sender that it is no
    /// longer the leader.
    Snapshot(Vote),
    /// The node cannot serve the request now. The text gives the reason, for logging.
    Unable(String),
    /// Answers [`Request::Transfer`] with the new leader.
    Transferred(Result<NodeId, TransferError>),
    Time(Timestamp),
    /// Answers [`Request::Time`] with an estimate, if the node does not know the cluster time.
    Guess(Timestamp),
    Survey(Box<Report>),
    Bulk(Bulk),
    Key(Result<KeyStatus, KeyCallError>),
    SnapshotResume(Accepted),
    /// The node cannot call its leader. Only a leader that knows this variant asks for it.
    Blocked {
        /// The voters that the node can call, including itself.
        reaches: BTreeSet<u64>,
    },
    /// Answers [`Request::Cluster`] if the node has no cluster yet. An older release cannot read it, and asks again.
    Empty(Vacancy),
}

pub fn encode<T: Serialize>(message: &T) -> Bytes {
    codec::encode_message(message).into()
}

pub fn decode<T: serde::de::DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    codec::decode_message(bytes).ok()
}

/// Joins encoded proposals, each preceded by its length.
pub fn join_proposals(proposals: &[Bytes]) -> Bytes {
    let mut joined = BytesMut::with_capacity(proposals.iter().map(|proposal| 4 + proposal.len()).sum());
    for proposal in proposals {
        joined.put_u32_le(u32::try_from(proposal.len()).expect("a proposal fits into a frame"));
        joined.put_slice(proposal);
    }
    joined.freeze()
}

/// Reverses [`join_proposals`] without copying.
pub fn split_proposals(mut joined: Bytes) -> Option<Vec<Bytes>> {
    let mut proposals = Vec::new();
    while joined.has_remaining() {
        let length = joined.try_get_u32_le().ok()? as usize;
        if length > joined.len() {
            return None;
        }
        proposals.push(joined.split_to(length));
    }
    Some(proposals)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proposals_survive_joining() {
        let proposals = vec![Bytes::from_static(b"one"), Bytes::new(), Bytes::from_static(b"three")];
        let joined = join_proposals(&proposals);
        assert_eq!(split_proposals(joined.clone()), Some(proposals));
        assert_eq!(split_proposals(joined.slice(..joined.len() - 1)), None);
        assert_eq!(split_proposals(Bytes::from_static(b"xy")), None);
    }
}
