//! The packages from which the workers of a base folder install `tools`. No sandbox sees them.

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};

use super::{Lock, usage};
use crate::files::remove_tree;

/// A larger cache is emptied before the next installation.
const BYTES_MAX: u64 = 8 << 30;

#[derive(Clone, Debug)]
pub(crate) struct PackageCache(PathBuf);

/// The exclusive right to use or empty the cache.
pub(crate) struct Turn {
    pub(crate) folder: PathBuf,
    _lock: Lock,
}

impl PackageCache {
    pub(crate) fn in_base(base: &Path) -> Self {
        Self(base.join("packages"))
    }

    /// Returns `None` while another attempt or worker has the turn.
    pub(crate) fn try_turn(&self) -> io::Result<Option<Turn>> {
        fs::create_dir_all(&self.0)?;
        let file = File::create(self.0.join("lock"))?;
        match file.try_lock() {
            Ok(()) => Ok(Some(Turn { folder: self.0.join("current"), _lock: Lock(file) })),
            Err(TryLockError::WouldBlock) => Ok(None),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }

    pub(super) fn clear_unless_used(&self) -> io::Result<()> {
        if !self.0.is_dir() {
            return Ok(());
        }
        self.try_turn()?.map_or(Ok(()), |turn| turn.clear())
    }
}

impl Turn {
    pub(crate) fn trim(&self) -> io::Result<()> {
        if usage::reaches(vec![self.folder.clone()], BYTES_MAX, u64::MAX) { self.clear() } else { Ok(()) }
    }

    /// Renames the folder first, so that an interrupted removal leaves no partial package in use.
    fn clear(&self) -> io::Result<()> {
        let old = self.folder.with_file_name("old");
        remove_tree(&old)?;
        if self.folder.exists() {
            fs::rename(&self.folder, &old)?;
        }
        remove_tree(&old)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packages_are_not_removed_during_an_installation() {
        let base = tempfile::tempdir().unwrap();
        let cache = PackageCache::in_base(base.path());
        let turn = cache.try_turn().unwrap().unwrap();
        let package = turn.folder.join("package");
        fs::create_dir_all(&package).unwrap();
        turn.trim().unwrap();
        cache.clear_unless_used().unwrap();
        assert!(package.exists());
        drop(turn);
        cache.clear_unless_used().unwrap();
        assert!(!package.exists());
    }
}
