//! The thread that writes the log. It writes all queued jobs together, syncs them once, and then confirms
//! them. After a failed write, the thread confirms no further jobs.

use std::sync::Arc;

use openraft::storage::LogFlushed;
use orc_runtime::{BackgroundThread, fail_point, simulation};
use parking_lot::{Mutex, RwLock};
use tokio::sync::{mpsc, oneshot, watch};

use super::{
    disk::{LogDisk, Writes},
    tail::Tail,
};
use crate::{
    error::{Fatal, FatalHandler},
    store::guard::PanicGuard,
    types::{LogEntry, LogId, TypeConfig, Vote},
};

/// The capacity of the job queue. A short queue is enough, because openraft waits for each job.
const JOBS_MAX: usize = 64;
/// The maximum number of jobs in one write.
const GROUP_MAX: usize = 32;

pub enum Job {
    /// Append entries to the end of the log.
    Append {
        entries: Vec<LogEntry>,
        /// Deletes this entry and all entries before it in the same write.
        purge: Option<LogId>,
        /// Called after the sync. `None` if openraft does not wait for the sync.
        done: Option<LogFlushed<TypeConfig>>,
    },
    Vote(Vote, oneshot::Sender<()>),
    /// Delete the entry at the index and all later entries. The log id identifies the new last entry.
    Truncate(u64, Option<LogId>, oneshot::Sender<()>),
    /// Delete an entry and all entries before it.
    Purge(LogId, oneshot::Sender<()>),
}

pub struct Writer {
    pub disk: Arc<LogDisk>,
    /// The cache of entries, which the writer notifies after each sync.
    pub tail: Arc<RwLock<Tail>>,
    /// The last committed log id, which is stored with the next write.
    pub committed: Arc<Mutex<Option<LogId>>>,
    /// The index up to which all entries are on the disk.
    pub synced: watch::Sender<Option<u64>>,
    pub fatal: FatalHandler,
    /// The last entry written, or the last one purged.
    pub last: Option<LogId>,
}

/// A handle to a running writer. When the handle is dropped, the thread writes the queued jobs and exits.
pub struct Handle {
    jobs: Option<mpsc::Sender<Job>>,
    thread: Option<BackgroundThread>,
}

impl Handle {
    pub fn jobs(&self) -> &mpsc::Sender<Job> {
        self.jobs.as_ref().expect("the field is only emptied on drop")
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        drop(self.jobs.take());
        if let Some(thread) = self.thread.take() {
            thread.join();
        }
    }
}

impl Writer {
    pub fn start(self) -> std::io::Result<Handle> {
        let (jobs, waiting) = mpsc::channel(JOBS_MAX);
        let thread = BackgroundThread::start("orc-log", self.run(waiting))?;
        Ok(Handle { jobs: Some(jobs), thread: Some(thread) })
    }

    async fn run(mut self, mut waiting: mpsc::Receiver<Job>) {
        let _guard = PanicGuard::new("log writer", self.fatal.clone());
        let mut committed_written = None;
        while let Some(first) = waiting.recv().await {
            let mut group = vec![first];
            while group.len() < GROUP_MAX
                && let Ok(job) = waiting.try_recv()
            {
                group.push(job);
            }
            let disk = self.disk.clone();
            let mut writes = disk.writes();
            for job in &group {
                self.add(job, &mut writes);
            }
            let committed = self.committed_to_write().filter(|id| Some(*id) != committed_written);
            if let Some(id) = committed {
                writes.committed(id);
                committed_written = committed;
            }
            simulation::disk_write().await;
            fail_point("log.write");
            if let Err(error) = writes.sync() {
                (self.fatal)(&Fatal::Log(error));
                return;
            }
            fail_point("log.written");
            for job in group {
                self.finish(job);
            }
        }
    }

    fn add(&mut self, job: &Job, writes: &mut Writes<'_>) {
        match job {
            Job::Append { entries, purge, done: _ } => {
                if let Some(upto) = purge {
                    writes.purge(*upto);
                }
                for entry in entries {
                    writes.append(entry);
                    self.last = Some(entry.log_id);
                }
            }
            Job::Vote(vote, _) => writes.vote(vote),
            Job::Truncate(since, last, _) => {
                writes.truncate(*since);
                self.last = *last;
            }
            Job::Purge(upto, _) => {
                writes.purge(*upto);
                self.last = self.last.filter(|last| last.index > upto.index).or(Some(*upto));
            }
        }
    }

    /// The committed log id must not point past the entries on the disk. Otherwise, the next start would
    /// report the missing entries as lost.
    fn committed_to_write(&self) -> Option<LogId> {
        let committed = *self.committed.lock();
        committed.filter(|id| self.last.is_some_and(|last| id.index <= last.index))
    }

    fn finish(&self, job: Job) {
        match job {
            Job::Append { entries, purge: _, done } => {
                if let Some(last) = entries.last() {
                    self.tail.write().synced(last.log_id.index);
                    self.synced.send_replace(Some(last.log_id.index));
                }
                if let Some(done) = done {
                    done.log_io_completed(Ok(()));
                }
            }
            Job::Vote(_, done) | Job::Truncate(_, _, done) | Job::Purge(_, done) => {
                // Sending fails if the caller has stopped waiting, which is harmless.
                let _ = done.send(());
            }
        }
    }
}
