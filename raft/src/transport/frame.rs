//! Nodes exchange data in frames. A frame consists of the body length, the kind, the request number and the
//! body.

use std::{future::poll_fn, io, pin::Pin, task::Poll, time::Duration};

use bytes::{BufMut, Bytes, BytesMut};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    sync::mpsc,
    time::timeout,
};

use super::FRAME_MAX;

const HEADER: usize = 4 + 1 + 8;
/// A write fails if the peer accepts no bytes for this long.
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Request,
    /// Answers the request with the same number.
    Response,
    /// Checks that the peer is alive.
    Ping,
    Pong,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Frame {
    pub kind: Kind,
    /// The request number. The response carries the same number.
    pub id: u64,
    pub body: Bytes,
}

impl Kind {
    fn from_byte(byte: u8) -> io::Result<Kind> {
        [Kind::Request, Kind::Response, Kind::Ping, Kind::Pong]
            .into_iter()
            .find(|kind| *kind as u8 == byte)
            .ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "unknown frame kind"))
    }
}

impl Frame {
    /// Appends the encoded frame to `buffer`.
    pub fn put(&self, buffer: &mut BytesMut) {
        let length =
            u32::try_from(self.body.len()).expect("bodies are checked against FRAME_MAX when they are made");
        buffer.reserve(HEADER + self.body.len());
        buffer.put_u32_le(length);
        buffer.put_u8(self.kind as u8);
        buffer.put_u64_le(self.id);
        buffer.put_slice(&self.body);
    }

    pub async fn read(reader: &mut (impl AsyncRead + Unpin)) -> io::Result<Frame> {
        let length = reader.read_u32_le().await? as usize;
        if length > FRAME_MAX {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "frame too long"));
        }
        let kind = Kind::from_byte(reader.read_u8().await?)?;
        let id = reader.read_u64_le().await?;
        let mut body = vec![0; length];
        reader.read_exact(&mut body).await?;
        Ok(Frame { kind, id, body: Bytes::from(body) })
    }
}

/// Waits for an item, and then moves up to `most` queued items into `batch`. Returns 0 if the channel is
/// closed. If the previous batch had several items (`busy`), yields once so that other tasks can queue more.
/// The future is cancel-safe, because received items stay in `batch`.
pub async fn gather<T>(
    waiting: &mut mpsc::Receiver<T>,
    batch: &mut Vec<T>,
    most: usize,
    busy: &mut bool,
) -> usize {
    if waiting.recv_many(batch, most).await > 0 && *busy {
        tokio::task::yield_now().await;
        while batch.len() < most
            && let Ok(next) = waiting.try_recv()
        {
            batch.push(next);
        }
    }
    *busy = batch.len() > 1;
    batch.len()
}

/// Writes the whole buffer and empties it.
pub async fn flush(writer: &mut (impl AsyncWrite + Unpin), buffer: &mut BytesMut) -> io::Result<()> {
    while !buffer.is_empty() {
        let written = timeout(WRITE_TIMEOUT, writer.write_buf(buffer)).await;
        if written.map_err(|_| io::ErrorKind::TimedOut)?? == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
    }
    // TLS may still hold the last records. Usually it does not, and then no timer is needed.
    match poll_fn(|cx| Poll::Ready(Pin::new(&mut *writer).poll_flush(cx))).await {
        Poll::Ready(flushed) => flushed,
        Poll::Pending => timeout(WRITE_TIMEOUT, writer.flush()).await?,
    }
}
