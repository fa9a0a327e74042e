//! The thread that writes log files and deletes old ones. Write errors are not reported to other threads, so
//! lines that cannot be written are lost.

use std::{
    fs::{self, File, OpenOptions},
    io::{self, Read, Seek, Write},
    os::unix::fs::OpenOptionsExt,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
        mpsc::{Receiver, RecvTimeoutError},
    },
    time::{Duration, Instant},
};

use orc_runtime::jobs::panic_if_requested;
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};

use crate::task_logs::{
    Batch, LogLimits, Owner,
    index::{Index, LogFile, now_ms},
};

pub(super) const JOB: &str = "taskLogs";
/// Interval between searches for expired logs.
const SWEEP: Duration = Duration::from_secs(60);
/// The maximum number of commands to process before readers are notified.
const BURST_MAX: usize = 256;
/// A log consists of the current file and the previous file.
const FILES_PER_LOG: usize = 2;

pub(super) enum WriteCommand {
    /// Write these lines. The second field is their size in bytes, as charged to the queue.
    Append(Batch, usize),
    /// Reply when all earlier commands are done.
    Flush(oneshot::Sender<()>),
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
}

impl LogWriter {
    /// Processes commands until all senders are dropped. A panic loses only the batch being written.
    pub(super) fn run(&mut self, commands: &Receiver<WriteCommand>) {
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
            let burst = first.into_iter().chain(commands.try_iter().take(BURST_MAX));
            for command in burst {
                match command {
                    WriteCommand::Append(batch, bytes) => {
                        self.charged = bytes;
                        panic_if_requested(JOB);
                        let appended = self.append(&batch);
                        self.release();
                        self.log_failure(batch.owner, appended);
                    }
                    WriteCommand::Flush(notify) => {
                        // Sending fails only if the receiver has stopped waiting.
                        let _ = notify.send(());
                    }
                }
            }
            self.grown.send_replace(());
            if swept.elapsed() >= SWEEP || self.index.lock().bytes() > self.limits.total_bytes {
                self.sweep(now_ms());
                swept = Instant::now();
            }
        }
    }

    fn release(&mut self) {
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

    /// Appends lines to a log. Starts a new file when the current one reaches half of the log's size limit.
    fn append(&self, batch: &Batch) -> io::Result<()> {
        let file_max = self.limits.owner_bytes / FILES_PER_LOG as u64;
        let known = self.index.lock().files(batch.owner).pop();
        let mut current = match known {
            Some(LogFile { lines: None, .. }) | None => self.reopen(batch.owner, known)?,
            Some(file) => file,
        };
        let (mut text, mut lines) = (Vec::new(), 0);
        for record in &batch.records {
            let line = serde_json::to_vec(record)?;
            let length = current.length + text.len() as u64;
            if length > 0 && length + line.len() as u64 >= file_max {
                self.write(batch.owner, &mut current, &text, lines)?;
                (text, lines) = (Vec::new(), 0);
                current = self.next_file(batch.owner, &current);
            }
            text.extend(line);
            text.push(b'\n');
            lines += 1;
        }
        self.write(batch.owner, &mut current, &text, lines)
    }

    /// Reopens a log's last file after a restart and counts its lines. Starts a new log if there is no file.
    fn reopen(&self, owner: Owner, known: Option<LogFile>) -> io::Result<LogFile> {
        let Some(mut file) = known else {
            return Ok(LogFile { start: 0, length: 0, lines_before: 0, lines: Some(0) });
        };
        let mut text = Vec::new();
        let mut open = self.open(owner, &file)?;
        open.rewind()?;
        open.read_to_end(&mut text)?;
        if text.last().is_some_and(|last| *last != b'\n') {
            // The node stopped while writing the last line. Terminate that line, so that the next line is not
            // appended to it.
            open.write_all(b"\n")?;
            text.push(b'\n');
        }
        file.length = text.len() as u64;
        file.lines = Some(text.iter().filter(|byte| **byte == b'\n').count() as u64);
        Ok(file)
    }

    fn next_file(&self, owner: Owner, current: &LogFile) -> LogFile {
        let lines_before = current.lines_before + current.lines.unwrap_or(0);
        let next = LogFile { start: current.end(), length: 0, lines_before, lines: Some(0) };
        let oldest = self.index.lock().take_oldest(owner, FILES_PER_LOG - 1);
        oldest.into_iter().for_each(|file| self.remove(owner, &file));
        next
    }

    fn write(&self, owner: Owner, file: &mut LogFile, text: &[u8], lines: u64) -> io::Result<()> {
        if text.is_empty() {
            return Ok(());
        }
        let mut open = self.open(owner, file)?;
        if let Err(error) = open.write_all(text) {
            // The failed write may have left a partial line. Remove it, so that the next line is not appended
            // to it.
            open.set_len(file.length)?;
            return Err(error);
        }
        file.length += text.len() as u64;
        file.lines = file.lines.map(|count| count + lines);
        self.index.lock().put(owner, *file, now_ms());
        Ok(())
    }

    /// Opens a file for appending. If another program deleted or truncated the file, it is padded to its
    /// former length. This keeps the readers' offsets valid.
    fn open(&self, owner: Owner, file: &LogFile) -> io::Result<File> {
        let path = file.path(&self.folder, owner);
        let mut open = OpenOptions::new().read(true).append(true).create(true).mode(0o600).open(path)?;
        if open.metadata()?.len() < file.length {
            open.set_len(file.length - 1)?;
            open.write_all(b"\n")?;
        }
        Ok(open)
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
