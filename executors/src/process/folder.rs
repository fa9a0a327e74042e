//! Each attempt gets a temporary folder, which is locked while in use and removed afterwards. If a worker
//! is killed together with its watchdogs, unlocked folders stay behind. The next worker removes them.

use std::fs::{self, File};
use std::mem::take;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Once;
use std::time::Duration;

use orc_client::TaskError;
use tokio::sync::Mutex;

use super::watchdog::Watchdog;
use crate::files::remove_tree;

/// The name prefix of the attempts' temporary folders. It must differ from the prefix used by the first
/// release of `orc`. Workers of that release do not lock their folders, so a folder in use would look
/// abandoned.
pub(crate) const PREFIX: &str = "orc-attempt-";
/// The minimum age at which a folder can be removed as abandoned. A newer folder may belong to a worker that
/// has not locked it yet.
pub(crate) const ABANDONED_AGE_MIN: Duration = Duration::from_secs(60);

pub(crate) struct Folder {
    path: PathBuf,
    /// Removes the folder if the worker is killed.
    pub(super) watchdog: Mutex<Watchdog>,
    /// Keeps the folder locked until the attempt ends, so that other workers do not remove it as abandoned.
    lock: Option<File>,
}

impl Folder {
    /// Creates a folder in the system's temporary folder.
    pub(crate) fn new() -> Result<Self, TaskError> {
        remove_abandoned();
        let dir = tempfile::Builder::new().prefix(PREFIX).tempdir().map_err(|error| {
            TaskError::new("NO_FOLDER", format!("no temporary folder could be made: {error}"))
        })?;
        // Continue without a lock if the file system does not support locks. On such a file system, abandoned
        // folders cannot be detected.
        let lock = File::open(dir.path()).ok().filter(|folder| folder.try_lock().is_ok());
        let watchdog = Mutex::new(Watchdog::start(dir.path()));
        Ok(Self { path: dir.keep(), watchdog, lock })
    }

    /// A folder that does not exist, for an attempt that starts no program.
    #[cfg(any(test, feature = "fuzzing"))]
    pub(crate) fn absent() -> Self {
        Self { path: PathBuf::from("/nonexistent/attempt"), watchdog: Mutex::default(), lock: None }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// The folder's name, which is unique among the attempts on this machine.
    pub(crate) fn name(&self) -> String {
        self.path.file_name().unwrap_or_default().to_string_lossy().into_owned()
    }

    /// Whether the attempt that had the folder of this name has certainly ended.
    pub(crate) fn is_abandoned(name: &str) -> bool {
        match File::open(std::env::temp_dir().join(name)) {
            Ok(folder) => folder.try_lock().is_ok(),
            Err(error) => error.kind() == std::io::ErrorKind::NotFound,
        }
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        let removal = Removal {
            path: take(&mut self.path),
            _watchdog: take(self.watchdog.get_mut()),
            _lock: self.lock.take(),
        };
        // A large tree takes seconds to remove, which would stall other attempts and heartbeats.
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn_blocking(move || drop(removal));
        }
    }
}

/// Removes a folder when it is dropped, which also happens if the runtime is shutting down.
struct Removal {
    path: PathBuf,
    _watchdog: Watchdog,
    _lock: Option<File>,
}

impl Drop for Removal {
    fn drop(&mut self) {
        if let Err(error) = remove_tree(&self.path) {
            tracing::warn!(folder = %self.path.display(), %error, "the folder of an attempt stays");
        }
    }
}

/// Removes the folders left behind by killed workers. The cleanup runs in the background, once per process.
pub(crate) fn remove_abandoned() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        std::thread::spawn(|| remove_predecessors_in(&std::env::temp_dir(), ABANDONED_AGE_MIN));
    });
}

/// A service manager restarts a worker within seconds, so the last folders are too new for the first pass.
#[expect(clippy::disallowed_methods, reason = "the removal has its own thread")]
fn remove_predecessors_in(parent: &Path, age_min: Duration) {
    remove_abandoned_in(parent, age_min);
    std::thread::sleep(age_min * 2);
    remove_abandoned_in(parent, age_min);
}

fn remove_abandoned_in(parent: &Path, age_min: Duration) {
    for entry in fs::read_dir(parent).into_iter().flatten().flatten() {
        let is_ours = entry.file_name().to_str().is_some_and(|name| name.starts_with(PREFIX));
        if is_ours {
            remove_unused(&entry.path(), age_min);
        }
    }
}

/// Removes a folder if it is unlocked and has been unchanged for the given duration. The folder is locked
/// during the removal.
pub(crate) fn remove_unused(path: &Path, unchanged: Duration) {
    let of = fs::symlink_metadata(path).ok().filter(fs::Metadata::is_dir);
    let measured = of.as_ref().map(MetadataExt::ino);
    let age = of.and_then(|of| of.modified().ok()?.elapsed().ok());
    if age.is_none_or(|age| age < unchanged) {
        return;
    }
    let Ok(folder) = File::open(path) else { return };
    // Another attempt may have taken over the path since its age was read.
    let inode = |found: std::io::Result<fs::Metadata>| found.ok().map(|found| found.ino());
    if inode(folder.metadata()) != measured
        || folder.try_lock().is_err()
        || inode(path.metadata()) != measured
    {
        return;
    }
    match remove_tree(path) {
        Ok(()) => tracing::info!(folder = %path.display(), "removed a folder that no attempt uses any more"),
        Err(error) => tracing::warn!(folder = %path.display(), %error, "a folder that no attempt uses stays"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn folders_of_killed_workers_are_removed() {
        let parent = tempfile::tempdir().expect("a folder");
        let make = |name: &str| {
            let path = parent.path().join(name);
            fs::create_dir_all(path.join("work")).expect("a folder");
            path
        };
        let (killed, at_work, other) = (make("orc-attempt-1"), make("orc-attempt-2"), make("orc-other"));
        let lock = File::open(&at_work).expect("the folder exists");
        lock.try_lock().expect("the folder is not locked");
        remove_abandoned_in(parent.path(), ABANDONED_AGE_MIN);
        assert!(killed.exists(), "a new folder is kept");
        remove_predecessors_in(parent.path(), Duration::from_millis(100));
        assert_eq!((killed.exists(), at_work.exists(), other.exists()), (false, true, true));
    }

    #[test]
    fn a_folder_is_removed_on_another_thread_and_stays_locked_until_then() {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .max_blocking_threads(1)
            .build()
            .unwrap();
        let _context = runtime.enter();
        let (release, blocked) = std::sync::mpsc::sync_channel::<()>(0);
        runtime.spawn_blocking(move || blocked.recv());
        let name = Folder::new().unwrap().name();
        assert!(!Folder::is_abandoned(&name));
        drop(release);
        runtime.block_on(runtime.spawn_blocking(|| ())).unwrap();
        assert!(!std::env::temp_dir().join(name).exists());
    }
}
