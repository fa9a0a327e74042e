//! The logs stored on this node. Lines are accepted without waiting for the disk, and a log can be read while
//! it is being written.

use std::{
    io,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
        mpsc::{SyncSender, TrySendError, sync_channel},
    },
    time::Duration,
};

use orc_runtime::jobs::Jobs;
use parking_lot::Mutex;
use tokio::{
    sync::{oneshot, watch},
    time::{Instant, timeout, timeout_at},
};

use crate::task_logs::{
    Answer, Batch, LogLimits, Request,
    index::Index,
    merge::{Source, merge},
    read,
    writer::{JOB, LogWriter, WriteCommand},
};

/// The write queue limits both the number of batches and their total size in bytes.
const QUEUE_MAX: usize = 4096;
const QUEUE_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Memory that a line needs in addition to its text, in bytes.
const LINE_COST: usize = 64;
/// How long a reader waits for earlier lines to be written.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// Lines arrive faster than they can be written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("logs come faster than this node can write them")]
pub struct Overloaded;

pub struct LogStore {
    folder: PathBuf,
    index: Arc<Mutex<Index>>,
    commands: SyncSender<WriteCommand>,
    queued: Arc<AtomicUsize>,
    grown: watch::Receiver<()>,
}

impl LogStore {
    /// Opens the folder, creating it if necessary, and starts the writer thread.
    ///
    /// # Errors
    /// Fails if the folder cannot be read or the thread cannot be started.
    pub fn open(folder: PathBuf, limits: LogLimits, jobs: &Jobs) -> io::Result<Arc<LogStore>> {
        let index = Arc::new(Mutex::new(Index::open(&folder)?));
        let queued = Arc::new(AtomicUsize::new(0));
        let (commands, given) = sync_channel(QUEUE_MAX);
        let (grown, growth) = watch::channel(());
        let mut writer = LogWriter {
            folder: folder.clone(),
            limits,
            index: index.clone(),
            queued: queued.clone(),
            grown,
            failing: false,
            charged: 0,
        };
        jobs.spawn_thread(JOB, move || writer.run(&given))?;
        Ok(Arc::new(LogStore { folder, index, commands, queued, grown: growth }))
    }

    /// Queues lines to be written soon.
    ///
    /// # Errors
    /// `Overloaded`: the queue is full, and no line was accepted.
    pub fn append(&self, batch: Batch) -> Result<(), Overloaded> {
        self.offer(batch).map_err(|_| Overloaded)
    }

    /// Queues lines, waiting for space in the queue if necessary.
    ///
    /// # Errors
    /// Returns `Overloaded` if the queue is still full after the time `within`. No line is accepted then.
    pub async fn append_or_wait(&self, mut batch: Batch, within: Duration) -> Result<(), Overloaded> {
        let deadline = Instant::now() + within;
        let mut grown = self.grown.clone();
        loop {
            grown.mark_unchanged();
            batch = match self.offer(batch) {
                Ok(()) => return Ok(()),
                Err(refused) => refused,
            };
            if !matches!(timeout_at(deadline, grown.changed()).await, Ok(Ok(()))) {
                return Err(Overloaded);
            }
        }
    }

    /// Queues lines, or returns them if the queue is full.
    fn offer(&self, batch: Batch) -> Result<(), Batch> {
        let bytes = batch.records.iter().map(|record| record.text.len() + LINE_COST).sum::<usize>();
        if self.queued.fetch_add(bytes, Ordering::AcqRel) + bytes > QUEUE_BYTES_MAX {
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

    /// Waits up to `FLUSH_TIMEOUT` for earlier lines to be written.
    pub async fn flush(&self) {
        let (reply, flushed) = oneshot::channel();
        if self.commands.try_send(WriteCommand::Flush(reply)).is_ok() {
            // Wait only for a limited time, so that a hung disk cannot block readers.
            let _ = timeout(FLUSH_TIMEOUT, flushed).await;
        }
    }

    /// Reads the lines that were accepted before the call. If there are none, waits for new ones as long as
    /// the request allows.
    pub async fn read(self: &Arc<Self>, request: Request) -> Answer {
        let deadline = Instant::now() + request.wait;
        let mut grown = self.grown.clone();
        grown.mark_unchanged();
        self.flush().await;
        while !self.has_more(&request) {
            match timeout_at(deadline, grown.changed()).await {
                Ok(Ok(())) => {}
                Ok(Err(_)) | Err(_) => break,
            }
        }
        let store = self.clone();
        let read = orc_runtime::reading(move || store.read_now(&request)).await;
        match read.unwrap_or_else(|error| Err(io::Error::other(error))) {
            Ok(answer) => answer,
            Err(error) => {
                tracing::error!(%error, "logs of tasks cannot be read");
                Answer::Failed
            }
        }
    }

    fn has_more(&self, request: &Request) -> bool {
        let index = self.index.lock();
        request.after.iter().any(|(owner, after)| index.end(*owner) != *after)
    }

    fn read_now(&self, request: &Request) -> io::Result<Answer> {
        let (wanted, folder) = (&request.wanted, &self.folder);
        let (mut sources, mut upto, mut earlier, mut total) = (Vec::new(), Vec::new(), Vec::new(), 0);
        for &(owner, offset) in &request.after {
            let files = self.index.lock().files(owner);
            let lines = match (wanted.tail, wanted.before) {
                (false, _) => read::forwards(folder, owner, &files, offset, wanted)?,
                (true, false) => read::backwards(folder, owner, &files, u64::MAX, wanted)?,
                (true, true) => read::backwards(folder, owner, &files, offset, wanted)?,
            };
            if wanted.count {
                total += read::count(folder, owner, &files, wanted)?;
            }
            upto.push((owner, lines.upto));
            earlier.push((owner, lines.earlier));
            sources.push(Source { lines: lines.found, more: lines.more });
        }
        let has_later = sources.iter().any(|source| source.more);
        let limit = if wanted.tail { usize::MAX } else { wanted.limit };
        // After a backward read, `more` does not mean that a source has lines missing from the merge.
        sources.iter_mut().for_each(|source| source.more &= !wanted.tail);
        let (lines, more) = merge(sources, limit, |found| found.record.at);
        let (earlier, total) = (wanted.tail.then_some(earlier), wanted.count.then_some(total));
        Ok(Answer::Lines { lines, upto, more: more || has_later, earlier, total })
    }
}

#[cfg(test)]
#[path = "store_tests.rs"]
mod tests;
