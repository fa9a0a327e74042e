//! The copies of stored files and of repositories that the workers of a base folder keep. No sandbox sees them.
//! Each copy is a folder, whose modification time is its last use. See decision 109.

use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use super::{Lock, folder_names, usage};
use crate::files::remove_tree;

/// By default, the copies take a tenth of the disk, or this amount if that is less.
const DEFAULT_BYTES_MAX: u64 = 10 << 30;
/// This limit bounds the time to measure the copies.
const COPIES_MAX: usize = 2_000;
const LOCK_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Begins the name of a copy that is being removed.
const EVICTED: &str = "evicted-";
/// Begins the name of an artifact's copy. Usually, only its own run reads an artifact.
pub(crate) const ARTIFACT: &str = "artifact-";
/// Each use needs a node's answer, so these times bound how long a copy outlives its original.
const ARTIFACT_UNUSED_MAX: Duration = Duration::from_hours(1);
const UNUSED_MAX: Duration = Duration::from_hours(72);

#[derive(Clone, Debug)]
pub(crate) struct Copies(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    folder: PathBuf,
    bytes_max: AtomicU64,
    may_exceed_limit: AtomicBool,
    is_disk_tight: AtomicBool,
}

/// The exclusive right to change a copy. The copy is not evicted while this value exists.
#[derive(Debug)]
pub(crate) struct HeldCopy {
    path: PathBuf,
    copies: Copies,
    lock: Lock,
}

impl Copies {
    pub(crate) fn in_base(base: &Path) -> Self {
        let disk = rustix::fs::statvfs(base).ok().filter(|disk| disk.f_blocks > 0);
        let disk_bytes = disk.map_or(u64::MAX, |disk| disk.f_blocks.saturating_mul(disk.f_frsize));
        Self(Arc::new(Shared {
            folder: base.join("copies"),
            bytes_max: AtomicU64::new(DEFAULT_BYTES_MAX.min(disk_bytes / 10)),
            may_exceed_limit: AtomicBool::new(false),
            is_disk_tight: AtomicBool::new(false),
        }))
    }

    pub(crate) fn bytes_max(&self) -> u64 {
        self.0.bytes_max.load(Ordering::Relaxed)
    }

    /// The size of the largest new copy. It leaves most of the free space to the steps.
    pub(crate) fn room(&self) -> u64 {
        if self.0.is_disk_tight.load(Ordering::Relaxed) {
            return 0;
        }
        let disk = rustix::fs::statvfs(&self.0.folder).ok().filter(|disk| disk.f_blocks > 0);
        self.bytes_max().min(disk.map_or(u64::MAX, |disk| disk.f_bavail.saturating_mul(disk.f_frsize) / 8))
    }

    pub(crate) fn set_disk_tight(&self, is_tight: bool) {
        self.0.is_disk_tight.store(is_tight, Ordering::Relaxed);
    }

    pub(crate) fn set_limit(&self, bytes: u64) {
        self.0.bytes_max.store(bytes, Ordering::Relaxed);
        self.0.may_exceed_limit.store(true, Ordering::Relaxed);
    }

    /// Waits until no other attempt or worker holds the copy. A new copy is an empty folder.
    pub(crate) async fn hold(&self, name: &str) -> io::Result<HeldCopy> {
        loop {
            if let Some(held) = self.try_hold(name)? {
                return Ok(held);
            }
            tokio::time::sleep(LOCK_POLL_INTERVAL).await;
        }
    }

    pub(crate) fn try_hold(&self, name: &str) -> io::Result<Option<HeldCopy>> {
        let path = self.0.folder.join(name);
        match DirBuilder::new().recursive(true).mode(0o700).create(&path) {
            // The holder has just removed the folder.
            Err(error)
                if error.kind() == ErrorKind::AlreadyExists && !path.is_file() && !path.is_symlink() => {}
            created => created?,
        }
        Ok(try_lock(&path)?.map(|lock| HeldCopy { path, copies: self.clone(), lock }))
    }

    pub(super) fn may_exceed_limit(&self) -> bool {
        self.0.may_exceed_limit.load(Ordering::Relaxed)
    }

