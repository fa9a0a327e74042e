//! Records when bytes arrive on a WebSocket. On a slow line, one message can take minutes to arrive. The
//! client must not mistake that time for a silent node.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::Instant;

/// The times of the latest reads of a connection. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Progress(Arc<Mutex<Reads>>);

#[derive(Debug, Default)]
struct Reads {
    last: Option<Instant>,
    last_piece: Option<Instant>,
    /// Whether the last read has not completed a message.
    is_within_message: bool,
}

impl Progress {
    /// The time since bytes last arrived.
    pub(crate) fn silence(&self) -> Duration {
        self.0.lock().last.map_or(Duration::ZERO, |last| last.elapsed())
    }

    pub(crate) fn reset_silence(&self) {
        self.0.lock().last = Some(Instant::now());
    }

    /// When a further piece of a long message last arrived. Pongs and short messages do not count.
    pub(crate) fn last_piece(&self) -> Option<Instant> {
        self.0.lock().last_piece
    }

    pub(crate) fn end_message(&self) {
        self.0.lock().is_within_message = false;
    }

    fn record_read(&self) {
        let mut reads = self.0.lock();
        reads.last = Some(Instant::now());
        if std::mem::replace(&mut reads.is_within_message, true) {
            reads.last_piece = reads.last;
        }
    }
}

/// A connection that records its reads.
pub(crate) struct TrackedStream {
    pub(crate) stream: TcpStream,
    pub(crate) progress: Progress,
}

impl AsyncRead for TrackedStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let polled = Pin::new(&mut self.stream).poll_read(context, buffer);
        if buffer.filled().len() > before {
            self.progress.record_read();
        }
        polled
    }
}

impl AsyncWrite for TrackedStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
