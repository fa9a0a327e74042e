//! Exchanges an invitation for the cluster key. A caller without a certificate can send this one short
//! request, and never reaches the rest of the peer protocol.

use std::{io, time::Duration};

use bytes::BytesMut;
use orc_runtime::tls::connect_pinned;
use serde::{Deserialize, Serialize};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    time::timeout,
};

use super::{
    Service,
    frame::{Frame, Kind, flush},
    hello::{HANDSHAKE_TIMEOUT, receive, send},
    message::{SecretText, decode, encode},
    socket::{connect, explain},
};

const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Redeem {
    pub node: u64,
    pub invitation: SecretText,
}

/// The text of the key file, or the reason for refusing it.
pub type Redeemed = Result<SecretText, InvitationError>;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum InvitationError {
    #[error("the invitation is incomplete or mistyped: copy it again from `orc cluster invite`")]
    Malformed,
    #[error(
        "the invitation is unknown, has expired or was used already: `orc cluster invite` makes a new one"
    )]
    Ended,
    #[error(
        "the invitation is for another cluster, or the cluster key was rotated since: check --join, or make \
         a new one with `orc cluster invite`"
    )]
    OtherKey,
    #[error("this node id was used before, and ids are never reused: choose another --node-id")]
    IdInUse,
    #[error(
        "the cluster key is being rotated: complete `orc cluster key rotate`, then make a new invitation"
    )]
    Rotating,
    /// The only error that a retry can resolve.
    #[error("it is starting, or has no leader")]
    Unavailable,
}

/// Sends the request only after the node has proved that it holds the key with this pin.
pub async fn redeem_at(address: &str, pin: &str, request: &Redeem) -> io::Result<Redeemed> {
    let stream = connect(address, HANDSHAKE_TIMEOUT).await?;
    let mut stream = match timeout(HANDSHAKE_TIMEOUT, connect_pinned(stream, pin)).await?.map_err(explain) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            return Ok(Err(InvitationError::OtherKey));
        }
        connected => connected?,
    };
    timeout(HANDSHAKE_TIMEOUT, send(&mut stream, request)).await??;
    let answer = timeout(ANSWER_TIMEOUT, Frame::read(&mut stream)).await??;
    decode(&answer.body).ok_or(io::ErrorKind::InvalidData.into())
}

pub(super) async fn serve(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    service: &dyn Service,
) -> io::Result<()> {
    let (_, request) = timeout(HANDSHAKE_TIMEOUT, receive::<Redeem>(&mut stream)).await??;
    let answer = timeout(ANSWER_TIMEOUT, service.redeem(request.ok_or(io::ErrorKind::InvalidData)?)).await?;
    let mut buffer = BytesMut::new();
    Frame { kind: Kind::Response, id: 1, body: encode(&answer) }.put(&mut buffer);
    flush(&mut stream, &mut buffer).await
}
