//! Tells whether a job has filled its disk, or has only run beside the one that did.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

/// The unit of [`MetadataExt::blocks`].
const BLOCK_BYTES: u64 = 512;
/// The clock of file times lags by up to this much.
const CLOCK_TICK: Duration = Duration::from_millis(10);

/// The free space at the start of an attempt.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Room {
    bytes: u64,
    inodes: u64,
    /// The time since the epoch.
    at: Duration,
}

impl Room {
    /// The smaller room of the workspaces and of the temporary folder.
    pub(super) fn measure(root: &Path) -> Room {
        let disks = [root, &std::env::temp_dir()].map(|folder| rustix::fs::statvfs(folder).ok());
        let known = || disks.iter().flatten().filter(|disk| disk.f_blocks > 0);
        let bytes = known().map(|disk| disk.f_bavail.saturating_mul(disk.f_frsize)).min();
        let inodes = known().filter(|disk| disk.f_files > 0).map(|disk| disk.f_favail).min();
        let at = UNIX_EPOCH.elapsed().unwrap_or_default().saturating_sub(CLOCK_TICK);
        Room { bytes: bytes.unwrap_or(u64::MAX), inodes: inodes.unwrap_or(u64::MAX), at }
    }

    /// Whether the files that have changed in these folders since the measurement take a quarter of the room.
    pub(crate) fn is_taken_by(self, folders: Vec<PathBuf>) -> bool {
        bytes_below(folders, self.at, self.bytes / 4, self.inodes / 4).is_none()
    }
}

/// Whether the files in these folders reach one of the limits.
pub(super) fn reaches(folders: Vec<PathBuf>, bytes_max: u64, inodes_max: u64) -> bool {
    bytes_below(folders, Duration::ZERO, bytes_max, inodes_max).is_none()
}

pub(super) fn bytes_in(folder: &Path) -> u64 {
    bytes_below(vec![folder.to_owned()], Duration::ZERO, u64::MAX, u64::MAX).unwrap_or(u64::MAX)
}

/// The space of the files that have changed `since` a time, or `None` if they reach a limit. Links are not followed.
fn bytes_below(mut folders: Vec<PathBuf>, since: Duration, bytes_max: u64, inodes_max: u64) -> Option<u64> {
    let since = (i64::try_from(since.as_secs()).unwrap_or(0), i64::from(since.subsec_nanos()));
    let (mut bytes, mut inodes) = (0, 0);
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
            let Ok(found) = entry.metadata() else { continue };
            if (found.ctime(), found.ctime_nsec()) >= since {
                (bytes, inodes) = (bytes + found.blocks() * BLOCK_BYTES, inodes + 1);
            }
            if bytes >= bytes_max || inodes >= inodes_max {
                return None;
            }
            folders.extend(found.is_dir().then(|| entry.path()));
        }
    }
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_large_workspace_that_has_not_grown_is_not_blamed() {
        let folder = tempfile::tempdir().unwrap();
        let inner = folder.path().join("inner");
        fs::create_dir(&inner).unwrap();
        let write = || (0..8).for_each(|name| fs::write(inner.join(name.to_string()), "text").unwrap());
        write();
        tokio::time::sleep(CLOCK_TICK * 2).await;
        let room = Room { inodes: 16, ..Room::measure(&inner) };
        assert!(!room.is_taken_by(vec![folder.path().to_owned()]));
        tokio::time::sleep(CLOCK_TICK).await;
        write();
        assert!(room.is_taken_by(vec![folder.path().to_owned()]));
    }
}
