//! The thread that writes and compresses log files, shortens full logs and deletes old ones.

use std::{
    collections::BTreeMap,
    fs::{self, OpenOptions},
    io::{self, Write},
    os::unix::fs::OpenOptionsExt,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
        mpsc::{Receiver, RecvTimeoutError, SyncSender, TrySendError, sync_channel},
    },
    time::{Duration, Instant},
};

use orc_api::dropped_log_lines;
use orc_runtime::{
    SIMULATED,
    jobs::{Jobs, panic_if_requested},
};
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};

use crate::task_logs::{
    Batch, LogLimits, Owner, Record,
    index::{Index, LogFile, now_ms},
    limits::{BLOCK_BYTES, LogKind, Quota},
    rewrite::{Rewrite, remove},
    thin::Thinning,
};

const JOB: &str = "taskLogs";
/// The maximum number of commands that wait for the writer.
const QUEUE_MAX: usize = 4096;
/// Interval between searches for expired logs.
const SWEEP: Duration = Duration::from_secs(60);
/// How long commands are processed before readers and waiting sessions are notified.
const BURST_TIME: Duration = Duration::from_millis(2);
/// Each new byte of a log pays for this many bytes of its thinning, so the log grows by an eighth meanwhile.
const THINNING_PACE: u64 = 16;
/// A thinning begins with this many bytes, which completes it for a small log.
const THINNING_START_BYTES: u64 = 1 << 20;
/// The first file that a process adds to a log starts at the time in milliseconds, shifted by this many bits. A node
/// that has lost or deleted a file therefore never uses its offsets again. Later files skip only one offset.
const OFFSET_BITS: u32 = 20;
/// Lines of this age have reached the disk, so the block that replaces them must survive a power loss too.
const WRITEBACK_MS: u64 = 30_000;

pub(super) enum WriteCommand {
    /// Write these lines. The second field is their size in bytes, as charged to the queue.
    Append(Batch, usize),
    /// Reply when all earlier commands are done.
    Flush(oneshot::Sender<()>),
}

/// Passes commands to the writer.
pub(super) enum WriteQueue {
    Thread(SyncSender<WriteCommand>),
    /// A simulation writes at once, because a real thread would wake its tasks at unrepeatable times.
    Inline(Mutex<LogWriter>),
}

impl WriteQueue {
    pub(super) fn start(mut writer: LogWriter, jobs: &Jobs) -> io::Result<WriteQueue> {
        if SIMULATED {
            return Ok(WriteQueue::Inline(Mutex::new(writer)));
        }
        let (commands, given) = sync_channel(QUEUE_MAX);
        jobs.spawn_thread(JOB, move || writer.run(&given))?;
        Ok(WriteQueue::Thread(commands))
    }

    pub(super) fn try_send(&self, command: WriteCommand) -> Result<(), TrySendError<WriteCommand>> {
        match self {
            WriteQueue::Thread(commands) => commands.try_send(command),
            WriteQueue::Inline(writer) => {
                writer.lock().execute([command]);
                Ok(())
            }
        }
    }
}

/// The state of the writer thread.
pub(super) struct LogWriter {
    pub(super) folder: PathBuf,
    pub(super) limits: LogLimits,
    pub(super) index: Arc<Mutex<Index>>,
    pub(super) queued: Arc<AtomicUsize>,
    /// Notifies readers after each burst of commands.
    pub(super) grown: watch::Sender<()>,
    /// Whether the last write failed. Repeated failures are logged only once.
    pub(super) failing: bool,
    /// The bytes of the queue that belong to the batch being written.
    pub(super) charged: usize,
    /// The log and the number of lines of that batch, until they are written.
    pub(super) writing: Option<(Owner, u64)>,
    pub(super) thinnings: BTreeMap<Owner, Thinning>,
}

