//! The thread that writes the state database. Periodically or on demand, it takes the changes from the apply
//! thread and writes them in one batch. Only one batch is in flight at a time; further changes wait in
//! memory. If a write fails, the node stops.

use std::{
    ops::Range,
    path::PathBuf,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use orc_runtime::{BackgroundThread, fail_point};
use parking_lot::RwLock;
use rocksdb::checkpoint::Checkpoint;
use tokio::{
    sync::{mpsc, oneshot},
    time::timeout,
};

use super::{
    apply::Job,
    deferred::Deferred,
    disk::{Head, StateDisk},
    encoder::{Changes, Encoder},
    enqueue,
    files::remove_folder,
    guard::PanicGuard,
    open::EventRetention,
    published::Published,
    rocks::settle,
};
use crate::{
    codec::Position,
    error::{Fatal, FatalHandler, ReadError},
    types::LogId,
};

const REQUESTS_MAX: usize = 256;
/// A periodic flush is skipped while this many rows, events and answers wait. Short runs then end before their
/// live rows are written. Fewer changes are cheap to write, and more would take too much memory.
const BUSY_WAITING: Range<usize> = 2_000..40_000;
/// No flush is skipped after this many bytes of log entries, because one row may be large.
const BUSY_BYTES_MAX: usize = 4 << 20;
const SKIPS_MAX: u32 = 9;

pub enum Request {
    /// Write all changes.
    Flush(oneshot::Sender<Position>),
    /// Write all changes and make them durable.
    Sync(oneshot::Sender<Position>),
    /// Write all changes and copy the database into a new folder. The caller handles a failed copy.
    Checkpoint(PathBuf, oneshot::Sender<Result<Position, rocksdb::Error>>),
    /// Switch to the database and state of an installed snapshot.
    Replace(Box<(Arc<StateDisk>, Head)>, oneshot::Sender<()>),
}

/// The state of the flusher thread.
pub struct Flusher {
    /// The current database, shared with the readers.
    pub disk: Arc<RwLock<Arc<StateDisk>>>,
    pub encoder: Encoder,
    /// The queue of the apply thread.
    pub jobs: mpsc::Sender<Job>,
    pub deferred: Arc<Deferred>,
    pub published: Arc<Published>,
    pub fatal: FatalHandler,
    /// The pause between periodic flushes.
    pub interval: Duration,
    pub event_retention: EventRetention,
}

/// The thread must end, because the apply thread has ended or a write has failed.
struct Stop;

impl Flusher {
    /// The thread ends when every sender is dropped.
    pub fn start(self) -> std::io::Result<(mpsc::Sender<Request>, BackgroundThread)> {
        let (requests, waiting) = mpsc::channel(REQUESTS_MAX);
        let thread = BackgroundThread::start("orc-drain", self.run(waiting))?;
        Ok((requests, thread))
    }

    async fn run(mut self, mut waiting: mpsc::Receiver<Request>) {
        let _guard = PanicGuard::new("drain", self.fatal.clone());
        let mut skipped = 0;
        loop {
            let result = match timeout(self.interval, waiting.recv()).await {
                Ok(Some(request)) => self.handle(request).await,
                Err(_) if skipped < SKIPS_MAX && self.is_busy() => {
                    skipped += 1;
                    continue;
                }
                Err(_) => self.flush().await,
                Ok(None) => return,
            };
            if let Err(Stop) = result {
                return;
            }
            skipped = 0;
        }
    }

    fn is_busy(&self) -> bool {
        BUSY_WAITING.contains(&self.published.waiting.load(Ordering::Relaxed))
            && self.published.unflushed_bytes.load(Ordering::Relaxed) < BUSY_BYTES_MAX
    }

    /// Callers may have stopped waiting, so failed sends are ignored.
    async fn handle(&mut self, request: Request) -> Result<(), Stop> {
        match request {
            Request::Flush(done) => {
                self.flush().await?;
                let _ = done.send(self.encoder.position().clone());
            }
            Request::Sync(done) => {
                self.flush().await?;
                let disk = self.disk.read().clone();
                self.written(disk.db.flush_wal(true))?;
                self.durable();
                let _ = done.send(self.encoder.position().clone());
            }
            Request::Checkpoint(folder, done) => {
                self.flush().await?;
                let disk = self.disk.read().clone();
                let made = settle(&disk.db)
                    .and_then(|()| Checkpoint::new(&disk.db))
                    .and_then(|checkpoint| checkpoint.create_checkpoint(&folder));
                if made.is_ok() {
                    // Creating the checkpoint has flushed RocksDB's memtables to synced table files, so the
                    // state is now durable.
                    self.durable();
                }
                if done.send(made.map(|()| self.encoder.position().clone())).is_err() {
                    // The caller was cancelled before the folder existed, so it could not delete the folder
                    // itself.
                    let _ = remove_folder(&folder);
                }
            }
            Request::Replace(other, done) => {
                let (disk, head) = *other;
                self.replace(disk, head).await?;
                let _ = done.send(());
            }
        }
        Ok(())
    }

    async fn flush(&mut self) -> Result<(), Stop> {
        let applied = *self.published.applied.borrow();
        if applied == self.encoder.position().applied() && !self.deferred.is_ahead_of(applied) {
            return Ok(());
        }
        let entry_bytes = self.published.unflushed_bytes.load(Ordering::Relaxed);
        let changes = self.take().await?;
        let disk = self.disk.read().clone();
        let batch = self
            .encoder
            .encode(&disk, &changes, self.event_retention)
            .map_err(|error| self.unreadable(error))?;
        let published = self.published.clone();
        // Publish the number of the first retained event before deleting older ones. A reader that fails to
        // find an event can then tell that the event has expired.
        published.raise_events_first(self.encoder.events_first());
        // Ended rows now move from memory to the disk. The lock keeps readers from counting them twice.
        let _moving = published.moving.write();
        fail_point("state.write");
        self.written(disk.db.write(batch))?;
        fail_point("state.written");
        published.deleted_bytes.fetch_add(self.encoder.take_deleted_bytes(), Ordering::Relaxed);
        published.unflushed_bytes.fetch_sub(entry_bytes, Ordering::Relaxed);
        self.settle(&changes);
        Ok(())
    }

    async fn take(&self) -> Result<Changes, Stop> {
        let (answer, changes) = oneshot::channel();
        self.jobs.send(Job::TakeChanges(answer)).await.map_err(|_| Stop)?;
        changes.await.map_err(|_| Stop)
    }

    fn unreadable(&self, error: ReadError) -> Stop {
        if let Some(fatal) = Fatal::of(error) {
            (self.fatal)(&fatal);
        }
        Stop
    }

    fn written(&self, result: Result<(), rocksdb::Error>) -> Result<(), Stop> {
        result.map_err(|error| {
            (self.fatal)(&Fatal::State(error));
            Stop
        })
    }

    fn durable(&self) {
        self.published.durable.send_replace(self.encoder.position().applied());
    }

    fn settle(&self, changes: &Changes) {
        let view = &self.published.view;
        view.run_ledger.settle(&view.runs, &changes.runs);
        view.task_ledger.settle(&view.tasks, &changes.tasks);
        view.components.settle(&changes.components, |_| ());
        view.keys.settle(&changes.keys, |_| ());
        view.versions.settle(&changes.versions, |_| ());
        view.definitions.settle(&changes.definitions, |_| ());
        view.foreach_items.settle(&changes.foreach_items, |_| ());
        view.journal_entries.settle(&changes.journal_entries, |_| ());
        view.dead.settle(&changes.dead, |_| ());
        view.workflows.settle(&changes.workflows, |_| ());
        view.workflow_versions.settle(&changes.workflow_versions, |_| ());
        view.schedules.settle(&changes.schedules, |_| ());
        view.outputs.settle(&changes.outputs, |_| ());
        self.published.ring.write().stored(changes.meta.seq + 1);
    }

    async fn replace(&mut self, disk: Arc<StateDisk>, head: Head) -> Result<(), Stop> {
        self.published.announce(head.position.applied(), head.events_first);
        // Replace the database first, and then the rows in memory. Rows that disappear from memory may exist
        // only in the new database. A reader that started on the old database therefore repeats its read.
        *self.disk.write() = disk.clone();
        self.encoder.release();
        let (done, replaced) = oneshot::channel();
        self.jobs.send(Job::Replace(disk, done)).await.map_err(|_| Stop)?;
        self.encoder = replaced.await.map_err(|_| Stop)?.map_err(|error| self.unreadable(error))?;
        Ok(())
    }
}

/// Sends requests to the flusher thread. Clones share the queue.
#[derive(Clone)]
pub struct FlusherHandle {
    pub(super) core: Arc<super::Core>,
}

impl FlusherHandle {
    pub(super) fn new(core: Arc<super::Core>) -> FlusherHandle {
        FlusherHandle { core }
    }

    /// Sends a request and waits for its result. Returns `None` if the node is stopping.
    pub(super) async fn request<T>(&self, request: impl FnOnce(oneshot::Sender<T>) -> Request) -> Option<T> {
        let (done, answer) = oneshot::channel();
        enqueue(&self.core, super::Core::requests, request(done)).ok()?;
        answer.await.ok()
    }

    /// Waits until the log entry at `index` is applied, and then makes the state durable. Returns the last
    /// durable log id, or `None` if the entry is not applied within `wait`.
    pub async fn durable(&self, index: u64, wait: Duration) -> Option<LogId> {
        let reached = |id: &Option<LogId>| id.is_some_and(|id| id.index >= index);
        let published = &self.core.published;
        let mut applied = published.applied.subscribe();
        if !reached(&applied.borrow()) {
            tokio::time::timeout(wait, applied.wait_for(reached)).await.ok()?.ok()?;
        }
        let durable = *published.durable.borrow();
        if reached(&durable) {
            return durable;
        }
        self.request(Request::Sync).await?.applied()
    }
}
