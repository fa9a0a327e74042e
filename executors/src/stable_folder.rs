//! A temporary working directory whose path repeats, for steps that have a cache but no workspace.

use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use crate::process::{self, ABANDONED_AGE_MIN, FOLDER_PREFIX};

/// The maximum number of folders with one path name that are in use at once.
pub(crate) const PARALLEL_MAX: usize = 10_000;

#[derive(Debug)]
pub(crate) struct StableFolder {
    path: PathBuf,
    /// A folder that is removed after the attempt.
    trash: PathBuf,
    _lock: File,
}

impl StableFolder {
    /// Creates the first numbered folder of this name that does not exist. It never adopts an existing one.
    pub(crate) fn new(name: &str, trash: &Path) -> io::Result<Self> {
        for number in 1..=PARALLEL_MAX {
            let path = std::env::temp_dir().join(format!("{FOLDER_PREFIX}{name}-{number}"));
            match DirBuilder::new().mode(0o700).create(&path) {
                Err(error) if error.kind() == ErrorKind::AlreadyExists => {
                    // A killed worker may have left it.
                    tokio::task::spawn_blocking(move || process::remove_unused(&path, ABANDONED_AGE_MIN));
                    continue;
                }
                created => created?,
            }
            let lock = File::open(&path)?;
            // Without support for locks, no folder is ever removed as abandoned.
            lock.try_lock().ok();
            let folder = Self { path, trash: trash.to_owned(), _lock: lock };
            return fs::create_dir(folder.work()).map(|()| folder);
        }
        Err(io::Error::other(format!("{PARALLEL_MAX} folders of this name exist")))
    }

    pub(crate) fn work(&self) -> PathBuf {
        self.path.join("work")
    }
}

impl Drop for StableFolder {
    /// Frees the path at once for the next step. A removal could take seconds.
    fn drop(&mut self) {
        let moved = fs::rename(&self.path, self.trash.join(crate::random_name()));
        if let Err(error) = moved.or_else(|_| crate::remove_tree(&self.path)) {
            tracing::warn!(folder = %self.path.display(), %error, "the folder of an attempt stays");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_path_repeats_only_after_its_attempt_and_is_then_empty() {
        let (name, trash) = (crate::random_name(), tempfile::tempdir().unwrap());
        let new = || StableFolder::new(&name, trash.path()).unwrap();
        let first = new();
        let path = first.work();
        fs::write(path.join("f"), "").unwrap();
        assert_ne!(new().work(), path);
        drop(first);
        let next = new();
        assert_eq!((fs::read_dir(&path).unwrap().count(), next.work()), (0, path));
    }
}