impl LogWriter {
    /// Processes commands until all senders are dropped. A panic loses only the batch being written.
    fn run(&mut self, commands: &Receiver<WriteCommand>) {
        if self.charged > 0 {
            self.release();
            self.grown.send_replace(());
        }
        self.sweep(now_ms());
        let mut swept = Instant::now();
        loop {
            let wait = if self.thinnings.is_empty() { SWEEP } else { Duration::ZERO };
            let first = match commands.recv_timeout(wait) {
                Ok(command) => Some(command),
                Err(RecvTimeoutError::Timeout) => None,
                Err(RecvTimeoutError::Disconnected) => return,
            };
            if first.is_none()
                && let Some(&owner) = self.thinnings.keys().next()
            {
                self.continue_thinning(owner, 1);
            }
            let begun = Instant::now();
            let next = || if begun.elapsed() < BURST_TIME { commands.try_recv().ok() } else { None };
            self.execute(first.into_iter().chain(std::iter::from_fn(next)));
            if swept.elapsed() >= SWEEP || self.index.lock().bytes() > self.limits.total_bytes {
                self.sweep(now_ms());
                swept = Instant::now();
            }
        }
    }

    fn execute(&mut self, burst: impl IntoIterator<Item = WriteCommand>) {
        for command in burst {
            match command {
                WriteCommand::Append(batch, bytes) => {
                    self.charged = bytes;
                    self.writing = Some((batch.owner, batch.records.len() as u64));
                    panic_if_requested(JOB);
                    let appended = self.append(&batch);
                    self.writing.take_if(|_| appended.is_ok());
                    self.release();
                    self.log_failure(batch.owner, appended);
                }
                WriteCommand::Flush(notify) => {
                    self.report_unwritten();
                    // Sending fails only if the receiver has stopped waiting.
                    let _ = notify.send(());
                }
            }
        }
        if self.queued.load(Ordering::Acquire) == 0 {
            self.report_unwritten();
        }
        self.index.lock().is_stalled = false;
        self.grown.send_replace(());
    }

    fn release(&mut self) {
        if let Some((owner, lines)) = self.writing.take() {
            self.index.lock().count_unwritten(owner, lines);
        }
        self.queued.fetch_sub(std::mem::take(&mut self.charged), Ordering::AcqRel);
    }

    fn log_failure(&mut self, owner: Owner, appended: io::Result<()>) {
        if let Err(error) = &appended
            && !self.failing
        {
            tracing::error!(%owner, %error, "logs of tasks cannot be written and are lost");
        }
        self.failing = appended.is_err();
    }

    fn report_unwritten(&self) {
        loop {
            let Some((owner, lines)) = self.index.lock().unwritten.pop_first() else { return };
            let text = dropped_log_lines(lines, "the node's disk was too slow or failed");
            let mut line = Vec::new();
            if encode(&Record::notice(now_ms(), text), &mut line)
                .and_then(|()| self.write(owner, &line))
                .is_err()
            {
                return self.index.lock().count_unwritten(owner, lines);
            }
        }
    }

    fn append(&mut self, batch: &Batch) -> io::Result<()> {
        let (owner, mut text) = (batch.owner, Vec::new());
        // A node that is starting may not have applied the raise of the rules again.
        let is_outdated =
            batch.kind == LogKind::Plain && self.index.lock().files(owner).iter().any(LogFile::is_block);
        let quota = self.limits.quota(if is_outdated { LogKind::Compressed } else { batch.kind });
        for (left, record) in (0..batch.records.len() as u64).rev().zip(&batch.records) {
            encode(record, &mut text)?;
            if left > 0 && (text.len() as u64) < quota.block_bytes() / 4 {
                continue;
            }
            let file = self.write(owner, &text)?;
            self.writing = (left > 0).then_some((owner, left));
            if !quota.is_compressed {
                self.limit(owner, quota, text.len() as u64);
            } else if file.length >= quota.block_bytes() {
                if let Err(error) = self.compress(owner, file, quota) {
                    tracing::warn!(%owner, %error, "a part of a log stays uncompressed");
                }
                let added = self.index.lock().last(owner).unwrap_or(file).counted_bytes();
                self.limit(owner, quota, added);
            }
            text.clear();
        }
        Ok(())
    }

