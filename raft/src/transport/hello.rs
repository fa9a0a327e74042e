//! The handshake of a connection. The caller sends its identity, the target node and the class of traffic.
//! The listener then accepts or refuses the connection.

use std::{io, time::Duration};

use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    time::timeout,
};
use uuid::Uuid;

use super::{GROUP, Refusal};
use crate::codec;

const MAGIC: u32 = 0x4f52_4350;
/// The version of the peer protocol. Raise it when a message changes.
pub const PROTOCOL: u16 = 2;
const HELLO_MAX: usize = 4 << 10;
/// How long either side waits for the other's part of the handshake.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);

/// The purpose of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Class {
    /// Log entries, votes and heartbeats.
    Raft,
    /// Requests that a node sends on behalf of its callers.
    Forward,
    Snapshot,
    /// Reserved for discovery requests from a node that has not joined a cluster yet.
    Join,
    /// The content of artifacts. Older releases do not know this class.
    Bulk,
    /// Requests about the cluster key. Both sides require mutual TLS for this class.
    Key,
}

/// The identity of this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Local {
    pub node: u64,
    /// Identifies the data folder.
    pub incarnation: Uuid,
    /// `None` until the node has a cluster.
    pub cluster: Option<Uuid>,
}

/// The first message of the caller.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    pub group: u32,
    pub class: Class,
    /// `None` if the caller has no cluster yet.
    pub cluster: Option<Uuid>,
    pub node: u64,
    /// Identifies the data folder of the caller.
    pub incarnation: Uuid,
    /// The node that the caller wants to reach, or `None` if any node will do.
    pub to: Option<u64>,
}

impl Hello {
    pub fn new(local: Local, class: Class, to: Option<u64>) -> Self {
        let Local { node, incarnation, cluster } = local;
        Hello { group: GROUP, class, cluster, node, incarnation, to }
    }

    /// Checks the caller against this node's identity. The service checks the membership separately.
    pub fn check(&self, local: Local) -> Result<(), Refusal> {
        if self.group != GROUP {
            return Err(Refusal::UnknownGroup);
        }
        // The service of a node without a cluster must see all callers, because a member proves that one exists.
        if local.cluster.is_none() {
            return Ok(());
        }
        if self.to.is_some_and(|to| to != local.node) {
            return Err(Refusal::WrongNode(local.node));
        }
        match (self.cluster, local.cluster) {
            (None, Some(_)) if self.class == Class::Join => Ok(()),
            (theirs, ours) if theirs == ours => Ok(()),
            _ => Err(Refusal::ForeignCluster),
        }
    }
}

/// The peer's handshake message, or the reason why the peer refused the connection.
pub type Greeting<T> = io::Result<Result<T, Refusal>>;

/// The caller's side of the handshake.
pub async fn greet<R, W>(reader: &mut R, writer: &mut W, hello: &Hello) -> Greeting<()>
where
    R: AsyncRead + Unpin,
    W: AsyncWrite + Unpin,
{
    let dialogue = async {
        send(writer, hello).await?;
        let (protocol, answer) = receive::<Result<(), Refusal>>(reader).await?;
        Ok(answer.unwrap_or(Err(Refusal::Protocol(protocol))))
    };
    timeout(HANDSHAKE_TIMEOUT, dialogue).await.map_err(|_| io::ErrorKind::TimedOut)?
}

/// Receives the caller's hello. The listener must then call [`reply`].
pub async fn listen(reader: &mut (impl AsyncRead + Unpin)) -> Greeting<Hello> {
    let (protocol, hello) =
        timeout(HANDSHAKE_TIMEOUT, receive::<Hello>(reader)).await.map_err(|_| io::ErrorKind::TimedOut)??;
    Ok(hello.ok_or(Refusal::Protocol(protocol)))
}

/// Completes the handshake by accepting or refusing the caller.
pub async fn reply(writer: &mut (impl AsyncWrite + Unpin), answer: Result<(), Refusal>) -> io::Result<()> {
    // This reply also works for a caller with another protocol version. The reply starts with this node's
    // version, and such a caller does not decode the rest.
    timeout(HANDSHAKE_TIMEOUT, send(writer, &answer)).await.map_err(|_| io::ErrorKind::TimedOut)?
}

pub async fn send(writer: &mut (impl AsyncWrite + Unpin), content: &impl Serialize) -> io::Result<()> {
    let body = codec::encode_message(content);
    let length = u16::try_from(body.len()).expect("a greeting is short");
    let mut message = Vec::with_capacity(8 + body.len());
    message.extend_from_slice(&MAGIC.to_le_bytes());
    message.extend_from_slice(&PROTOCOL.to_le_bytes());
    message.extend_from_slice(&length.to_le_bytes());
    message.extend_from_slice(&body);
    writer.write_all(&message).await?;
    writer.flush().await
}

/// Returns the sender's protocol version. Also returns the message if both nodes use the same version.
pub async fn receive<T: DeserializeOwned>(
    reader: &mut (impl AsyncRead + Unpin),
) -> io::Result<(u16, Option<T>)> {
    let garbled = || io::Error::new(io::ErrorKind::InvalidData, "this is not the peer protocol");
    if reader.read_u32_le().await? != MAGIC {
        return Err(garbled());
    }
    let protocol = reader.read_u16_le().await?;
    let length = usize::from(reader.read_u16_le().await?);
    if length > HELLO_MAX {
        return Err(garbled());
    }
    let mut body = vec![0; length];
    reader.read_exact(&mut body).await?;
    if protocol != PROTOCOL {
        return Ok((protocol, None));
    }
    Ok((protocol, Some(codec::decode_message(&body).map_err(|_| garbled())?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_members_of_the_same_cluster_talk() {
        let ours = Uuid::from_u128(1);
        let us = Local { node: 1, incarnation: Uuid::nil(), cluster: Some(ours) };
        let caller = |cluster, class, to| Hello::new(Local { node: 2, cluster, ..us }, class, to);
        let foreign = Some(Uuid::from_u128(2));
        assert_eq!(caller(Some(ours), Class::Raft, Some(1)).check(us), Ok(()));
        assert_eq!(caller(Some(ours), Class::Raft, Some(3)).check(us), Err(Refusal::WrongNode(1)));
        assert_eq!(caller(foreign, Class::Raft, Some(1)).check(us), Err(Refusal::ForeignCluster));
        assert_eq!(caller(foreign, Class::Join, None).check(us), Err(Refusal::ForeignCluster));
        assert_eq!(caller(None, Class::Forward, Some(1)).check(us), Err(Refusal::ForeignCluster));
        assert_eq!(caller(None, Class::Join, None).check(us), Ok(()));
        assert_eq!(caller(Some(ours), Class::Raft, Some(3)).check(Local { cluster: None, ..us }), Ok(()));
    }
}
