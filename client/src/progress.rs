//! Records when bytes arrive on a WebSocket. On a slow connection, one message can take minutes to arrive.
//! The client must not treat the node as unresponsive during that time.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::Instant;

/// Tracks when a connection last received data. Clones share the same state.
#[derive(Clone, Debug, Default)]
pub(crate) struct Progress(Arc<Mutex<Reads>>);

#[derive(Debug, Default)]
struct Reads {
    last: Option<Instant>,
    /// The time at which the current, partly received message began to arrive.
    message_begun: Option<Instant>,
}

impl Progress {
    /// The time since bytes last arrived.
    pub(crate) fn silence(&self) -> Duration {
        self.0.lock().last.map_or(Duration::ZERO, |last| last.elapsed())
    }

    pub(crate) fn reset_silence(&self) {
        self.0.lock().last = Some(Instant::now());
    }

    /// Returns the arrival time of the latest chunk of a partly received message. Returns `None` if the
    /// message began after `begun_by`, or if fewer than two chunks have arrived.
    pub(crate) fn last_piece(&self, begun_by: Instant) -> Option<Instant> {
        let reads = self.0.lock();
        let begun = reads.message_begun.filter(|begun| *begun <= begun_by)?;
        reads.last.filter(|last| *last > begun)
    }

    pub(crate) fn end_message(&self) {
        self.0.lock().message_begun = None;
    }

    fn record_read(&self) {
        let mut reads = self.0.lock();
        reads.last = Some(Instant::now());
        reads.message_begun = reads.message_begun.or(reads.last);
    }
}

/// A connection that records when it receives data.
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

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_an_unfinished_message_from_before_a_deadline_extends_it() {
        let (progress, deadline) = (Progress::default(), Instant::now());
        for is_early in [true, false] {
            progress.record_read();
            tokio::time::advance(Duration::from_secs(1)).await;
            progress.record_read();
            assert_eq!(progress.last_piece(deadline), is_early.then(Instant::now));
            progress.end_message();
            assert_eq!(progress.last_piece(deadline), None);
        }
    }
}
