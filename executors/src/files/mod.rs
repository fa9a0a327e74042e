//! Packs files into tar streams and unpacks them. A script may change the tree at the same time, so all
//! access goes through open folders, and the kernel follows no symbolic link.

mod compression;
mod journal;
mod kept;
mod links;
mod listing;
mod own_work;
mod pack;
mod patterns;
mod read_ahead;
mod sources;
#[cfg(test)]
mod tests;
mod times;
mod transfer;
mod unpack;

use std::ffi::OsStr;
use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::PermissionsExt;
use std::path::{Component, Path, PathBuf};

use rustix::fs::{Mode, OFlags, mkdirat, openat};
use rustix::io::Errno;

pub(crate) use compression::decompressed;
pub(crate) use journal::Journal;
pub(crate) use kept::{Obtained, open_copy, sha256};
pub(crate) use listing::{Listed, Listing};
pub(crate) use own_work::{ChangedByJob, OwnWork};
pub(crate) use pack::{Found, Selection};
pub(crate) use patterns::Patterns;
pub(crate) use sources::Sources;
pub(crate) use times::FileTimes;
pub(crate) use transfer::{Content, Packing, Source, file_pieces, hash, measure, receive, until_dropped};
pub use transfer::{UnpackError, unpack_artifact};
pub(crate) use unpack::{
    LinkToSource, PartlyUnpacked, Restoring, Unpacked, unpack_cache_without, unpack_exactly, unpack_without,
};

/// The maximum number of files, folders and links in one archive.
const ENTRIES_MAX: u64 = 10_000_000;
/// The maximum nesting of folders. Each level holds an open file.
pub(crate) const DEPTH_MAX: usize = 128;
/// The size of the pieces in which content is copied.
const PIECE_BYTES: usize = 256 * 1024;
const QUEUED_PIECES_MAX: usize = 4;

/// The first of the paths that a warning is about, and their number.
#[derive(Debug, Default)]
pub(crate) struct PathSample {
    first: Option<PathBuf>,
    others: u64,
}

impl PathSample {
    pub(crate) fn add(&mut self, path: &Path) {
        self.others += u64::from(self.first.is_some());
        self.first.get_or_insert_with(|| path.to_owned());
    }

    /// Returns `None` if no path was added.
    pub(crate) fn text(&self) -> Option<String> {
        let first = self.first.as_ref()?.display();
        Some(if self.others == 0 { first.to_string() } else { format!("{first} and {} more", self.others) })
    }
}

/// Opens the folder at a relative `path` inside `root`. With `create`, missing folders are created.
pub(crate) fn open_inside(root: &Path, path: &Path, create: bool) -> io::Result<File> {
    open_below(File::open(root).map_err(about(root))?, path, create)
}

pub(crate) fn open_below(root: File, path: &Path, create: bool) -> io::Result<File> {
    let open = |parent, name| open_folder(&parent, name, create);
    names(path).and_then(|names| names.into_iter().try_fold(root, open)).map_err(about(path))
}

pub(crate) fn folder_and_name(path: &Path) -> io::Result<(&Path, &OsStr)> {
    Ok(path.parent().zip(path.file_name()).ok_or(ErrorKind::InvalidInput)?)
}

/// Splits a path that must stay inside its folder.
fn names(path: &Path) -> io::Result<Vec<&OsStr>> {
    let parts = path.components().filter(|part| *part != Component::CurDir);
    parts
        .map(|part| match part {
            Component::Normal(name) => Ok(name),
            _ => Err(invalid("the path leaves its folder: use a relative path without `..`")),
        })
        .collect()
}

fn open_folder(parent: &File, name: &OsStr, create: bool) -> io::Result<File> {
    if create {
        match mkdirat(parent, name, Mode::from_raw_mode(0o777)) {
            Ok(()) | Err(Errno::EXIST) => {}
            Err(error) => return Err(error.into()),
        }
    }
    match openat(parent, name, OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty()) {
        Err(Errno::NOTDIR | Errno::LOOP) => Err(not_a_folder(name)),
        opened => Ok(opened?.into()),
    }
}

pub(crate) fn open_file(parent: &File, name: &OsStr) -> io::Result<File> {
    Ok(openat(parent, name, OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC, Mode::empty())?.into())
}

fn not_a_folder(name: &OsStr) -> io::Error {
    invalid(format!("{} is a file or a symbolic link, but a folder is needed", name.display()))
}

fn check_limits(entries: u64, depth: usize) -> io::Result<()> {
    if entries > ENTRIES_MAX || depth > DEPTH_MAX {
        return Err(invalid(format!("an archive has at most {ENTRIES_MAX} entries in {DEPTH_MAX} levels")));
    }
    Ok(())
}

/// An error that another attempt would repeat.
pub(crate) fn invalid(message: impl Into<String>) -> io::Error {
    io::Error::new(ErrorKind::InvalidInput, message.into())
}

/// Adds a path to an error.
pub(crate) fn about(path: &Path) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

/// Removes a folder with its content, even if it contains read-only folders. A missing folder is no error.
///
/// # Errors
/// Returns an error if a file remains, for example because it belongs to another user.
pub fn remove_tree(path: &Path) -> io::Result<()> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        Err(error) if error.kind() == ErrorKind::PermissionDenied => {}
        removed => return removed,
    }
    let mut paths = vec![path.to_owned()];
    while let Some(path) = paths.pop() {
        if fs::symlink_metadata(&path).is_ok_and(|found| found.is_dir()) {
            // If this fails, the removal below reports the error.
            fs::set_permissions(&path, Permissions::from_mode(0o700)).ok();
            paths.extend(fs::read_dir(&path).into_iter().flatten().flatten().map(|entry| entry.path()));
        }
    }
    fs::remove_dir_all(path)
}

/// Removes all entries of a folder, and keeps the folder itself.
pub(crate) fn empty_folder(folder: &Path) -> io::Result<()> {
    fs::read_dir(folder)?
        .collect::<io::Result<Vec<_>>>()?
        .iter()
        .try_for_each(|entry| fs::remove_file(entry.path()).or_else(|_| remove_tree(&entry.path())))
}
