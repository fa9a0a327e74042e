//! The replicated state on this node: one thread applies log entries, another writes the database, and any
//! thread can read. [`open`] is the only entry point.

mod apply;
mod audit;
pub(crate) mod checksums;
mod compaction;
mod copy;
mod deferred;
mod disk;
mod encoder;
mod events;
mod feeds;
pub(crate) mod files;
mod flusher;
mod folders;
pub(crate) mod guard;
mod hash;
mod index;
mod keys;
mod lists;
mod load;
mod machine;
mod open;
mod packing;
mod published;
mod reader;
mod records;
pub(crate) mod recovery;
mod retention;
pub(crate) mod rocks;
mod scrub;
mod search;
mod snapshot;
mod state_keys;
mod tally;
mod usage;
pub(crate) mod verify;
mod view;
mod walk;

use std::sync::Arc;

use orc_runtime::BackgroundThread;
use parking_lot::RwLock;
use tokio::sync::{
    Semaphore,
    mpsc::{self, error::TrySendError},
};

use crate::error::{FatalHandler, ReadError};

pub use orc_domain::{EventPage, RetentionCursor, RetentionLimits};

pub use self::{
    audit::{AuditPage, AuditQuery},
    deferred::PromptApply,
    events::EventsError,
    files::{create_folder, replace as replace_file, sync_folder},
    flusher::FlusherHandle,
    index::Group,
    lists::Page,
    machine::{SnapshotBuilder, StateMachine},
    open::{EventRetention, OpenOptions, Opened, open},
    published::{Effects, Events},
    reader::StateReader,
    search::{Found, Order, Place, Query},
    snapshot::{MANIFEST, snapshot_damage, verify_snapshot},
    state_keys::{KeyDifference, Keys},
    usage::Usage,
    verify::verify_snapshot_content,
};
pub(crate) use self::{
    compaction::Compaction,
    copy::{AdoptError, StateCopy, adopt, stored_files},
    folders::Folders,
    snapshot::read_manifest,
};

/// The folder of the only Raft group.
pub const GROUP: &str = "group-0";

/// The part of the store that all handles share. Dropping the last handle stops the threads. Unflushed
/// changes are replayed from the log at the next start.
struct Core {
    published: Arc<published::Published>,
    disk: Arc<RwLock<Arc<disk::StateDisk>>>,
    deferred: Arc<deferred::Deferred>,
    jobs: Option<mpsc::Sender<apply::Job>>,
    requests: Option<mpsc::Sender<flusher::Request>>,
    /// Limits the number of copies of the database.
    copies: Arc<Semaphore>,
    /// Locked while a requested compaction runs.
    compacting: Arc<tokio::sync::Mutex<()>>,
    threads: Vec<BackgroundThread>,
    /// Called when a read operation detects damaged data.
    fatal: FatalHandler,
}

impl Core {
    fn jobs(&self) -> &mpsc::Sender<apply::Job> {
        self.jobs.as_ref().expect("the field is only emptied on drop")
    }

    fn requests(&self) -> &mpsc::Sender<flusher::Request> {
        self.requests.as_ref().expect("the field is only emptied on drop")
    }
}

/// Queues work for a thread. If the queue is full, a spawned task waits for a free slot on the caller's
/// behalf. The caller must not wait itself, because its future is not polled while its client stalls. Such a
/// future could reserve a slot and never use it. The number of spawned tasks is bounded by the limit on
/// pending calls.
fn enqueue<T: Send + 'static>(
    core: &Arc<Core>,
    queue: fn(&Core) -> &mpsc::Sender<T>,
    item: T,
) -> Result<(), ReadError> {
    match queue(core).try_send(item) {
        Ok(()) => Ok(()),
        Err(TrySendError::Closed(_)) => Err(ReadError::Stopped),
        Err(TrySendError::Full(item)) => {
            let core = core.clone();
            tokio::spawn(async move {
                // If the thread has stopped, the caller notices that its reply channel is closed.
                let _ = queue(&core).send(item).await;
            });
            Ok(())
        }
    }
}

impl Drop for Core {
    fn drop(&mut self) {
        drop(self.requests.take());
        drop(self.jobs.take());
        // The last handle may be dropped on one of the store's own threads. `join` skips the current thread,
        // so it cannot deadlock.
        self.threads.drain(..).for_each(BackgroundThread::join);
    }
}
