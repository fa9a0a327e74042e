//! Tells whether a job has filled its disk, or has only run beside the one that did.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The unit of [`MetadataExt::blocks`].
const BLOCK_BYTES: u64 = 512;

/// The free space at the start of an attempt.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Room {
    bytes: u64,
    inodes: u64,
}

impl Room {
    /// The smaller room of the workspaces and of the temporary folder.
    pub(super) fn measure(root: &Path) -> Room {
        let disks = [root, &std::env::temp_dir()].map(|folder| rustix::fs::statvfs(folder).ok());
        let known = || disks.iter().flatten().filter(|disk| disk.f_blocks > 0);
        let bytes = known().map(|disk| disk.f_bavail.saturating_mul(disk.f_frsize)).min();
        let inodes = known().filter(|disk| disk.f_files > 0).map(|disk| disk.f_favail).min();
        Room { bytes: bytes.unwrap_or(u64::MAX), inodes: inodes.unwrap_or(u64::MAX) }
    }

    /// Whether the files in these folders take a quarter of the room.
    pub(crate) fn is_taken_by(self, folders: Vec<PathBuf>) -> bool {
        reaches(folders, self.bytes / 4, self.inodes / 4)
    }
}

/// Whether the files in these folders reach one of the limits.
pub(super) fn reaches(folders: Vec<PathBuf>, bytes_max: u64, inodes_max: u64) -> bool {
    bytes_below(folders, bytes_max, inodes_max).is_none()
}

pub(super) fn bytes_in(folder: &Path) -> u64 {
    bytes_below(vec![folder.to_owned()], u64::MAX, u64::MAX).unwrap_or(u64::MAX)
}

/// The space that the files in these folders take, or `None` if they reach a limit. Links are not followed.
fn bytes_below(mut folders: Vec<PathBuf>, bytes_max: u64, inodes_max: u64) -> Option<u64> {
    let (mut bytes, mut inodes) = (0, 0);
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
            let Ok(found) = entry.metadata() else { continue };
            (bytes, inodes) = (bytes + found.blocks() * BLOCK_BYTES, inodes + 1);
            if bytes >= bytes_max || inodes >= inodes_max {
                return None;
            }
            folders.extend(found.is_dir().then(|| entry.path()));
        }
    }
    Some(bytes)
}
