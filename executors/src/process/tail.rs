//! Keeps the last bytes of a program's output stream. The whole stream is read, so the program never blocks
//! on a full pipe.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::lines::Lines;
use crate::cut::Cutter;

const CHUNK_BYTES: usize = 16 * 1024;
/// Limits how much output is still read after the program has exited. The reader task alternates between
/// reading a chunk and logging it. This number of switches is enough to empty the pipe.
const SWITCHES_MAX: u32 = 256;

/// The last bytes of a stream.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tail {
    bytes: VecDeque<u8>,
    /// Whether bytes were dropped from the start of the stream.
    truncated: bool,
    cutter: Cutter,
}

impl Tail {
    /// Everything that was kept, as text. Invalid UTF-8 is replaced.
    pub(crate) fn text(&self) -> String {
        self.last(usize::MAX)
    }

    /// Whether the stream was longer than the part that [`Tail::last`] returns for `count`.
    pub(crate) fn is_longer_than(&self, count: usize) -> bool {
        self.truncated || self.bytes.len() > count
    }

    /// Returns up to `count` bytes from the end of the stream, as text. The text never begins in the middle
    /// of a secret.
    pub(crate) fn last(&self, count: usize) -> String {
        let text = self.untrimmed(count);
        if self.is_longer_than(count) { self.cutter.after_cut(&text).to_owned() } else { text }
    }

    /// Like [`Tail::last`], but the text may begin anywhere.
    pub(crate) fn untrimmed(&self, count: usize) -> String {
        let skipped = self.bytes.len().saturating_sub(count);
        let bytes: Vec<u8> = self.bytes.iter().skip(skipped).copied().collect();
        String::from_utf8_lossy(&bytes).into_owned()
    }

    pub(super) fn cut_by(self, cutter: Cutter) -> Self {
        Self { cutter, ..self }
    }

    fn push(&mut self, chunk: &[u8], max: usize) {
        self.bytes.extend(chunk);
        let excess = self.bytes.len().saturating_sub(max);
        self.truncated |= excess > 0;
        self.bytes.drain(..excess);
    }
}

/// Reads a program's output stream in a background task.
pub(super) struct Reader {
    tail: Arc<Mutex<Tail>>,
    /// Counts how often the background task has switched between reading a chunk and logging it. The count is
    /// even while the task is reading.
    switches: Arc<AtomicU32>,
    task: JoinHandle<()>,
}

impl Reader {
    /// Keeps the last `max` bytes, and sends every line to `log` if there is one.
    pub(super) fn start(
        mut stream: impl AsyncRead + Send + Unpin + 'static,
        max: usize,
        mut log: Option<Lines>,
    ) -> Self {
        let tail = Arc::new(Mutex::new(Tail::default()));
        let shared = Arc::clone(&tail);
        let switches = Arc::new(AtomicU32::new(0));
        let task_switches = Arc::clone(&switches);
        let task = tokio::spawn(async move {
            let mut chunk = vec![0; CHUNK_BYTES];
            // Treat a read error as the end of the pipe.
            while let Ok(count @ 1..) = stream.read(&mut chunk).await {
                shared.lock().unwrap_or_else(PoisonError::into_inner).push(&chunk[..count], max);
                task_switches.fetch_add(1, Ordering::Relaxed);
                if let Some(log) = &mut log {
                    log.push(&chunk[..count]).await;
                }
                task_switches.fetch_add(1, Ordering::Relaxed);
            }
            task_switches.fetch_add(1, Ordering::Relaxed);
            if let Some(log) = log {
                log.end().await;
            }
        });
        Self { tail, switches, task }
    }

    /// Waits for the end of the stream and returns its tail. The wait continues while lines are being logged.
    /// The method gives up if no data arrives for `grace`, because a surviving descendant process may be
    /// keeping the stream open.
    pub(super) async fn finish(mut self, grace: Duration) -> Tail {
        let begun = self.switches.load(Ordering::Relaxed);
        let mut before = begun;
        while timeout(grace, &mut self.task).await.is_err() {
            let now = self.switches.load(Ordering::Relaxed);
            let only_reads = now == before && now.is_multiple_of(2);
            if only_reads || now.wrapping_sub(begun) > SWITCHES_MAX {
                break;
            }
            before = now;
        }
        std::mem::take(&mut *self.tail.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        self.task.abort();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_is_kept() {
        let mut tail = Tail::default();
        tail.push(b"hello", 5);
        assert!(!tail.truncated);
        tail.push("é".as_bytes(), 5);
        assert_eq!((tail.text().as_str(), tail.truncated), ("lloé", true));
        assert_eq!(tail.last(1), "");
        let mut tail = Tail::default();
        tail.push(b"the secret\nnext\nlast", 20);
        assert_eq!(tail.last(15), "next\nlast", "half a line may hold half a secret");
        assert_eq!(tail.text(), "the secret\nnext\nlast");
    }
}
