//! A folder that outlives its jobs, such as a worker's home, holds the archive of a cache while that is unpacked.
//! If the worker dies or the disk fills, the next step with a cache there writes the missing files. Removing the
//! written files is no option, because other jobs may use them.

use std::fs::File;
use std::io::{self, Read, Seek, Write};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;

use rustix::fs::{AtFlags, FileType, Mode, OFlags, openat, statat, unlinkat};

use super::own_work::changed_at;
use super::transfer::plain;
use super::unpack::{PartlyUnpacked, Restoring, write_entries};

const NAME: &str = ".orc-unpacking";
/// The first byte of the file describes the archive that follows it.
const INCOMPLETE: u8 = 0;
const PLAIN: u8 = 1;
const COMPRESSED: u8 = 2;

/// The file is locked, so workers that share the folder take turns.
pub(crate) struct Journal {
    folder: File,
    file: File,
}

impl Journal {
    /// Returns `None` if the folder is read-only or has no locks.
    pub(super) fn begin(
        folder: &File,
        mut archive: &File,
        is_compressed: bool,
        step: &Restoring,
    ) -> io::Result<Option<Self>> {
        let Ok(mut journal) = Self::open(folder, OFlags::CREATE) else { return Ok(None) };
        journal.replay(step)?;
        if let Err(error) = journal.store(archive, is_compressed).and_then(|()| archive.rewind()) {
            journal.remove();
            return Err(error);
        }
        Ok(Some(journal))
    }

    /// Completes the cache whose unpacking was interrupted, if there is one.
    pub(crate) fn complete_in(folder: &File, step: &Restoring) -> io::Result<()> {
        let Ok(journal) = Self::open(folder, OFlags::empty()) else { return Ok(()) };
        journal.replay(step).map(|()| journal.remove())
    }

    pub(super) fn remove(self) {
        unlinkat(&self.folder, NAME, AtFlags::empty()).ok();
    }

    fn open(folder: &File, create: OFlags) -> io::Result<Self> {
        let flags = OFlags::RDWR | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC | create;
        loop {
            let file = File::from(openat(folder, NAME, flags, Mode::RUSR | Mode::WUSR)?);
            file.lock()?;
            // The previous holder of the lock removes the file.
            let own = file.metadata()?.ino();
            if statat(folder, NAME, AtFlags::SYMLINK_NOFOLLOW).is_ok_and(|named| named.st_ino == own) {
                return Ok(Self { folder: folder.try_clone()?, file });
            }
        }
    }

    fn store(&mut self, mut archive: &File, is_compressed: bool) -> io::Result<()> {
        self.file.set_len(0)?;
        self.file.rewind()?;
        self.file.write_all(&[INCOMPLETE])?;
        io::copy(&mut archive, &mut self.file)?;
        self.file.write_all_at(&[if is_compressed { COMPRESSED } else { PLAIN }], 0)
    }

    fn replay(&self, step: &Restoring) -> io::Result<()> {
        let mut form = [INCOMPLETE];
        if (&self.file).read_exact(&mut form).is_err() || form == [INCOMPLETE] {
            return Ok(());
        }
        let began = self.file.metadata()?.modified()?;
        // A newer file or link also wins over the contents of a folder that it has replaced.
        let is_kept = |path: &Path| {
            step.kept.contains(path)
                || path.ancestors().any(|part| {
                    statat(&self.folder, part, AtFlags::SYMLINK_NOFOLLOW).is_ok_and(|found| {
                        changed_at(&found) >= began
                            && (part == path || FileType::from_raw_mode(found.st_mode) != FileType::Directory)
                    })
                })
        };
        let archive = plain(&self.file, form == [COMPRESSED])?;
        let cache = Restoring { before: step.before, ..Restoring::default() };
        let written = write_entries(archive, u64::MAX, self.folder.try_clone()?, Some(&cache), &is_kept);
        written.map(drop).map_err(|error| incomplete(&error))
    }
}

/// The worker recognizes a full disk by the words of the cause.
pub(super) fn incomplete(cause: &io::Error) -> io::Error {
    let message = format!(
        "a partly unpacked cache in the worker's home or --workdir cannot be completed: {cause}. Remove the \
         cause, or else the cache's files and {NAME} there"
    );
    io::Error::new(cause.kind(), PartlyUnpacked(io::Error::other(message)))
}
