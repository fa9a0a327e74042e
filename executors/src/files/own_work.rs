//! Finds files of earlier steps that a cache would set back, so that later steps would test another run's build.

use std::fs::File;
use std::io::{self, Read};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use rustix::fs::{AtFlags, FileType, Stat, statat};
use tar::{Entry, EntryType};

use super::{PIECE_BYTES, folder_and_name, links, open_below, open_file};

pub(crate) struct OwnWork {
    /// From the start of the job to the start of the attempt. A worker's home also has older files.
    pub(crate) period: Range<SystemTime>,
    /// Whether the job has restored the same cache before, so that a missing file is one that it has removed.
    pub(crate) has_restored: bool,
}

#[derive(Debug, thiserror::Error)]
#[error("an earlier step or attempt has changed {}", .0.display())]
pub(crate) struct ChangedByJob(pub(super) PathBuf);

impl OwnWork {
    /// May read a part of the entry's content.
    pub(super) fn is_undone_by(
        &self,
        entry: &mut Entry<'_, impl Read>,
        path: &Path,
        target: &File,
    ) -> io::Result<bool> {
        let inspect = |path: &Path| statat(target, path, AtFlags::SYMLINK_NOFOLLOW);
        let Ok(found) = inspect(path) else { return Ok(self.has_restored) };
        if !self.period.contains(&changed_at(&found)) {
            return Ok(false);
        }
        let link = entry.link_name()?.unwrap_or_default().into_owned();
        let is_equal = match entry.header().entry_type() {
            EntryType::Symlink => links::target(target, path) == Some(link),
            EntryType::Link => inspect(&link).is_ok_and(|first| first.st_ino == found.st_ino),
            EntryType::Regular => {
                FileType::from_raw_mode(found.st_mode) == FileType::RegularFile
                    && found.st_size.unsigned_abs() == entry.size()
                    && (found.st_mode ^ entry.header().mode()?) & 0o100 == 0
                    && has_content(target, path, entry)?
            }
            _ => true,
        };
        Ok(!is_equal)
    }
}

/// The time of the last change to content or attributes. A program cannot set it.
pub(super) fn changed_at(stat: &Stat) -> SystemTime {
    SystemTime::UNIX_EPOCH
        + Duration::new(stat.st_ctime.unsigned_abs(), stat.st_ctime_nsec.try_into().unwrap_or(0))
}

fn has_content(target: &File, path: &Path, entry: &mut Entry<'_, impl Read>) -> io::Result<bool> {
    let (folder, name) = folder_and_name(path)?;
    let mut file = open_file(&open_below(target.try_clone()?, folder, false)?, name)?;
    let bytes = entry.size();
    for offset in (0..bytes).step_by(PIECE_BYTES) {
        let length = (bytes - offset).min(PIECE_BYTES as u64) as usize;
        let (mut cached, mut present) = (vec![0_u8; length], vec![0_u8; length]);
        entry.read_exact(&mut cached)?;
        if file.read_exact(&mut present).is_err() || cached != present {
            return Ok(false);
        }
    }
    Ok(true)
}
