//! The logs stored on this node. Lines are accepted without waiting for the disk, and a log can be read while
//! it is being written.

use std::{
    collections::BTreeMap,
    fs,
    io::{self, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
        mpsc::TrySendError,
    },
    time::Duration,
};

use orc_runtime::{SIMULATED, jobs::Jobs};
use parking_lot::Mutex;
use tokio::{
    sync::{oneshot, watch},
    time::{Instant, timeout, timeout_at},
};

use crate::task_logs::{
    Batch, LogLimits, Request,
    index::Index,
    writer::{LogWriter, WriteCommand, WriteQueue},
};

/// The total size of the batches that wait for the writer.
const QUEUE_BYTES_MAX: usize = 16 * 1024 * 1024;
/// A large batch waits while the queue has this size, because readers wait for the whole queue.
const BACKLOG_BYTES: usize = 1024 * 1024;
/// Large batches that can wait leave the rest of the queue to the lines of quiet steps.
const LARGE_BACKLOG_BYTES_MAX: usize = QUEUE_BYTES_MAX / 4 * 3;
const SMALL_BATCH_BYTES: usize = 16 * 1024;
/// A batch that a busy writer never takes is refused after this multiple of its waiting time.
const WAITS_MAX: u32 = 5;
/// Memory that a line needs in addition to its text, in bytes.
const LINE_COST: usize = 64;
/// How long a reader waits for earlier lines to be written.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// Lines arrive faster than they can be written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("logs come faster than this node can write them")]
pub struct Overloaded;

pub struct LogStore {
    pub(super) folder: PathBuf,
    pub(super) limits: LogLimits,
    /// See [`orc_domain::LogSource`].
    pub(super) disk: u32,
    pub(super) index: Arc<Mutex<Index>>,
    commands: WriteQueue,
    queued: Arc<AtomicUsize>,
    pub(super) grown: watch::Receiver<()>,
}

impl LogStore {
    /// Opens the folder, creating it if necessary, and starts the writer thread.
    ///
    /// # Errors
    /// Fails if the folder cannot be read or the thread cannot be started.
    pub fn open(folder: PathBuf, limits: LogLimits, jobs: &Jobs) -> io::Result<Arc<LogStore>> {
        let index = Arc::new(Mutex::new(Index::open(&folder)?));
        let queued = Arc::new(AtomicUsize::new(0));
        let (grown, growth) = watch::channel(());
        let writer = LogWriter {
            folder: folder.clone(),
            limits,
            index: index.clone(),
            queued: queued.clone(),
            grown,
            failing: false,
            charged: 0,
            writing: None,
            thinnings: BTreeMap::new(),
        };
        let commands = WriteQueue::start(writer, jobs)?;
        Ok(Arc::new(LogStore {
            disk: disk_id(&folder)?,
            folder,
            limits,
            index,
            commands,
            queued,
            grown: growth,
        }))
    }

    /// Queues lines to be written soon.
    ///
    /// # Errors
    /// `Overloaded`: the queue is full, and no line was accepted.
    pub fn append(&self, batch: Batch) -> Result<(), Overloaded> {
        self.offer(batch, QUEUE_BYTES_MAX).map_err(|_| Overloaded)
    }

    /// Queues lines. Waits up to `within` for a short queue, and longer for space while the writer makes progress.
    ///
    /// # Errors
    /// `Overloaded`: the queue is full, and no line was accepted. While the writer hangs, no further call waits.
    pub async fn append_or_wait(&self, mut batch: Batch, within: Duration) -> Result<(), Overloaded> {
        let (begun, mut grown) = (Instant::now(), self.grown.clone());
        loop {
            grown.mark_unchanged();
            let is_stalled = self.index.lock().is_stalled;
            let is_urgent = is_stalled || begun.elapsed() >= within;
            batch = match self.offer(batch, if is_urgent { LARGE_BACKLOG_BYTES_MAX } else { BACKLOG_BYTES }) {
                Ok(()) => return Ok(()),
                Err(_) if is_stalled || begun.elapsed() >= within * WAITS_MAX => return Err(Overloaded),
                Err(refused) => refused,
            };
            if !matches!(timeout(within, grown.changed()).await, Ok(Ok(()))) {
                self.index.lock().is_stalled = true;
            }
        }
    }

    /// Queues lines, or returns them if the queue is full. Only a small batch passes a backlog beyond `backlog_max`.
    fn offer(&self, batch: Batch, backlog_max: usize) -> Result<(), Batch> {
        let bytes = batch.records.iter().map(|record| record.text.len() + LINE_COST).sum::<usize>();
        let backlog = self.queued.fetch_add(bytes, Ordering::AcqRel);
        if backlog + bytes > QUEUE_BYTES_MAX || (bytes > SMALL_BATCH_BYTES && backlog > backlog_max) {
            self.queued.fetch_sub(bytes, Ordering::AcqRel);
            return Err(batch);
        }
        self.commands.try_send(WriteCommand::Append(batch, bytes)).map_err(|refused| {
            self.queued.fetch_sub(bytes, Ordering::AcqRel);
            let (TrySendError::Full(command) | TrySendError::Disconnected(command)) = refused;
            match command {
                WriteCommand::Append(batch, _) => batch,
                WriteCommand::Flush(_) => unreachable!("the refused order is the append that was sent"),
            }
        })
    }

    /// Returns whether earlier lines were written within `FLUSH_TIMEOUT`. A hung disk cannot block readers.
    pub async fn flush(&self) -> bool {
        let (reply, flushed) = oneshot::channel();
        let is_queued = self.commands.try_send(WriteCommand::Flush(reply)).is_ok();
        is_queued && timeout(FLUSH_TIMEOUT, flushed).await.is_ok()
    }

    /// Waits for the lines that were accepted before the call. If there are none, waits for new ones as long as
    /// the request allows.
    pub(super) async fn await_lines(&self, request: &Request) {
        let deadline = Instant::now() + request.wait;
        let mut grown = self.grown.clone();
        grown.mark_unchanged();
        self.flush().await;
        while !self.has_more(request) {
            match timeout_at(deadline, grown.changed()).await {
                Ok(Ok(())) => {}
                Ok(Err(_)) | Err(_) => break,
            }
        }
    }

    fn has_more(&self, request: &Request) -> bool {
        let index = self.index.lock();
        request.after.iter().any(|(owner, after)| index.end(*owner) > *after)
    }

    /// Whether any accepted line is not in the artifact store.
    pub(super) fn has_unstored(&self) -> bool {
        self.queued.load(Ordering::Acquire) > 0 || self.index.lock().has_unstored()
    }
}

/// Log files are not synced, so the id depends on the boot of the machine as well as on the folder.
fn disk_id(folder: &Path) -> io::Result<u32> {
    let path = folder.join("id");
    if !path.exists() {
        let mut file = fs::OpenOptions::new().append(true).create(true).mode(0o600).open(&path)?;
        writeln!(file, "{}", uuid::Uuid::new_v4())?;
    }
    let boot =
        if SIMULATED { Vec::new() } else { fs::read("/proc/sys/kernel/random/boot_id").unwrap_or_default() };
    Ok(crc32c::crc32c(&[fs::read(path)?, boot].concat()))
}

#[cfg(test)]
#[path = "store_tests.rs"]
mod tests;
