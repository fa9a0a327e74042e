//! openraft's log storage, which holds the entries, the vote, and the committed and purged log ids. An entry
//! is purged only after its changes to the state are durable.

mod disk;
mod quorum_of_one;
mod tail;
mod writer;

use std::{fmt::Debug, ops::RangeBounds, path::Path, sync::Arc, time::Duration};

use openraft::{
    AnyError, OptionalSend, RaftLogReader, StorageIOError,
    storage::{LogFlushed, RaftLogStorage},
};
use orc_runtime::simulation;
use parking_lot::{Mutex, RwLock};
use tokio::sync::{oneshot, watch};
use uuid::Uuid;

use self::{
    disk::{LogDisk, Recovered},
    quorum_of_one::QuorumOfOne,
    tail::{Cached, Tail},
    writer::{Handle, Job, Writer},
};
use crate::{
    error::{Fatal, FatalHandler, ReadError, StartError},
    store::{FlusherHandle, files::start_error},
    types::{LogEntry, LogId, LogState, Membership, Payload, StorageError, TypeConfig, Vote},
};

/// The approximate size limit of one read for replication. The entries must fit into one transport frame.
const READ_BYTES_MAX: usize = 1 << 20;
/// How long an append waits for the preceding snapshot to finish installing.
const INSTALL_MAX: Duration = Duration::from_secs(60);

pub struct OpenedLog {
    disk: LogDisk,
    found: Recovered,
}

impl OpenedLog {
    /// Opens the log of the data folder with this `incarnation`. A new log is created only if `may_create` is
    /// set. Missing or damaged entries are an error.
    pub fn open(path: &Path, incarnation: Uuid, may_create: bool) -> Result<OpenedLog, StartError> {
        let disk = LogDisk::open(path, incarnation, may_create)?;
        let found = disk.scan()?;
        Ok(OpenedLog { disk, found })
    }

    /// Fails if an entry is missing that was applied or known to be committed. Entries up to `installed` may
    /// be missing, because a snapshot replaced them.
    pub fn check(&self, applied: Option<u64>, installed: Option<u64>) -> Result<(), StartError> {
        let reached = self.found.reached();
        let short = |reached_before, what| StartError::LogShort {
            last: reached.unwrap_or(0),
            reached: reached_before,
            what,
        };
        if let Some(applied) =
            applied.filter(|applied| reached < Some(*applied) && installed < Some(*applied))
        {
            return Err(short(applied, "applied"));
        }
        if let Some(committed) = self.found.committed.filter(|committed| reached < Some(committed.index)) {
            return Err(short(committed.index, "committed"));
        }
        let needed = applied.map_or(0, |applied| applied + 1);
        let first = self.found.first.or(self.found.purged.map(|purged| purged.index + 1));
        match first.filter(|first| *first > needed) {
            Some(found) => Err(StartError::LogGap { expected: needed, found }),
            None => Ok(()),
        }
    }

    pub fn start(
        self,
        node: u64,
        cache_bytes: usize,
        flusher: FlusherHandle,
        fatal: FatalHandler,
    ) -> Result<LogStore, StartError> {
        let OpenedLog { disk, found } = self;
        let disk = Arc::new(disk);
        let tail = Arc::new(RwLock::new(Tail::new(&found, cache_bytes)));
        let committed = Arc::new(Mutex::new(found.committed));
        let synced = watch::Sender::new(found.reached());
        let writer = Writer {
            disk: disk.clone(),
            tail: tail.clone(),
            committed: committed.clone(),
            synced: synced.clone(),
            fatal: fatal.clone(),
            last: found.last.or(found.purged),
        };
        simulation::vote_found(node, found.vote.map(|vote| (vote.leader_id.term, vote.leader_id.node_id)));
        let writer = writer.start().map_err(start_error("the log's thread"))?;
        let vote = Mutex::new(found.vote.map(|vote| without_leadership(node, vote)));
        let quorum_of_one = QuorumOfOne::new(node);
        let shared = Shared { disk, tail, committed, vote, quorum_of_one, synced, writer, flusher, fatal };
        Ok(LogStore { shared: Arc::new(shared) })
    }
}

/// Creates the log for a restored state. `after` is the last entry applied to that state, and `first` becomes
/// the first entry of the log.
pub(crate) fn create_after(
    path: &Path,
    incarnation: Uuid,
    after: LogId,
    first: &LogEntry,
) -> Result<(), StartError> {
    LogDisk::create_after(path, incarnation, after, first)
}

/// Makes a restarted leader keep its vote but give up its leadership. The leader may have replicated entries
/// and then lost them from its own disk in a crash. If it continued in the same term, it could send different
/// entries with the same indexes.
fn without_leadership(node: u64, vote: Vote) -> Vote {
    let led = vote.committed && vote.leader_id.node_id == node;
    if led { Vote { committed: false, ..vote } } else { vote }
}