    /// Removes expired copies, and those used longest ago while the copies exceed a limit or the disk `needs_room`.
    pub(super) fn evict(&self, needs_room: &dyn Fn() -> bool) {
        self.0.may_exceed_limit.store(false, Ordering::Relaxed);
        let describe = |name: String| {
            let path = self.0.folder.join(&name);
            let (used_at, bytes) = (path.metadata().ok()?.modified().ok()?, usage::bytes_in(&path));
            let unused_max = if name.starts_with(ARTIFACT) { ARTIFACT_UNUSED_MAX } else { UNUSED_MAX };
            let is_recent = used_at.elapsed().unwrap_or_default() < unused_max;
            // A copy beyond the limit must not push out all others.
            let is_useful = is_recent && !name.starts_with(EVICTED) && bytes <= self.bytes_max();
            Some((is_useful, used_at, bytes, path))
        };
        let mut copies = Vec::from_iter(folder_names(&self.0.folder).filter_map(describe));
        copies.sort();
        let useful = || copies.iter().filter(|copy| copy.0);
        let (mut count, mut total) = (useful().count(), useful().map(|copy| copy.2).sum::<u64>());
        for (is_useful, _, bytes, path) in copies {
            if is_useful && count <= COPIES_MAX && total <= self.bytes_max() && !needs_room() {
                break;
            }
            match remove_unless_held(&path) {
                Ok(true) if is_useful => (count, total) = (count - 1, total - bytes),
                Ok(_) => {}
                Err(error) => tracing::warn!(folder = %path.display(), %error, "a copy cannot be removed"),
            }
        }
    }
}

impl HeldCopy {
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) fn clear(&self) -> io::Result<()> {
        fs::read_dir(&self.path)?.try_for_each(|entry| {
            let path = entry?.path();
            fs::remove_file(&path).or_else(|_| remove_tree(&path))
        })
    }
}

impl Drop for HeldCopy {
    fn drop(&mut self) {
        // Only an empty folder can be removed in this way.
        fs::remove_dir(&self.path).or_else(|_| self.lock.0.set_modified(SystemTime::now())).ok();
        self.lock.0.unlock().ok();
        self.copies.0.may_exceed_limit.store(true, Ordering::Relaxed);
    }
}

/// Returns `None` if the copy is held, or has just been evicted.
fn try_lock(path: &Path) -> io::Result<Option<Lock>> {
    let lock = match File::open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        folder => Lock(folder?),
    };
    match lock.0.try_lock() {
        Err(TryLockError::WouldBlock) => return Ok(None),
        locked => locked?,
    }
    let inode = lock.0.metadata()?.ino();
    Ok(path.metadata().is_ok_and(|found| found.ino() == inode).then_some(lock))
}

/// Renames the folder first, so that an interrupted removal leaves no partial copy in use.
fn remove_unless_held(path: &Path) -> io::Result<bool> {
    let Some(_lock) = try_lock(path)? else { return Ok(!path.exists()) };
    let evicted = path.with_file_name(format!("{EVICTED}{}", crate::random_name()));
    match fs::rename(path, &evicted) {
        Err(error) if error.kind() == ErrorKind::StorageFull => remove_tree(path)?,
        renamed => renamed.and_then(|()| remove_tree(&evicted))?,
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[tokio::test]
    async fn unused_copies_expire_below_the_size_limit() {
        let base = tempfile::tempdir().unwrap();
        let copies = Copies::in_base(base.path());
        for (name, hours, stays) in
            [("artifact-a", 0, true), ("artifact-b", 2, false), ("git-a", 71, true), ("git-b", 73, false)]
        {
            fs::write(copies.hold(name).await.unwrap().path().join("f"), "").unwrap();
            let (path, used_at) =
                (copies.0.folder.join(name), SystemTime::now() - Duration::from_hours(hours));
            File::open(&path).unwrap().set_modified(used_at).unwrap();
            copies.evict(&|| false);
            assert_eq!(path.exists(), stays, "{name}");
        }
    }

    #[tokio::test]
    async fn copies_are_evicted_by_last_use_unless_they_are_held() {
        let base = tempfile::tempdir().unwrap();
        let copies = Copies::in_base(base.path());
        let names = || Vec::from_iter(BTreeSet::from_iter(folder_names(&copies.0.folder)));
        for (name, kib) in [("held", 64), ("used", 64), ("old", 64), ("new", 64), ("huge", 256)] {
            fs::write(copies.hold(name).await.unwrap().path().join("f"), vec![1; kib << 10]).unwrap();
        }
        drop(copies.hold("used").await.unwrap());
        let held = copies.hold("held").await.unwrap();
        assert!(Copies::in_base(base.path()).try_hold("held").unwrap().is_none());
        copies.set_limit(220 << 10);
        copies.evict(&|| false);
        assert_eq!(names(), ["held", "new", "used"]);
        copies.evict(&|| true);
        assert_eq!(names(), ["held"]);
        held.clear().unwrap();
        assert_eq!(fs::read_dir(held.path()).unwrap().count(), 0);
    }
}
