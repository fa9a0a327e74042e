//! The thread that writes log files, shortens full logs and deletes old ones.

use std::{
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
    thin::thin,
};

const JOB: &str = "taskLogs";
/// The maximum number of commands that wait for the writer.
const QUEUE_MAX: usize = 4096;
/// Interval between searches for expired logs.
const SWEEP: Duration = Duration::from_secs(60);
/// The maximum number of commands to process before readers are notified.
const BURST_MAX: usize = 256;
/// A new file starts at the time in milliseconds, shifted by this many bits. A node that has lost or deleted a
/// file therefore never uses its offsets again.
const OFFSET_BITS: u32 = 20;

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
            let first = match commands.recv_timeout(SWEEP) {
                Ok(command) => Some(command),
                Err(RecvTimeoutError::Timeout) => None,
                Err(RecvTimeoutError::Disconnected) => return,
            };
            self.execute(first.into_iter().chain(commands.try_iter().take(BURST_MAX)));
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
            if self.append(&Batch { owner, records: vec![Record::notice(now_ms(), text)] }).is_err() {
                return self.index.lock().count_unwritten(owner, lines);
            }
        }
    }

    /// Appends lines to a log. A log that exceeds its limit is thinned to half of it.
    fn append(&self, batch: &Batch) -> io::Result<()> {
        let (owner, mut text) = (batch.owner, Vec::new());
        for record in &batch.records {
            serde_json::to_writer(&mut text, record)?;
            text.push(b'\n');
        }
        if text.is_empty() {
            return Ok(());
        }
        self.write(owner, &text)?;
        let files = self.index.lock().files(owner);
        if files.iter().map(|file| file.length).sum::<u64>() > self.limits.owner_bytes {
            let intact: Vec<LogFile> =
                files.iter().copied().filter(|file| self.is_intact(owner, file)).collect();
            if !intact.is_empty() {
                let thinned = thin(&self.folder, owner, &intact, self.limits.owner_bytes / 2)?;
                self.index.lock().put_thinned(owner, thinned);
                files.iter().for_each(|file| self.remove(owner, file));
            }
        }
        Ok(())
    }

    fn write(&self, owner: Owner, text: &[u8]) -> io::Result<()> {
        let last = self.index.lock().files(owner).pop();
        let mut file = last.filter(|file| file.is_open && self.is_intact(owner, file)).unwrap_or_else(|| {
            let start = last.map_or(0, |file| file.end() + 1).max(now_ms() << OFFSET_BITS);
            LogFile { start, length: 0, lines_before: 0, thinned_end: None, is_open: true }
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
        Ok(())
    }

    /// Another program may have deleted or truncated the file.
    fn is_intact(&self, owner: Owner, file: &LogFile) -> bool {
        fs::metadata(file.path(&self.folder, owner)).is_ok_and(|found| found.len() == file.length)
    }

    fn sweep(&self, now: u64) {
        let age_max = u64::try_from(self.limits.age_max.as_millis()).unwrap_or(u64::MAX);
        let before = now.saturating_sub(age_max);
        let old = self.index.lock().take_old(before, self.limits.total_bytes);
        if !old.is_empty() {
            tracing::info!(files = old.len(), "old logs of tasks are removed");
        }
        old.iter().for_each(|(owner, file)| self.remove(*owner, file));
    }

    fn remove(&self, owner: Owner, file: &LogFile) {
        let path = file.path(&self.folder, owner);
        if let Err(error) = fs::remove_file(&path) {
            tracing::warn!(path = %path.display(), %error, "an old log cannot be removed");
        }
    }
}