/// openraft's log storage. Clones share it.
#[derive(Clone)]
pub struct LogStore {
    shared: Arc<Shared>,
}

struct Shared {
    writer: Handle,
    disk: Arc<LogDisk>,
    tail: Arc<RwLock<Tail>>,
    committed: Arc<Mutex<Option<LogId>>>,
    vote: Mutex<Option<Vote>>,
    quorum_of_one: QuorumOfOne,
    /// The index up to which all entries are on the disk.
    synced: watch::Sender<Option<u64>>,
    flusher: FlusherHandle,
    fatal: FatalHandler,
}

impl LogStore {
    /// The id of the last entry, even if that entry is still unsynced or has been purged.
    pub fn last(&self) -> Option<LogId> {
        self.shared.tail.read().state().last_log_id
    }

    /// The last vote that was synced.
    pub fn vote(&self) -> Option<Vote> {
        *self.shared.vote.lock()
    }

    /// The approximate bytes that these entries take in table files, even if they are purged. The newest
    /// entries, up to 8 MiB, are not in a table yet.
    pub fn bytes(&self, indexes: std::ops::Range<u64>) -> u64 {
        self.shared.disk.bytes(indexes)
    }

    /// Frees the space of the purged entries before `end`.
    pub async fn compact(&self, end: u64) {
        let disk = self.shared.disk.clone();
        // An error means that the node is stopping. If the compaction fails, the next write reports it.
        let _ = orc_runtime::blocking(move || disk.compact(end)).await;
    }

    /// Waits until all entries up to `index` are on this node's disk. Never returns if a new leader removes
    /// the entry at `index`.
    pub async fn synced(&self, index: u64) {
        let mut synced = self.shared.synced.subscribe();
        if synced.wait_for(|synced| *synced >= Some(index)).await.is_err() {
            // The store is closing. Returning would wrongly signal that the entry is on the disk.
            std::future::pending().await
        }
    }

    /// Records which nodes are voters according to the membership at `index`.
    pub fn observe_membership(&self, index: Option<u64>, membership: &Membership) {
        self.shared.quorum_of_one.observe(index, membership);
    }

    /// Whether this node is the leader of a cluster with other voters. Their acknowledgements of an entry
    /// count towards the quorum only once that entry is also on this node's disk.
    fn leads_others(&self) -> bool {
        let vote = *self.shared.vote.lock();
        let leads = vote
            .is_some_and(|vote| vote.committed && vote.leader_id.node_id == self.shared.quorum_of_one.node);
        leads && !self.shared.quorum_of_one.is_alone()
    }

    async fn write(&self, job: impl FnOnce(oneshot::Sender<()>) -> Job) -> Result<(), StorageError> {
        let (done, synced) = oneshot::channel();
        self.send(job(done)).await?;
        synced.await.map_err(|_| broken())
    }

    async fn send(&self, job: Job) -> Result<(), StorageError> {
        self.shared.writer.jobs().send(job).await.map_err(|_| broken())
    }

    /// Consecutive entries from the start of `range`, up to about `bytes_max` bytes.
    async fn read(
        &self,
        range: std::ops::Range<u64>,
        bytes_max: usize,
    ) -> Result<Vec<LogEntry>, StorageError> {
        let Cached { on_disk, entries } = self.shared.tail.read().read(range, bytes_max);
        if on_disk.is_empty() {
            return Ok(entries);
        }
        let end = on_disk.end;
        let disk = self.shared.disk.clone();
        let mut found = self.blocking(move || disk.read(on_disk, bytes_max)).await?;
        if found.last().is_some_and(|entry| entry.log_id.index + 1 == end) {
            found.extend(entries);
        }
        Ok(found)
    }