    /// Returns the file that received the lines.
    fn write(&self, owner: Owner, text: &[u8]) -> io::Result<LogFile> {
        let last = self.index.lock().last(owner);
        let mut file = last.filter(|file| file.is_open && self.is_intact(owner, file)).unwrap_or_else(|| {
            let next = last.map_or(0, |file| file.end() + 1);
            let is_first = self.index.lock().opened_at(owner).is_none();
            LogFile::open_at(if is_first { next.max(now_ms() << OFFSET_BITS) } else { next })
        });
        let path = file.path(&self.folder, owner);
        let open = || OpenOptions::new().append(true).create(true).mode(0o600).open(&path);
        if let Err(error) = open()?.write_all(text) {
            // The failed write may have left a partial line, or an empty file.
            if file.length == 0 {
                fs::remove_file(&path)?
            } else {
                open()?.set_len(file.length)?
            }
            return Err(error);
        }
        file.length += text.len() as u64;
        self.index.lock().put(owner, file, now_ms());
        Ok(file)
    }

    /// Another program may have deleted or truncated the file.
    fn is_intact(&self, owner: Owner, file: &LogFile) -> bool {
        fs::metadata(file.path(&self.folder, owner)).is_ok_and(|found| found.len() == file.length)
    }

    /// Turns the open file into a block.
    fn compress(&self, owner: Owner, file: LogFile, quota: Quota) -> io::Result<()> {
        self.close(owner, file);
        // A larger file is from before the rules were raised. It stays plain until the log is thinned.
        if file.length > 2 * BLOCK_BYTES {
            return Ok(());
        }
        let mut rewrite = Rewrite::new(&self.folder, owner, quota);
        rewrite.add(&file, file.start, file.end(), &fs::read(file.path(&self.folder, owner))?)?;
        rewrite.replaced.push(file);
        let opened_at = self.index.lock().opened_at(owner).unwrap_or(0);
        if now_ms().saturating_sub(opened_at) > WRITEBACK_MS {
            rewrite.sync()?;
        }
        rewrite.commit(&self.index)
    }

    fn close(&self, owner: Owner, file: LogFile) {
        self.index.lock().put(owner, LogFile { is_open: false, ..file }, 0);
    }

    /// Starts or continues the thinning of a log that has grown by `added` counted bytes.
    fn limit(&mut self, owner: Owner, quota: Quota, added: u64) {
        let bytes =
            if self.start_thinning(owner, quota) { THINNING_START_BYTES } else { added * THINNING_PACE };
        self.continue_thinning(owner, bytes);
    }

    fn start_thinning(&mut self, owner: Owner, quota: Quota) -> bool {
        let mut files = self.index.lock().files(owner);
        // The newest lines count when their compressed size is known.
        files.pop_if(|file| file.is_open && quota.is_compressed);
        let bytes: u64 = files.iter().map(LogFile::counted_bytes).sum();
        if self.thinnings.contains_key(&owner)
            || bytes <= quota.step_bytes.max(self.index.lock().thinning_bytes(owner))
        {
            return false;
        }
        // A thinning that fails is repeated after some growth.
        self.index.lock().defer_thinning(owner, bytes + bytes / 16);
        files.iter().filter(|file| file.is_open).for_each(|file| self.close(owner, *file));
        self.thinnings.insert(owner, Thinning::new(&self.folder, owner, files, quota));
        true
    }

    fn continue_thinning(&mut self, owner: Owner, bytes: u64) {
        let Some(mut thinning) = self.thinnings.remove(&owner) else { return };
        match thinning.advance(bytes, &self.index) {
            Ok(false) => _ = self.thinnings.insert(owner, thinning),
            // The lines that arrived meanwhile may exceed a limit again. A plain log may have become a compressed one.
            Ok(true) if thinning.quota.is_compressed => _ = self.start_thinning(owner, thinning.quota),
            Ok(true) => {}
            Err(error) => tracing::warn!(%owner, %error, "a full log cannot be shortened"),
        }
    }

    fn sweep(&mut self, now: u64) {
        let age_max = u64::try_from(self.limits.age_max.as_millis()).unwrap_or(u64::MAX);
        let before = now.saturating_sub(age_max);
        let old = self.index.lock().take_old(before, self.limits.total_bytes);
        if !old.is_empty() {
            tracing::info!(files = old.len(), "old logs of tasks are removed");
        }
        for (owner, file) in old {
            self.thinnings.remove(&owner);
            remove(&file.path(&self.folder, owner));
        }
    }
}

fn encode(record: &Record, text: &mut Vec<u8>) -> io::Result<()> {
    serde_json::to_writer(&mut *text, record)?;
    text.push(b'\n');
    Ok(())
}
