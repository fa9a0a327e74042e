//! The buffer between a streaming response and the client that reads it. Each buffer has an event limit and a
//! byte limit, and all buffers share a memory budget. A writer reserves space before it renders events as
//! text. A client that stops reading is disconnected.

use std::{
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::{
    sync::{Notify, mpsc},
    time::{Instant, sleep, timeout_at},
};

use crate::http::budget::{Budget, Share};

/// The maximum number of events in the buffer of one reader.
pub const EVENTS_MAX: usize = orc_runtime::bound(1_000, 32);
/// The maximum number of bytes in the buffer of one reader.
pub const BYTES_MAX: usize = 4 << 20;
/// A reader that accepts no data for this long is disconnected.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum number of bytes passed to the connection at a time. Small chunks make the progress of a slow
/// reader visible, so it is not mistaken for a stalled reader.
const SLICE: usize = 64 << 10;
/// How often to check whether other streams have released shared memory.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Why nothing more can be sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StreamEnd {
    /// The reader has disconnected.
    Gone,
    /// The reader has stalled.
    Slow,
}

struct Waiting {
    events: usize,
    bytes: usize,
    /// When the reader last accepted data. This time is also reset when data arrives in an empty buffer.
    moved: Instant,
}

struct Shared {
    waiting: Mutex<Waiting>,
    given_back: Notify,
}

impl Shared {
    fn moved(&self) {
        self.waiting.lock().moved = Instant::now();
    }
}

/// Buffer space that is reserved for one piece of the stream. The space is released when this value is
/// dropped or when the piece has been sent.
pub struct Reservation {
    share: Share,
    events: usize,
    shared: Arc<Shared>,
}

impl Reservation {
    /// Adjusts the reservation to the actual size of the piece.
    pub fn fit(&mut self, bytes: usize, events: usize) {
        let mut waiting = self.shared.waiting.lock();
        waiting.bytes = waiting.bytes + bytes - self.share.bytes();
        waiting.events = waiting.events + events - self.events;
        self.events = events;
        self.share.force_size(bytes);
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let mut waiting = self.shared.waiting.lock();
        waiting.bytes -= self.share.bytes();
        waiting.events -= self.events;
        drop(waiting);
        self.shared.given_back.notify_one();
    }
}

struct Piece {
    text: Arc<String>,
    _room: Reservation,
}

impl AsRef<[u8]> for Piece {
    fn as_ref(&self) -> &[u8] {
        self.text.as_bytes()
    }
}

/// The writing end of the buffer.
pub struct StreamWriter {
    pieces: mpsc::Sender<Bytes>,
    shared: Arc<Shared>,
    budget: Arc<Budget>,
    patience: Duration,
}

/// The reading end of the buffer, used by the connection.
pub struct StreamReader {
    pieces: mpsc::Receiver<Bytes>,
    /// The unread part of the current piece.
    rest: Bytes,
    shared: Arc<Shared>,
}

/// Creates a buffer whose memory counts against a shared budget.
pub fn stream(budget: Arc<Budget>) -> (StreamWriter, StreamReader) {
    patient_stream(budget, STALL_TIMEOUT)
}

fn patient_stream(budget: Arc<Budget>, patience: Duration) -> (StreamWriter, StreamReader) {
    let (pieces, taken) = mpsc::channel(EVENTS_MAX);
    let waiting = Waiting { events: 0, bytes: 0, moved: Instant::now() };
    let shared = Arc::new(Shared { waiting: Mutex::new(waiting), given_back: Notify::new() });
    let writer = StreamWriter { pieces, shared: shared.clone(), budget, patience };
    (writer, StreamReader { pieces: taken, rest: Bytes::new(), shared })
}