    async fn blocking<T: Send + 'static>(
        &self,
        read: impl FnOnce() -> Result<T, ReadError> + Send + 'static,
    ) -> Result<T, StorageError> {
        let result = orc_runtime::blocking(read).await.map_err(|_| broken())?;
        result.map_err(|error| {
            let answer = StorageIOError::read_logs(AnyError::new(&error)).into();
            if let Some(fatal) = Fatal::of(error) {
                (self.shared.fatal)(&fatal);
            }
            answer
        })
    }

    /// Handles an append at index `first` that would leave a gap in the log. Such a gap is valid only if a
    /// snapshot covers the missing entries. Waits until that snapshot is durable, and returns the log id up
    /// to which the log can be purged.
    async fn purge_before(&self, first: u64) -> Result<Option<LogId>, StorageError> {
        let (last, purged) = {
            let tail = self.shared.tail.read();
            (tail.last(), tail.purged())
        };
        if let Some(base) = first.checked_sub(1) {
            let installing = purged.is_some_and(|purged| purged.index == base);
            let wait = if installing { INSTALL_MAX } else { Duration::ZERO };
            let applied = self.shared.flusher.durable(base, wait).await;
            if let Some(base) = purged.into_iter().chain(applied).find(|id| id.index == base) {
                return Ok(Some(base));
            }
        }
        (self.shared.fatal)(&Fatal::Hole { last: last.map_or(0, |id| id.index), found: first });
        Err(broken())
    }

    async fn id_before(&self, index: u64) -> Result<Option<LogId>, StorageError> {
        let Some(before) = index.checked_sub(1) else { return Ok(None) };
        if let Some(id) = self.shared.tail.read().id_at(before) {
            return Ok(Some(id));
        }
        let disk = self.shared.disk.clone();
        self.blocking(move || disk.id_at(before)).await
    }
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<LogEntry>, StorageError> {
        use std::ops::Bound::{Excluded, Included, Unbounded};
        let start = match range.start_bound() {
            Included(start) => *start,
            Excluded(before) => before + 1,
            Unbounded => 0,
        };
        let end = match range.end_bound() {
            Included(last) => last.saturating_add(1),
            Excluded(end) => *end,
            Unbounded => u64::MAX,
        };
        self.read(start..end, usize::MAX).await
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Result<Vec<LogEntry>, StorageError> {
        self.read(start..end, READ_BYTES_MAX).await
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = LogStore;

    async fn get_log_state(&mut self) -> Result<LogState, StorageError> {
        Ok(self.shared.tail.read().state())
    }

    async fn get_log_reader(&mut self) -> LogStore {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), StorageError> {
        self.write(|done| Job::Vote(*vote, done)).await?;
        *self.shared.vote.lock() = Some(*vote);
        Ok(())
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, StorageError> {
        Ok(*self.shared.vote.lock())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), StorageError> {
        *self.shared.committed.lock() = committed;
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, StorageError> {
        Ok(*self.shared.committed.lock())
    }

    async fn append<I>(&mut self, entries: I, callback: LogFlushed<TypeConfig>) -> Result<(), StorageError>
    where
        I: IntoIterator<Item = LogEntry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let purged = self.shared.tail.read().purged();
        let is_new = |entry: &LogEntry| purged.is_none_or(|purged| entry.log_id.index > purged.index);
        let entries: Vec<LogEntry> = entries.into_iter().filter(is_new).collect();
        let Some(first) = entries.first().map(|entry| entry.log_id.index) else {
            callback.log_io_completed(Ok(()));
            return Ok(());
        };
        let follows = self.shared.tail.read().is_next(first);
        let purge = if follows { None } else { self.purge_before(first).await? };
        for entry in &entries {
            if let Payload::Membership(membership) = &entry.payload {
                // A stale update from openraft may have restored a membership whose log entry was truncated.
                // Discard that membership first.
                self.shared.quorum_of_one.truncate(entry.log_id.index);
                self.observe_membership(Some(entry.log_id.index), membership);
            }
        }
        {
            let mut tail = self.shared.tail.write();
            if let Some(upto) = purge {
                tail.purge(upto);
            }
            tail.append(&entries);
        }
        // A leader does not wait for its own disk here, so that the followers can write in parallel
        // (`docs/internals/decisions/007`).
        let (now, done) = if self.leads_others() { (Some(callback), None) } else { (None, Some(callback)) };
        self.send(Job::Append { entries, purge, done }).await?;
        if let Some(callback) = now {
            callback.log_io_completed(Ok(()));
        }
        Ok(())
    }

    /// Truncation goes through the writer's queue, so pending appends finish first. Otherwise, the sync of an
    /// old entry could be mistaken for the sync of its replacement.
    async fn truncate(&mut self, log_id: LogId) -> Result<(), StorageError> {
        let last = self.id_before(log_id.index).await?;
        self.write(|done| Job::Truncate(log_id.index, last, done)).await?;
        self.shared.tail.write().truncate(log_id.index, last);
        self.shared.quorum_of_one.truncate(log_id.index);
        self.shared.synced.send_replace(log_id.index.checked_sub(1));
        Ok(())
    }

    /// Immediately hides the entries up to `log_id` from readers. They are deleted only if the state is
    /// durable up to `log_id`. While a snapshot is being installed, the state is not durable yet. In that
    /// case, the entries are deleted by the next append or purge.
    async fn purge(&mut self, log_id: LogId) -> Result<(), StorageError> {
        self.shared.tail.write().hide(log_id);
        self.shared.synced.send_modify(|synced| *synced = (*synced).max(Some(log_id.index)));
        if self.shared.flusher.durable(log_id.index, Duration::ZERO).await.is_none() {
            return Ok(());
        }
        self.shared.tail.write().purge(log_id);
        self.write(|done| Job::Purge(log_id, done)).await
    }
}

/// Builds the error that makes openraft stop. The actual cause has already been passed to the fatal handler.
fn broken() -> StorageError {
    StorageIOError::write_logs(AnyError::error("the log has stopped")).into()
}
