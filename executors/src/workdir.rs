//! Creates the working directories of scripts and agents, and removes unused directories.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use orc_client::{TaskCtx, TaskError};

use crate::process;

/// The placeholder for the run's id in a folder name.
const RUN: &str = "{run}";
/// How long the folder of a run is kept after its last use, by default.
const DEFAULT_RETENTION: Duration = Duration::from_secs(7 * 86_400);
/// The shortest interval between two searches for unused folders.
const CLEANUP_INTERVAL: Duration = Duration::from_secs(600);

/// The working directory of scripts and agents. By default, each attempt gets a temporary folder.
/// [`Workdir::at`] sets a persistent folder instead. The placeholder `{run}` in the folder's path is replaced
/// by the run's id, so the steps of a run share a folder on each worker. If a step has a relative `workdir`,
/// it is resolved against that folder.
///
/// A run's folder is removed after it has been unused for a week. [`Workdir::keep`] changes this period.
#[derive(Clone, Debug, Default)]
pub struct Workdir(Option<Arc<Shared>>);

#[derive(Debug)]
struct Shared {
    template: String,
    retention: Duration,
    last_cleanup: Mutex<Option<Instant>>,
}

/// The working directory of one attempt.
#[derive(Debug)]
pub(crate) struct AttemptDir {
    pub(crate) path: PathBuf,
    _run: Option<FolderLock>,
}

/// A lock that is held on a run's folder while an attempt uses the folder.
#[derive(Debug)]
struct FolderLock(File);

impl FolderLock {
    /// Creates the folder if it is missing, and locks it.
    fn acquire(folder: &Path) -> std::io::Result<Self> {
        loop {
            fs::create_dir_all(folder)?;
            let lock = File::open(folder)?;
            // Ignore the error if the file system does not support locks. In that case, only a recent
            // modification time protects the folder from the cleanup of unused folders.
            lock.lock_shared().ok();
            // The cleanup may have removed the folder before the lock was acquired. If so, try again.
            if folder.is_dir() {
                lock.set_modified(SystemTime::now()).ok();
                return Ok(Self(lock));
            }
        }
    }
}

impl Drop for FolderLock {
    fn drop(&mut self) {
        // Update the modification time, so that the folder's retention period starts when the attempt ends.
        self.0.set_modified(SystemTime::now()).ok();
    }
}

impl Workdir {
    /// Uses the given folder on the worker's machine. The folder is created if it does not exist.
    #[must_use]
    pub fn at(folder: impl Into<String>) -> Self {
        Self(Some(Arc::new(Shared {
            template: folder.into(),
            retention: DEFAULT_RETENTION,
            last_cleanup: Mutex::new(None),
        })))
    }

    /// Sets how long the folder of a run is kept after its last use (default one week).
    #[must_use]
    pub fn keep(self, kept: Duration) -> Self {
        let template = self.0.map(|shared| shared.template.clone());
        Self(
            template.map(|template| {
                Arc::new(Shared { template, retention: kept, last_cleanup: Mutex::new(None) })
            }),
        )
    }

    /// Returns the working directory of an attempt. `temp_dir` is the attempt's temporary folder. `step_dir`
    /// is the `workdir` setting of the step.
    pub(crate) fn resolve(
        &self,
        ctx: &TaskCtx,
        step_dir: Option<PathBuf>,
        temp_dir: &Path,
    ) -> Result<AttemptDir, TaskError> {
        let Some(shared) = &self.0 else {
            return Ok(AttemptDir { path: step_dir.unwrap_or_else(|| temp_dir.to_owned()), _run: None });
        };
        self.remove_unused();
        let run = ctx.run_id().unwrap_or(ctx.task_id());
        let folder = PathBuf::from(shared.template.replace(RUN, run));
        let run_folder = shared.run_folders().map(|(parent, name)| parent.join(name.replace(RUN, run)));
        let lock = run_folder.map(|run_folder| FolderLock::acquire(&run_folder)).transpose();
        let made = lock.and_then(|lock| fs::create_dir_all(&folder).map(|()| lock));
        let lock = made.map_err(|error| {
            TaskError::new("NO_FOLDER", format!("the folder {} cannot be made: {error}", folder.display()))
        })?;
        Ok(AttemptDir { path: step_dir.map_or(folder.clone(), |step_dir| folder.join(step_dir)), _run: lock })
    }