impl StreamWriter {
    /// Reserves space for a piece of the stream, or returns `None` if too little is free. A piece that
    /// exceeds the buffer's limits is still accepted if the buffer is empty.
    pub fn try_reserve(&self, bytes: usize, events: usize) -> Option<Reservation> {
        let mut waiting = self.shared.waiting.lock();
        let fits = waiting.bytes + bytes <= BYTES_MAX && waiting.events + events <= EVENTS_MAX;
        if !fits && waiting.events > 0 {
            return None;
        }
        let share = self.budget.take_more(bytes, waiting.bytes)?;
        if waiting.events == 0 {
            waiting.moved = Instant::now();
        }
        waiting.bytes += bytes;
        waiting.events += events;
        Some(Reservation { share, events, shared: self.shared.clone() })
    }

    /// Reserves room for a short piece, if the buffer is empty.
    fn reserve_if_empty(&self, bytes: usize) -> Option<Reservation> {
        let is_empty = self.shared.waiting.lock().events == 0;
        if is_empty { self.try_reserve(bytes, 1) } else { None }
    }

    /// Waits until space can be reserved. This can take time even if the buffer is empty, because all streams
    /// share one memory budget. In that case, the reader receives a heartbeat after each `interval`.
    pub async fn reserve(
        &self,
        bytes: usize,
        events: usize,
        interval: Duration,
        heartbeat: impl Fn() -> String,
    ) -> Result<Reservation, StreamEnd> {
        loop {
            if let Some(room) = self.room(bytes, events, Instant::now() + interval).await? {
                return Ok(room);
            }
            let text = heartbeat();
            if let Some(room) = self.reserve_if_empty(text.len()) {
                self.send(room, text)?;
            }
        }
    }

    /// Waits until [`StreamWriter::try_reserve`] succeeds. Returns `None` if there is still no room by the
    /// deadline `until`.
    async fn room(
        &self,
        bytes: usize,
        events: usize,
        until: Instant,
    ) -> Result<Option<Reservation>, StreamEnd> {
        loop {
            if self.pieces.is_closed() {
                return Err(StreamEnd::Gone);
            }
            if let Some(room) = self.try_reserve(bytes, events) {
                return Ok(Some(room));
            }
            if self.has_stalled_reader() {
                return Err(StreamEnd::Slow);
            }
            let wake_up = async {
                tokio::select! {
                    () = self.shared.given_back.notified() => {}
                    () = self.pieces.closed() => {}
                    () = sleep(POLL_INTERVAL) => {}
                }
            };
            if timeout_at(until, wake_up).await.is_err() {
                return Ok(None);
            }
        }
    }

    /// Whether the buffer has data and the reader has stalled.
    fn has_stalled_reader(&self) -> bool {
        let waiting = self.shared.waiting.lock();
        waiting.events > 0 && waiting.moved.elapsed() >= self.patience
    }

    /// Sends a piece in the room reserved for it.
    pub fn send(&self, room: Reservation, text: impl Into<Arc<String>>) -> Result<(), StreamEnd> {
        let piece = Bytes::from_owner(Piece { text: text.into(), _room: room });
        // The channel is large enough for all events that the buffer admits, so an error can only mean that
        // the reader has disconnected.
        self.pieces.try_send(piece).map_err(|_| StreamEnd::Gone)
    }

    /// Completes when the reader has disconnected.
    pub async fn closed(&self) {
        self.pieces.closed().await;
    }

    /// Like [`StreamWriter::closed`], but the returned future does not borrow the writer.
    pub fn gone(&self) -> impl Future<Output = ()> + Send + 'static {
        let pieces = self.pieces.clone();
        async move { pieces.closed().await }
    }
}

