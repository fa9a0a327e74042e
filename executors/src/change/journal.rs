//! Writes the result of a merge into a step's folder. The edits are stored before the first one is made, so the next
//! attempt can finish the work of a killed worker.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, BufReader, BufWriter};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, Mode, OFlags, openat, unlinkat};

use super::aside::clear;
use super::repository::path_of;
use crate::checkout::git;
use crate::checkpoint::{read_section, write_section};
use crate::files::{Listing, about, folder_and_name, open_below, open_file, unpack_without, until_dropped};

/// A file in `.git`, where it shares the checkpoints of the repository. It has a section with the paths to remove, and
/// then a tar archive. A step can write there, so all access goes through open folders.
const JOURNAL: &str = "orc-onto";

/// Stores the edits that replace `paths` in `repository` with the content of the folder `source`.
pub(super) async fn write(repository: File, source: &Path, paths: BTreeSet<PathBuf>) -> io::Result<()> {
    let source = File::open(source)?;
    let written = until_dropped(move |is_cancelled| {
        let mut listing = Listing::of(source, &["*"], is_cancelled)?;
        // Existing folders keep their modes. Git needs `refs` if the agent has removed its `.git`.
        listing.entries.retain(|path, entry| {
            !entry.kind.is_dir() || paths.contains(path) || path.as_path() == Path::new(".git/refs")
        });
        let folder = open_below(repository, Path::new(".git"), true)?;
        unlinkat(&folder, JOURNAL, AtFlags::empty()).ok();
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
        let mut file = BufWriter::new(File::from(openat(&folder, JOURNAL, flags, Mode::RUSR | Mode::WUSR)?));
        let list = Vec::from_iter(paths.iter().map(|path| path.as_os_str().as_bytes())).join(&0_u8);
        write_section(&mut file, &list)?;
        listing.pack(file, is_cancelled)
    });
    written.await
}

/// Makes the stored edits. Can be interrupted and repeated.
pub(super) async fn apply(repository: File) -> io::Result<()> {
    let applied = until_dropped(move |_| {
        let folder = open_below(repository.try_clone()?, Path::new(".git"), false)?;
        let file = open_file(&folder, OsStr::new(JOURNAL)).map_err(about(Path::new(JOURNAL)))?;
        let mut file = BufReader::new(file);
        let list = read_section(&mut file)?;
        for path in git::entries(&list).map(path_of) {
            for part in path.ancestors() {
                remove(&repository, part, part == path.as_path()).ok();
            }
        }
        unpack_without(file, repository, &|_| false)
    });
    applied.await
}

pub(super) fn discard(repository: File) -> io::Result<()> {
    remove(&repository, &Path::new(".git").join(JOURNAL), false)
}

/// Removes a file or a link. A folder must be empty, unless `with_content` is set.
fn remove(repository: &File, path: &Path, with_content: bool) -> io::Result<()> {
    let (parent, name) = folder_and_name(path)?;
    let parent = open_below(repository.try_clone()?, parent, false)?;
    if unlinkat(&parent, name, AtFlags::empty()).is_ok() {
        return Ok(());
    }
    if with_content {
        clear(&open_below(parent.try_clone()?, Path::new(name), false)?, 0);
    }
    unlinkat(&parent, name, AtFlags::REMOVEDIR).map_err(io::Error::from)
}