    /// Removes unused per-run folders in the background.
    pub(crate) fn remove_unused(&self) {
        let Some(shared) = self.0.clone() else { return };
        {
            let mut last_cleanup = shared.last_cleanup.lock().unwrap_or_else(PoisonError::into_inner);
            if last_cleanup.is_some_and(|last_cleanup| last_cleanup.elapsed() < CLEANUP_INTERVAL) {
                return;
            }
            *last_cleanup = Some(Instant::now());
        }
        std::thread::spawn(move || shared.remove_unused());
    }
}

impl Shared {
    /// Returns the directory that contains the per-run folders, and the template for their names.
    fn run_folders(&self) -> Option<(&Path, &str)> {
        let has_run =
            |path: &&Path| path.file_name().and_then(OsStr::to_str).is_some_and(|name| name.contains(RUN));
        let path = Path::new(&self.template).ancestors().filter(has_run).last()?;
        Some((path.parent()?, path.file_name()?.to_str()?))
    }

    fn remove_unused(&self) {
        let Some((parent, name)) = self.run_folders() else { return };
        let (before, after) = name.split_once(RUN).unwrap_or((name, ""));
        let is_run_folder = |name: &str| {
            let id = name.strip_prefix(before).and_then(|rest| rest.strip_suffix(after)).unwrap_or_default();
            let number = id.strip_prefix("run_").or_else(|| id.strip_prefix("task_")).unwrap_or_default();
            !number.is_empty() && number.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
        };
        for entry in fs::read_dir(parent).into_iter().flatten().flatten() {
            if entry.file_name().to_str().is_some_and(is_run_folder) {
                process::remove_unused(&entry.path(), self.retention);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::context;

    #[test]
    fn steps_of_a_run_share_the_workers_folder() {
        let (ctx, _stop) = context();
        let parent = tempfile::tempdir().expect("a folder");
        let workdir = Workdir::at(parent.path().join("{run}").display().to_string());
        let resolve = |step_dir: Option<&str>| {
            workdir
                .resolve(&ctx, step_dir.map(PathBuf::from), Path::new("/fresh"))
                .expect("the folder can be created")
                .path
        };
        let own = parent.path().join("run_1");
        assert_eq!(
            (resolve(None), resolve(Some("src")), resolve(Some("/tmp"))),
            (own.clone(), own.join("src"), "/tmp".into())
        );
        assert!(own.is_dir());
        let plain = Workdir::default().resolve(&ctx, None, Path::new("/fresh")).expect("the folder exists");
        assert_eq!(plain.path, Path::new("/fresh"));
    }

    #[test]
    fn run_folders_are_removed_after_the_retention_period() {
        let (ctx, _stop) = context();
        let parent = tempfile::tempdir().expect("a folder");
        let template = parent.path().join("ci-{run}/src").display().to_string();
        let workdir = Workdir::at(template).keep(Duration::ZERO);
        for name in ["ci-run_06ex", "ci-mine", "run_06ex"] {
            fs::create_dir_all(parent.path().join(name).join("src")).expect("a folder");
        }
        let names = || {
            let mut names: Vec<String> = fs::read_dir(parent.path())
                .expect("a folder")
                .map(|entry| entry.expect("an entry").file_name().into_string().expect("UTF-8"))
                .collect();
            names.sort();
            names
        };
        let shared = workdir.0.clone().expect("a shared folder is configured");
        *shared.last_cleanup.lock().expect("no thread panicked") = Some(Instant::now());
        let dir = workdir.resolve(&ctx, None, Path::new("/fresh")).expect("the folder can be created");
        shared.remove_unused();
        assert_eq!(
            names(),
            ["ci-mine", "ci-run_1", "run_06ex"],
            "one folder is in use, two do not belong to runs"
        );
        assert_eq!(dir.path, parent.path().join("ci-run_1/src"));
        drop(dir);
        shared.remove_unused();
        assert_eq!(names(), ["ci-mine", "run_06ex"]);
    }
}