impl StreamReader {
    pub fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<Bytes>> {
        if self.rest.is_empty() {
            match self.pieces.poll_recv(context) {
                Poll::Ready(Some(piece)) => self.rest = piece,
                other => return other,
            }
        }
        self.shared.moved();
        Poll::Ready(Some(self.rest.split_to(self.rest.len().min(SLICE))))
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use super::*;

    /// Sends a piece. Returns `None` if there is no room for it.
    fn sent(writer: &StreamWriter, bytes: usize, events: usize) -> Option<Result<(), StreamEnd>> {
        writer.try_reserve(bytes, events).map(|room| writer.send(room, "x".repeat(bytes)))
    }

    async fn taken(inlet: &mut StreamReader) -> usize {
        poll_fn(|context| inlet.poll_next(context)).await.map_or(0, |piece| piece.len())
    }

    fn ample() -> Arc<Budget> {
        Budget::new(1 << 30)
    }

    #[tokio::test]
    async fn a_buffer_holds_a_thousand_events() {
        let (writer, mut inlet) = stream(ample());
        for _ in 0..1_000 {
            assert_eq!(sent(&writer, 100, 1), Some(Ok(())));
        }
        assert_eq!(sent(&writer, 100, 1), None, "it waits");
        assert_eq!(taken(&mut inlet).await, 100);
        assert_eq!(sent(&writer, 100, 1), Some(Ok(())), "the client read one");
        drop(inlet);
        let gone = writer.room(1, 1, Instant::now() + STALL_TIMEOUT).await.err();
        assert_eq!(gone, Some(StreamEnd::Gone));
    }

    #[tokio::test]
    async fn a_buffer_holds_four_mebibytes() {
        let (writer, mut inlet) = stream(ample());
        for _ in 0..16 {
            assert_eq!(sent(&writer, 256 << 10, 1), Some(Ok(())));
        }
        assert_eq!(sent(&writer, 1, 1), None, "it waits");
        for _ in 0..16 * 4 {
            assert_eq!(taken(&mut inlet).await, 64 << 10);
        }
        assert_eq!(sent(&writer, 5 << 20, 2_000), Some(Ok(())), "a large piece passes if it is the only one");
        assert_eq!(sent(&writer, 1, 1), None);
    }

    #[tokio::test]
    async fn stalled_readers_use_limited_memory() {
        let budget = Budget::new(64 << 20);
        let stalled: Vec<_> = (0..1_024).map(|_| stream(budget.clone())).collect();
        let mut held = 0;
        for _ in 0..20 {
            for (writer, _inlet) in &stalled {
                held += sent(writer, 256 << 10, 10).map_or(0, |_| 256 << 10);
            }
        }
        assert!((32 << 20..64 << 20).contains(&held), "{held} bytes");
        let (writer, _inlet) = stream(budget);
        assert_eq!(sent(&writer, 64 << 10, 10), Some(Ok(())), "a stream without buffered data gets room");
    }

    #[tokio::test]
    async fn a_stream_that_waits_for_other_readers_sends_heartbeats() {
        let budget = Budget::new(1_000);
        let _others = budget.take(500).expect("the budget is free");
        let (writer, mut inlet) = stream(budget);
        tokio::select! {
            _ = writer.reserve(400, 1, Duration::from_millis(10), || "beat".to_owned()) => panic!("there is no room"),
            bytes = taken(&mut inlet) => assert_eq!(bytes, 4),
            () = sleep(STALL_TIMEOUT) => panic!("no heartbeat arrived"),
        }
    }

    #[tokio::test]
    async fn only_a_stalled_reader_is_disconnected() {
        let patience = Duration::from_millis(1_500);
        let (writer, mut inlet) = patient_stream(ample(), patience);
        assert_eq!(sent(&writer, 5 << 20, 1), Some(Ok(())));
        let began = Instant::now();
        let slow = async {
            // Keep reading slowly for twice the stall timeout.
            while began.elapsed() < 2 * patience {
                sleep(patience / 10).await;
                assert_eq!(taken(&mut inlet).await, SLICE);
            }
        };
        let far = || Instant::now() + STALL_TIMEOUT;
        tokio::select! {
            room = writer.room(1, 1, far()) => panic!("there is no room yet: {:?}", room.err()),
            () = slow => {}
        }
        let stopped = Instant::now();
        assert_eq!(writer.room(1, 1, far()).await.err(), Some(StreamEnd::Slow));
        assert!(stopped.elapsed() >= patience / 2, "too early");
    }
}
