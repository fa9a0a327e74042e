//! Opens the identity, state and log in a node's data folder, and checks that they are consistent. If they
//! are not, the [`StartError`] says what to do.

use std::{
    fs::{File, TryLockError},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use parking_lot::RwLock;
use tokio::sync::{Semaphore, mpsc};
use uuid::Uuid;

use super::{
    Core, GROUP, StateMachine, StateReader,
    apply::{Applier, JOBS_MAX},
    compaction::Backpressure,
    copy::COPIES_MAX,
    deferred::Deferred,
    disk::StateDisk,
    files::{create_folder, start_error},
    flusher::{Flusher, FlusherHandle},
    folders::Folders,
    load::Loaded,
    published::Published,
    recovery::check_state,
    snapshot::Snapshots,
};
use crate::{
    error::{FatalHandler, ReadError, StartError, exit_when_fatal},
    identity::Identity,
    log::{LogStore, OpenedLog},
    phases::Phases,
};

#[derive(Clone)]
pub struct OpenOptions {
    pub node_id: u64,
    /// The expected cluster. If this is `None` and the folder is new, a new cluster id is generated.
    pub cluster_id: Option<Uuid>,
    /// Called with the error that stops this node.
    pub fatal: FatalHandler,
    /// The delay before a state change is written. A busy node waits up to ten times as long.
    pub flush_interval: Duration,
    pub event_retention: EventRetention,
    /// The size of the cache for the latest log entries.
    pub log_cache_bytes: usize,
    pub phases: Phases,
}

impl OpenOptions {
    /// Returns the production defaults.
    pub fn new(node_id: u64) -> OpenOptions {
        OpenOptions {
            node_id,
            cluster_id: None,
            fatal: exit_when_fatal(),
            flush_interval: Duration::from_millis(100),
            event_retention: EventRetention::default(),
            log_cache_bytes: 8 << 20,
            phases: Phases::begin(),
        }
    }
}

/// The retention limits for events on the disk. The oldest events are deleted first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EventRetention {
    /// The number of newest events to keep. Events are deleted in batches, so more may remain for a while.
    pub count: u64,
    /// The maximum age of an event, measured in cluster time.
    pub age: Duration,
    /// The space that events may take in table files, after compression.
    pub bytes: u64,
}

impl Default for EventRetention {
    fn default() -> EventRetention {
        EventRetention { count: 1_000_000, age: Duration::from_secs(7 * 86_400), bytes: 256 << 20 }
    }
}

pub struct Opened {
    pub identity: Identity,
    pub log: LogStore,
    pub machine: StateMachine,
    pub reader: StateReader,
}

/// Opens or creates a data folder. This call blocks. After an error, no thread is left running.
pub fn open(data: &Path, options: OpenOptions) -> Result<Opened, StartError> {
    let _opening = lock(data)?;
    let identity = Identity::open(data, options.node_id, options.cluster_id)?;
    let folders = Folders::new(data.join(GROUP))?;
    let current = folders.current()?;
    let log = open_log(&folders, &identity, current.is_some())?;
    options.phases.end("log");
    // Delete leftovers only after opening the log. The log's lock ensures that no other process is using the
    // data folder.
    folders.clean(current.as_deref()).map_err(start_error(data))?;
    let (disk, loaded) = open_state(&folders, current, &options.phases)?;
    let position = loaded.encoder.position();
    log.check(position.applied().map(|id| id.index), position.installed)?;
    let snapshots = Snapshots::load(folders.clone(), position.applied());
    let snapshots = Arc::new(snapshots.map_err(start_error(folders.snapshots()))?);
    let core = Arc::new(start(disk, loaded, &options).map_err(start_error("the state's threads"))?);
    options.phases.end("rows");
    let log = log.start(
        identity.node_id,
        options.log_cache_bytes,
        FlusherHandle::new(core.clone()),
        options.fatal.clone(),
    )?;
    let machine = StateMachine {
        core: core.clone(),
        snapshots: snapshots.clone(),
        fatal: options.fatal,
        backpressure: Backpressure::default(),
    };
    Ok(Opened { identity, log, machine, reader: StateReader { core, snapshots } })
}

/// Keeps other processes from opening the folder at the same time. Once the log is open, the log's own lock
/// protects the folder.
fn lock(data: &Path) -> Result<File, StartError> {
    let folder = create_folder(data).and_then(|()| File::open(data)).map_err(start_error(data))?;
    match folder.try_lock() {
        Err(TryLockError::WouldBlock) => Err(StartError::InUse { path: data.to_owned() }),
        // Some file systems cannot lock a folder. The lock of the log still protects existing data there.
        Ok(()) | Err(TryLockError::Error(_)) => Ok(folder),
    }
}

fn open_log(folders: &Folders, identity: &Identity, has_pointer: bool) -> Result<OpenedLog, StartError> {
    let folder = folders.log();
    create_folder(&folder).map_err(start_error(&folder))?;
    let last_state = folders.last_number().map_err(start_error("the state's folder"))?;
    // The log is created before the first state, so a folder with a state must have a log.
    let log = OpenedLog::open(&folder, identity.incarnation, last_state.is_none())?;
    // If the pointer file is missing, the cleanup deletes all state folders. That is safe only if the state
    // can be rebuilt from the log.
    if !has_pointer && (last_state > Some(0) || log.check(None, None).is_err()) {
        return Err(StartError::Pointer { path: folders.pointer() });
    }
    Ok(log)
}

fn open_state(
    folders: &Folders,
    current: Option<PathBuf>,
    phases: &Phases,
) -> Result<(StateDisk, Loaded), StartError> {
    let folder = match &current {
        Some(folder) => folder.clone(),
        None => folders.next().map_err(start_error("the state's folder"))?,
    };
    create_folder(&folder).map_err(start_error(&folder))?;
    check_state(&folder)?;
    let wrap = StateDisk::start_error(&folder);
    let disk = StateDisk::open(&folder).map_err(|error| wrap(ReadError::Disk(error)))?;
    phases.end("tables");
    let loaded = disk.load().map_err(wrap)?;
    if current.is_none() {
        folders.switch(&folder).map_err(start_error(folder))?;
    }
    Ok((disk, loaded))
}

fn start(disk: StateDisk, loaded: Loaded, options: &OpenOptions) -> std::io::Result<Core> {
    let Loaded { state, encoder } = loaded;
    let applied_position = encoder.applied_position();
    let published = Arc::new(Published::new(&state, applied_position.applied, encoder.events_first()));
    let disk = Arc::new(RwLock::new(Arc::new(disk)));
    let (jobs, waiting) = mpsc::channel(JOBS_MAX);
    let deferred = Arc::new(Deferred::new(options.node_id, jobs.downgrade()));
    let applier = Applier {
        state,
        applied_position,
        deferred: deferred.clone(),
        published: published.clone(),
        fatal: options.fatal.clone(),
    };
    let apply_thread = applier.start(waiting)?;
    let flusher = Flusher {
        disk: disk.clone(),
        encoder,
        jobs: jobs.clone(),
        deferred: deferred.clone(),
        published: published.clone(),
        fatal: options.fatal.clone(),
        interval: options.flush_interval,
        event_retention: options.event_retention,
    };
    let (requests, flush_thread) = flusher.start()?;
    Ok(Core {
        published,
        disk,
        deferred,
        jobs: Some(jobs),
        requests: Some(requests),
        copies: Arc::new(Semaphore::new(COPIES_MAX)),
        compacting: Arc::default(),
        threads: vec![flush_thread, apply_thread],
        fatal: options.fatal.clone(),
    })
}
