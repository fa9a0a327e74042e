//! Tracks whether a connection is receiving headers, answering or idle, and applies the timeout of that
//! phase. This is needed because hyper uses the same timeout for headers and for idle connections. The header
//! timeout must be short, but the idle timeout must exceed that of a proxy's connection pool.

use std::{
    future::poll_fn,
    io::{ErrorKind, IoSlice, Result},
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use parking_lot::Mutex;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::{Instant, sleep},
};

use crate::http::slots::Slot;

pub struct Activity {
    slot: Arc<Slot>,
    phase: Mutex<Phase>,
}

#[derive(Clone, Copy)]
enum Phase {
    /// The connection is new, or the first bytes of its next request have arrived.
    Headers {
        since: Instant,
    },
    /// Requests are being answered. If `pending` is 0, only the write buffer remains to be flushed.
    Answering {
        pending: usize,
    },
    Idle {
        since: Instant,
    },
    /// The connection is a WebSocket, whose handler has its own timeouts.
    Upgraded,
}

impl Activity {
    pub fn new(slot: Arc<Slot>) -> Arc<Activity> {
        Arc::new(Activity { slot, phase: Mutex::new(Phase::Headers { since: Instant::now() }) })
    }

    /// Runs the connection. Returns `None` if it timed out or was evicted.
    pub async fn supervise<T>(
        &self,
        connection: impl Future<Output = T>,
        header_timeout: Duration,
        idle_timeout: Duration,
    ) -> Option<T> {
        let mut timer = pin!(sleep(header_timeout));
        let timed_out = poll_fn(|context| {
            let deadline = match *self.phase.lock() {
                Phase::Headers { since } => since + header_timeout,
                Phase::Idle { since } => since + idle_timeout,
                Phase::Answering { .. } | Phase::Upgraded => return Poll::Pending,
            };
            if timer.deadline() != deadline {
                timer.as_mut().reset(deadline);
            }
            timer.as_mut().poll(context)
        });
        // The phase changes only while the connection is being polled. The timer is polled right afterwards,
        // so it sees each change without a separate wake-up.
        tokio::select! {
            biased;
            served = connection => Some(served),
            () = timed_out => None,
            () = self.slot.evicted() => None,
        }
    }

    /// Records that the headers of a request are complete.
    pub fn begin_answer(self: &Arc<Self>) -> PendingAnswer {
        let mut phase = self.phase.lock();
        *phase = match *phase {
            Phase::Answering { pending } => Phase::Answering { pending: pending + 1 },
            Phase::Headers { .. } | Phase::Upgraded => Phase::Answering { pending: 1 },
            // A pipelined request was read before the connection became idle.
            Phase::Idle { .. } => {
                self.slot.set_busy();
                Phase::Answering { pending: 1 }
            }
        };
        PendingAnswer(self.clone())
    }

    fn received(&self) -> Result<()> {
        let mut phase = self.phase.lock();
        if let Phase::Idle { .. } = *phase {
            if !self.slot.set_busy() {
                return Err(ErrorKind::ConnectionAborted.into());
            }
            *phase = Phase::Headers { since: Instant::now() };
        }
        Ok(())
    }

    fn flushed(&self) {
        let mut phase = self.phase.lock();
        if let Phase::Answering { pending: 0 } = *phase {
            let since = Instant::now();
            self.slot.set_idle(since);
            *phase = Phase::Idle { since };
        }
    }
}

/// Keeps a connection from becoming idle until this value is dropped.
pub struct PendingAnswer(Arc<Activity>);

impl PendingAnswer {
    pub fn upgrade(&self) {
        *self.0.phase.lock() = Phase::Upgraded;
    }
}

impl Drop for PendingAnswer {
    fn drop(&mut self) {
        if let Phase::Answering { pending } = &mut *self.0.phase.lock() {
            *pending = pending.saturating_sub(1);
        }
    }
}

/// A stream that reports its reads and flushes.
pub struct Observed<S> {
    pub stream: S,
    pub activity: Arc<Activity>,
}

impl<S: AsyncRead + Unpin> AsyncRead for Observed<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<Result<()>> {
        ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;
        Poll::Ready(self.activity.received())
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Observed<S> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<()>> {
        ready!(Pin::new(&mut self.stream).poll_flush(context))?;
        self.activity.flushed();
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
